"""Add a clip and its predicted masks to a folder of own data (docs/reference/own_data.md)."""

import json
import os
import tempfile
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from itertools import count
from pathlib import Path
from typing import Any

from pycocotools import mask as coco_mask

from losh.core.media.decoding import NOTHING, natural
from losh.core.media.images import VOID
from losh.core.media.masks import Rle, checked_code
from losh.core.media.pictures import PICTURES
from losh.core.runtime.files import atomic_write, copy_file, exists, is_file, paths_below
from losh.core.runtime.hashes import content_digest
from losh.core.runtime.manifests import Manifest, digests_of, manifest_of, read_manifest, why_kept
from losh.core.runtime.spreadsheets import write_table
from losh.core.tables import SAVE_AGAIN, Table, read_typed_table, tidy
from losh.data.datasets.folder import ALL, MASKS, VIDEOS, object_name, read_runs
from losh.data.download.check_folder import (
    MADE_BY,
    OPTIONAL,
    RECORDING,
    REQUIRED,
    TABLE,
    members_of,
)
from losh.data.download.folder_media import inspect, label_files, visible
from losh.errors import UserError
from losh.video_tool.predict.clips import Clip, spans
from losh.video_tool.predict.job import Job, Write
from losh.video_tool.predict.masked import MaskedFrame
from losh.video_tool.predict.outputs import FORCE, OutputPaths

COLUMNS = ("video", "expression", "object", "split", MADE_BY)
Row = dict[str, str]
"""A row of the table, by its columns."""
_Frames = dict[str, dict[str, Rle]]
"""Frame -> object -> mask."""


def name_of(video: Path) -> str:
    """Return a video's name in a dataset: its folder's, or its file's without the suffix."""
    video = Path(os.path.abspath(video))
    return video.name if video.is_dir() else video.stem


def masks_of(folder: Path, video: Path) -> Path:
    """Return the file of a video's masks in a dataset."""
    return folder / MASKS / f"{name_of(video)}.json"


def check_entry(files: OutputPaths, video: Path, sentences: Sequence[str], clip: Clip) -> None:
    """Refuse a video that training cannot read, or that would spoil what the dataset has.

    Raises:
        UserError: names the file and the reason.
    """
    folder, name, video = files.dataset, name_of(video), Path(os.path.abspath(video))
    assert folder is not None
    if name.startswith("."):
        raise UserError(f"{video} is hidden, and a dataset ignores such files", "Rename it")
    if name != name.encode(errors="replace").decode():
        raise UserError(f"the name {name!a} is not UTF-8, as a dataset's table is", "Rename it")
    earlier = _rows_of(_read_table(folder), video)[1]
    masks = masks_of(folder, video)
    for drawn in (folder / MASKS / name, *label_files(folder, name)):
        if is_file(drawn) or visible(drawn):
            raise UserError(f"{drawn} holds masks of this video", "Move them away")
    known, asked = _meant(earlier), {*map(tidy, sentences)}
    if exists(masks) and (asked & known.keys() or not known):  # else the masks are only added to
        files.check_replaceable("--dataset", masks)
        if (edited := asked & _edited_rows(masks, earlier)) and not files.overwrite:
            raise UserError(f'the object of "{min(edited)}" in {folder / TABLE} was edited', FORCE)
    for other in visible(folder / VIDEOS):
        if name_of(other) != name or other.samefile(video):
            continue
        if other.name != video.name or content_digest(other) != content_digest(video):
            raise UserError(f"{other} is another video of the same name", "Rename one of them")
    inspected, faults = inspect(video.parent, (".none", video.name))
    if faults:
        raise UserError(faults[0].text(str(video.parent)), "Training cannot read it")
    if sum(file.suffix.lower() in PICTURES for file in visible(video)) > len(inspected.frames):
        raise UserError(
            f"{video} has frames that are neither JPEG nor PNG, nor all TIFF", "Convert them"
        )
    searched = {clip.frame_name(t) or str(t) for t in clip.numbers()}
    is_kept = exists(masks) and (clip.is_part or known.keys() - asked)
    stored = _read_frames(masks, video).keys() if is_kept else set[str]()
    # A frame of the masks that lacks a sentence's object says that the object is not there.
    for texts, frames, advice in (
        (known.keys() - asked, searched - stored, f"Give it too, or delete its row in {TABLE}"),
        (
            asked - known.keys(),
            stored - searched,
            "Mask these frames too: widen --start and --end",
        ),
    ):
        if texts and frames:
            is_numbered = all(map(str.isdecimal, frames))
            where = spans(sorted(map(int, frames))) if is_numbered else f"such as {min(frames)}"
            what = f'{folder} would say that "{min(texts)}" is absent from frames {where} of {name}'
            raise UserError(f"{what}, which were not searched for it", advice)


def _meant(rows: list[Row]) -> dict[str, str]:
    """Return each sentence's cell `object`."""
    return {tidy(row["expression"]): tidy(row.get("object", "")) for row in rows}


def _edited_rows(masks: Path, rows: list[Row]) -> set[str]:
    """Return the sentences that mean other objects than the manifest of the masks says."""
    written = read_manifest(masks).objects
    return {text for text, cell in _meant(rows).items() if written.get(text, cell) != cell}


def _read_frames(masks: Path, video: Path) -> _Frames:
    """Return a copy of a video's stored masks, by the keys that `write_runs` gives."""
    is_numbered = video.is_file()
    return {
        str(int(key)) if is_numbered and key.isdecimal() else key: dict(codes)
        for key, codes in read_runs(masks).items()
    }


@contextmanager
def write_runs(path: Path, job: Job) -> Iterator[Write]:
    """Write a dataset's masks/NAME.json, in which the objects are numbered as the tracks."""

    def write(t: int, masked: MaskedFrame) -> None:
        codes = {}
        for one in masked.boxed:
            codes[object_name(one.track)] = one.patch.encode(masked.masks.shape[1:])
            job.tracks.setdefault(one.sentence, set()).add(one.track)
        key = json.dumps(masked.frame.name or str(t))
        file.write(f"{',' if file.tell() else '{'}\n {key}: {json.dumps(codes)}".encode())

    with path.open("wb") as file:
        yield write
        file.write(b"\n}\n")


@contextmanager
def dataset_entry(folder: Path, job: Job) -> Iterator[Path]:
    """Yield the file for `write_runs`. At the end it appears, with the video and its rows.

    Only the masks of the job's frames and sentences are replaced. Other rows, and columns that
    the user added, stay.
    """
    assert job.source is not None
    video, masks = Path(os.path.abspath(job.source)), masks_of(folder, job.source)
    with ExitStack() as stack:
        for place in (folder, folder / VIDEOS, folder / MASKS):
            if not exists(place):
                place.mkdir(parents=True)
                stack.callback(_remove_if_empty, place)
        table, manifest, part = (
            stack.enter_context(atomic_write(path))
            for path in (folder / TABLE, manifest_of(masks), masks)
        )
        yield part
        old = _read_table(folder)
        others, earlier = _rows_of(old, video)
        has_others = _meant(earlier).keys() - {*map(tidy, job.sentences)}
        is_added = exists(masks) and (job.clip.is_part or has_others)
        rows = _add_part(part, masks, earlier, job) if is_added else _new_rows(part, earlier, job)
        # What a person changed in the other frames and sentences stays protected.
        has_edits = is_added and (why_kept(masks) or _edited_rows(masks, earlier))
        Manifest({".": "edited"} if has_edits else digests_of(part), _meant(rows)).write(manifest)
        split = job.split or next((row.get("split") for row in earlier), "") or "train"
        recording = next((row[RECORDING] for row in earlier if tidy(row.get(RECORDING, ""))), "")
        of_video = {"video": name_of(video), "split": split, RECORDING: recording}
        rows = [row | of_video for row in rows]
        added = [column for column in COLUMNS if column not in old.columns]
        cells = [[row.get(key, "") for key in (*old.columns, *added)] for row in rows]
        kept = [[*row, *[""] * len(added)] for row in others]
        write_table(table, [*kept, *cells], [*old.header, *added], old.separator)
        _copy(video, folder / VIDEOS / video.name)


def _remove_if_empty(folder: Path) -> None:
    with suppress(OSError):
        folder.rmdir()


def _read_table(folder: Path) -> Table:
    """Return a dataset's table; an empty one if it has none yet."""
    if not exists(folder / TABLE):
        return Table()
    table = read_typed_table(folder / TABLE, ("video", "expression"), (*REQUIRED, *OPTIONAL))
    if table.is_guessed:
        raise UserError(f"{folder / TABLE} is not UTF-8, and would be rewritten; {SAVE_AGAIN}")
    for line, what in table.faults[:1]:
        raise UserError(f"{folder / TABLE}:{line}: {what}")
    return table


def _rows_of(table: Table, video: Path) -> tuple[list[list[str]], list[Row]]:
    """Return the cells of other videos' rows, and a video's own rows."""
    others, own = [], []
    for cells in table.rows.values():
        row = dict(zip(table.columns, cells, strict=True))
        if tidy(row["video"]) in (tidy(name_of(video)), tidy(video.name)):
            own.append(row)
        else:
            others.append(cells)
    return others, own


def _objects_of(job: Job, place: int) -> list[str]:
    return [*map(object_name, sorted(job.tracks.get(place, ())))]


def _write_frames(path: Path, frames: _Frames) -> None:
    lines = (f" {json.dumps(k)}: {json.dumps(frames[k])}" for k in sorted(frames, key=natural))
    path.write_text("{\n" + ",\n".join(lines) + "\n}\n")


def _new_rows(part: Path, earlier: list[Row], job: Job) -> list[Row]:
    """Return the rows of the job's sentences, with the other cells that they had."""
    known, rows = {tidy(row["expression"]): row for row in earlier}, {}
    has_plural = any(len(some) > 1 for some in job.tracks.values())
    same = _drop_duplicates(part) if has_plural and len(job.tracks) > 1 else {}
    for place, sentence in enumerate(job.sentences):
        names = dict.fromkeys(same.get(name, name) for name in _objects_of(job, place))
        row = {"expression": sentence, "object": "+".join(names) or NOTHING, MADE_BY: job.made_by}
        rows[row["object"], sentence] = known.get(tidy(sentence), {}) | row
    return [*rows.values()]


def _drop_duplicates(part: Path) -> dict[str, str]:
    """Keep once an object that two sentences mean; return each name -> the one that stays."""
    frames, masks = json.loads(part.read_bytes()), defaultdict(list)
    for key, codes in frames.items():
        for name, code in codes.items():
            masks[name].append((key, str(code["counts"])))
    first: dict[tuple[Any, ...], str] = {}
    same = {name: first.setdefault(tuple(some), name) for name, some in masks.items()}
    kept = {key: {n: c for n, c in codes.items() if same[n] == n} for key, codes in frames.items()}
    _write_frames(part, kept)
    return same


def _add_part(part: Path, whole: Path, earlier: list[Row], job: Job) -> list[Row]:
    """Add a video's earlier masks to the file of the job's, and return all rows of the video.

    A sentence keeps the objects that it has in the table, whatever its place in the command.
    """
    assert job.source is not None
    new = json.loads(part.read_bytes())
    frames = {key: dict[str, Any]() for key in new} | _read_frames(whole, job.source)
    objects = sorted({n for codes in frames.values() for n in codes} - {str(VOID)}, key=natural)
    rows = [(row, members_of(tidy(row.get("object", "")) or ALL, objects)) for row in earlier]
    free = (name for name in map(object_name, count(1)) if name not in objects)
    asked = {tidy(sentence): (n, sentence) for n, sentence in enumerate(job.sentences)}
    known = {tidy(row["expression"]) for row in earlier}
    rows += [({"expression": text}, []) for key, (_, text) in asked.items() if key not in known]
    for row, members in rows:
        if (text := tidy(row["expression"])) not in asked:
            continue
        tracks = _objects_of(job, asked[text][0])
        is_one = len(members) == 1 and len(tracks) <= 1
        others = {
            name
            for _, some in rows
            if some is not members and not (is_one and some == members)
            for name in some
        }
        members[:] = [name for name in members if name in objects]
        for place, name in enumerate(members):
            if name in others:  # which other sentences keep as it is
                members[place] = next(free)
                for codes in (codes for codes in frames.values() if name in codes):
                    codes[members[place]] = codes[name]
        names = _continued(frames, members, new, tracks)
        names |= {track: next(free) for track in tracks if track not in names}
        row[MADE_BY] = job.made_by
        for key, codes in new.items():
            for name in members:
                frames[key].pop(name, None)
            frames[key] |= {name: codes[track] for track, name in names.items() if track in codes}
        shown = {name for codes in frames.values() for name in codes}
        members[:] = [name for name in dict.fromkeys([*members, *names.values()]) if name in shown]
    _write_frames(part, frames)
    same = _drop_duplicates(part) if any(len(members) > 1 for _, members in rows) else {}
    return [
        row | {"object": "+".join(dict.fromkeys(same.get(n, n) for n in members)) or NOTHING}
        for row, members in rows
    ]


def _continued(old: _Frames, objects: list[str], new: _Frames, tracks: list[str]) -> dict[str, str]:
    """Return a part's track -> the earlier object that it overlaps, in the nearest frame."""
    if len(objects) * len(tracks) <= 1:
        return dict(zip(tracks, objects, strict=False))
    from scipy.optimize import linear_sum_assignment  # slow to import

    objects = [name for name in objects if any(name in codes for codes in old.values())]
    if not objects:
        return {}
    order = {key: t for t, key in enumerate(sorted(old, key=natural))}
    begin = min(order[key] for key in new) - 1 if order[min(new, key=natural)] else len(new)
    nearest = sorted(order, key=lambda key: abs(order[key] - begin))
    before, after = (
        [checked_code(next(some[k][n] for k in nearest if n in some.get(k, ()))) for n in names]
        for some, names in ((old, objects), (new, tracks))
    )
    overlaps = coco_mask.iou(after, before, [0] * len(before))
    pairs = zip(*linear_sum_assignment(overlaps, maximize=True), strict=True)
    return {tracks[i]: objects[j] for i, j in pairs if overlaps[i, j] > 0}


def _copy(video: Path, target: Path) -> None:
    """Put a video file, or a folder of frames, into the dataset unless it is there."""
    if exists(target):
        return
    if video.is_file():
        copy_file(video, target)
        return
    with tempfile.TemporaryDirectory(dir=target.parent, prefix=".part-") as part:
        copy = Path(part, "frames")
        for file in filter(is_file, paths_below(video)):  # copytree would copy folders' modes
            copy_file(file, copy / file.relative_to(video))
        copy.rename(target)
