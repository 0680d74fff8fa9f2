"""Stage compute_flow: flow between the annotated frames of training videos and their neighbours.

Flow is stored in one HDF5 file per video, int16 fixed point, one compressed chunk per field. A
360 x 640 field takes 145 KB (1,688 KB as float32 .flo). The step of 1/64 px is our choice: the
rounding error of at most 1/128 px is far below any method's own, and 512 px can be stored.
"""

import io
import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import closing
from functools import lru_cache, partial
from pathlib import Path
from typing import Any

import h5py
import numpy as np

from losh.core.media.stores import FrameStore
from losh.core.params import FlowParams
from losh.core.reuse.store import prune_items, shared_items
from losh.core.reuse.video_cache import gather_output
from losh.core.runtime.files import atomic_write, write_json
from losh.core.runtime.gpus import nvidia_driver
from losh.core.runtime.hashes import sha256_of
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.machine import asked_device, core_count
from losh.core.runtime.parallel import WorkerRequirements
from losh.data.flow.batches import decoded_batches
from losh.data.flow.cache import FlowCache, Pair, Task
from losh.data.flow.method import FlowMethod
from losh.data.flow.names import method_named, new_method
from losh.data.flow.torch_method import TorchMethod, both_ways
from losh.data.flow.write_behind import WriteBehind
from losh.errors import UserError

REQUIREMENTS = WorkerRequirements(min_items=16, gpu=True, memory=4.0)
"""ptlflow starts in the time of 16 MovingShapes videos; a process takes 1.4 GB there, elsewhere
more.
"""
_WITHOUT_TORCH = WorkerRequirements(min_items=32)
QUANTUM = 1 / 64
"""px of the stored grid."""
_VIDEOS_OF_A_GPU = 32
"""Videos that a GPU's process takes at once: it idles before the first and after the last."""
_THREADS = 6
"""Most that decode for a GPU, and most that pack."""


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
    is computed again only if one of its two frames, the settings or the stage's code changes.
    Unless flow is `wanted` and the dataset has training videos, the index is empty, and neither
    torch nor ptlflow is imported.

    Raises:
        UserError: a frame or checkpoint that cannot be read; a flow that cannot be stored, unless
            params.on_error is `skip`: then the pair is left out, in both directions, and listed in
            the index's `skipped`.
    """
    name = frames_root.name
    with shared_items(scratch / "compute_flow" / name) as items:
        frames = FrameStore(frames_root)
        pairs_of = _pairs_by_video(frames, params) if wanted else {}
        recipe = _recipe(params) if pairs_of else {}
        cache = FlowCache(out, items, frames, pairs_of, params, recipe)
        work = partial(_compute_videos, frames_root.absolute(), params, cache.version)
        uses_torch = cache.missing and method_named(params.model).uses_torch
        needs = REQUIREMENTS if uses_torch else _WITHOUT_TORCH
        has_gpu = uses_torch and asked_device() != "cpu" and nvidia_driver()
        together = _VIDEOS_OF_A_GPU if has_gpu else 1
        cache.compute(
            work, cache.missing, cache.total, needs, "frame pair", _lacking, together=together
        )
        cache.link({task.video: task.target for task in cache.tasks}, ".h5")
        if cache.tasks:  # a run that needs no flow removes none
            prune_items(items, (task.target for task in cache.tasks))
        write_json(out / "index.json", index := _index(name, cache, params, recipe))
        gather_output(out, items)
    if pairs_of:
        print(f"compute_flow: wrote the optical flow of {len(pairs_of)} training videos to {out}")
    else:
        print(f"compute_flow: nothing to do, as no loss reads the flow of {name}")
    return index


def _lacking(task: Task) -> int:
    return len(task.lacking)


def _compute_videos(
    frames_root: Path, params: FlowParams, version: str, tasks: Sequence[Task]
) -> Iterator[dict[str, Any]]:
    """Write each video's flow; yield its row of the index, with `skipped` pairs and `marks`.

    This thread only runs the method. Others decode the next frames, and pack the last fields.
    """
    method = _new_estimator(params, version) if any(map(_lacking, tasks)) else None
    on_gpu = method if isinstance(method, TorchMethod) and method.device.type != "cpu" else None
    threads = max(1, min(_THREADS, core_count() // 2)) if on_gpu else 1

    def batch_size(height: int, width: int) -> int:
        return (on_gpu and on_gpu.filling_pairs(height, width)) or params.batch_size

    def start(images: np.ndarray, pairs: list[Pair]) -> Callable[[], Sequence[np.ndarray]]:
        if on_gpu:
            return on_gpu.start_quantised(images, pairs, QUANTUM)
        assert method is not None
        both = method.estimate_both(images, pairs)
        ways = [to_stored_grid(way, params.stored_stride) for way in both]
        # Copies: a method may fill the same array again.
        fields = [field.copy() for pair in zip(*ways, strict=True) for field in pair]
        return lambda: fields

    size = partial(running_size, params=params)
    videos = decoded_batches(FrameStore(frames_root), tasks, size, batch_size, threads)
    with closing(videos), WriteBehind(threads) as behind:
        try:
            for task, batches in zip(tasks, videos, strict=True):
                parts = []
                for pairs, images, indices in batches:
                    fields = start(images, indices)
                    parts.append(behind.submit(_quantised, task, params, pairs, fields))
                    yield from behind.results()
                behind.submit(_write_video, task, parts, is_result=True)
                yield from behind.results()
        except GeneratorExit:
            raise
        except BaseException:  # also Ctrl-C: the videos that have their flow are kept
            yield from behind.results(wait=True)
            raise
        yield from behind.results(wait=True)


_Part = tuple[dict[Pair, np.ndarray], list[tuple[Pair, str]]]
"""The quantised flow of some pairs, both ways, and the skipped pairs with their faults."""


def _quantised(
    task: Task, params: FlowParams, pairs: Sequence[Pair], wait: Callable[[], Sequence[np.ndarray]]
) -> _Part:
    """Wait for a batch's fields on the stored grid, and quantise those that a GPU has not."""
    found = dict(zip(both_ways(pairs), wait(), strict=True))
    fields, skipped = dict[Pair, np.ndarray](), []
    for pair in pairs:
        try:
            fields |= {
                way: x if (x := found[way]).dtype == np.int16 else quantise(x, task.video, way)
                for way in both_ways([pair])
            }
        except NotStorable as error:
            if params.on_error == "stop":
                raise
            skipped.append((pair, str(error)))
    return fields, skipped


def _write_video(task: Task, parts: Sequence[Future[_Part]]) -> dict[str, Any]:
    """Write a video's kept and new flow; return its row."""
    fields, skipped = task.kept_fields(), []
    for part in parts:
        new, faults = part.result()
        fields |= new
        skipped += faults
    write_fields(task.target, fields)
    height, width = next(iter(fields.values())).shape[1:] if fields else (0, 0)
    return {
        "pairs": sorted(fields),
        "height": height,
        "width": width,
        "sha256": sha256_of(task.target),
        "skipped": skipped,
        "marks": [mark for pair, mark in task.marks.items() if pair in fields],
    }


@lru_cache(maxsize=1)
def _new_estimator(params: FlowParams, version: str) -> FlowMethod:
    """Build the method, once per process: loading a network takes seconds.

    `version`, the recipe's digest, is only a key of the cache: changed weights are loaded again.
    """
    return new_method(params)


def _pairs_by_video(frames: FrameStore, params: FlowParams) -> dict[str, list[Pair]]:
    """Return the frame pairs of each training video that the consistency loss compares."""
    if frames.index["protocol"] == "refcoco":  # pictures
        return {}
    pairs_of = {
        video: neighbour_pairs(row["annotated"], row["stored"], params.neighbours)
        for video, row in frames.videos.items()
        if row["split"] == "train"
    }
    if (frames.index["protocol"], frames.index.get("window")) == ("a2d", 2):
        # Such a window ends with its annotated frame.
        for video, pairs in pairs_of.items():
            pairs[:] = [pair for pair in pairs if pair[1] in frames.videos[video]["annotated"]]
    return pairs_of


def neighbour_pairs(annotated: list[int], stored: list[int], neighbours: int = 1) -> list[Pair]:
    """Return the pairs of stored frames at most `neighbours` apart with one annotated, in order."""
    frames, gaps = set(stored), range(1, neighbours + 1)
    pairs = {(t, t + gap) for a in annotated for gap in gaps for t in (a - gap, a)}
    return sorted(pair for pair in pairs if frames.issuperset(pair))


def _recipe(params: FlowParams) -> dict[str, Any]:
    """Return the method's name, its sizes and its `identity`."""
    sizes = {"short_side": params.short_side, "stored_stride": params.stored_stride}
    return {"model": params.model, **sizes, **method_named(params.model).identity(params)}


def _index(
    name: str, cache: FlowCache, params: FlowParams, recipe: dict[str, Any]
) -> dict[str, Any]:
    """Return the contents of index.json."""
    rows = {task.video: cache.rows[task.target] for task in cache.tasks}
    index = {
        "name": name,
        "recipe": recipe,
        "quantum": QUANTUM,
        "videos": {
            video: {key: value for key, value in row.items() if key not in ("marks", "skipped")}
            for video, row in rows.items()
        },
        "skipped": [
            {"file": video, "pair": pair, "why": why}
            for video, row in rows.items()
            for pair, why in row["skipped"]
        ],
    }
    # With one neighbour the index is that of earlier releases, whose trainings depend on it.
    return index | ({"neighbours": params.neighbours} if params.neighbours > 1 else {})


def running_size(height: int, width: int, params: FlowParams) -> tuple[int, int]:
    """Return (rows, columns) at which the method runs: the short side is params.short_side.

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
            "Try another flow.model or flow.checkpoint, or flow.on_error: skip",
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
    # HDF5's shuffle and gzip, done here: HDF5 lets one thread work at a time.
    chunks = [zlib.compress(x.ravel().view(np.uint8).reshape(-1, 2).T.tobytes(), 6) for x in steps]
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
        flow = file.create_dataset("flow", steps.shape, steps.dtype, **options)
        for i, chunk in enumerate(chunks):
            flow.id.write_direct_chunk((i, 0, 0, 0), chunk)
    with atomic_write(path) as part:
        part.write_bytes(data.getvalue())
