"""The charts of precision and of IoU, which must agree with the table of scores."""

from math import isclose
from typing import Any

from markupsafe import Markup

from losh.report.charts import Points, bar_chart, line_chart
from losh.report.earlier import Earlier
from losh.report.scores import splits_of

THIS_RUN = "this run"


def precision_lines(scores: dict[str, Any], plotted: Points) -> dict[str, Points]:
    """Return this run's precision by IoU threshold, with a line for each split.

    Args:
        scores: metrics/eval/D.json.
        plotted: precision.csv. It has more thresholds, but it pools the splits, and may count
            sentences where the scores count frames.
    """
    parts = splits_of(scores) or {THIS_RUN: scores}
    lines = {name: points for name, part in parts.items() if (points := _in_table(part))}
    finer = dict(plotted)
    agrees = all(isclose(finer.get(t, x), x, abs_tol=1e-4) for y in lines.values() for t, x in y)
    return {THIS_RUN: plotted} if plotted and agrees else lines


def overlap_charts(
    scores: dict[str, Any], earlier: Earlier | None, precision: Points, counts: Points
) -> list[Markup]:
    """Draw the points of precision.csv and iou_histogram.csv, where there are any."""
    charts = []
    if precision:
        lines, label = precision_lines(scores, precision), earlier.label if earlier else ""
        if earlier and _in_table(scores) and (old := _in_table(earlier.scores)):
            lines[label] = old
        title = "Precision at thresholds"
        charts.append(line_chart(lines, title, "IoU threshold", (-0.02, 1.02), grey=label))
    if counts:
        width = counts[1][0] - counts[0][0] if len(counts) > 1 else 1
        counted = "Samples" if sum(n for _, n in counts) == scores["samples"] else "Frames"
        charts.append(bar_chart(counts, width, f"{counted} by IoU", "IoU"))
    return charts


def _in_table(scores: dict[str, Any]) -> Points:
    keys = {percent / 100: f"precision_at_{percent}" for percent in range(50, 100, 10)}
    return [(threshold, scores[key]) for threshold, key in keys.items() if key in scores]
