"""Read CVAT's XML for video or for images, of a job, a task or a project, and its colour masks."""

import io
from collections import Counter
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Literal
from xml.etree.ElementTree import Element, iterparse

import numpy as np
from PIL import Image

from losh.core.media.decoding import image_size, natural
from losh.core.media.images import open_image
from losh.core.media.masks import Rle, encode_mask
from losh.core.media.pictures import PICTURES
from losh.core.media.videos import Size
from losh.core.runtime.files import is_dir, is_file, paths_below
from losh.core.runtime.limits import MAX_NESTING, MAX_TRACKED_FRAMES, too_deep
from losh.core.runtime.user_files import read_limited
from losh.errors import UserError
from losh.video_tool.exports.export import (
    Export,
    Frame,
    Shape,
    ellipse,
    is_background,
    text_of,
    track_of,
    turned,
)

AREAS = ("polygon", "mask", "ellipse")
LABEL_MAP = "labelmap.txt"
Order = Literal["lexicographical", "natural"]
"""CVAT's "sorting method" of a task's images: 10 before 2, or after it."""


@dataclass(frozen=True)
class Task:
    """What an XML says about a task or a job."""

    id: str
    name: str
    """The video's file; else the name of a project's task; else empty."""
    subset: str
    frames: range
    """The frames of the video that were shown for annotation."""
    offset: int
    """A project numbers the frames on through the tasks of a subset."""
    size: Size | None
    """Of its video; a task of images has none."""


def read_cvat(source: Path, order: Order | None = None) -> Export:
    """Read one XML, or a folder's exports; `order` sorts images that the XML does not name."""
    export = Export(source)
    maps = [file for file in export.files(".txt") if file.name == LABEL_MAP]
    for file in maps:
        _read_colours(export, file)
    for file in () if maps else export.files(".xml"):
        root = _read_xml(file)
        if root.tag != "annotations":
            export.left_out["XML file of another kind"] += 1
            continue
        tasks = _tasks(export, root, file)
        rows: dict[str, list[Element]] = {key: [] for key in tasks}
        for row in root:
            if row.tag in ("image", "track"):
                rows[row.attrib["task_id"] if len(tasks) > 1 else next(iter(tasks))].append(row)
            elif row.tag not in ("version", "meta"):
                export.left_out[row.tag] += 1
        for key, task in tasks.items():
            _read_images(export, task, [row for row in rows[key] if row.tag == "image"])
            if tracks := [row for row in rows[key] if row.tag == "track"]:
                _read_tracks(export, task, tracks, file, order)
    if not (maps or export.files(".xml")):
        raise ValueError(f"no annotations.xml and no {LABEL_MAP}")
    return export


def _read_xml(file: Path) -> Element:
    """Return an XML's root, within the limits of size and nesting."""
    depth = 0
    for event, element in iterparse(io.BytesIO(read_limited(file)), ("start", "end")):
        depth += 1 if event == "start" else -1
        if depth > MAX_NESTING:
            raise too_deep(file)
        root: Element = element  # which ends last
    return root


def _tasks(export: Export, root: Element, file: Path) -> dict[str, Task]:
    rows = root.findall("meta//task") or root.findall("meta/job") or [Element("task")]
    offsets: Counter[str] = Counter()
    tasks = {}
    for row in rows:
        start, count = (int(row.findtext(key) or 0) for key in ("start_frame", "size"))
        step = int((row.findtext("frame_filter") or "").partition("=")[2] or 1)
        stop = int(row.findtext("stop_frame") or 0) or start + step * (count - 1)
        # The video of a single task or job may be described beside it.
        around = row if len(rows) > 1 else root
        sides = [around.findtext(f".//original_size/{key}") for key in ("height", "width")]
        size = export.size(*sides) if all(sides) else None
        name = row.findtext("name", "") if size or len(rows) > 1 else ""
        key, subset = row.findtext("id", ""), row.findtext("subset", "")
        tasks[key] = Task(
            key,
            around.findtext(".//source") or name,
            f"{export.subset_of(file)}/{subset}".rstrip("/"),
            range(start, stop + 1, step),
            offsets[subset],
            size,
        )
        offsets[subset] += start + step * count
    return tasks


def _offset(task: Task, numbers: list[int]) -> int:
    """Return the task's offset, unless its frames are numbered without one."""
    return task.offset if min(numbers, default=0) >= task.offset + task.frames.start else 0


def _frame(task: Task, file: str, number: int) -> Frame:
    if task.size is None:  # the order of its images is that of an upload, not of time
        return Frame(file, subset=f"{task.subset}/{task.name}".rstrip("/"))
    return Frame(
        file, [], task.name, video_id=task.id, number=number, in_video_file=True, subset=task.subset
    )


def _read_images(export: Export, task: Task, images: list[Element]) -> None:
    numbers = [int(image.get("id", t)) for t, image in enumerate(images)]
    offset = _offset(task, numbers)
    for number, image in zip(numbers, images, strict=True):
        frame = _frame(task, image.attrib["name"], number - offset)
        size = export.size(image.attrib["height"], image.attrib["width"])
        _draw(export, frame, size, [(row, row, "") for row in image])


def _read_tracks(
    export: Export, task: Task, tracks: list[Element], xml: Path, order: Order | None
) -> None:
    drawn: dict[int, list[tuple[Element, Element, str]]] = {}
    groups: dict[tuple[str, str], str] = {}
    numbers = [int(row.attrib["frame"]) for one in tracks for row in one.findall("*[@frame]")]
    offset = _offset(task, numbers)
    ends = [0, task.frames.start, task.frames.stop, *(t - offset for t in numbers)]
    if len(export.frames) + max(ends) - min(ends) > MAX_TRACKED_FRAMES:
        raise UserError(
            f"{xml} has tracks on frames above the limit of {MAX_TRACKED_FRAMES:,}",
            "Export shorter tasks, and import them one by one",
        )
    occupied: set[int] = set()
    for track in tracks:
        rows = {int(row.attrib["frame"]) - offset: row for row in track.findall("*[@frame]")}
        visible = {t: row for t, row in rows.items() if row.get("outside") != "1"}
        name, label = "", track.attrib["label"]
        # A shape that was not tracked is exported as a track of one frame.
        if sum(row.tag in AREAS for row in visible.values()) > 1 and not is_background(label):
            name = track.attrib["id"]
            name = groups.setdefault((label, _group(track) or f"track {name}"), name)
            # A gap in a visible track is a deleted frame, not one without the object.
            for t, following in pairwise([*sorted(rows), task.frames.stop]):
                occupied.update(range(t, following) if t in visible else ())
        for t, row in visible.items():
            drawn.setdefault(t, []).append((row, track, name))
    subset = tracks[0].get("subset", "")
    stills = {} if task.size else _stills(export, task, xml.parent, subset, order)
    for t in sorted({*task.frames, *drawn}):
        file = (
            stills[t].relative_to(export.root).as_posix() if stills else f"frame_{t + offset:06d}"
        )
        frame = _frame(task, file, t)
        frame.complete = bool(groups) and t not in occupied
        _draw(export, frame, task.size or export.size(*image_size(stills[t])), drawn.get(t, []))


def _stills(
    export: Export, task: Task, folder: Path, subset: str, order: Order | None
) -> dict[int, Path]:
    """Return the images of a task by frame: "CVAT for video" has neither their names nor sizes."""
    places = folder / "images" / subset, folder / "images", folder
    place = folder.resolve() / next(path for path in places if is_dir(path)).relative_to(folder)
    files = sorted((p for p in paths_below(place) if p.suffix.lower() in PICTURES), key=str)
    if not files or len(files) != len(task.frames):
        raise UserError(
            f"{export.source} has tracks on {len(task.frames)} images without their names and "
            f"sizes, and {len(files)} images lie next to it",
            'Export the task with "Save images", or as "COCO 1.0"',
        )
    by_value = sorted(files, key=lambda path: natural(str(path)))
    if order is None and files != by_value:
        raise UserError(
            f"{export.source} does not name its images, and 10 may come before 2 or after it",
            "Give the task's sorting method: --order lexicographical (CVAT's default) or --order "
            'natural. Export a task of any other as "COCO 1.0"',
        )
    return dict(zip(task.frames, by_value if order == "natural" else files, strict=True))


def _group(row: Element) -> str:
    return row.get("group_id", "").lstrip("0")


def _draw(
    export: Export, frame: Frame, size: Size, rows: list[tuple[Element, Element, str]]
) -> None:
    """Add a frame with its shapes: (shape, the element that has its label, its track)."""
    export.frames.append(frame)
    for row, owner, track in sorted(rows, key=lambda one: int(one[0].get("z_order", 0))):
        label = owner.get("label", "")
        if row.tag not in AREAS and not (row.tag == "box" and is_background(label)):
            export.left_out[row.tag] += 1
            continue
        track = track or track_of({one.get("name", ""): one.text for one in row.iter("attribute")})
        with export.reading(row.tag):
            export.add(frame, row.tag, Shape(track, label, _code(export, row, size), _group(owner)))


def _code(export: Export, row: Element, size: Size) -> Rle:
    def numbers(*keys: str) -> np.ndarray:
        return np.array([row.attrib[key] for key in keys], float)

    degrees = float(row.get("rotation", 0))
    if row.tag == "polygon":
        points = [point.split(",") for point in row.attrib["points"].split(";") if point]
        return export.draw([points], size)
    if row.tag == "ellipse":
        return export.draw([ellipse(numbers("cx", "cy"), numbers("rx", "ry"), degrees)], size)
    if row.tag == "box":
        corners = numbers("xtl", "ytl", "xbr", "ytl", "xbr", "ybr", "xtl", "ybr").reshape(4, 2)
        centre = corners.mean(0)
        return export.draw([centre + turned(corners - centre, degrees)], size)
    # Runs of 0 and 1 in turn, row by row, within a box that may reach beyond the frame.
    left, top, width, height = map(int, numbers("left", "top", "width", "height"))
    runs = [int(length) for length in row.attrib["rle"].split(",")]
    if sum(runs) == (width + 1) * (height + 1):  # the box was measured between pixels' centres
        width, height = width + 1, height + 1
    box = export.size(height, width)
    if sum(runs) != width * height:
        raise ValueError("the runs do not fill the box")
    inside = np.repeat(np.arange(len(runs)) % 2 == 1, runs).reshape(box)
    mask = Image.new("1", size[::-1])
    mask.paste(Image.fromarray(inside), (left, top))
    return encode_mask(np.asarray(mask))


def _read_colours(export: Export, label_map: Path) -> None:
    """Read "Segmentation mask": per frame a PNG of labels, and perhaps one of instances."""
    root = label_map.parent.resolve()
    labels = []
    named: dict[int, list[str]] = {}
    for line in text_of(label_map).splitlines():
        if line.strip() and not line.startswith("#"):
            label, colour, *_ = line.rsplit(":", 3)
            labels.append(label)
            named.setdefault(int.from_bytes(map(int, colour.split(","))), []).append(label)
    colours = {0: ["background"]} | named
    export.notes += [
        f"the labels {' and '.join(same)} have one colour; all count as {same[0]}"
        for same in colours.values()
        if len(same) > 1
    ]
    lists = root / "ImageSets/Segmentation"
    subsets = {
        name.strip(): file.stem
        for file in sorted(paths_below(lists))
        if file.parent == lists and file.suffix == ".txt"
        for name in text_of(file).splitlines()
    }
    folder = root / "SegmentationClass" if is_dir(root / "SegmentationClass") else root
    for path in sorted(one for one in paths_below(folder) if one.suffix.lower() == ".png"):
        name = path.relative_to(folder)
        subset = f"{export.subset_of(label_map)}/{subsets.get(name.with_suffix('').as_posix(), '')}"
        frame = Frame(name.with_suffix(".jpg").as_posix(), subset=subset)
        export.frames.append(frame)
        export.mask_files.add(path)
        classes, is_grey = _colours_of(export, path)
        frame.size = (classes.shape[0], classes.shape[1])
        beside = root / "SegmentationObject" / name
        instances = _colours_of(export, beside)[0] if is_file(beside) else classes
        for value in np.unique(classes).tolist():
            # A PNG of one channel may hold the labels' line numbers.
            found = colours.get(value) or (labels[value & 255 :] if is_grey else [])
            if not found:
                export.left_out[f"region of a colour that {LABEL_MAP} lacks"] += 1
            elif not is_background(found[0]):
                region = classes == value
                for one in np.unique(instances[region]):
                    frame.shapes.append(
                        Shape("", found[0], encode_mask(region & (instances == one)))
                    )


def _colours_of(export: Export, path: Path) -> tuple[np.ndarray, bool]:
    """Return a picture's colours as 0xRRGGBB, int32 [H, W], and whether it is grey."""
    export.size(*image_size(path))
    with open_image(path) as image:
        colours = np.asarray(image.convert("RGB")) @ np.array([1 << 16, 1 << 8, 1], np.int32)
        return colours, image.mode == "L"
