"""`losh import-masks`: masks drawn in an annotation tool become a folder of your own data."""

import tempfile
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path

from PIL import Image

from losh.core.media.decoding import NOTHING
from losh.core.media.masks import Rle
from losh.core.media.pictures import read_image
from losh.core.media.tiffs import TIFFS
from losh.core.runtime.files import copy_file, exists, write_json
from losh.core.runtime.spreadsheets import write_table
from losh.data.datasets.folder import ALL, MASKS, VIDEOS
from losh.data.download.check_folder import MADE_BY, TABLE, sentence_for
from losh.data.download.folder_media import IMAGES
from losh.errors import UserError, file_failure, first_line, reason
from losh.video_tool.exports.coco import read_coco
from losh.video_tool.exports.cvat import Order, read_cvat
from losh.video_tool.exports.export import MALFORMED, Export, is_background
from losh.video_tool.exports.label_images import read_label_images
from losh.video_tool.exports.label_studio import read_label_studio
from losh.video_tool.exports.objects import Object, find_objects
from losh.video_tool.exports.videos import Video, sort_into_videos
from losh.video_tool.exports.yolo import read_yolo

_ABSENT = 5
"""Classes, the commonest, of which a picture without objects gets a sentence."""
_READERS: dict[str, Callable[[Path], Export]] = {
    "coco": read_coco,
    "youtube-vis": read_coco,
    "label-studio": read_label_studio,
    "label-images": read_label_images,
    "yolo": read_yolo,
}


def import_masks(
    tool: str,
    source: Path,
    folder: Path,
    join_labels: bool = False,
    *,
    stills: bool | None = None,
    keep_empty: bool = False,
    class_name: str = "",
    one_task: bool = False,
    order: Order | None = None,
) -> list[str]:
    """Write an export as a folder of your own data: videos, masks, and labels as expressions.

    Args:
        tool: cvat, or one of `_READERS`.
        source: the exported file, or a folder of such files.
        folder: is created, whole or not at all.
        join_labels: whether all shapes of a label without a track are one object.
        stills: whether each picture stands alone; None: only in label images and YOLO.
        keep_empty: whether a frame without a shape shows no object; else it is not annotated.
        class_name: the label of all shapes, in place of the export's.
        one_task: whether no exported file is of a whole CVAT project.
        order: of the images of a CVAT task whose export does not name them.

    Returns:
        Notes: annotations that were left out, what was guessed, videos that were not found.

    Raises:
        UserError: `folder` exists or cannot be written, or `source` is not such an export.
    """
    if exists(folder):
        raise UserError(f"{folder} exists", "Remove it, or name another folder")
    if not exists(source):
        raise UserError(f"{source} does not exist", "Name the exported file, or its folder")
    if source.is_file() and source.suffix.lower() == ".zip":
        raise UserError(f"{source} is an archive", "Unpack it, and name the folder")
    try:
        export = read_cvat(source, order) if tool == "cvat" else _READERS[tool](source)
        _amend(export, keep_empty, class_name)
        are_stills = True if stills is None and export.is_of_classes else stills
        videos = sort_into_videos(export, are_stills, one_task)
        export.notes += _assumed(export, videos, stills)
        videos = {name: video for name, video in videos.items() if _is_used(export, video)}
        objects = {
            name: find_objects(export, name, video.frames, join_labels, video.is_still)
            for name, video in videos.items()
        }
    except PermissionError as error:
        raise UserError(file_failure(error)) from None
    except MALFORMED as error:
        why = f"it lacks {error}" if isinstance(error, KeyError) else first_line(error)
        raise UserError(
            f"{source} is not an export of {tool} ({why})",
            "docs/video_tool/own_clips.md names the formats",
        ) from None
    counts = ", ".join(f"{kind} ({count})" for kind, count in sorted((+export.left_out).items()))
    notes = [f"left out: {counts}"] if counts else []
    if not any(objects.values()):
        what = "; ".join([f"{source} holds no mask", *notes])
        raise UserError(what, "Boxes, lines and points are not masks")
    try:
        folder.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=folder.parent, prefix=".part-") as part:
            _write(Path(part, "folder"), videos, objects, export.is_of_classes)
            Path(part, "folder").rename(folder)
    except OSError as error:
        if isinstance(error, PermissionError) and ".part-" not in str(error.filename):
            raise UserError(file_failure(error)) from None  # such as a picture of the export
        raise UserError(f"{folder} cannot be written ({reason(error)})", "Name another") from None
    for name, video in videos.items():
        target = folder / VIDEOS / f"{name}{video.suffix}"
        missing = [key for key in video.frames if key not in video.stills]
        if not video.file and not video.stills:
            notes.append(f"{target}: not found next to the export, add it yourself")
        elif video.stills and missing:
            what = f"{len(missing)} of {len(video.frames)} frames not found next to the export"
            notes.append(f"{target}: {what}, add them yourself (the first: {missing[0]})")
    return [*notes, *dict.fromkeys(export.notes)]


def _amend(export: Export, keep_empty: bool, class_name: str) -> None:
    for frame in export:
        frame.complete |= keep_empty and not frame.shapes
        frame.shapes = [
            one._replace(label=class_name) if class_name and not is_background(one.label) else one
            for one in frame.shapes
        ]


def _is_used(export: Export, video: Video) -> bool:
    """Whether a video is written: a picture that stands alone needs its labels."""
    is_labelled = any(frame.shapes or frame.complete for frame in video.frames.values())
    return is_labelled or not (video.is_still or export.is_of_classes)


def _assumed(export: Export, videos: dict[str, Video], stills: bool | None) -> Iterator[str]:
    """Yield what was assumed of loose pictures, with the option that says otherwise."""
    loose = [
        v
        for v in videos.values()
        if v.is_still or not any(f.video_id or f.in_video_file for f in v.frames.values())
    ]
    frames = [frame for video in loose for frame in video.frames.values()]
    if empty := sum(not (frame.shapes or frame.complete) for frame in frames):
        what = f"{empty} picture(s) have no shape and count as unlabelled"
        yield f"{what}; if they show no object, add --keep-empty"
    if export.is_of_classes and any(not one.label for frame in export for one in frame.shapes):
        yield 'the objects are called "object"; --class gives their name'
    if stills is not None or len(frames) < 2:
        return
    if export.is_of_classes:
        yield "each picture stands alone; if they are the frames of videos, add --videos"
    elif len(loose) < len(frames) and not any(
        one.track for frame in frames for one in frame.shapes
    ):
        what = f"{len(frames)} pictures are taken as {len(loose)} video(s)"
        yield f"{what}; if they are unrelated, add --stills"


def _sentences(objects: list[Object], is_by_class: bool) -> list[tuple[str, str]]:
    """Return a video's expressions, each with its cell `object`."""
    rows, meant = [], dict[str, list[str]]()
    for one in objects:
        text = one.label if any(map(str.isalpha, one.label)) else f"object {one.label}"
        rows += [] if one.sentences or is_by_class else [(text, one.name)]
        for sentence in one.sentences or [sentence_for(text)] * is_by_class:
            meant.setdefault(sentence, []).append(one.name)
    is_all = is_by_class and len(meant) == 1
    return rows + [(text, ALL if is_all else "+".join(of)) for text, of in meant.items()]


def _write(
    folder: Path, videos: dict[str, Video], objects: dict[str, list[Object]], is_of_classes: bool
) -> None:
    rows = []
    texts = {
        name: _sentences(objects[name], is_of_classes or video.is_still)
        for name, video in videos.items()
    }
    commonest = Counter(text for some in texts.values() for text, _ in some).most_common(_ABSENT)
    (folder / VIDEOS).mkdir(parents=True)
    for name, video in videos.items():
        masks: dict[str, dict[str, Rle]] = {
            key: {} for key, frame in video.frames.items() if frame.complete
        }
        made_by = next(iter(video.frames.values())).made_by
        for one in objects[name]:
            for key, code in one.masks.items():
                masks.setdefault(key, {})[one.name] = code
        if not texts[name] and masks and (is_of_classes or video.is_still):
            texts[name] = [(text, NOTHING) for text, _ in commonest]
        rows += [(name, text, cell, video.split, made_by) for text, cell in texts[name]]
        write_json(folder / MASKS / f"{name}.json", masks)
        target = folder / VIDEOS / f"{name}{video.suffix}"
        if video.file:
            copy_file(video.file, target)
        are_tiffs = all(file.suffix.lower() in TIFFS for file in video.stills.values())
        for key, file in video.stills.items():
            if are_tiffs or file.suffix.lower() in IMAGES:
                copy_file(file, target / f"{key}{file.suffix}")
            else:
                target.mkdir(exist_ok=True)
                Image.fromarray(read_image(file)).save(target / f"{key}.png")
    header = ["video", "expression", "object", "split"] + [MADE_BY] * any(row[4] for row in rows)
    write_table(folder / TABLE, [row[: len(header)] for row in rows], header)
