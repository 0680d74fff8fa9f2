"""Read what extract_frames and compute_flow wrote: frames, masks and flow, by video and frame."""

import hashlib
import json
import zipfile
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, ClassVar

import cv2
import h5py
import numpy as np

from losh.core.dataset_traits import DatasetTraits, traits_of
from losh.core.media.images import VOID, decode_image
from losh.core.media.masks import Rle, decode
from losh.core.runtime.files import OpenFiles, quoted, read_json
from losh.errors import UserError

# OpenCV's threads do not survive the fork of a loader's worker, which would wait for them for
# ever. We parallelise by processes.
cv2.setNumThreads(0)

UNREADABLE = (OSError, EOFError, KeyError, ValueError, RuntimeError, zipfile.BadZipFile)
"""The errors of zipfile and h5py for a damaged file."""


class _Store:
    """Random access to one dataset's output of a stage: index.json and a file per video.

    Safe to hand to loader workers.
    """

    stage: ClassVar[str]
    suffix: ClassVar[str]
    opener: ClassVar[type[Any]]

    def __init__(self, root: Path) -> None:
        self.root = Path(root)
        made_by = f"dvc repro {self.stage}@{self.root.name}"
        self.index: dict[str, Any] = read_json(self.root / "index.json", made_by)
        self.advice = f"Run `dvc repro -f -s {self.stage}@{self.root.name}`"
        self._files = OpenFiles(self.opener)

    @property
    def videos(self) -> dict[str, dict[str, Any]]:
        """Video id -> its row of the index (docs/reference/artefacts.md)."""
        return self.index["videos"]

    def _path(self, video: str) -> Path:
        return self.root / f"{quoted(video)}{self.suffix}"


@dataclass(frozen=True)
class Annotation(Mapping[str, np.ndarray]):
    """The masks of a frame by instance, bool [H, W]. Each is decoded when it is asked for."""

    codes: dict[str, Rle]
    size: tuple[int, int]
    """Of the masks, which may differ from that of the stored frame."""
    void_code: Rle | None = None

    def __getitem__(self, instance: str) -> np.ndarray:
        return decode(self.codes[instance])

    def __contains__(self, instance: object) -> bool:
        return instance in self.codes  # Mapping's own would decode the mask

    def __iter__(self) -> Iterator[str]:
        return iter(self.codes)

    def __len__(self) -> int:
        return len(self.codes)

    def mask(self, instance: str) -> np.ndarray:
        """Return the mask of an instance; empty where the frame does not show it."""
        return self[instance] if instance in self.codes else np.zeros(self.size, bool)

    def void(self) -> np.ndarray:
        """Return the pixels that are not scored; mostly there are none."""
        return decode(self.void_code) if self.void_code else np.zeros(self.size, bool)


class FrameStore(_Store):
    """Frames and instance masks of one dataset in data/frames/<name>."""

    stage, suffix, opener = "extract_frames", ".zip", zipfile.ZipFile

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        for row in self.videos.values():
            row.setdefault("usable_frames", row.get("num_frames"))  # format 1 lacks it

    @property
    def traits(self) -> DatasetTraits:
        """Those of the dataset's kind."""
        return traits_of(self.index.get("kind"))

    def frames_digest(self, video: str) -> str:
        """Return a digest of a video's stored frames, which a change of its masks leaves alone."""
        row = self.videos[video]
        return row.get("frames_digest") or row["sha256"]  # earlier releases wrote only that

    def frame_checksums(self, video: str) -> dict[int, tuple[int, int]]:
        """Return frame -> its CRC-32 and size in bytes, from the directory of the video's zip.

        Raises:
            UserError: the zip is missing or damaged.
        """
        try:
            members = self._files.get(self._path(video)).infolist()
        except UNREADABLE as error:
            raise UserError(f"{self._path(video)} cannot be read ({error})", self.advice) from None
        frames = (one for one in members if one.filename.startswith("frames/"))
        return {int(Path(one.filename).stem): (one.CRC, one.file_size) for one in frames}

    def frame(self, video: str, t: int) -> np.ndarray:
        """Return frame `t` (0-based) as uint8 [H, W, 3] RGB.

        Raises:
            UserError: the frame is not in the store, or does not decode.
        """
        data = self._read(video, f"frames/{t:06d}.jpg", f"frames/{t:06d}.png")
        return decode_image(data, f"{self._path(video)}, frame {t}", self.advice)

    def masks(self, video: str, t: int) -> dict[str, np.ndarray]:
        """Return the masks of the annotated frame `t`: instance id -> bool [H, W].

        Instances without a pixel are included; void is not an instance.
        """
        return dict(self.annotation(video, t))

    def annotation(self, video: str, t: int) -> Annotation:
        """Return `masks` still encoded, which suits a large frame with many objects."""
        return self._annotation(video, f"masks/{t:06d}.json")

    def benchmark_annotation(self, video: str, t: int) -> Annotation:
        """Return the masks of the benchmark's own scorer, where they differ from `annotation`."""
        return self._annotation(video, f"masks/{t:06d}.benchmark.json", f"masks/{t:06d}.json")

    def _annotation(self, video: str, *names: str) -> Annotation:
        entry = json.loads(self._read(video, *names))
        size, runs = entry["size"], entry["instances"]
        codes = {name: {"size": size, "counts": counts} for name, counts in runs.items()}
        void = codes.pop(str(VOID), None)
        return Annotation(codes, (size[0], size[1]), void)

    def masks_digest(self, video: str) -> str:
        """Return a digest of a video's masks, from the checksums in its zip."""
        try:
            members = self._files.get(self._path(video)).infolist()
        except UNREADABLE:  # reading a mask says so
            return ""
        sums = [(one.filename, one.CRC) for one in members if one.filename.startswith("masks/")]
        return hashlib.sha256(json.dumps(sums).encode()).hexdigest()

    def void(self, video: str, t: int) -> np.ndarray | None:
        """Return the pixels of the annotated frame `t` that are not scored (DAVIS), bool [H, W].

        None where it has none.
        """
        code = self.annotation(video, t).void_code
        return decode(code) if code else None

    def _read(self, video: str, *names: str) -> bytes:
        """Return the bytes of the first of `names` that the video's zip has."""
        try:
            archive = self._files.get(self._path(video))
            members = archive.NameToInfo
            return archive.read(next((name for name in names if name in members), names[0]))
        except UNREADABLE as error:
            raise UserError(
                f"{self._path(video)} has no readable {names[0]} ({type(error).__name__})",
                self.advice,
            ) from None


class FlowStore(_Store):
    """Optical flow of one dataset's training videos in data/flow/<name>."""

    stage, suffix, opener = "compute_flow", ".h5", h5py.File

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self._pairs: dict[str, dict[tuple[int, int], int]] = {
            video: {(source, target): i for i, (source, target) in enumerate(row["pairs"])}
            for video, row in self.videos.items()
        }

    def has(self, video: str, source: int, target: int) -> bool:
        """Whether the flow from frame `source` to `target` is stored (then also the flow back)."""
        return (source, target) in self._pairs.get(video, {})

    def flow(self, video: str, source: int, target: int) -> np.ndarray:
        """Return the flow from frame `source` to `target`, float32 [2, h, w].

        Pixel x of `source` is at x + flow in `target`; u right, v down, in pixels of this grid.

        Raises:
            UserError: the pair is not in the store, or its file is missing or damaged.
        """
        if not self.has(video, source, target):
            raise UserError(
                f"{self.root} has no flow of video {video!r} from frame {source} to {target}",
                self.advice,
            )
        try:
            file = self._files.get(self._path(video))
            steps = file["flow"][self._pairs[video][source, target]]
            return steps.astype(np.float32) * np.float32(file.attrs["quantum"])
        except UNREADABLE as error:
            raise UserError(f"{self._path(video)} cannot be read ({error})", self.advice) from None
