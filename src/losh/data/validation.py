"""Which videos are held out of training, to choose the best epoch on."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from losh.core.dataset_traits import traits_of
from losh.data.sampling import draw

if TYPE_CHECKING:
    import pandas as pd

    from losh.core.params import Params

VALID = "valid"


def held_out_videos(
    name: str,
    expressions: "pd.DataFrame",
    params: "Params",
    index: Mapping[str, Any],
    subjects: Mapping[str, str] | None = None,
) -> set[str]:
    """Return the videos of a dataset on which training validates.

    They are the split `valid` of a user's folder that has one, else `train.validation_fraction` of
    the training videos. A published dataset's `valid` is never taken: it is often the test set.
    Videos of one recording are held out together.
    There are none if the fraction is 0, or if the dataset is not in `train.datasets`.

    Args:
        name: of the dataset.
        expressions: its table, with the columns `video` and `split`.
        index: of its stored frames. It tells which videos were skipped, and which were cut from one
            recording, as JHMDB's are.
        subjects: sentence -> its subject. Each subject then keeps a video to train on.
    """
    options = params.train
    if options.validation_fraction == 0 or name not in options.datasets:
        return set()
    stored, first = index["videos"], drawn_with(expressions, index)
    expressions = expressions[expressions["video"].isin(stored)]
    if valid := valid_videos(name, expressions, params):
        return valid
    training = expressions[expressions["split"] == "train"]
    videos = training["video"].map(lambda video: first.get(video, video))
    if subjects:
        shown = training["text"].map(subjects).groupby(videos).agg(set).to_dict()
        drawn = _dispensable(shown, name, params)
    else:
        sources = {video: stored[video].get("sources", ()) for video in videos}
        dataset = "" if index["protocol"] == "refcoco" else name
        drawn = share_of(sources, dataset, options.validation_fraction, options.seed)
    return drawn | {video for video in first if first[video] in drawn}


def drawn_with(expressions: "pd.DataFrame", index: Mapping[str, Any]) -> dict[str, str]:
    """Return each further training video of a user's recording -> that recording's first video.

    Only the first is drawn for validation, and the others follow it. So this is all that a training
    reads of the column `recording`, and it is empty if there is a split `valid`.
    """
    rows = expressions[expressions["video"].isin(index["videos"])]
    if "recording" not in rows or (rows["split"] == VALID).any():
        return {}
    rows = rows[(rows["split"] == "train") & (rows["recording"] != "")]
    groups = (sorted({*videos}) for _, videos in rows.groupby("recording")["video"])
    return {video: first for first, *others in groups for video in others}


def _dispensable(subjects: dict[str, set[str]], name: str, params: "Params") -> set[str]:
    """Draw videos as `share_of` does, but never the last one that shows a subject."""
    options, held_out = params.train, set[str]()
    wanted = max(1, round(options.validation_fraction * len(subjects)))
    for video in sorted(subjects, key=lambda video: draw(f"{options.seed}/{name}/{video}")):
        rest = (subjects[other] for other in subjects.keys() - held_out - {video})
        if len(held_out) < wanted and subjects[video] <= set().union(*rest):
            held_out.add(video)
    return held_out


def valid_videos(name: str, expressions: "pd.DataFrame", params: "Params") -> set[str]:
    """Return the videos of the split `valid`, if the dataset is a user's folder."""
    is_used = traits_of(params.datasets[name].kind).validates_on_valid
    return set(expressions["video"][expressions["split"] == VALID]) if is_used else set()


def share_of(
    videos: Mapping[str, Sequence[str]], dataset: str, fraction: float, seed: int
) -> set[str]:
    """Draw about `fraction` of a dataset's videos: at least one, and never all.

    A digest of the seed and the video's name decides, so adding a video hardly moves another.

    Args:
        videos: name -> the recordings that it was cut from, where videos share them. Clips of one
            recording are drawn together; a video of several recordings only if all of them are.
        dataset: its name, or "" for pictures: datasets share them, and must draw the same.
    """
    if fraction == 0 or len(videos) < 2:
        return set()
    draws = {
        video: max(
            (draw(f"{seed}//{source}") for source in sources),
            default=draw(f"{seed}/{dataset}/{video}"),
        )
        for video, sources in videos.items()
    }
    order = sorted(draws, key=draws.__getitem__)
    count = sum(value < fraction for value in draws.values())
    return set(order[: min(max(count, 1), len(order) - 1)])
