"""95 % intervals of scores by the bootstrap over clips.

Source: Efron and Tibshirani, "An Introduction to the Bootstrap", 1993, the percentile interval.
It is too narrow for few clips, so it is expanded (Hesterberg, "What teachers should know about the
bootstrap", 2015).
Clips are drawn, not samples: the expressions and frames of one clip share objects and background,
so their scores are correlated, and drawing single samples would make the interval too narrow.
Where clips were cut from known recordings, the recordings are drawn: JHMDB's, and those that a
user's column `recording` names.
"""

import io
from collections.abc import Iterable, Sequence
from pathlib import Path

import numpy as np
import pandas as pd
from scipy.special import ndtr, stdtrit

from losh.core.media.masks import iou
from losh.core.runtime.spreadsheets import read_cells
from losh.evaluate.mask_metrics import MASK_METRICS
from losh.evaluate.metric_names import YIELDING, column_of
from losh.evaluate.oracles import GROUPS, OUTCOMES

DRAWS = 10_000
SEED = 0
CONFIDENCE = 0.95
FEWEST_CLIPS = 8
"""From fewer clips or recordings there is no interval, since it would be much too narrow."""
DRAWN_AT_ONCE = 2_000_000  # clips: the tables of a step stay under 50 MB
SAMPLE = ["video", "expression_set", "expression_id", "frame"]
"""Columns of expressions.csv that identify a sample."""
MEANS = ["j", "f", "j_and_f", "right_object", "stability", *MASK_METRICS]
"""Columns whose mean is the score of the same name."""
MEASURED = ["iou", "intersection", "union", "box_iou", *map(column_of, YIELDING), *MEANS]

Interval = tuple[float, float]


def drawn_sums(sums: np.ndarray, sources: Sequence[Sequence[str]] | None = None) -> np.ndarray:
    """Sum over test sets: [clips, columns] -> [DRAWS, columns].

    Each has as many clips, drawn with replacement; the same ones each time, so that two models'
    scores are paired draw by draw.

    Args:
        sources: the recordings that each clip joins, equally many. These are then drawn instead,
            and a clip counts as often as the product of its recordings' counts. That errs towards
            wide intervals (Owen, "The pigeonhole bootstrap", 2007).
    """
    names, units = np.unique(sources or np.arange(len(sums)), return_inverse=True)
    units, count, rng = units.reshape(len(sums), -1), len(names), np.random.default_rng(SEED)
    step = max(1, DRAWN_AT_ONCE // units.size)
    parts = []
    for start in range(0, DRAWS, step):
        sets = min(step, DRAWS - start)
        drawn = rng.integers(count, size=(sets, count)) + count * np.arange(sets)[:, None]
        times_drawn = np.bincount(drawn.ravel(), minlength=sets * count).reshape(sets, count)
        parts.append(times_drawn[:, units].prod(-1).astype(np.float64) @ sums)
    return np.concatenate(parts)


def percentile_interval(means: np.ndarray, count: int | None = None) -> Interval:
    """Return the bounds between which 95 % of the means lie.

    Args:
        count: of the clips or recordings that were drawn from. The bounds then move outwards, as
            far as those of Student's t interval lie beyond a normal one's.
    """
    tail = (1 - CONFIDENCE) / 2
    if count:
        tail = ndtr(np.sqrt(count / (count - 1)) * stdtrit(count - 1, tail))
    low, high = np.quantile(means, [tail, 1 - tail])
    return float(low), float(high)


def read_table(source: Path | bytes) -> pd.DataFrame:
    """Read data/evaluate/D/expressions.csv: numbers where it measures, text elsewhere."""
    file = io.BytesIO(source) if isinstance(source, bytes) else source
    table = read_cells(file)
    # The tables of earlier releases lack some columns.
    table[MEASURED] = table.reindex(columns=MEASURED).apply(pd.to_numeric)
    return table


def score_intervals(table: pd.DataFrame, keys: Iterable[str]) -> dict[str, Interval]:
    """Return the 95 % interval of each score that is a mean or a ratio of sums over samples.

    Average precision has none, since it ranks all samples together; nor has DAVIS's score under the
    best assignment, nor an IoU over frames that the table does not hold.

    Args:
        table: of samples (`read_table`).
        keys: scores by dotted key, as in metrics/eval/D.json.
    """
    return _intervals([table], keys)


def paired_intervals(
    table: pd.DataFrame, other: pd.DataFrame, keys: Iterable[str], expanded: bool = True
) -> dict[str, Interval]:
    """Return the 95 % interval of each score's difference, `table` minus `other`.

    The same clips are drawn for both. Empty where the two tables do not hold the same samples.

    Args:
        expanded: False gives the plain percentile interval.
    """
    if not {*SAMPLE} <= {*other.columns} or _samples(table) != _samples(other):
        return {}
    return _intervals([table, other], keys, expanded)


def _samples(table: pd.DataFrame) -> list[tuple[str, ...]]:
    """Return those with a score: given masks have no rows for samples without a public truth."""
    table = table[table.filter(MEASURED).notna().any(axis=1)]
    return sorted(table[SAMPLE].itertuples(index=False, name=None))


def _intervals(
    tables: list[pd.DataFrame], keys: Iterable[str], expanded: bool = True
) -> dict[str, Interval]:
    """Bootstrap scores, of two tables their differences; none from a handful of clips."""
    # Scores of the same clips share the draws, which are most of the work.
    by_clips: dict[tuple[str, ...], dict[str, np.ndarray]] = {}
    for key in keys:
        sums = [one for table in tables if (one := _sums_by_clip(table, key)) is not None]
        if len(sums) == len(tables) and all(one.index.equals(sums[0].index) for one in sums):
            by_clips.setdefault(tuple(sums[0].index), {})[key] = np.hstack(sums)
    intervals = {}
    for clips, scores in by_clips.items():
        if (count := _count(clips, sources := _sources(tables, clips))) < FEWEST_CLIPS:
            continue
        drawn = drawn_sums(np.hstack(list(scores.values())), sources)
        ends = np.cumsum([columns.shape[1] for columns in scores.values()])[:-1]
        for key, sums_of_draws in zip(scores, np.split(drawn, ends, axis=1), strict=True):
            means = _means(sums_of_draws, len(tables))
            if not np.isnan(means).any():  # a drawn test set may miss all clips of a part
                intervals[key] = percentile_interval(means, count if expanded else None)
    return intervals


def without_best_clip(
    table: pd.DataFrame, other: pd.DataFrame, key: str
) -> tuple[str, float] | None:
    """Return the clip that adds most to a score's difference, and the difference without it.

    Args:
        table, other: for which `paired_intervals` has an interval of this score.
    """
    sums = pd.concat([_sums_by_clip(one, key) for one in (table, other)], axis="columns")
    rest = pd.Series(_means((sums.sum() - sums).to_numpy(), 2), sums.index).dropna()
    return (str(rest.idxmin()), float(rest.min())) if len(rest) else None


def count_recordings(*tables: pd.DataFrame) -> int:
    """Count the recordings, or else the clips, that a test of these tables of samples draws."""
    clips = sorted(set.intersection(*({*table["video"]} for table in tables)))
    return _count(clips, _sources(tables, clips))


def has_few_clips(*tables: pd.DataFrame) -> bool:
    """Whether tables of the same samples have too few clips or recordings for an interval."""
    return count_recordings(*tables) < FEWEST_CLIPS


def _count(clips: Sequence[str], sources: list[list[str]] | None) -> int:
    return len({name for names in sources for name in names} if sources else clips)


def _sources(tables: Sequence[pd.DataFrame], clips: Sequence[str]) -> list[list[str]] | None:
    """Return the recordings that each clip joins; None if no table names them.

    A clip that names none is its own. No name has a space, so none is taken for such a clip's.
    Where the tables disagree, the fewest recordings hold, since they give the widest interval.
    """
    named = [table.groupby("video")["sources"].first() for table in tables if "sources" in table]
    each = [[one[clip].split() or [f" {clip}"] for clip in clips] for one in named]
    return min(each, key=lambda sources: (_count(clips, sources), sources), default=None)


def _means(sums: np.ndarray, tables: int) -> np.ndarray:
    """[draws, tables * parts * 2] -> [draws]: the mean over parts, the first table minus others."""
    numerator, denominator = np.moveaxis(sums.reshape(len(sums), tables, -1, 2), -1, 0)
    with np.errstate(invalid="ignore"):  # 0 / 0: a part without samples is NaN
        means = (numerator / denominator).mean(axis=-1)
    return means[:, 0] - means[:, 1:].sum(axis=1)


def _sums_by_clip(table: pd.DataFrame, key: str) -> pd.DataFrame | None:
    """Return a score's numerators and denominators by clip; None if it is not a ratio of sums.

    Each part of the samples has two columns; the score is the mean over parts of their ratios.
    """
    *sections, name = key.split(".")
    ratio, parts = _ratio(table, name), _parts(table, sections)
    if ratio is None or not parts:
        return None
    numerator, denominator = ratio
    columns = {}
    for i, part in enumerate(parts):
        used = part & numerator.notna()
        columns[2 * i], columns[2 * i + 1] = numerator.where(used), denominator.where(used)
    sums = pd.DataFrame(columns).groupby(table["video"]).sum(min_count=1).dropna(how="all")
    return None if sums.empty else sums.fillna(0.0)


def _ratio(table: pd.DataFrame, name: str) -> tuple[pd.Series, pd.Series] | None:
    """Return each sample's numerator and denominator, NaN without the score."""
    ones = pd.Series(1.0, table.index)
    if name == "overall_iou":
        return table["intersection"], table["union"]
    if name in MEANS:
        return table[name], ones
    if name == "box_accuracy":
        return (table["box_iou"] >= 0.5).astype(float).where(table["box_iou"].notna()), ones
    frames, mean = map(column_of, YIELDING)
    if name == "mean_iou" and mean in table and table[mean].notna().any():
        return table[mean] * table[frames], table[frames]
    # From the areas: the table's six digits do not tell what is just above a threshold.
    ious = pd.Series(iou(table["intersection"], table["union"]), table.index)
    ious = ious.where(table["union"].notna())
    if name == "mean_iou":
        return ious, ones
    if name.startswith("precision_at_"):
        threshold = int(name.removeprefix("precision_at_")) / 100
        return (ious > threshold).astype(float).where(ious.notna()), ones
    return None


def _parts(table: pd.DataFrame, sections: list[str]) -> list[pd.Series]:
    """Return the samples of each part of a score, by the sections above it in the JSON."""
    match sections:
        case [] | ["per_sentence"]:
            return [pd.Series(True, table.index)]
        case ["kinds", group] if group in GROUPS:
            return [table["kind"].isin(GROUPS[group])]
        case ["kinds", kind] if kind in OUTCOMES:
            return [table["kind"] == kind]
        case ["per_sentence", part] if "objects" in table:
            return [(table["objects"] == "1") == (part == "one_object")]
        case ["per_expression", "mean"]:  # of the sets' means
            return [table["expression_set"] == name for name in table["expression_set"].unique()]
        case ["per_expression" | "sets", name]:
            return [table["expression_set"] == name]
        case [split, *within] if "split" in table and split in set(table["split"]):
            return [part & (table["split"] == split) for part in _parts(table, within)]
    return []
