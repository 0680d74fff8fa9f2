"""A user's own folder of videos, masks and expressions (docs/own_clips.md), as the stages read it.

`download.check_folder` looks through the folder once; this reader relies on what it found.
"""

import json
from collections.abc import Iterator
from functools import lru_cache
from pathlib import Path, PurePosixPath
from typing import Any

import numpy as np

from losh.core.media.decoding import VOID, decode_video, read_bytes, read_image, read_indices
from losh.data.datasets.formats import mask_of_code
from losh.data.datasets.reader import DatasetReader, Expression, Video
from losh.errors import UserError

TABLE, VIDEOS, MASKS = "expressions.csv", "videos", "masks"
INDEXED, BINARY, RUNS = "indexed", "binary", "runs"
"""Forms of a video's masks: PNGs whose values number the objects, black and white PNGs of one
object, or COCO's run lengths.
"""
ONLY_OBJECT = "1"
"""The name of the one object of black and white masks."""
SPARSE, DENSE = "a2d", "youtube_vos"
"""Protocols: windows around annotated frames, or whole videos."""
CHECK_AGAIN = "Run `losh check-data` on the folder, and then the stage download again"


class Reader(DatasetReader):
    """A user's folder; `record` is `Checked.record` of it."""

    @classmethod
    def watched(cls) -> list[str]:
        """Return the table, the videos and the masks."""
        return [TABLE, VIDEOS, MASKS]

    @property
    def protocol(self) -> str:
        """a2d, or youtube_vos where every frame has its mask."""
        return self.record["protocol"]

    def videos(self) -> list[Video]:
        """Return the videos that rows name, sorted by (split, video)."""
        videos = []
        for name, row in self.record["videos"].items():
            frames = sorted(int(frame) for frame in row["masks"])
            in_one_file = row["form"] == RUNS
            files = (
                [f"{MASKS}/{name}.json"] if in_one_file else [row["masks"][str(t)] for t in frames]
            )
            videos.append(
                Video(
                    name,
                    row["split"],
                    self.root / row["media"],
                    tuple(PurePosixPath(frame).stem for frame in row["frames"]),
                    tuple(frames),
                    mask_files=tuple(self.root / file for file in files),
                    masks_in_one_file=in_one_file,
                    unions={key: tuple(of) for key, of in row.get("groups", {}).items() if of},
                    advice=CHECK_AGAIN,
                    details=row.get("groups"),
                )
            )
        return sorted(videos, key=lambda video: (video.split, video.video))

    def expressions(self) -> list[Expression]:
        """Return the expressions, in the order of their rows."""
        return [Expression(**expression) for expression in self.record["expressions"]]

    def frames(self, video: Video) -> Iterator[tuple[bytes | np.ndarray, str]]:
        """Yield JPEGs unchanged, all other frames decoded."""
        try:
            yield from read_frames(video.media, self.record["videos"][video.video]["frames"])
        except UserError as error:  # whose advice is for published files
            raise UserError(error.what, CHECK_AGAIN) from None

    def masks(self, video: Video, frame: int) -> dict[str, np.ndarray]:
        """Return instance -> mask of a frame: objects, and the groups that sentences mean.

        Void pixels are the mask of id VOID. In a dataset of whole videos objects that this frame
        does not show are empty masks; else they are left out, as in A2D-Sentences.
        """
        row = self.record["videos"][video.video]
        try:
            shown = self._shown(video, row, frame)
        except UserError as error:
            raise UserError(error.what, CHECK_AGAIN) from None
        except ValueError as error:
            raise UserError(f"{video.masks_at(frame)} {error}", CHECK_AGAIN) from None
        size = next((mask.shape for mask in shown.values()), (row["height"], row["width"]))
        empty = np.zeros(size, bool)
        for name, members in row.get("groups", {}).items():
            shown[name] = np.logical_or.reduce([empty, *(shown.get(one, empty) for one in members)])
        if self.protocol != DENSE:
            return {name: mask for name, mask in shown.items() if mask.any()}
        return dict.fromkeys(row["objects"], empty) | shown

    def _shown(self, video: Video, row: dict[str, Any], frame: int) -> dict[str, np.ndarray]:
        entry = row["masks"][str(frame)]
        if row["form"] == RUNS:
            codes = read_runs(video.mask_files[0]).get(entry, {})
            return {name: mask_of_code(code) for name, code in codes.items()}
        values = read_indices(self.root / entry)
        if row["form"] == BINARY:
            return {ONLY_OBJECT: values == VOID} if values.any() else {}
        return {str(value): values == value for value in np.unique(values) if value}


def read_frames(path: Path, names: list[str]) -> Iterator[tuple[bytes | np.ndarray, str]]:
    """Yield the frames of a folder's `names`, or of a video file, each with its name for errors.

    JPEGs come as bytes, unchanged; others decoded, uint8 [H, W, 3] RGB, upright.

    Raises:
        UserError: a file is missing or does not decode.
    """
    if not names:
        for t, frame in enumerate(decode_video(path, as_shown=True)):
            yield frame, f"{path}, frame {t}"
    for name in names:
        file = path / name
        yield read_image(file) if file.suffix.lower() == ".png" else read_bytes(file), str(file)


def read_runs(path: Path) -> dict[str, dict[str, Any]]:
    """Return frame -> object -> run-length code, as the JSON has them.

    Raises:
        UserError: it is not `{"<frame>": {"<object>": {"size": [H, W], "counts": ...}}}`.
    """
    try:
        return _read_runs(path, path.stat().st_mtime_ns)
    except OSError as error:
        raise UserError(f"{path} cannot be read ({error.strerror})") from None


@lru_cache(maxsize=2)
def _read_runs(path: Path, stamp: int) -> dict[str, dict[str, Any]]:
    """Read the file once for all its frames; `stamp` is its modification time."""
    try:
        frames = json.loads(path.read_text(encoding="utf-8-sig"))
    except ValueError as error:
        raise UserError(f"{path} is not JSON in UTF-8 ({error})") from None
    if not (isinstance(frames, dict) and all(isinstance(row, dict) for row in frames.values())):
        raise UserError(
            f'{path} is not {{"<frame>": {{"<object>": {{"size": [H, W], "counts": ...}}}}}}'
        )
    return frames
