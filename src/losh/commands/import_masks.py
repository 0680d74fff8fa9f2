"""`losh import-masks`: masks drawn in an annotation tool become a folder of your own data."""

import tempfile
from collections.abc import Callable
from pathlib import Path

from PIL import Image

from losh.core.media.pictures import read_image
from losh.core.runtime.files import copy_file, write_json
from losh.core.runtime.spreadsheets import write_table
from losh.data.datasets.folder import MASKS, VIDEOS
from losh.data.download.check_folder import MADE_BY, TABLE
from losh.data.download.folder_media import IMAGES
from losh.data.exports.coco import read_coco
from losh.data.exports.cvat import read_cvat
from losh.data.exports.export import MALFORMED, Code, Export, Frame, Shape
from losh.data.exports.label_studio import read_label_studio
from losh.data.exports.objects import Object, find_objects
from losh.data.exports.videos import Video, sort_into_videos
from losh.errors import UserError, first_line, reason

__all__ = ["TOOLS", "Code", "Frame", "Shape", "import_masks"]

TOOLS: dict[str, Callable[[Path], Export]] = {
    "cvat": read_cvat,
    "coco": read_coco,
    "youtube-vis": read_coco,
    "label-studio": read_label_studio,
}


def import_masks(tool: str, source: Path, folder: Path, join_labels: bool = False) -> list[str]:
    """Write an export as a folder of your own data: videos, masks, and labels as expressions.

    Args:
        tool: one of TOOLS.
        source: the exported file, or a folder of such files.
        folder: is created, whole or not at all.
        join_labels: whether all shapes of a label without a track are one object.

    Returns:
        Notes: annotations that were left out, what was guessed, videos that were not found.

    Raises:
        UserError: `folder` exists or cannot be written, or `source` is not such an export.
    """
    if folder.exists():
        raise UserError(f"{folder} exists", "Remove it, or name another folder")
    if not source.exists():
        raise UserError(f"{source} does not exist", "Name the exported file, or its folder")
    if source.is_file() and source.suffix.lower() == ".zip":
        raise UserError(f"{source} is an archive", "Unpack it, and name the folder")
    try:
        export = TOOLS[tool](source)
        videos = sort_into_videos(export)
        objects = {
            name: find_objects(export, name, video.frames, join_labels)
            for name, video in videos.items()
        }
    except MALFORMED as error:
        why = f"it lacks {error}" if isinstance(error, KeyError) else first_line(error)
        raise UserError(
            f"{source} is not an export of {tool} ({why})",
            "docs/reference/own_data.md names the formats",
        ) from None
    counts = ", ".join(f"{kind} ({count})" for kind, count in sorted((+export.left_out).items()))
    notes = [f"left out: {counts}"] if counts else []
    if not any(objects.values()):
        what = "; ".join([f"{source} holds no mask", *notes])
        raise UserError(what, "Boxes, lines and points are not masks")
    try:
        folder.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=folder.parent, prefix=".part-") as part:
            _write(Path(part, "folder"), videos, objects)
            Path(part, "folder").rename(folder)
    except OSError as error:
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


def _write(folder: Path, videos: dict[str, Video], objects: dict[str, list[Object]]) -> None:
    rows = []
    (folder / VIDEOS).mkdir(parents=True)
    for name, video in videos.items():
        masks: dict[str, dict[str, Code]] = {
            key: {} for key, frame in video.frames.items() if frame.complete
        }
        made_by = next(iter(video.frames.values())).made_by
        meant: dict[str, list[str]] = {}
        for one in objects[name]:
            has_letter = any(character.isalpha() for character in one.label)
            text = one.label if has_letter else f"object {one.label}"
            rows += [] if one.sentences else [(name, text, one.name, video.split, made_by)]
            for sentence in one.sentences:
                meant.setdefault(sentence, []).append(one.name)
            for key, code in one.masks.items():
                masks.setdefault(key, {})[one.name] = code
        rows += [(name, text, "+".join(of), video.split, made_by) for text, of in meant.items()]
        write_json(folder / MASKS / f"{name}.json", masks)
        target = folder / VIDEOS / f"{name}{video.suffix}"
        if video.file:
            copy_file(video.file, target)
        for key, file in video.stills.items():
            if file.suffix.lower() in IMAGES:
                copy_file(file, target / f"{key}{file.suffix}")
            else:
                target.mkdir(exist_ok=True)
                Image.fromarray(read_image(file)).save(target / f"{key}.png")
    header = ["video", "expression", "object", "split"] + [MADE_BY] * any(row[4] for row in rows)
    write_table(folder / TABLE, [row[: len(header)] for row in rows], header)
