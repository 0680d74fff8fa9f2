"""What the page says of one dataset, read from what its stages wrote."""

from dataclasses import dataclass, field, replace
from itertools import chain, groupby
from pathlib import Path
from typing import Any

import pandas as pd
from markupsafe import Markup

from losh.core.params.no_effect import unread_keys, unread_notes
from losh.core.runtime.files import read_json
from losh.core.runtime.spreadsheets import read_cells
from losh.evaluate.bootstrap import has_few_clips, read_table
from losh.evaluate.main_scores import GIVEN, SUBSET, main_keys, marks_of
from losh.report.by_video import VideoTable, video_table
from losh.report.charts import interval_chart, jpeg_uri, time_chart
from losh.report.comparability import OTHER_SAMPLES, RunData
from losh.report.earlier import ComparedRun, Earlier, chosen_scores, earlier_scores
from losh.report.precision import overlap_charts
from losh.report.provenance import Provenance
from losh.report.scores import (
    KINDS,
    ORACLE,
    UNTRAINED,
    Intervals,
    ScoreRow,
    SubjectTable,
    changed_params,
    intervals_of,
    kind_predictors,
    kind_rows,
    kind_score,
    numbers,
    score_rows,
    splits_of,
    subject_table,
    training_notes,
    trivial_scores,
)

HEADLINES = ("davis_unsupervised.mean.j_and_f", "j_and_f", "val.overall_iou", "mean_iou")
"""The score of a dataset that is published, by protocol; of several splits, the first one's."""
EXAMPLES = 2
"""Short texts shown of each step of the rule."""
STEPS = 12
"""Steps shown, the most frequent ones."""


@dataclass(frozen=True)
class Workspace:
    """Where the workflow runs, and where its stages write."""

    root: Path = Path()
    data: Path = Path("data")
    metrics: Path = Path("metrics")
    """Both relative to `root`."""

    def scores_of(self, name: str) -> Path:
        """metrics/eval/D.json, relative to `root`."""
        return self.metrics / "eval" / f"{name}.json"

    def training(self) -> dict[str, Any]:
        """Read metrics/train.json; empty where there is none."""
        path = self.root / self.metrics / "train.json"
        return read_json(path, "dvc repro train") if path.is_file() else {}


@dataclass(frozen=True)
class Case:
    """One strip of pictures."""

    about: dict[str, Any]
    """Its entry in cases.json."""
    tiles: list[tuple[dict[str, Any], str]]
    """(entry of a picture, its bytes as a data URI)."""

    @property
    def is_pair(self) -> bool:
        """Whether it shows a pair of joined clips, whose pictures are wider."""
        return any(tile.get("name") == "other" for tile, _ in self.tiles)

    @property
    def context(self) -> list[tuple[dict[str, Any], str]]:
        """The tiles of bare frames around the scored one."""
        bare = ("frame-1", "frame-2", "frame-3")
        return [(tile, uri) for tile, uri in self.tiles if tile.get("name") in bare]

    @property
    def chart(self) -> Markup:
        """Its sentence's IoU over time; empty for a single frame, and up to 0.17.0."""
        if len(points := self.about.get("over_time", ())) < 2:
            return Markup()
        shown = {self.about["frame"], *(tile.get("frame") for tile, _ in self.tiles)}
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


@dataclass(frozen=True)
class DatasetSection:
    """One dataset's part of the page; what is missing is empty."""

    name: str
    samples: int
    skipped: int
    rows: list[ScoreRow]
    predictors: list[str]
    """Trivial predictors in `rows`."""
    kinds: list[ScoreRow]
    kind_predictors: list[str]
    charts: list[Markup]
    kinds_chart: Markup
    cases: dict[str, list[Case]]
    """best, median, worst, and the worst of each outcome -> their strips."""
    steps: list[StepExamples]
    earlier: Earlier | None
    changed: list[tuple[str, str, str]]
    """Parameters that differ from those of `earlier`: key, before, now."""
    unlike: dict[str, str] = field(default_factory=dict)
    """How the data of `earlier` differ (`RunData.unlike`)."""
    splits: list[str] = field(default_factory=list)
    """Those that are scored separately."""
    few_clips: list[str] = field(default_factory=list)
    """The splits with too few clips for an interval; "" stands for all samples."""
    untrained: dict[str, float] = field(default_factory=dict)
    """Scores of the model that training started from, by the keys of `rows`."""
    subjects: SubjectTable | None = None
    subject_cases: list[Case] = field(default_factory=list)
    """A strip per subject, of losh_sam2 and of the trained model."""
    outdated: str = ""
    """Whose scores are those of an earlier run, and why: then nothing is compared."""
    confounders: list[str] = field(default_factory=list)
    """Changed keys that no stage reads, and the start that `earlier` dropped."""
    subset: str = ""
    """What was left out, as by a trial or for missing videos."""
    marks: list[str] = field(default_factory=list)
    """`marks_of` its scores."""
    given: str = ""
    """The folder or zip of the masks that were scored in place of a model's."""
    changed_code: list[str] = field(default_factory=list)
    """Source files that differ from those of `earlier`."""
    upper_bounds: dict[str, float] = field(default_factory=dict)
    """Heading of a kind of sample -> the oracle's mean IoU."""
    repeated: Earlier | None = None
    """The committed run, if it has this run's inputs."""
    videos: VideoTable | None = None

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

    @property
    def case_of_video(self) -> dict[str, str]:
        """Video -> its worst strip, as "3-1" for the first of the third group."""
        places = [
            (-case.about["quality"], case.about["video"], f"{i}-{j}")
            for i, cases in enumerate(self.cases.values(), 1)
            for j, case in enumerate(cases, 1)
        ]
        return {video: place for _, video, place in sorted(places)}

    @property
    def headline(self) -> ScoreRow | None:
        """The score at the top of the page: the first of HEADLINES, else the first score."""
        ends = [(end, row) for end in (*HEADLINES, "") for row in self.rows]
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


def dataset_section(
    name: str,
    places: Workspace,
    params: dict[str, Any],
    chosen: ComparedRun | None = None,
    paired: Intervals | None = None,
) -> DatasetSection:
    """Read one dataset that was evaluated.

    Args:
        name: of the dataset.
        places: of the artefacts.
        params: params.yaml as it is now.
        chosen: what the run is compared with; None: the newest earlier scores.
        paired: intervals of the differences to the scores of `chosen`.
    """
    path, command = places.scores_of(name), f"dvc repro evaluate@{name}"
    scores = read_json(places.root / path, command)
    if outdated := _outdated(name, places.root, chosen):
        earlier = None
    elif chosen:
        earlier = chosen_scores(path, chosen, places.root)
    else:
        earlier = earlier_scores(path, scores, places.root)
    repeated, earlier = (earlier, None) if earlier and earlier.is_repeated else (None, earlier)
    upper_bounds = _take_oracle(scores)
    before, label = (earlier.scores, earlier.label) if earlier else ({}, "")
    evaluated = places.root / places.data / "evaluate" / name
    intervals = intervals_of(scores)
    if (evaluated / "intervals.json").is_file():
        bounds = read_json(evaluated / "intervals.json", command)
        intervals |= {key: (pair["low"], pair["high"]) for key, pair in bounds.items()}
    data = RunData.of(scores, places.training())
    other = RunData.of(before, earlier.training if earlier else {})
    kinds = _with_caveats(kind_rows(scores, before, intervals, paired or {}), data, other)
    splits = list(splits_of(scores))
    measure = "J&F" if kind_score(scores.get("kinds", {})) == "j_and_f" else "Mean IoU"
    predictors, title = kind_predictors(scores), f"{measure}, 95 % intervals"
    changed = changed_params(earlier.params, params) if earlier and earlier.params else []
    confounders = unread_notes([key for key, _, _ in changed], unread_keys(params))
    if earlier:
        confounders += [f"the {label} run was {note}" for note in training_notes(earlier.training)]
        confounders += [f"the {label} scores {mark}" for mark in marks_of(before)]
    table, plots = evaluated / "expressions.csv", places.root / places.metrics / "plots" / name
    samples = read_table(table) if table.is_file() else None
    points = (read_points(plots / file) for file in ("precision.csv", "iou_histogram.csv"))
    return DatasetSection(
        name=name,
        samples=scores["samples"],
        skipped=scores["skipped"],
        rows=_with_caveats(score_rows(scores, before, intervals, paired or {}), data, other),
        predictors=list(trivial_scores(scores)),
        kinds=kinds,
        kind_predictors=predictors,
        charts=overlap_charts(scores, earlier, *points),
        kinds_chart=interval_chart(kinds, predictors, title, label) if kinds else Markup(),
        cases=read_cases(evaluated / "cases"),
        steps=read_examples(places.root / places.data / "short_text" / f"{name}.csv"),
        earlier=earlier,
        changed=changed,
        unlike=data.unlike(other),
        splits=splits,
        few_clips=[] if samples is None else _of_few_clips(samples, splits),
        subset=scores.get(SUBSET, ""),
        untrained=numbers(scores.get(UNTRAINED, {})),
        subjects=subject_table(evaluated),
        subject_cases=[*chain(*read_cases(evaluated / "subjects").values())],
        outdated=outdated,
        confounders=confounders,
        marks=marks_of(scores),
        given=scores.get(GIVEN, ""),
        changed_code=earlier.changed_code(places.root) if earlier else [],
        upper_bounds=upper_bounds,
        repeated=repeated,
        videos=None if samples is None else video_table(samples),
    )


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
    if not (folder / "cases.json").is_file():
        return {}
    cases = [
        Case(
            about,
            [(tile, jpeg_uri((folder / tile["file"]).read_bytes())) for tile in about["tiles"]],
        )
        for about in read_json(folder / "cases.json", f"dvc repro evaluate@{folder.parent.name}")
    ]
    by_group = groupby(cases, key=lambda case: case.about["group"])
    return {
        f"worst of the kind: {KINDS[group]}" if group in KINDS else group: list(members)
        for group, members in by_group
    }


def read_examples(path: Path) -> list[StepExamples]:
    """Read the steps of data/short_text/D.csv, most frequent first; empty without that file.

    The first different sentences of each step are its examples.
    """
    if not path.is_file():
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
    if not path.is_file():
        return []
    table = pd.read_csv(path, sep=separator)
    return [(float(x), float(y)) for x, y in zip(table.iloc[:, 0], table.iloc[:, -1], strict=True)]
