"""One COCO file or YOLO dataset of many videos: a video replaces only its own entry.

A video's labels are first written as those of one clip (labels.py), and then moved in.
"""

import hashlib
import json
import os
import re
import shutil
import tempfile
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import count
from pathlib import Path
from typing import Any

from losh.core.configuration import read_yaml
from losh.core.media.pictures import PICTURES
from losh.core.runtime.files import atomic_write, exists, paths_below
from losh.core.runtime.hashes import content_digest
from losh.core.runtime.limits import MAX_TEXT_BYTES
from losh.core.runtime.manifests import INSIDE, Manifest, manifest_of, read_manifest
from losh.core.runtime.user_files import read_limited, read_limited_json
from losh.errors import UserError, first_line
from losh.migrations.outputs import entry_digests
from losh.video_tool.exports.export import MALFORMED
from losh.video_tool.predict.clips import Clip
from losh.video_tool.predict.dataset import name_of
from losh.video_tool.predict.job import Job
from losh.video_tool.predict.labels import (
    SUBSETS,
    YOLO_FILES,
    categories,
    category_of,
    describe_yolo,
    place_of,
)
from losh.video_tool.predict.outputs import (
    FORCE,
    MERGED,
    VIDEO_LIST,
    OutputPaths,
    is_merged,
    json_lists,
)

Row = dict[str, Any]
CLASS = re.compile(r"^\d+", re.MULTILINE)
"""In a file of YOLO labels."""
_LISTS = ("videos", "images", "annotations")


@dataclass(frozen=True)
class MergedLabels:
    """What a COCO file or a YOLO folder holds."""

    path: Path
    classes: list[str]
    entries: dict[str, Row]
    """A video's name -> what `_entry` says of it, and in YOLO its frames' `stems`."""
    images: dict[str, list[Row]]
    """Of COCO: a video's name -> its images, each with its `annotations`."""
    head: Row = field(default_factory=dict)
    """Of COCO: all but its videos, images and annotations."""

    def digests(self, name: str) -> dict[str, str]:
        """Digest a video's labels for its manifest, whatever their numbers; {} if it has none."""
        if name not in self.entries:
            return {}
        if not self.path.is_dir():
            return _digests_of_images(self.images[name])
        is_described = exists(self.path / "data.yaml")
        return (
            _digests_of_files(self.path, self.entries[name], self.classes) if is_described else {}
        )


def read_merged(path: Path) -> MergedLabels:
    """Read a file or folder of several videos; any other gives an empty one.

    Raises:
        UserError: it is damaged.
    """
    if not is_merged(path):
        return MergedLabels(path, [], {}, {})
    found = (path / VIDEO_LIST if path.is_dir() else path).stat()
    try:
        return _read(path.absolute(), found.st_ino, found.st_size, found.st_mtime_ns)
    except PermissionError:
        raise
    except MALFORMED as error:
        raise UserError(
            f"the labels in {path} are damaged ({first_line(error)})", "Name another place"
        ) from None


@lru_cache(maxsize=2)
def _read(path: Path, *stamp: int) -> MergedLabels:
    """Read once for all the videos that a batch skips."""
    data = read_limited_json(path / VIDEO_LIST if path.is_dir() else path)
    entries = {row["name"]: row for row in data["videos"]}
    if path.is_dir():
        return MergedLabels(path, data["classes"], entries, {})
    found = _images_by_video(data)
    images = {name: found[row["id"]] for name, row in entries.items()}
    head = {key: value for key, value in data.items() if key not in _LISTS}
    return MergedLabels(path, [row["name"] for row in data["categories"]], entries, images, head)


def check_merge(files: OutputPaths, source: Path, clip: Clip) -> None:
    """Refuse, without `overwrite`, to lose edited labels, other frames or another video.

    Raises:
        UserError: names the output and what would be lost.
    """
    for option in files.shared:
        path, name = files.requested()[option], name_of(source)
        old = read_merged(path)
        if files.overwrite:
            continue
        if old.entries and _described(path).get("names") not in (
            None,
            dict(enumerate(old.classes)),
        ):
            raise UserError(f"the classes in {path / 'data.yaml'} were edited", FORCE)
        if not (digests := old.digests(name)):
            continue
        entry, where = old.entries[name], f"{option} {path}"
        other, (first, last) = _folder_of(path) / entry["file_name"], entry["frames"]
        written = read_manifest(path, name).digests or entry_digests(entry)
        if not (written and written.items() <= digests.items()):
            raise UserError(f"the labels of {name} in {where} were edited", FORCE)
        if exists(other) and not other.samefile(source):
            raise UserError(f"{where} holds another video called {name}", "Rename one of them")
        if clip.is_part and (first < clip.first or last >= clip.first + clip.count):
            raise UserError(
                f"{where} holds frames {first} to {last} of {name}, and would lose some",
                "Mask all of them, or add --overwrite",
            )


def _folder_of(path: Path) -> Path:
    return path if path.is_dir() else path.resolve().parent


def _entry(job: Job, folder: Path) -> Row:
    assert job.source is not None
    return {
        "name": name_of(job.source),
        "file_name": place_of(job.source, folder),
        "split": job.split or "train",
        "frames": [job.clip.first, job.clip.first + job.clip.count - 1],
        "classes": [*zip(job.sentences, job.class_names, strict=True)],
        "polygons": job.polygons,
        "made_by": job.made_by,
    }


def _prefix(job: Job) -> str:
    """Return what makes the names of a clip's frames distinct; a picture's own name is."""
    assert job.source is not None
    is_picture = job.source.suffix.lower() in PICTURES and job.clip.count == 1
    return "" if is_picture else f"{name_of(job.source)}_"


def _refuse_taken(path: Path, names: Iterable[str], taken: Iterable[str]) -> None:
    if both := {*map(str.casefold, names)} & {*map(str.casefold, taken)}:
        raise UserError(f"another video in {path} has a frame {min(both)}", "Rename one of them")


def _in_order(old: list[str], used: list[str]) -> list[str]:
    """Return the classes in use; earlier ones keep their order."""
    return [name for name in dict.fromkeys([*old, *used]) if name in used]


def _classes_of(entries: dict[str, Row]) -> list[str]:
    return [*dict.fromkeys(name for entry in entries.values() for _, name in entry["classes"])]


def _models_of(entries: dict[str, Row]) -> str:
    return ", ".join(sorted({entry["made_by"] for entry in entries.values()}))


def _digest(value: Any) -> str:
    return hashlib.sha256(json.dumps(value).encode()).hexdigest()


@contextmanager
def coco_entry(path: Path, job: Job) -> Iterator[Path]:
    """Yield the file for `write_coco`. At the end its rows join those of the other videos."""
    entry = _entry(job, _folder_of(path))
    with atomic_write(manifest_of(path, entry["name"])) as manifest, atomic_write(path) as part:
        yield part
        old, own = read_merged(path), _images_by_video(json.loads(part.read_bytes()))[1]
        Manifest(_digests_of_images(own)).write(manifest)
        for image in own:  # `frame_name` is for `import-masks`
            image |= {"frame_name": image["file_name"], "split": entry["split"]}
            image["file_name"] = _prefix(job) + image["file_name"]
        entries, images = old.entries | {entry["name"]: entry}, old.images | {entry["name"]: own}
        others = (one["file_name"] for some in images.values() if some is not own for one in some)
        _refuse_taken(path, (one["file_name"] for one in own), others)
        _write_coco(part, old, entries, images)


def _images_by_video(data: Row) -> dict[int, list[Row]]:
    """Return COCO's images by video. Each has its `annotations`, which name their category."""
    names = {row["id"]: row["name"] for row in data["categories"]}
    rows, images = defaultdict(list), defaultdict(list)
    for row in data["annotations"]:
        rows[row["image_id"]].append(row | {"category_id": names[row["category_id"]]})
    for image in data["images"]:
        images[image["video_id"]].append(image | {"annotations": rows[image["id"]]})
    return images


def _digests_of_images(images: list[Row]) -> dict[str, str]:
    """Digest each image's shapes, and all other fields, whatever ids the file gives them."""
    tracks: dict[str, int] = defaultdict(count(1).__next__)

    def counted(row: Row) -> Row:
        return row | {"track_id": tracks[str(row.get("track_id"))]}

    rows = [
        counted(row) | {"id": 0, "image_id": 0, "attributes": counted(row.get("attributes") or {})}
        for image in images
        for row in image["annotations"]
    ]
    keys = ("category_id", "bbox", "segmentation")
    shapes = [[[*map(row.get, keys)] for row in one["annotations"]] for one in images]
    return {"shapes": _digest(shapes), "details": _digest([sorted(row.items()) for row in rows])}


def _digests_of_files(folder: Path, entry: Row, classes: list[str]) -> dict[str, str]:
    """Digest a video's labels, and its tracks and pictures, in a YOLO folder; {} without labels."""
    files = {kind: [*filter(exists, _yolo_files(folder, entry, kind))] for kind in YOLO_FILES}
    labels, tracks = (
        [_renumbered(file, map(ascii, classes)) for file in files[kind]]
        for kind in ("labels", "tracks")
    )
    details = _digest([tracks, [*map(content_digest, files["images"])]])
    return {"shapes": _digest(labels), "details": details} if labels else {}


def _write_coco(
    path: Path, old: MergedLabels, entries: dict[str, Row], images: dict[str, list[Row]]
) -> None:
    """Write all videos, with ids of images, annotations and tracks that are unique in the file."""
    rows = (row for some in images.values() for one in some for row in one["annotations"])
    used = [*map(category_of, _classes_of(entries)), *{row["category_id"] for row in rows}]
    classes = _in_order(old.classes, used)
    known = {row["name"]: row for row in old.head.get("categories", ())}
    head: Row = {"info": {"description": MERGED}, "licenses": [], **old.head}
    head["info"] = head["info"] | {"made_by": _models_of(entries)}
    head["categories"] = [
        known.get(row["name"], row) | {"id": row["id"]} for row in categories(classes)
    ]
    image_ids, row_ids = count(1), count(1)
    tracks: dict[tuple[int, int], int] = defaultdict(count(1).__next__)
    with json_lists(path, head, *_LISTS) as add:
        for video, (name, entry) in enumerate(entries.items(), 1):
            add("videos", entry | {"id": video})
            for image in images[name]:
                image = image | {"id": next(image_ids), "video_id": video}
                for row in image.pop("annotations"):
                    row = row | {"id": next(row_ids), "image_id": image["id"]}
                    row["category_id"] = classes.index(row["category_id"]) + 1
                    if "track_id" in row:
                        row["track_id"] = tracks[video, row["track_id"]]
                        row["attributes"] = row.get("attributes", {}) | {
                            "track_id": row["track_id"]
                        }
                    add("annotations", row)
                add("images", image)


@contextmanager
def yolo_entry(folder: Path, job: Job) -> Iterator[Path]:
    """Yield the folder for `write_yolo`. At the end its files join those of the other videos."""
    parent = next(place for place in (folder, *folder.absolute().parents) if place.exists())
    with tempfile.TemporaryDirectory(dir=parent, prefix=".part-") as name:
        yield Path(name)
        _add_yolo(Path(name), folder.absolute(), job)


def _add_yolo(part: Path, folder: Path, job: Job) -> None:
    old, entry = read_merged(folder), _entry(job, folder)
    own = entry | {"stems": sorted(file.stem for file in part.glob("labels/*/*"))}
    entry["stems"] = [_prefix(job) + stem for stem in own["stems"]]
    entries, mine = old.entries | {entry["name"]: entry}, [*dict.fromkeys(job.class_names)]
    taken = (stem for other in entries.values() if other is not entry for stem in other["stems"])
    _refuse_taken(folder, entry["stems"], taken)
    manifest = manifest_of(part, entry["name"])
    Manifest(_digests_of_files(part, own, mine)).write(manifest)
    earlier = old.entries.get(entry["name"])
    gone = {file for kind in YOLO_FILES if earlier for file in _yolo_files(folder, earlier, kind)}
    # All is written before the first file is moved, so a full disk changes nothing.
    classes, moves = _renumber_others(old, _classes_of(entries), gone, part)
    for kind, ending in YOLO_FILES.items():
        files = _yolo_files(part, own, kind)
        for file in files if ending == ".txt" else ():
            file.write_text(_renumbered(file, map(classes.index, mine)))
        moves |= dict(zip(files, _yolo_files(folder, entry, kind), strict=True))
    ours = {*SUBSETS.values(), "names", "made_by"}
    more = {key: value for key, value in _described(folder).items() if key not in ours}
    splits = {one["split"] for one in entries.values()}
    describe_yolo(part / "data.yaml", splits, classes, {"made_by": _models_of(entries)} | more)
    (part / VIDEO_LIST).write_text(json.dumps({"classes": classes, "videos": [*entries.values()]}))
    moves |= {part / name: folder / name for name in ("data.yaml", VIDEO_LIST, manifest.name)}
    if not old.entries and exists(folder / INSIDE):  # the labels of one clip
        gone.add(folder / INSIDE)
        for kind in YOLO_FILES:
            shutil.rmtree(folder / kind, ignore_errors=True)
    # Ultralytics knows its cache by the files' sizes alone.
    for file in (*gone, *folder.glob("labels/*.cache")):
        file.unlink(missing_ok=True)
    for file, target in moves.items():
        target.parent.mkdir(parents=True, exist_ok=True)
        os.replace(file, target)


def _renumber_others(
    old: MergedLabels, used: list[str], gone: set[Path], part: Path
) -> tuple[list[str], dict[Path, Path]]:
    """Drop the classes that no label has any more, and write the labels whose numbers change.

    Returns:
        The classes, and each new file in `part` -> the file that it replaces.
    """
    if {*old.classes} <= {*used}:
        return _in_order(old.classes, used), {}
    paths = (path for kind in ("labels", "tracks") for path in paths_below(old.path / kind))
    files = {path for path in paths if path.suffix == ".txt"}
    numbers = {int(n) for file in files - gone for n in CLASS.findall(_text(file))}
    classes = _in_order(old.classes, used + [c for n, c in enumerate(old.classes) if n in numbers])
    new = [classes.index(name) if name in classes else None for name in old.classes]
    moves = {part / f"{n}.txt": file for n, file in enumerate(files - gone)}
    for copy, file in moves.items():
        copy.write_text(_renumbered(file, new))
    return classes, moves


def _yolo_files(folder: Path, entry: Row, kind: str) -> list[Path]:
    place = folder / kind / SUBSETS[entry["split"]]
    return [place / f"{Path(stem).name}{YOLO_FILES[kind]}" for stem in entry["stems"]]


def _renumbered(file: Path, classes: Iterable[Any]) -> str:
    """Return a file of YOLO labels, with each class's number replaced by that item of `classes`."""
    new = {str(number): str(value) for number, value in enumerate(classes)}
    return CLASS.sub(lambda found: new.get(found[0], found[0]), _text(file))


def _text(file: Path) -> str:
    return read_limited(file, MAX_TEXT_BYTES).decode(errors="replace").replace("\r\n", "\n")


def _described(folder: Path) -> Row:
    """Return a YOLO folder's data.yaml; nothing if it has none, or one that is no mapping."""
    if not exists(file := folder / "data.yaml"):
        return {}
    try:
        return dict(read_yaml(file))
    except MALFORMED:
        return {}


ENTRIES = {"--coco": coco_entry, "--yolo": yolo_entry}
"""The options that can merge several videos' labels."""
