"""Each video's mean scores and its worst sentence, from the table of samples."""

from dataclasses import dataclass

import pandas as pd

SHOWN = 100
"""Videos at most: a benchmark has thousands."""


@dataclass(frozen=True)
class VideoRow:
    """One scored video."""

    video: str
    split: str
    """Empty unless several splits were scored."""
    sentences: int
    scores: list[float]
    """Means over its samples, as `VideoTable.headings`."""
    worst_score: float
    """The first of those scores, of its worst sentence."""
    worst_text: str


@dataclass(frozen=True)
class VideoTable:
    """The worst videos, worst first."""

    headings: list[str]
    rows: list[VideoRow]
    count: int
    """Of all scored videos."""


def video_table(samples: pd.DataFrame) -> VideoTable | None:
    """Rank the videos by J&F, or else by mean IoU; None if no sample has a score.

    Args:
        samples: as `bootstrap.read_table` gives them.
    """
    is_whole = samples["j_and_f"].notna().any()
    headings = {"j_and_f": "J&F", "j": "J", "f": "F"} if is_whole else {"iou": "mean IoU"}
    first = next(iter(headings))
    scored = samples.dropna(subset=first)
    if scored.empty:
        return None
    if "split" not in scored or scored["split"].nunique() == 1:
        scored = scored.assign(split="")
    videos = scored.groupby(["video", "split"])
    means = videos[[*headings]].mean().sort_values(first, kind="stable")
    rows = []
    for key, *scores in means.head(SHOWN).itertuples(name=None):
        own = videos.get_group(key).groupby(["text", "expression_set", "expression_id"])
        sentences = own[first].mean()
        video, split = key
        rows.append(
            VideoRow(video, split, len(sentences), scores, sentences.min(), sentences.idxmin()[0])
        )
    return VideoTable([*headings.values()], rows, len(means))
