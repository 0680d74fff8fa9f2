"""A stage's finished videos in scratch/, which a project shares with its experiments' copies."""

import hashlib
import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from os.path import isdir
from pathlib import Path
from typing import Any, Protocol, TypeVar

from losh.core.dotted import as_edit, edits
from losh.core.params import Section
from losh.core.reuse.cache_key import cache_key, changed_files, must_recompute, say_reused
from losh.core.runtime.files import (
    copy_file,
    link,
    project_folder,
    quoted,
    read_json,
    resolve_in_repo,
    sha256_of,
    write_json,
)
from losh.core.runtime.locks import locked, prune
from losh.core.runtime.parallel import WorkerRequirements, map_parts
from losh.core.runtime.progress import Progress
from losh.errors import some_of

_NAMED = 5
"""Edits that a line names."""


class _Task(Protocol):
    @property
    def target(self) -> Path:
        """The item: the file in scratch/ that the task writes, named by all that decides it."""


Task = TypeVar("Task", bound=_Task)


class VideoCache:
    """The loop of a stage that keeps a file for each video: skip, compute, link, prune.

    An item may have a row of the stage's index. That waits in a .json beside it, is written last,
    and marks the item as finished.

    Args:
        stage: as in dvc.yaml.
        out: the stage's output, into which nothing has been linked yet.
        folder: of the items, from `shared_items`.
        mark: the part of the names that the items of this code and these settings share.

    Attributes:
        files: those of `folder` before this run.
    """

    def __init__(self, stage: str, dataset: str, out: Path, folder: Path, mark: str = "") -> None:
        self.stage, self.dataset, self.out, self.folder = stage, dataset, out, folder
        self._added = _AddedFiles(out, folder, mark)
        # One listing instead of many exists(): a network file system may cache a file's absence.
        self.files = set(folder.iterdir())

    def rows(self, items: Mapping[str, Path]) -> dict[str, Any]:
        """Return video -> row, of those of these videos that are finished."""
        return {
            video: read_json(row_of(item), "dvc repro")
            for video, item in items.items()
            if {item, row_of(item)} <= self.files
        }

    def compute(
        self,
        work: Callable[[Sequence[Task]], Iterable[Any]],
        missing: Sequence[Task],
        total: int,
        requirements: WorkerRequirements,
        unit: str = "video",
        size: Callable[[Task], int] = lambda _: 1,
        check: Callable[[Any], object] = lambda _: None,
    ) -> list[Any]:
        """Say how much is reused, and run the missing tasks in one process or several.

        Args:
            work: writes the items of some tasks, and yields a result after each. A dict is kept as
                the item's row. Workers import it, as for `map_parts`.
            total: the units of all tasks, missing or not.
            size: returns the units that a task has to compute.
            check: gets each result as it arrives, and may raise to stop early.

        Returns:
            Each task's result.
        """
        count, results = sum(map(size, missing)), []
        if reused := total - count:
            say_reused(f"{self.stage}@{self.dataset}", f"{reused} of {total} {unit}s")
        title = f"{self.stage.rpartition('_')[2]} {self.dataset}"
        finish = partial(_finish_items, work, self._added.after_item)
        with (
            Progress(desc=title, total=count, unit=unit, disable=not count) as bar,
            map_parts(finish, missing, requirements) as computed,
        ):
            for task, result in zip(missing, computed, strict=True):
                check(result)
                results.append(result)
                bar.update(size(task))
        self._added.note()
        return results

    def link(self, items: Mapping[str, Path], suffix: str, subfolder: str = "") -> None:
        """Make the items the output's only videos, each as <video><suffix>."""
        folder = self.out.absolute() / subfolder
        # Slurm lacks DVC's removal. The index is written last: without it the output is incomplete.
        (self.out / "index.json").unlink(missing_ok=True)
        for stale in {*folder.glob(f"*{suffix}")} - self._added.paths():
            stale.unlink()
        for video, item in items.items():
            _link_item(item, folder / f"{quoted(video)}{suffix}")

    def prune(self, keep: Iterable[Path]) -> None:
        """Remove all other items and their rows, by `prune_items`."""
        prune_items(self.folder, {file.name for item in keep for file in (item, row_of(item))})


def _finish_items(
    work: Callable[[Sequence[Task]], Iterable[Any]],
    after_item: Callable[[], object],
    tasks: Sequence[Task],
) -> list[Any]:
    results = []
    for task, result in zip(tasks, work(tasks), strict=True):
        after_item()
        if isinstance(result, dict):
            write_json(row_of(task.target), result)
            result = read_json(row_of(task.target), "dvc repro")  # as a later run gets it
        results.append(result)
    return results


def row_of(item: Path) -> Path:
    """Return the file of an item's row."""
    return item.with_suffix(".json")


@contextmanager
def shared_items(folder: Path) -> Iterator[Path]:
    """Make a folder of items and yield it; in an experiment's copy, the project's.

    Runs take turns in it: a later one finds the work done, and none removes what another needs.
    """
    folder = resolve_in_repo(folder)
    with locked(folder, wait=True):
        folder.mkdir(exist_ok=True)
        if must_recompute():
            prune(folder, keep=set())
            _record_of(folder).unlink(missing_ok=True)
        yield folder


def prune_items(folder: Path, keep: set[str]) -> None:
    """As `prune`, but an experiment's copy removes nothing: the project may need the others.

    It notes its items for `release_items`.
    """
    if project_folder() == Path.cwd():
        # Edited code may have written more files under an item's name.
        stems = {name.rpartition(".")[0] for name in keep} - {""}
        lengths, names = {*map(len, stems)}, (path.name for path in folder.glob("*"))
        prune(folder, keep | {name for name in names if any(name[:n] in stems for n in lengths)})
        write_json(_record_of(folder), dict.fromkeys(keep))
    else:
        _note_items(folder, keep)


def _record_of(folder: Path) -> Path:
    """Return the file of item -> its MD5 and the copy that used it; null for the project's own."""
    return folder.with_name(f".{folder.name}.users")


def _read_record(folder: Path) -> dict[str, list[str] | None]:
    with suppress(OSError, ValueError):
        return json.loads(_record_of(folder).read_bytes())
    return {}


def _note_items(folder: Path, names: set[str]) -> None:
    record = _read_record(folder)
    for name in names:
        if user := record.get(name):
            record[name] = [user[0], str(Path.cwd())]
        elif name not in record and not name.endswith(".json"):  # an item's row goes with it
            with (folder / name).open("rb") as file:
                record[name] = [hashlib.file_digest(file, "md5").hexdigest(), str(Path.cwd())]
    write_json(_record_of(folder), record)


def release_items(folder: Path, cache: Callable[[], Path]) -> None:
    """Let the items of ended experiments take no room besides DVC's cache, unless a run is there.

    One that `dvc gc` has taken from the cache is removed. One that DVC has copied becomes a link.

    Args:
        cache: returns the cache's folder.
    """
    with suppress(OSError), locked(folder) as is_free:
        record = _read_record(folder) if is_free else {}
        ended = {name: user[0] for name, user in record.items() if user and not isdir(user[1])}
        for name, md5 in ended.items():
            item, cached = folder / name, cache() / "files" / "md5" / md5[:2] / md5[2:]
            if not (cached.exists() and item.exists()):
                item.unlink(missing_ok=True)
                row_of(item).unlink(missing_ok=True)
                del record[name]
            elif cached.stat().st_dev == item.stat().st_dev and not cached.samefile(item):
                with suppress(OSError):  # no hard links there
                    (part := folder / ".part-link").unlink(missing_ok=True)
                    part.hardlink_to(cached)
                    part.replace(item)
        if not ended.keys() <= record.keys():
            write_json(_record_of(folder), record)


def _link_item(item: Path, target: Path) -> None:
    """Make an item a stage's output without copying it: from another disk, by a symbolic link.

    When the stage ends, DVC takes the item into its cache and points the output there.
    """
    target.parent.mkdir(parents=True, exist_ok=True)
    if item.stat().st_dev != target.parent.stat().st_dev:
        target.unlink(missing_ok=True)
        with suppress(OSError):  # no symbolic links there
            target.symlink_to(item.resolve())
    link(item, target)


def gather_output(out: Path, items: Path) -> None:
    """If the items are on another disk, move an output's other files there, and link to them.

    After one file that DVC cannot link into its cache, it copies all the rest.
    """
    if items.stat().st_dev != out.stat().st_dev:
        for path in [path for path in out.iterdir() if path.is_file() and not path.is_symlink()]:
            copy_file(path, moved := items / f"{sha256_of(path)[:16]}.output")
            _link_item(moved, path)
            if project_folder() != Path.cwd():
                _note_items(items, {moved.name})


def note_settings(
    items: Path, section: Section, is_reused: bool, recipe: dict[str, Any] | None = None
) -> None:
    """Record what a stage makes its items with. If it can reuse none of them, name the edit.

    Args:
        items: scratch/STAGE/DATASET.
        is_reused: whether any item there serves this run.
        recipe: what else decides them, such as the digest of `weights`.
    """
    stage, dataset, file = items.parent.name, items.name, items.with_name(f".{items.name}.settings")
    key, name = cache_key(stage, dataset), stage.rpartition("_")[2]
    values = key.params | {name: section.model_dump(mode="json", exclude=key.exempt)}
    others = {k: str(x) for k, x in (recipe or {}).items() if k not in type(section).model_fields}
    now, then = {"params": values, "files": key.files | others}, {}
    with suppress(OSError, ValueError):
        then = json.loads(file.read_bytes())
    if not is_reused and (count := len(list(items.glob("*.json")))):
        edited = ["the release of LoSh"]
        if then:
            edited = [as_edit(k, old) for k, old, _ in edits("", then["params"], values)]
            edited += changed_files(then["files"], key.files | others)
        print(
            f"{stage}@{dataset}: starts over, because {some_of(edited, _NAMED) or 'the videos'} "
            f"changed. To keep the {count} finished video(s), stop now and undo that",
            flush=True,
        )
    if not then or project_folder() == Path.cwd():  # an experiment leaves the project's items
        write_json(file, now)


def settings_mark(stage: str, section: Section, dataset: str = "") -> str:
    """Digest the `cache_key` and the settings that all items of a stage share.

    It is part of their names, so that `check` can count the finished ones.
    """
    key = cache_key(stage, dataset)
    return key.digest(section.model_dump(exclude=key.exempt))


def _nothing() -> None:
    pass


class _AddedFiles:
    """Notes the files that edited code writes into a stage's output while it makes items.

    Reusing an item does not write them again. So the items are removed if a noted file is gone.
    """

    def __init__(self, out: Path, items: Path, mark: str) -> None:
        self._out = out.absolute()
        self._record = items.absolute().with_name(f".{items.name}{mark}.added")
        if gone := sorted(name for name in self._noted() if not (out / name).exists()):
            print(f"note: {out} is computed anew, because reuse would not write {gone[0]} again")
            prune(items, keep={path.name for path in items.iterdir() if mark not in path.name})
            self._record.unlink()
        self._before = self._times()

    def note(self) -> None:
        """Record the files that were written since."""
        if new := dict(self._times().items() - self._before.items()):
            write_json(self._record, sorted({*self._noted(), *new}))

    def paths(self) -> set[Path]:
        """Return the absolute paths of all noted files."""
        return {self._out / name for name in self._noted()}

    @property
    def after_item(self) -> Callable[[], object]:
        """What a worker calls after each item, so that a killed run has noted the first file."""
        # An output that nobody deletes, as under Slurm, is too slow to list for every item.
        return _nothing if self._before else self._note_first

    def _note_first(self) -> None:
        if not self._record.exists():
            self.note()

    def _noted(self) -> list[str]:
        return json.loads(self._record.read_bytes()) if self._record.exists() else []

    def _times(self) -> dict[str, int]:
        times = {}
        for path in self._out.rglob("*"):
            with suppress(FileNotFoundError):  # another worker has just renamed it
                if not path.is_dir():
                    times[str(path.relative_to(self._out))] = path.lstat().st_mtime_ns
        return times
