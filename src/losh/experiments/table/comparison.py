"""Compare runs on one split of a dataset: as a whole, by set and subject, by sentence."""

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from statistics import fmean, stdev

import pandas as pd

from losh.core.published_scores import benchmark_of, methods
from losh.errors import UserError, some_of
from losh.evaluate.main_scores import MODEL_LABELS, SUBSET, main_keys, marks_of
from losh.evaluate.mask_metrics import MASK_METRICS
from losh.experiments.seeds import Record, by_setting, joining_words
from losh.experiments.table.layout import J_AND_F
from losh.experiments.table.standings import Gain, Standings, paired_gain
from losh.report.comparability import OTHER_SAMPLES, RunData

_OF_A_SAMPLE = {"mean_iou": "iou", "box_accuracy": "box_iou"}
"""Score -> the column of expressions.csv whose mean is shown by group, if it is not `j_and_f`."""
SENTENCE = ["video", "expression_set", "expression_id", "text"]


@dataclass(eq=False)
class Run:
    """One model's result on a split."""

    record: Record
    """Its name is what `losh score --model` takes."""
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
    start: str | None = None
    """The label of the row that its gains are counted from."""
    joined: list[Run] = field(default_factory=list)
    """The runs whose means it holds, if there are several."""

    @property
    def seeds(self) -> list[Run]:
        """Its runs, the lowest seed first."""
        return self.joined or [self]


@dataclass(kw_only=True)
class Comparison(Standings):
    """Standings with the runs behind them."""

    runs: list[Run]
    subjects: dict[str, str] = field(default_factory=dict)
    """Of the sentences; without them, the short texts stand in."""
    settings: list[list[Record]]
    """The runs, `by_setting`."""

    def way_to_join(self, command: str, option: str = "") -> str:
        """Return a line that says how to join the seeds that have rows of their own, if any."""
        words = self.lone_seeds and joining_words(self.settings, option)
        return f"To join the seeds: `{command} {words}`" if words else ""

    def add_published(self, kind: str) -> None:
        """Add the published scores of this kind of dataset, if all of their split was scored."""
        if not (self.decides and (known := benchmark_of(kind))):
            return
        runs = [x for run in self.runs for x in run.seeds]
        counts = {x.scores.get("samples", x.samples is not None and len(x.samples)) for x in runs}
        self.benchmark = known.title
        is_subset = any(SUBSET in x.marks for x in runs)
        if is_subset or counts != {known.samples} or self.split != known.split:
            self.benchmark = f"{known.title} with all {known.samples} samples, and of no subset"
            return
        for name, scores in known.scores.items():
            values = {known.prefix + key: value for key, value in scores.items()}
            self.published[methods()[name]] = values
            self.scores = self.scores.reindex(columns=[*dict.fromkeys([*self.scores, *values])])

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
            run.label: run.samples.groupby(index, sort=False, dropna=False)[column].mean()
            for run in self.runs
            if run.samples is not None and self.obstacle != OTHER_SAMPLES
        }
        if not tables:
            return pd.DataFrame(columns=index).set_index(index)
        return pd.concat(tables, axis="columns").dropna(how="all")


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
    """Compare runs that have a main score. Those of one label are a row; see `require_seeds`.

    Args:
        further: scores that are shown and tested too, where the runs have them.

    Raises:
        UserError: the runs of a row were trained or scored on different data.
    """
    settings, labels = by_setting([run.record for run in runs]), {x.record: x.label for x in runs}
    rows = {x: _joined([y for y in runs if y.label == x], split) for x in labels.values()}
    runs = [*rows.values()]
    values = pd.DataFrame([run.scores for run in runs], [*rows])
    keys = [*main_keys([values]), *filter(values.__contains__, (*J_AND_F, *further))]
    score = next((key for key in keys if values[key].notna().all()), keys[0])
    scores = values[[*dict.fromkeys([score, *keys])]].astype(float)
    one = Comparison(dataset=dataset, split=split, scores=scores, runs=runs, settings=settings)
    one.notes, one.weights = _notes(runs), {run.label: run.record.weights for run in runs}
    one.seeds = {run.label: len(run.seeds) for run in runs if run.record.seed is not None}
    joined = (run for run in runs if run.joined and score in run.scores)
    one.deviations = {run.label: stdev(x.scores[score] for x in run.joined) for run in joined}
    tested = [score, *(key for key in keys if key in (*further, *MASK_METRICS))]
    for run in runs:
        for key, gain in _gains(run, rows[run.start], tested, split).items() if run.start else ():
            one.gains.setdefault(key, {})[run.label] = gain
    starts = {run.start for run in runs if run.start}
    one.against = "each run's commit" if len(starts) > 1 else "".join(starts)

    best = rows[one.best]
    apart = [[*dict.fromkeys(labels[x] for x in group)] for group in settings]
    one.lone_seeds = [label for group in apart if group[1:] for label in group]
    for run in (run for run in runs if run is not best):
        one.leads[run.label] = _gains(best, run, [score], split).get(score, Gain(math.nan))
    if any(OTHER_SAMPLES in run.data.unlike(best.data, split) for run in runs):
        one.obstacle = OTHER_SAMPLES
    elif _has_drawn_labels(best):
        one.obstacle = f"{best.label} has made labels that it is scored on"
    elif twins := next((group for group in apart if group[1:] and best.label in group), None):
        one.obstacle = f"{some_of(twins)} differ only in their seed; one label would join them"
    elif strangers := [run.label for run in runs if not _pairs(best, run)]:
        one.obstacle = f"{best.label} shares no seed with {some_of(strangers)}"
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


def add_published(comparisons: Sequence[Comparison], kinds: Mapping[str, str]) -> str:
    """Add each one's published scores, given its dataset's kind; return why some have none."""
    for one in comparisons:
        one.add_published(kinds.get(one.dataset, ""))
    return "\n".join(
        f"{one.title}: no published rows, since "
        + (f"they are of {one.benchmark}." if one.benchmark else "we know none of its kind.")
        for one in comparisons
        if one.decides and not one.published
    )


def _joined(runs: list[Run], split: str) -> Run:
    """Return the row of some seeds. A mark that not all of them have becomes a remark."""
    first, *others = runs = sorted(runs, key=lambda run: run.record.seed or 0)
    if not others:
        return first
    for run in others:
        if caveat := run.data.caveat(first.data, split):
            what = f"{first.record.name} and {run.record.name} cannot be seeds of the row"
            advice = "Run both on the same data, or give them different labels"
            raise UserError(f"{what} {first.label}: {caveat}", advice)
    shared = [
        k for k in first.scores if all(isinstance(x.scores.get(k), int | float) for x in runs)
    ]
    marks = {k: x for k, x in first.marks.items() if all(y.marks.get(k) == x for y in others)}
    remarks = [*dict.fromkeys(remark for run in runs for remark in run.remarks)]
    for run in runs:
        own = marks_of({key: x for key, x in run.marks.items() if key not in marks})
        remarks += [f"the scores of seed {run.record.seed} {mark}" for mark in own]
    tables = [run.samples for run in runs if run.samples is not None]
    samples = pd.concat(tables, ignore_index=True) if len(tables) == len(runs) else None
    scores = {key: fmean(run.scores[key] for run in runs) for key in shared}
    return replace(first, scores=scores, samples=samples, marks=marks, remarks=remarks, joined=runs)


def _pairs(run: Run, other: Run) -> list[tuple[Run, Run]]:
    """Pair two rows' runs by seed. A model without a seed meets each of the other's."""
    is_free = None in (run.record.seed, other.record.seed) or not (run.joined or other.joined)
    pairs = ((x, y) for x in run.seeds for y in other.seeds)
    return [(x, y) for x, y in pairs if is_free or x.record.seed == y.record.seed]


def _gains(run: Run, other: Run, keys: list[str], split: str) -> dict[str, Gain]:
    """Return the differences in those scores that both have; the first says why it is untested."""
    if not (keys := [key for key in keys if key in run.scores and key in other.scores]):
        return {}
    if OTHER_SAMPLES in run.data.unlike(other.data, split):
        return {keys[0]: Gain(math.nan, remark="other samples")}
    if not (pairs := _pairs(run, other)):
        return {keys[0]: Gain(math.nan, remark="no shared seed")}
    tables = [(x.samples, y.samples) for x, y in pairs]
    gains = {k: paired_gain([x.scores[k] - y.scores[k] for x, y in pairs], tables, k) for k in keys}
    if len(pairs) < max(len(run.seeds), len(other.seeds)):  # so it is no difference of the means
        remark = f"{gains[keys[0]].remark} ({_counted(len(pairs), 'shared seed')})".strip()
        gains[keys[0]] = replace(gains[keys[0]], remark=remark)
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
    name = run.record.name.lower()
    makers = run.marks.get(MODEL_LABELS, "").rpartition(" made ")[0].lower().split(", ")
    return not {name, Path(name).stem}.isdisjoint(filter(None, makers))


def _grouped(samples: pd.DataFrame, level: str, name_of: Callable[[str], str]) -> pd.DataFrame:
    """Return the number of sentences and the mean scores of each named group, the largest first."""
    groups = samples.groupby(samples.index.get_level_values(level).map(name_of))
    counts = groups.apply(lambda rows: rows.index.droplevel("frame").nunique())
    table = pd.concat([counts, groups.mean()], axis="columns").drop("", errors="ignore")
    return table.loc[table.iloc[:, 0].sort_values(ascending=False, kind="stable").index]


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun}{'s' * (count != 1)}"
