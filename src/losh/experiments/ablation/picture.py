"""The ablation's picture: each row's score, and below it what the row wins and loses by set."""

from pathlib import Path
from textwrap import fill
from typing import TYPE_CHECKING

import pandas as pd

from losh.core.media.fonts import lettering
from losh.core.runtime.files import atomic_write
from losh.evaluate.bootstrap import score_intervals
from losh.experiments.ablation import pretrained
from losh.experiments.ablation.comparison import (
    Samples,
    by_set,
    caveats,
    row_names,
    set_scores,
    summarise,
)
from losh.experiments.ablation.results import GROUP
from losh.experiments.table.layout import heading

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure, SubFigure

_MOST_SETS = 8
"""Sets that are drawn; the tables have all."""
_BAR, _LOSS, _DOT = "#9ecae1", "#fdbe85", "#08519c"
_WIDTH, _LINE = 7.0, 0.23
"""Inches: of a paper's text, and of a label's line."""
_LABEL = 30
"""Characters in a label's line."""


def draw(runs: pd.DataFrame, score: str, out: Path, samples: Samples = lambda *_: None) -> "Figure":
    """Draw the rows' scores, and their differences from the base with all sets on one axis.

    Bars have 95 % intervals, and a dot for each of several seeds.

    Args:
        out: a .png file. The same picture is written beside it as a vector file, .pdf.
    """
    from matplotlib.figure import Figure

    rows = summarise(runs, score)
    # metrics/ holds no interval of J&F, so that of a single run comes from its samples.
    single = rows.loc[rows["low"].isna(), GROUP].reset_index(names="place")
    for run in single.merge(runs.dropna(subset=[score]), on=GROUP).itertuples():
        table = samples(run.rev, run.dataset)
        if table is not None and (interval := score_intervals(table, [score]).get(score)):
            rows.loc[run.place, ["low", "high"]] = interval
    rows["name"] = [fill(name, _LABEL) for name in row_names(rows, runs)]
    panels, labels = _gains(runs, score, samples)
    notes = [line for note in caveats(runs) for line in fill(note, 100).splitlines()]
    heights = [0.6 + 0.15 * len(notes) + _height(rows["name"])]
    heights += [0.8 + _height(labels["name"])] if panels else []
    with lettering([*rows["name"], *labels.get("name", ()), *notes], 9):
        figure = Figure(figsize=(_WIDTH, sum(heights)), layout="constrained")
        parts = figure.subfigures(len(heights), height_ratios=heights, squeeze=False)[:, 0]
        _draw_scores(parts[0].subplots(), runs, rows, score)
        if notes:
            parts[0].suptitle("\n".join(notes), fontsize=8)
        if panels:
            _draw_panels(parts[1], panels, labels)
        with atomic_write(out) as part:
            figure.savefig(part, format="png", dpi=130, metadata={"Software": None})
        with atomic_write(out.with_suffix(".pdf")) as part:
            figure.savefig(part, format="pdf", metadata={"CreationDate": None})
    return figure


def _height(names: pd.Series) -> float:
    return _LINE * len(names) * (1 + 0.6 * names.str.count("\n").max())


def _gains(
    runs: pd.DataFrame, score: str, samples: Samples
) -> tuple[dict[str, pd.DataFrame], pd.DataFrame]:
    """Return the `by_set` lines of each score, with their `place` on the y axis, and its labels.

    The labels have `name` and `is_set`; each set's name stands above its rows.
    """
    # The untrained model's lead would hide the small differences that the parts make.
    trained = runs[runs["row"] != pretrained.ROW]
    found = [
        lines.dropna(subset="difference").assign(score=key, set=name)
        for key in set_scores(runs, score)
        for name, lines in [*by_set(trained, key, samples).items()][: 1 + _MOST_SETS]
    ]
    if not (found := [lines for lines in found if len(lines)]):
        return {}, pd.DataFrame()
    gains, labels = pd.concat(found, ignore_index=True), []
    gains["name"] = row_names(gains, runs)
    for name, of_set in gains.groupby("set", sort=False):
        labels += [(fill(str(name), _LABEL), True)] if gains["set"].nunique() > 1 else []
        for _, of_row in of_set.groupby(GROUP, sort=False):
            gains.loc[of_row.index, "place"] = len(labels)
            labels.append((fill(of_row["name"].iloc[0], _LABEL), False))
    panels = {str(key): lines for key, lines in gains.groupby("score", sort=False)}
    return panels, pd.DataFrame(labels, columns=["name", "is_set"])


def _draw_scores(axis: "Axes", runs: pd.DataFrame, rows: pd.DataFrame, score: str) -> None:
    bars = axis.barh(rows.index, rows["mean"], color=_BAR, tick_label=rows["name"])
    axis.hlines(rows.index, rows["low"], rows["high"], color="black", linewidth=1.2)
    _write_beside(axis, {place: f"{bar.get_width():.3f}" for place, bar in enumerate(bars)})
    several = runs.merge(rows.loc[rows["seeds"] > 1, GROUP].reset_index(names="place"), on=GROUP)
    axis.plot(several[score], several["place"], "o", color=_DOT, markersize=3)
    axis.set_xlim(0, min(1, axis.get_xlim()[1]))
    axis.invert_yaxis()
    legend = "95 % interval over seeds, or for one run over clips; dots: seeds"
    axis.set_xlabel(f"{heading(score)} ({legend})")


def _draw_panels(
    figure: "SubFigure", panels: dict[str, pd.DataFrame], labels: pd.DataFrame
) -> None:
    axes = figure.subplots(1, len(panels), sharey=True, squeeze=False)[0]
    for axis, (score, gains) in zip(axes, panels.items(), strict=True):
        _draw_gains(axis, gains)
        axis.set_xlabel(f"{heading(score)} minus base")
        axis.tick_params("y", length=0)
    axes[0].set_yticks(labels.index, labels["name"])
    axes[0].set_ylim(len(labels) - 0.4, -0.6)
    for text, is_set in zip(axes[0].get_yticklabels(), labels["is_set"], strict=True):
        text.set_fontweight("bold" if is_set else "normal")
    legend = "lines: 95 % interval over clips; dots: seeds; *: significant"
    has_caveat = any(gains["caveat"].any() for gains in panels.values())
    figure.supxlabel(legend + "; †: not like with like" * has_caveat, fontsize=9)


def _draw_gains(axis: "Axes", gains: pd.DataFrame) -> None:
    colours = [_BAR if gain >= 0 else _LOSS for gain in gains["difference"]]
    axis.barh(gains["place"], gains["difference"], color=colours)
    axis.hlines(gains["place"], gains["clips_low"], gains["clips_high"], "black", linewidth=1.2)
    texts = {}
    for gain in gains.itertuples():
        if len(seeds := [a - b for a, b in zip(gain.mine, gain.theirs, strict=True)]) > 1:
            axis.plot(seeds, [gain.place] * len(seeds), "o", color=_DOT, markersize=3)
        mark = "*" if gain.significant else "†" if gain.caveat else ""
        texts[gain.place] = f"{gain.difference:+.3f}{mark}"
    _write_beside(axis, texts)
    axis.axvline(0, color="black", linewidth=0.6)
    axis.locator_params("x", nbins=4)


def _write_beside(axis: "Axes", texts: dict[int, str]) -> None:
    for place, text in texts.items():
        axis.text(1.02, place, text, transform=axis.get_yaxis_transform(), va="center")
