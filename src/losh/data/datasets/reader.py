"""The interface of datasets to the stages: videos, expressions, frames and masks.

No later stage knows which dataset it has. A published dataset is one module in `published/`, named
as its `kind` in params.yaml; docs/design.md explains how to add one.
"""

from abc import ABC, abstractmethod
from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from importlib import import_module
from pathlib import Path
from typing import Any, ClassVar

import numpy as np

from losh.core.dataset_traits import DatasetTraits, traits_of
from losh.core.media.decoding import read_bytes
from losh.core.media.images import FETCH_AGAIN
from losh.core.media.masks import Rle, encode_mask
from losh.core.runtime.files import exists

UNNAMED = "unnamed_"
"""Begins the instance id of a mask to which its file gives no id of its own."""


@dataclass(frozen=True)
class Video:
    """One video of a dataset; a picture is a video of one frame."""

    video: str
    """Published id; may hold any character that a file name may."""
    split: str
    """train, or as the publication calls it: test, valid, val, testA, testB, valid_u."""
    media: Path
    """The video file, the picture, or the folder of the frames."""
    frame_names: tuple[str, ...]
    """Names without suffix of all published frames in order, so that an index means the same frame
    whatever files are missing; empty where `media` is a file.
    """
    annotated: tuple[int, ...]
    """0-based indices of the frames that should have masks."""
    suffix: str = ""
    """The suffix of the frames' files; empty where `media` is a file."""
    mask_files: tuple[Path, ...] = ()
    """The files that should hold the masks."""
    masks_in_one_file: bool = False
    """Whether the first of `mask_files` holds the masks of all frames; else frame k of `annotated`
    has the k-th file.
    """
    masked: int | None = None
    """The number of frames, from the first, that have masks, where the mask file may end before the
    video (JHMDB-Sentences): windows stay within them.
    """
    unions: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Instance id -> the instances whose union it is (MeViS: one sentence, several objects)."""
    advice: str = FETCH_AGAIN
    """Advice to the user about a file that cannot be read."""
    sources: tuple[str, ...] = ()
    """The recordings that it was cut from, where videos share them: held out together."""
    other_files: tuple[Path, ...] = ()
    """Further files that it is made of."""
    lacking: str = ""
    """What is missing although no path above shows it, such as a folder of masks. The video then
    counts as unreadable."""
    partial: str = ""
    """How its masks are fewer than expected, where that may be as published: only reported."""
    details: Any = field(default=None, compare=False)
    """Whatever decides its masks besides its files and the fields above."""

    @property
    def frame_files(self) -> tuple[Path, ...]:
        """The files of the frames, in order, or the one file."""
        if not self.suffix:
            return (self.media,)
        return tuple(self.media / f"{name}{self.suffix}" for name in self.frame_names)

    @property
    def files(self) -> Iterator[Path]:
        """The files of the frames and masks, also those that are missing."""
        for path in (*self.frame_files, *self.mask_files, *self.other_files):
            yield from sorted(path.rglob("[!.]*")) if path.is_dir() else [path]

    def masks_at(self, frame: int) -> str:
        """Name the file, and the frame in it, that holds a frame's masks; for messages."""
        if self.masks_in_one_file:
            name = self.frame_names[frame] if self.frame_names else frame
            return f"{self.mask_files[0]}, video {self.video}, frame {name}"
        return str(self.mask_files[self.annotated.index(frame)])


@dataclass(frozen=True)
class Expression:
    """One referring expression; a row of expressions.csv."""

    split: str
    video: str
    expression_id: str
    """Unique within (video, expression_set)."""
    instance: str
    """Id of the referred instance; empty where it is not public."""
    text: str
    short_text: str = ""
    """The published short text; empty where there is none."""
    expression_set: str = ""
    """Refer-DAVIS17's annotator and view, or a set that is scored by itself; else empty."""
    alike: str = ""
    """Other instances that the short text fits too, separated by spaces, where annotations tell."""
    alike_subject: str = ""
    """The same for the short text without its position (short_text.mode: subject)."""
    made_by: str = ""
    """The model that made its masks; empty where a person did."""
    recording: str = ""
    """What a user's video was cut from, in all of its rows; empty if it stands alone."""


@dataclass(frozen=True)
class PublishedFile:
    """A file that a person or the download stage fetches."""

    file: str
    page: str
    """Where a person finds it."""
    parts: tuple[str, ...]
    """The parts of the layout that it holds."""
    url: str = ""
    """Direct link, untested; empty if the file must be fetched by hand (a form, a licence, Google
    Drive).
    """
    md5: str = ""
    """As third parties have published it; empty where unknown."""
    optional: bool = False
    """With a `url`, it is fetched together with the others, and only its `parts` are kept."""


@dataclass(frozen=True)
class Layout:
    """The documented files and folders of a dataset, below its source folder."""

    parts: Mapping[str, tuple[str, ...]]
    """Part -> its documented path, then alternatives for archives unpacked side by side."""
    groups: tuple[tuple[str, ...], ...]
    """At least one group of parts must be complete."""
    variants: tuple[str, ...] = ()
    """Paths that are published beside another path of their part, with other contents. The reader
    takes the first that exists. All other paths of a part must be copies of each other."""

    def locate(self, root: Path) -> dict[str, Path]:
        """Return name -> path of the parts that exist below `root`."""
        return {
            name: root / next(path for path in paths if exists(root / path))
            for name, paths in self.parts.items()
            if any(exists(root / path) for path in paths)
        }

    def missing(self, root: Path) -> list[str]:
        """Return the documented paths that the most nearly complete group lacks."""
        return self.lacking(self.locate(root))

    def lacking(self, existing: Container[str]) -> list[str]:
        """Return `missing` of a source that has these parts."""
        lacking = [
            [self.parts[name][0] for name in group if name not in existing] for group in self.groups
        ]
        return min(lacking, key=len)


@dataclass(frozen=True)
class DatasetReader(ABC):
    """A dataset below one folder.

    Frames count from 0; known mistakes of the publication are corrected. Workers get copies of
    readers, so that they keep no open files. A file that is missing, damaged or not as published is
    a UserError that names it.
    """

    name: str
    """The dataset's name in params.yaml."""
    kind: str
    root: Path
    """The source folder; for MovingShapes data/raw/<name> itself."""
    record: Any = field(default=None, compare=False)
    """JSON of the download stage that the reader needs (JHMDB: the scored frames)."""

    layout: ClassVar[Layout]
    files: ClassVar[tuple[PublishedFile, ...]] = ()
    page: ClassVar[str] = ""
    """The anchor of its section in docs/reference/datasets.md, with _ for -."""

    @property
    @abstractmethod
    def protocol(self) -> str:
        """The protocol of its scores: a2d, youtube_vos, davis, refcoco or mevis."""

    @property
    def traits(self) -> DatasetTraits:
        """Those of its kind."""
        return traits_of(self.kind)

    def protocol_of(self, split: str) -> str:
        """Return the protocol by which a split's videos are stored, trained on and validated."""
        return self.protocol

    @property
    def counts(self) -> Mapping[str, int]:
        """Published counts; a subset has fewer, which is not an error."""
        return {}

    @classmethod
    def watched(cls) -> list[str]:
        """Return the files and folders below the source whose change makes download run again."""
        return [path for paths in cls.layout.parts.values() for path in paths]

    @cached_property
    def parts(self) -> dict[str, Path]:
        """The existing parts of the layout: name -> path."""
        return self.layout.locate(self.root)

    @abstractmethod
    def videos(self) -> list[Video]:
        """Return the videos that the publication lists for the existing splits, sorted.

        If the user has a subset of the dataset, the `media` of the other videos do not exist.
        """

    @abstractmethod
    def expressions(self) -> list[Expression]:
        """Return all expressions, in the published order, whether their video exists or not."""

    def frames(self, video: Video) -> Iterator[tuple[bytes | np.ndarray, str]]:
        """Yield the frames in order, each with its file's name for errors.

        A frame is its JPEG bytes as published (here), or decoded, uint8 [H, W, 3] RGB.
        """
        for path in video.frame_files:
            yield read_bytes(path), str(path)

    @abstractmethod
    def masks(self, video: Video, frame: int) -> dict[str, np.ndarray]:
        """Return instance id -> bool [H, W] of one annotated frame (0-based).

        Instances without a pixel are included as empty masks, and pixels that are not scored as
        the mask of id VOID.
        """

    def mask_codes(self, video: Video, frame: int) -> dict[str, Rle]:
        """Return `masks` as run lengths. A reader of crowds does so without whole-frame masks."""
        return {name: encode_mask(mask) for name, mask in self.masks(video, frame).items()}

    def benchmark_codes(self, video: Video, frame: int) -> dict[str, Rle] | None:
        """Return a frame's masks for the benchmark's scorer, if the sentences refer to others."""
        return None

    def presence(self) -> list[tuple[str, bool]] | None:
        """Return the split of each published video, and whether it is there.

        None: as `videos` tells. Only a reader that makes its videos of others needs this.
        """
        return None

    def numbered_masks(self, video: Video) -> list[Sequence[Path]]:
        """Return each series of a video's mask files whose values are the objects' numbers."""
        return []

    def notes(self, videos: Sequence[Video]) -> list[str]:
        """Return a line for each kind of oddity in these videos' files, with how it is read."""
        return []

    def boxes(self) -> dict[str, Any] | None:
        """Return the true boxes of a dataset of pictures; None if it has none.

        Picture -> `objects`, each an instance id, a class and a box (left, top, right and bottom
        as shares of the picture), the largest first; and `held_out`, whether it is ever scored.
        """
        return None

    @property
    def keeps_missing(self) -> bool:
        """Whether the expressions of a missing picture are kept, for training on `boxes`."""
        return False

    def choose(self, params: Any) -> Any:
        """Return the `record` for the dataset's entry of params.yaml, if it needs one."""
        return None

    def __reduce__(self) -> tuple[Any, ...]:
        # Without what was cached: a published table may have hundreds of megabytes.
        return type(self), (self.name, self.kind, self.root, self.record)


class MetaExpressionsReader(DatasetReader):
    """A dataset whose sentences are in YouTube-VOS's form, one meta_expressions.json per split."""

    @property
    @abstractmethod
    def tables(self) -> dict[str, dict[str, Any]]:
        """Split -> video -> {"frames": [...], "expressions": {id: {"exp", ...}}}."""

    @abstractmethod
    def describe_video(self, split: str, video: str, frame_names: tuple[str, ...]) -> Video:
        """Return a listed video; masks follow the sorted names of its frames."""

    @abstractmethod
    def instance_of(self, split: str, video: str, key: str, entry: dict[str, Any]) -> str:
        """Return the instance that a sentence refers to, empty if it is not public."""

    def videos(self) -> list[Video]:
        return [
            self.describe_video(split, video, tuple(sorted(table[video]["frames"])))
            for split, table in sorted(self.tables.items())
            for video in sorted(table)
        ]

    def expressions(self) -> list[Expression]:
        return [
            Expression(
                split,
                video,
                key,
                self.instance_of(split, video, key, entry),
                str(entry["exp"]).strip(),
            )
            for split, table in self.tables.items()
            for video, listed in table.items()
            for key, entry in listed["expressions"].items()
        ]


def reader_class(kind: str) -> type[DatasetReader]:
    """Return the reader of a kind of dataset, by its module's name."""
    modules = {
        "moving_shapes": "published.a2d_sentences",
        "folder": "folder",
        "jhmdb_pairs": "jhmdb_pairs",
    }
    module = modules.get(kind, f"published.{kind}")
    return import_module(f"losh.data.datasets.{module}").Reader
