"""Scores and parameters by dotted key: their headings, rows of tables, what differs."""

import json
from copy import deepcopy
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from losh import model_kinds
from losh.core.configuration import add_defaults
from losh.core.dotted import flat
from losh.core.runtime.files import is_file
from losh.evaluate.main_scores import ABSENT_SAMPLES, SCORED
from losh.report.comparability import excludes_zero

SCORES = {
    "mean_iou": "mean IoU",
    "overall_iou": "overall IoU",
    "precision_at_50": "precision at IoU 0.5",
    "precision_at_60": "precision at IoU 0.6",
    "precision_at_70": "precision at IoU 0.7",
    "precision_at_80": "precision at IoU 0.8",
    "precision_at_90": "precision at IoU 0.9",
    "map_all_queries": "mAP, all queries",
    "ap50_all_queries": "AP at IoU 0.5, all queries",
    "ap75_all_queries": "AP at IoU 0.75, all queries",
    "map_best_query": "mAP, best query",
    "ap50_best_query": "AP at IoU 0.5, best query",
    "ap75_best_query": "AP at IoU 0.75, best query",
    "box_accuracy": "box accuracy",
    "right_object": "right object",
    "stability": "stability over time",
    "j_and_f": "J&F",
    "j": "J, region",
    "f": "F, boundary",
}
"""Score -> its heading, in the order in which they are shown."""
KINDS = {
    "looks": "identified by appearance",
    "plain": "  plain",
    "misleading": "  misleading",
    "ambiguous": "among look-alikes",
    "place_or_relation": "  by position or relation",
    "motion": "  by motion only",
    "good": "good",
    "no_candidate": "no candidate fits",
    "wrong_choice": "another object or none is chosen",
    "poor_outline": "poor first outline",
    "lost": "lost or merged while followed",
}
"""Samples of GROUPS and OUTCOMES (losh.evaluate.oracles) -> heading; indented within another."""
ORACLE = "best_single_frame_guess"
"""Stored among the trivial predictors, but an upper bound: it knows every object in the frame."""
INTERVAL = "_interval"
"""Suffix of the key next to a score that holds its 95 % interval."""
UNTRAINED = "untrained"
"""Section with the same scores of the model that training started from."""
NO_SCORES = ("samples", "sampled_videos", "skipped", "trivial", "kinds", SCORED, UNTRAINED)
"""Keys of metrics/eval/D.json that are not scores of all samples."""
ABSENT = "-"

Intervals = dict[str, tuple[float, float]]
"""Dotted key of a score -> low, high."""


@dataclass(frozen=True)
class ScoreRow:
    """One score of this run."""

    key: str
    """Dotted, as in metrics/eval/D.json."""
    name: str
    """Its heading."""
    value: float
    interval: tuple[float, float] | None
    earlier: float | None
    trivial: list[float | None]
    """Of each trivial predictor, in the order of the table's columns."""
    samples: int | None = None
    """Where the row is of a part of the samples."""
    paired: tuple[float, float] | None = None
    """95 % interval of the difference to the earlier value, paired over the same samples."""
    caveat: str = ""
    """How the data of the earlier value differ (`RunData.caveat`)."""

    @property
    def difference(self) -> float | None:
        """This value minus the earlier one."""
        return None if self.earlier is None else self.value - self.earlier

    @property
    def significant(self) -> bool:
        """Whether the difference passes the paired test over clips, as in `losh compare`."""
        return excludes_zero(self.paired)

    @property
    def average_precision(self) -> bool:
        """Whether it ranks all samples together, and so is not a mean over clips."""
        return self.key.split(".")[-1].startswith(("map_", "ap50_", "ap75_"))

    @property
    def indented(self) -> bool:
        """Whether the row is of a part of the row above it."""
        return self.name.startswith(" ")


def score_rows(
    scores: dict[str, Any], earlier: dict[str, Any], intervals: Intervals, paired: Intervals
) -> list[ScoreRow]:
    """Return a row for every score of all samples, the usual ones first.

    Args:
        scores: of this run, metrics/eval/D.json.
        earlier: the same of another run.
        intervals: of this run's scores.
        paired: of the differences to the earlier scores.
    """
    values, before = numbers(scores), numbers(earlier)
    order = {key: i for i, key in enumerate(SCORES)}
    trivial = trivial_scores(scores).values()
    return [
        ScoreRow(
            key,
            heading(key),
            values[key],
            intervals.get(key),
            before.get(key),
            [predictor.get(key) for predictor in trivial],
            paired=paired.get(key),
        )
        for key in sorted(values, key=lambda key: (order.get(key, len(order)), key))
    ]


def trivial_scores(scores: dict[str, Any]) -> dict[str, dict[str, float]]:
    """Return trivial predictor -> its scores, by the dotted keys of the model's."""
    found = dict(scores.get("trivial", {}))
    for split, part in splits_of(scores).items():
        for name, values in part.get("trivial", {}).items():
            found[name] = found.get(name, {}) | {split: values}
    return {name: numbers(values) for name, values in found.items()}


def kind_rows(
    scores: dict[str, Any], earlier: dict[str, Any], intervals: Intervals, paired: Intervals
) -> list[ScoreRow]:
    """Return the `kind_score` of each kind of sample that has samples."""
    kinds, before = scores.get("kinds", {}), earlier.get("kinds", {})
    names, score = kind_predictors(scores), kind_score(kinds)
    rows = []
    for kind in sorted(kinds, key=lambda kind: (*KINDS, kind).index(kind)):
        if score not in kinds[kind]:
            continue
        key, trivial = f"kinds.{kind}.{score}", kinds[kind].get("trivial", {})
        rows.append(
            ScoreRow(
                key,
                KINDS.get(kind, kind.replace("_", " ")),
                kinds[kind][score],
                intervals.get(key),
                before.get(kind, {}).get(score),
                [trivial.get(name) for name in names],
                kinds[kind]["samples"],
                paired.get(key),
            )
        )
    return rows


def kind_score(kinds: dict[str, Any]) -> str:
    """Return the key of the score that the section `kinds` is shown by."""
    return "j_and_f" if any("j_and_f" in kind for kind in kinds.values()) else "mean_iou"


def kind_predictors(scores: dict[str, Any]) -> list[str]:
    """Return the trivial predictors that are scored by kind."""
    kinds = scores.get("kinds", {}).values()
    return list(dict.fromkeys(name for kind in kinds for name in kind.get("trivial", {})))


def splits_of(scores: dict[str, Any]) -> dict[str, dict[str, Any]]:
    """Return split -> its scores, where a dataset's splits are scored separately."""
    return {
        key: part
        for key, part in scores.items()
        if key not in (*NO_SCORES, "per_sentence", "sets")
        and isinstance(part, dict)
        and SCORES.keys() & part
    }


def numbers(values: dict[str, Any]) -> dict[str, float]:
    """Return the scores of all samples by dotted key."""
    scores = {key: value for key, value in values.items() if key not in NO_SCORES}
    baselines = tuple(f"{split}.trivial." for split in splits_of(values))
    return {
        key: value
        for key, value in flat(scores).items()
        if isinstance(value, int | float)
        and not key.endswith((f"{INTERVAL}.low", f"{INTERVAL}.high", ".samples", ABSENT_SAMPLES))
        and not key.startswith(baselines)
    }


def intervals_of(values: dict[str, Any], prefix: str = "") -> Intervals:
    """Return the intervals that stand next to scores (`KEY_interval`), by the scores' keys."""
    intervals: Intervals = {}
    for key, value in values.items():
        if not isinstance(value, dict):
            continue
        if key.endswith(INTERVAL) and "low" in value:  # a user's set may have such a name too
            intervals[prefix + key.removesuffix(INTERVAL)] = (value["low"], value["high"])
        else:
            intervals |= intervals_of(value, f"{prefix}{key}.")
    return intervals


def heading(key: str) -> str:
    """Return the heading of a score by its dotted key: `mean.j_and_f` -> `J&F (mean)`."""
    *sections, name = key.split(".")
    where = f" ({', '.join(sections).replace('_', ' ')})" if sections else ""
    return SCORES.get(name, name.replace("_", " ")) + where


def predictor_name(key: str) -> str:
    """Return the heading of a trivial predictor, or of the oracle."""
    return "upper bound for one frame (oracle)" if key == ORACLE else key.replace("_", " ")


def dropped_start(training: dict[str, Any]) -> str:
    """Say that the embedded start did not fit, if metrics/train.json records that; else ""."""
    misfit = training.get("dropped_start")
    return f"trained without the embedded start, which has {misfit}" if misfit else ""


def partial_start(training: dict[str, Any]) -> str:
    """Say that the embedded start fitted in part, if metrics/train.json records that; else ""."""
    if not (had := training.get("partial_start")):
        return ""
    return (
        f"trained from the fitting part of the embedded start, which has {had}; scores before "
        "training are the whole start's"
    )


def code_changes(training: dict[str, Any]) -> str:
    """Say where a training went on with edited code, by its metrics/train.json; "" if nowhere."""
    changes = training.get("code_changes") or ()
    edits = ([*one["files"], *(f"the new {key}" for key in one.get("keys", ()))] for one in changes)
    listed = "; ".join(
        f"{', '.join(edit)} at step {one['step']}" for one, edit in zip(changes, edits, strict=True)
    )
    return f"resumed with edited code ({listed})" if listed else ""


def training_notes(training: dict[str, Any]) -> list[str]:
    """Return what is unusual about a training; each text continues "The model was"."""
    return [*filter(None, (say(training) for say in (dropped_start, partial_start, code_changes)))]


def parameter_count(training: dict[str, Any]) -> str:
    """Say how many parameters a model has, by its metrics/train.json; "" if it does not tell."""
    count = training.get("parameters") or {}
    trained = f", {count['trained']:,} of them trained" if count.get("trained") else ""
    if "in_model_file" in count:
        return f"{count['in_model_file']:,} parameters besides its frozen encoders{trained}"
    return f"{count['all']:,} parameters{trained}" if "all" in count else ""


def skipped_steps(training: dict[str, Any]) -> str:
    """Say how many steps a training skipped, by its metrics/train.json; "" if none."""
    if not training.get("skipped_steps"):
        return ""
    of_all = f" of {training['steps']}" if "steps" in training else ""
    return (
        f"Training skipped {training['skipped_steps']}{of_all} step(s), because their loss or "
        "gradient was not finite."
    )


def changed_params(before: dict[str, Any], now: dict[str, Any]) -> list[tuple[str, str, str]]:
    """Return key, value before and value now of every parameter that differs.

    A key that an upgrade has added with its default is no difference.
    """
    before, now = deepcopy(before), deepcopy(now)
    for params in (before, now):
        add_defaults(params)
    old, new = (
        {key: as_text(value) for key, value in flat(params).items()} for params in (before, now)
    )
    pairs = [(key, old.get(key, ABSENT), new.get(key, ABSENT)) for key in old | new]
    return [(key, was, value) for key, was, value in pairs if was != value]


def as_text(value: Any) -> str:
    """Write a parameter's value as `dvc exp run -S` takes it."""
    return value if isinstance(value, str) else json.dumps(value).replace(" ", "")


@dataclass(frozen=True)
class SubjectTable:
    """J&F by subject before and after training, and the conclusions in words."""

    header: list[str]
    rows: list[list[str]]
    notes: list[str]


def subject_table(evaluated: Path) -> SubjectTable | None:
    """Read a folder data/evaluate/D; None unless its model has a fallback."""
    kind = model_kinds.KINDS.get("own_clips")
    if not (kind and is_file(evaluated / "subjects.json")):
        return None
    return kind.part("subject_table", lambda _: None)(evaluated)
