"""Sort an export's frames into videos: which belong together, their order, files and split."""

import os
import re
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from itertools import groupby
from pathlib import Path, PurePosixPath

from losh.core.media.decoding import in_frame_order
from losh.core.media.pictures import PICTURES
from losh.core.tables import tidy
from losh.data.download.check_folder import SPLIT_RULE, splits_of
from losh.errors import UserError, reason
from losh.video_tool.exports.export import Export, Frame, split_in
from losh.video_tool.exports.files import MOVIES, NUMBERED, UPLOAD, Files, informative, stem_of

ROBOFLOW = re.compile(r"(_(jpe?g|png|bmp|webp))?\.rf\.[0-9a-z]+$", re.IGNORECASE)
"""What Roboflow puts after a file's name."""
COUNTER = re.compile(r"((?<!\d)(\d\d[-_:.]){2}\d\d([-_.]\d+)?|\d+(\.\d+)?)\D*$")
"""The end of a frame's name: a time of day, or a number."""
MOMENT = re.compile(r"(?<![a-z])(t|time|frame)[-_]?\d+", re.IGNORECASE)
"""A counter that may stand anywhere in a name, as in t003_ch1."""
FILLER = re.compile(r"([_.](mp4|mov|avi|mkv|webm))?([-_. ]+frame)?[-_. (#]*$", re.IGNORECASE)
"""Between a video's name and the counter."""
UPLOAD_FOLDER = re.compile(r"(^|/)upload(/\d+)?$")
COPY = re.compile(r"(.*\d)_[1-9]\d?")
"""CVAT's name of an image whose own an earlier task of the project has."""


@dataclass
class Video:
    """The frames of one video."""

    frames: dict[str, Frame]
    """In order, by the frame's name in the new folder."""
    names: list[str]
    """What it may be called, the best first."""
    split: str = "train"
    suffix: str = ""
    """Of its video file; empty for a folder of frames."""
    file: Path | None = None
    stills: dict[str, Path] = field(default_factory=dict)
    """The files of `frames` that were found."""
    counts_on: bool = False
    """Whether its frames' numbers go on from another video's."""
    is_still: bool = False
    """Whether it is a picture that stands alone."""


def sort_into_videos(
    export: Export, stills: bool | None = None, one_task: bool = False
) -> dict[str, Video]:
    """Return an export's videos by name; what is guessed goes into its notes.

    Args:
        stills: whether each picture is a video of its own; None: they are frames if they look so.
        one_task: no file of the export is of a whole CVAT project.

    Raises:
        UserError: frames cannot be told apart, or may be of several videos.
    """
    frames = _listed_once(export)
    stems = _original_stems(frames)
    groups = _groups(export, [one for one in frames if one.in_video_file or not stills], stems)
    videos = [Video(_in_order(export, group, stems), names) for names, group in groups]
    videos = [part for video in videos for part in _parted(export, video, stems)]
    videos += [_still(one, stems) for one in frames if stills and not one.in_video_file]
    files = Files(export.root, export.mask_files)
    for video in videos:
        _find_media(export, video, files)
    if not all(video.file or len(video.stills) == len(video.frames) for video in videos):
        for error in files.closed:
            if not informative([Path(error.filename).name]):  # such as images/
                raise error
            export.notes.append(f"{error.filename} was not searched ({reason(error)})")
    _refuse_shared_files(export, videos)
    named = _named(videos)
    if stills is None:
        _refuse_uncounted(videos, stems)
    if not (stills or one_task or all(frame.made_by for frame in frames)):  # ours name each video
        _refuse_joined(named, stems)
    if len({_split_of(frame) for frame in frames}) > 1 or any(frame.split for frame in frames):
        for name, video in named.items():
            splits = Counter(map(_split_of, video.frames.values()))
            video.split = "train" if "train" in splits else splits.most_common(1)[0][0]
            if len(splits) > 1:
                what = f"{name} has frames in {' and '.join(sorted(splits))}"
                export.notes.append(f"{what}; a video has one split, so all are in {video.split}")
    elif export.is_of_classes or all(video.is_still for video in videos):
        used = [
            n for n, v in named.items() if any(f.shapes or f.complete for f in v.frames.values())
        ]
        for name, split in splits_of(used).items():
            named[name].split = split
        if any(video.split != "train" for video in videos):
            export.notes.append(f"the export has no splits: {SPLIT_RULE}")
    return named


def _listed_once(export: Export) -> list[Frame]:
    """Keep a frame's last entry with shapes: Label Studio lists it once per annotation."""
    kept: dict[tuple[str, str, str, int | None], Frame] = {}
    for frame in export.frames:
        key = frame.subset, frame.video_id, frame.file, frame.number
        if key in kept and kept[key].shapes and frame.shapes:
            export.left_out["further annotation of a frame"] += 1
        if frame.shapes or key not in kept:
            kept[key] = frame
    return list(kept.values())


def _original_stems(frames: list[Frame]) -> dict[str, str]:
    """Return each file's name as it was before a tool made it unique, without suffix."""
    stems = {frame.file: ROBOFLOW.sub("", stem_of(frame.path)) for frame in frames}
    prefixes = [match[0] for stem in stems.values() if (match := UPLOAD.match(stem))]
    # A date or a counter has no letter, and a video's id is shared by its frames.
    random = len({*prefixes}) > 0.9 * len(prefixes) and re.search("[a-f]", "".join(prefixes))
    for frame in {frame.file: frame for frame in frames}.values():
        if random or (not _folder(frame).parts and frame.path.parent.parts):
            stems[frame.file] = UPLOAD.sub("", stems[frame.file])
    return stems


def _folder(frame: Frame) -> PurePosixPath:
    """Return a frame's folder, unless it is the one in which Label Studio keeps uploads."""
    folder = frame.path.parent
    return PurePosixPath() if UPLOAD_FOLDER.search(str(folder)) else folder


def _title(stem: str) -> str:
    """Return what stands before the counter of a frame's name; nothing if it has none."""
    return FILLER.sub("", stem[: match.start()]) if (match := COUNTER.search(stem)) else ""


def _groups(
    export: Export, frames: list[Frame], stems: dict[str, str]
) -> list[tuple[list[str], list[Frame]]]:
    """Return each video's possible names and frames: by its id, else by folder and file names."""
    declared, folders = defaultdict(list), defaultdict(list)
    for frame in frames:
        if frame.video_id or frame.in_video_file:
            declared[frame.subset, frame.video_id].append(frame)
        else:
            folders[_folder(frame)].append(frame)

    groups = []
    for group in declared.values():
        first = group[0]
        name = stem_of(first.origin) or export.root.name
        groups.append(([name, _title(stems[first.file]), *_longer_names(name, first)], group))
    for folder, listed in folders.items():
        titled = defaultdict(list)
        for frame in listed:
            titled[_title(stems[frame.file])].append(frame)
        from_roboflow = bool(ROBOFLOW.search(stem_of(listed[0].path)))
        if len(titled) > 1 and 2 * sum(len(group) == 1 for group in titled.values()) > len(listed):
            titled = defaultdict(list, {"": listed})
        elif len(titled) > 1:
            export.notes.append(f"{len(titled)} videos are told apart by the names of their frames")
        for text, group in titled.items():
            name = (text if len(titled) > 1 or from_roboflow else "") or folder.name
            name = name or export.root.name
            # Tools deal one video's frames out to the splits; but two videos may both count from 0.
            distinct = len({stems[frame.file] for frame in group}) == len(group)
            whole = distinct and (from_roboflow or informative([text, folder.name]))
            parts = defaultdict(list)
            for frame in group:
                parts["" if whole else frame.subset].append(frame)
            groups += [([name, *_longer_names(name, part[0])], part) for part in parts.values()]
    return groups


def _longer_names(name: str, frame: Frame) -> list[str]:
    """Return names for a video whose own is taken."""
    places = *frame.path.parts[-3:-1], *reversed(frame.subset.split("/")), frame.video_id
    return [f"{name}_{place}" for place in places if place]


def _in_order(export: Export, frames: list[Frame], stems: dict[str, str]) -> dict[str, Frame]:
    """Return a video's frames by names that sort in the order of time."""
    paths = in_frame_order(Path(f"{stems[frame.file]}.png") for frame in frames)
    places = {path.name: place for place, path in enumerate(paths)}
    frames = sorted(frames, key=lambda frame: places[f"{stems[frame.file]}.png"])
    names = [stems[frame.file].lstrip(".") or "frame" for frame in frames]
    numbers = [frame.number for frame in frames if frame.number is not None]
    ((name, count),) = Counter(names).most_common(1)
    if len({*numbers}) == len(frames) and (numbers != sorted(numbers) or count > 1):
        timed = sorted(zip(numbers, names, frames, strict=True))
        return {f"{number:06d}_{name}": frame for number, name, frame in timed}
    if count > 1:
        advice = "Export each video by itself, or begin its frames' names with its own"
        if ROBOFLOW.search(stem_of(frames[0].path)):
            advice = "If they are augmented copies, export a version without augmentation"
        raise UserError(f"{export.source} has {count} frames named {name}", advice)
    return dict(zip(names, frames, strict=True))


def _has_no_end(video: Video) -> bool:
    """Whether CVAT numbered its frames: in a project it counts on from video to video."""
    return len(video.frames) > 1 and all(
        NUMBERED.fullmatch(stem_of(frame.path)) and not (frame.video_id or frame.in_video_file)
        for frame in video.frames.values()
    )


def _still(frame: Frame, stems: dict[str, str]) -> Video:
    name = stems[frame.file].lstrip(".") or "frame"
    return Video({name: frame}, [name, *_longer_names(name, frame)], is_still=True)


def _parted(export: Export, video: Video, stems: dict[str, str]) -> list[Video]:
    """Part frames of different sizes: where CVAT numbered them into videos, else into stills."""
    if _has_no_end(video):
        parts = [dict(run) for _, run in groupby(video.frames.items(), lambda item: item[1].size)]
        if len(parts) == 1:
            return [video]
        export.notes.append(f"{len(parts)} videos are told apart by the sizes of their frames")
        return [Video(part, [*video.names], counts_on=n > 0) for n, part in enumerate(parts)]
    frames = [*video.frames.values()]
    sizes = (one.shapes[0].code["size"] if one.shapes else one.size for one in frames)
    known = {(*map(float, size),) for size in sizes if size and all(size)}
    if len(known) < 2 or frames[0].in_video_file:
        return [video]
    export.notes.append(
        f"{frames[0].file} and the pictures beside it differ in size, so each stands alone, as "
        "with --stills"
    )
    return [_still(frame, stems) for frame in frames]


def _refuse_uncounted(videos: list[Video], stems: dict[str, str]) -> None:
    """Raise a UserError if only the alphabet would join pictures and give them an order."""
    for video in videos:
        frames = [*video.frames.values()]
        if len(frames) < 2 or frames[0].video_id or all(one.number is not None for one in frames):
            continue
        names = [stems[frame.file] for frame in frames]
        if len({MOMENT.sub("", name) for name in names}) == 1:
            continue
        # A title without letters, such as a date, counts too.
        titles = {title for title in map(_title, names) if any(map(str.isalpha, title))}
        if len(titles) > 1 or 2 * sum(bool(COUNTER.search(name)) for name in names) <= len(names):
            raise UserError(
                f"the names of {frames[0].file} and the images beside it have no common counter",
                "Add --stills if they are unrelated, or --videos if they are one video's frames in "
                "the order of their names",
            )


def _refuse_joined(videos: dict[str, Video], stems: dict[str, str]) -> None:
    """Raise a UserError for what may be a CVAT project, whose export marks no video's end."""
    # The check of a folder refuses masks past the end of a video file.
    whys = [
        f"{name} may be several videos: the export does not say where one ends"
        for name, video in videos.items()
        if _has_no_end(video) and not video.file
    ]
    known = {(PurePosixPath(file).parent, stem) for file, stem in stems.items()}
    for file, stem in stems.items():
        if (copy := COPY.fullmatch(stem)) and (PurePosixPath(file).parent, copy[1]) in known:
            whys.append(f"{file} looks like CVAT's name for a second {copy[1]}, of another video")
    if whys:
        raise UserError(
            whys[0],
            'Export a CVAT project as "CVAT for video 1.1", or task by task. If this is no '
            "project's export, add --one-task",
        )


def _find_media(export: Export, video: Video, files: Files) -> None:
    """Find a video's file if the export names it, else its frames, else the only video there is."""
    frames = list(video.frames.values())
    first = frames[0]
    if first.in_video_file and first.video:
        video.file = first.image or files.find(
            first.origin, first.subset, (*MOVIES, first.origin.suffix.lower())
        )
    if not video.file:
        for name, frame in video.frames.items():
            path = _folder(frame) / frame.path.name
            if (
                file := frame.image
                or _named_still(frame, files)
                or files.find(path, f"{frame.subset}_{frame.video}", PICTURES)
            ):
                video.stills[name] = file
    numbers = [_number_in_file(frame) for frame in frames]
    if video.stills or None in numbers or video.counts_on or video.is_still:
        return
    is_named = first.origin.suffix.lower() in MOVIES
    if not video.file and not is_named and (file := files.only_video(first.subset)):
        video.file = file
        video.names.insert(0, file.stem)
        export.notes.append(
            f"the export names no video; {file.name} is taken, counting from frame 0"
        )
    if video.file or first.in_video_file:
        video.suffix = (video.file or first.origin).suffix if video.file or is_named else ".mp4"
        video.frames = dict(zip(map(str, numbers), frames, strict=True))


def _named_still(frame: Frame, files: Files) -> Path | None:
    """Return a frame's image where its video is the path of that image, or of its folder."""
    place = files.root / PurePosixPath(frame.subset).parent / frame.origin
    file = place if place.name == frame.path.name else place / frame.path.name
    return (
        file if frame.video and file.suffix.lower() in PICTURES and os.path.isfile(file) else None
    )


def _number_in_file(frame: Frame) -> int | None:
    if frame.in_video_file:
        return frame.number
    return int(match[1]) if (match := NUMBERED.fullmatch(stem_of(frame.path))) else None


def _refuse_shared_files(export: Export, videos: list[Video]) -> None:
    """Raise a UserError if one file was found for two different frames."""
    owners: dict[tuple[Path, str], Frame] = {}
    for video in videos:
        for name, frame in video.frames.items():
            # Two tasks may be about the same video, if both name it.
            file = video.stills.get(name) or (None if frame.video else video.file)
            if not file:
                continue
            other = owners.setdefault((file, name if video.file else ""), frame)
            if other is not frame:
                both = " and ".join(f"{one.file} of {one.subset}" for one in (other, frame))
                raise UserError(
                    f"{export.source}: {file.name} fits both {both}",
                    "Name one exported file, and keep the frames in the folders that it lists",
                )


def _named(videos: list[Video]) -> dict[str, Video]:
    """Give each video the first of its names that no other may have."""
    options = [
        [safe for name in video.names if (safe := re.sub(r"[/\\:]", "_", tidy(name)).strip(". "))]
        for video in videos
    ]
    counts = Counter(name for names in options for name in {*map(str.lower, names)})
    named = {}
    for number, (video, names) in enumerate(zip(videos, options, strict=True), start=1):
        spare = f"{[*names, 'video'][0]}_{number}"
        while spare.lower() in counts:
            spare += "_"
        named[next((name for name in names if counts[name.lower()] == 1), spare)] = video
    return named


def _split_of(frame: Frame) -> str:
    return split_in(frame.split or frame.subset) or "train"
