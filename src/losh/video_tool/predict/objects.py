"""Write a clip's objects for measuring: label images of track ids, and a table of their places."""

import csv
import shutil
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import numpy as np
import tifffile

from losh.core.media.tiffs import TIFFS
from losh.core.runtime.files import atomic_write
from losh.core.runtime.manifests import write_manifest
from losh.core.runtime.spreadsheets import escaped
from losh.errors import UserError
from losh.video_tool.predict.dataset import name_of
from losh.video_tool.predict.job import Job, Write, file_stem
from losh.video_tool.predict.marks import MARK, marked_png
from losh.video_tool.predict.masked import MaskedFrame

TRACKS_HEADER = "video,frame,image,time,track,class,area,x,y,left,top,width,height,score"
"""Of the table of --tracks, in seconds and px; x and y are the centroid."""
_MOST = 2**16 - 1
"""Track ids that 16 bits hold."""


@contextmanager
def write_label_images(path: Path, job: Job) -> Iterator[Write]:
    """Write each pixel's track id, 0 outside: PNGs in a folder, one PNG, or the pages of a TIFF."""
    is_stack, overlaps = not path.is_dir() and path.suffix.lower() in TIFFS, 0

    def write(t: int, masked: MaskedFrame) -> None:
        nonlocal overlaps
        if masked.track_count > _MOST and not is_stack:
            what = f"the clip has {masked.track_count:,} tracks, and a PNG holds {_MOST:,}"
            raise UserError(what, "Give --label-images FILE.tif")
        masked = masked.resized(job.clip.stored_size) if is_stack else masked
        labels = np.zeros(masked.masks.shape[1:], "u2" if masked.track_count <= _MOST else "u4")
        areas = {one.track: np.count_nonzero(one.patch.pixels) for one in masked.boxed}
        for one in sorted(masked.boxed, key=lambda one: (-areas[one.track], -one.track)):
            labels[one.patch.box][one.patch.pixels] = one.track
        overlaps += bool(np.count_nonzero(labels) < sum(areas.values()))
        if is_stack:
            stack.write(labels, compression="zlib", software=MARK, metadata=None)
        else:
            file = path / f"{file_stem(t, masked.frame)}.png" if path.is_dir() else path
            file.write_bytes(marked_png(labels))

    with ExitStack() as files:
        if is_stack:
            is_big = job.clip.count * job.clip.size[0] * job.clip.size[1] > 2**33
            stack = files.enter_context(tifffile.TiffWriter(path, bigtiff=is_big, ome=False))
        yield write
    if overlaps:
        job.notes.append(
            f"objects overlap in {overlaps} frame(s): --label-images gives such pixels to the "
            "smaller one, or of two equal ones to the first"
        )


@contextmanager
def write_tracks(path: Path, job: Job) -> Iterator[Write]:
    """Write a CSV with a row for each object in each frame; see TRACKS_HEADER."""
    video = name_of(job.source) if job.source else job.clip.name

    def write(t: int, masked: MaskedFrame) -> None:
        for one in masked.boxed:
            rows, columns = np.nonzero(one.patch.pixels)
            left, top, *_ = one.bbox
            centre = round(left + columns.mean(), 2), round(top + rows.mean(), 2)
            when = t, escaped(masked.frame.name), job.seconds(masked.frame)
            label = escaped(" ".join(job.class_names[one.sentence].split()))
            place = len(rows), *centre, *one.bbox
            table.writerow((escaped(video), *when, one.track, label, *place, round(one.score, 4)))

    with path.open("w", newline="", encoding="utf-8", errors="backslashreplace") as file:
        file.write(f"{TRACKS_HEADER}\n")
        table = csv.writer(file, lineterminator="\n")
        yield write


def join_tracks(parts: Iterable[Path], path: Path) -> None:
    """Write the tables of several videos as one."""
    with atomic_write(path) as part, part.open("wb") as file:
        file.write(f"{TRACKS_HEADER}\n".encode())
        for one in parts:
            with one.open("rb") as rows:
                rows.readline()
                shutil.copyfileobj(rows, file)
    write_manifest(path)
