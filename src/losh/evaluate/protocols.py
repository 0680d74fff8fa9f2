"""The evaluation protocols, one object each: which samples are scored, and how."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

import pandas as pd

from losh.core.dataset_traits import traits_of
from losh.core.runtime.progress import say_status
from losh.data.clips.samples import build_samples
from losh.evaluate.annotated_frames import score_samples
from losh.evaluate.main_scores import ABSENT_SAMPLES
from losh.evaluate.mask_metrics import mean_metrics
from losh.evaluate.metric_names import require_free_names
from losh.evaluate.setup import Result, Setup
from losh.evaluate.videos import score_davis, score_own_videos, score_youtube_vos
from losh.inference.masks import Form


@dataclass(frozen=True, kw_only=True)
class Protocol(ABC):
    """Scores a model on the expressions of a dataset that are not for training."""

    by_split: bool = False
    """Report each split by itself, even a single one."""
    own_data: bool = False
    """A user's folder: several splits are reported separately, and text is read as in training."""

    def parts(self, expressions: pd.DataFrame) -> dict[str, pd.DataFrame]:
        """Return the expressions that are predicted and scored together, by split or under ""."""
        held_out = expressions[expressions["split"] != "train"]
        splits = held_out.groupby("split", sort=False)
        if self.by_split or (self.own_data and splits.ngroups > 1):
            return dict(iter(splits))
        return {"": held_out} if len(held_out) else {}

    def wanted(self, data: Setup, expressions: pd.DataFrame) -> pd.DataFrame:
        """Return those of a part's expressions that need masks."""
        return expressions

    @property
    def form(self) -> Form:
        """The kind of masks that `score` takes."""
        return "samples"

    def score_dataset(self, setup: Setup, expressions: pd.DataFrame, name: str) -> Result:
        """Score dataset `name`, given the table of all its expressions."""
        if not (splits := self.parts(expressions)):
            _say(setup, f"{name}: nothing to score, all its expressions are of the split train")
            return Result()
        if "" in splits:
            result = self.score(setup, splits[""], name)
        else:
            parts = {x: self.score(setup, rows, f"{name} {x}") for x, rows in splits.items()}
            for split, part in parts.items():
                part.rows = [replace(row, split=split) for row in part.rows]
            metrics = {split: part.metrics for split, part in parts.items() if part.metrics}
            result = Result.joined(parts.values(), metrics)
        _add_mask_metrics(result)
        if count := sum(row.is_absent for row in result.rows):
            result.metrics[ABSENT_SAMPLES] = count
        return result

    @abstractmethod
    def score(self, setup: Setup, expressions: pd.DataFrame, title: str) -> Result:
        """Score these expressions together."""


@dataclass(frozen=True)
class AnnotatedFrames(Protocol):
    """One sample per expression and annotated frame, scored by IoU and mAP."""

    def score(self, setup: Setup, expressions: pd.DataFrame, title: str) -> Result:
        """See Protocol."""
        samples, left_out = build_samples(setup.store, expressions, train=False)
        reasons = (f"; {n} expressions left out: {why}" for why, n in sorted(left_out.items()))
        if left_out:
            _say(setup, f"{title}: {len(samples)} samples{''.join(reasons)}")
        return score_samples(setup, samples) if samples else Result()


@dataclass(frozen=True)
class WholeVideos(Protocol):
    """One sample per expression, scored by J and F over its video."""

    scorer: Callable[[Setup, pd.DataFrame], Result]

    @property
    def form(self) -> Form:
        """See Protocol."""
        return "label_maps" if self.scorer is score_davis else "videos"

    def wanted(self, data: Setup, expressions: pd.DataFrame) -> pd.DataFrame:
        """See Protocol: those of stored videos, with a truth or for a submission."""
        public = [name for name, row in data.store.videos.items() if row["annotated"]]
        has_truth = expressions["video"].isin(public) & (expressions["instance"] != "")
        return expressions[
            expressions["video"].isin(data.store.videos) & (has_truth | data.submits)
        ]

    def score(self, setup: Setup, expressions: pd.DataFrame, title: str) -> Result:
        """See Protocol."""
        rows, lost = self.wanted(setup, expressions), ~expressions["video"].isin(setup.store.videos)
        if count := lost.sum():
            _say(setup, f"{title}: {len(rows)} expressions; {count} left out: video not extracted")
        return self.scorer(setup, rows) if len(rows) else Result()


PUBLISHED: dict[str, Protocol] = {
    "a2d": AnnotatedFrames(),
    # The published number is the overall IoU of each split (ReferFormer's evaluation).
    "refcoco": AnnotatedFrames(by_split=True),
    "davis": WholeVideos(score_davis),
    "youtube_vos": WholeVideos(score_youtube_vos),
    "mevis": WholeVideos(score_youtube_vos),
}


def protocol_of(index: dict[str, Any], whole_videos: bool = False) -> Protocol:
    """Return a dataset's protocol, from the index of its stored frames.

    Args:
        whole_videos: score a user's folder by J and F even if only some frames have masks.
    """
    protocol = PUBLISHED[index["protocol"]]
    if traits_of(index["kind"]).is_benchmark:
        return protocol
    if isinstance(protocol, WholeVideos) or whole_videos:
        protocol = WholeVideos(score_own_videos)
    return replace(protocol, own_data=True)


def _add_mask_metrics(result: Result) -> None:
    """Add the means of `MASK_METRICS` beside the other scores: by split, where those are."""
    splits = {row.split for row in result.rows} & result.metrics.keys()
    for scores in [result.metrics[split] for split in splits] or [result.metrics]:
        require_free_names(scores)  # a protocol of the user's may have further ones
    for split in splits:
        result.metrics[split] |= mean_metrics([x.metrics for x in result.rows if x.split == split])
    if not splits:
        result.metrics |= mean_metrics([row.metrics for row in result.rows])


def _say(setup: Setup, text: str) -> None:
    if setup.processes.is_main:
        say_status(f"evaluate {text}")
