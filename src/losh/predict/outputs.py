"""The outputs of `losh predict`: checked before any work, then written whole or not at all."""

import json
import re
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import permutations
from pathlib import Path
from typing import Any

import cv2
import numpy as np

from losh.errors import UserError, reason
from losh.predict.ownership import is_own, marked_png
from losh.runtime.files import atomic_write

MASK = re.compile(r"(\d+/)?[^/]+\.png")
"""A mask's path in its folder: a frame, of several sentences below the sentence's number."""
ELSEWHERE = "Name another place"


@dataclass(frozen=True)
class OutputPaths:
    """The outputs; at least one."""

    overlay: Path | None = None
    """The overlay video, .mp4."""
    masks: Path | None = None
    """A folder of PNGs."""
    rle: Path | None = None
    """COCO's RLE, .json."""
    scores: Path | None = None
    """Scores per frame, .json."""
    overwrite: bool = False
    """Also replace files of other programs; never the clip, nor a folder of more than masks."""
    candidates: Path | None = None
    """The picture of the numbered candidates, .png."""

    def requested(self) -> dict[str, Path]:
        """Return the requested outputs by their options."""
        options = ("-o", "--masks", "--rle", "--scores", "--candidates")
        paths = (self.overlay, self.masks, self.rle, self.scores, self.candidates)
        return {option: path for option, path in zip(options, paths, strict=True) if path}

    def check(self, clip: Path) -> None:
        """Refuse outputs that overwrite others' files, the clip or each other, or are unwritable.

        Raises:
            UserError: names the path, the option and the reason; or there is no output.
        """
        if not self.requested():
            raise UserError(
                "no output is named", "Give -o, --masks, --rle, --scores or --candidates"
            )
        for option, path in self.requested().items():
            try:
                self._check_output(option, path, clip)
            except OSError as error:
                raise UserError(f"{path} cannot be written ({reason(error)})", ELSEWHERE) from None
        for (option, path), (other, outer) in permutations(self.requested().items(), 2):
            if outer.resolve() in (path.resolve(), *path.resolve().parents):
                raise UserError(f"{option} {path} conflicts with {other} {outer}", ELSEWHERE)

    def _check_output(self, option: str, path: Path, clip: Path) -> None:
        suffix = {"--masks": "", "-o": ".mp4", "--candidates": ".png"}.get(option, ".json")
        if suffix and path.suffix.lower() != suffix:
            raise UserError(f"{option} {path} does not end in {suffix}", ELSEWHERE)
        if path.exists() and path.is_dir() == bool(suffix):
            kind = "directory" if path.is_dir() else "file"
            raise UserError(f"{option} {path} is a {kind}", ELSEWHERE)
        target = path.resolve()
        for file in (clip, *(clip.iterdir() if clip.is_dir() else ())):
            if target in (file.resolve(), *file.resolve().parents):
                raise UserError(f"{option} {path} would overwrite the clip {clip}", ELSEWHERE)
        if path.exists() and (suffix or any(path.iterdir())):
            if not (self.overwrite or is_own(path)):
                raise UserError(
                    f"{option} {path} exists, and is not marked as an output of `losh predict`",
                    "Name another place, or add --overwrite",
                )
            _refuse_other_files(path)
        parent = next(folder for folder in target.parents if folder.exists())
        with tempfile.NamedTemporaryFile(dir=parent, prefix=".part-"):
            pass  # only writing tells: /proc, a disk that is mounted read-only


def _refuse_other_files(folder: Path) -> None:
    """Refuse to replace a folder that holds anything but masks."""
    for file in sorted(folder.rglob("*")):
        name = file.relative_to(folder).as_posix()
        if not (file.is_dir() or (MASK.fullmatch(name) and _is_mask(file))):
            raise UserError(
                f"--masks {folder} holds more than masks ({name})", "Name a new directory"
            )


def _is_mask(file: Path) -> bool:
    """Whether a PNG is black and white."""
    image = cv2.imread(str(file), cv2.IMREAD_UNCHANGED)
    return image is not None and image.ndim == 2 and {*np.unique(image).tolist()} <= {0, 255}


@contextmanager
def mask_folder(path: Path) -> Iterator[Path]:
    """Yield an empty folder for `write_masks`, which replaces the earlier one at the end.

    Raises:
        UserError: by then the earlier one holds other files.
    """
    path = path.resolve()  # replace the directory, not a link to it
    path.parent.mkdir(parents=True, exist_ok=True)
    part = Path(tempfile.mkdtemp(dir=path.parent, prefix=".part-"))
    try:
        yield part
        part.chmod(0o755)
        if path.exists():
            _refuse_other_files(path)
            shutil.rmtree(path)
        part.rename(path)
    finally:
        shutil.rmtree(part, ignore_errors=True)


def write_masks(folder: Path, name: str, masks: np.ndarray) -> None:
    """Write a frame's masks, bool [N, H, W], as 0/255 PNGs; several go to the folders 1, 2, ..."""
    for n, mask in enumerate(masks, 1):
        place = folder / str(n) if len(masks) > 1 else folder
        place.mkdir(exist_ok=True)
        (place / f"{name}.png").write_bytes(marked_png(mask.astype(np.uint8) * 255))


def write_frames(path: Path, head: dict[str, Any], rows: Sequence[dict[str, Any]]) -> None:
    """Write a JSON object with the items of `head` and the list `frames`, one frame per line."""
    start = json.dumps(head, ensure_ascii=False, indent=1).removesuffix("\n}")
    frames = ",\n  ".join(map(json.dumps, rows))
    with atomic_write(path) as part:
        part.write_text(f'{start},\n "frames": [\n  {frames}\n ]\n}}\n', encoding="utf-8")
