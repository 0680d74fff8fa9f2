"""A user's own folder of videos, masks and expressions (docs/video_tool/own_clips.md).

`download.check_folder` looks through the folder once; this reader relies on what it found.
"""

from collections import Counter
from collections.abc import Iterator
from functools import cached_property, lru_cache, partial
from pathlib import Path, PurePosixPath
from typing import Any

import numpy as np

from losh.core.media.decoding import decode_video, read_bytes
from losh.core.media.images import VOID
from losh.core.media.masks import Rle, area, checked_code, decode, encode_mask, union
from losh.core.media.patches import encode_labels
from losh.core.media.pictures import Pictures, is_raw, read_labels
from losh.core.runtime.limits import excerpt
from losh.core.runtime.user_files import parse_json, read_limited
from losh.data.datasets.reader import DatasetReader, Expression, Layout, Video
from losh.errors import UserError

TABLE, VIDEOS, MASKS = "expressions.csv", "videos", "masks"
CLASS = "class.txt"
"""Names what the masks show, of the videos that no row of the table names."""
INDEXED, BINARY, RUNS = "indexed", "binary", "runs"
"""Forms of a video's masks: pictures whose values number the objects, black and white ones of one
object, or COCO's run lengths.
"""
ONLY_OBJECT = "1"
"""The name of the one object of black and white masks."""
ALL = "all"
"""In the table, and as an instance: all objects of a video."""
SPARSE, DENSE = "a2d", "youtube_vos"
"""Protocols: windows around annotated frames, or whole videos."""
CHECK_AGAIN = "Run `losh check-data` on the folder, and then the stage download again"


def object_name(number: int) -> str:
    """Return the name of the object with this number; "255" is taken by unscored pixels."""
    return f"0{VOID}" if number == VOID else str(number)


class Reader(DatasetReader):
    """A user's folder; `record` is `Checked.record` of it."""

    layout = Layout(
        parts={name: (name,) for name in (TABLE, CLASS, VIDEOS, MASKS)},
        groups=((TABLE, VIDEOS, MASKS), (CLASS, VIDEOS, MASKS)),
    )

    @property
    def protocol(self) -> str:
        """a2d, or youtube_vos where every frame has its mask."""
        return self.record["protocol"]

    def protocol_of(self, split: str) -> str:
        """See DatasetReader. No test video decides for `valid`, and neither does for `train`."""
        return self._protocols.get(split, self.protocol)

    @cached_property
    def _protocols(self) -> dict[str, str]:
        rows = self.record["videos"].values()
        sparse = {row["split"] for row in rows if len(row["masks"]) < row["num_frames"]}
        deciding = {"train": {"train"}, "valid": {"train", "valid"}}
        return {split: SPARSE if sparse & of else DENSE for split, of in deciding.items()}

    def videos(self) -> list[Video]:
        """Return the videos that rows name, sorted by (split, video)."""
        videos = []
        for name, row in self.record["videos"].items():
            frames = sorted(int(frame) for frame in row["masks"])
            in_one_file = row["form"] == RUNS or row.get("is_stack", False)
            files = [row["masks"][str(t)] for t in frames[: 1 if in_one_file else None]]
            files = [f"{MASKS}/{name}.json"] if row["form"] == RUNS else files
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
        return {name: decode(code) for name, code in self.mask_codes(video, frame).items()}

    def mask_codes(self, video: Video, frame: int) -> dict[str, Rle]:
        """Return `masks` encoded; time and memory grow with the pixels, not with the objects."""
        row = self.record["videos"][video.video]
        try:
            shown = self._shown(video, row, frame)
        except UserError as error:
            raise UserError(error.what, CHECK_AGAIN) from None
        except ValueError as error:
            raise UserError(f"{video.masks_at(frame)} {error}", CHECK_AGAIN) from None
        size = next((code["size"] for code in shown.values()), (row["height"], row["width"]))
        empty = encode_mask(np.zeros(size, bool))
        for name, members in row.get("groups", {}).items():
            shown[name] = union([empty, *(shown[one] for one in members if one in shown)])
        if self.protocol_of(video.split) != DENSE:
            return {name: code for name, code in shown.items() if area(code)}
        return dict.fromkeys(row["objects"], empty) | shown

    def _shown(self, video: Video, row: dict[str, Any], frame: int) -> dict[str, Rle]:
        entry = row["masks"][str(frame)]
        if row["form"] == RUNS:
            codes = read_runs(video.mask_files[0]).get(entry, {})
            return {name: checked_code(code) for name, code in codes.items()}
        (values,) = read_labels(self.root / entry, [frame if row.get("is_stack") else 0])
        if row["form"] == BINARY:
            return {ONLY_OBJECT: encode_mask(values == VOID)} if values.any() else {}
        void = values < 0
        if object_name(VOID) not in row["objects"]:
            void |= values == VOID
        found = encode_labels(np.where(void, 0, values))
        codes = {object_name(number): code for number, code in found.items()}
        return codes | {str(VOID): encode_mask(void)} if void.any() else codes


def read_frames(path: Path, names: list[str]) -> Iterator[tuple[bytes | np.ndarray, str]]:
    """Yield the frames of a folder's `names`, or of a file, each with its name for errors.

    A folder's JPEGs come as bytes, unchanged; all else decoded, uint8 [H, W, 3] RGB, upright.

    Raises:
        UserError: a file is missing or does not decode.
    """
    if not names:
        stack = Pictures([path]) if is_raw(path) else None
        frames = stack.read(range(stack.count)) if stack else decode_video(path, as_shown=True)
        for t, frame in enumerate(frames):
            yield frame, f"{path}, frame {t}"
        return
    pictures = Pictures([path / name for name in names])
    for t, file in enumerate(pictures.files):
        is_jpeg = file.suffix.lower() in (".jpg", ".jpeg")
        yield read_bytes(file) if is_jpeg else next(pictures.read([t])), str(file)


def read_runs(path: Path) -> dict[str, dict[str, Any]]:
    """Return frame -> object -> run-length code, as the JSON has them.

    Raises:
        UserError: it is not `{"<frame>": {"<object>": {"size": [H, W], "counts": ...}}}`.
    """
    try:
        return _read_runs(path, path.stat().st_mtime_ns)
    except OSError as error:
        raise UserError(f"{path} cannot be read ({error.strerror})") from None


def _unique(path: Path, pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Return a JSON object; of a key given twice, `json` would drop the first masks."""
    if len(values := dict(pairs)) < len(pairs):
        ((key, _),) = Counter(key for key, _ in pairs).most_common(1)
        raise UserError(f"{path} has the key {excerpt(key)} twice in one place; keep one")
    return values


@lru_cache(maxsize=2)
def _read_runs(path: Path, stamp: int) -> dict[str, dict[str, Any]]:
    """Read the file once for all its frames; `stamp` is its modification time."""
    try:
        frames = parse_json(read_limited(path), path, object_pairs_hook=partial(_unique, path))
    except ValueError as error:
        raise UserError(f"{path} is not JSON in UTF-8 ({error})") from None
    if not (isinstance(frames, dict) and all(isinstance(row, dict) for row in frames.values())):
        raise UserError(
            f'{path} is not {{"<frame>": {{"<object>": {{"size": [H, W], "counts": ...}}}}}}'
        )
    return frames
