"""Read label images beside their pictures (Cellpose), or in a folder of their own."""

import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

import cv2
import numpy as np

from losh.core.media.images import open_image
from losh.core.media.masks import decode
from losh.core.media.patches import encode_labels
from losh.core.media.pictures import PICTURES, frame_count, picture_size, read_labels
from losh.core.media.soft_edges import has_soft_edges
from losh.core.media.tiffs import TIFFS
from losh.core.runtime.manifests import EDITED, why_kept
from losh.errors import UserError
from losh.video_tool.exports.export import Export, Frame, Shape
from losh.video_tool.predict.marks import MARK, is_marked

_LABELS = r"(cp_)?masks?|labels?|lbls?|seg|segmentations?|instances?|gt|ground_?truth|annotations?"
_PICTURES = r"images?|imgs?|raw|frames?|pictures?|videos"
_MARKED = re.compile(rf"^({_LABELS})([-_. ]|(?=\d))|[-_. ]({_LABELS})((?=[-_. ]?\d+$)|$)", re.I)
"""In the name of a label image, or of its folder."""
_NEUTRAL = re.compile(
    rf"^({_PICTURES})([-_. ]|(?=\d))|[-_. ]({_PICTURES})((?=[-_. ]?\d+$)|$)", re.I
)
_BYPRODUCT = re.compile(r"_(flows|outlines|dP|cellprob|cp_output)$")
"""What Cellpose saves besides."""


def read_label_images(source: Path) -> Export:
    """Pair each label image below a folder with its picture; its numbers are the objects.

    Raises:
        UserError: there is no pair, a label image fits two pictures or not its own, or is none.
    """
    if not source.is_dir():
        raise UserError(f"{source} is a file", "Name the folder of the pictures and label images")
    export = Export(source, is_of_classes=True)
    pictures: dict[tuple[str, ...], list[Path]] = defaultdict(list)
    labels: dict[tuple[str, ...], list[Path]] = defaultdict(list)
    groups: dict[tuple[str, ...], dict[Path, int]] = defaultdict(dict)
    keys = {
        file: _key(file.relative_to(source.resolve()))
        for file in export.files(*PICTURES)
        if not _BYPRODUCT.search(file.stem)
    }
    namesakes = defaultdict(set)
    for file, (key, markers) in keys.items():
        namesakes[key, file.stem].add(markers)
    for file, (key, markers) in keys.items():
        # A pair in images/ and masks/ keeps its name: bottle_label_01 is not bottle_01.
        counts = namesakes[key, file.stem]
        groups[(*key, file.stem) if len(counts) > 1 and min(counts) else key][file] = markers
    paired = {key: min(one.values()) for key, one in groups.items() if len({*one.values()}) > 1}
    usual = min(paired.values(), default=0)
    for key, group in groups.items():
        # A word that all of them have names what they show: images/bottle_label_01.png.
        shared = paired.get(key, usual)
        for file, markers in group.items():
            (labels if markers > shared else pictures)[key].append(file)
    if not pictures.keys() & labels.keys():
        raise UserError(
            f"{source} holds no picture with a label image",
            "Name them NAME.tif and NAME_masks.tif, or images/NAME.png and masks/NAME.png",
        )
    for key, files in pictures.items():
        if key in labels and len(files) + len(labels[key]) > 2:
            names = ", ".join(str(file.relative_to(export.root)) for file in files + labels[key])
            raise UserError(
                f"{source}: {names} are no pair", "Keep one picture and one label image"
            )
        if key in labels:
            export.frames += _frames(export, files[0], labels[key][0])
        else:
            export.left_out["picture without a label image"] += len(files)
    export.left_out["label image without a picture"] += len(labels.keys() - pictures.keys())
    if len({shape.track for frame in export for shape in frame.shapes}) == 1:
        _into_pieces(export)
    return export


def _key(path: Path) -> tuple[tuple[str, ...], int]:
    """Return what a picture and its label image share, and the number of words such as "mask"."""
    folders = [one for one in path.parts[:-1] if not re.fullmatch(_PICTURES, one, re.I)]
    others = [one for one in folders if not re.fullmatch(_LABELS, one, re.I)]
    stem = path.stem.removesuffix(".ome")
    if re.fullmatch(f"{_LABELS}|{_PICTURES}", stem, re.I):  # well_1/image.tif, well_1/mask.tif
        stem = f"0_{stem}"
    names, markers = [], len(folders) - len(others)
    for name in (*others, stem):
        while found := _MARKED.search(name) or _NEUTRAL.search(name):
            name = name[: found.start()] + name[found.end() :]
            markers += found.re is _MARKED
        names.append(name.lower())
    return tuple(names), markers


def _frames(export: Export, picture: Path, labels: Path) -> Iterator[Frame]:
    count, size = frame_count(picture), picture_size(picture)
    if frame_count(labels) != count:
        what = f"{labels} has {frame_count(labels)} frame(s), but {picture.name} has {count}"
        raise UserError(what, "Give a label image for each frame")
    made_by = MARK if is_marked(labels) and why_kept(labels) != EDITED else ""
    for t, values in enumerate(_numbers(export, labels, count)):
        if values.shape != size:
            sizes = [f"{width} x {height}" for height, width in (values.shape, size)]
            what = f"{labels} is {sizes[0]}, but {picture.name} is {sizes[1]}"
            raise UserError(what, "Give both the same size")
        if has_soft_edges(values):
            raise UserError(f"{labels} has greys between black and white", "Make them 0 or 255")
        frame = export.picture(picture, size)
        frame.complete, frame.made_by = True, made_by
        if count > 1:
            frame.video = frame.video_id = frame.file
            frame.file, frame.number, frame.in_video_file = f"frame_{t:06d}", t, True
        for number, code in encode_labels(values).items():
            if number > 0:
                frame.shapes.append(Shape(str(number), "", code))
            else:
                export.left_out["id below 0"] += 1
        yield frame


def _numbers(export: Export, file: Path, count: int) -> Iterator[np.ndarray]:
    """Yield a file's label images. In an RGB PNG each colour but black is a number."""
    if file.suffix.lower() not in (".png", *TIFFS):
        raise UserError(f"{file} is neither PNG nor TIFF", "Save label images as one of these")
    if file.suffix.lower() == ".png":
        with open_image(file) as image:
            colours = np.asarray(image.convert("RGB")) if len(image.getbands()) > 1 else None
        if colours is not None:
            is_grey = (colours == colours[..., :1]).all()
            export.notes += ["each colour of a label image is one object"] * (not is_grey)
            yield colours[..., 0] if is_grey else colours @ np.array([1 << 16, 1 << 8, 1])
            return
    yield from read_labels(file, range(count))


def _into_pieces(export: Export) -> None:
    """Make each piece of a black and white mask a shape of its own."""
    for frame in export:
        if frame.shapes:
            pieces = cv2.connectedComponents(decode(frame.shapes[0].code).view(np.uint8))[1]
            frame.shapes = [Shape("", "", code) for code in encode_labels(pieces).values()]
    export.notes.append(
        "the masks have one value, so each separate piece is an object and those that touch are "
        "one; --join-labels makes all pieces one object"
    )
