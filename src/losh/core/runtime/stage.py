"""What every stage shares: parameters, errors, a record of time, work that survives a kill.

DVC deletes a stage's outputs before it runs the stage again, but not scratch/: finished items wait
in scratch/<stage>/, named by a fingerprint of inputs, parameters and code. A stage that was killed
resumes. The code of a stage is what its script imports (`stage_digest`). After an edit that changes
no behaviour, DVC runs the stage again, and it finds its work done.
"""

import contextlib
import fcntl
import functools
import hashlib
import json
import os
import platform
import resource
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import asdict, dataclass
from importlib import metadata
from pathlib import Path
from typing import IO, Any

import yaml

from losh.core.configuration import check_params, read_yaml
from losh.core.params import Params
from losh.core.runtime.code import OF_A_BASE, ONLY_REPORTING, TOOL, has_code, stage_code
from losh.core.runtime.files import content_digest, folder_files, write_json
from losh.core.runtime.layout import ROOT, SOURCE, code_path
from losh.core.runtime.machine import core_count, keep_freed_memory
from losh.core.runtime.program import code_digest
from losh.core.runtime.progress import listening
from losh.core.runtime.stopping import Stopped, say_stopped
from losh.core.runtime.way_back import ABSENT, as_edit, edits, way_back
from losh.core.runtime.way_back import RESTORE as RESTORE
from losh.errors import UserError, disk_advice, one_line_errors

SCRATCH = Path("scratch")
PARAMS = Path("params.yaml")
CODE = ("stages/", "src/")
"""Folders of code and embedded weights; other deps are a stage's inputs."""
RECORDS = SCRATCH / "stages"
TRIAL = SCRATCH / "trial"
RESUME = "LOSH_RESUME"
"""Environment variable by which a user lets a training go on after an edit: `resume_value`."""
STAGES = (
    *("check", "download", "extract_frames", "compute_flow", "parse_text", "compute_features"),
    *("find_candidates", "train_data", "train", "evaluate", "report"),
)
"""Ours. dvc.yaml may hold others, in any form that DVC accepts."""


def run_stage(work: Callable[[Params], object]) -> None:
    """Run a stage without arguments, with the parameters of params.yaml."""
    with running_stage() as params:
        work(params)


@contextlib.contextmanager
def running_stage() -> Iterator[Params]:
    """Run the block as a stage, with its errors and records; yield params.yaml's parameters."""
    keep_freed_memory()
    try:
        with one_line_errors(), way_back(_stage_name()):
            values = read_yaml(PARAMS)
            params = check_params(values)
            if params.trial:
                _begin_trial()
            with recorded(), _unedited(values):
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
def _unedited(values: dict[str, Any]) -> Iterator[None]:
    """Fail after the block if this stage's parameters or code were edited during it.

    DVC reads both again when a stage ends, and would record the new ones as if they had been used.

    Args:
        values: of params.yaml, as the stage has read them.
    """
    stage, dataset = Path(sys.argv[0]).stem, "".join(sys.argv[1:2])
    if stage not in _stages():  # a user's own script
        yield
        return
    keys = [key.replace("${key}", dataset) for key in _of_stage(stage, "params", values)]
    code, environment = stage_files(stage, **values), dict(os.environ)
    paths = (code_path(ROOT, f"{SOURCE}/{name}") for name in ONLY_REPORTING.get(stage, ()))
    reporting = {path: code_digest(path) for path in paths if path.exists()}
    yield
    now = read_yaml(PARAMS)
    changed = (one for key in keys for one in edits(key, _value(values, key), _value(now, key)))
    edited = [as_edit(key, old) for key, old, _ in changed]
    new_code = stage_files(stage, **values)
    advice = (
        "Undo that and run it again to take the finished work from scratch/, or run it again with "
        "the change"
    )
    if files := changed_files(code, new_code):
        if stage == "train" and not edited:
            value = resume_value(fingerprint(code), fingerprint(new_code))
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
    if any(path.exists() and code_digest(path) != old for path, old in reporting.items()):
        _draw_again(stage, environment)


def _draw_again(stage: str, environment: dict[str, str]) -> None:
    """Replace this process by a new run of the stage, which reuses the work and draws it anew."""
    what = f"note: code that logs or draws changed while {stage} ran"
    if "RANK" not in environment:
        print(f"{what}, so its curves are drawn again", flush=True)
        os.execve(sys.executable, [sys.executable, *sys.argv], environment | {"LOSH_REUSE": "1"})
    elif environment["RANK"] == "0":  # torchrun's processes cannot meet a second time
        print(f"{what}. `dvc repro -f -s {stage}` draws its curves again, without training")


def changed_files(before: dict[str, str], now: dict[str, str]) -> list[str]:
    """Return the names in which two `stage_files` differ."""
    return sorted({name for name, _ in before.items() ^ now.items()})


def resume_value(before: str, now: str) -> str:
    """Name one edit by the `stage_digest` before and after it.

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


def fingerprint(*parts: Any) -> str:
    """Return 16 hex digits that change when any of the JSON-able parts changes."""
    text = json.dumps(parts, sort_keys=True, default=str)
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def draw(name: str) -> float:
    """Return a number from 0 to 1 that depends on the name alone, to take a share of the data."""
    return int.from_bytes(hashlib.sha256(name.encode()).digest()[:8], "big") / 2**64


def library_versions(*names: str) -> dict[str, str]:
    """Return the versions of those of the named distributions that are installed."""
    versions = {}
    for name in names:
        with contextlib.suppress(metadata.PackageNotFoundError):
            versions[name] = metadata.version(name)
    return versions


def stage_digest(stage: str, **sections: Any) -> str:
    """Digest the `stage_files`: 16 hex digits that name a stage's work in scratch/."""
    return fingerprint(stage_files(stage, **sections))


def stage_files(stage: str, **sections: Any) -> dict[str, str]:
    """Return the code and weight files that decide a stage's results, each with its `code_digest`.

    Args:
        stage: its name in dvc.yaml.
        sections: of params.yaml; `model` has the base that `${model.base}` in dvc.yaml names.

    Raises:
        UserError: there is no dvc.yaml next to src/.
    """
    bases = _bases(stage, sections)
    code, files = _code(stage, bases), {}
    for name in _watched(stage, sections, code):
        if (path := code_path(ROOT, name)).is_file():
            files[name] = path
        else:
            files |= {f"{name}/{inner}": file for inner, file in folder_files(path)}
    idle = code - _code(stage, bases, ONLY_REPORTING[stage]) if stage in ONLY_REPORTING else ()
    # An empty __init__.py would count only while dvc.yaml names its whole folder.
    return {n: code_digest(path) for n, path in files.items() if n not in idle and has_code(path)}


def watched_digest(stage: str, **sections: Any) -> str:
    """Digest the bytes of all of a stage's code, as DVC would; arguments as for `stage_files`."""
    return _digest(_watched(stage, sections, _code(stage, _bases(stage, sections))))


def _bases(stage: str, sections: dict[str, Any]) -> list[str]:
    base = sections.get("model", {}).get("base")
    bases = [base] if base else []
    # What evaluate runs depends on the model file too, which is not known here.
    if stage == "evaluate" or sections.get("train", {}).get("fallback"):
        bases.append(TOOL)
    return bases


def _watched(stage: str, sections: dict[str, Any], code: set[str]) -> set[str]:
    names = _named_code(stage, sections)
    if stage in OF_A_BASE:  # dvc.yaml names what the default's base shares with others
        idle = (name for name in names if not any(_holds(name, file) for file in code))
        names -= {name for name in idle if _holds(f"{SOURCE}/bases", name)}
    return names | _unnamed(code, names)


def unnamed_code(stage: str, params: Params, other_bases: Iterable[str] = ()) -> str | None:
    """Digest the code that a stage runs and dvc.yaml does not name; None if there is none.

    That is what another base or a fallback imports, and a reader at its earlier place.

    Args:
        other_bases: those of further model files that the stage loads, and `TOOL` if it may run.
    """
    code = _code(stage, [params.model.base, *other_bases, *[TOOL] * bool(params.train.fallback)])
    unnamed = _unnamed(code, _named_code(stage, params.by_section()))
    return _digest(unnamed) if unnamed else None


def _code(stage: str, bases: list[str], without: Iterable[str] = ()) -> set[str]:
    script = ROOT / "stages" / f"{stage}.py"
    return {f"{SOURCE}/{name}" for name in stage_code(script, bases, without)}


def _named_code(stage: str, sections: dict[str, Any]) -> set[str]:
    return {dep for dep in _of_stage(stage, "deps", sections) if dep.startswith(CODE)}


def _unnamed(code: set[str], deps: set[str]) -> set[str]:
    return {file for file in code if not any(_holds(dep, file) for dep in deps)}


def _holds(folder: str, file: str) -> bool:
    return f"{file}/".startswith(f"{folder}/")


def _digest(names: set[str]) -> str:
    existing = sorted(name for name in names if code_path(ROOT, name).exists())  # else DVC stops
    return fingerprint([(name, content_digest(code_path(ROOT, name))) for name in existing])


def stage_params(stage: str, **sections: Any) -> dict[str, Any]:
    """Return the parameters that a stage depends on, by their dotted names in dvc.yaml."""
    keys = _of_stage(stage, "params", sections)
    values = {key: _value(sections, key) for key in keys}
    return {key: value for key, value in values.items() if value is not ABSENT}  # else the user's


def missing_params(values: dict[str, Any]) -> list[str]:
    """Return the keys that stages depend on and the values of a params.yaml lack."""
    ours = (stage for stage in _stages() if stage in STAGES)
    keys = {key for stage in ours for key in _of_stage(stage, "params", values)}
    return sorted(key for key in keys if "${" not in key and _value(values, key) is ABSENT)


def _value(values: Any, key: str) -> Any:
    for part in key.split("."):
        values = values.get(part, ABSENT) if isinstance(values, dict) else ABSENT
    return values


def _stages() -> dict[str, Any]:
    path = ROOT / "dvc.yaml"
    if not path.is_file():
        raise UserError(
            f"{path} is missing", "Run stages in a clone of the repository, with src/ and dvc.yaml"
        )
    return _parse(path.read_text(encoding="utf-8"))["stages"]


_parse = functools.lru_cache(maxsize=1)(yaml.safe_load)


def _of_stage(stage: str, part: str, sections: dict[str, Any]) -> list[str]:
    entry = _stages()[stage]
    base = sections.get("model", {}).get("base", "")
    items = entry.get("do", entry).get(part, [])
    # A mapping names the keys of further files of parameters.
    named = (key for one in items if isinstance(one, dict) for key in one.get(PARAMS.name) or ())
    texts = [*(one for one in items if isinstance(one, str)), *named]
    return [text.replace("${model.base}", base) for text in texts]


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
