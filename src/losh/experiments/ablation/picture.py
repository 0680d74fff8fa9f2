"""The ablation's picture: each row's score, and below it what the row wins and loses by set."""

from __future__ import annotations

from pathlib import Path
from textwrap import fill
from typing import TYPE_CHECKING

import pandas as pd

from losh.core.runtime.files import atomic_write
from losh.experiments.ablation.comparison import (
    SET_SCORES,
    Samples,
    caveats,
    differences,
    sets_of,
    summarise,
)
from losh.experiments.ablation.results import GROUP
from losh.experiments.ablation.rows import ROWS

if TYPE_CHECKING:
    from matplotlib.axes import Axes

_MOST_SETS = 8
"""Sets that are drawn; the tables have all."""
_BAR, _LOSS, _DOT = "#9ecae1", "#fdbe85", "#08519c"


def draw(runs: pd.DataFrame, score: str, out: Path, samples: Samples = lambda *_: None) -> None:
    """Draw the rows as bars with 95 % intervals, and a dot for each of several seeds.

    Each set of sentences adds a line of panels with the rows' differences from the base.
    """
    from matplotlib.figure import Figure

    rows = summarise(runs, score)
    shown = [key for key in GROUP if key == "row" or rows[key].nunique() > 1]
    names = rows[shown].apply(lambda row: " ".join(filter(None, row)), axis=1)
    # Show the last part of each changed key, in lines that fit beside the bars.
    names = names.str.replace(r"(\w+\.)+(?=\w+=)", "", regex=True).map(lambda x: fill(x, 32))
    rows["name"] = names.replace("all", "all (LoSh)")
    by_set = _gains_by_set(runs, rows, samples)
    lines = [rows, *(next(iter(panels.values())) for panels in by_set.values())]
    heights = [1.1 + 0.34 * part["name"].str.count("\n").add(1).sum() for part in lines]
    figure = Figure(figsize=(8, sum(heights)), layout="constrained")
    grid = figure.add_gridspec(len(heights), len(SET_SCORES), height_ratios=heights)
    axis = figure.add_subplot(grid[0, :])
    _draw_scores(axis, runs, rows, score)
    axis.set_title("\n".join(fill(note, 70) for note in caveats(runs)), fontsize=9)
    first: dict[str, Axes] = {}
    for line, (name, panels) in enumerate(by_set.items(), 1):
        for column, (heading, gains) in enumerate(panels.items()):
            axis = figure.add_subplot(grid[line, column], sharex=first.get(heading))
            first.setdefault(heading, axis)
            _draw_gains(axis, gains)
            axis.set_title(fill(f"{name}: {heading} minus base", 40), size=10, parse_math=False)
    if by_set:
        figure.supxlabel("blue: wins; orange: loses; *: significant; dots: seeds", fontsize=10)
    with atomic_write(out) as part:
        figure.savefig(part, format="png", dpi=100, metadata={"Software": None})


def _gains_by_set(
    runs: pd.DataFrame, rows: pd.DataFrame, samples: Samples
) -> dict[str, dict[str, pd.DataFrame]]:
    """Return set -> heading of a score -> its `differences` from the base, with the rows' names."""
    found: dict[str, dict[str, pd.DataFrame]] = {}
    for name, prefix in [*sets_of(runs).items()][1 : 1 + _MOST_SETS]:
        for key in (key for key in SET_SCORES if prefix + key in runs):
            gains = differences(runs, prefix + key, dict.fromkeys(ROWS, "base"), samples)
            if len(gains):
                named = gains.merge(rows[[*GROUP, "name"]], on=GROUP)
                found.setdefault(name, {})[SET_SCORES[key]] = named
    return found


def _draw_scores(axis: Axes, runs: pd.DataFrame, rows: pd.DataFrame, score: str) -> None:
    bars = axis.barh(rows["name"], rows["mean"], color=_BAR)
    whiskers = [rows["mean"] - rows["low"], rows["high"] - rows["mean"]]
    axis.errorbar(rows["mean"], rows["name"], xerr=whiskers, fmt="none", ecolor="black", capsize=3)
    axis.bar_label(bars, fmt="%.3f", label_type="center", fontsize=8)
    several = runs.merge(
        rows.loc[rows["seeds"] > 1, [*GROUP, "name"]], on=GROUP, suffixes=("_", "")
    )
    axis.plot(several[score], several["name"], "o", color=_DOT)
    axis.invert_yaxis()
    axis.set_xlabel(f"{score} (95 % interval over seeds, of a single seed over clips; dots: seeds)")


def _draw_gains(axis: Axes, gains: pd.DataFrame) -> None:
    colours = [_BAR if gain >= 0 else _LOSS for gain in gains["difference"]]
    axis.barh(gains["name"], gains["difference"], color=colours)
    for place, gain in enumerate(gains.itertuples()):
        if len(seeds := [a - b for a, b in zip(gain.mine, gain.theirs, strict=True)]) > 1:
            axis.plot(seeds, [place] * len(seeds), "o", color=_DOT, markersize=4)
        label = f"{gain.difference:+.3f}{'*' if gain.text.startswith('**') else ''}"
        axis.text(1.02, place, label, transform=axis.get_yaxis_transform(), va="center")
    axis.axvline(0, color="black", linewidth=0.8)
    axis.locator_params("x", nbins=4)
    axis.invert_yaxis()
