"""`losh compare`: the table of DVC's experiments, their differences, and notes on them."""

import shlex
import shutil
import textwrap
from collections.abc import Iterator
from functools import cache
from typing import Any

from tabulate import tabulate

from losh.core.dotted import flat, with_values
from losh.core.params.no_effect import NAMED, unread_notes
from losh.core.reuse.dvc_files import project_params
from losh.errors import some_of
from losh.evaluate.bootstrap import has_few_clips, paired_intervals
from losh.evaluate.mask_metrics import MASK_METRICS
from losh.experiments.runs import (
    CHOICES,
    SCORES,
    Experiment,
    overrides,
    read_experiments,
    sample_table,
)
from losh.report.comparability import OTHER_SAMPLES
from losh.report.scores import as_text, code_changes, dropped_start

PAIRED = ("j_and_f", "per_expression.mean.j_and_f", "mean_iou")
"""The first of these scores that two runs have gets a paired interval."""
NARROWEST = 20
"""Smallest width of the column of changed parameters, in characters."""
COMMIT_BASELINE = "git add params.yaml dvc.lock metrics && git commit -m Baseline"
RUN_BASELINE = "git stash && dvc exp run --name baseline"
"""A commit would hide the experiments that exist: they belong to the commit before."""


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
    if parts := {name for one in experiments for name in _unnamed_splits(one)}:
        print(f"\nscored on {'; '.join(sorted(parts))}")
    for entry in experiments:
        notes = (_unlike(entry, part, experiments) for part in entry.scores)
        unlike = dict.fromkeys(line for lines in notes for line in lines.values())
        for line in (*unlike, *_notes(entry, _start_of(entry, experiments))):
            print(f"\n{line}")
    if note := _baseline_note(experiments):
        print(f"\n{note}")


def _unnamed_splits(entry: Experiment) -> Iterator[str]:
    """Yield `DATASET SPLIT` for the rows that do not name their split, as there is only one."""
    for part in entry.scores.keys() & entry.data.keys():
        if splits := entry.data[part].scored:
            yield f"{part} {' and '.join(splits)}"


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
                *(one for one in (*CHOICES, *MASK_METRICS) if one in now and one in before),
            ]
            named = {f"{split}.{one}".lstrip("."): one for one in keys}
            paired = paired_intervals(ours, theirs, named).items()
            texts = {named[name]: f"({low:+.3f}, {high:+.3f})" for name, (low, high) in paired}
            for one, text in ({key: "too few clips"} if has_few_clips(ours) else texts).items():
                difference = f"{SCORES[one]} {now[one] - before[one]:+.3f}"
                yield [entry.name, start.name, part, difference, text]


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
    if dropped := dropped_start(entry.training):
        yield f"{name}: {dropped}. Compare it with a run of `-S train.start_from=null`"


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
    scored = {key for entry in experiments for scores in entry.scores.values() for key in scores}
    keys = [key for key in SCORES if key in scored]
    headings = [SCORES[key] for key in keys] or ["state"]
    head = ["experiment", "changed", "dataset", *headings, "params"]
    body = [row for entry in experiments for row in _rows(entry, experiments, keys)]
    has_datasets = len({row[2] for row in body} - {""}) > 1
    has_counts = any(row[-1] for row in body)
    for row in (head, *body):
        if not has_counts:
            del row[-1]
        if not has_datasets:
            del row[2]
    widths = [max(map(len, column)) + 2 for column in zip(head, *body, strict=True)]
    room = max(NARROWEST, width - sum(widths) + widths[1])
    for row in body:
        row[1] = "\n".join(textwrap.wrap(row[1], room, break_on_hyphens=False))
    return tabulate(body, head, tablefmt="simple", disable_numparse=True)


def _rows(entry: Experiment, experiments: list[Experiment], keys: list[str]) -> Iterator[list[str]]:
    """Yield a row for each dataset; the first has what they share. A state stands for no score."""
    name, changed = entry.name, _changes(entry, _start_of(entry, experiments))
    count = (entry.training.get("parameters") or {}).get("all")
    size = f"{count / 1e6:.3f} M" if count else ""
    for part in [*entry.scores, *entry.outdated] or [""]:
        scores, state = entry.scores.get(part, {}), "" if entry.state == "success" else entry.state
        if part in entry.outdated:
            state = "unscored"
        cells = [f"{scores[key]:.3f}" if key in scores else state for key in keys] or [state]
        if caveat := " and ".join(_unlike(entry, part, experiments)):
            changed = f"{changed} ({caveat})".strip()
        yield [name, changed, part, *cells, size]
        name = changed = size = ""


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
    if code_changes(entry.training):
        words.append("(resumed across an edit)")
    if entry.is_given:
        words.append("(given masks)")
    return " ".join([*words, *(["(no embedded start)"] if dropped_start(entry.training) else [])])


def _changed_keys(entry: Experiment, start: Experiment | None) -> list[str]:
    before, now = start.params if start else {}, entry.params
    return [key for key in now | before if before.get(key, ...) != now.get(key, ...)]
