"""Compare single runs on one split of a dataset: as a whole, by set and subject, by sentence."""

import math
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path

import pandas as pd

from losh.errors import UserError
from losh.evaluate.main_scores import MODEL_LABELS, main_keys, marks_of
from losh.evaluate.mask_metrics import MASK_METRICS
from losh.experiments.table.standings import Gain, Standings, paired_gain
from losh.report.comparability import OTHER_SAMPLES, RunData

_OF_A_SAMPLE = {"mean_iou": "iou", "box_accuracy": "box_iou"}
"""Score -> the column of expressions.csv whose mean is shown by group, if it is not `j_and_f`."""
SENTENCE = ["video", "expression_set", "expression_id", "text"]


@dataclass(eq=False)
class Run:
    """One model's result on a split."""

    name: str
    """What `losh score --model` takes."""
    label: str
    scores: dict[str, float]
    """By dotted key."""
    samples: pd.DataFrame | None
    """The split's rows of data/evaluate/D/expressions.csv, if they are at hand."""
    marks: dict[str, str]
    """Those of `MARKS` that its scores have."""
    remarks: list[str] = field(default_factory=list)
    """Further sentences that a reader of its scores must know."""
    data: RunData = field(default_factory=RunData)
    start: Run | None = None
    """What its gains are counted from."""


@dataclass(kw_only=True)
class Comparison(Standings):
    """Standings with the runs behind them."""

    runs: list[Run]
    subjects: dict[str, str] = field(default_factory=dict)
    """Of the sentences; without them, the short texts stand in."""

    @cached_property
    def sentences(self) -> pd.DataFrame:
        """Each model's score by SENTENCE; those on which the models differ most come first."""
        table = self._samples.groupby(level=SENTENCE).mean()
        spread = table.max(axis=1) - table.min(axis=1) if self.runs[1:] else -table.sum(axis=1)
        return table.loc[spread.sort_values(ascending=False, kind="stable").index]

    @cached_property
    def groups(self) -> dict[str, pd.DataFrame]:
        """`set` and `subject` -> the number of sentences and each model's score, by group."""
        if self._samples.empty:
            return {}
        table = next(run.samples for run in self.runs if run.samples is not None)
        subjects = self.subjects or dict(zip(table["text"], table["short_text"], strict=True))
        groups = {
            "set": _grouped(self._samples, "expression_set", str),
            "subject": _grouped(self._samples, "text", lambda text: subjects.get(text, "")),
        }
        return {name: table for name, table in groups.items() if len(table)}

    @cached_property
    def _samples(self) -> pd.DataFrame:
        """Each model's score by sample, as far as the same samples are at hand."""
        index, column = [*SENTENCE, "frame"], _OF_A_SAMPLE.get(self.score, "j_and_f")
        tables = {
            run.label: run.samples.set_index(index)[column]
            for run in self.runs
            if run.samples is not None and self.obstacle != OTHER_SAMPLES
        }
        if not tables:
            return pd.DataFrame(columns=index).set_index(index)
        return pd.concat(tables, axis="columns").dropna(how="all")


def labels_for(names: Sequence[str], labels: Sequence[str]) -> dict[str, str]:
    """Return each distinct name's label, given those of `--label`.

    Raises:
        UserError: there are labels, but not one for each name.
    """
    names = [*dict.fromkeys(names)]
    if labels and not len({*filter(str.strip, labels)}) == len(labels) == len(names):
        what = f"{len(names)} different models are named, and --label gives {[*labels]}"
        raise UserError(what, "Give each a label of its own, in the same order")
    return dict(zip(names, labels or names, strict=True))


def of_split(samples: pd.DataFrame | None, split: str) -> pd.DataFrame | None:
    """Return a split's rows of a table of samples; all for ""."""
    return samples[samples["split"] == split] if split and samples is not None else samples


def deciding_first(splits: Collection[str]) -> dict[str, bool]:
    """Return a dataset's splits, `test` first, each with whether it `Standings.decides`."""
    ordered = sorted(splits, key=lambda split: split != "test")
    return {split: split != "valid" or "test" not in splits for split in ordered}


def compare_runs(
    dataset: str, split: str, runs: list[Run], further: Sequence[str] = ()
) -> Comparison:
    """Compare runs that have a main score.

    Args:
        further: scores that are shown and tested too, where the runs have them.
    """
    values = pd.DataFrame([run.scores for run in runs], [run.label for run in runs])
    keys = [*main_keys([values]), *filter(values.__contains__, further)]
    score = next((key for key in keys if values[key].notna().all()), keys[0])
    scores = values[[*dict.fromkeys([score, *keys])]].astype(float)
    one = Comparison(dataset=dataset, split=split, scores=scores, runs=runs, notes=_notes(runs))
    tested = [score, *(key for key in keys if key in (*further, *MASK_METRICS))]
    for run in runs:
        for key, gain in _gains(run, run.start, tested, split).items() if run.start else ():
            one.gains.setdefault(key, {})[run.label] = gain
    starts = {run.start.label for run in runs if run.start}
    one.against = "each run's commit" if len(starts) > 1 else "".join(starts)

    best = next(run for run in runs if run.label == one.best)
    for run in (run for run in runs if run is not best):
        one.leads[run.label] = _gains(best, run, [score], split).get(score, Gain(math.nan))
    if any(OTHER_SAMPLES in run.data.unlike(best.data, split) for run in runs):
        one.obstacle = OTHER_SAMPLES
    elif _has_drawn_labels(best):
        one.obstacle = f"{best.label} has made labels that it is scored on"
    if len(one.sentences):
        by_video = one.sentences.groupby(level="video").mean()
        videos = _counted(len(by_video), "video")
        one.size = f"{_counted(len(one.sentences), 'sentence')} in {videos}"
        close = [name for name, lead in one.leads.items() if not lead.is_clear]
        rival = min(close, key=lambda name: one.leads[name].difference, default=None)
        if {best.label, rival} <= {*by_video}:
            lead = by_video[best.label] - by_video[rival]
            counts = f"{(lead > 0).sum()} and behind in {(lead < 0).sum()} of {videos}"
            one.closest = f"It is ahead of {rival} in {counts}."
    return one


def _gains(run: Run, other: Run, keys: list[str], split: str) -> dict[str, Gain]:
    """Return the differences in those scores that both have; the first says why it is untested."""
    if not (keys := [key for key in keys if key in run.scores and key in other.scores]):
        return {}
    if OTHER_SAMPLES in run.data.unlike(other.data, split):
        return {keys[0]: Gain(math.nan, remark="other samples")}
    tables = [(run.samples, other.samples)]
    gains = {key: paired_gain([run.scores[key] - other.scores[key]], tables, key) for key in keys}
    return {key: x if key == keys[0] else replace(x, remark="") for key, x in gains.items()}


def _notes(runs: list[Run]) -> list[str]:
    """Return the runs' marks, each said once, and their remarks."""
    by_mark: dict[str, list[str]] = {}
    for run in runs:
        for mark in marks_of(run.marks):
            by_mark.setdefault(mark, []).append(run.label)
    notes = [
        f"The scores {f'of {" and ".join(labels)} ' * (len(labels) < len(runs))}{mark}."
        for mark, labels in by_mark.items()
    ]
    return [*notes, *(f"{run.label}: {remark}." for run in runs for remark in run.remarks)]


def _has_drawn_labels(run: Run) -> bool:
    """Whether the column made_by names this model."""
    makers = run.marks.get(MODEL_LABELS, "").rpartition(" made ")[0].lower().split(", ")
    return not {run.name.lower(), Path(run.name).stem.lower()}.isdisjoint(filter(None, makers))


def _grouped(samples: pd.DataFrame, level: str, name_of: Callable[[str], str]) -> pd.DataFrame:
    """Return the number of sentences and the mean scores of each named group, the largest first."""
    groups = samples.groupby(samples.index.get_level_values(level).map(name_of))
    counts = groups.apply(lambda rows: rows.index.droplevel("frame").nunique())
    table = pd.concat([counts, groups.mean()], axis="columns").drop("", errors="ignore")
    return table.loc[table.iloc[:, 0].sort_values(ascending=False, kind="stable").index]


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun}{'s' * (count != 1)}"
