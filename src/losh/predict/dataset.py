"""Add a clip and its predicted masks to a folder of own data (docs/own_data.md)."""

import json
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from losh.datasets.folder import MASKS, VIDEOS
from losh.download.check_folder import MADE_BY, OPTIONAL, REQUIRED, TABLE
from losh.download.folder_media import inspect, visible
from losh.errors import UserError
from losh.media.decoding import NOTHING
from losh.media.masks import encode_mask
from losh.predict.clips import IMAGES, MaskedFrame
from losh.predict.job import Job, Write
from losh.predict.outputs import OutputPaths
from losh.predict.ownership import seal_of
from losh.runtime.files import atomic_write, content_digest, link
from losh.runtime.spreadsheets import write_table
from losh.tables import Table, read_typed_table, tidy

COLUMNS = ("video", "expression", "object", "split", MADE_BY)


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
        raise UserError(f"{video} has frames that are neither JPEG nor PNG", "Convert them")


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

    Other videos' rows, and columns that the user added, stay.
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
        seal.write_text(content_digest(part))
        _write_rows(table, _read_table(folder), video, job)
        _link(video, folder / VIDEOS / video.name)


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


def _write_rows(path: Path, table: Table, video: Path, job: Job) -> None:
    """Write a table in which the job's sentences replace the video's earlier rows."""
    name = name_of(video)
    added = [column for column in COLUMNS if column not in table.columns]
    rows, earlier = [], {}
    for cells in table.rows.values():
        row = dict(zip(table.columns, cells, strict=True))
        if tidy(row["video"]) in (tidy(name), tidy(video.name)):
            earlier[tidy(row["expression"])] = row
        else:
            rows.append([*cells, *[""] * len(added)])
    split = job.split or next((row.get("split") for row in earlier.values()), "")
    new = {}
    for number, sentence in enumerate(job.sentences, 1):
        row = earlier.get(tidy(sentence), {}) | {"video": name, "expression": sentence}
        row |= {"object": str(number) if number - 1 in job.seen else NOTHING, MADE_BY: job.made_by}
        row["split"] = split or "train"
        new[row["object"], sentence] = [row.get(key, "") for key in (*table.columns, *added)]
    write_table(path, [*rows, *new.values()], [*table.header, *added], table.separator)


def _link(video: Path, target: Path) -> None:
    """Put a video file, or a folder of frames, into the dataset unless it is there."""
    if target.exists():
        return
    if video.is_file():
        link(video.resolve(), target)
        return
    with tempfile.TemporaryDirectory(dir=target.parent, prefix=".part-") as part:
        copy = Path(part, "frames")
        shutil.copytree(video, copy, copy_function=lambda a, b: link(Path(a).resolve(), Path(b)))
        copy.rename(target)
