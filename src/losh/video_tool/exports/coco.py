"""Read COCO's instances, with the fields that tools add for video, and YouTube-VIS."""

from collections import defaultdict
from functools import partial
from pathlib import Path
from typing import Any

from losh.core.media.masks import Rle, checked_code
from losh.data.download.check_folder import SPLIT_NAMES
from losh.errors import UserError
from losh.video_tool.exports.export import Export, Frame, Shape, track_of
from losh.video_tool.exports.files import MOVIES, NUMBERED, stem_of

NUMBER_KEYS = ("frame_id", "frame_index", "frame_idx", "frame_number", "frame")
OTHER_TASKS = ("person_keypoints", "captions", "stuff", "panoptic", "image_info", "labels")
"""Files beside instances_*.json that list the same images again."""


def read_coco(source: Path) -> Export:
    """Read one JSON, or all of a folder; its fields say which of the two formats it has."""
    export = Export(source)
    documents = export.documents(partial(_fits, source), "`annotations`, and `images` or `videos`")
    if any(file.name.startswith("instances") for file in documents):
        for file in list(documents):
            if file.name.startswith(OTHER_TASKS):
                export.left_out[file.name] += 1
                del documents[file]
    for file, data in documents.items():
        if any("segments_info" in row for row in data["annotations"] or ()):
            raise UserError(f"{file} is COCO's panoptic format", "Export instances instead")
        named = (row for row in data.get("categories") or () if row["name"] is not None)
        labels = {str(row["id"]): str(row["name"]) for row in named}
        read = _read_images if data.get("images") else _read_videos
        read(export, data, labels, export.subset_of(file))
    return export


def _fits(source: Path, data: Any) -> bool:
    if isinstance(data, dict) and {"expressions", "frames"} <= {*data} and not source.is_dir():
        raise UserError(f"{source} has no instances", "Write them with `losh predict --coco`")
    return isinstance(data, dict) and "annotations" in data and bool({"images", "videos"} & {*data})


def _read_images(export: Export, data: dict[str, Any], labels: dict[str, str], subset: str) -> None:
    videos = {str(row["id"]): row for row in data.get("videos") or ()}
    rows, info = _by(data["annotations"], "image_id"), data.get("info")
    made_by = str(info.get("made_by") or "") if isinstance(info, dict) else ""
    if len({str(image["id"]) for image in data["images"]}) < len(data["images"]):
        raise UserError(f"{export.source} has two images with one id", "Give each its own id")
    for image in data["images"]:
        video_id = "" if image.get("video_id") is None else str(image["video_id"])
        video = videos.get(video_id, {})
        frame = Frame(
            (made_by and image.get("frame_name")) or image["file_name"],
            video=str(video.get("file_name") or video.get("name") or ""),
            video_id=video_id,
            number=next(
                (int(image[k]) for k in NUMBER_KEYS if str(image.get(k)).isdecimal()), None
            ),
            subset=subset,
            complete=bool(made_by),  # a model has seen every frame
            size=(image.get("height"), image.get("width")),
            made_by=made_by and str(video.get("made_by") or made_by),
            split=SPLIT_NAMES.get(str(image.get("split") or video.get("split")).lower(), ""),
        )
        numbered = NUMBERED.fullmatch(stem_of(frame.path))
        if numbered and (made_by or frame.origin.suffix.lower() in MOVIES):
            frame.in_video_file = int(numbered[1]) == frame.number
        export.frames.append(frame)
        for row in rows.pop(str(image["id"]), ()):
            if not row.get("segmentation"):
                export.left_out["keypoints" if row.get("keypoints") else "box"] += 1
                continue
            # `iscrowd` is no reason to leave one out: CVAT sets it for every painted mask.
            with export.reading("segmentation"):
                fields = row, row.get("attributes"), row.get("extra"), row.get("metadata")
                tracks = (track_of(values) for values in fields if isinstance(values, dict))
                code = _code(export, row["segmentation"], image)
                shape = Shape(next(filter(None, tracks), ""), _label(row, labels), code)
                texts = (row.get("expressions") or ()) if made_by else ()
                sentences = tuple(str(one) for one in texts if one)
                export.add(frame, "segmentation", shape._replace(sentences=sentences))
    export.left_out["annotation of an unlisted image"] += sum(map(len, rows.values()))


def _read_videos(export: Export, data: dict[str, Any], labels: dict[str, str], subset: str) -> None:
    """Read YouTube-VIS: an object has one segmentation per frame, null where it is not seen."""
    rows = _by(data["annotations"], "video_id")
    for video in data.get("videos", ()):
        key = str(video["id"])
        frames = [
            Frame(file, complete=key in rows, video_id=key, number=t, subset=subset)
            for t, file in enumerate(video["file_names"])
        ]
        export.frames += frames
        for row in rows.pop(key, ()):
            drawn, boxes = row.get("segmentations") or [], row.get("bboxes") or []
            export.left_out["segmentation past its video"] += sum(map(bool, drawn[len(frames) :]))
            for t, frame in enumerate(frames):
                if t < len(drawn) and drawn[t]:
                    with export.reading("segmentation"):
                        code = _code(export, drawn[t], video)
                        shape = Shape(str(row["id"]), _label(row, labels), code)
                        export.add(frame, "segmentation", shape)
                        continue
                elif t < len(boxes) and any(boxes[t] or ()):
                    export.left_out["box"] += 1
                elif t < len(drawn):
                    continue
                frame.complete = False  # the object may be there
    export.left_out["annotation of an unlisted video"] += sum(map(len, rows.values()))


def _by(rows: list[dict[str, Any]] | None, key: str) -> dict[str, list[dict[str, Any]]]:
    grouped = defaultdict(list)
    for row in rows or ():
        grouped[str(row.get(key))].append(row)
    return grouped


def _label(row: dict[str, Any], labels: dict[str, str]) -> str:
    category = "" if row.get("category_id") is None else str(row["category_id"])
    return labels.get(category, category)


def _code(export: Export, segmentation: Any, image: dict[str, Any]) -> Rle:
    """Return polygons, or run lengths of either form, as compressed run lengths."""
    if isinstance(segmentation, dict):
        size = export.size(*segmentation["size"])
        return checked_code(segmentation | {"size": list(size)})
    if all(not isinstance(part, list) or len(part) == 2 for part in segmentation):
        segmentation = [segmentation]  # one polygon, without the list around it
    return export.draw(segmentation, export.size(image["height"], image["width"]))
