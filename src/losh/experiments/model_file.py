"""Turn a name into a run, and find a run's model in DVC's cache. Nothing is written."""

import json
import re
import shlex
import sys
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

from losh.core.runtime.files import is_file
from losh.core.runtime.git import git
from losh.core.runtime.layout import DEFAULT_MODEL
from losh.errors import UserError
from losh.experiments.references import Reference, cached_output, references

if TYPE_CHECKING:
    from losh.report.earlier import ComparedRun

_SCORED = "Name one that has scores in `losh compare -A`"


def run_named(name: str) -> ComparedRun | None:
    """Return the experiment, branch, tag or commit that a name means in any command, if any.

    Of experiments of one name, the current commit's is taken, as in DVC. Runs with the same model
    and scores are one meaning, as after `dvc exp branch`.

    Raises:
        UserError: the name has two meanings, or the run holds the model of other parameters.
    """
    if not (meanings := _meanings(name)):
        return None
    from losh.report.earlier import ComparedRun  # slow, and most names are no run's
    from losh.report.provenance import Provenance

    records = [Provenance(one.commit) for one in meanings]
    if len({one.outputs() or one.commit for one in records}) > 1:
        listed = ", ".join(
            f"{one.commit[:8]} ({f'started from {one.start[:7]}' if one.start else one.name})"
            for one in meanings
        )
        kind = "experiments" if all(one.start for one in meanings) else "runs"
        raise UserError(
            f"{len(meanings)} {kind} are called {name}", f"Name one by its commit: {listed}"
        )
    run = meanings[0]
    if why := records[0].untrained():
        ran = (git(Path(), "rev-list", "-1", run.commit, "--", "dvc.lock") or run.commit)[:8]
        what = "ended before its training" if run.start else "has not run with its parameters"
        advice = _SCORED if run.start or run.commit.startswith(ran) else f"That run may be {ran}"
        held = f"it {what}, and holds an earlier run's model ({why})"
        raise UserError(f"{name} has no scores of its own: {held}", advice)
    short = run.start and git(Path(), "rev-parse", "--short", run.start)
    return ComparedRun(name, run.commit, (short or run.start[:7]).strip())


def _meanings(name: str) -> list[Reference]:
    """Return this project's experiments, the newest first, and then git's, without a `start`."""
    is_hash = re.fullmatch("[0-9a-f]{7,40}", name)
    named = [x for x in references() if x.name == name or (is_hash and x.commit.startswith(name))]
    named = [one for one in named if _is_of_this_project(one)]
    head = _commit("HEAD") if named else ""
    named = [one for one in named if one.start == head] or named
    # Of a tag and a branch, git would take the tag.
    of_git = {_commit(one): one for one in (f"refs/heads/{name}", name)} if name else {}
    return named + [Reference(one, commit, "") for commit, one in of_git.items() if commit]


def _commit(name: str) -> str:
    asked = "rev-parse", "--verify", "--quiet", "--end-of-options", f"{name}^{{commit}}"
    return (git(Path(), *asked) or "").strip()


def experiment_model(name: str) -> Path | None:
    """Return the `model_of` the experiment that `run_named` finds, if any."""
    return model_of(run) if (run := run_named(name)) and run.start else None


def revision_model(rev: str, copy: Path, name: str = DEFAULT_MODEL.name) -> Path | None:
    """Write a model file of a commit, branch or tag to `copy`; None if it is not at hand."""
    if (data := cached_output(DEFAULT_MODEL.with_name(name), rev)) is None:
        return None
    copy.write_bytes(data)
    return copy


@cache
def note_hidden_experiment(name: str) -> None:
    """Say once that a pretrained model or a file goes before an experiment of the same name."""
    if hidden := next((one for one in references() if one.name == name), None):
        print(
            f"note: {name} is not taken as the experiment of that name. For its model, give its "
            f"commit, {hidden.commit[:8]}",
            file=sys.stderr,
        )


def _is_of_this_project(experiment: Reference) -> bool:
    from losh.experiments.identity import Origin  # slow, and most names are no experiment's

    origin = Origin.of_commit(experiment.commit)
    return not origin.is_of_another_project(experiment.start, experiment.commit, is_scored=True)


def model_of(run: ComparedRun, name: str = DEFAULT_MODEL.name) -> Path:
    """Return a file of an experiment's data/model: a read-only one in DVC's cache, without ending.

    Raises:
        UserError: the experiment has no such file, or the cache lacks it.
    """
    from losh.core.reuse.dvc_files import cached_file
    from losh.report.provenance import MODEL, Provenance

    saved = references()
    experiment = next(one for one in saved if one.commit == run.commit)
    what, digest = f"the experiment {experiment.name}", Provenance(run.commit).digest(MODEL)
    if not digest:
        raise UserError(f"{what} has no model", _SCORED)
    if is_file(cached_file(digest)):
        listed = {
            one["relpath"]: one["md5"] for one in json.loads(cached_file(digest).read_bytes())
        }
        if name not in listed:
            raise UserError(f"{what} has no {DEFAULT_MODEL.with_name(name)}", "Name another one")
        if is_file(file := cached_file(listed[name])):
            return file
    pull = shlex.join(["dvc", "exp", "pull", "origin", experiment.name])
    # While it exists, DVC refuses its name, and `losh ablation queue` takes its row for finished.
    is_sole, start = sum(one.name == experiment.name for one in saved) == 1, experiment.start
    folder = "" if is_sole else f"refs/exps/{start[:2]}/{start[2:]}/"
    remove = shlex.join(["dvc", "exp", "remove", folder + experiment.name])
    raise UserError(
        f"DVC's cache lacks the model of {what}",
        f"`{pull}` fetches it, if it was pushed; else run `{remove}`, and the experiment again",
    )
