"""What every stage shares: parameters, errors, a record of time, work that survives a kill.

DVC deletes a stage's outputs before it runs the stage again, but not scratch/: finished items wait
in scratch/<stage>/, named by their `cache_key`. A stage that was killed resumes.
"""

import contextlib
import fcntl
import hashlib
import json
import os
import platform
import re
import resource
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import IO, Any

from losh.core.configuration import check_params, read_yaml
from losh.core.params import Params
from losh.core.runtime import loaded_files
from losh.core.runtime.cache_key import CODE_DIGESTS, CacheKey, StageCode, cache_key
from losh.core.runtime.cache_users import note_experiment
from losh.core.runtime.code import HARMLESS
from losh.core.runtime.dvc_files import (
    STAGES,
    cached_file,
    resolved_entry,
    stage_definitions,
    value_at,
    write_to_cache,
    written_entry,
)
from losh.core.runtime.files import fingerprint, project_folder, read_json, write_json
from losh.core.runtime.git import require_collectable, require_tracked, show_edit_to_git
from losh.core.runtime.layout import PARAMS, SCRATCH, SOURCE
from losh.core.runtime.machine import core_count, keep_freed_memory
from losh.core.runtime.progress import listening
from losh.core.runtime.stopping import Stopped, say_stopped
from losh.core.runtime.way_back import ABSENT, as_edit, edits, way_back
from losh.core.runtime.way_back import RESTORE as RESTORE
from losh.errors import UserError, disk_advice, one_line_errors

RECORDS = SCRATCH / "stages"
TRIAL = SCRATCH / "trial"
RESUME = "LOSH_RESUME"
"""Environment variable by which a user lets a training go on after an edit: `resume_value`."""
NAMED_FILES = SCRATCH / "watched_by_check.json"
"""The `files` and `datasets` that the stage check watches, because parameters name them."""
OUTPUTS = (
    "inputs",
    "code",
    "raw",
    "frames",
    "flow",
    "features",
    "short_text",
    "candidates",
    "model",
    "evaluate",
)
"""Folders of data/ that our stages write."""
_TOOLS_FOLDERS = re.compile(r"LOSH_\w+|(HF|TORCH|TRITON|CUDA|XDG)\w*_(HOME|CACHE|DIR)|MPLCONFIGDIR")
"""Variables that may put a dataset or a library's cache into the project."""


def run_stage(work: Callable[[Params], object]) -> None:
    """Run a stage without arguments, with the parameters of params.yaml."""
    with running_stage() as params:
        work(params)


@contextlib.contextmanager
def running_stage() -> Iterator[Params]:
    """Run the block as a stage, with its errors and records; yield params.yaml's parameters."""
    keep_freed_memory()
    show_edit_to_git(PARAMS)
    try:
        with one_line_errors(), way_back(_stage_name()):
            require_collectable()
            values = read_yaml(PARAMS)
            params = check_params(values)
            if params.trial:
                _begin_trial()
            with recorded(), _watched(values):
                yield params
    except KeyboardInterrupt:  # of a script without `stop_quietly`
        say_stopped()
        raise Stopped from None


def _begin_trial() -> None:
    """Refuse a trial that an experiment has left in params.yaml; else prepare to time this stage.

    Raises:
        UserError: `dvc exp run` did not start this stage.
    """
    if "DVC_EXP_BASELINE_REV" not in os.environ:
        raise UserError(
            "trial is set, so this would run on a few videos",
            "For the whole run set it to null; a trial is `dvc exp run --temp -S trial=8`",
        )
    # A pool's start would hide the time of so few items.
    if Path(sys.argv[0]).stem.startswith(("extract", "compute", "find")):
        os.environ.update(LOSH_WORKERS="1", LOSH_CLUSTER="")


def scratch_of(params: Params) -> Path:
    """Return a run's scratch folder. A trial has its own, since a stage prunes the one it uses."""
    return TRIAL.absolute() if params.trial else SCRATCH


def _stage_name() -> str:
    return "@".join([Path(sys.argv[0]).stem, *sys.argv[1:2]])


@contextlib.contextmanager
def _watched(values: dict[str, Any]) -> Iterator[None]:
    """Make DVC's record of the block true: it reads parameters and deps when a stage has ended.

    Args:
        values: of params.yaml, as the stage has read them.

    Raises:
        UserError: they or a file were edited meanwhile, or an experiment would lose a file.
    """
    stage, dataset = Path(sys.argv[0]).stem, "".join(sys.argv[1:2])
    if stage == "check" or stage not in stage_definitions():
        yield
        return
    note_experiment()
    code, environment = StageCode.as_checked(stage, values), dict(os.environ)
    before, reporting = _inputs_of(code, dataset, values), code.reporting()
    with loaded_files.unrecorded():
        entry = resolved_entry(stage, code.base, dataset)
    projects = [Path.cwd(), project_folder()] if stage in STAGES and stage != "report" else []
    known = [name for name in code.for_dvc() if not name.endswith("/")]
    known += [*code.imports.found, *filter(code.counts_whole, entry.deps), *entry.others]
    with loaded_files.recording(code.record, projects, [*known, *entry.outs, *_no_inputs(stage)]):
        yield
    _require_unedited(stage, before, _inputs_of(code, dataset, read_yaml(PARAMS)))
    if code.reporting() != reporting:
        _draw_again(stage, environment)
    if os.environ.get("RANK", "0") != "0":
        return
    if unlisted := code.unlisted(entry.deps):
        folders = {Path(name) for name in unlisted if name.endswith("/")}
        outer = [name for name in unlisted if folders.isdisjoint(Path(name).parents)]
        print(
            f"note: {stage} read {len(outer)} file(s) or folder(s) that DVC cannot see in other "
            "clones. Add to its deps in dvc.yaml: "
            + ", ".join(f"`- {name.rstrip('/')}`" for name in outer[:10])
        )
        require_tracked(unlisted)
    if (digest := f"{CODE_DIGESTS}/{stage}.json") in entry.deps:
        _update_digest(code, Path(digest))


def _update_digest(code: StageCode, path: Path) -> None:
    """Write the digest of the code that ran: `dvc repro -s` runs without the stage check."""
    checked = path.is_file() and path.read_bytes()
    code.write_digest()
    if (content := path.read_bytes()) != checked:
        with contextlib.suppress(OSError):  # `dvc checkout` replaces only what the cache holds
            write_to_cache(cached_file(hashlib.md5(content).hexdigest()), content)


def _no_inputs(stage: str) -> list[str]:
    """Return the files and folders that are watched in another way, or decide no result."""
    named = read_json(NAMED_FILES, "dvc repro check") if NAMED_FILES.is_file() else {}
    sources = ["data/sources", *named.get("datasets", [])]
    return [
        *named.get("files", []),
        *(sources if stage in ("download", "extract_frames") else []),
        *(f"data/{name}" for name in (*OUTPUTS, "train_data.json", "sources-unpacked")),
        *(f"{SOURCE}/{name}" for name in HARMLESS),
        *(str(SCRATCH), str(PARAMS), "dvc.yaml", "dvc.lock", ".dvcignore", ".gitignore", "metrics"),
        *(sys.prefix, tempfile.gettempdir()),
        *(value for name, value in os.environ.items() if _TOOLS_FOLDERS.fullmatch(name)),
    ]


def _inputs_of(code: StageCode, dataset: str, values: dict[str, Any]) -> CacheKey:
    """Return a stage's key with all its parameters, also those that it adds item by item."""
    key = cache_key(code.stage, dataset, values, code.other_bases)
    names = written_entry(code.stage, code.base, dataset).params
    return replace(key, params=key.params | {name: value_at(values, name) for name in names})


def _require_unedited(stage: str, before: CacheKey, now: CacheKey) -> None:
    edited = [as_edit(key, old) for key, old, _ in edits("", before.params, now.params)]
    advice = (
        "Undo that and run it again to take the finished work from scratch/, or run it again with "
        "the change"
    )
    if files := changed_files(before.files, now.files):
        if stage == "train" and not edited:
            value = resume_value(fingerprint(before.files), fingerprint(now.files))
            advice = (
                f"`{RESUME}={value} dvc repro` keeps the finished training and records the edit; "
                "`dvc repro` trains again"
            )
        edited.append(f"{', '.join(files)} of the code")
    if edited:
        raise UserError(
            f"{', '.join(edited)} changed while {stage} ran, so DVC must not record its result",
            advice,
        )


def _draw_again(stage: str, environment: dict[str, str]) -> None:
    """Replace this process by a new run of the stage, which reuses the work and draws it anew."""
    what = f"note: code that logs or draws changed while {stage} ran"
    if "RANK" not in environment:
        print(f"{what}, so its curves are drawn again", flush=True)
        os.execve(sys.executable, [sys.executable, *sys.argv], environment | {"LOSH_REUSE": "1"})
    elif environment["RANK"] == "0":  # torchrun's processes cannot meet a second time
        print(f"{what}. `dvc repro -f -s {stage}` draws its curves again, without training")


def changed_files(before: dict[str, str], now: dict[str, str]) -> list[str]:
    """Return the names in which two `CacheKey.files` differ."""
    return sorted({name for name, _ in before.items() ^ now.items()})


def resume_value(before: str, now: str) -> str:
    """Name one edit by the fingerprints of `CacheKey.files` before and after it.

    A variable that stays set, as in a requeued job, then accepts no later edit.
    """
    return f"{before[:8]}-{now[:8]}"


def run_dataset_stage(work: Callable[[Params, str], object]) -> None:
    """Run a stage whose only argument is the name of a dataset in params.yaml."""
    with dataset_stage() as (params, name):
        work(params, name)


@contextlib.contextmanager
def dataset_stage() -> Iterator[tuple[Params, str]]:
    """As `running_stage`; also yield the dataset that the script's only argument names."""
    with running_stage() as params:
        name = sys.argv[1] if len(sys.argv) == 2 else ""
        if name not in params.datasets:
            raise UserError(
                f"{sys.argv[0]} takes the name of a dataset of params.yaml "
                f"({', '.join(params.datasets)}), not {name!r}"
            )
        yield params, name


@dataclass(frozen=True)
class StageRecord:
    """Time and memory of a stage's last successful run on this machine."""

    stage: str
    """Its name in DVC: `train`, `evaluate@moving_shapes`."""
    seconds: float
    """Without Python's own start."""
    memory_mb: int
    """Peak of the largest process."""
    gpu_memory_mb: int | None
    """Peak of PyTorch's memory on the main process's GPU; None without one."""
    processes: int
    device: str
    """The GPU's name, or `CPU`, and the cores that the process may use."""
    item_seconds: float = 0.0
    """The part of `seconds` that grows with the number of videos, samples or steps."""


class _ItemClock:
    """Times the items of a stage's own progress bars: those whose first word is in its name.

    The first item also loads models and starts workers, so a bar's speed is taken after it. Items
    may come in batches, so it is taken up to the last but one that is shown.
    """

    def __init__(self, stage: str) -> None:
        self.words = stage.partition("@")[0].split("_")
        self.bars: list[list[tuple[float, float]]] = []
        """Of each bar, (part done, time) at its start, its first item, and the last two."""

    def __call__(self, done: float, title: str) -> None:
        if title.partition(" ")[0].rstrip(",") not in self.words:
            return
        if not self.bars or done < self.bars[-1][-1][0]:
            self.bars.append([(done, time.monotonic())])
        elif done > self.bars[-1][-1][0]:
            self.bars[-1].append((done, time.monotonic()))
            del self.bars[-1][2:-2]

    def seconds(self) -> float:
        """Return the time that all items would have taken at their bars' speeds."""
        total = 0.0
        for points in (bar for bar in self.bars if len(bar) > 1):
            first, last = {2: points, 3: points[1:]}.get(len(points), (points[1], points[-2]))
            total += (last[1] - first[1]) / (last[0] - first[0]) * (1 - points[0][0])
        return total


@contextlib.contextmanager
def recorded(folder: Path = RECORDS) -> Iterator[None]:
    """Write a record of the block to `folder` if it succeeds and this is the main process.

    Raises:
        UserError: a disk is full. Each process of a stage runs in this block.
    """
    start, clock = time.monotonic(), _ItemClock(_stage_name())
    with disk_advice(Path("data"), SCRATCH, Path(tempfile.gettempdir())), listening(clock):
        yield
    # A process that has launched others has the size of their world, and no rank.
    launched = "WORLD_SIZE" in os.environ and "RANK" not in os.environ
    if launched or os.environ.get("RANK", "0") != "0":
        return
    torch = sys.modules.get("torch")  # a stage without tensors has not imported it
    gpu = torch.cuda if torch and torch.cuda.is_initialized() else None
    with contextlib.suppress(OSError):  # no reason for a stage to fail
        record = StageRecord(
            stage=_stage_name(),
            seconds=round(time.monotonic() - start, 1),
            memory_mb=round(_peak_memory() / 1e6),
            gpu_memory_mb=round(gpu.max_memory_allocated() / 1e6) if gpu else None,
            processes=int(os.environ.get("WORLD_SIZE", "1")),
            device=f"{gpu.get_device_name() if gpu else 'CPU'}, {core_count()} cores",
            item_seconds=round(clock.seconds(), 3),
        )
        write_json(folder / f"{record.stage}.json", asdict(record))


def _peak_memory() -> int:
    """Return the peak memory in bytes of this process or of the largest that it started.

    Linux's getrusage includes what this process was before it became Python, a fork of DVC; VmHWM
    does not (proc(5)).
    """
    if platform.system() == "Darwin":  # no /proc, and getrusage counts bytes
        users = (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)
        return max(resource.getrusage(who).ru_maxrss for who in users)
    status = Path("/proc/self/status").read_text()
    own = int(status.partition("VmHWM:")[2].split()[0])
    return 1024 * max(own, resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)


def read_records(folder: Path = RECORDS) -> dict[str, StageRecord]:
    """Return every record by its stage's name, without those of other versions."""
    records = {}
    for path in sorted(folder.glob("*.json")):
        with contextlib.suppress(ValueError, TypeError):
            record = StageRecord(**json.loads(path.read_text(encoding="utf-8")))
            records[record.stage] = record
    return records


def missing_params(values: dict[str, Any]) -> list[str]:
    """Return the keys that stages depend on and the values of a params.yaml lack."""
    base = values.get("model", {}).get("base", "")
    keys = {key for stage in STAGES for key in written_entry(stage, base).params}
    return sorted(key for key in keys if "${" not in key and value_at(values, key) is ABSENT)


def prune(folder: Path, keep: set[str]) -> None:
    """Remove the files of `folder` whose names are not in `keep`: items of earlier inputs."""
    for path in folder.glob("*"):
        if path.name not in keep and path.is_file():
            path.unlink()


def keep_newest(folders: Iterable[Path], count: int) -> None:
    """Remove folders, but for the `count` that changed last and those that a process has locked."""
    changed = {}
    for path in folders:
        with contextlib.suppress(FileNotFoundError):  # another experiment has just removed it
            changed[path] = path.stat().st_mtime_ns
    for path in sorted(changed, key=changed.__getitem__, reverse=True)[count:]:
        with locked(path) as is_free:
            if is_free:
                shutil.rmtree(path, ignore_errors=True)
                _lock_of(path).unlink(missing_ok=True)


@contextlib.contextmanager
def locked(folder: Path, wait: bool = False) -> Iterator[bool]:
    """Lock a folder during the block, or until this process dies; yield whether that worked.

    A POSIX lock belongs to this process alone: forked workers do not keep it. It never works where
    the file system has no locks, so that nothing is removed there.

    Args:
        wait: for another process that has locked it.
    """
    folder.parent.mkdir(parents=True, exist_ok=True)
    for is_last in (False, False, True):
        with _lock_of(folder).open("a") as file:
            is_ours = _lock(file, fcntl.LOCK_NB)
            if wait and is_ours is False:
                print(f"waiting for another process that works in {folder}", flush=True)
                is_ours = _lock(file)
            # Whoever removes a folder removes its lock, which then keeps nobody out.
            if not is_ours or os.fstat(file.fileno()).st_nlink or is_last:
                yield bool(is_ours)
                return


def _lock(file: IO[str], option: int = 0) -> bool | None:
    """Lock a file; return False if another process has, None if the file system has no locks."""
    try:
        fcntl.lockf(file, fcntl.LOCK_EX | option)
    except (BlockingIOError, PermissionError):
        return False
    except OSError:
        return None
    return True


def _lock_of(folder: Path) -> Path:
    # Not in the folder, whose time says when its work last changed.
    return folder.with_name(f".{folder.name}.lock")
