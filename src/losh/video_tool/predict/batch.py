"""`losh predict` for many videos: one model, no work done twice, no stop at a broken video."""

import difflib
import shlex
import sys
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from losh.core.media.pictures import frame_count, is_raw
from losh.core.runtime.files import is_dir
from losh.core.tables import read_typed_table, tidy
from losh.data.download.check_folder import SPLIT_NAMES, SPLITS
from losh.data.download.folder_media import visible
from losh.errors import UserError, failure_line
from losh.video_tool.exports.files import MOVIES
from losh.video_tool.predict.clips import is_image
from losh.video_tool.predict.dataset import name_of
from losh.video_tool.predict.marks import is_marked
from losh.video_tool.predict.merged_labels import ENTRIES, read_merged
from losh.video_tool.predict.objects import join_tracks
from losh.video_tool.predict.outputs import KINDS, OutputPaths
from losh.video_tool.predict.predict import Request, Session
from losh.video_tool.predict.ranges import Range
from losh.video_tool.predict.receipts import Receipts
from losh.video_tool.predict.writers import Unwritable

NAME = "{video}"
"""In an output's path: the video's name."""
PER_SENTENCE = ("short", "class")
"""Optional columns of a table."""
VIDEO_ENDINGS = (*MOVIES, ".gif", ".flv", ".3gp", ".ogv", ".m2ts", ".mxf", ".y4m")


def videos_in(folder: Path, stills: bool = False) -> list[Path]:
    """Return a folder's video files and folders of images, but for earlier outputs.

    A folder with more images than video files is itself a clip, and has none; but with
    `stills` each image is a video.
    """
    paths = visible(folder)
    files = {path for path in paths if (stills and is_image(path)) or _is_video(path)}
    files = {path for path in files if not is_marked(path)}
    if stills:
        return [path for path in paths if path in files]
    if sum(map(is_image, {*paths} - files)) > len(files):
        return []
    return [p for p in paths if p in files or _is_folder_of_frames(p)]


def _is_folder_of_frames(path: Path) -> bool:
    with suppress(PermissionError):
        return any(is_image(file) and not is_marked(file) for file in visible(path))
    return True  # it fails as a video does, and the others are masked


def _is_video(path: Path) -> bool:
    with suppress(UserError):  # reading it says what is wrong
        return path.suffix.lower() in VIDEO_ENDINGS or (is_image(path) and frame_count(path) > 1)
    return False


def is_still(path: Path) -> bool:
    """Whether a path is a picture of one frame."""
    return is_image(path) and not _is_video(path)


def predict_folder(session: Session, request: Request, table: Path | None, stills: bool) -> bool:
    """Mask each video of the folder `request.path`, and print what happens; False if one fails.

    Args:
        table: has the sentences of each video; None: all get those of `request`.
        stills: each picture is a video.

    Raises:
        UserError: the table or an option is wrong, or the disk takes no more.
    """
    if request.is_corrected:
        raise UserError("candidates and corrections are for one clip", "Name one video")
    if (joined := request.files.tracks) and NAME not in str(joined):
        request.files.only(["--tracks"]).check(request.path)
        # Each video's rows wait in a hidden folder, so that a later run can skip the video.
        own = joined.with_name(f".{joined.name}.videos") / f"{NAME}.csv"
        request = replace(request, files=replace(request.files, tracks=own))
    paths = request.files.requested()
    shared = tuple(
        option for option in ENTRIES if option in paths and NAME not in str(paths[option])
    )
    request = replace(request, files=replace(request.files, shared=shared))
    for_video(request.files, NAME).check_names()
    if shared:
        request.files.only(shared).check(request.path)
    Range.parse(request.start, request.end)
    wanted: list[tuple[str, Request | UserError]]
    if table is None:
        wanted = [
            (path.name, replace(request, path=path)) for path in videos_in(request.path, stills)
        ]
        if stills and not wanted:
            what = f"--stills is for a folder of pictures, and {request.path} holds none"
            raise UserError(what, "Name the folder that has them, or leave --stills out")
    else:
        wanted = list(_requests_of(table, request))
    session.check_wording(request.sentences)
    names, receipts = dict[str, str](), Receipts(session)
    done, failed, masked = [], [], 0
    for number, (label, one) in enumerate(wanted, 1):
        try:
            if isinstance(one, UserError):
                raise one
            name = name_of(one.path)
            if (other := names.setdefault(name.casefold(), label)) != label:
                raise UserError(f"its outputs would have the names of {other}'s", "Rename it")
            rate = one.rate if one.path.is_dir() or is_raw(one.path) else None
            files = _flat(one.files) if stills and is_still(one.path) else one.files
            one = replace(one, files=for_video(files, name), rate=rate)
            one = replace(one, files=receipts.missing(one))
            if not one.files.requested():
                done.append(name)
                continue
            session.say(f"video {number} of {len(wanted)}: {label}")
            summary = session.predict(one)
            receipts.write(one)
        except Unwritable:
            raise
        except (UserError, OSError) as error:
            session.check_wording(request.sentences)  # which would fail for every video
            failed.append(label)
            print(f"error: {label}: {failure_line(error) or error}", file=sys.stderr)
        else:
            done.append(name)
            masked += 1
            summary.show()
    if joined and joined != request.files.tracks and done:
        join_tracks((own.with_name(f"{name}.csv") for name in done), joined)
    ours = {*map(str.casefold, done)}
    for path in (paths[option] for option in shared):
        if old := [name for name in read_merged(path).entries if name.casefold() not in ours]:
            what = f"{path} also has an earlier run's labels of {', '.join(old)}"
            print(f"note: {what}; delete it to start again", file=sys.stderr)
    print(f"videos: {masked} masked, {len(done) - masked} done before", end="")
    print(f", {len(failed)} failed: {', '.join(failed)}" if failed else "")
    if request.files.dataset and done:
        folder = shlex.quote(str(request.files.dataset))
        print(f"look at the masks: losh check-data {folder} --sheet sheet.png")
    return not failed


def _flat(files: OutputPaths) -> OutputPaths:
    """Have a picture's PNG lie in the output's folder itself, under the picture's name."""
    paths = {
        KINDS[option].field: path / f"{NAME}.png"
        for option, path in files.requested().items()
        if KINDS[option].or_folder and not path.suffix and NAME not in str(path)
    }
    return replace(files, **paths)  # type: ignore[arg-type]


def for_video(files: OutputPaths, name: str, is_alone: bool = False) -> OutputPaths:
    """Return one video's outputs: its name replaces NAME, or is a folder within a folder.

    Args:
        is_alone: whether the command has no other video, so that a file needs no NAME.
    """
    paths = {}
    for option, path in files.requested().items():
        if option in ("--dataset", *files.shared):
            continue
        if NAME not in str(path) and not KINDS[option].is_folder(path):
            if is_alone:
                continue
            example = path.with_suffix("") / f"{NAME}{path.suffix}"
            raise UserError(
                f"{option} {path} is one file for several videos",
                f"Give {shlex.join([option, str(example)])}",
            )
        pattern = path if NAME in str(path) else path / NAME
        # A dot in the last folder's name would be taken for a file's ending.
        is_unclear = KINDS[option].or_folder and not pattern.suffix
        paths[KINDS[option].field] = Path(
            str(pattern).replace(NAME, name.replace(".", "_") if is_unclear else name)
        )
    return replace(files, **paths)  # type: ignore[arg-type]


def _requests_of(path: Path, request: Request) -> Iterator[tuple[str, Request | UserError]]:
    """Yield each video of a table with its request. A name is only looked up, never a path."""
    if not is_dir(request.path):
        raise UserError(f"{request.path} is not a folder", "--table needs the folder of the videos")
    if request.sentences or request.shorts:
        raise UserError("there are both sentences and --table", "Give one of them")
    files: dict[str, list[Path]] = {}
    for file in visible(request.path):
        for key in {tidy(file.name), tidy(name_of(file))}:
            files.setdefault(key, []).append(file)
    rows: dict[Path | str, list[dict[str, str]]] = {}
    for row in _read_table(path, files):
        found = files.get(row["video"], [])
        if len(found) > 1:  # walk.srt beside walk.mp4
            found = [p for p in found if p.is_dir() or p.suffix.lower() in VIDEO_ENDINGS] or found
        rows.setdefault(found[0] if len(found) == 1 else row["video"], []).append(row)
    for video, own in rows.items():
        splits = {row["split"] for row in own} - {""}
        if isinstance(video, str) and video in files:
            names = " or ".join(file.name for file in files[video])
            yield video, UserError(f"it may mean {names}", f"Give its ending in {path}")
        elif isinstance(video, str):
            hint = "".join(f" ({name}?)" for name in difflib.get_close_matches(video, files, n=1))
            yield video, UserError(f"it is not in {request.path}{hint}", f"Correct {path}")
        elif len(splits) > 1:
            both = " and ".join(sorted(splits))
            yield video.name, UserError(f"it is in {both}", f"Give it one split in {path}")
        else:
            texts = {row["expression"]: row for row in own}
            shorts, classes = ([row.get(key, "") for row in texts.values()] for key in PER_SENTENCE)
            one = replace(request, path=video, sentences=[*texts], split="".join(splits))
            yield video.name, replace(one, shorts=shorts, classes=classes)


def _read_table(path: Path, videos: Collection[str]) -> list[dict[str, str]]:
    """Return the rows of a table of sentences, which may be a dataset's expressions.csv."""
    optional = (*PER_SENTENCE, "split")
    table = read_typed_table(path, ("video", "expression"), optional, videos=videos)
    if not table.header:
        other = read_typed_table(path, ("video", "sentence"), optional, videos=videos)
        table = other if other.header else table
    rows, faults = [], [*table.faults]
    for line, row in table.records():
        row.setdefault("expression", row.get("sentence", ""))
        split = row.get("split", "")
        row["split"] = SPLIT_NAMES.get(split.lower(), "")
        if split and not row["split"]:
            faults.append((line, f"has an unknown split {split!r}; give {', '.join(SPLITS)}"))
        if not row["video"]:
            faults.append((line, "names no video"))
        rows.append(row)
    if not (rows or faults):
        faults.append((0, "has no row after its header"))
    if faults:
        (line, what), more = min(faults), len(faults) - 1
        raise UserError(f"{path}{f':{line}' * bool(line)}: {what}{f' ({more} more)' * bool(more)}")
    return rows
