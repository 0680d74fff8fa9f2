"""Find the outputs in DVC's cache that are this checkout's, and that nothing needs any more.

Git keeps the commit of a removed experiment until its own garbage collection, so that commit's
dvc.lock shows which outputs were this checkout's. What nothing shows to be ours stays.

`dvc gc --all-commits` loads the workflow of every commit, which takes minutes. Reading the hashes
out of each version of dvc.lock takes seconds.
"""

import os
import re
import stat
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from losh.core.reuse.cache_users import Experiment, noted_checkouts, noted_experiments
from losh.core.reuse.digests import COPIES
from losh.core.reuse.dvc_files import cached_file, dvc_cache, md5_of, quick_yaml, with_contents
from losh.core.reuse.run_cache import Run, cached_runs, has_params
from losh.core.runtime.files import HIDDEN, LOST, is_dir, is_file, paths_below
from losh.core.runtime.git import git
from losh.core.runtime.layout import PARAMS, SCRATCH
from losh.errors import UserError
from losh.experiments.references import project_prefix
from losh.train.saved_runs import LAST

_HASH = re.compile(r"\b[0-9a-f]{32}\b(?:\.dir)?")
_RECORDS = (":/*dvc.lock", ":/*.dvc")
_FAILED = "refs/exps/celery/failed"
_STASHES = ("refs/stash", "refs/exps/celery/stash", "refs/exps/apply/stash", _FAILED)


@dataclass(frozen=True)
class Unused:
    """What may be removed, and what stays although no commit holds it."""

    outputs: dict[str, set[str]]
    """An output's path -> the hashes of its unused files in the cache."""
    trainings: list[Path]
    """The folders in scratch/train of the models among them."""
    failed: list[str]
    """The experiments whose work stays, since they did not finish."""
    unknown: set[str]
    """Hashes that nothing here holds, and that nothing shows to be ours."""


def find_unused() -> Unused:
    """Return the stages' outputs that were ours, and that no known checkout holds.

    Raises:
        UserError: git cannot list the commits of this checkout, or of one that shares the cache.
    """
    runs = [quick_yaml(path.read_text("utf-8")) for path in cached_runs()]
    models = {file.parent: md5_of(file) for file in sorted(SCRATCH.glob(f"train/*/{LAST}"))}
    commits = _every_commit()
    failed, removed = _failed_and_removed(commits)

    ours = with_contents(_hashes_in_commits(Path(), ["--no-walk"], commits))
    for experiment in removed:
        ours |= _used_by(experiment, runs, models)
    if not any(experiment.kind == "workspace" for experiment in failed):
        ours |= {out["md5"] for run in runs for out in run.get("outs", ()) if _is_here(out)}

    held = with_contents(md5 for checkout in _checkouts() for md5 in _held_by(checkout))
    for experiment in failed:
        held |= _used_by(experiment, runs, models)
        # It may also have taken a stage's outputs from the run cache.
        alike = (run for run in runs if run.get("params") and has_params(run, experiment.params))
        held |= {md5 for run in alike for md5 in _outputs_of(run)}

    paths = {
        md5: out["path"]
        for run in runs
        for out in run.get("outs", ())
        for md5 in with_contents([out["md5"]]) - held
        if cached_file(md5).exists()
    }
    unknown = paths.keys() - ours
    # A run of unknown origin stays whole, also the files that it shares with ours.
    whole = [out["md5"] for run in runs for out in run.get("outs", ()) if out["md5"] in unknown]
    unused = paths.keys() - unknown - with_contents(whole)
    outputs: dict[str, set[str]] = {}
    for md5 in unused:
        outputs.setdefault(paths[md5], set()).add(md5)
    trainings = [path for path, md5 in models.items() if md5 in unused and path.name not in held]
    return Unused(outputs, trainings, sorted({one.name for one in failed}), unknown)


def _failed_and_removed(commits: list[str]) -> tuple[list[Experiment], list[Experiment]]:
    """Return the experiments that did not finish, and the queued ones that are no longer failed.

    DVC lists a failed experiment only if it was queued. Any other has finished if a later commit
    has its parameters.
    """
    in_queue = (git(Path(), "log", "-g", "--format=%gs", _FAILED, "--") or "").splitlines()
    times = _ask(Path(), ["log", "--no-walk=unsorted", "--stdin", "--format=%ct"], commits)
    blobs = _ask(Path(), ["cat-file", "--batch-check"], [f"{one}:./{PARAMS}" for one in commits])
    made = [(int(t), b.split()[0]) for t, b in zip(times.split(), blobs.splitlines(), strict=False)]
    failed, removed = list[Experiment](), list[Experiment]()
    for file, one in noted_experiments():
        if one.kind == "queued":
            is_failed = any(one.name in line.split(":") for line in in_queue)
            (failed if is_failed else removed).append(one)
        elif not any(b == one.params_blob and t >= int(file.stat().st_mtime) for t, b in made):
            failed.append(one)
    return failed, removed


def _used_by(experiment: Experiment, runs: list[Run], models: dict[Path, str]) -> set[str]:
    """Return the hashes of an experiment's outputs; of its training, also if no stage followed."""
    trained = {md5 for folder, md5 in models.items() if folder.name in experiment.used}
    outputs = (_outputs_of(run) for run in runs if trained)
    return with_contents(experiment.used).union(*(one for one in outputs if one & trained))


def _outputs_of(run: Run) -> set[str]:
    return with_contents(out["md5"] for out in run.get("outs", ()))


def _is_here(out: dict[str, str]) -> bool:
    """Whether the workspace still has this file of the cache, by a hard link."""
    path, cached = Path(out["path"]), cached_file(out["md5"])
    return path.is_file() and cached.is_file() and path.samefile(cached)


def _checkouts() -> set[Path]:
    """Return this checkout, git's worktrees, and those that are known to share the cache."""
    listed = _ask(Path(), ["worktree", "list", "--porcelain"])
    below = project_prefix()
    trees = {Path(path, below) for path in re.findall("^worktree (.*)", listed, re.MULTILINE)}
    return {one for one in {Path.cwd(), *trees, *noted_checkouts()} if is_dir(one / ".dvc")}


def in_copies(checkout: Path, name: str) -> Iterator[Path]:
    """Yield the files with this end of a path in the copies that DVC makes for experiments."""
    return (path for path in paths_below(checkout / COPIES, (LOST,)) if path.match(name))


def _held_by(checkout: Path) -> set[str]:
    """Return the hashes that a checkout's commits, stashes, files and symbolic links name."""
    stashes = [x for ref in _STASHES for x in (git(checkout, "rev-list", "-g", ref) or "").split()]
    held = _hashes_in_commits(checkout, ["--all", "--full-history"], stashes)
    held |= _hashes_in_blobs(checkout, _ask(checkout, ["ls-files", "--stage", "--", *_RECORDS]))
    names = _ask(checkout, ["ls-files", "-z", "-co", "--exclude-standard", "--", *_RECORDS])
    files = [checkout / name for name in ("dvc.lock", *names.split("\0"))]
    for file in filter(is_file, [*files, *in_copies(checkout, "dvc.lock")]):
        held.update(_HASH.findall(file.read_text("latin-1")))
    if checkout != Path.cwd():  # only that checkout can tell which of them it has removed
        held.update(md5 for _, one in noted_experiments(checkout) for md5 in one.used)
    return held | set(_linked_from(checkout))


def _linked_from(checkout: Path) -> Iterator[str]:
    """Yield the hashes, and the names of trainings, to which symbolic links in a checkout lead."""
    cache, trainings = dvc_cache().resolve(), (SCRATCH / "train").resolve()

    def refuse(error: OSError) -> None:
        """Stop at a closed folder, which may hold a link; but not at a hidden one."""
        parts = Path(error.filename).relative_to(checkout).parts
        if isinstance(error, PermissionError) and not any(x.startswith(HIDDEN) for x in parts):
            raise error

    for folder, below, files in checkout.walk(on_error=refuse):
        below[:] = [one for one in below if one not in (".git", ".dvc", ".venv")]
        for path in (folder / name for name in files):
            try:
                if not stat.S_ISLNK(path.lstat().st_mode):
                    continue
            except OSError as error:
                refuse(error)
            if (target := Path(os.path.realpath(path))).is_relative_to(cache):
                yield target.parent.name + target.name
            elif target.is_relative_to(trainings):
                yield from target.relative_to(trainings).parts[:1]


def _every_commit() -> list[str]:
    """Return the commits that git still stores, also of removed experiments, but no stash's."""
    objects = _ask(Path(), ["cat-file", "--batch-all-objects", "--batch-check", "--unordered"])
    commits = re.findall(r"^(\w+) commit", objects, re.MULTILINE)
    options = ["--no-merges", "--invert-grep", "--grep=^index on", "--grep=^untracked files on"]
    return _ask(Path(), ["rev-list", "--no-walk", "--stdin", *options], commits).split()


def _hashes_in_commits(checkout: Path, options: list[str], commits: list[str]) -> set[str]:
    """Return the hashes in the versions of dvc.lock and of .dvc files that `git log` shows."""
    form = ["-m", "--root", "--raw", "--no-abbrev", "--no-renames", "--format="]
    changes = _ask(checkout, ["log", *options, *form, "--stdin", "--", *_RECORDS], commits)
    return _hashes_in_blobs(checkout, changes)


def _hashes_in_blobs(checkout: Path, listing: str) -> set[str]:
    blobs = set(re.findall(r"\b[0-9a-f]{40,64}\b", listing))
    return set(_HASH.findall(_ask(checkout, ["cat-file", "--batch"], blobs)))


def _ask(checkout: Path, words: list[str], lines: Iterable[str] = ()) -> str:
    """Return git's answer to these lines.

    Raises:
        UserError: it gives none.
    """
    answer = git(checkout, *words, given="".join(f"{line}\n" for line in lines))
    if answer is None:
        raise UserError(
            f"git cannot list the commits of {checkout.absolute()}, so nothing was removed",
            "`git log` there says why",
        )
    return answer
