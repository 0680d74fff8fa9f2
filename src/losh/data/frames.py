"""Stage extract_frames: pack the frames that windows need, and all masks, in one zip per video."""

import hashlib
import json
import zipfile
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

import cv2
import numpy as np

from losh.core.media.images import VOID, decode_image
from losh.core.media.masks import Rle, area
from losh.core.media.windows import window_around
from losh.core.params import FramesParams
from losh.core.reuse.store import prune_items, shared_items
from losh.core.reuse.video_cache import VideoCache, gather_output, note_settings, settings_mark
from losh.core.runtime.files import add_to_zip, atomic_write, is_file, quoted, read_json, write_json
from losh.core.runtime.hashes import fingerprint, sha256_of
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.parallel import WorkerRequirements
from losh.core.runtime.progress import say_status
from losh.data.datasets.reader import UNNAMED, DatasetReader, Video
from losh.data.datasets.sources import (
    MISSING,
    downloaded_videos,
    footage_digests,
    open_reader,
    video_versions,
)
from losh.errors import UserError

SHOWN = 10
"""Lines about what was skipped or clamped that are printed; index.json has all of them."""
PNG_SIGNATURE = b"\x89PNG"
PNG_OPTIONS = [cv2.IMWRITE_PNG_COMPRESSION, 1, cv2.IMWRITE_PNG_FILTER, cv2.IMWRITE_PNG_FILTER_UP]
"""Level and filter that read and write fastest; set explicitly, because OpenCV's defaults
change between versions.
"""
Result = dict[str, Any] | str
"""What `pack_video` returns, with the `root` of the paths in its notes; or why there is no zip."""


@dataclass(frozen=True)
class _Task:
    video: Video
    target: Path


def extract_frames(
    raw: Path, out: Path, params: FramesParams, scratch: Path = SCRATCH
) -> dict[str, Any]:
    """Write one zip per video and index.json to `out`; return the index.

    Finished videos are kept in scratch/extract_frames/<name>/, so that a killed run continues.

    Raises:
        UserError: a video, frame or mask that cannot be read, unless params.on_error is `skip`:
            then it is named in the index's `skipped`. An annotation beyond the video's end is no
            error but is named in `clamped`.
    """
    with shared_items(scratch / "extract_frames" / open_reader(raw).name) as items:
        return _extract(raw, out, params, scratch, items)


def _extract(
    raw: Path, out: Path, params: FramesParams, scratch: Path, items: Path
) -> dict[str, Any]:
    reader, videos = open_reader(raw), downloaded_videos(raw)
    settings = settings_mark("extract_frames", params, reader.name)
    cache = VideoCache("extract_frames", reader.name, out, items, settings)
    note_settings(items, params, is_reused=any(settings in path.name for path in cache.files))
    # An experiment's copy reaches the same files by another path.
    root, versions = f"{reader.root}/", video_versions(reader.root, videos, scratch)
    packed = {}
    for video in videos:
        name, protocol = video.video, reader.protocol_of(video.split)
        mark = fingerprint(protocol, str(video).replace(root, ""), versions[name])
        packed[name] = items / f"{quoted(name)}.{settings}.{mark}.zip"
    tasks = [_Task(video, packed[video.video]) for video in videos]
    missing = [task for task in tasks if not cache.is_finished(task.target)]
    check = partial(_stop_at_fault, params, root)
    for row in cache.rows.values():
        check(row)
    work = partial(_pack_or_explain, raw, params)
    cache.compute(work, missing, len(videos), WorkerRequirements(), check=check)
    results = {name: cache.rows[item] for name, item in packed.items()}
    skipped = [(name, why) for name in packed for why in _faults(results[name], root)]
    rows = {name: results[name] for name in packed if isinstance(results[name], dict)}
    clamped = []
    for name, row in rows.items():
        clamped += [(name, why.replace(row["root"], root)) for why in row["clamped"]]
        del row["root"], row["without_pixels"], row["clamped"]
    if videos and not rows:
        raise UserError(
            f"{raw} gave no video that can be read ({len(skipped)} skipped)",
            "Check the report of the download stage",
        )
    stored = [video for video in videos if video.video in rows]
    for name, digest in footage_digests(reader.root, stored, scratch).items():
        rows[name]["footage"] = digest
    if reader.traits.is_edited:  # footage is replaced; `frames_digest` changes with params too
        footage = [replace(video, mask_files=()) for video in stored]
        for name, digest in video_versions(reader.root, footage, scratch).items():
            rows[name]["source_digest"] = digest
    if not reader.traits.has_own_labels:
        _note_unnamed(reader.name, rows)
    cache.link({name: packed[name] for name in rows}, ".zip")
    prune_items(items, (packed[name] for name in rows))
    index = {
        "name": reader.name,
        "kind": reader.kind,
        "protocol": reader.protocol,
        "window": params.window,
        "videos": rows,
        "skipped": _notes(reader, "skipped", skipped),
        "clamped": _notes(reader, "clamped", clamped),
    }
    of_splits = {split: reader.protocol_of(split) for split in ("train", "valid")}
    if others := {split: one for split, one in of_splits.items() if one != reader.protocol}:
        index["protocols"] = others  # of a folder whose test videos have fewer masks
    if lacking := read_json(raw / "dataset.json", f"dvc repro download@{reader.name}").get(MISSING):
        index[MISSING] = lacking  # for the mark on the scores
    for table in ("objects", "scenes"):
        # Generated datasets have them: for the trivial predictors and for scores by kind.
        path = raw / "text_annotations" / f"{table}.json"
        if is_file(path):
            index[table] = read_json(path, f"dvc repro download@{reader.name}")
    write_json(out / "index.json", index)
    gather_output(out, items)
    say_status(f"extract_frames: wrote the frames and masks of {len(rows)} videos to {out}")
    return index


def _note_unnamed(name: str, rows: dict[str, dict[str, Any]]) -> None:
    """Name the frames whose file has more masks than ids; A2D-Sentences has four."""
    odd = [
        f"{video} frame {int(t) + 1}"
        for video, row in rows.items()
        for t, instances in row["instances"].items()
        if any(instance.startswith(UNNAMED) for instance in instances)
    ]
    if odd:
        print(
            f"note: {name} has more masks than ids in {len(odd)} file(s): "
            f"{', '.join(odd[:SHOWN])}. As in the released code, an id takes its first mask, and "
            "the other masks have no sentence"
        )


def _notes(reader: DatasetReader, what: str, faults: list[tuple[str, str]]) -> list[dict[str, str]]:
    """Print the first faults, each a video and a reason; return all as entries of the index."""
    # Without this machine's path.
    notes = [{"file": video, "why": why.replace(f"{reader.root}/", "")} for video, why in faults]
    if notes:
        count = f"{len(notes)} times in {len(dict(faults))} videos"
        print(f"frames {reader.name}: {what} {count} (all in index.json)")
    for note in notes[:SHOWN]:
        print(f"  {note['file']}: {note['why']}")
    return notes


def _pack_or_explain(raw: Path, params: FramesParams, tasks: Sequence[_Task]) -> Iterator[Result]:
    """Write each video's zip. Faults are yielded, since this runs in a worker process."""
    reader = open_reader(raw)
    for task in tasks:
        try:
            if task.video.lacking:
                raise UserError(task.video.lacking, task.video.advice)
            yield pack_video(reader, task.video, params, task.target) | {"root": f"{reader.root}/"}
        except UserError as error:
            yield str(error)


def _faults(result: Result, root: str) -> list[str]:
    if isinstance(result, str):
        return [result]
    return [why.replace(result["root"], root) for why in result["without_pixels"]]


def _stop_at_fault(params: FramesParams, root: str, result: Result) -> None:
    if params.on_error == "stop" and (faults := _faults(result, root)):
        frame = "that instance out of that frame, keeps the video"
        raise UserError(
            faults[0],
            "Or set frames.on_error to skip, which leaves "
            f"{'the whole video out' if isinstance(result, str) else frame} and counts it",
        )


def pack_video(
    reader: DatasetReader, video: Video, params: FramesParams, target: Path
) -> dict[str, Any]:
    """Write one video's zip: frames and masks under the frame's index.

    Returns:
        Its row of the index, and two lists: `without_pixels`, annotated instances without
        a mask's pixel, and `clamped`, annotations beyond the video's end.

    Raises:
        UserError: a frame or mask is missing or does not decode.
    """
    # Where few frames are annotated, only those that a window reads are stored. Sparse clips, for
    # training only, need the others too.
    protocol = reader.protocol_of(video.split)
    whole = protocol != "a2d" or (params.keep == "all" and video.split == "train")
    encoded, size, count = _encode_frames(reader, video, params, whole)
    usable = count if video.masked is None else min(count, video.masked)
    if not usable and video.annotated:
        raise UserError(f"{video.masks_at(0)}: the file has no masks", video.advice)
    sources, clamped = _clamp(video, usable)
    stored = list(range(usable)) if whole else frames_of_windows(sources, usable, params.window)
    instances: dict[str, list[str]] = {}
    without_pixels: list[str] = []
    official = None
    pictures = [(t, hashlib.sha256(encoded[t]).hexdigest()) for t in stored]
    with atomic_write(target) as part, zipfile.ZipFile(part, "w") as archive:
        for t in stored:
            suffix = ".png" if encoded[t].startswith(PNG_SIGNATURE) else ".jpg"
            add_to_zip(archive, f"frames/{t:06d}{suffix}", encoded[t])
        for t, source in sorted(sources.items()):
            masks = reader.mask_codes(video, source)
            if protocol in ("a2d", "refcoco"):
                # An absent object is not listed at all there, so an empty mask is a fault.
                without_pixels += [
                    f"{video.masks_at(source)}: the mask of instance {name} has no pixel"
                    for name, mask in masks.items()
                    if not area(mask)
                ]
            instances[str(t)] = sorted(
                name for name, mask in masks.items() if area(mask) and name != str(VOID)
            )
            add_to_zip(archive, f"masks/{t:06d}.json", _encode_masks(masks, size))
            if (official := reader.benchmark_codes(video, source)) is not None:
                add_to_zip(archive, f"masks/{t:06d}.benchmark.json", _encode_masks(official, size))
    return {
        "split": video.split,
        "num_frames": count,
        "usable_frames": usable,
        "frame_names": list(video.frame_names),
        "height": size[0],
        "width": size[1],
        "stored": stored,
        "annotated": sorted(sources),
        "instances": instances,
        "without_pixels": without_pixels,
        "clamped": clamped,
        "sha256": sha256_of(target),
        "frames_digest": fingerprint(pictures),
        **({} if official is None else {"benchmark_masks": True}),
        **({"unions": video.unions} if video.unions else {}),
        **({"sources": list(video.sources)} if video.sources else {}),
    }


def frames_of_windows(annotated: Iterable[int], num_frames: int, window: int) -> list[int]:
    """Return the indices that windows around annotated frames read.

    The neighbours t - 1 and t + 1 of an annotated frame are always among them, since flow needs
    them.
    """
    return sorted({t for c in annotated for t in window_around(c, max(window, 3), num_frames)})


def _encode_frames(
    reader: DatasetReader, video: Video, params: FramesParams, whole: bool
) -> tuple[dict[int, bytes], tuple[int, int], int]:
    """Encode the frames that a window may read, or all (`whole`), by index.

    Also returned: (height, width) as stored, and how many frames the video has.
    """
    encoded: dict[int, bytes] = {}
    size, count = (0, 0), 0
    # The length of a video file is not known before it is decoded: frames past the last window are
    # read, not kept. The last ones are, for annotations beyond them.
    reach = params.window + 2
    centers = [t if video.masked is None else min(t, video.masked - 1) for t in video.annotated]
    near = {t for c in centers for t in range(c - reach, c + reach + 1)}
    tail: deque[tuple[int, bytes | np.ndarray, str]] = deque(maxlen=reach + 1)
    for t, (frame, name) in enumerate(reader.frames(video)):
        count = t + 1
        if whole or t == 0 or t in near:
            encoded[t], encoded_size = encode_frame(frame, name, params, video.advice)
            size = size if t else encoded_size
        else:
            tail.append((t, frame, name))
    if count == 0:
        raise UserError(f"{video.media} holds no frame", video.advice)
    if any(t >= count for t in video.annotated):
        for t, frame, name in tail:
            encoded[t], _ = encode_frame(frame, name, params, video.advice)
    return encoded, size, count


def encode_frame(
    frame: bytes | np.ndarray, name: str, params: FramesParams, advice: str
) -> tuple[bytes, tuple[int, int]]:
    """Encode a frame as JPEG or PNG; return its bytes, and height and width in px.

    Published bytes are kept as they are if they decode; uint8 [H, W, 3] RGB is stored at the wanted
    size and quality.

    Raises:
        UserError: published bytes that do not decode, with the given name and advice.
    """
    if isinstance(frame, bytes):
        return frame, decode_image(frame, name, advice).shape[:2]
    height, width = frame.shape[:2]
    if params.short_side is not None and min(height, width) > params.short_side:
        ratio = params.short_side / min(height, width)
        height, width = round(height * ratio), round(width * ratio)
        frame = cv2.resize(frame, (width, height), interpolation=cv2.INTER_AREA)
    if params.jpeg_quality == "lossless":
        suffix, options = ".png", PNG_OPTIONS
    else:
        suffix, options = ".jpg", [cv2.IMWRITE_JPEG_QUALITY, params.jpeg_quality]
    done, data = cv2.imencode(suffix, np.ascontiguousarray(frame[:, :, ::-1]), options)
    if not done:
        raise UserError(f"{name} cannot be encoded as {suffix}")
    return data.tobytes(), (height, width)


def _clamp(video: Video, usable: int) -> tuple[dict[int, int], list[str]]:
    """Return frame -> the annotated frame whose masks it gets, and notes for the index.

    A note names each annotation beyond the usable frames.

    As published, such an annotation goes with the last frame (decoders disagree on a video's last
    frames). Where the masks themselves end (JHMDB-Sentences), the last frame has its own.
    """
    sources = {t: t for t in video.annotated if t < usable}
    notes = []
    for t in sorted(set(video.annotated) - sources.keys()):
        what = f"{video.media} has {usable} usable frames, but the annotation names frame {t + 1}"
        if usable - 1 in sources:
            notes.append(f"{what}: left out, since frame {usable} has an annotation already")
        else:
            sources[usable - 1] = t if video.masked is None else usable - 1
            notes.append(f"{what}: taken for frame {usable}")
    return sources, notes


def _encode_masks(masks: dict[str, Rle], frame_size: tuple[int, int]) -> bytes:
    """Write each instance as COCO RLE, at the size of the annotation, not of the frame."""
    size = next((mask["size"] for mask in masks.values()), frame_size)
    runs = {name: mask["counts"] for name, mask in masks.items()}
    return json.dumps({"size": size, "instances": runs}, sort_keys=True).encode()
