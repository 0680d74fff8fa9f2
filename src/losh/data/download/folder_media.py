"""Look through one video of a user's folder: decode its frames and masks, and name their faults."""

from collections import Counter
from collections.abc import Callable, Iterator
from copy import deepcopy
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path, PurePosixPath

import cv2
import numpy as np

from losh.core.media.decoding import (
    VOID,
    decode_image,
    decode_video,
    in_frame_order,
    natural,
    read_indices,
)
from losh.data.datasets.folder import (
    BINARY,
    INDEXED,
    MASKS,
    ONLY_OBJECT,
    RUNS,
    read_frames,
    read_runs,
)
from losh.data.datasets.formats import mask_of_code
from losh.errors import UserError

IMAGES = (".jpg", ".jpeg", ".png")
SHOWN = 5
"""Faults of one video's masks that are listed: a wrong size is wrong in every frame."""
SOFT = 64
"""Values beside 255 above which a mask has soft edges, and not so many objects (ours)."""
NOISE = 32
"""Grey levels by which JPEG moves black and white (ours)."""
LITTER = ("Thumbs.db", "desktop.ini", "__MACOSX")


@dataclass(frozen=True, order=True)
class Fault:
    """One thing to fix, or to note."""

    file: str
    """Relative to the folder, so that two machines write the same report."""
    line: int
    """From 1; 0: the file as a whole."""
    what: str

    def text(self, root: str = "") -> str:
        """Return it as one line, `file:line: what`, with the folder before the file."""
        path = f"{root.rstrip('/')}/{self.file}" if root else self.file
        what = " ".join(self.what.split())
        return f"{path}:{self.line}: {what}" if self.line else f"{path}: {what}"


@dataclass
class Inspected:
    """One video as the check saw it; all of it goes into JSON."""

    media: str
    """Relative to the folder."""
    frames: list[str]
    """File names in order; empty for a video file."""
    num_frames: int = 0
    height: int = 0
    width: int = 0
    form: str = INDEXED
    masks: dict[str, str] = field(default_factory=dict)
    """Frame index (as text, JSON's keys) -> the PNG relative to the folder, or the JSON's key."""
    objects: list[str] = field(default_factory=list)
    thin: list[str] = field(default_factory=list)
    """The objects of PNGs that nowhere fill 3 x 3 pixels."""
    groups: dict[str, list[str]] = field(default_factory=dict)
    """The instance of a sentence about several objects, or none -> these objects."""

    @cached_property
    def by_stem(self) -> dict[str, int]:
        """A frame's file name without suffix -> the frame."""
        return {PurePosixPath(name).stem: t for t, name in enumerate(self.frames)}


def visible(folder: Path) -> list[Path]:
    """Return what is in a folder in natural order, without hidden files; empty if it is missing."""
    if not folder.is_dir():
        return []
    paths = (path for path in folder.iterdir() if not path.name.startswith((".", *LITTER)))
    return sorted(paths, key=lambda path: natural(path.name))


def inspect(
    root: Path, video: tuple[str, str], look: Callable[[np.ndarray], object] = id
) -> tuple[Inspected, list[Fault]]:
    """Look through one video, (name, path relative to `root`); it is usable without a fault.

    Args:
        look: is given each frame, uint8 [H, W, 3].
    """
    name, media = video
    images = (path for path in visible(root / media) if path.suffix.lower() in IMAGES)
    frames = [path.name for path in in_frame_order(images)]
    inspected = Inspected(media, frames)
    faults = list(_measure(root, inspected, look))
    if faults:
        return inspected, faults
    measured = deepcopy(inspected)
    faults = _inspect_masks(root, name, inspected)
    if faults and not frames:
        # Where pixels are not square, annotation tools draw on the frames as they are stored.
        height, width = next(decode_video(root / media, as_shown=True, square=False)).shape[:2]
        stored = replace(measured, height=height, width=width)
        if stored != measured and len(others := _inspect_masks(root, name, stored)) < len(faults):
            inspected, faults = stored, others
    if len(faults) > SHOWN:
        faults[SHOWN:] = [Fault(f"{MASKS}/{name}", 0, f"has {len(faults) - SHOWN} more faults")]
    return inspected, faults


def _inspect_masks(root: Path, name: str, inspected: Inspected) -> list[Fault]:
    folder, runs = f"{MASKS}/{name}", f"{MASKS}/{name}.json"
    if not (root / runs).is_file():
        return list(_inspect_pngs(root, folder, inspected))
    if (root / folder).is_dir():
        return [Fault(folder, 0, f"and {name}.json both exist; keep one")]
    return list(_inspect_runs(root, runs, inspected))


def _fault(error: UserError, root: Path, file: str) -> Fault:
    """Turn a reading error into a fault, without the path and the advice for published files."""
    return Fault(file, 0, error.what.replace(f"{root / file}", "", 1).strip(" ,:"))


def _measure(
    root: Path, inspected: Inspected, look: Callable[[np.ndarray], object]
) -> Iterator[Fault]:
    """Decode a whole video for its length and size; yield why it cannot be used."""
    media, names = inspected.media, inspected.frames
    if (root / media).is_dir() and not names:
        yield Fault(media, 0, "holds no .jpg or .png frame")
        return
    stems = Counter(PurePosixPath(name).stem for name in names)
    if twice := [stem for stem, times in stems.items() if times > 1]:
        yield Fault(media, 0, f"holds two frames called {twice[0]}")
        return
    try:
        for t, (frame, name) in enumerate(read_frames(root / media, names)):
            picture = decode_image(frame, name) if isinstance(frame, bytes) else frame
            if t == 0:
                inspected.height, inspected.width = picture.shape[:2]
            if fault := _size_fault(picture, inspected):
                yield Fault(media, 0, f"frame {names[t] if names else t} {fault}")
                return
            inspected.num_frames = t + 1
            look(picture)
    except UserError as error:
        yield _fault(error, root, f"{media}/{names[inspected.num_frames]}" if names else media)


def _size_fault(image: np.ndarray, inspected: Inspected) -> str:
    height, width = image.shape[:2]
    if (height, width) == (inspected.height, inspected.width):
        return ""
    return f"is {width} x {height}, but the video is {inspected.width} x {inspected.height}"


def _inspect_pngs(root: Path, folder: str, inspected: Inspected) -> Iterator[Fault]:
    values: set[int] = set()
    solid: set[int] = set()
    for path in visible(root / folder):
        file = f"{folder}/{path.name}"
        try:
            frame = _frame_of(path.stem, inspected)
            mask = read_indices(path)
            if fault := _size_fault(mask, inspected):
                yield Fault(file, 0, fault)
        except ValueError as error:
            yield Fault(file, 0, str(error))
            continue
        except UserError as error:
            yield _fault(error, root, file)
            continue
        inspected.masks[str(frame)] = file
        values |= {int(value) for value in np.unique(mask)}
        if values - solid:
            edges = cv2.morphologyEx(mask, cv2.MORPH_GRADIENT, np.ones((3, 3), np.uint8))
            solid |= {int(value) for value in np.unique(mask[edges == 0])}
    soft = _has_greys(values, solid)
    if soft:
        yield Fault(folder, 0, "has greys between black and white: make every pixel 0 or 255")
    # Black and white alone is one object; else 255 marks pixels that are not scored.
    if soft or (VOID in values and values <= {0, VOID}):
        inspected.form, inspected.objects = BINARY, [ONLY_OBJECT]
    else:
        inspected.objects = [str(value) for value in sorted(values - {0, VOID})]
        inspected.thin = [name for name in inspected.objects if int(name) not in solid]


def _has_greys(values: set[int], solid: set[int]) -> bool:
    """Say whether masks were black and white before they were compressed, scaled or blurred.

    Most of their other values are then specks and lines; those of objects are `solid` somewhere.
    """
    if VOID in values and len(values) > SOFT:
        return True
    others = values - {0, VOID}
    thin = others - solid
    has_white = any(VOID - NOISE < value <= VOID for value in values)
    if not (thin and has_white) or 2 * len(thin) < len(others):
        return False
    return len(thin) > 2 or max(thin) > NOISE  # else tiny objects beside unscored pixels


def _inspect_runs(root: Path, file: str, inspected: Inspected) -> Iterator[Fault]:
    inspected.form = RUNS
    objects: set[str] = set()
    try:
        frames = read_runs(root / file)
    except UserError as error:
        yield _fault(error, root, file)
        return
    for key, codes in frames.items():
        where = f"frame {key!r}"
        try:
            inspected.masks[str(_frame_of(key, inspected))] = key
            for name, code in codes.items():
                where = f"frame {key!r}, object {name!r}"
                if name != name.strip() or name in ("", str(VOID)):
                    raise ValueError(f"has no valid name ({VOID} is for unscored pixels)")
                mask = mask_of_code(code)
                objects |= {name} if mask.any() else set()
                if fault := _size_fault(mask, inspected):
                    raise ValueError(fault)
        except ValueError as error:
            yield Fault(file, 0, f"{where} {error}")
    inspected.objects = sorted(objects, key=natural)


def _frame_of(name: str, inspected: Inspected) -> int:
    """Return the frame that a mask belongs to, by the mask's name.

    Raises:
        ValueError: there is no such frame, or it has a mask already.
    """
    if inspected.frames:
        if name not in inspected.by_stem:
            raise ValueError(f"matches no frame in {inspected.media}")
        frame = inspected.by_stem[name]
    else:
        last = inspected.num_frames - 1
        if not (name.isascii() and name.isdigit()) or int(name) > last:
            raise ValueError(f"is not named after a frame, 0 to {last}")
        frame = int(name)
    if str(frame) in inspected.masks:
        raise ValueError(f"is a second mask of frame {frame}")
    return frame
