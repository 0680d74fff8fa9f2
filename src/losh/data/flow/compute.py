"""Stage compute_flow: RAFT between the annotated frames of training videos and their neighbours.

Flow is stored in one HDF5 file per video, int16 fixed point, one compressed chunk per field. A
360 x 640 field takes 145 KB (1,688 KB as float32 .flo). The step of 1/64 px is our choice: the
rounding error of at most 1/128 px is far below RAFT's own, and 512 px can be stored.
"""

from __future__ import annotations

import importlib.metadata
import io
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from functools import lru_cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import h5py
import numpy as np

from losh.core.media.resizing import resize_frame
from losh.core.media.stores import UNREADABLE, FrameStore
from losh.core.params import FlowParams
from losh.core.runtime.cache_key import say_reused
from losh.core.runtime.files import (
    atomic_write,
    quoted,
    read_ahead,
    read_json,
    sha256_of,
    write_json,
)
from losh.core.runtime.items import (
    gather_output,
    link_item,
    prune_items,
    settings_mark,
    shared_items,
)
from losh.core.runtime.parallel import WorkerRequirements, map_parts
from losh.core.runtime.progress import Progress
from losh.core.runtime.stage import SCRATCH, fingerprint
from losh.errors import UserError

if TYPE_CHECKING:
    from losh.data.flow.raft import FlowEstimator

REQUIREMENTS = WorkerRequirements(min_items=16, gpu=True, memory=4.0)
"""ptlflow starts in the time of 16 MovingShapes videos; a process takes 1.4 GB there, elsewhere
more.
"""
QUANTUM = 1 / 64
"""px of the stored grid."""
Pair = tuple[int, int]
"""(source, target): 0-based frame indices; the field is defined on the source's pixels."""


@dataclass(frozen=True)
class Task:
    """A video whose flow is missing."""

    video: str
    pairs: list[Pair]
    target: Path
    """The .h5 in scratch. The .json next to it, written last, says that the video is finished."""
    marks: dict[Pair, str] = field(default_factory=dict)
    """Each pair's fingerprint: of its two frames, the recipe and the code."""
    kept: dict[Pair, Path] = field(default_factory=dict)
    """The pairs that another .h5 of this video in scratch has already, each with that file."""

    @property
    def lacking(self) -> list[Pair]:
        """The pairs that RAFT must compute."""
        return [pair for pair in self.pairs if pair not in self.kept]


def compute_flow(
    frames_root: Path,
    out: Path,
    params: FlowParams,
    scratch: Path = SCRATCH,
    wanted: bool = True,
) -> dict[str, Any]:
    """Write the flow of a dataset's training videos to `out`; return the index.

    `frames_root` is data/frames/<name>. Each video has one .h5; index.json comes last.

    Finished videos are kept in scratch/compute_flow/<name>/, where a killed run continues. A pair
    is computed again only if one of its two frames, the recipe or the stage's code changes. A
    dataset without training videos, or of pictures, gets an empty index, without importing torch
    or ptlflow; so does any where flow is not `wanted`.

    Raises:
        UserError: a frame or checkpoint that cannot be read; a flow that cannot be stored, unless
            params.on_error is `skip`: then the pair is left out, in both directions, and listed in
            the index's `skipped`.
    """
    with shared_items(scratch / "compute_flow" / frames_root.name) as items:
        return _compute(frames_root, out, params, items, wanted)


def _compute(
    frames_root: Path, out: Path, params: FlowParams, items: Path, wanted: bool
) -> dict[str, Any]:
    frames = FrameStore(frames_root)
    wanted = wanted and frames.index["protocol"] != "refcoco"  # pictures
    pairs_of = {
        video: neighbour_pairs(row["annotated"], row["stored"], params.neighbours)
        for video, row in frames.videos.items()
        if row["split"] == "train" and wanted
    }
    if (frames.index["protocol"], frames.index.get("window")) == ("a2d", 2):
        # Such a window ends with its annotated frame.
        for video, pairs in pairs_of.items():
            pairs[:] = [pair for pair in pairs if pair[1] in frames.videos[video]["annotated"]]
    recipe = _recipe(params) if pairs_of else {}
    settings, tasks = settings_mark("compute_flow", params, frames_root.name), []
    shared = fingerprint(settings, recipe)
    for video, pairs in pairs_of.items():
        sums = frames.frame_checksums(video)
        marks = {pair: fingerprint(shared, pair, [sums.get(t) for t in pair]) for pair in pairs}
        target = items / f"{quoted(video)}.{settings}.{fingerprint([*marks.values()])}.h5"
        tasks.append(Task(video, pairs, target, marks))
    rows = _finished(items, tasks, params)
    missing = _with_kept(items, [task for task in tasks if task.video not in rows])
    work = partial(_compute_videos, frames_root.absolute(), params, recipe.get("weights", ""))
    name, count = f"flow {frames_root.name}", sum(len(task.lacking) for task in missing)
    if not tasks:
        print(f"compute_flow: nothing to do, as no loss reads the flow of {frames_root.name}")
    if reused := sum(len(task.pairs) for task in tasks) - count:
        say_reused(f"compute_flow@{frames_root.name}", f"{reused} of {reused + count} frame pairs")
    with (
        Progress(desc=name, total=count, unit="pair", disable=not count) as bar,
        map_parts(work, missing, REQUIREMENTS) as computed,
    ):
        for task, row in zip(missing, computed, strict=True):
            rows[task.video] = row
            bar.update(len(task.lacking))
    out.mkdir(parents=True, exist_ok=True)
    for stale in [out / "index.json", *out.glob("*.h5")]:
        # The index goes first and comes last: without it the folder is incomplete.
        stale.unlink(missing_ok=True)
    for task in tasks:
        link_item(task.target, out / f"{quoted(task.video)}.h5")
        del rows[task.video]["marks"]
    if tasks:  # finished flow outlives runs that want none
        kept = {p.name for t in tasks for p in (t.target, t.target.with_suffix(".json"))}
        prune_items(items, kept)
    skipped = [
        {"file": task.video, "pair": pair, "why": why}
        for task in tasks
        for pair, why in rows[task.video].pop("skipped")
    ]
    index = {
        "name": frames_root.name,
        "recipe": recipe,
        "quantum": QUANTUM,
        "videos": rows,
        "skipped": skipped,
    }
    if params.neighbours > 1:  # else the index stays that of earlier releases, and its trainings
        index["neighbours"] = params.neighbours
    write_json(out / "index.json", index)
    gather_output(out, items)
    if tasks:
        print(f"compute_flow: wrote the optical flow of {len(tasks)} training videos to {out}")
    return index


def neighbour_pairs(annotated: list[int], stored: list[int], neighbours: int = 1) -> list[Pair]:
    """Return the pairs of stored frames at most `neighbours` apart with one annotated, in order."""
    frames, gaps = set(stored), range(1, neighbours + 1)
    pairs = {(t, t + gap) for a in annotated for gap in gaps for t in (a - gap, a)}
    return sorted(pair for pair in pairs if frames.issuperset(pair))


def _recipe(params: FlowParams) -> dict[str, Any]:
    """Return all that decides the flow in addition to frames and code."""
    from losh.data.flow.raft import weights_digest

    return {
        **params.model_dump(exclude={"batch_size", "on_error", "checkpoint", "neighbours"}),
        "weights": weights_digest(params.model, params.checkpoint),
        "ptlflow": importlib.metadata.version("ptlflow"),
    }


def _finished(items: Path, tasks: list[Task], params: FlowParams) -> dict[str, dict[str, Any]]:
    """Return the rows of the finished videos; those with skipped pairs only under `skip`."""
    # One listing instead of many exists(): a network file system may cache that a file is absent.
    present = {path.name for path in items.iterdir()}
    rows = {
        task.video: read_json(task.target.with_suffix(".json"), "dvc repro")
        for task in tasks
        if {task.target.name, task.target.with_suffix(".json").name} <= present
    }
    return {v: row for v, row in rows.items() if params.on_error == "skip" or not row["skipped"]}


def _with_kept(items: Path, tasks: list[Task]) -> list[Task]:
    """Tell each task which of its pairs an earlier run has, as one of another `frames.window`."""
    earlier: dict[str, list[Path]] = {}
    for path in sorted(items.glob("*.h5")):
        earlier.setdefault(path.stem.rpartition(".")[0], []).append(path)
    told = []
    for task in tasks:
        files: dict[str, Path] = {}
        for path in earlier.get(task.target.stem.rpartition(".")[0], ()):
            with suppress(UserError, *UNREADABLE):  # then they are computed
                row = read_json(path.with_suffix(".json"), "dvc repro")
                if sha256_of(path) == row["sha256"]:
                    files |= dict.fromkeys(row["marks"], path)
        kept = {pair: files[mark] for pair, mark in task.marks.items() if mark in files}
        told.append(replace(task, kept=kept))
    return told


def _kept_fields(task: Task) -> dict[Pair, np.ndarray]:
    """Read a task's kept pairs in both directions, as `quantise` gave them."""
    fields = {}
    for path in set(task.kept.values()):
        with h5py.File(io.BytesIO(path.read_bytes())) as file:
            for i, (a, b) in enumerate(file["pairs"][:].tolist()):
                if task.kept.get((min(a, b), max(a, b))) == path:
                    fields[a, b] = file["flow"][i]
    return fields


def _compute_videos(
    frames_root: Path, params: FlowParams, weights: str, tasks: Sequence[Task]
) -> list[dict[str, Any]]:
    """Write each video's flow; return its row of the index, with skipped pairs and marks."""
    rows = []
    # The next batch is decoded while RAFT runs.
    with closing(read_ahead(_batches(FrameStore(frames_root), params, tasks), 1)) as batches:
        for task in tasks:
            fields, skipped = _estimate(task, params, weights, batches)
            write_fields(task.target, fields)
            height, width = next(iter(fields.values())).shape[1:] if fields else (0, 0)
            row = {
                "pairs": sorted(fields),
                "height": height,
                "width": width,
                "sha256": sha256_of(task.target),
                "skipped": skipped,
                "marks": [mark for pair, mark in task.marks.items() if pair in fields],
            }
            write_json(task.target.with_suffix(".json"), row)
            rows.append(row)
    return rows


def _estimate(
    task: Task, params: FlowParams, weights: str, batches: Iterator[tuple[np.ndarray, list[Pair]]]
) -> tuple[dict[Pair, np.ndarray], list[tuple[Pair, str]]]:
    """Return a video's flow in both directions, from `quantise`, and the skipped pairs."""
    fields = _kept_fields(task)
    skipped: list[tuple[Pair, str]] = []
    for pairs in _cut(task.lacking, params):
        both = _new_estimator(params, weights).estimate_both(*next(batches))
        forward, backward = (to_stored_grid(way, params.stored_stride) for way in both)
        for (a, b), onward, back in zip(pairs, forward, backward, strict=True):
            try:
                fields |= {
                    (a, b): quantise(onward, task.video, (a, b)),
                    (b, a): quantise(back, task.video, (b, a)),
                }
            except NotStorable as error:
                if params.on_error == "stop":
                    raise
                skipped.append(((a, b), str(error)))
    return fields, skipped


def _cut(pairs: Sequence[Pair], params: FlowParams) -> list[Sequence[Pair]]:
    """Cut a video's pairs into batches."""
    size = params.batch_size
    return [pairs[start : start + size] for start in range(0, len(pairs), size)]


def _batches(
    frames: FrameStore, params: FlowParams, tasks: Sequence[Task]
) -> Iterator[tuple[np.ndarray, list[Pair]]]:
    """Decode the batches of all videos, in order.

    Each is uint8 [N, H, W, 3] RGB at RAFT's size, and the two indices in it of each pair.
    """
    for task in tasks:
        for pairs in _cut(task.lacking, params):
            numbers = sorted({t for pair in pairs for t in pair})
            images = [frames.frame(task.video, t) for t in numbers]
            height, width = images[0].shape[:2]
            size = running_size(height, width, params)
            indices = [(numbers.index(a), numbers.index(b)) for a, b in pairs]
            yield np.stack([resize_frame(image, size) for image in images]), indices


@lru_cache(maxsize=1)
def _new_estimator(params: FlowParams, weights: str) -> FlowEstimator:
    """Build the estimator, once per process: it takes seconds.

    `weights` is their digest: a cluster's worker may outlive the file that it has read.
    """
    from losh.core.runtime.machine import pick_device
    from losh.data.flow.raft import FlowEstimator

    return FlowEstimator(params, pick_device())


def running_size(height: int, width: int, params: FlowParams) -> tuple[int, int]:
    """Return (rows, columns) at which RAFT runs: the short side is params.short_side.

    Smaller frames are enlarged, since RAFT's cells are 8 px. Both sides are multiples of the stored
    stride, so that the stored grid covers the frame exactly.
    """
    ratio = params.short_side / min(height, width)
    rows, columns = (
        max(1, round(side * ratio) // params.stored_stride) * params.stored_stride
        for side in (height, width)
    )
    return rows, columns


def to_stored_grid(fields: np.ndarray, stride: int) -> np.ndarray:
    """Average fields over the cells of the stored grid and scale the vectors.

    [B, 2, H, W] in px -> [B, 2, H/stride, W/stride] in px of that grid.
    """
    if stride == 1:
        return fields
    count, _, height, width = fields.shape
    cells = fields.reshape(count, 2, height // stride, stride, width // stride, stride)
    return cells.mean(axis=(3, 5)) / np.float32(stride)


class NotStorable(UserError):
    """A field that cannot be stored: it is not finite, or a vector is too long."""


def quantise(field: np.ndarray, video: str, pair: Pair) -> np.ndarray:
    """Convert a field, float [2, h, w] in px -> int16 [2, h, w] in steps of QUANTUM.

    Raises:
        NotStorable: NaN, inf, or a component beyond 32767 steps; names the video and the pair.
    """
    where = f"The flow of video {video!r} from frame {pair[0]} to {pair[1]}"
    broken = np.count_nonzero(~np.isfinite(field))
    if broken:
        raise NotStorable(
            f"{where} has {broken} values that are not finite",
            "Try another flow.checkpoint, or flow.on_error: skip",
        )
    steps = np.rint(np.asarray(field, np.float64) / QUANTUM)
    limit = np.iinfo(np.int16).max
    if np.abs(steps).max(initial=0) > limit:
        most, longest = limit * QUANTUM, np.abs(field).max()
        raise NotStorable(
            f"{where} reaches {longest:.0f} px, more than the {most:.0f} px that can be stored",
            "Try a smaller flow.short_side, or flow.on_error: skip",
        )
    return steps.astype(np.int16)


def write_fields(path: Path, fields: Mapping[Pair, np.ndarray]) -> None:
    """Write all fields of a video, from `quantise`, atomically; equal fields give equal bytes."""
    pairs = sorted(fields)
    steps = (
        np.stack([fields[pair] for pair in pairs]) if pairs else np.zeros((0, 2, 1, 1), np.int16)
    )
    options: dict[str, Any] = {"track_times": False}  # else the bytes would depend on the clock
    data = io.BytesIO()  # on a full disk, HDF5's own writing crashes the process
    with h5py.File(data, "w", libver=("v110", "v110")) as file:
        file.attrs["quantum"] = QUANTUM
        file.attrs["unit"] = (
            "flow [pair, (u right, v down), row, column] = quantum * value, in pixels of this "
            "very grid"
        )
        file.create_dataset("pairs", data=np.array(pairs, np.int32).reshape(-1, 2), **options)
        if pairs:
            options |= {"chunks": (1, *steps.shape[1:]), "compression": "gzip"}
            options |= {"compression_opts": 6, "shuffle": True}
        file.create_dataset("flow", data=steps, **options)
    with atomic_write(path) as part:
        part.write_bytes(data.getbuffer())
