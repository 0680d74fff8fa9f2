"""What the page says of one dataset, read from what its stages wrote."""

from dataclasses import dataclass, replace
from itertools import chain, groupby
from pathlib import Path
from typing import Any

import pandas as pd
from markupsafe import Markup

from losh.core.params.no_effect import unread_keys, unread_notes
from losh.core.runtime.files import exists, read_json
from losh.core.runtime.spreadsheets import read_cells
from losh.evaluate.bootstrap import has_few_clips, read_table
from losh.evaluate.main_scores import AS_PUBLISHED, BRIEF, GIVEN, main_keys, marks_of, sole_split
from losh.report.by_video import VideoRow, video_table
from losh.report.charts import interval_chart, jpeg_uri, time_chart
from losh.report.comparability import OTHER_SAMPLES, RunData
from losh.report.earlier import ComparedRun, earlier_scores, scores_at
from losh.report.precision import overlap_charts
from losh.report.provenance import Provenance, scores_file
from losh.report.scores import (
    KINDS,
    ORACLE,
    UNTRAINED,
    Intervals,
    ScoreRow,
    changed_params,
    intervals_of,
    kind_predictors,
    kind_rows,
    numbers,
    score_rows,
    splits_of,
    subject_table,
    training_notes,
    trivial_scores,
)

EXAMPLES = 2
"""Short texts shown of each step of the rule."""
STEPS = 12
"""Steps shown, the most frequent ones."""
ROUNDING = 0.001
"""Scores that differ by less look the same on the page."""


@dataclass(frozen=True)
class Case:
    """One strip of pictures."""

    about: dict[str, Any]
    """Its entry in cases.json."""
    tiles: list[tuple[dict[str, Any], str]]
    """(entry of a picture, its bytes as a data URI)."""

    @property
    def context(self) -> list[tuple[dict[str, Any], str]]:
        """The tiles of bare frames around the scored one."""
        bare = ("frame-1", "frame-2", "frame-3")
        return [(tile, uri) for tile, uri in self.tiles if tile.get("name") in bare]

    @property
    def chart(self) -> Markup:
        """Its sentence's IoU over time; empty for a single frame."""
        if len(points := self.about.get("over_time", ())) < 2:
            return Markup()
        shown: set[Any] = {self.about["frame"], *(tile.get("frame") for tile, _ in self.tiles)}
        return time_chart(points, shown, set(self.about["absent"]))


@dataclass(frozen=True)
class StepExamples:
    """One step of the rule for short texts (docs/reference/short_text.md), and some it made."""

    step: str
    count: int
    """Expressions of this step."""
    share: float
    """Of all expressions."""
    pairs: list[tuple[str, str]]
    """(long, short)."""


class DatasetSection:
    """An evaluated dataset's part of the page; what is missing is empty.

    Args:
        root: the folder in which the workflow runs.
        params: params.yaml as it is now.
        chosen: what the run is compared with; None: the newest earlier scores.
        paired: intervals of the differences to the scores of `chosen`.

    Attributes:
        outdated: whose scores are those of an earlier run, and why. Then nothing is compared.
        repeated: the committed run, if it has this run's inputs. It is then not `earlier`.
        changed: the parameters that differ from those of `earlier`: key, before, now.
        changed_code: the source files that do.
        confounders: changed keys that no stage reads, and the start that `earlier` dropped.
        unlike: how the data of `earlier` differ (`RunData.unlike`).
        upper_bounds: heading of a kind of sample -> the oracle's mean IoU.
        splits: those that are scored separately.
        given: the folder or zip of the masks that were scored in place of a model's.
        untrained: scores of the model that training started from, by the keys of `rows`.
        predictors: the trivial ones in `rows`.
        few_clips: the splits with too few clips for an interval; "" stands for all samples.
        cases: best, median, worst, and the worst of each outcome -> their strips.
        subject_cases: a strip per subject, of losh_sam2 and of the trained model.
    """

    def __init__(
        self,
        name: str,
        root: Path,
        params: dict[str, Any],
        chosen: ComparedRun | None = None,
        paired: Intervals | None = None,
    ) -> None:
        command, evaluated = f"dvc repro evaluate@{name}", root / "data/evaluate" / name
        scores = read_json(root / scores_file(name), command)
        self.name, self.outdated = name, _outdated(name, root, chosen)
        if self.outdated:
            found = None
        elif chosen:
            found = scores_at(chosen.commit, name, root, chosen)
        else:
            found = earlier_scores(name, scores, root)
        self.repeated = found if found and found.is_repeated else None
        earlier = None if self.repeated else found
        before, label = (earlier.scores, earlier.label) if earlier else ({}, "")
        self.earlier, self.changed_code = earlier, earlier.changed_code(root) if earlier else []
        self.changed = changed_params(earlier.params, params) if earlier and earlier.params else []
        self.confounders = unread_notes([key for key, _, _ in self.changed], unread_keys(params))
        training = earlier.training if earlier else {}
        self.confounders += [f"the {label} run was {note}" for note in training_notes(training)]
        self.confounders += [f"the {label} scores {mark}" for mark in marks_of(before)]
        data, other = RunData.of(scores, read_training(root)), RunData.of(before, training)
        self.unlike = data.unlike(other)

        self.upper_bounds, self.splits = _take_oracle(scores), list(splits_of(scores))
        self.split = sole_split(scores)
        self.samples, self.skipped = scores["samples"], scores["skipped"]
        self.marks, self.given = marks_of(scores), scores.get(GIVEN, "")
        self.untrained = numbers(scores.get(UNTRAINED, {}))
        intervals = intervals_of(scores)
        if exists(evaluated / "intervals.json"):
            bounds = read_json(evaluated / "intervals.json", command)
            intervals |= {key: (pair["low"], pair["high"]) for key, pair in bounds.items()}
        self.rows = _with_caveats(score_rows(scores, before, intervals, paired or {}), data, other)
        self.kinds = _with_caveats(kind_rows(scores, before, intervals, paired or {}), data, other)
        self.predictors = list(trivial_scores(scores))
        self.kind_predictors = kind_predictors(scores)
        self.kinds_chart = self.kinds and interval_chart(self.kinds, self.kind_predictors, label)

        plots, table = root / "metrics/plots" / name, evaluated / "expressions.csv"
        points = (read_points(plots / file) for file in ("precision.csv", "iou_histogram.csv"))
        self.charts = overlap_charts(scores, earlier, *points)
        samples = read_table(table) if exists(table) else None
        self.few_clips = [] if samples is None else _of_few_clips(samples, self.splits)
        self.videos = None if samples is None else video_table(samples)
        self.cases, self.subjects = read_cases(evaluated / "cases"), subject_table(evaluated)
        self.subject_cases = [*chain(*read_cases(evaluated / "subjects").values())]
        self.steps = read_examples(root / "data/short_text" / f"{name}.csv")

    @property
    def committed_headline(self) -> float | None:
        """The headline score of `repeated`, where another processor has changed it."""
        if not (self.repeated and self.headline):
            return None
        value = numbers(self.repeated.scores).get(self.headline.key)
        return None if value == self.headline.value else value

    @property
    def main_rows(self) -> list[ScoreRow]:
        """The `headlines`, and beside a single one the other main scores of its section."""
        if len(self.headlines) != 1:
            return self.headlines
        section = self.headlines[0].key.rpartition(".")[0]
        beside = {
            r.key.rpartition(".")[2]: r for r in self.rows if r.key.rpartition(".")[0] == section
        }
        others = (beside[key] for key in main_keys([beside]))
        return [*self.headlines, *(row for row in others if row is not self.headline)][:3]

    @property
    def best_baseline(self) -> tuple[float, str] | None:
        """The highest headline score of a trivial predictor, and its key."""
        values = zip(self.headline.trivial, self.predictors, strict=True) if self.headline else ()
        return max(((x, name) for x, name in values if x is not None), default=None)

    @property
    def examples(self) -> list[Case]:
        """A median and a worst case for the first screen, with two different texts if possible."""
        groups = filter(None, map(self.cases.get, ("median", "worst")))
        return [
            min(x, key=lambda one: one.about["text"] == one.about["short_text"]) for x in groups
        ]

    def case_of(self, row: VideoRow) -> str:
        """Return the strip of a video's worst sentence, as "3-1" for the first of the third group.

        Empty unless one is as bad as the row says: the same words may be of another object, and a
        sentence that fails may have good frames.
        """
        places = [
            (-case.about["quality"], f"{i}-{j}")
            for i, cases in enumerate(self.cases.values(), 1)
            for j, case in enumerate(cases, 1)
            if (case.about["video"], case.about["text"]) == (row.video, row.worst_text)
            if case.about["quality"] < row.worst_score + ROUNDING
        ]
        return max(places)[1] if places else ""

    @property
    def headline(self) -> ScoreRow | None:
        """The score at the top of the page: as published, else the main one, else the first."""
        ends = [(end, row) for end in (*AS_PUBLISHED, *BRIEF, "") for row in self.rows]
        return next((row for end, row in ends if row.key.endswith(end)), None)

    @property
    def headlines(self) -> list[ScoreRow]:
        """The headline, and the same score of the other splits."""
        if (first := self.headline) is None:
            return []
        keys = {f"{split}.{first.key.partition('.')[2]}" for split in self.splits} - {first.key}
        return [first, *(row for row in self.rows if row.key in keys)]

    @property
    def unexplained(self) -> bool:
        """Whether a score lacks an interval although it is no AP and not of a few clips."""
        return "" not in self.few_clips and any(
            not (row.interval or row.average_precision or _split_of(row) in self.few_clips)
            for row in self.rows
        )


def read_training(root: Path = Path()) -> dict[str, Any]:
    """Read a project's metrics/train.json; empty where there is none."""
    path = root / "metrics/train.json"
    return read_json(path, "dvc repro train") if exists(path) else {}


def _take_oracle(scores: dict[str, Any]) -> dict[str, float]:
    """Remove the oracle from the trivial predictors; return `DatasetSection.upper_bounds`."""
    found, kinds = {}, scores.get("kinds", {})
    if ORACLE in scores.get("trivial", {}):
        found["all samples"] = scores["trivial"].pop(ORACLE)["mean_iou"]
    for kind in KINDS:
        if ORACLE in kinds.get(kind, {}).get("trivial", {}):
            found[KINDS[kind]] = kinds[kind]["trivial"].pop(ORACLE)
    return found


def _outdated(name: str, root: Path, chosen: ComparedRun | None) -> str:
    """Return `DatasetSection.outdated`."""
    if why := Provenance(None, root).outdated(name):
        return f"The scores of {name} here are those of an earlier run: {why}. Run `dvc repro`"
    if chosen and (why := Provenance(chosen.commit, root).outdated(name)):
        advice = "Run that experiment again, by `dvc exp run --temp` with its settings"
        advice = advice if chosen.start else "Name a commit that was made after `dvc repro`"
        return f"{chosen.name} has no scores of its own for {name}: {why}. {advice}"
    return ""


def _split_of(row: ScoreRow) -> str:
    return row.key.partition(".")[0]


def _with_caveats(rows: list[ScoreRow], data: RunData, other: RunData) -> list[ScoreRow]:
    """Mark the rows whose earlier value is of other data. Samples that differ cannot be paired."""
    caveats = ["" if row.earlier is None else data.caveat(other, _split_of(row)) for row in rows]
    return [
        replace(row, caveat=caveat, paired=None if OTHER_SAMPLES in caveat else row.paired)
        for row, caveat in zip(rows, caveats, strict=True)
    ]


def _of_few_clips(table: pd.DataFrame, splits: list[str]) -> list[str]:
    """Return `DatasetSection.few_clips`, by the table of samples."""
    if not splits:
        return [""] if has_few_clips(table) else []
    return [split for split in splits if has_few_clips(table[table["split"] == split])]


def read_cases(folder: Path) -> dict[str, list[Case]]:
    """Read the strips that `evaluate` drew, by group; empty where it drew none."""
    if not exists(folder / "cases.json"):
        return {}
    cases = []
    for about in read_json(folder / "cases.json", f"dvc repro evaluate@{folder.parent.name}"):
        tiles = [(x, jpeg_uri((folder / x["file"]).read_bytes())) for x in about["tiles"]]
        cases.append(Case(about, tiles))
    by_group = groupby(cases, key=lambda case: case.about["group"])
    return {
        f"worst of the kind: {KINDS[group]}" if group in KINDS else group: list(members)
        for group, members in by_group
    }


def read_examples(path: Path) -> list[StepExamples]:
    """Read the steps of data/short_text/D.csv, most frequent first; empty without that file.

    The first different sentences of each step are its examples.
    """
    if not exists(path):
        return []
    table = read_cells(path)
    counts = table["step"].value_counts()
    order = sorted(counts.index, key=lambda step: (-counts[step], step))[:STEPS]
    sentences = table.drop_duplicates(["step", "text"])
    found = []
    for step in order:
        first = sentences[sentences["step"] == step].head(EXAMPLES)
        pairs = [*zip(first["text"], first["short_text"], strict=True)]
        found.append(StepExamples(step, int(counts[step]), counts[step] / len(table), pairs))
    return found


def read_points(path: Path, separator: str = ",") -> list[tuple[float, float]]:
    """Read the first and the last column of a table of numbers; empty where there is none."""
    if not exists(path):
        return []
    table = pd.read_csv(path, sep=separator)
    return [(float(x), float(y)) for x, y in zip(table.iloc[:, 0], table.iloc[:, -1], strict=True)]
