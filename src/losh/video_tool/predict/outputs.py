"""The outputs of `losh predict`: checked before any work, then written whole or not at all."""

import json
import os
import re
import secrets
import shutil
import tempfile
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from itertools import permutations
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from losh.core.media.images import open_image
from losh.core.runtime.files import exists, is_file
from losh.core.runtime.manifests import INSIDE, files_in, manifest_of, why_kept
from losh.errors import UserError, reason
from losh.video_tool.predict.marks import MARK, is_marked, marked_png
from losh.video_tool.predict.video import CUTOUTS, MATTES

MASK = re.compile(r"(\d+/)?[^/]+\.png")
"""A mask's path in its folder: a frame, of several sentences below the sentence's number."""
YOLO = re.compile(r"data\.yaml|images/\w+/[^/]+\.jpg|(labels|tracks)/.+\.txt")
"""The paths in a folder of --yolo."""
YOLO_NAMES = ("data.yaml", "images", "labels", "tracks")
MERGED = f"{MARK}, several videos"
"""The description of a COCO file to which videos are added."""
VIDEO_LIST = ".losh-videos.json"
"""In a YOLO folder to which videos are added."""
STILLS = (".png", ".jpg", ".jpeg")
ELSEWHERE = "Name another place"
FORCE = f"{ELSEWHERE}, move it away, or add --overwrite"
SENTENCE = "{sentence}"
"""In the path of a matte or a cut-out: one for each sentence, named after it."""


class Kind(NamedTuple):
    """A kind of output."""

    field: str
    """Of OutputPaths."""
    endings: tuple[str, ...] = ()
    """Of its files; none: it is always a folder."""
    or_folder: bool = False
    """Whether a path without an ending is a folder of PNGs."""

    def is_folder(self, path: Path) -> bool:
        """Whether `path` names a folder."""
        return not self.endings or (self.or_folder and not path.suffix)


KINDS = {
    "-o": Kind("overlay", (".mp4", *STILLS)),
    "--masks": Kind("masks"),
    "--matte": Kind("matte", (*MATTES, ".png"), or_folder=True),
    "--cutout": Kind("cutout", (*CUTOUTS, ".png"), or_folder=True),
    "--coco": Kind("coco", (".json",)),
    "--yolo": Kind("yolo"),
    "--dataset": Kind("dataset"),
    "--label-images": Kind("label_images", (".tif", ".tiff", ".png"), or_folder=True),
    "--tracks": Kind("tracks", (".csv",)),
    "--rle": Kind("rle", (".json",)),
    "--scores": Kind("scores", (".json",)),
    "--candidates": Kind("candidates", (".png",)),
}


@dataclass(frozen=True)
class OutputPaths:
    """The outputs; at least one. KINDS has their endings."""

    overlay: Path | None = None
    """The video or picture with the masks drawn."""
    masks: Path | None = None
    """A folder of PNGs."""
    rle: Path | None = None
    """COCO's RLE, .json."""
    scores: Path | None = None
    """Scores per frame, .json."""
    overwrite: bool = False
    """Also replace edited and others' files; never the clip, nor a folder of more than masks."""
    candidates: Path | None = None
    """The picture of the numbered candidates, .png."""
    matte: Path | None = None
    """White where any sentence's mask is, else black."""
    cutout: Path | None = None
    """The clip, transparent outside all masks."""
    coco: Path | None = None
    """COCO instances with boxes and track ids, .json."""
    yolo: Path | None = None
    """A folder in YOLO's segmentation format, with the frames."""
    dataset: Path | None = None
    """A folder of own data, to which the clip is added."""
    shared: tuple[str, ...] = ()
    """Of --coco and --yolo, those that hold several videos: the clip is added to them."""
    # Stored manifests digest a request's repr: with another, a batch would drop corrections.
    label_images: Path | None = field(default=None, repr=False)
    """Each pixel's track id: a folder of PNGs, or one TIFF."""
    tracks: Path | None = field(default=None, repr=False)
    """The area and place of each object in each frame, .csv."""

    def requested(self) -> dict[str, Path]:
        """Return the requested outputs by their options."""
        return {option: path for option, kind in KINDS.items() if (path := vars(self)[kind.field])}

    def only(self, options: Collection[str]) -> "OutputPaths":
        """Return the outputs of some options."""
        others = {kind.field: None for option, kind in KINDS.items() if option not in options}
        shared = tuple(option for option in self.shared if option in options)
        return replace(self, shared=shared, **others)  # type: ignore[arg-type]

    def each(self, sentences: Sequence[str]) -> list[tuple[str, Path, int | None]]:
        """Return each file or folder with its option, and its sentence's place if it has one."""
        found: list[tuple[str, Path, int | None]] = []
        for option, path in self.requested().items():
            names = _file_names(sentences) if SENTENCE in str(path) else []
            own = [(Path(str(path).replace(SENTENCE, name)), i) for i, name in enumerate(names)]
            found += [(option, *one) for one in own] or [(option, path, None)]
        return found

    def check(self, clip: Path, sentences: Sequence[str] = ()) -> None:
        """Refuse outputs that overwrite others' files, the clip or each other, or are unwritable.

        Raises:
            UserError: names the path, the option and the reason; or there is no output.
        """
        self.check_names()
        self._check_apart([(option, path) for option, path, _ in self.each(sentences)])
        for option, path, _ in self.each(sentences):
            try:
                self._check_output(option, path, clip)
            except OSError as error:
                if error.filename and Path(error.filename) == clip:
                    raise UserError(f"{clip} cannot be read ({reason(error)})") from None
                raise UserError(f"{path} cannot be written ({reason(error)})", ELSEWHERE) from None

    def check_names(self) -> None:
        """Make those checks of `check` that need no clip."""
        if not self.requested():
            raise UserError(
                "no output is named",
                "Give -o, --masks, --matte, --cutout, --coco or another of `losh predict --help`",
            )
        for option, path in self.requested().items():
            kind = KINDS[option]
            if not kind.is_folder(path) and path.suffix.lower() not in kind.endings:
                raise _wrong_ending(option, path)
            if SENTENCE in str(path) and option not in ("--matte", "--cutout"):
                raise UserError(f"{option} takes no {SENTENCE}", "Only --matte and --cutout do")
        self._check_apart([*self.requested().items()])

    def _check_apart(self, outputs: list[tuple[str, Path]]) -> None:
        for (option, path), (other, outer) in permutations(outputs, 2):
            within = [*path.resolve().parents]
            if other in self.shared:  # which leaves alone what else is in its folder
                within = [folder.parent for folder in within if folder.name in YOLO_NAMES]
            if outer.resolve() in (path.resolve(), *within):
                raise UserError(f"{option} {path} conflicts with {other} {outer}", ELSEWHERE)

    def check_count(self, frames: int) -> None:
        """Refuse one picture as the output of several frames."""
        for option, path in self.requested().items():
            is_still = option != "--candidates" and path.suffix.lower() in {*STILLS} & {
                *KINDS[option].endings
            }
            if is_still and frames > 1:
                folder = ", or a folder for PNGs" if KINDS[option].or_folder else ""
                raise UserError(
                    f"{option} {path} is one picture, and the clip has {frames} frames",
                    f"Name a {KINDS[option].endings[0]} file{folder}",
                )

    def _check_output(self, option: str, path: Path, clip: Path) -> None:
        is_folder = KINDS[option].is_folder(path)
        if exists(path) and path.is_dir() != is_folder:
            kind = "directory" if path.is_dir() else "file"
            raise UserError(f"{option} {path} is a {kind}", ELSEWHERE)
        target = path.resolve()
        is_free = is_folder and not any(exists(path / name) for name in YOLO_NAMES)
        is_added = option in self.shared and (is_free or is_merged(path))
        if option != "--dataset" and not is_added:  # what is added to may hold the clip
            for file in (clip, *(clip.iterdir() if clip.is_dir() else ())):
                if target in (file.resolve(), *file.resolve().parents):
                    raise UserError(f"{option} {path} would overwrite the clip {clip}", ELSEWHERE)
            if path.exists() and (not is_folder or any(path.iterdir())):
                self.check_replaceable(option, path)
                if is_folder:
                    _refuse_other_files(path, option)
            exists(manifest_of(path))  # which raises where its name is too long
        parent = next(folder for folder in target.parents if folder.exists())
        with tempfile.NamedTemporaryFile(dir=parent, prefix=".part-"):
            pass  # only writing tells: /proc, a disk that is mounted read-only

    def check_replaceable(self, option: str, path: Path) -> None:
        """Refuse to replace, without `overwrite`, what somebody else wrote or edited."""
        if not self.overwrite and (why := why_kept(path)):
            raise UserError(f"{option} {path} exists, and {why}", FORCE)


def is_merged(path: Path) -> bool:
    """Return whether a COCO file or a YOLO folder is one to which videos are added."""
    if not os.path.isfile(path):  # `OutputPaths.check` names a path that is out of reach
        return os.path.isdir(path) and is_file(path / VIDEO_LIST)
    with path.open("rb") as file:
        head = re.sub(rb"\s*([{:])\s*", rb"\1", file.read(200))
    return head.startswith(f'{{"info":{{"description":"{MERGED}"'.encode())


def _file_names(sentences: Sequence[str]) -> list[str]:
    """Return each sentence's words as a file's name; numbers come first if two would be equal."""
    names = ["_".join(re.findall(r"\w+", sentence))[:50] for sentence in sentences]
    is_clear = len({name.casefold() for name in names}) == len(names)
    return names if is_clear else [f"{number}_{name}" for number, name in enumerate(names, 1)]


def _wrong_ending(option: str, path: Path) -> UserError:
    kind, ending = KINDS[option], path.suffix.lower()
    endings = " or ".join(kind.endings)
    folder = ", or a folder for PNGs" if kind.or_folder else ""
    if option == "--cutout":
        what = f"{option} {path}: transparency is not written to {ending}"
        return UserError(what, f"Name a file that ends in {endings}{folder}")
    advice = ELSEWHERE + folder
    if option == "-o" and ending in CUTOUTS:
        advice = "-o draws the masks; for editing, give --cutout or --matte"
    return UserError(f"{option} {path} does not end in {endings}", advice)


def _refuse_other_files(folder: Path, option: str) -> None:
    """Refuse to replace a folder that holds anything but what the option writes."""
    is_yolo = option == "--yolo"
    for file in files_in(folder):
        name = file.relative_to(folder).as_posix()
        if is_yolo:
            fits = bool(YOLO.fullmatch(name)) and (folder / INSIDE).is_file()
        else:
            fits = bool(MASK.fullmatch(name)) and (is_marked(file) or _is_mask(file))
        if not fits:
            what = "predicted labels" if is_yolo else "masks"
            raise UserError(
                f"{option} {folder} holds more than {what} ({name})", "Name a new directory"
            )


def _is_mask(file: Path) -> bool:
    """Whether a PNG is black and white."""
    try:
        with open_image(file) as image:  # OpenCV would print a warning of its own
            values = np.unique(np.asarray(image.convert("L"))).tolist()
            return image.mode in ("1", "L") and {*values} <= {0, 255}
    except OSError, SyntaxError, ValueError, UserError:
        return False


@contextmanager
def mask_folder(path: Path, option: str) -> Iterator[Path]:
    """Yield an empty folder for an option's files, which replaces the earlier one at the end.

    Raises:
        UserError: by then the earlier one holds other files.
    """
    path = path.resolve()  # replace the directory, not a link to it
    path.parent.mkdir(parents=True, exist_ok=True)
    folder = path.with_name(f".part-{secrets.token_hex(6)}")
    folder.mkdir()  # one of `tempfile` would be private, whatever the umask
    try:
        yield folder
        if path.exists():
            _refuse_other_files(path, option)
            shutil.rmtree(path)
        folder.rename(path)
    finally:
        shutil.rmtree(folder, ignore_errors=True)


def write_masks(folder: Path, name: str, masks: np.ndarray) -> None:
    """Write a frame's masks, bool [N, H, W], as 0/255 PNGs; several go to the folders 1, 2, ..."""
    for n, mask in enumerate(masks, 1):
        place = folder / str(n) if len(masks) > 1 else folder
        place.mkdir(exist_ok=True)
        (place / f"{name}.png").write_bytes(marked_png(mask.astype(np.uint8) * 255))


@contextmanager
def json_lists(
    path: Path, head: dict[str, Any], *keys: str
) -> Iterator[Callable[[str, dict[str, Any]], None]]:
    """Yield `add(key, row)` for a JSON object with the items of `head` and a list per key.

    Rows wait on the disk, so memory stays flat. Each gets one line.
    """
    with ExitStack() as stack:
        lists = {key: stack.enter_context(tempfile.TemporaryFile(dir=path.parent)) for key in keys}

        def add(key: str, row: dict[str, Any]) -> None:
            lists[key].write(f"{',' if lists[key].tell() else ''}\n  {json.dumps(row)}".encode())

        yield add
        start = json.dumps(head, ensure_ascii=False, indent=1).removesuffix("\n}")
        with path.open("wb") as file:
            file.write(start.encode(errors="backslashreplace"))  # a file name that is not UTF-8
            for key, rows in lists.items():
                file.write(f',\n "{key}": ['.encode())
                rows.seek(0)
                shutil.copyfileobj(rows, file)
                file.write(b"\n ]")
            file.write(b"\n}\n")
