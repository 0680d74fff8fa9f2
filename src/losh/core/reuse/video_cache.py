"""The loop of a stage whose output has a file for each video, which the `store` keeps."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import batched, chain
from pathlib import Path
from typing import Any, Protocol

from losh.core.dotted import as_edit, edits
from losh.core.params import Section
from losh.core.reuse.cache_key import cache_key, changed_files, say_reused
from losh.core.reuse.items import read_item, write_item
from losh.core.reuse.store import note_output
from losh.core.runtime.files import copy_file, link, project_folder, quoted
from losh.core.runtime.hashes import sha256_of
from losh.core.runtime.locks import prune
from losh.core.runtime.parallel import WorkerRequirements, map_parts
from losh.core.runtime.progress import Progress, say_status
from losh.errors import some_of

_NAMED = 5
"""Edits that a line names."""


class _Task(Protocol):
    @property
    def target(self) -> Path:
        """The item: the file in scratch/ that the task writes, named by all that decides it."""


class VideoCache:
    """Finds a stage's finished items, computes the others, and links all into its output.

    Args:
        stage: as in dvc.yaml.
        out: the stage's output, into which nothing has been linked yet.
        folder: of the items, from `shared_items`.
        mark: the part of the names that the items of this code and these settings share.

    Attributes:
        files: those of `folder` before this run.
        rows: item -> its values, as far as it is known to be finished.
    """

    def __init__(self, stage: str, dataset: str, out: Path, folder: Path, mark: str = "") -> None:
        self.stage, self.dataset, self.out, self.folder = stage, dataset, out, folder
        self._added = _AddedFiles(out, folder, mark)
        # One listing instead of many exists(): a network file system may cache a file's absence.
        self.files, self.rows = set(folder.iterdir()), dict[Path, Any]()

    def is_finished(self, item: Path) -> bool:
        """Whether an earlier run has left an item whole; if so, it enters `rows`."""
        if item in self.files and (values := read_item(item)) is not None:
            self.rows[item] = values
        return item in self.rows

    def compute[Task: _Task](
        self,
        work: Callable[[Sequence[Task]], Iterable[Any]],
        missing: Sequence[Task],
        total: int,
        requirements: WorkerRequirements,
        unit: str = "video",
        size: Callable[[Task], int] = lambda _: 1,
        check: Callable[[Any], object] = lambda _: None,
        together: int = 1,
    ) -> None:
        """Say how much is reused, and run the missing tasks in one process or several.

        Args:
            work: writes the items of some tasks, and yields each one's values, a dict, or a text
                that says why there is no item. Both enter `rows`. Workers import it.
            total: the units of all tasks, missing or not.
            size: returns the units that a task has to compute.
            check: gets each result as it arrives, and may raise to stop early.
            together: the fewest tasks that `work` gets at once, if it overlaps them.
        """
        count = sum(map(size, missing))
        if reused := total - count:
            say_reused(f"{self.stage}@{self.dataset}", f"{reused} of {total} {unit}s")
        title = f"{self.stage.rpartition('_')[2]} {self.dataset}"
        # An output that nobody deletes, as under Slurm, is too slow to list for every item.
        finish = partial(_finish_items, work, None if self._added.before else self._added)
        groups = [*batched(missing, together, strict=False)]
        needs = replace(requirements, min_items=-(-requirements.min_items // together))
        with (
            Progress(desc=title, total=count, unit=unit, disable=not count) as bar,
            map_parts(finish, groups, needs) as computed,
        ):
            for task, result in zip(missing, chain.from_iterable(computed), strict=True):
                check(result)
                self.rows[task.target] = result
                bar.update(size(task))
        self._added.note()

    def link(self, items: Mapping[str, Path], suffix: str, subfolder: str = "") -> None:
        """Make the items the output's only videos, each as <video><suffix>."""
        folder = self.out.absolute() / subfolder
        # Slurm lacks DVC's removal. The index is written last: without it the output is incomplete.
        (self.out / "index.json").unlink(missing_ok=True)
        for stale in {*folder.glob(f"*{suffix}")} - self._added.paths():
            stale.unlink()
        for video, item in items.items():
            _link_item(item, folder / f"{quoted(video)}{suffix}")
        note_output(self.folder, items.values())


def _finish_items[Task: _Task](
    work: Callable[[Sequence[Task]], Iterable[Any]],
    added: "_AddedFiles | None",
    groups: Sequence[Sequence[Task]],
) -> list[list[Any]]:
    tasks, results = [*chain.from_iterable(groups)], []
    for task, result in zip(tasks, work(tasks), strict=True):
        if added:
            added.note_first()
        results.append(result if isinstance(result, str) else write_item(task.target, result))
    in_order = iter(results)
    return [[next(in_order) for _ in group] for group in groups]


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
            note_output(items, [moved])


def note_settings(
    items: Path, section: Section, is_reused: bool, recipe: dict[str, Any] | None = None
) -> None:
    """Record what a stage makes its items with. If it can reuse none of them, name the edit.

    Args:
        items: scratch/STAGE/DATASET.
        is_reused: whether any item there serves this run.
        recipe: what else decides them, such as the digest of `weights`.
    """
    stage, dataset = items.parent.name, items.name
    file = items.with_name(f".{dataset}.settings.json")
    key, name = cache_key(stage, dataset), stage.rpartition("_")[2]
    values = key.params | {name: section.model_dump(mode="json", exclude=key.exempt)}
    others = {k: str(x) for k, x in (recipe or {}).items() if k not in type(section).model_fields}
    now, then = {"params": values, "files": key.files | others}, read_item(file)
    prunes = project_folder() == Path.cwd()  # an experiment's copy leaves the project's items
    if not is_reused and (count := len(list(items.glob("*.json")))):
        edited = ["the release of LoSh"]
        if then:
            edited = [as_edit(k, old) for k, old, _ in edits("", then["params"], values)]
            edited += changed_files(then["files"], key.files | others)
        say_status(
            f"{stage}@{dataset}: starts over, because {some_of(edited, _NAMED) or 'the videos'} "
            "changed" + f". To keep the {count} finished video(s), stop now and undo that" * prunes
        )
    if not then or prunes:
        write_item(file, now)


def settings_mark(stage: str, section: Section, dataset: str = "") -> str:
    """Digest the `cache_key` and the settings that all items of a stage share.

    It is part of their names, so that `check` can count the finished ones.
    """
    key = cache_key(stage, dataset)
    return key.digest(section.model_dump(exclude=key.exempt))


class _AddedFiles:
    """Notes the files that edited code writes into a stage's output while it makes items.

    Reusing an item does not write them again. So the items are removed if a noted file is gone.

    Attributes:
        before: the output's files at the start, with their times.
    """

    def __init__(self, out: Path, items: Path, mark: str) -> None:
        self._out = out.absolute()
        self._record = items.absolute().with_name(f".{items.name}{mark}.added.json")
        if gone := sorted(name for name in self._noted() if not (out / name).exists()):
            print(f"note: {out} is computed anew, because reuse would not write {gone[0]} again")
            prune(items, keep={path.name for path in items.iterdir() if mark not in path.name})
            self._record.unlink()
        self.before = self._times()

    def note(self) -> None:
        """Record the files that were written since."""
        if new := dict(self._times().items() - self.before.items()):
            write_item(self._record, sorted({*self._noted(), *new}))

    def paths(self) -> set[Path]:
        """Return the absolute paths of all noted files."""
        return {self._out / name for name in self._noted()}

    def note_first(self) -> None:
        """As `note`, if nothing is recorded yet: after each item, so that a killed run has one."""
        if not self._record.exists():
            self.note()

    def _noted(self) -> list[str]:
        # Of a damaged record any file may be gone.
        return (read_item(self._record) or ["your own files"]) if self._record.exists() else []

    def _times(self) -> dict[str, int]:
        times = {}
        for path in self._out.rglob("*"):
            with suppress(FileNotFoundError):  # another worker has just renamed it
                if not path.is_dir():
                    times[str(path.relative_to(self._out))] = path.lstat().st_mtime_ns
        return times
