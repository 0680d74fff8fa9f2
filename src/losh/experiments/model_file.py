"""Find an experiment's model file in DVC's cache by the experiment's name. Nothing is written."""

import json
import re
import shlex
import sys
from functools import cache
from pathlib import Path

from losh.core.runtime.files import is_file
from losh.core.runtime.git import git
from losh.core.runtime.layout import DEFAULT_MODEL
from losh.errors import UserError
from losh.experiments.references import Reference, references


def experiment_model(name: str) -> Path | None:
    """Return the `model_of` the experiment that `find_experiment` finds, if any."""
    return model_of(found) if (found := find_experiment(name)) else None


def find_experiment(name: str) -> Reference | None:
    """Return a DVC experiment of the project in the working folder.

    Args:
        name: of the experiment, or at least seven digits of its commit. Of equal names, that of
            the current commit is taken, as in DVC.

    Returns:
        None if there is no such experiment, or no git repository.

    Raises:
        UserError: experiments of other commits have this name and different models; or see
            `model_of`.
    """
    is_commit = re.fullmatch("[0-9a-f]{7,40}", name)
    named = [
        one
        for one in references()
        if one.name == name or (is_commit and one.commit.startswith(name))
    ]
    if not (named := [one for one in named if _is_of_this_project(one)]):
        return None
    head = (git(Path(), "rev-parse", "HEAD") or "").strip()
    named = [one for one in named if one.start == head] or named
    files = {model_of(one) for one in named}
    if len(files) > 1:
        commits = ", ".join(f"{one.commit[:8]} (started from {one.start[:7]})" for one in named)
        raise UserError(
            f"{len(named)} experiments are called {name}, and their models differ",
            f"Name one by its commit; the newest first: {commits}",
        )
    return named[0]


def revision_model(rev: str, copy: Path, name: str = DEFAULT_MODEL.name) -> Path | None:
    """Write a model file of a commit, branch or tag to `copy`; None if it is not at hand."""
    from losh.experiments.runs import cached_output  # slow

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


def _removable(experiment: Reference) -> str:
    """Return a name by which `dvc exp remove` takes this experiment, and none of other commits."""
    if sum(one.name == experiment.name for one in references()) == 1:
        return experiment.name
    return f"refs/exps/{experiment.start[:2]}/{experiment.start[2:]}/{experiment.name}"


def model_of(experiment: Reference, name: str = DEFAULT_MODEL.name) -> Path:
    """Return a file of an experiment's data/model: a read-only one in DVC's cache, without ending.

    Raises:
        UserError: the experiment ended before its training, or the cache lacks the file.
    """
    from losh.core.reuse.dvc_files import cached_file
    from losh.report.provenance import MODEL, Provenance

    provenance, what = Provenance(experiment.commit), f"the experiment {experiment.name}"
    _, digest = provenance.outs.get(MODEL, ("", None))
    if not digest:
        raise UserError(f"{what} has no model", "Name one that has scores in `losh compare -A`")
    if why := provenance.untrained():
        raise UserError(
            f"{what} ended before its training, and holds an earlier run's model ({why})",
            "Name one that has scores in `losh compare -A`",
        )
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
    remove = shlex.join(["dvc", "exp", "remove", _removable(experiment)])
    raise UserError(
        f"DVC's cache lacks the model of {what}",
        f"`{pull}` fetches it, if it was pushed; else run `{remove}`, and the experiment again",
    )
