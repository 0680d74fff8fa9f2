"""What `predict` leaves for scoring: masks as run lengths, and the list of their files.

`losh score` reads what the code of earlier commits has predicted. So add fields, with defaults, and
change none.
"""

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Literal

from losh.core.media.masks import Rle
from losh.core.media.stores import FrameStore
from losh.data.clips.samples import Sample
from losh.inference.segmenter import frame_of

if TYPE_CHECKING:
    import pandas as pd

Form = Literal["samples", "videos", "label_maps"]
"""Annotated frames from their windows; whole videos; or these with DAVIS's label maps."""


@dataclass
class Cost:
    """How a video or batch was predicted."""

    lowered_to: int | None = None
    """Frames per chunk or samples per batch, where memory ran out for the asked number."""


@dataclass
class FrameMask:
    """A sentence's mask in one frame, at the size of the annotation or else of the frame."""

    mask: Rle
    score: float | None = None
    streams: list[Rle] = field(default_factory=list)
    """In the frame that the report shows: the mask of each of several streams alone."""
    objects: list[Rle] | None = None
    """The objects whose union it is; None if the model does not keep them apart."""
    outlines: list[Rle] | None = None
    """The candidates whose tracks start here; None if the model has no candidates."""
    is_start: bool = False
    """Whether the track of the chosen candidate starts here."""
    is_gap: bool = False
    """Whether a given mask was missing or unreadable, and counts as empty."""
    refusal: str = ""
    """See `refusal_of`."""


@dataclass
class VideoMasks:
    """The masks of a video's sentences."""

    frames: dict[int, list[FrameMask]]
    """Frame -> one for each sentence. It has at least the annotated frames."""
    labels: dict[int, dict[int, Rle]] | None = None
    """DAVIS's label maps: annotated frame -> label -> its pixels."""
    most_labels: int = 0
    scores_zero: bool = False
    """Whether J and F are 0 even without the object: MeViS's rule for a missing video."""
    cost: Cost = field(default_factory=Cost)


@dataclass
class SampleMasks:
    """The masks of all of a sample's queries in its annotated frame, at the annotation's size."""

    masks: list[Rle]
    scores: list[float] | None = None
    """None for given masks."""
    best: int = 0
    """Index of the query whose mask is scored."""
    streams: list[Rle] = field(default_factory=list)
    """The best query's mask by each of several streams alone."""
    is_gap: bool = False
    """As in `FrameMask`."""
    cost: Cost = field(default_factory=Cost)


@dataclass
class KeptPart:
    """The file with the masks of a video's expressions, or of a batch of samples."""

    file: str
    """Its name in the model's folder. The item's key `masks` has `VideoMasks` or `SampleMasks`."""
    names: list[str]
    """The `name_of` each expression or sample, in the order of their masks."""
    made_from: list[str]
    """Digests of the cached features and candidates that went into them."""


@dataclass
class Predicted:
    """Where the masks of some expressions are."""

    parts: list[KeptPart] = field(default_factory=list)
    failures: dict[str, str] = field(default_factory=dict)
    """The `name_of` what `evaluate.on_error` has skipped -> why."""


def name_of(asked: Any) -> str:
    """Return what identifies a sample, or a row of the table of expressions."""
    frame = frame_of(asked) if isinstance(asked, Sample) else ""
    return f"{asked.video}/{asked.expression_set}/{asked.expression_id}/{frame}"


def label_map(probabilities: Any) -> Any:
    """Put all objects into one label map; of an array, or of a tensor on its device.

    As published, probabilities under 0.5 are no object's, and each pixel takes the largest.

    Args:
        probabilities: float `[P, ..., H, W]`, of P objects, in the order of their labels.

    Returns:
        int64 `[..., H, W]`: 0 background, p + 1 for object p; of equal ones the first object's.
    """
    return (probabilities.argmax(0) + 1) * (probabilities >= 0.5).any(0)


def by_video(store: FrameStore, expressions: "pd.DataFrame") -> list[tuple[str, str, list[Any]]]:
    """Return the rows that are predicted together, each group after its set and video."""
    # A user's sets only group the scores. A model may weigh a video's sentences together.
    groups, is_own = dict[tuple[str, str], list[Any]](), store.traits.has_own_labels
    rows: list[Any] = [*expressions.itertuples(index=False)]  # a table for each video is slow
    for row in rows:
        groups.setdefault(("" if is_own else row.expression_set, row.video), []).append(row)
    return [(*key, groups[key]) for key in sorted(groups)]
