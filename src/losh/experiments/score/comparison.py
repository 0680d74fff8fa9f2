"""Compare models on one split of a dataset: as a whole, by set and subject, and by sentence."""

import math
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import pandas as pd

from losh.core.dotted import flat
from losh.core.params import EvaluateParams
from losh.evaluate.bootstrap import paired_intervals
from losh.evaluate.main_scores import GIVEN, marks_of
from losh.evaluate.mask_metrics import MASK_METRICS
from losh.experiments.score.models import Candidate
from losh.report.scores import splits_of

SCORES = (
    *("j_and_f", "per_expression.mean.j_and_f", "davis_unsupervised.mean.j_and_f", "j", "f"),
    *("mean_iou", "overall_iou", "map_all_queries", "box_accuracy"),
)
"""The main scores. The first that a dataset has ranks the models."""
_OF_A_SAMPLE = {"mean_iou": "iou", "box_accuracy": "box_iou"}
"""Score -> the column of expressions.csv whose mean is shown by group, if it is not `j_and_f`."""
SENTENCE = ["video", "expression_set", "expression_id", "text"]


@dataclass
class Run:
    """One model's result on a dataset."""

    model: Candidate
    scores: dict[str, Any]
    """As metrics/eval/D.json, not rounded."""
    samples: pd.DataFrame
    """As data/evaluate/D/expressions.csv."""
    params: EvaluateParams
    """By which its masks were made."""
    seconds: float = math.nan
    """Per frame of the median video."""
    had_cache: bool = False
    """See `Cost`."""
    split: dict[str, str] = field(default_factory=dict)
    """Of each video."""
    has_other_code: bool = False
    """Whether its run's own code has predicted."""

    @property
    def marks(self) -> list[str]:
        """What a reader must know of its scores; each text continues "The scores"."""
        return marks_of({key: x for key, x in self.scores.items() if key != GIVEN})


@dataclass
class Comparison:
    """The models' results on one split, the best first."""

    dataset: str
    split: str
    runs: list[Run]
    scores: pd.DataFrame
    """A row for each model, by its name, and a column for each of its main scores."""
    intervals: dict[str, tuple[float, float]]
    """Model -> the 95 % interval of its difference from the best, where the data give one."""
    groups: dict[str, pd.DataFrame]
    """`set` and `subject` -> the number of sentences and each model's score, by group."""
    sentences: pd.DataFrame
    """Each model's score by SENTENCE; those on which the models differ most come first."""
    decides: bool = True
    """False for `valid` beside `test`: a training may have chosen its model on that split."""

    @property
    def score(self) -> str:
        """The one that ranks the models."""
        return str(self.scores.columns[0])

    @property
    def videos(self) -> int:
        """How many are scored."""
        return self.sentences.index.get_level_values("video").nunique()

    @property
    def notes(self) -> list[str]:
        """What a reader must know of the scores, each said once."""
        by_mark: dict[str, list[str]] = {}
        for run in self.runs:
            for mark in run.marks:
                by_mark.setdefault(mark, []).append(run.model.name)
        notes = []
        for mark, names in by_mark.items():
            whose = "" if len(names) == len(self.runs) else f"of {' and '.join(names)} "
            notes.append(f"The scores {whose}{mark}.")
        return notes


def compare(dataset: str, runs: list[Run], subjects: dict[str, str]) -> list[Comparison]:
    """Return a comparison for each scored split, `test` last.

    Args:
        subjects: of the sentences; without them, the short texts stand in.
    """
    if not (runs := [run for run in runs if run.scores["samples"]]):
        return []
    splits = sorted(splits_of(runs[0].scores), key=lambda split: split == "test")
    found = [_of_split(dataset, split, runs, subjects) for split in splits or [""]]
    for one in found:
        one.decides = one.split != "valid" or "test" not in splits
    return found


def _of_split(dataset: str, split: str, runs: list[Run], subjects: dict[str, str]) -> Comparison:
    values = {run.model.name: flat(run.scores[split] if split else run.scores) for run in runs}
    scores = pd.DataFrame(values).T.reindex(columns=[*SCORES, *MASK_METRICS]).astype(float)
    scores = scores.dropna(axis="columns", how="all")
    score = next((key for key in scores if scores[key].notna().all()), scores.columns[0])
    scores = scores[[score, *scores.columns.drop(score)]]
    scores = scores.sort_values(score, ascending=False, kind="stable")
    best, *others = runs = sorted(runs, key=lambda run: scores.index.get_loc(run.model.name))
    key = f"{split}.{score}".removeprefix(".")
    intervals = {
        run.model.name: interval
        for run in others
        if (interval := paired_intervals(run.samples, best.samples, [key]).get(key))
    }

    tables = [run.samples[run.samples["split"] == split] if split else run.samples for run in runs]
    column = _OF_A_SAMPLE.get(score, "j_and_f")
    by_model = (table.set_index([*SENTENCE, "frame"])[column] for table in tables)
    samples = pd.concat(by_model, axis="columns", keys=scores.index).dropna(how="all")
    sentences = samples.groupby(SENTENCE).mean()
    spread = sentences.max(axis=1) - sentences.min(axis=1) if others else -sentences.iloc[:, 0]
    sentences = sentences.loc[spread.sort_values(ascending=False, kind="stable").index]

    subjects = subjects or dict(zip(tables[0]["text"], tables[0]["short_text"], strict=True))
    groups = {
        "set": _grouped(samples, "expression_set", str),
        "subject": _grouped(samples, "text", lambda text: subjects.get(text, "")),
    }
    groups = {name: table for name, table in groups.items() if len(table)}
    split = split or " and ".join(sorted({best.split[video] for video in tables[0]["video"]}))
    return Comparison(dataset, split, runs, scores, intervals, groups, sentences)


def _grouped(samples: pd.DataFrame, level: str, name_of: Callable[[str], str]) -> pd.DataFrame:
    """Return the number of sentences and the mean scores of each named group, the largest first."""
    groups = samples.groupby(samples.index.get_level_values(level).map(name_of))
    counts = groups.apply(lambda rows: rows.index.droplevel("frame").nunique())
    table = pd.concat([counts, groups.mean()], axis="columns").drop("", errors="ignore")
    return table.loc[table.iloc[:, 0].sort_values(ascending=False, kind="stable").index]
