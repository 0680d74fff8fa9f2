"""Add a clip and its predicted masks to a folder of own data (docs/reference/own_data.md)."""

import json
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import count
from pathlib import Path

import numpy as np

from losh.core.media.decoding import NOTHING, natural
from losh.core.media.masks import encode_mask
from losh.core.runtime.files import atomic_write, content_digest, copy_file
from losh.core.runtime.spreadsheets import write_table
from losh.core.tables import Table, read_typed_table, tidy
from losh.data.datasets.folder import MASKS, VIDEOS, read_runs
from losh.data.datasets.formats import mask_of_code
from losh.data.download.check_folder import MADE_BY, OPTIONAL, REQUIRED, TABLE, members_of
from losh.data.download.folder_media import inspect, visible
from losh.errors import UserError
from losh.predict.clips import IMAGES, spans
from losh.predict.job import Job, Write
from losh.predict.masked import MaskedFrame
from losh.predict.outputs import OutputPaths
from losh.predict.ownership import is_own, seal_of

COLUMNS = ("video", "expression", "object", "split", MADE_BY)
Row = dict[str, str]
"""A row of the table, by its columns."""


def name_of(video: Path) -> str:
    """Return a video's name in a dataset: its folder's, or its file's without the suffix."""
    video = Path(os.path.abspath(video))
    return video.name if video.is_dir() else video.stem


def masks_of(folder: Path, video: Path) -> Path:
    """Return the file of a video's masks in a dataset."""
    return folder / MASKS / f"{name_of(video)}.json"


def check_entry(files: OutputPaths, video: Path) -> None:
    """Refuse a video that training cannot read, or whose place in the dataset is taken.

    Raises:
        UserError: names the file and the reason.
    """
    folder, name, video = files.dataset, name_of(video), Path(os.path.abspath(video))
    assert folder is not None
    if name.startswith("."):
        raise UserError(f"{video} is hidden, and a dataset ignores such files", "Rename it")
    if name != name.encode(errors="replace").decode():
        raise UserError(f"the name {name!a} is not UTF-8, as a dataset's table is", "Rename it")
    _read_table(folder)
    masks = masks_of(folder, video)
    if (folder / MASKS / name).is_dir():
        raise UserError(f"{folder / MASKS / name} holds masks of this video", "Move them away")
    if masks.exists():
        files.check_replaceable("--dataset", masks)
    for other in visible(folder / VIDEOS):
        if name_of(other) != name or other.samefile(video):
            continue
        if other.name != video.name or content_digest(other) != content_digest(video):
            raise UserError(f"{other} is another video of the same name", "Rename one of them")
    inspected, faults = inspect(video.parent, (".none", video.name))
    if faults:
        raise UserError(faults[0].text(str(video.parent)), "Training cannot read it")
    if sum(file.suffix.lower() in IMAGES for file in visible(video)) > len(inspected.frames):
        raise UserError(
            f"{video} has frames that are neither JPEG nor PNG, nor all TIFF", "Convert them"
        )


@contextmanager
def write_runs(path: Path, job: Job) -> Iterator[Write]:
    """Write a dataset's masks/NAME.json, in which the objects are numbered as the sentences."""

    def write(t: int, masked: MaskedFrame) -> None:
        codes = {n: encode_mask(mask) for n, mask in enumerate(masked.masks, 1) if mask.any()}
        key = json.dumps(masked.frame.name or str(t))
        file.write(f"{',' if file.tell() else '{'}\n {key}: {json.dumps(codes)}".encode())

    with path.open("wb") as file:
        yield write
        file.write(b"\n}\n")


@contextmanager
def dataset_entry(folder: Path, job: Job) -> Iterator[Path]:
    """Yield the file for `write_runs`. At the end it appears, with the video and its rows.

    Other videos' rows, and columns that the user added, stay. A whole video replaces its earlier
    masks and rows; a part replaces only the masks of its own frames and sentences.
    """
    assert job.source is not None
    video, masks = Path(os.path.abspath(job.source)), masks_of(folder, job.source)
    with ExitStack() as stack:
        for place in (folder, folder / VIDEOS, folder / MASKS):
            if not place.exists():
                place.mkdir(parents=True)
                stack.callback(_remove_if_empty, place)
        table, seal, part = (
            stack.enter_context(atomic_write(path))
            for path in (folder / TABLE, seal_of(masks), masks)
        )
        yield part
        old = _read_table(folder)
        others, earlier = _rows_of(old, video)
        is_added = job.is_part and masks.exists()
        rows = _add_part(part, masks, earlier, job) if is_added else _new_rows(earlier, job)
        # What a person drew in the other frames stays protected.
        seal.write_text("" if is_added and not is_own(masks) else content_digest(part))
        split = job.split or next((row.get("split") for row in earlier), "") or "train"
        rows = [row | {"video": name_of(video), "split": split} for row in rows]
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
    if not (folder / TABLE).exists():
        return Table()
    table = read_typed_table(folder / TABLE, ("video", "expression"), (*REQUIRED, *OPTIONAL))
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


def _new_rows(earlier: list[Row], job: Job) -> list[Row]:
    """Return the rows of the job's sentences, with the other cells that they had."""
    known, rows = {tidy(row["expression"]): row for row in earlier}, {}
    for place, sentence in enumerate(job.sentences):
        name = str(place + 1) if place in job.seen else NOTHING
        row = {"expression": sentence, "object": name, MADE_BY: job.made_by}
        rows[name, sentence] = known.get(tidy(sentence), {}) | row
    return [*rows.values()]


def _add_part(part: Path, whole: Path, earlier: list[Row], job: Job) -> list[Row]:
    """Add a video's earlier masks to the file of a part's, and return all rows of the video.

    A sentence keeps the object that it has in the table, whatever its place in the command.
    """
    assert job.source is not None
    new = json.loads(part.read_bytes())
    is_numbered = job.source.is_file()
    frames = {
        str(int(key)) if is_numbered and key.isdecimal() else key: dict(codes)
        for key, codes in read_runs(whole).items()
    }
    objects = sorted({name for codes in frames.values() for name in codes}, key=natural)
    rows = [(row, members_of(tidy(row.get("object", "")), objects)) for row in earlier]
    free = (name for name in map(str, count(1)) if name not in objects)
    asked = {tidy(sentence): (n, sentence) for n, sentence in enumerate(job.sentences, 1)}
    said = {tidy(row["expression"]) for row in earlier}
    rows += [({"expression": text}, []) for key, (_, text) in asked.items() if key not in said]
    outside, fresh = frames.keys() - new.keys(), new.keys() - frames.keys()
    frames |= {key: {} for key in fresh}
    for row, members in rows:
        text = tidy(row["expression"])
        if unseen := fresh if text not in asked else outside if text not in said else None:
            where = spans(sorted(map(int, unseen))) if is_numbered else f"({len(unseen)})"
            job.notes.append(
                f'the dataset now says that "{text}" is not in the frames {where} of '
                f"{whole.stem}, which were not searched for it: mask them too"
            )
        if text not in asked:
            continue
        if len(members) != 1 or members[0] not in objects:  # it gets an object of its own
            joined = next(free)
            for codes in frames.values():
                if masks := [mask_of_code(codes[name]) for name in members if name in codes]:
                    codes[joined] = encode_mask(np.logical_or.reduce(masks))
            members[:] = [joined]
        row[MADE_BY] = job.made_by
        for key, codes in new.items():
            frames[key].pop(members[0], None)
            if code := codes.get(str(asked[text][0])):
                frames[key][members[0]] = code
    lines = (f" {json.dumps(k)}: {json.dumps(frames[k])}" for k in sorted(frames, key=natural))
    part.write_text("{\n" + ",\n".join(lines) + "\n}\n")
    shown = {name for codes in frames.values() for name in codes}
    return [
        row | {"object": "+".join(name for name in members if name in shown) or NOTHING}
        for row, members in rows
    ]


def _copy(video: Path, target: Path) -> None:
    """Put a video file, or a folder of frames, into the dataset unless it is there."""
    if target.exists():
        return
    if video.is_file():
        copy_file(video, target)
        return
    with tempfile.TemporaryDirectory(dir=target.parent, prefix=".part-") as part:
        copy = Path(part, "frames")
        shutil.copytree(video, copy, copy_function=shutil.copyfile)
        copy.rename(target)
