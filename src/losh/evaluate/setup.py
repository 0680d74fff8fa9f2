"""The inputs and outputs of an evaluation protocol: `Setup`, scored rows, `Result`."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pandas as pd

from losh.core.media.masks import Rle
from losh.core.media.stores import FrameStore
from losh.core.params import EvaluateParams
from losh.core.runtime.hashes import fingerprint
from losh.core.runtime.progress import Progress
from losh.core.runtime.ranks import Rank
from losh.data.clips.samples import Sample, read_expressions
from losh.data.stage_outputs import of_video
from losh.evaluate.masks import NO_MASKS, MaskSource
from losh.inference.finished_parts import FinishedParts
from losh.inference.job import OF_SCORES, Job
from losh.inference.masks import SampleMasks

STREAMS = ("long", "short")
DIGITS = 4
"""Decimals of the scores in metrics/: more would be noise in `dvc metrics diff`."""


@dataclass(frozen=True)
class ShownMask:
    """A sample's predicted masks in the frame that the report shows."""

    frame: int
    """0-based."""
    scored: Rle
    """The mask that is scored."""
    streams: dict[str, Rle]
    """The masks of the streams `long` and `short` alone; empty where there is one stream."""


@dataclass(frozen=True)
class ShownSample(ShownMask):
    """The masks of an annotated frame that was predicted by itself, and not with its video."""

    sample: Sample


@dataclass(frozen=True)
class ExpressionRow:
    """One sample: an expression in one annotated frame (A2D, JHMDB) or over a video.

    Scores that a protocol does not have are None.
    """

    video: str
    expression_set: str
    expression_id: str
    instance: str
    frame: int | None
    """0-based; None for a whole video."""
    frames: int
    """How many frames were scored."""
    text: str
    short_text: str
    score: float | None
    """The reference score of the chosen query; None for given masks."""
    iou: float | None = None
    intersection: int | None = None
    union: int | None = None
    j: float | None = None
    f: float | None = None
    j_and_f: float | None = None
    kind: str = ""
    """Of a sample of MovingShapes (`oracles.kind_of_sample`), or one of `oracles.OUTCOMES`."""
    split: str = ""
    """Of pictures and whole videos, whose scores are by split."""
    right_object: bool | float | None = field(default=None, kw_only=True)
    """Whether the mask fits the referred instance best; None where the frame shows no other. Of a
    user's whole video, the mean over the frames that show the instance and another."""
    stability: float | None = field(default=None, kw_only=True)
    """Of the expression's IoU over its scored frames; None where it has only one."""
    box_iou: float | None = field(default=None, kw_only=True)
    """Of the predicted and the true box; only pictures have it, and only their table."""
    objects: int | None = field(default=None, kw_only=True)
    """How many objects of a whole video have sentences."""
    first_iou: float | None = field(default=None, kw_only=True)
    best_iou: float | None = field(default=None, kw_only=True)
    """Zero-shot models: IoU of the chosen and of the best candidate where their tracks start."""
    lowered_to: int | None = field(default=None, kw_only=True)
    """Frames per chunk or samples per batch, where memory ran out for the asked number."""
    missing_masks: int | None = field(default=None, kw_only=True)
    """Frames whose given mask was missing or unreadable, and counted as empty."""
    refused: str | None = field(default=None, kw_only=True)
    """Why the model refused the sentence, whose masks are then empty."""
    sources: str | None = field(default=None, kw_only=True)
    """The recordings that the video was cut from, percent-encoded, with spaces between."""
    visible_frames: int | None = field(default=None, kw_only=True)
    visible_iou: float | None = field(default=None, kw_only=True)
    """Of a user's whole video: the frames that show the instance, and the mean IoU in them."""
    # What follows is not in the table.
    found: bool = True
    """Whether an annotated frame has a mask."""
    empty: tuple[int, int] = field(default=(0, 0), kw_only=True)
    """How many masks are empty, of how many: in frames that show the object or, without a truth,
    in all. Given masks that are missing do not count."""
    is_absent: bool = field(default=False, kw_only=True)
    """Whether the one annotated frame lacks the object."""
    t_iou: float = 0.0
    """Frames with a mask and the object, over frames with one of the two (Long-RVOS)."""
    v_iou: float = 0.0
    """The sum of J in frames with a mask and the object, over frames with one of the two."""
    shown: ShownMask | None = None
    """The masks that the report shows."""
    of_outcome: ShownMask | None = None
    """The masks that explain `kind`: the first outline if that failed, else the worst frame."""
    first: ShownMask | None = field(default=None, kw_only=True)
    worst: ShownMask | None = field(default=None, kw_only=True)
    """Of a whole video: the masks in its first scored frame, and in that of the lowest J."""
    over_time: list[tuple[int, float, bool]] = field(default_factory=list, kw_only=True, hash=False)
    """Of a whole video: each scored frame, its J, and whether it shows the object."""
    trivial: dict[str, Any] = field(default_factory=dict, kw_only=True, hash=False)
    """Of a user's whole video: predictor -> its J and F, and `Areas` where the object is shown."""
    metrics: dict[str, float] = field(default_factory=dict, kw_only=True, hash=False)
    """Of `MASK_METRICS`, which the table has as its last columns."""

    @property
    def overlap(self) -> float | None:
        """IoU, J, or else the boxes' IoU; None without a truth to score against."""
        return next((x for x in (self.iou, self.j, self.box_iou) if x is not None), None)

    @property
    def quality(self) -> float:
        """J&F, or IoU where the protocol has no J&F; the report ranks cases by this."""
        return (self.iou if self.j_and_f is None else self.j_and_f) or 0.0

    @property
    def key(self) -> tuple[str, str, str, int]:
        """The sample's identity, by which rows are sorted."""
        frame = -1 if self.frame is None else self.frame
        return self.video, self.expression_set, self.expression_id, frame


@dataclass
class Result:
    """A dataset's scores, and one row for each scored sample."""

    metrics: dict[str, Any] = field(default_factory=dict)
    rows: list[ExpressionRow] = field(default_factory=list)
    skipped: list[str] = field(default_factory=list)
    """A line for each sample that cannot be read."""

    @classmethod
    def joined(cls, parts: Iterable[Result], metrics: dict[str, Any] | None = None) -> Result:
        """Return the rows of several processes or splits as one result."""
        total = cls(metrics or {})
        for part in parts:
            total.rows += part.rows
            total.skipped += part.skipped
        return total


@dataclass
class Setup:
    """One dataset in one process and, once they are known, one model's masks."""

    store: FrameStore
    root: Path
    """The folder data/."""
    params: EvaluateParams
    processes: Rank
    out: Path
    """The folder data/evaluate/D."""
    submits: bool = field(default=True, kw_only=True)
    """Whether a benchmark's submission is written. Without it, only public masks count."""
    only: frozenset[str] | None = field(default=None, kw_only=True)
    """The videos that are scored; None: all."""
    masks: MaskSource = NO_MASKS
    finished: FinishedParts = field(default_factory=FinishedParts)
    """The scored videos and batches."""
    code: str = ""
    """Digests the code that scores."""
    job: Job | None = None
    """What has predicted the masks; None if they are given."""
    streams: dict[Sample, SampleMasks | None] = field(default_factory=dict)
    """Of the samples that pictures show: see `predict_streams`."""

    @property
    def name(self) -> str:
        """The dataset's."""
        return self.store.root.name

    @property
    def protocol(self) -> str:
        """The dataset's: a2d, youtube_vos, davis, refcoco or mevis."""
        return self.store.index["protocol"]

    def expressions(self) -> pd.DataFrame:
        """Read the dataset's sentences with their short texts."""
        table = read_expressions(self.root / "short_text" / f"{self.name}.csv")
        return table if self.only is None else table[table["video"].isin(self.only)]

    def identity(self, video: str) -> str:
        """Digest what decides a video's scores, besides its sentences and the model's folder."""
        # `out`: an edited metric may write files there, which scores of another place would lack.
        settings = self.params.model_dump(include=OF_SCORES), self.finished.out
        truth = of_video(self.store.index, ("videos", "objects", "scenes"), video)
        return fingerprint(self.code, truth, self.masks.identity(video), settings)

    def progress(self, unit: str, total: int, done: int = 0) -> Progress:
        """Return a bar that only the main process shows."""
        title, hidden = f"evaluate {self.store.index['name']}", not self.processes.is_main
        return Progress(
            desc=title, total=total, initial=done, unit=unit, disable=hidden, leave=False
        )

    def named_streams(self, masks: list[Rle]) -> dict[str, Rle]:
        """Name the streams' masks for pictures; empty without pictures, and with one stream."""
        return dict(zip(STREAMS, masks, strict=True)) if self.params.pictures and masks else {}
