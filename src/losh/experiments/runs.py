"""DVC's experiments with their own parameters and scores, and `losh compare`, their table."""

import json
import shlex
import shutil
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from typing import Any

import pandas as pd
from tabulate import tabulate

from losh.core.dotted import flat, with_values
from losh.core.params.no_effect import NAMED, unread_keys, unread_notes
from losh.core.reuse.dvc_files import project_params
from losh.core.runtime.children import run_with_children
from losh.core.runtime.git import git
from losh.errors import UserError, some_of
from losh.evaluate.bootstrap import paired_intervals, read_table
from losh.evaluate.main_scores import GIVEN, marks_of
from losh.evaluate.mask_metrics import MASK_METRICS
from losh.experiments.identity import Origin
from losh.experiments.overrides import overrides
from losh.experiments.references import references
from losh.report.comparability import OTHER_SAMPLES, RunData
from losh.report.provenance import Provenance, changed_code
from losh.report.scores import (
    as_text,
    code_changes,
    dropped_start,
    partial_start,
    splits_of,
)
from losh.train.short_texts import SHORTENED

EVAL = "metrics/eval/"
TRAINING = "metrics/train.json"
_CHOICES = {
    "right_object": "right",
    "sets.same_action.right_object": "right:same",
    "sets.other_action.right_object": "right:other",
}
"""Shares of right choices; of JHMDB's pairs also by their kind. Each gets a paired interval."""
SCORES = {
    "mean_iou": "mIoU",
    "overall_iou": "oIoU",
    "precision_at_50": "P@50",
    "precision_at_90": "P@90",
    "map_all_queries": "mAP",
    **_CHOICES,
    "j_and_f": "J&F",
    "per_expression.mean.j_and_f": "J&F",
    "davis_unsupervised.mean.j_and_f": "DAVIS J&F",
    **{name: name for name in MASK_METRICS},
}
"""Score -> its heading; what no experiment has is left out."""
PAIRED = ("j_and_f", "per_expression.mean.j_and_f", "mean_iou")
"""The first of these scores that two runs have gets a paired interval."""
NARROWEST = 20
"""Smallest width of the column of changed parameters, in characters."""
RWLOCK = Path(".dvc/tmp/rwlock")
"""DVC rewrites it in place. A kill at that moment leaves it empty, and DVC refuses to start."""
COMMIT_BASELINE = "git add params.yaml dvc.lock metrics && git commit -m Baseline"
RUN_BASELINE = "git stash && dvc exp run --name baseline"
"""A commit would hide the experiments that exist: they belong to the commit before."""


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
    dropped_start: str = ""
    """`dropped_start` of the training that was scored."""
    code: list[str] = field(default_factory=list)
    """The source files that differ from those of `start`; for the workspace, of HEAD."""
    parameters: int | None = None
    """How many the scored model has."""
    is_given: bool = False
    """Whether given masks were scored, and no model."""
    remarks: list[str] = field(default_factory=list)
    """What else its metrics say that a reader of its scores must know."""
    is_resumed: bool = False
    """Whether the first steps of its training ran before an edit."""
    origin: Origin = field(default_factory=Origin)
    """Of an experiment; empty for commits and the workspace."""
    pid: int | None = None
    """Of the process that a worker of DVC's queue started for it."""
    shortened: float | None = None
    """The share of its training samples that short texts changed, if it read any."""


def compare(everything: bool = False) -> None:
    """Print a row per experiment and dataset.

    A row has its name, what differs from the commit that it was started from, and its scores.
    It says so if its scored samples or training data are not those of the current commit.
    Scores that an earlier run left are not shown. The differences to that commit follow, with
    paired intervals, and notes on what could mislead.

    Args:
        everything: also the experiments of other commits.
    """
    experiments = _without_repeated_workspace(read_experiments(everything))
    print(_experiment_table(experiments, shutil.get_terminal_size((120, 24)).columns))
    if differences := list(_differences(experiments)):
        head = ["experiment", "minus", "dataset", "difference", "paired 95 % interval"]
        print("\n" + tabulate(differences, head, disable_numparse=True))
    for entry in experiments:
        notes = (_unlike(entry, part, experiments) for part in entry.scores)
        unlike = dict.fromkeys(line for lines in notes for line in lines.values())
        for line in (*unlike, *_notes(entry, _start_of(entry, experiments))):
            print(f"\n{line}")
    if note := _baseline_note(experiments):
        print(f"\n{note}")


def _without_repeated_workspace(experiments: list[Experiment]) -> list[Experiment]:
    """Leave the workspace out if it only holds one of the listed experiments."""

    def state(one: Experiment) -> tuple[Any, ...]:
        return one.params, one.scores, one.results, one.outdated, one.code

    saved = [state(one) for one in experiments if one.name != one.baseline and one.scores]
    return [one for one in experiments if one.rev != "workspace" or state(one) not in saved]


def _differences(experiments: list[Experiment]) -> Iterator[list[str]]:
    """Yield a row for each main score that can be paired with that of the run's start."""
    table_of = cache(sample_table)
    for entry in experiments:
        start = _start_of(entry, experiments)
        if start is None or start is entry or entry.scores == start.scores:
            continue
        for part in filter(start.scores.__contains__, entry.scores):
            dataset, _, split = part.partition(" ")
            now, before = entry.scores[part], start.scores[part]
            key = next((key for key in PAIRED if key in now and key in before), None)
            if not key or OTHER_SAMPLES in entry.data[dataset].unlike(start.data[dataset], split):
                continue
            theirs = table_of(dataset, start.rev)
            if theirs is None or (ours := sample_table(dataset, entry.rev)) is None:
                continue
            keys = [
                key,
                *(one for one in (*_CHOICES, *MASK_METRICS) if one in now and one in before),
            ]
            named = {f"{split}.{one}".lstrip("."): one for one in keys}
            for name, (low, high) in paired_intervals(ours, theirs, named).items():
                key = named[name]
                difference = f"{SCORES[key]} {now[key] - before[key]:+.3f}"
                yield [entry.name, start.name, part, difference, f"({low:+.3f}, {high:+.3f})"]


def _notes(entry: Experiment, start: Experiment | None) -> Iterator[str]:
    """Say why a row has no scores, or why they do not show the effect of its changes."""
    name, changed = entry.name, _changed_keys(entry, start)
    for dataset, why in entry.outdated.items():
        yield f"{name}, {dataset}: unscored, since {why}{_way_to_score(entry)}"
    yield from (f"{name}: {note}" for note in unread_notes(changed, entry.unread))
    read = [key for key in changed if key not in entry.unread]
    is_known = entry.results and all(entry.results.values())
    if read and start and is_known and entry.results == start.results:
        yield f"{name}: {some_of(read)} changed neither the model nor any score"
    if entry.code and start and is_known and entry.results == start.results:
        unrun = "; `dvc repro` runs an edit that has not run" if entry.rev == "workspace" else ""
        yield f"{name}: the code differs, but model and scores are those of {start.name}{unrun}"
    if len(entry.code) > NAMED:
        yield f"{name}: the changed source files are {', '.join(entry.code)}"
    yield from (f"{name}: {remark}" for remark in entry.remarks)
    if entry.dropped_start:
        yield f"{name}: {entry.dropped_start}. Compare it with a run of `-S train.start_from=null`"


def _way_to_score(entry: Experiment) -> str:
    if entry.rev == "workspace":
        return ". `dvc repro` scores it"
    if entry.rev == entry.start:  # a commit
        return ""
    present, wanted = (with_values({}, one) for one in (flat(project_params()), entry.params))
    run = shlex.join(["dvc", "exp", "run", "--temp", *overrides(present, wanted)])
    return (
        f". `{run}` scores its parameters with the workspace's code, and reuses finished stages "
        f"(`dvc exp apply {shlex.quote(entry.name)}` would delete edits that `dvc add` has not "
        "stored)"
    )


def _start_of(entry: Experiment, experiments: list[Experiment]) -> Experiment | None:
    """Return the commit that a row's changes are counted from."""
    commits = [one for one in experiments if one.name == one.baseline != "workspace"]
    own = (one for one in commits if one.name == entry.baseline)
    return next(own, commits[0] if commits else None)


def _unlike(entry: Experiment, part: str, experiments: list[Experiment]) -> dict[str, str]:
    """Return how the data of a row differ, each with a line that says from whose and how.

    All rows of a dataset are held against one: the current commit's, else the next that has scores.
    """
    dataset, _, split = part.partition(" ")
    scored = (one for one in experiments if dataset in one.data)
    other = min(scored, key=lambda one: one.name == "workspace", default=None)
    if other is None or dataset not in entry.data:
        return {}
    return {
        what: f"{entry.name}, {dataset}: {what} from those of {other.name} ({both})"
        for what, both in entry.data[dataset].unlike(other.data[dataset], split).items()
    }


def _baseline_note(experiments: list[Experiment]) -> str:
    """Say how to get scores of the current commit's parameters, if only other runs have scores."""
    commit = next((entry for entry in experiments if entry.name != "workspace"), None)
    scored = [entry for entry in experiments if any(entry.scores.values())]
    if commit is None or not scored:
        return ""
    if any(entry.start == commit.rev and entry.params == commit.params for entry in scored):
        return ""
    if not any(entry.start == commit.rev and entry is not commit for entry in experiments):
        return f"{commit.name} has no scores. To make this run the baseline:\n  {COMMIT_BASELINE}"
    return (
        f"{commit.name} has no scores to compare with. To set your changes aside and get them:\n"
        f"  {RUN_BASELINE}"
    )


def _experiment_table(experiments: list[Experiment], width: int) -> str:
    """Make the table, at most `width` characters wide where names and scores leave room."""
    rows = []
    for entry in experiments:
        for row in _rows(entry, _changes(entry, _start_of(entry, experiments))):
            if caveat := " and ".join(_unlike(entry, row["dataset"], experiments)):
                row["changed"] = f"{row['changed']} ({caveat})".strip()
            rows.append(row)
    scores = [key for key in SCORES if any(key in row["scores"] for row in rows)]
    several = len({row["dataset"] for row in rows if row["dataset"]}) > 1
    head = ["experiment", "changed", *(["dataset"] if several else [])]
    head += [SCORES[key] for key in scores] or ["state"]
    body = [
        [row["name"], row["changed"], *([row["dataset"]] if several else [])]
        + [_score(row, key) for key in scores or [""]]
        for row in rows
    ]
    if any(row["parameters"] for row in rows):
        head.append("params")
        for line, row in zip(body, rows, strict=True):
            line.append(f"{row['parameters'] / 1e6:.3f} M" if row["parameters"] else "")
    others = sum(
        max(len(line[i]) for line in [head, *body]) for i in range(len(head)) if i != 1
    ) + 2 * (len(head) - 1)
    room = max(NARROWEST, width - others)
    for line in body:
        line[1] = "\n".join(textwrap.wrap(line[1], room, break_on_hyphens=False))
    return tabulate(body, head, tablefmt="simple", disable_numparse=True)


def _score(row: dict[str, Any], key: str) -> str:
    return f"{row['scores'][key]:.3f}" if key in row["scores"] else row["state"]


def _changes(entry: Experiment, start: Experiment | None) -> str:
    """Return the parameters that differ from `start`, as `-S` takes them, and the source files."""
    words = [
        f"{key}={as_text(entry.params[key])}{' (not read)' if key in entry.unread else ''}"
        if key in entry.params
        else f"without {key}"
        for key in _changed_keys(entry, start)
    ]
    if entry.code:
        words.append(some_of(entry.code))
    if entry.is_resumed:
        words.append("(resumed across an edit)")
    if entry.is_given:
        words.append("(given masks)")
    return " ".join([*words, *(["(no embedded start)"] if entry.dropped_start else [])])


def _changed_keys(entry: Experiment, start: Experiment | None) -> list[str]:
    before, now = start.params if start else {}, entry.params
    return [key for key in now | before if before.get(key, ...) != now.get(key, ...)]


def _rows(entry: Experiment, changed: str) -> list[dict[str, Any]]:
    state = "" if entry.state == "success" else entry.state
    parts = [(name, scores, state) for name, scores in entry.scores.items()]
    parts += [(name, {}, "unscored") for name in entry.outdated]
    rows: list[dict[str, Any]] = [
        {"name": entry.name, "changed": changed, "dataset": name, "scores": scores, "state": state}
        for name, scores, state in parts or [("", {}, state)]
    ]
    rows[0]["parameters"] = entry.parameters
    for row in rows[1:]:
        row["name"] = row["changed"] = row["parameters"] = ""
    return rows


def read_experiments(all_commits: bool = False) -> list[Experiment]:
    """Read the workspace, the current commit and its experiments (or every commit's that has any).

    Those of other projects in the git repository are left out.

    Raises:
        UserError: DVC cannot show them.
    """
    revisions = ["HEAD", *(_baselines() if all_commits else [])]
    shown = json.loads(
        dvc("exp", "show", "--json", *(part for rev in revisions for part in ("--rev", rev)))
    )
    experiments = []
    for commit in shown:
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


def cached_output(path: Path, rev: str) -> bytes | None:
    """Return a file of an experiment or commit, from Git or DVC's cache.

    None where there is no such revision, or its file is not in the cache.
    """
    import dvc.api
    from dvc.exceptions import DvcException
    from dvc.scm import SCMError
    from dvc_data.index import DataIndexError

    # DVC takes a revision's paths from git's root.
    place = Path((git(Path(), "rev-parse", "--show-prefix") or "").strip()) / path
    try:
        return dvc.api.read(place.as_posix(), rev=rev, mode="rb")
    except (DvcException, SCMError, DataIndexError, OSError):
        return None


def sample_table(dataset: str, rev: str) -> pd.DataFrame | None:
    """Return the scores of single samples of a commit or of `workspace`, if they are at hand."""
    path = Path("data/evaluate") / dataset / "expressions.csv"
    if rev == "workspace":
        return read_table(path) if path.is_file() else None
    data = cached_output(path, rev)
    return None if data is None else read_table(data)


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
    of_runs, outdated, remarks = {}, {}, []
    for path, content in metrics.items():
        if path.startswith(EVAL) and (dataset := Path(path).stem) in (params.get("datasets") or {}):
            if content and (why := provenance.outdated(dataset)):
                outdated[dataset] = why
                continue
            scores |= _by_split(dataset, content)
            if content:
                of_runs[dataset] = RunData.of(content, training)
                remarks += [f"the scores of {dataset} {mark}" for mark in marks_of(content)]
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
        dropped_start=dropped_start(training),
        code=changed_code("HEAD") if rev == "workspace" else changed_code(start, rev),
        parameters=(training.get("parameters") or {}).get("all"),
        is_given=any(GIVEN in metrics[f"{EVAL}{dataset}.json"] for dataset in of_runs),
        remarks=[*remarks, *filter(None, [partial_start(training), code_changes(training)])],
        is_resumed=bool(code_changes(training)),
        shortened=training.get(SHORTENED),
    )


def _by_split(dataset: str, scores: dict[str, Any]) -> dict[str, dict[str, float]]:
    """Return a dataset's scores under its name, or those of each split under `DATASET SPLIT`."""
    splits = {
        f"{dataset} {key}": flat(part)
        for key, part in splits_of(scores).items()
        if SCORES.keys() & part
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
