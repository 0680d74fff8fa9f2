"""Inspect all videos of a user's folder on all cores; the stage download keeps the results."""

import base64
import hashlib
import zlib
from collections.abc import Mapping
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from losh.core.media.decoding import video_notes
from losh.core.media.pictures import is_raw, picture_notes
from losh.core.reuse.cache_key import cache_key
from losh.core.reuse.digests import files_below, remembered
from losh.core.reuse.items import read_item, write_item
from losh.core.reuse.store import prune_items, shared_items
from losh.core.runtime.parallel import map_items
from losh.core.runtime.progress import Progress
from losh.data.datasets.folder import MASKS
from losh.data.download.folder_media import Fault, Inspected, inspect, label_files
from losh.data.download.split_leaks import SIDE, TURNS, thumbnail, turned


class Scanned(NamedTuple):
    """All that the check learns by decoding one video and its masks."""

    inspected: Inspected
    faults: list[Fault]
    thumbnails: np.ndarray
    """uint8 [T, cells]; see `split_leaks.thumbnail`."""
    digest: str
    """Of the decoded frames, in whatever file and turn; empty if all are of one plain colour."""
    video_notes: list[str]
    picture_notes: list[str]


def scan_videos(
    root: Path, media: Mapping[str, str], kept: Path | None = None
) -> dict[str, Scanned]:
    """Decode a folder's videos and their masks.

    Args:
        media: video -> its path, relative to `root`.
        kept: scratch/download/<dataset>. A video without faults is decoded once for its files'
            contents and the stage's code.
    """
    if kept is None:
        return _scan_all(root, media, {})
    key = cache_key("download", kept.name).digest()
    with shared_items(kept) as items:
        with remembered(root) as digests:
            files = {
                video: items / f"{key}.{digests.of(_files_of(root, video, path))}.json"
                for video, path in media.items()
            }
        scanned = _scan_all(root, media, files)
        prune_items(items, files.values())
    return scanned


def _files_of(root: Path, video: str, media: str) -> list[tuple[str, str]]:
    masks = video, f"{video}.json", *(path.name for path in label_files(root, video))
    return files_below(root, [media, *(f"{MASKS}/{name}" for name in masks)])


def _scan_all(
    root: Path, media: Mapping[str, str], files: Mapping[str, Path]
) -> dict[str, Scanned]:
    scanned = {video: _from_json(x) for video, file in files.items() if (x := read_item(file))}
    jobs = [job for job in media.items() if job[0] not in scanned]
    with map_items(partial(_scan, root), jobs) as results:
        title = f"check {root.name}"
        bar = Progress(results, total=len(jobs), desc=title, unit="video", disable=not jobs)
        for (video, _), one in zip(jobs, bar, strict=True):
            scanned[video] = one
            if files and not one.faults:
                _save(one, files[video])
    return {video: scanned[video] for video in media}


def _scan(root: Path, video: tuple[str, str]) -> Scanned:
    small: list[np.ndarray] = []
    digest, turn = hashlib.sha256(), 0

    def look(frame: np.ndarray) -> None:
        nonlocal turn
        if not small:  # a mirrored or turned copy chooses the turn that gives the same frames
            turn = min(TURNS, key=lambda one: _sample(turned(frame, one)))
        small.append(thumbnail(frame))
        digest.update(_sample(frame := turned(frame, turn)))
        if len(small).bit_count() == 1:  # all frames would take a fifth of the time to decode them
            digest.update(str((frame.shape, zlib.crc32(np.ascontiguousarray(frame).data))).encode())

    inspected, faults = inspect(root, video, look)
    thumbnails = np.array(small)
    if faults:
        return Scanned(inspected, faults, thumbnails, "", [], [])
    is_plain = (thumbnails.reshape(-1, 3) == thumbnails[0, :3]).all()
    name = "" if is_plain else digest.hexdigest()
    media = root / inspected.media
    of_video = [] if inspected.frames or is_raw(media) else video_notes(media)
    of_picture = picture_notes(media.joinpath(*inspected.frames[:1]))
    return Scanned(inspected, [], thumbnails, name, of_video, of_picture)


def _sample(frame: np.ndarray) -> bytes:
    """Return a grid of about 64 by 64 pixels."""
    return frame[:: -(-frame.shape[0] // 64), :: -(-frame.shape[1] // 64)].tobytes()


def _save(scanned: Scanned, item: Path) -> None:
    thumbnails = base64.b64encode(scanned.thumbnails.tobytes()).decode()
    plain = {"inspected": asdict(scanned.inspected), "thumbnails": thumbnails}
    write_item(item, scanned._asdict() | plain)


def _from_json(values: dict[str, Any]) -> Scanned:
    thumbnails = np.frombuffer(base64.b64decode(values["thumbnails"]), np.uint8)
    values["thumbnails"] = thumbnails.reshape(-1, SIDE * SIDE * 3)
    values["inspected"] = Inspected(**values["inspected"])
    return Scanned(**values)
