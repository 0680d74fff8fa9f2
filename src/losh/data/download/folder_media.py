"""Look through one video of a user's folder: decode its frames and masks, and name their faults."""

import re
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from copy import deepcopy
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path, PurePosixPath
from typing import NamedTuple

import numpy as np

from losh.core.media.decoding import decode_video, in_frame_order, natural
from losh.core.media.images import VOID, decode_image
from losh.core.media.masks import area, checked_code
from losh.core.media.pictures import frame_count, is_raw, read_labels
from losh.core.media.soft_edges import SOFT, has_greys, is_inner
from losh.core.media.tiffs import TIFFS
from losh.core.runtime.files import HIDDEN, LITTER, is_dir, is_file
from losh.core.runtime.limits import excerpt
from losh.data.datasets.folder import (
    BINARY,
    INDEXED,
    MASKS,
    ONLY_OBJECT,
    RUNS,
    VIDEOS,
    object_name,
    read_frames,
    read_runs,
)
from losh.errors import UserError

IMAGES = (".jpg", ".jpeg", ".png")
_OTHER_PICTURES = (*TIFFS, ".bmp", ".webp", ".jfif", ".heic", ".avif", ".gif", ".jp2", ".ppm")
SHOWN = 5
"""Faults of one video's masks that are listed: a wrong size is wrong in every frame."""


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
    """Frame index (as text, JSON's keys) -> the file relative to the folder, or the JSON's key."""
    objects: list[str] = field(default_factory=list)
    thin: list[str] = field(default_factory=list)
    """The objects of PNGs that nowhere fill 3 x 3 pixels."""
    groups: dict[str, list[str]] = field(default_factory=dict)
    """The instance of a sentence about several objects, or none -> these objects."""
    is_stack: bool = False
    """Whether one file has the label images of all frames."""
    void: str = ""
    """The first label image with pixels that are not scored."""
    jump: str = ""
    """The first label image whose objects have other numbers than in the one before."""

    @cached_property
    def by_stem(self) -> dict[str, int]:
        """A frame's file name without suffix -> the frame."""
        return {PurePosixPath(name).stem: t for t, name in enumerate(self.frames)}


def visible(folder: Path) -> list[Path]:
    """Return what is in a folder in natural order, without hidden files; empty if it is missing."""
    if not is_dir(folder):
        return []
    paths = [path for path in folder.iterdir() if not path.name.startswith((*HIDDEN, *LITTER))]
    if paths:
        paths[0].lstat()  # a folder can be listed without the right to enter it
    return sorted(paths, key=lambda path: natural(path.name))


def frames_in(folder: Path) -> list[str]:
    """Return the names of a video's frames in order: its JPEGs and PNGs, or else its TIFFs."""
    paths = visible(folder)
    kinds = ([path for path in paths if path.suffix.lower() in ends] for ends in (IMAGES, TIFFS))
    return [path.name for path in in_frame_order(next(filter(None, kinds), []))]


def unread_pictures(folder: Path, frames: Sequence[str]) -> list[str]:
    """Return the pictures in another format that are numbered as the `frames`, and are none."""
    read = {PurePosixPath(name).stem for name in frames}
    patterns = {re.sub(r"\d+", "0", stem) for stem in read}
    return [
        path.name
        for path in visible(folder)
        if path.suffix.lower() in _OTHER_PICTURES
        and path.stem not in read
        and re.sub(r"\d+", "0", path.stem) in patterns
    ]


def label_files(root: Path, name: str) -> list[Path]:
    """Return the files masks/NAME.png and .tif, which hold all of a video's label images."""
    ends = (case(end) for end in (".png", *TIFFS) for case in (str.lower, str.upper))
    paths = (root / MASKS / f"{name}{end}" for end in ends)
    return [*{path.stat().st_ino: path for path in paths if is_file(path)}.values()]


def inspect(
    root: Path, video: tuple[str, str], look: Callable[[np.ndarray], object] = id
) -> tuple[Inspected, list[Fault]]:
    """Look through one video, (name, path relative to `root`); it is usable without a fault.

    Args:
        look: is given each frame, uint8 [H, W, 3].
    """
    name, media = video
    frames = frames_in(root / media)
    inspected = Inspected(media, frames)
    if fault := _measure(root, inspected, look):
        return inspected, [fault]
    measured = deepcopy(inspected)
    faults = _inspect_masks(root, name, inspected)
    if faults and not frames and not is_raw(root / media):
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
    has_runs = is_file(root / runs)
    files = [path.name for path in label_files(root, name)[:1]] + [f"{name}.json"] * has_runs
    if files and visible(root / folder):
        return [Fault(folder, 0, f"and {files[-1]} both exist; keep one")]
    if len(files) > 1:
        return [Fault(runs, 0, f"and {files[0]} both exist; keep one")]
    if has_runs:
        return list(_inspect_runs(root, runs, inspected))
    return list(_inspect_labels(root, name, inspected))


def _fault(error: UserError, root: Path, file: str) -> Fault:
    """Turn a reading error into a fault, without the path and the advice for published files."""
    return Fault(file, 0, error.what.replace(f"{root / file}", "", 1).strip(" ,:"))


def _measure(
    root: Path, inspected: Inspected, look: Callable[[np.ndarray], object]
) -> Fault | None:
    """Decode a whole video for its length and size; return why it cannot be used."""
    media, names = inspected.media, inspected.frames
    if (root / media).is_dir() and not names:
        return Fault(media, 0, "holds no .jpg or .png frame, and no .tif")
    if unread := unread_pictures(root / media, names):
        what = f"holds {len(unread)} picture(s) that would be left out, such as {unread[0]}"
        return Fault(media, 0, f"{what}; save them as its other frames are, or move them away")
    stems = Counter(PurePosixPath(name).stem for name in names)
    if twice := [stem for stem, times in stems.items() if times > 1]:
        return Fault(media, 0, f"holds two frames called {twice[0]}")
    try:
        for t, (frame, name) in enumerate(read_frames(root / media, names)):
            picture = decode_image(frame, name) if isinstance(frame, bytes) else frame
            if t == 0:
                inspected.height, inspected.width = picture.shape[:2]
            if fault := _size_fault(picture.shape, inspected):
                apart = f"; unrelated pictures go into {VIDEOS}/ itself" * bool(names)
                return Fault(media, 0, f"frame {names[t] if names else t} {fault}{apart}")
            if names and (count := frame_count(root / media / names[t])) > 1:
                what = f"is a video of {count} frames; put it into {VIDEOS}/ itself"
                return Fault(f"{media}/{names[t]}", 0, what)
            inspected.num_frames = t + 1
            look(picture)
    except UserError as error:
        return _fault(error, root, f"{media}/{names[inspected.num_frames]}" if names else media)
    return None


def _size_fault(shape: Sequence[int], inspected: Inspected) -> str:
    height, width = shape[:2]
    if (height, width) == (inspected.height, inspected.width):
        return ""
    return f"is {width} x {height}, but the video is {inspected.width} x {inspected.height}"


def _label_images(
    root: Path, name: str, inspected: Inspected
) -> Iterator[tuple[int, str, np.ndarray] | Fault]:
    """Yield each label image with its frame and file, or why it cannot be used."""
    paths = visible(root / MASKS / name)
    if not paths and (paths := label_files(root, name)):
        inspected.is_stack = True
    for path in paths:
        file = path.relative_to(root).as_posix()
        try:
            count, wanted = frame_count(path), inspected.num_frames if inspected.is_stack else 1
            if count != wanted:
                raise ValueError(
                    f"has {count} frame(s), not {wanted}; give {MASKS}/{name}.tif with all frames, "
                    f"or one file per frame in {MASKS}/{name}/"
                )
            for t, labels in enumerate(read_labels(path, range(count))):
                if inspected.is_stack and str(t) in inspected.masks:
                    raise ValueError(f"is a second mask of frame {t}")
                frame = t if inspected.is_stack else _frame_of(path.stem, inspected)
                inspected.masks[str(frame)] = file
                if fault := _size_fault(labels.shape, inspected):
                    raise ValueError(fault)
                yield frame, file, labels
        except ValueError as error:
            yield Fault(file, 0, str(error))
        except UserError as error:
            yield _fault(error, root, file)


def _inspect_labels(root: Path, name: str, inspected: Inspected) -> Iterator[Fault]:
    files: dict[int, str] = {}
    """A value -> the first file that has it."""
    solid: set[int] = set()
    is_deep, last = False, None
    for found in _label_images(root, name, inspected):
        if isinstance(found, Fault):
            yield found
            continue
        frame, file, labels = found
        numbers, areas = np.unique(labels, return_counts=True)
        files = dict.fromkeys(numbers.tolist(), file) | files
        is_deep |= labels.itemsize > 1
        if {*numbers.tolist()} - solid:
            solid |= {*np.unique(labels[is_inner(labels)]).tolist()}
        now = _Numbered(frame, labels, numbers, areas)
        if last and not inspected.jump and _is_renumbered(last, now):
            inspected.jump = f"{file}, frame {frame}" if inspected.is_stack else file
        last = now
    values = {*files}
    soft = not is_deep and has_greys(values, solid)
    if soft:
        what = "has greys between black and white: make every pixel 0 or 255"
        yield Fault(files[max(values)] if inspected.is_stack else f"{MASKS}/{name}", 0, what)
    if soft or (VOID in values and values <= {0, VOID}):  # black and white alone is one object
        inspected.form, inspected.objects = BINARY, [ONLY_OBJECT]
        return
    # Beside a few small numbers in a PNG, 255 is DAVIS's mark of pixels that are not scored.
    is_counted = len(values) > SOFT or max(values - {VOID}, default=0) >= VOID - 1
    void = {value for value in values if value < 0}
    if VOID in values and not is_counted and not files[VOID].lower().endswith(TIFFS):
        void.add(VOID)
    inspected.void = files[min(void)] if void else ""
    inspected.objects = [*map(object_name, sorted(values - {0} - void))]
    inspected.thin = [name for name in inspected.objects if int(name) not in solid]


class _Numbered(NamedTuple):
    frame: int
    labels: np.ndarray
    numbers: np.ndarray
    areas: np.ndarray


def _is_renumbered(a: _Numbered, b: _Numbered) -> bool:
    """Whether objects that stay in place change their number: two, or most in distant frames."""
    if min(len(a.numbers), len(b.numbers)) < 3:
        return False
    both = (a.labels > 0) & (b.labels > 0)
    i, j = (np.searchsorted(one.numbers, one.labels[both]) for one in (a, b))
    pairs, shared = np.unique(i * len(b.numbers) + j, return_counts=True)
    i, j = np.divmod(pairs, len(b.numbers))
    stays = 2 * shared > np.maximum(a.areas[i], b.areas[j])
    jumps = np.count_nonzero(stays & (a.numbers[i] != b.numbers[j]))
    return bool(jumps >= (2 if abs(a.frame - b.frame) == 1 else max(3, len(b.numbers) // 2)))


def _inspect_runs(root: Path, file: str, inspected: Inspected) -> Iterator[Fault]:
    inspected.form = RUNS
    objects: set[str] = set()
    try:
        frames = read_runs(root / file)
    except UserError as error:
        yield _fault(error, root, file)
        return
    for key, codes in frames.items():
        where = f"frame {excerpt(key)}"
        try:
            inspected.masks[str(_frame_of(key, inspected))] = key
            for name, code in codes.items():
                where = f"frame {excerpt(key)}, object {excerpt(name)}"
                if name != name.strip() or name in ("", str(VOID)):
                    raise ValueError(f"has no valid name ({VOID} is for unscored pixels: use 0255)")
                code = checked_code(code)
                objects |= {name} if area(code) else set()
                if fault := _size_fault(code["size"], inspected):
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
