"""Masks as labels for other tools: COCO instances, and YOLO's segmentation format."""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path

import cv2
import numpy as np
import yaml

from losh.core.media.masks import encode_mask
from losh.core.runtime.files import content_digest
from losh.predict.clips import IMAGES, Frame
from losh.predict.job import Job, Write
from losh.predict.masked import MaskedFrame
from losh.predict.outputs import json_lists
from losh.predict.ownership import MARK, marked_jpeg, seal_of

MAX_OUTLINES = 100
"""Pieces and holes of one polygon, the longest ones (our choice): joining takes quadratic time."""


def image_names(job: Job) -> Callable[[int, Frame], str]:
    """Return what gives a frame's file name: its own, or CVAT's for a frame of a video file."""
    clip = Path(job.clip.name)
    if job.clip.count == 1 and clip.suffix.lower() in IMAGES:
        return lambda t, frame: clip.name
    listed = job.source.iterdir() if job.source and job.source.is_dir() else ()
    files = {file.stem: file.name for file in listed if file.suffix.lower() in IMAGES}
    return lambda t, frame: files.get(frame.name) or f"{frame.name or f'frame_{t:06d}'}.jpg"


@contextmanager
def write_coco(path: Path, job: Job) -> Iterator[Write]:
    """Write COCO instances: a sentence is a category and a track, a mask is exact run lengths.

    `videos`, `video_id` and `frame_id` are the fields that COCO has for video in MMTracking.
    """
    classes, names, numbers = list(dict.fromkeys(job.sentences)), image_names(job), count(1)
    place = job.clip.name
    if job.source:  # so that `import-masks` finds it
        place = os.path.relpath(
            job.source.parent.resolve() / job.source.name, path.resolve().parent
        )
    head = job.head() | {
        "info": {"description": MARK, "made_by": job.made_by},
        "licenses": [],
        "categories": [
            {"id": n, "name": name, "supercategory": ""} for n, name in enumerate(classes, 1)
        ],
        "videos": [{"id": 1, "file_name": place}],
    }

    def write(t: int, masked: MaskedFrame) -> None:
        height, width = masked.masks.shape[1:]
        image = {"id": t + 1, "file_name": names(t, masked.frame), "height": height, "width": width}
        add("images", image | {"video_id": 1, "frame_id": t})
        for i in np.flatnonzero(masked.masks.any((1, 2))).tolist():
            mask = masked.masks[i]
            row = {
                "id": next(numbers),
                "image_id": t + 1,
                "category_id": classes.index(job.sentences[i]) + 1,
                "track_id": i + 1,
                "attributes": {"track_id": i + 1},  # where CVAT and Datumaro read it
                "bbox": cv2.boundingRect(mask.astype(np.uint8)),
                "area": int(mask.sum()),
                "iscrowd": 0,
                "score": round(float(masked.scores[i]), 4),
                "segmentation": encode_mask(mask),
            }
            add("annotations", row)

    with json_lists(path, head, "images", "annotations") as add:
        yield write


@contextmanager
def write_yolo(folder: Path, job: Job) -> Iterator[Write]:
    """Write data.yaml, images/train and labels/train: a sentence is a class, a mask one polygon."""
    classes, names = list(dict.fromkeys(job.sentences)), image_names(job)
    images, labels = folder / "images" / "train", folder / "labels" / "train"
    images.mkdir(parents=True)
    labels.mkdir(parents=True)
    inexact, lowest = 0, 1.0

    def write(t: int, masked: MaskedFrame) -> None:
        nonlocal inexact, lowest
        stem = Path(names(t, masked.frame)).stem
        (images / f"{stem}.jpg").write_bytes(marked_jpeg(masked.frame.image))
        lines = []
        for sentence, mask in zip(job.sentences, masked.masks, strict=True):
            if not mask.any():
                continue
            points = polygon_of(mask)
            drawn = cv2.fillPoly(np.zeros(mask.shape, np.uint8), [points], [1]) > 0
            if (iou := float((drawn & mask).sum() / (drawn | mask).sum())) < 1:
                inexact, lowest = inexact + 1, min(lowest, iou)
            # A quarter pixel in: readers that round and readers that truncate get the same pixel.
            parts = ((points + 0.25) / mask.shape[::-1]).ravel()
            lines.append(f"{classes.index(sentence)} {' '.join(f'{x:.6f}' for x in parts)}\n")
        (labels / f"{stem}.txt").write_text("".join(lines))

    yield write
    about = {
        "train": "images/train",
        "val": "images/train",
        "names": dict(enumerate(classes)),
        "made_by": job.made_by,
    }
    text = yaml.safe_dump(about, allow_unicode=True, sort_keys=False)
    (folder / "data.yaml").write_text(text, encoding="utf-8")
    seal_of(folder).write_text(content_digest(folder))
    if inexact:
        job.notes.append(
            f"YOLO has one polygon per object, so thin lines join the pieces of {inexact} mask(s) "
            f"(lowest IoU with the mask: {np.floor(1000 * lowest) / 1000}); --coco is exact"
        )


def polygon_of(mask: np.ndarray) -> np.ndarray:
    """Return one outline around a mask that is not empty: int32 [n, 2] of x, y, n >= 3.

    Holes and pieces are joined to it by the shortest bridges, each walked there and back. A bridge
    to a hole lies within the mask, so the hole survives; one between pieces adds a line of pixels.
    """
    from scipy.spatial import KDTree  # slow to import

    found, _ = cv2.findContours(mask.astype(np.uint8), cv2.RETR_LIST, cv2.CHAIN_APPROX_NONE)
    lines = sorted((line[:, 0] for line in found), key=len, reverse=True)[:MAX_OUTLINES]
    points = np.concatenate(lines)
    owner = np.repeat(np.arange(len(lines)), [len(line) for line in lines])
    outline, last = lines[0], 0
    # Prim's algorithm: for each point still apart, the nearest point of the outline.
    apart, gap, nearest = owner != 0, np.full(len(points), np.inf), np.zeros_like(points)
    while apart.any():
        rest = np.flatnonzero(apart)
        distances, places = KDTree(lines[last]).query(points[rest])
        closer = distances < gap[rest]
        gap[rest[closer]], nearest[rest[closer]] = distances[closer], lines[last][places[closer]]
        best = rest[gap[rest].argmin()]
        last = owner[best]
        apart &= owner != last
        loop = np.roll(lines[last], (owner == last).argmax() - best, axis=0)
        at = (outline == nearest[best]).all(1).argmax()
        outline = np.concatenate([outline[: at + 1], loop, loop[:1], outline[at:]])
    steps = outline - np.roll(outline, 1, axis=0)
    corners = outline[(steps != np.roll(steps, -1, axis=0)).any(1)]
    return np.resize(corners if len(corners) else outline, (max(3, len(corners)), 2))
