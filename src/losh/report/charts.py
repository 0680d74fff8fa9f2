"""Charts as SVG that stands inside a page: no file, no network, no script."""

import base64
import io
import re
from collections.abc import Collection, Sequence
from itertools import groupby
from typing import Any

import matplotlib

matplotlib.use("svg")
import matplotlib.pyplot as plt
from markupsafe import Markup, escape
from matplotlib.ticker import MaxNLocator

from losh.report.scores import ScoreRow

BLUE, GREY, RED = "#1f77b4", "#9a9a9a", "#d62728"
MARKERS = "sD^v"
SMALL = (3.3, 2.1)
"""Inches; two stand side by side on a desktop."""
WIDTH_OF_KINDS = 4.6
STYLE = {
    "svg.fonttype": "none",  # text stays text: it can be searched and takes the page's font
    "svg.hashsalt": "losh",  # the same chart is the same bytes
    "text.parse_math": False,  # users name sets and metrics
    "font.size": 8,
    "axes.spines.top": False,
    "axes.spines.right": False,
    "axes.grid": True,
    "grid.alpha": 0.25,
    "axes.axisbelow": True,
}
Points = Sequence[tuple[float, float]]


def jpeg_uri(jpeg: bytes) -> str:
    """Return the data URI by which a page holds a JPEG file."""
    return f"data:image/jpeg;base64,{base64.b64encode(jpeg).decode()}"


def line_chart(
    lines: dict[str, Points],
    title: str,
    x_label: str,
    limits: tuple[float, float] | None = None,
    grey: str = "",
) -> Markup:
    """Draw lines over shared axes, with a legend where there is more than one.

    Equal lines are drawn once, with all their names. Where every x is a whole number, so are the
    ticks of the x axis.

    Args:
        lines: name -> its points.
        title: of the chart.
        x_label: of the x axis.
        limits: of the y axis; None: those of the points.
        grey: the line to draw grey and dashed.
    """
    with matplotlib.rc_context(STYLE):
        figure, axis = _axis(SMALL, title, x_label)
        equal: dict[tuple[Any, ...], list[str]] = {}
        for name, points in lines.items():
            equal.setdefault(tuple(points), []).append(name)
        for points, names in equal.items():
            name = " = ".join(names)
            style = {"color": GREY, "linestyle": "--"} if name == grey else {}
            marker = "." if len(points) <= 30 else ""
            axis.plot(*zip(*points, strict=True), marker=marker, label=name, **style)
        if all(float(x).is_integer() for points in lines.values() for x, _ in points):
            axis.xaxis.set_major_locator(MaxNLocator(integer=True, min_n_ticks=1))
        if limits:
            axis.set_ylim(*limits)
        if len(lines) > 1:
            axis.legend(fontsize=7)
        return _inline(figure, title)


def time_chart(ious: Points, shown: Collection[int], absent: Collection[int]) -> Markup:
    """Draw one sentence's IoU by frame.

    Args:
        shown: the frames that have a picture.
        absent: the frames that lack the object.
    """
    with matplotlib.rc_context(STYLE):
        figure, axis = _axis((3.6, 2.1), title := "IoU over time", "frame")
        axis.plot(*zip(*ious, strict=True), color=BLUE, marker="." if len(ious) <= 30 else "")
        pictured = [(t, iou) for t, iou in ious if t in shown]
        axis.plot(*zip(*pictured, strict=True), "o", color=RED, mfc="none", label="pictured")
        runs = [[t for t, _ in run] for _, run in groupby(ious, lambda one: one[0] in absent)]
        if spans := [(run[0] - 0.5, run[-1] - run[0] + 1) for run in runs if run[0] in absent]:
            axis.broken_barh(spans, (-1, 3), color=GREY, alpha=0.3, label="object absent")
        axis.xaxis.set_major_locator(MaxNLocator(integer=True, min_n_ticks=1))
        axis.set_ylim(-0.05, 1.05)
        figure.legend(fontsize=7, loc="upper right", ncols=2, frameon=False, borderaxespad=0)
        return _inline(figure, title)


def bar_chart(bars: Points, width: float, title: str, x_label: str) -> Markup:
    """Bars of `width` around each x."""
    with matplotlib.rc_context(STYLE):
        figure, axis = _axis(SMALL, title, x_label)
        x, heights = zip(*bars, strict=True)
        axis.bar(x, heights, width=0.9 * width, color=BLUE)
        axis.yaxis.set_major_locator(MaxNLocator(integer=True))
        return _inline(figure, title)


def interval_chart(rows: list[ScoreRow], predictors: list[str], earlier_label: str) -> Markup:
    """Draw a line of dots per row: this run's value and interval, the earlier one, predictors'.

    Args:
        rows: of the table.
        predictors: names of those whose values are in the rows.
        earlier_label: heading of the earlier run.
    """
    with matplotlib.rc_context(STYLE):
        measure = "J&F" if rows[0].key.endswith("j_and_f") else "mean IoU"
        title = f"{measure[0].upper()}{measure[1:]}, 95 % intervals"
        figure, axis = _axis((WIDTH_OF_KINDS, 1.4 + 0.3 * len(rows)), title, measure)
        for i, name in enumerate(predictors):
            points = [(x, y) for y, row in enumerate(rows) if (x := row.trivial[i]) is not None]
            style = {"color": GREY, "markersize": 4, "label": name.replace("_", " ")}
            axis.plot(*zip(*points, strict=True), MARKERS[i % len(MARKERS)], **style)
        earlier = [(row.earlier, y) for y, row in enumerate(rows) if row.earlier is not None]
        if earlier:
            style = {"color": BLUE, "markerfacecolor": "none", "label": earlier_label}
            axis.plot(*zip(*earlier, strict=True), "o", **style)
        for y, row in enumerate(rows):
            low, high = row.interval or (row.value, row.value)
            axis.plot([low, high], [y, y], color=BLUE, linewidth=2)
            axis.plot(row.value, y, "o", color=BLUE, label="this run" if y == 0 else None)
        axis.set_yticks(range(len(rows)), [row.name for row in rows])
        axis.invert_yaxis()
        axis.set_xlim(-0.02, 1.02)  # or a mark at an end is cut
        figure.legend(fontsize=7, loc="outside lower left", ncols=2)
        return _inline(figure, title)


def _axis(size: tuple[float, float], title: str, x_label: str) -> tuple[Any, Any]:
    figure, axis = plt.subplots(figsize=size, layout="constrained")
    axis.set_title(title, fontsize=9, loc="left")
    axis.set_xlabel(x_label)
    return figure, axis


def _inline(figure: Any, title: str) -> Markup:
    """Return the figure as an <svg> that takes the width it is given.

    HTML needs no XML namespaces, and identifiers that nothing refers to would clash between charts.
    """
    with io.StringIO() as file:
        figure.savefig(file, format="svg", metadata={"Date": None, "Creator": None})
        text = file.getvalue()
    plt.close(figure)
    text = re.sub(r"<metadata>.*?</metadata>\s*|<!--.*?-->\s*", "", text, flags=re.S)
    text = re.sub(r' (xmlns(:\w+)?|version)="[^"]*"', "", text[text.index("<svg") :])
    used = set(re.findall(r'#([\w-]+)["\)]', text))
    text = re.sub(r' id="([\w.-]+)"', lambda m: m[0] if m[1] in used else "", text)
    head = f'<svg role="img" aria-label="{escape(title)}"'
    text = re.sub(r'<svg( width="[^"]*"| height="[^"]*"|( viewBox="[^"]*"))+', rf"{head}\2", text)
    return Markup(text)
