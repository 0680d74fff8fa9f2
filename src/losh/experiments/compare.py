"""`losh compare`: the stored scores of experiments and commits, and what each has changed."""

import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cache, cached_property
from pathlib import Path
from typing import Any

from losh.core.dotted import flat, with_values
from losh.core.params.no_effect import NAMED, unread_notes
from losh.core.reuse.dvc_files import project_params
from losh.core.runtime.layout import DEFAULT_MODEL
from losh.errors import UserError, some_of
from losh.evaluate.main_scores import GIVEN, main_score, marks_of
from losh.experiments.runs import (
    Experiment,
    overrides,
    read_experiments,
    read_named,
    sample_table,
    unique_names,
)
from losh.experiments.seeds import Record, require_seeds, select
from losh.experiments.table.comparison import (
    Comparison,
    Run,
    add_published,
    compare_runs,
    deciding_first,
    of_split,
)
from losh.experiments.table.files import require_outputs, write_output
from losh.experiments.table.layout import CHOICES, screen
from losh.report.comparability import OTHER_SAMPLES
from losh.report.control import SEED
from losh.report.scores import as_text, code_changes, dropped_start, partial_start

COMMIT_BASELINE = "git add params.yaml dvc.lock metrics && git commit -m Baseline"
RUN_BASELINE = "git stash && dvc exp run --name baseline"
"""A commit would hide the experiments that exist: they belong to the commit before."""


@dataclass(frozen=True)
class _Row:
    entry: Experiment
    name: str
    """Tells it from the other rows."""
    label: str
    start: Experiment | None
    """What its changes and gains are counted from."""

    @cached_property
    def record(self) -> Record:
        return Record(self.name, self.entry.rev)


def compare(
    names: Sequence[str] = (),
    everything: bool = False,
    outputs: Sequence[Path] = (),
    labels: Sequence[str] = (),
    overwrite: bool = False,
    published: bool = False,
) -> None:
    """Print each run's scores and changes, the verdict, and notes on what could mislead.

    Scores that an earlier run left are not shown.

    Args:
        names: of runs, or patterns of experiments; the rows are held against the first. Without
            any, the current commit's experiments are held against that.
        everything: also the experiments of other commits, each against its own.
        outputs: files for the table.
        published: add the published scores of the benchmarks.

    Raises:
        UserError: a name is unknown, the runs of a label differ in more than their seed, or an
            output cannot be written or would hold no score.
    """
    require_outputs(outputs, overwrite)
    if names and everything:
        raise UserError("--all lists all experiments", "Leave out either that or the names")
    if named := select(names, labels):
        found = read_named([*named])
        rows = [_Row(one, one.name, named[one.name], found[0]) for one in found]
        require_seeds([row.record for row in rows], named)
    else:
        found = _without_repeated_workspace(read_experiments(everything))
        unique = zip(found, unique_names(found), strict=True)
        rows = [_Row(one, name, name, _start_of(one, found)) for one, name in unique]
    comparisons = [*_comparisons(rows)]
    kinds = {k: x.params.get(f"datasets.{k}.kind", "") for x in found for k in x.data}
    notes = [add_published(comparisons, kinds)] if published else []
    by_label = {row.label: [x for x in rows if x.label == row.label] for row in rows}
    counts = [(x.entry.training.get("parameters") or {}).get("all") for x, *_ in by_label.values()]
    sizes = [f"{count / 1e6:.3f} M" if count else "" for count in counts]
    last = [("params", sizes)] * (len({*sizes} - {""}) > 1)
    last += [("changed", [_changes(x, found, bool(others)) for x, *others in by_label.values()])]
    text = screen(comparisons, [*by_label], last)
    for own in by_label.values():
        notes += [note for x in own for note in _notes(x, x.name if own[1:] else x.label)]
    notes += [] if named else [_baseline_note(found)]
    print("\n".join([text, *filter(None, notes)]))
    if outputs and not comparisons:
        raise UserError(f"no run has scores for {outputs[0]}", "Run `dvc repro` first")
    for path in outputs:
        write_output(path, comparisons)
    if outputs:
        print(f"wrote {', '.join(map(str, outputs))}")


def _comparisons(rows: list[_Row]) -> Iterator[Comparison]:
    """Yield one for each dataset and split that any row has scores of."""
    found, table_of = [row.entry for row in rows], cache(sample_table)
    splits: dict[str, dict[str, None]] = {}
    for part in (part for one in found for part, x in one.scores.items() if main_score(x)):
        splits.setdefault(part.partition(" ")[0], {})[part.partition(" ")[2]] = None
    for dataset, own in splits.items():
        for split, decides in deciding_first(own).items():
            part, runs = f"{dataset} {split}".strip(), dict[str, Run]()
            scored = [row for row in rows if main_score(row.entry.scores.get(part, {}))]
            for row, entry in ((row, row.entry) for row in scored):
                samples = of_split(table_of(dataset, entry.rev), split)
                remarks = [*_unlike(entry, part, found).values(), *_of_training(entry.training)]
                about = entry.marks.get(dataset, {}), remarks, entry.data[dataset]
                start = next((x.label for x in rows if x.entry is row.start), None)
                if start == row.label or all(x.label != start for x in scored):
                    start = None
                runs[row.name] = Run(
                    row.record, row.label, entry.scores[part], samples, *about, start
                )
            one = compare_runs(dataset, split, [*runs.values()], [*CHOICES])
            sole = " and ".join(scored[0].entry.data[dataset].scored)
            one = replace(one, split=split or sole, decides=decides)
            one.advice = one.way_to_join("losh compare")
            if one.obstacle == OTHER_SAMPLES:
                models = (str(DEFAULT_MODEL) if x == "workspace" else x for x in runs)
                command = ["losh", "score", *(x for name in models for x in ("--model", name))]
                one.advice = f"To score them on the same labels: `{shlex.join(command)}`"
            yield one


def _of_training(training: dict[str, Any]) -> Iterator[str]:
    yield from filter(None, [partial_start(training), code_changes(training)])
    if dropped := dropped_start(training):
        yield f"{dropped}. Compare it with a run of `-S train.start_from=null`"


def _without_repeated_workspace(experiments: list[Experiment]) -> list[Experiment]:
    """Leave the workspace out if it only holds the commit or one of the listed experiments."""

    def state(one: Experiment) -> tuple[Any, ...]:
        return one.params, one.scores, one.results, one.outdated, one.code

    saved = [state(one) for one in experiments if one.rev != "workspace" and one.scores]
    return [one for one in experiments if one.rev != "workspace" or state(one) not in saved]


def _notes(row: _Row, name: str) -> Iterator[str]:
    """Say why a row has no scores, or why they do not show the effect of its changes."""
    entry, start = row.entry, row.start
    changed = _changed_keys(entry, start)
    for dataset, why in entry.outdated.items():
        yield f"{name}, {dataset}: unscored, since {why}{_way_to_score(entry)}"
    for dataset, marks in entry.marks.items():  # such as of a benchmark that only its server scores
        if not any(
            x.partition(" ")[0] == dataset and main_score(y) for x, y in entry.scores.items()
        ):
            yield from (f"{name}: the scores of {dataset} {mark}" for mark in marks_of(marks))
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
        what: f"{what} from those of {other.name} ({both})"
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


def _changes(row: _Row, experiments: list[Experiment], has_seeds: bool) -> str:
    """Return a row's state, the changed parameters as `-S` takes them, its files and its marks."""
    entry = row.entry
    words = ["unscored"] if entry.outdated else [entry.state] * (entry.state != "success")
    words += [
        f"{key}={as_text(entry.params[key])}{' (not read)' if key in entry.unread else ''}"
        if key in entry.params
        else f"without {key}"
        for key in _changed_keys(entry, row.start)
        if not (has_seeds and key == SEED)
    ]
    marks = {
        "resumed across an edit": code_changes(entry.training),
        "given masks": any(GIVEN in marks for marks in entry.marks.values()),
        "no embedded start": dropped_start(entry.training),
    } | {what: True for part in entry.scores for what in _unlike(entry, part, experiments)}
    words += [some_of(entry.code)] * bool(entry.code)
    return " ".join([*words, *(f"({mark})" for mark, holds in marks.items() if holds)])


def _changed_keys(entry: Experiment, start: Experiment | None) -> list[str]:
    before, now = start.params if start else {}, entry.params
    return [key for key in now | before if before.get(key, ...) != now.get(key, ...)]
