"""Read Label Studio's JSON and JSON-MIN: brushes, bitmasks, polygons and ellipses on images."""

import base64
from pathlib import Path, PurePosixPath
from typing import Any
from urllib.parse import unquote, urlsplit

import numpy as np

from losh.core.media.images import open_image
from losh.core.media.masks import Rle, encode_mask
from losh.core.media.pictures import PICTURES
from losh.video_tool.exports.export import Export, Frame, Shape, ellipse

AREAS = {"rle": "brush", "imageDataURL": "bitmask", "points": "polygon", "radiusX": "ellipse"}
"""A field of a region -> its kind."""


def read_label_studio(source: Path) -> Export:
    """Read one JSON, or all of a folder; each holds a list of tasks, or one."""
    export = Export(source)
    for file, data in export.documents(_fits, "a list of tasks").items():
        subset = export.subset_of(file) if isinstance(data, list) else ""
        for task in data if isinstance(data, list) else [data]:
            _read_task(export, task if isinstance(task.get("data"), dict) else _whole(task), subset)
    return export


def _fits(data: Any) -> bool:
    if isinstance(data, list):
        return bool(data) and all(isinstance(task, dict) for task in data)
    return isinstance(data, dict) and "data" in data


def _whole(task: dict[str, Any]) -> dict[str, Any]:
    """Return a task of JSON-MIN, whose regions stand beside its data, in the form of JSON."""
    rows = [row for value in task.values() if isinstance(value, list) for row in value]
    # It has no ids: a region and its separate label have the same geometry.
    results = [
        {"id": repr([row.get(key) for key in (*AREAS, "x", "y")]), "value": row}
        for row in rows
        if isinstance(row, dict)
    ]
    return {"data": task, "annotations": [{"result": results}]}


def _read_task(export: Export, task: dict[str, Any], subset: str) -> None:
    regions: dict[Any, dict[str, Any]] = {}
    for place, row in enumerate(_results(export, task)):
        # A region and a label that was given apart are two results with one id.
        fields, key = row | (row.get("value") or {}), row.get("id", place)
        known = regions.get(key, {})
        if any(known[name] != fields[name] for name in AREAS.keys() & known.keys() & fields.keys()):
            key, known = (key, place), {}
        regions[key] = fields | known
    files = _images(task["data"], {region.get("to_name", "") for region in regions.values()})
    frames = [Frame(file, subset=subset) for file in files]
    export.frames += frames
    for region in regions.values():
        kind = next((kind for key, kind in AREAS.items() if key in region), "")
        if not kind:
            name = region.get(
                "type", "rectangle" if "height" in region else "region that is no mask"
            )
            export.left_out[name] += 1
        elif region.get("closed") is False:
            export.left_out["unfinished polygon"] += 1
        else:
            with export.reading(kind):
                labels = (
                    names[0] for key, names in region.items() if key.endswith("labels") and names
                )
                shape = Shape(
                    "", str(next(filter(None, labels), "object")), _code(export, kind, region)
                )
                export.add(frames[region.get("item_index") or 0], kind, shape)


def _results(export: Export, task: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the results of one annotation: the ground truth, else the latest that has any."""
    annotations = task.get("annotations") or task.get("completions") or []
    done = [one for one in annotations if not (one.get("was_cancelled") or one.get("skipped"))]
    export.left_out["cancelled annotation"] += len(annotations) - len(done)
    export.left_out["prediction"] += len(task.get("predictions") or ())
    export.left_out["draft"] += len(task.get("drafts") or ())
    if not done:
        export.left_out["task without an annotation"] += 1
        return []
    export.left_out["further annotation of a frame"] += len(done) - 1

    def rank(one: dict[str, Any]) -> tuple[bool, bool, str]:
        time = one.get("updated_at") or one.get("created_at") or ""
        return bool(one.get("ground_truth")), bool(one.get("result")), str(time)

    results = max(done, key=rank).get("result") or []
    export.left_out["empty annotation"] += not results
    return results


def _images(data: dict[str, Any], targets: set[str]) -> list[str]:
    """Return the paths of a task's image, or of its list of images; `targets` were drawn on."""
    fields = {
        key: [_path(text) for text in texts]
        for key, value in data.items()
        if (texts := value if isinstance(value, list) else [value])
        and all(isinstance(text, str) for text in texts)
    }

    def rank(key: str) -> tuple[bool, bool, bool]:
        is_image = PurePosixPath(fields[key][0]).suffix.lower() in PICTURES
        return is_image, key in targets, key == "image"

    return fields[max(fields, key=rank)] if fields else []


def _path(address: str) -> str:
    """Return the file that an upload's, a local storage's or a cloud storage's address names."""
    if "?d=" in address:
        return unquote(address.partition("?d=")[2])
    if "?fileuri=" in address:
        address = unquote(address.partition("?fileuri=")[2].partition("&")[0])
        if "://" not in address:
            address = base64.urlsafe_b64decode(f"{address}==").decode()
    return unquote(urlsplit(address).path.lstrip("/") if "://" in address else address)


def _code(export: Export, kind: str, region: dict[str, Any]) -> Rle:
    size = export.size(region["original_height"], region["original_width"])
    if kind == "brush":
        return encode_mask(decode_brush(region["rle"], *size))
    if kind == "bitmask":
        data = base64.b64decode(region["imageDataURL"].partition(",")[2])
        with open_image(data, f"{export.source}: a bitmask", ["PNG"]) as image:
            export.size(image.height, image.width)
            return encode_mask(np.asarray(image.getchannel("A")) > 0)
    per_cent = np.array(size[::-1]) / 100
    if kind == "polygon":
        points = np.array(region["points"], float).reshape(-1, 2)
        return export.draw([points * per_cent], size)
    # The editor writes the centre as x and y, though its manual says the corner.
    centre, radii = per_cent * [[region["x"], region["y"]], [region["radiusX"], region["radiusY"]]]
    return export.draw([ellipse(centre, radii, region.get("rotation") or 0)], size)


def decode_brush(data: list[int], height: int, width: int) -> np.ndarray:
    """Decode Label Studio's run lengths of RGBA pixels.

    A bit stream: 32 bits number of values, 5 bits size of a value - 1, four times 4 bits sizes of
    lengths - 1. Then runs: 1 bit whether one value is repeated, 2 bits which size the length has,
    length - 1, and the value or values.
    """
    bits = "".join(f"{byte:08b}" for byte in data)
    place = 0

    def read(size: int) -> int:
        nonlocal place
        place += size
        return int(bits[place - size : place], 2)

    count, value_size = read(32), read(5) + 1
    sizes = [read(4) + 1 for _ in range(4)]
    if count != height * width * 4:
        raise ValueError("the runs are not of the frame's size")
    values = bytearray()
    while len(values) < count:
        repeated = read(1)
        length = read(sizes[read(2)]) + 1
        if repeated:
            values += bytes([read(value_size)]) * length
        else:
            values += bytes(read(value_size) for _ in range(length))
    return np.frombuffer(values, np.uint8).reshape(height, width, 4)[..., 3] > 0
