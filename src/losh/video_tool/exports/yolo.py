"""Read YOLO's segmentation format: a text file of polygons for each picture."""

from pathlib import Path

import cv2
import numpy as np
import yaml

from losh.core.configuration import check_yaml
from losh.core.media.masks import Rle
from losh.core.media.patches import Patch
from losh.core.media.pictures import PICTURES, frame_count, picture_size
from losh.core.media.videos import Size
from losh.core.runtime.files import is_file
from losh.errors import UserError, first_line
from losh.video_tool.exports.export import Export, Frame, Shape, text_of

_NAME_LISTS = ("classes.txt", "obj.names")
"""One class a line, where there is no YAML."""


def read_yolo(source: Path) -> Export:
    """Read a dataset's folder, or that of its data.yaml.

    Raises:
        UserError: no picture has labels, or a file is no text.
    """
    export = Export(source if source.is_dir() else source.parent, is_of_classes=True)
    (names, made_by), unused = _classes_and_model(export, source), {*export.files(".txt")}
    for picture in export.files(*PICTURES):
        if frame_count(picture) > 1:
            raise UserError(f"{picture} has several frames", "YOLO's labels are of single pictures")
        frame = export.picture(picture, picture_size(picture))
        frame.made_by = made_by
        export.frames.append(frame)
        places = (_beside(export, picture, "labels"), picture.with_suffix(".txt"))
        if file := next((place for place in places if is_file(place)), None):
            unused.discard(file)
            _read_shapes(export, frame, file, names)
    export.left_out["labels without a picture"] += sum(
        "labels" in file.relative_to(export.root).parts and file.name not in _NAME_LISTS
        for file in unused
    )
    if not any(frame.shapes for frame in export) and not +export.left_out:
        raise UserError(
            f"{source} holds no picture with polygons", "Name the folder of images/ and labels/"
        )
    return export


def _beside(export: Export, picture: Path, folder: str) -> Path:
    """Return a picture's text file, in the folder that takes the place of its last `images`."""
    parts = [*picture.relative_to(export.root).with_suffix(".txt").parts]
    for place in [i for i, part in enumerate(parts) if part.lower() == "images"][-1:]:
        parts[place] = folder
    return export.root.joinpath(*parts)


def _classes_and_model(export: Export, source: Path) -> tuple[dict[int, str], str]:
    """Return the classes' names, and the model that made the labels if `losh predict` did."""
    is_yaml = source.suffix.lower() in (".yaml", ".yml") and source.is_file()
    for file in [source] if is_yaml else export.files(".yaml", ".yml"):
        check_yaml(text := text_of(file), file)
        try:
            about = yaml.load(text, yaml.BaseLoader)  # a class called `no` stays a word
        except yaml.YAMLError as error:
            raise UserError(f"{file} is not YAML ({first_line(error)})", "Correct it") from None
        if isinstance(about, dict) and (names := about.get("names")):
            pairs = names.items() if isinstance(names, dict) else enumerate(np.ravel(names))
            return {int(number): str(name) for number, name in pairs}, str(about.get("made_by", ""))
    for file in export.files(".txt", ".names"):
        if file.name in _NAME_LISTS:
            return dict(enumerate(line for line in text_of(file).splitlines() if line.strip())), ""
    return {}, ""


def _read_shapes(export: Export, frame: Frame, file: Path, names: dict[int, str]) -> None:
    """Read lines of a class and x, y as shares of the picture; a score may follow."""
    assert frame.size and frame.image
    lines = [line.split() for line in text_of(file).splitlines() if line.strip()]
    frame.complete = not lines
    tracked = _beside(export, frame.image, "tracks")  # `losh predict` writes the ids there
    ids = text_of(tracked).split()[5::6] if tracked != file and is_file(tracked) else []
    for words, track in zip(
        lines, ids if len(ids) == len(lines) else [""] * len(lines), strict=True
    ):
        with export.reading("polygon"):
            number, *values = map(float, words)
            if len(values) in (4, 5):
                export.left_out["box"] += 1
                continue
            points = np.reshape(values[: len(values) // 2 * 2], (-1, 2))
            if len(points) < 3 or not (abs(points - 0.5) < 1).all() or not number.is_integer():
                raise ValueError("no class with three points in the picture")
            label = names.get(int(number), f"class {number:.0f}" if number or names else "")
            export.add(frame, "polygon", Shape(track, label, _filled(points, frame.size)))


def _filled(shares: np.ndarray, size: Size) -> Rle:
    """Fill a polygon with its outline, as Ultralytics does."""
    points = (shares * size[::-1]).round().clip(0, np.subtract(size[::-1], 1)).astype(np.int32)
    left, top, width, height = cv2.boundingRect(points)
    pixels = cv2.fillPoly(np.zeros((height, width), np.uint8), [points], [1], offset=(-left, -top))
    return Patch(np.s_[top : top + height, left : left + width], pixels > 0).encode(size)
