"""The part of the stage check that keeps files under `dvc add` in step with their .dvc files.

No stage depends on a .dvc file. So a run would store no edit, and `dvc exp apply` would delete it.
Nor would a run fetch a colleague's version after `git pull`, and `dvc add` would undo that version.
"""

import os
import re
import shlex
from collections.abc import Iterable, Iterator
from itertools import count
from pathlib import Path

from losh.checks.dvc_add_versions import UNREAD, Added, Version
from losh.core.reuse.dvc_files import cached_file, with_contents
from losh.core.runtime.files import project_folder
from losh.core.runtime.git import git, text_at
from losh.errors import UserError, first_line, some_of

BASELINE = "DVC_EXP_BASELINE_REV"
"""The variable in which DVC tells the stages of an experiment its commit."""
NAMED = 10
"""Most edited files that a message names."""
_APPLIED = "refs/exps/exec/EXEC_APPLY"
"""The experiment that `dvc exp apply` last put into the workspace."""


def require_stored(read: Iterable[Path]) -> None:
    """Refuse to read files under `dvc add`, unless they are stored as their .dvc file names them.

    Also refused are labels that may be older than the commit's, and those that no commit has.

    Args:
        read: the files and folders that the run reads. Missing ones have nothing to lose.

    Raises:
        UserError: names the commands that bring the files and their .dvc file together.
    """
    here, places = Path.cwd(), {place for path in read for place in _places(path)}
    own = {place for place in places if place.is_relative_to(here)}
    # With a stage's name, an experiment's copy checks out no added file: it reads the project's.
    for added in _added_in(project_folder(), places - own):
        _require_match(added)
        if added.file.is_file() and added.digest_in(added.file.read_bytes()) != added.digest:
            raise UserError(
                f"{added.path} has changed since this experiment was queued", "Queue it again"
            )
        _require_newest(added)
    for added in _added_in(here, own):
        _require_match(added)
        _require_newest(added)


def _places(path: Path) -> set[Path]:
    """Return where a path lies, and where it leads: DVC's own links lead into its cache."""
    return {path.absolute().parent.resolve() / path.name, Path(os.path.realpath(path))}


def _added_in(root: Path, places: set[Path]) -> Iterator[Added]:
    """Yield what `dvc add` has added in a project, if it holds one of `places` or lies in one."""
    places = {place for place in places if place.is_relative_to(root)}
    above = {up for place in places for up in place.parents if up.is_relative_to(root)}
    files = {file for folder in above for file in folder.glob("?*.dvc")}
    files.update(file for place in places for file in place.rglob("?*.dvc"))
    if not (files := {file for file in files if file.is_file()}):
        return
    from dvc.exceptions import DvcException
    from dvc.repo import Repo  # takes a second

    try:
        with Repo(str(root)) as repo:
            for file in sorted(files):
                for out in repo.stage.load_one(str(file)).outs:
                    if _is_read(Path(out.fs_path), places):
                        yield Added(out)
    except DvcException as error:
        raise UserError(
            f"DVC cannot tell whether your edits are stored: {first_line(error)}",
            f"`dvc status` in {root} says more",
        ) from None


def _is_read(added: Path, places: set[Path]) -> bool:
    names = (name for _, _, files in os.walk(added) for name in files)
    return any(place.is_relative_to(added) or added.is_relative_to(place) for place in places) and (
        added.is_file() or any(not UNREAD.search(name) for name in names)
    )


def _require_match(added: Added) -> None:
    """Refuse files that differ from their .dvc file, or that the cache lacks."""
    if not added.out.status():
        return
    present, named = added.present, added.stored(added.digest)
    store = f"`dvc add {_quoted(added.path)}`{_in_project()}, then commit {added.file}"
    unstored = UserError(
        f"DVC has not stored {added.path} as it is now, so `dvc exp apply` would delete your edits",
        f"Run {store}",
    )
    if not present.distance(named):
        if added.is_cached(named):
            return
        raise unstored
    # After a rebase, or an update of a shallow clone, only ORIG_HEAD leads to the commits before.
    history = added.history("HEAD", "ORIG_HEAD", *added.branches)
    others = [added.stored(digest) for digest in history if digest != named.digest]
    base = min(others, key=present.distance, default=named)
    if present.distance(base):
        # No edit can have been made of a version that the cache lacks.
        is_closest = base is named or present.distance(named) < present.distance(base)
        if is_closest and added.is_cached(named):
            raise unstored
    elif fork := _lost_in_merge(added, base.digest, history):
        base = added.stored(fork)
    else:
        raise UserError(
            f"{added.path} is as in commit {history[base.digest][:7]}, but {added.file} names "
            "another version",
            _way_to_pull(added, []),
        )
    raise UserError(
        f"{added.path} has edits of its own, and may lack the changes that {added.file} names",
        f"{_way_to_pull(added, _edits(present, base))}. If it lacks none, or to undo them, "
        f"run {store}",
    )


def _lost_in_merge(added: Added, digest: str, history: dict[str, str]) -> str | None:
    """If a merge or rebase took the other side's .dvc file, return the digest that both began at.

    Args:
        digest: of our side.
    """
    is_elsewhere = digest not in added.history("HEAD") and digest in added.history(*added.branches)
    if is_elsewhere or added.digest not in history:
        return None
    ours, theirs = added.history(history[digest]), added.history(history[added.digest])
    if digest in theirs or added.digest in ours:
        return None
    return next((one for one in ours if one in theirs), None)


def _require_newest(added: Added) -> None:
    """Look at a .dvc file that is not its commit's. `dvc exp run` writes one without a question.

    Raises:
        UserError: it may lack the commit's changes, or `dvc exp apply` would lose its version.
    """
    rev = os.environ.get(BASELINE, "HEAD")
    named, digest = added.stored(added.digest), added.committed(rev)
    if digest and not named.distance(committed := added.stored(digest)):
        return
    if digest:
        earlier = [x for x in map(added.stored, added.history(rev)) if x.distance(committed)]
        base = min(earlier, key=named.distance, default=committed)
        # Equally near to both: a mask that the commit changed was edited, before or after that.
        is_behind = earlier and named.distance(base) <= named.distance(committed)
        if is_behind or not added.is_cached(committed):
            edits = _edits(named, base) if named.distance(base) else []
            fault = UserError(
                f"{added.path} may lack changes that its committed {added.file.name} names",
                f"{_way_to_pull(added, edits, named.digest)}. If it lacks none, or to undo them, "
                f"{'' if _names(added, named.digest) else '`dvc add` it and '}commit {added.file}",
            )
            if BASELINE in os.environ or added.committed(_APPLIED) != named.digest:
                raise fault
            print(f"note: {fault}")
    if BASELINE not in os.environ:  # an experiment records the file itself
        kept = {digest, *map(added.committed, added.experiments)} - {None}
        if kept and named.digest not in kept:
            file = _quoted(added.file)
            raise UserError(
                f"no commit has this version of {added.path}, so `dvc exp apply` would replace it "
                "and take your edits",
                f"Run `git add {file} && git commit -m Labels {file}`",
            )


def _way_to_pull(added: Added, edits: list[str], instead_of: str | None = None) -> str:
    """Say how to get the version of the .dvc file, and lose nothing.

    Args:
        edits: the user's own, to carry over.
        instead_of: a digest. If the project's .dvc file has it, its commit's is meant.
    """
    path, file = _quoted(added.path), _quoted(added.file)
    steps = [f"git checkout HEAD -- {file}"] if _names(added, instead_of) else []
    # `dvc pull` deletes no file that the cache lacks, also no hidden one.
    if not edits and added.is_cached(added.present, hidden=True):
        return f"Run `{' && '.join([*steps, f'dvc pull {file}'])}`{_in_project()}"
    names = (f"{added.path}.previous{number or ''}" for number in count())
    aside = next(name for name in names if not os.path.lexists(project_folder() / name))
    steps += [f"mv {path} {_quoted(aside)}", f"dvc pull {file}"]
    if not edits:
        return f"Run `{' && '.join(steps)}`{_in_project()}"
    return (
        f"To keep both, run `{' && '.join(steps)} && dvc unprotect {path}`{_in_project()}, and "
        f"carry your edits of {some_of(edits, NAMED)} over from {aside}"
    )


def way_to_restore(path: Path) -> str:
    """Return a sentence with the command that restores a path, or missing parts of it.

    "" unless a .dvc file of the project or of its last commit names what is missing. DVC removes
    an added path, with its .dvc file, where an experiment from before the `dvc add` is applied.
    """
    project = project_folder()
    if not (place := project / path).is_relative_to(project):
        return ""
    path = place.relative_to(project)
    above = [f"{one}.dvc" for one in (path, *path.parents[:-1])]
    committed = git(project, "ls-tree", "-r", "-z", "--name-only", "HEAD", "--", *above, str(path))
    present = (str(file.relative_to(project)) for file in place.rglob("?*.dvc"))
    texts = {}
    for file in sorted({*above, *present, *(committed or "").split("\0")}):
        is_missing = not os.path.exists(place if file in above else project / file[:-4])
        if file.endswith(".dvc") and is_missing:
            texts[file] = text_at(None, file, project) or text_at("HEAD", file, project)
    if not (files := [file for file, text in texts.items() if text]):
        return ""
    gone = [file for file in files if not (project / file).exists()]
    steps = [["git", "checkout", "HEAD", "--", *gone]] if gone else []
    named = re.findall(r"md5: (\w+(?:\.dir)?)", "\n".join(filter(None, texts.values())))
    is_cached = all(cached_file(md5).is_file() for md5 in with_contents(named))
    steps.append(["dvc", "checkout" if is_cached else "pull", *files])
    command = " && ".join(map(shlex.join, steps))
    return f"`{command}`{_in_project()} restores what `dvc add` has stored"


def _edits(version: Version, base: Version) -> list[str]:
    return version.changes(base) if base.files is not None else ["its files"]


def _names(added: Added, digest: str | None) -> bool:
    """Whether the project's own .dvc file, not that of an experiment's copy, has a digest."""
    file = project_folder() / added.file
    return bool(digest) and file.is_file() and added.digest_in(file.read_bytes()) == digest


def _quoted(path: Path | str) -> str:
    return shlex.quote(str(path))


def _in_project() -> str:
    return "" if project_folder() == Path.cwd() else f" in {project_folder()}"
