"""Run DVC, and read its experiments with their own parameters and scores."""

import json
import shlex
import subprocess
import sys
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pandas as pd

from losh.core.dotted import ABSENT, as_options, edits, flat
from losh.core.params.no_effect import unread_keys
from losh.core.runtime.children import run_with_children
from losh.core.runtime.files import is_file
from losh.core.runtime.git import git
from losh.errors import UserError
from losh.evaluate.bootstrap import SAMPLE, read_table
from losh.evaluate.main_scores import MARKS, main_score
from losh.experiments.identity import Origin
from losh.experiments.model_file import run_named
from losh.experiments.references import cached_output, references
from losh.report.comparability import RunData
from losh.report.earlier import LISTS, ComparedRun
from losh.report.provenance import Provenance, changed_code
from losh.report.scores import splits_of

EVAL = "metrics/eval/"
TRAINING = "metrics/train.json"
RWLOCK = Path(".dvc/tmp/rwlock")
"""DVC rewrites it in place. A kill at that moment leaves it empty, and DVC refuses to start."""


@dataclass(frozen=True)
class Experiment:
    """One row of `dvc exp show`."""

    name: str
    """Of the experiment, of a commit's branch, or `workspace`."""
    state: str
    """success, failed, queued or running; commits and the workspace are success."""
    baseline: str
    """Name of the commit it was started from; its own for a commit."""
    params: dict[str, Any]
    """Values of params.yaml by dotted key."""
    scores: dict[str, dict[str, float]]
    """Dataset of its params.yaml, and split if there are several -> score -> value; empty unless it
    succeeded. DVC shows those that lie in Git, too: of its start, or of other datasets."""
    rev: str = ""
    """Its own commit, or `workspace`."""
    start: str = ""
    """The commit that it was started from; its own for a commit."""
    data: dict[str, RunData] = field(default_factory=dict)
    """Dataset -> what its scores rest on."""
    outdated: dict[str, str] = field(default_factory=dict)
    """Dataset -> why its files hold the scores of an earlier run, which `scores` leaves out."""
    results: dict[str, tuple[str, str] | None] = field(default_factory=dict)
    """Dataset with scores -> `Provenance.result`."""
    unread: dict[str, str] = field(default_factory=dict)
    """`unread_keys` of its parameters."""
    training: dict[str, Any] = field(default_factory=dict)
    """metrics/train.json of the model that was scored."""
    code: list[str] = field(default_factory=list)
    """The source files that differ from those of `start`; for the workspace, of HEAD."""
    marks: dict[str, dict[str, str]] = field(default_factory=dict)
    """Dataset -> those of `MARKS` that its scores have."""
    origin: Origin = field(default_factory=Origin)
    """Of an experiment; empty for commits and the workspace."""
    pid: int | None = None
    """Of the process that a worker of DVC's queue started for it."""


def read_experiments(all_commits: bool = False) -> list[Experiment]:
    """Read the workspace, the current commit and its experiments (or every commit's that has any).

    Those of other projects in the git repository are left out.

    Raises:
        UserError: DVC cannot show them.
    """
    revisions = ["HEAD", *(_baselines() if all_commits else [])]
    experiments = []
    for commit in _shown(revisions):
        rev = commit["rev"]
        name = commit.get("name") or (rev if rev == "workspace" else rev[:7])
        experiments.append(_experiment(name, "success", name, rev, commit))
        for saved in commit.get("experiments") or []:
            executor = saved.get("executor") or {}
            state = (executor.get("state") or "success").lower()
            entry = saved["revs"][0]
            own_name = saved.get("name") or entry["rev"][:7]
            origin, pid = Origin.of_commit(entry["rev"]), (executor.get("local") or {}).get("pid")
            run = replace(_experiment(own_name, state, name, rev, entry), origin=origin, pid=pid)
            # Each project has a queue of its own.
            if state != "success" or not origin.is_of_another_project(
                rev, run.rev, bool(run.scores)
            ):
                experiments.append(run)
    return experiments


def find_run(name: str) -> ComparedRun:
    """Find the commit or experiment with that name.

    Raises:
        UserError: nothing has that name, there is no git repository, or see `run_named`.
    """
    root = Path()
    if git(root, "rev-parse", "--git-dir") is None:
        raise UserError(
            f"{root.absolute()} is not in a git repository, or git is missing",
            "Scores to compare with come from git: work in a clone",
        )
    if run := run_named(name):
        return run
    raise UserError(f"no commit, branch, tag or experiment is called {name!r}", LISTS)


def read_named(names: Sequence[str]) -> list[Experiment]:
    """Read these experiments, commits or `workspace`, as if all had started from the first.

    Raises:
        UserError: nothing has such a name, or DVC cannot show it.
    """
    if "workspace" in names and (run := run_named("workspace")):
        raise UserError("a run is called workspace too", f"Name it {run.commit[:8]}, or rename it")
    revs = [name if name == "workspace" else find_run(name).commit for name in names]
    shown = {one["rev"]: one for one in _shown({*revs} - {"workspace"})}
    runs = []
    for name, rev in zip(names, revs, strict=True):
        start, end = sorted([revs[0], rev], key="workspace".__eq__)
        code = [] if start == end else changed_code(start, None if end == "workspace" else end)
        runs.append(replace(_experiment(name, "success", names[0], rev, shown[rev]), code=code))
    return runs


def unique_names(experiments: Sequence[Experiment]) -> list[str]:
    """Return what DVC knows each by: experiments of two commits may share a name."""
    uses = Counter(one.name for one in experiments)
    return [one.name if uses[one.name] == 1 else one.rev[:8] for one in experiments]


def _shown(revisions: Iterable[str]) -> list[dict[str, Any]]:
    options = (part for rev in revisions for part in ("--rev", rev))
    return json.loads(dvc("exp", "show", "--json", *options))


def dvc(*arguments: str, shown: bool = False) -> str:
    """Run DVC and return its output, or with `shown` let it print.

    Raises:
        UserError: it failed; has DVC's line on the error, or the last one.
    """
    if RWLOCK.is_file() and not RWLOCK.stat().st_size:
        RWLOCK.unlink(missing_ok=True)
    module = "losh.experiments.temporary_dvc" if "--temp" in arguments else "dvc"
    command = [sys.executable, "-m", module, *arguments]
    if shown:
        if run_with_children(command):
            raise UserError(f"`dvc {' '.join(arguments[:2])}` failed", "See above")
        return ""
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode:
        lines = (done.stdout + done.stderr).strip().splitlines() or ["It printed nothing"]
        line = next((line for line in lines if line.startswith("ERROR: ")), lines[-1])
        raise UserError(f"`dvc {' '.join(arguments[:3])}` failed", line.removeprefix("ERROR: "))
    return done.stdout or ""


def overrides(present: dict[str, Any], wanted: dict[str, Any]) -> list[str]:
    """Return the arguments of `dvc exp run` that turn one params.yaml's values into another's."""
    removed, values = list[str](), dict[str, Any]()
    for key, old, new in edits("", present, wanted):
        is_section = isinstance(new, dict)
        # Hydra cannot remove a null, which says as much as an absent key.
        if old is not ABSENT and old is not None and (new is ABSENT or is_section):
            removed += ["-S", f"~{key}"]
        if is_section:
            values |= flat(new, f"+{key}.")
        elif new is not ABSENT:
            values[f"+{key}" if old is ABSENT else key] = new
    return [*removed, *shlex.split(as_options(values))]


def sample_table(dataset: str, rev: str) -> pd.DataFrame | None:
    """Return the scores of single samples of a commit or of `workspace`, if they are at hand."""
    path = Path("data/evaluate") / dataset / "expressions.csv"
    source = (path if is_file(path) else None) if rev == "workspace" else cached_output(path, rev)
    if source is None or not {*SAMPLE} <= {*(table := read_table(source))}:
        return None
    # The tables of earlier releases lack some columns.
    return table.assign(**{x: "" for x in ("split", "text", "short_text") if x not in table})


def _experiment(
    name: str, state: str, baseline: str, start: str, entry: dict[str, Any]
) -> Experiment:
    data = entry.get("data") or {}
    params = ((data.get("params") or {}).get("params.yaml") or {}).get("data") or {}
    scores: dict[str, dict[str, float]] = {}
    files = (data.get("metrics") or {}) if state == "success" else {}
    metrics = {path: content.get("data") or {} for path, content in files.items()}
    training, rev = metrics.get(TRAINING, {}), entry["rev"]
    provenance = Provenance(None if rev == "workspace" else rev)
    of_runs, outdated, marks = {}, {}, {}
    for path, content in metrics.items():
        if path.startswith(EVAL) and (dataset := Path(path).stem) in (params.get("datasets") or {}):
            if content and (why := provenance.outdated(dataset)):
                outdated[dataset] = why
                continue
            scores |= _by_split(dataset, content)
            if content:
                of_runs[dataset] = RunData.of(content, training)
                marks[dataset] = {key: content[key] for key in MARKS if key in content}
    training = training if of_runs else {}
    return Experiment(
        name,
        state,
        baseline,
        flat(params),
        scores,
        rev,
        start,
        of_runs,
        outdated,
        results={dataset: provenance.result(dataset) for dataset in of_runs},
        unread=unread_keys(params),
        training=training,
        code=changed_code("HEAD") if rev == "workspace" else changed_code(start, rev),
        marks=marks,
    )


def _by_split(dataset: str, scores: dict[str, Any]) -> dict[str, dict[str, float]]:
    """Return a dataset's scores under its name, or those of each split under `DATASET SPLIT`."""
    splits = {
        f"{dataset} {key}": flat(part)
        for key, part in splits_of(scores).items()
        if main_score(part) not in ("", "box_accuracy")
    }
    return splits or {dataset: flat(scores)}


def _baselines() -> list[str]:
    """Return the commits of saved, queued and running experiments, the newest first."""
    from dvc.exceptions import DvcException
    from dvc.repo import Repo

    found = {reference.start for reference in references()}
    with suppress(DvcException), Repo() as repo:  # `dvc exp show` says what is wrong
        queue = repo.experiments.celery_queue
        found |= {one.baseline_rev for one in (*queue.iter_queued(), *queue.iter_active())}
    starts = sorted(found)
    if not starts:
        return []
    by_date = git(Path(), "rev-list", "--no-walk", *starts)
    return (by_date or "").split() or starts
