"""The part of the stage check that says how much disk a run needs, and refuses one without it."""

import shutil
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from losh.core.dotted import value_at
from losh.core.params import Params, Section
from losh.core.reuse.dvc_files import (
    dvc_cache,
    locked_outs,
    locked_params,
    locked_stages,
    md5_of,
    project_params,
)
from losh.core.reuse.store import item_folders, release_items
from losh.core.reuse.video_cache import settings_mark
from losh.core.runtime.files import resolve_in_repo
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.locks import size_of
from losh.core.runtime.machine import whole_number
from losh.errors import DISKS, UserError, disk_of
from losh.train.saved_runs import LAST

QUIET = 1e9
"""Bytes below which a run that fits says nothing."""
PREPARED = ("download", "extract_frames", "compute_flow", "compute_features")


@dataclass(frozen=True)
class _Need:
    """Bytes of one kind that are still to be written into a folder."""

    what: str
    size: float
    folder: Path


def check_disk(params: Params, data: Path = Path("data")) -> None:
    """Remove what `dvc gc` has left in scratch/, then print what the run needs of each disk.

    Raises:
        UserError: a disk has less room than the estimate, unless LOSH_DISK_CHECK is 0.
    """
    for folder in item_folders():
        release_items(folder)
    refuses = whole_number("LOSH_DISK_CHECK", least=0) != 0
    by_disk: dict[Path, Counter[str]] = {}
    for need in _needs(params, data):
        if need.size >= 1:
            by_disk.setdefault(disk_of(need.folder), Counter())[need.what] += round(need.size)
    lines, is_lacking = [], False
    for disk, sizes in by_disk.items():
        total, free = sizes.total(), shutil.disk_usage(disk).free
        parts = [f"{what} {as_size(size)}" for what, size in sizes.items() if size >= total / 100]
        lines.append(
            f"about {as_size(total)} more on {disk} ({', '.join(parts)}), "
            f"which has {as_size(free)} free"
        )
        is_lacking |= total > free
    needed = f"this run needs {', and '.join(lines)}"
    if is_lacking and refuses:
        raise UserError(
            needed,
            f"Make room, or move scratch/ and DVC's cache to a larger disk ({DISKS}). This is an "
            "estimate: LOSH_DISK_CHECK=0 runs all the same",
        )
    if is_lacking or sum(sizes.total() for sizes in by_disk.values()) >= QUIET:
        is_twice = disk_of(dvc_cache()) != disk_of(resolve_in_repo(SCRATCH))
        twice = f". With scratch/ on the disk of DVC's cache, all is stored once ({DISKS})"
        print(f"disk: {needed}{twice * is_twice}")


def as_size(size: float) -> str:
    """Write a number of bytes in MB or GB."""
    return (
        f"{size / 1e9:,.1f} GB" if size >= 1e9 else f"{size / 1e6:.{0 if size >= 1e7 else 1}f} MB"
    )


def _needs(params: Params, data: Path) -> Iterator[_Need]:
    """Yield what the stages that DVC will run have yet to write."""
    due = _due_stages()
    unprepared = [name for name in params.datasets if any(due(f"{s}@{name}") for s in PREPARED)]
    trains = due("train") or not set(unprepared).isdisjoint(params.train.datasets)
    if not (unprepared or trains):
        return
    from losh.checks.sizes import dataset_sizes, download_sizes, training_sizes  # imports PyAV

    def output(what: str, size: float, stage: str, finished: float, out: Path) -> Iterator[_Need]:
        """Count an output in scratch/, and again if DVC's cache cannot link to it there."""
        items = resolve_in_repo(SCRATCH / stage)
        yield _Need(what, size - finished, items)
        if disk_of(dvc_cache()) != disk_of(items):
            # Of a stopped stage, which has no output, the cache has nothing yet.
            yield _Need(f"{what} in DVC's cache", size - finished * out.exists(), dvc_cache())

    fetched, unpacked = download_sizes([x for x in unprepared if due(f"download@{x}")], params)
    yield _Need("downloads", fetched, resolve_in_repo(data / "sources"))
    yield _Need("unpacking", unpacked, resolve_in_repo(data / "sources-unpacked"))
    videos = {}
    for name in unprepared:
        sizes = dataset_sizes(name, params)
        videos[name] = sizes.videos
        if due(f"download@{name}") or due(f"extract_frames@{name}"):
            yield _Need("unpacking", sizes.unpacked, resolve_in_repo(data / "sources-unpacked"))
        for what, stage, section, size, count in (
            ("frames", "extract_frames", params.frames, sizes.frames, sizes.videos),
            ("flow", "compute_flow", params.flow, sizes.flow, sizes.train_videos),
        ):
            if due(f"{stage}@{name}") and count:
                done = _finished_videos(resolve_in_repo(SCRATCH / stage / name), stage, section)
                yield from output(what, size, stage, size * done / count, data / what / name)
        if due(f"compute_features@{name}") and sizes.features:
            # Which folder serves this run only the stage can tell; it checks the room again.
            folders = resolve_in_repo(SCRATCH / "compute_features" / "frames").glob("[!.]*")
            finished = max(map(size_of, folders), default=0)
            out = data / "features" / name
            yield from output("features", sizes.features, "compute_features", finished, out)
    if trains:
        tables = {name: data / "raw" / name / "expressions.csv" for name in params.train.datasets}
        expressions = sum(
            table.read_bytes().count(b"\n")
            if table.is_file() and not params.trial
            else 3 * videos.get(name, 0)
            for name, table in tables.items()
        )
        model, state = training_sizes(params, expressions)
        model += model / 2 * len(params.train.kept_epochs)
        work = resolve_in_repo(SCRATCH / "train")
        stopped = [folder for folder in work.glob("[!.]*") if not (folder / LAST).exists()]
        yield _Need("model", model, work)
        yield _Need("training state", state - max(map(size_of, stopped), default=0), work)
        if disk_of(data) != disk_of(work):  # until DVC has taken it
            yield _Need("model in data/", model, data)
        if disk_of(data) != disk_of(dvc_cache()):
            yield _Need("model in DVC's cache", model, dvc_cache())


def _finished_videos(items: Path, stage: str, section: Section) -> int:
    """Count the videos that have an item of these settings."""
    if not items.is_dir():
        return 0
    mark = f".{settings_mark(stage, section, items.name)}."
    return len({path.name.partition(mark)[0] for path in items.glob(f"*{mark}*.json")})


def _due_stages() -> Callable[[str], bool]:
    """Return what tells by dvc.lock whether DVC will run a stage: DVC's status takes seconds.

    It compares parameters and single files, and follows the stages before. Folders of code are not
    read.
    """
    stages, values = locked_stages(), project_params()
    makers = {path: name for path, (name, _) in locked_outs(stages).items()}

    @cache
    def is_due(name: str) -> bool:
        stage = stages.get(name)
        if stage is None or any(value_at(values, k) != x for k, x in locked_params(stage).items()):
            return True
        for dep in stage.get("deps", ()):
            path, maker = Path(dep["path"]), makers.get(dep["path"], "check")
            if maker != "check" and is_due(maker):
                return True
            if path.is_file() and md5_of(path) != dep.get("md5"):
                return True
        return not all(Path(out["path"]).exists() for out in stage.get("outs", ()))

    return is_due
