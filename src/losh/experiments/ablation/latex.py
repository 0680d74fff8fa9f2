"""The ablation's tables for a paper, in LaTeX with the package booktabs."""

from itertools import batched

import pandas as pd

from losh.experiments.ablation.comparison import (
    ALL_SENTENCES,
    HEADINGS,
    Samples,
    by_set,
    caveats,
    parts_of,
    row_names,
    set_scores,
)
from losh.experiments.ablation.escaping import latex_text
from losh.experiments.ablation.results import GROUP

_MOST_LINES = 32
"""Of a table with several sets, so that it fits a page."""
_LONGEST_NAME = 24
"""Characters of a row's name that fit beside the numbers without a line break."""


def latex(runs: pd.DataFrame, score: str, samples: Samples) -> str:
    """Return `table` environments: for each dataset the rows' scores, accuracy, and both by set.

    Args: see `tables.markdown`.
    """
    tables = [r"% Written by `losh ablation show`. It needs \usepackage{booktabs}."]
    for dataset, part in runs.dropna(subset=[score]).groupby("dataset", sort=False):
        part = part.dropna(axis="columns", how="all")
        for key in dict.fromkeys([score, *set_scores(part, score)]):
            blocks = by_set(part, key, samples)
            whole = {name: blocks.pop(name) for name in [ALL_SENTENCES] if name in blocks}
            step = max(1, _MOST_LINES // (1 + max(map(len, blocks.values()), default=0)))
            pages = [*map(dict, batched(blocks.items(), step, strict=False))]
            tables += [_table(part, key, str(dataset), one) for one in [whole, *pages] if one]
    if not "".join(tables).isascii():
        tables[0] += " If pdflatex lacks a letter, take XeLaTeX, fontspec and a font that has it."
    return "\n\n".join(tables) + "\n"


def _table(runs: pd.DataFrame, score: str, dataset: str, blocks: dict[str, pd.DataFrame]) -> str:
    lines = pd.concat(blocks.values())
    beside = [] if ALL_SENTENCES not in blocks else parts_of(runs, score)
    columns = {"row": "Row", **{key: _heading(key) for key in (*beside, score)}}
    if lines["difference"].notna().any():
        columns |= {"difference": r"$\Delta$ base"}
        columns |= {"interval": r"95\,\% interval"} if lines["clips_low"].notna().any() else {}
        columns |= {"p": "$p$"} if lines["p"].notna().any() else {}
    means, body = runs.groupby(GROUP, sort=False)[beside].mean(), []
    is_long = max(map(len, row_names(lines, runs))) > _LONGEST_NAME
    for name, block in blocks.items():
        body.append(r"\midrule")
        if name != ALL_SENTENCES:
            body.append(rf"\multicolumn{{{len(columns)}}}{{l}}{{\emph{{{latex_text(name)}}}}} \\")
        for label, (_, line) in zip(row_names(block, runs), block.iterrows(), strict=True):
            cells = {key: f"{means.loc[tuple(line[GROUP]), key]:.3f}" for key in beside}
            cells["row"] = r"\raggedright " * is_long + latex_text(label)
            cells |= {score: _mean(line), **_gain(line)}
            body.append(" & ".join(cells.get(key, "") for key in columns) + r" \\")
    first = r"p{0.28\linewidth}" if is_long else "l"
    dataset += "" if ALL_SENTENCES in blocks else ", by set of sentences"
    return "\n".join(
        [
            r"\begin{table}[htbp]",
            r"\centering\footnotesize\setlength{\tabcolsep}{3pt}",
            rf"\caption{{{_caption(runs, score, dataset, lines)}}}\smallskip",
            rf"\begin{{tabular}}{{@{{}}{first}{'c' * (len(columns) - 1)}@{{}}}}",
            r"\toprule",
            " & ".join(columns.values()) + r" \\",
            *body,
            r"\bottomrule",
            r"\end{tabular}",
            r"\end{table}",
        ]
    )


def _heading(score: str) -> str:
    return latex_text(HEADINGS.get(score, score))


def _mean(line: pd.Series) -> str:
    return f"{line['mean']:.3f}" + ("" if pd.isna(line["sd"]) else rf" $\pm$ {line['sd']:.3f}")


def _gain(line: pd.Series) -> dict[str, str]:
    if pd.isna(line["difference"]):
        return {}
    gain = f"{line['difference']:+.3f}"
    gain = rf"\mathbf{{{gain}}}" if line["significant"] else gain
    cells = {"difference": rf"${gain}^\dagger$" if line["caveat"] else f"${gain}$"}
    if pd.notna(line["clips_low"]):
        mark = r"^\ddagger" if line["covered"] else ""
        cells["interval"] = f"$[{line['clips_low']:+.3f}, {line['clips_high']:+.3f}]{mark}$"
    if pd.notna(line["p"]):
        cells["p"] = "$<$0.001" if line["p"] < 0.001 else f"{line['p']:.3f}"
    return cells


def _caption(runs: pd.DataFrame, score: str, dataset: str, lines: pd.DataFrame) -> str:
    heading, seeds = _heading(score), sorted({*lines["seeds"]} - {1})
    words = [f"{heading[0].upper()}{heading[1:]} on {latex_text(dataset)}."]
    if seeds:
        count = " or ".join(map(str, seeds))
        words.append(rf"Mean $\pm$ standard deviation over {count} seeds.")
    if lines["clips_low"].notna().any():
        words.append(
            r"$\Delta$ is the difference from the base, with a bootstrap interval over clips."
        )
    if lines["p"].notna().any():
        words.append(
            "$p$ is of a paired $t$-test over seeds, without correction for multiple comparisons. "
            "Bold: $p<0.05$, and the interval, if any, excludes 0."
        )
    if covered := sorted({*lines["covered"].dropna()} - {""}):
        words.append(rf"$^\ddagger$Interval{' or'.join(covered)}.")
    if lines["caveat"].fillna("").any():
        words.append(r"$^\dagger$Not tested.")
    return " ".join([*words, *map(latex_text, caveats(runs))])
