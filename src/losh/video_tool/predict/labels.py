"""One clip's objects as labels for other tools: COCO instances, and YOLO's segmentation format."""

import os
import zlib
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from itertools import count
from pathlib import Path
from typing import Any

import cv2
import numpy as np
import yaml

from losh.core.media.masks import areas_of, iou, mask_iou
from losh.core.media.pictures import PICTURES
from losh.core.runtime.manifests import write_manifest
from losh.video_tool.predict.clips import Frame
from losh.video_tool.predict.job import Job, Write
from losh.video_tool.predict.marks import MARK, marked_jpeg
from losh.video_tool.predict.masked import Boxed, MaskedFrame
from losh.video_tool.predict.outputs import json_lists
from losh.video_tool.predict.polygons import coco_polygon, polygon_of

LONGEST_LABEL = 64
"""Characters of a label's name in CVAT."""
SAME = 0.9
"""The IoU from which two masks of one class are one object (our choice)."""
SUBSETS = {"train": "train", "valid": "val", "test": "test"}
"""A split -> its name in YOLO."""
YOLO_FILES = {"images": ".jpg", "labels": ".txt", "tracks": ".txt"}
"""The folders of a YOLO dataset -> the ending of a frame's file there."""


def image_names(job: Job) -> Callable[[int, Frame], str]:
    """Return what gives a frame's file name: its own, or CVAT's for a frame of a video file."""
    clip = Path(job.clip.name)
    if job.clip.count == 1 and clip.suffix.lower() in PICTURES:
        return lambda t, frame: clip.name
    listed = job.source.iterdir() if job.source and job.source.is_dir() else ()
    files = {file.stem: file.name for file in listed if file.suffix.lower() in PICTURES}
    return lambda t, frame: files.get(frame.name) or f"{frame.name or f'frame_{t:06d}'}.jpg"


def place_of(source: Path, folder: Path) -> str:
    """Return a clip's path from an output's folder, by which `import-masks` finds it."""
    source = Path(os.path.abspath(source))
    return os.path.relpath(source.parent.resolve() / source.name, folder.resolve())


def category_of(name: str) -> str:
    """Return a class's name as CVAT takes it: a long one is cut, and ends in a checksum."""
    name = " ".join(name.split())
    if len(name) <= LONGEST_LABEL:
        return name
    return f"{name[: LONGEST_LABEL - 7]}~{zlib.crc32(ascii(name).encode()) % 16**6:06x}"


def categories(names: Sequence[str]) -> list[dict[str, Any]]:
    """Return COCO's list of categories."""
    return [{"id": n, "name": name, "supercategory": ""} for n, name in enumerate(names, 1)]


def _objects(masked: MaskedFrame, job: Job) -> list[tuple[Boxed, list[str]]]:
    """Return a frame's objects with their sentences. Within a class, each is listed once."""
    found: dict[int, list[str]] = {}
    objects, classes, texts = masked.boxed, job.class_names, job.sentences
    size, boxes = masked.masks.shape[1:], np.array([one.bbox for one in objects]).reshape(-1, 4)
    starts, ends = boxes[:, :2], boxes[:, :2] + boxes[:, 2:]
    code = cache(lambda i: objects[i].patch.encode(size))
    for i, one in enumerate(objects):
        near = np.flatnonzero(((starts[:i] < ends[i]) & (starts[i] < ends[:i])).all(1)).tolist()
        same = (
            j
            for j in near
            if j in found
            and classes[objects[j].sentence] == classes[one.sentence]
            and mask_iou(code(i), code(j)) >= SAME
        )
        sentences = found.setdefault(next(same, i), [])
        sentences += {texts[one.sentence]} - {*sentences}
    return [(objects[i], sentences) for i, sentences in found.items()]


@contextmanager
def write_coco(path: Path, job: Job) -> Iterator[Write]:
    """Write COCO instances: an object is a track, and its mask exact run lengths or a polygon.

    `videos`, `video_id` and `frame_id` are the fields that COCO has for video in MMTracking.
    """
    labels, names, numbers = [*map(category_of, job.class_names)], image_names(job), count(1)
    classes, split = [*dict.fromkeys(labels)], {"split": job.split} if job.split else {}
    if cut := [category_of(name) for name in job.class_names if len(name) > LONGEST_LABEL]:
        job.notes.append(
            f'CVAT takes labels of {LONGEST_LABEL} characters, so --coco has "{cut[0]}"; '
            "--class, or a table's column `class`, gives a shorter name"
        )
    place = place_of(job.source, path.resolve().parent) if job.source else job.clip.name
    head = job.head() | {
        "info": {"description": MARK, "made_by": job.made_by},
        "licenses": [],
        "categories": categories(classes),
        "videos": [{"id": 1, "file_name": place} | split],
    }
    # CVAT makes a track of what has `keyframe`. It has no tracks of masks: their job does not open.
    tracked = {"keyframe": True} if job.polygons else {}

    def write(t: int, masked: MaskedFrame) -> None:
        height, width = masked.masks.shape[1:]
        image = {"id": t + 1, "file_name": names(t, masked.frame), "height": height, "width": width}
        add("images", image | {"video_id": 1, "frame_id": t} | split)
        for one, sentences in _objects(masked, job):
            row = {
                "id": next(numbers),
                "image_id": t + 1,
                "category_id": classes.index(labels[one.sentence]) + 1,
                "track_id": one.track,
                "attributes": {"track_id": one.track} | tracked,  # where CVAT and Datumaro read it
                "expressions": sentences,
                "bbox": one.bbox,
                "area": int(np.count_nonzero(one.patch.pixels)),
                "iscrowd": 0,
                "score": round(one.score, 4),
                "segmentation": [_polygon(one)]
                if job.polygons
                else one.patch.encode((height, width)),
            }
            add("annotations", row)

    with json_lists(path, head, "images", "annotations") as add:
        yield write


def _polygon(one: Boxed) -> list[float]:
    return (np.reshape(coco_polygon(one.patch.pixels), (-1, 2)) + one.bbox[:2]).ravel().tolist()


@contextmanager
def write_yolo(folder: Path, job: Job) -> Iterator[Write]:
    """Write data.yaml and the folders of YOLO_FILES: an object is one polygon.

    A label has no room for a track id, so tracks/ repeats each line as a box with its id.
    """
    classes, names = [*dict.fromkeys(job.class_names)], image_names(job)
    split = job.split or "train"
    images, labels, tracks = (folder / name / SUBSETS[split] for name in YOLO_FILES)
    for place in (images, labels, tracks):
        place.mkdir(parents=True)
    inexact, lowest = 0, 1.0

    def write(t: int, masked: MaskedFrame) -> None:
        nonlocal inexact, lowest
        stem = Path(names(t, masked.frame)).stem
        (images / f"{stem}.jpg").write_bytes(marked_jpeg(masked.frame.image))
        polygons, boxes = [], []
        for one, _ in _objects(masked, job):
            mask, number = one.patch.pixels, classes.index(job.class_names[one.sentence])
            points, size = polygon_of(mask), masked.masks.shape[:0:-1]
            x, y, width, height = one.bbox
            drawn = cv2.fillPoly(np.zeros(mask.shape, np.uint8), [points], [1]) > 0
            if (overlap := float(iou(*areas_of(drawn, mask)))) < 1:
                inexact, lowest = inexact + 1, min(lowest, overlap)
            # A quarter pixel in: readers that round and readers that truncate get the same pixel.
            polygons.append(f"{number} {_shares(points + np.array([x, y]) + 0.25, size)}\n")
            box = np.array([(x + width / 2, y + height / 2), (width, height)])
            boxes.append(f"{number} {_shares(box, size)} {one.track}\n")
        (labels / f"{stem}.txt").write_text("".join(polygons))
        (tracks / f"{stem}.txt").write_text("".join(boxes))

    yield write
    describe_yolo(folder / "data.yaml", {split}, classes, {"made_by": job.made_by})
    write_manifest(folder)
    if inexact:
        job.notes.append(
            f"YOLO has one polygon per object, so thin lines join the pieces of {inexact} mask(s) "
            f"(lowest IoU with the mask: {np.floor(1000 * lowest) / 1000}); run lengths are exact"
        )


def _shares(points: np.ndarray, size: tuple[int, ...]) -> str:
    return " ".join(f"{x:.6f}" for x in (points / size).ravel())


def describe_yolo(
    path: Path, splits: Collection[str], classes: Sequence[str], more: dict[str, Any]
) -> None:
    """Write a data.yaml. Ultralytics requires `val`: without that split, it is another one."""
    places = {name: f"images/{name}" for split, name in SUBSETS.items() if split in splits}
    about: dict[str, Any] = {"train": "images/train", "val": next(iter(places.values()))} | places
    about |= {"names": dict(enumerate(classes))} | more
    path.write_text(yaml.safe_dump(about, allow_unicode=True, sort_keys=False), encoding="utf-8")
