"""What the readers of all tools return, and how they draw shapes."""

import math
import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple

import numpy as np

from losh.core.media.masks import Rle, area, draw_polygons, size_fault
from losh.core.media.videos import Size
from losh.core.runtime.files import exists, paths_below
from losh.core.runtime.limits import MAX_OUTLINE
from losh.core.runtime.user_files import read_limited_json
from losh.core.tables import read_text
from losh.data.download.check_folder import SPLIT_NAMES
from losh.errors import UserError

MALFORMED = (
    OSError,
    LookupError,
    TypeError,
    ValueError,
    AttributeError,
    SyntaxError,
    OverflowError,
)
"""What reading raises where an export is not as its format says."""
TRACK_KEYS = ("track_id", "instance_id", "object_id", "obj_id", "tracking_id", "trackid")
BACKGROUND = "background"


class Shape(NamedTuple):
    """One drawn shape."""

    track: str
    """The object's id through its video; empty where the export has none."""
    label: str
    code: Rle
    group: str = ""
    """Shapes of one frame, label and group are pieces of one object."""
    sentences: tuple[str, ...] = ()
    """Those that mean its object, where `losh predict` wrote the export."""


@dataclass
class Frame:
    """A frame that an export lists."""

    file: str
    """As the export has it, such as `walk/00001.jpg`."""
    shapes: list[Shape] = field(default_factory=list)
    """From the lowest layer to the top."""
    video: str = ""
    """The video's name or file, where the export has one."""
    complete: bool = False
    """Whether no shape means that nothing is visible, and not that nobody drew one."""
    video_id: str = ""
    number: int | None = None
    """Its place in the video, where the export has one."""
    in_video_file: bool = False
    """Whether `number` is known to count a video file's frames from 0."""
    subset: str = ""
    """The part of the export that lists it, such as `Train` or `valid/_annotations.coco`."""
    size: Size | None = None
    """Where the export has it even for a frame without shapes."""
    made_by: str = ""
    """The model that made its shapes, where `losh predict` wrote the export."""
    split: str = ""
    """Where the export names one beside the frame."""
    image: Path | None = None
    """Its picture or stack, where the reader has found that itself."""

    @property
    def path(self) -> PurePosixPath:
        """`file`, also if it was written on Windows."""
        return PurePosixPath(self.file.replace("\\", "/"))

    @property
    def origin(self) -> PurePosixPath:
        """The video, or the folder of the frames."""
        return PurePosixPath(self.video.replace("\\", "/")) if self.video else self.path.parent


@dataclass
class Export:
    """The frames of an export, and a count of all that is not in them."""

    source: Path
    frames: list[Frame] = field(default_factory=list)
    left_out: Counter[str] = field(default_factory=Counter)
    notes: list[str] = field(default_factory=list)
    mask_files: set[Path] = field(default_factory=set)
    """Pictures that have the names of frames, and must not be taken for them."""
    is_of_classes: bool = False
    """Whether the format is one of single pictures, in which all objects of a class are drawn."""

    def __iter__(self) -> Iterator[Frame]:
        return iter(self.frames)

    @property
    def root(self) -> Path:
        """The folder below which its frames and videos lie."""
        folder = (self.source if self.source.is_dir() else self.source.parent).resolve()
        return folder.parent if folder.name.lower() == "annotations" else folder

    def size(self, height: Any, width: Any) -> Size:
        """Return a frame's size as numbers.

        Raises:
            UserError: it is beyond the limit.
            ValueError: it is not a size.
        """
        size = int(height), int(width)
        if min(size) < 1:
            raise ValueError(f"a frame of {width} x {height}")
        if fault := size_fault(*size):
            raise UserError(f"{self.source}: a frame {fault}", "Annotate smaller frames")
        return size

    @contextmanager
    def reading(self, kind: str) -> Iterator[None]:
        """Count an entry that cannot be read, and go on with the next."""
        try:
            yield
        except PermissionError:
            raise
        except MALFORMED:
            self.left_out[f"damaged {kind}"] += 1

    def add(self, frame: Frame, kind: str, shape: Shape) -> None:
        """Put a shape on top of a frame's others, or count it if it has no pixel."""
        if area(shape.code):
            frame.shapes.append(shape)
        else:
            self.left_out[f"{kind} without area"] += 1

    def draw(self, polygons: list[Any], size: Size) -> Rle:
        """Fill polygons as `draw_polygons` does, if they are near the frame and within the limit.

        Raises:
            UserError: their outline is beyond the limit.
            ValueError: they are not points near the frame.
        """
        outlines = [np.array(polygon, float).reshape(-1, 2) for polygon in polygons]
        if not all((np.abs(points) < 100 * max(size)).all() for points in outlines):
            raise ValueError("a point is far outside of its frame")
        if sum(np.hypot(*(one - np.roll(one, 1, 0)).T).sum() for one in outlines) > MAX_OUTLINE:
            raise UserError(
                f"{self.source}: a shape's outline is above the limit of {MAX_OUTLINE:,} pixels",
                "Draw it again, or export it as a mask",
            )
        return draw_polygons(outlines, size)

    def picture(self, file: Path, size: Size) -> Frame:
        """Return a frame without shapes for one of `files`; its folders may name its split."""
        path = file.relative_to(self.root)
        return Frame(path.as_posix(), size=size, split=split_in(path.parent.as_posix()), image=file)

    def files(self, suffix: str, *others: str) -> list[Path]:
        """Return the source if it is a file, else its visible files with such a suffix."""
        if not self.source.is_dir():
            return [self.source]
        paths = sorted(paths_below(self.source.resolve()))
        for path in paths:
            if path.suffix.lower() in ("", suffix, *others):
                exists(path)  # which raises at a link into a closed folder
        return [path for path in paths if path.suffix.lower() in (suffix, *others)]

    def subset_of(self, file: Path) -> str:
        """Return what tells one of `files` from the others: its path without suffix."""
        return (file.parent.resolve() / file.stem).relative_to(self.root).as_posix()

    def documents(self, fits: Callable[[Any], bool], what: str) -> dict[Path, Any]:
        """Return the contents of the JSON files that fit; `what` describes these for the error."""
        found = {}
        for file in self.files(".json"):
            try:
                data = read_limited_json(file)
            except ValueError as error:
                raise UserError(
                    f"{file} is not JSON in UTF-8 ({error})", "Export it again"
                ) from None
            if fits(data):
                found[file] = data
            else:
                self.left_out["JSON file of another kind"] += 1
        if not found:
            raise ValueError(f"no JSON with {what}")
        return found


def text_of(file: Path) -> str:
    """Return a text file of an export; raise a UserError if it is none, or beyond a limit."""
    text, table = read_text(file)
    for _, what in table.faults:
        advice = (
            "Check that it is the right file" if "limit" in what else "Save it as text in UTF-8"
        )
        raise UserError(f"{file} {what.partition(';')[0]}", advice * ("be read" not in what))
    return text


def split_in(text: str) -> str:
    """Return the first split that a word of a path names; empty if there is none."""
    words = re.findall("[a-z]+", text.lower())
    return next((SPLIT_NAMES[word] for word in words if word in SPLIT_NAMES), "")


def is_background(label: str) -> bool:
    """Say whether a label marks what belongs to no object."""
    return label.strip("_ ").lower() == BACKGROUND


def track_of(values: Mapping[str, Any]) -> str:
    """Return the object's id among an annotation's fields; empty if it has none."""
    named = {key.lower().replace(" ", "_"): value for key, value in values.items()}
    ids = (re.sub(r"\.0$", "", str(named[key])) for key in TRACK_KEYS if named.get(key) is not None)
    return next((one for one in ids if one not in ("", "-1")), "")


def turned(points: np.ndarray, degrees: float) -> np.ndarray:
    """Turn points [n, 2] of x, y around the origin, clockwise as an image is shown."""
    cos, sin = math.cos(math.radians(degrees)), math.sin(math.radians(degrees))
    return points @ np.array([[cos, sin], [-sin, cos]])


def ellipse(centre: np.ndarray, radii: np.ndarray, degrees: float) -> np.ndarray:
    """Return an ellipse as a polygon [360, 2]; `centre` and `radii` are x, y in px."""
    angles = np.radians(np.arange(360))
    outline = np.stack([np.cos(angles), np.sin(angles)], axis=1) * radii
    return centre + turned(outline, degrees)
