"""Write columns of texts and numbers as a table: for the screen, in Markdown or in LaTeX."""

import math
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import batched

from tabulate import tabulate

from losh.experiments.table.escaping import latex_text, markdown_text

_PAGE_WIDTH, _PAGE_LINES, _LONGEST_NAME = 84, 36, 24
"""What fits a page of LaTeX's class article, in characters and lines of the screen's table."""


@dataclass(frozen=True)
class Number:
    """A score, a difference of scores, or the two ends of its interval."""

    values: tuple[float, ...]
    is_share: bool = True
    """Whether papers print it in percent."""
    is_signed: bool = False
    deviation: float = math.nan
    is_best: bool = False
    suffix: str = ""

    def text(self, for_paper: bool = False) -> str:
        """Return it with three decimals, or in percent with one."""
        factor, digits = (100, 1) if for_paper and self.is_share else (1, 3)
        text = ", ".join(f"{factor * x:{'+' * self.is_signed}.{digits}f}" for x in self.values)
        if not math.isnan(self.deviation):
            text += f" ± {factor * self.deviation:.{digits}f}"
        return f"[{text}]" if self.values[1:] else text


type Cell = str | Number
type Column = tuple[str, Sequence[Cell]]
"""A heading, and a cell for each row."""


@dataclass(frozen=True)
class Block:
    """Columns under one title, such as the scores on a dataset."""

    title: str
    columns: list[Column]


def filled(columns: Sequence[Column]) -> list[Column]:
    """Leave out the empty columns."""
    return [column for column in columns if any(column[1])]


def plain(names: Column, blocks: Sequence[Block], width: int, last: Sequence[Column] = ()) -> str:
    """Set blocks side by side as far as `width` allows, and the others below.

    Args:
        last: further columns. Below the others, they have only the rows that are not empty.
    """
    first, blocks = Block("", [names]), [*blocks, *[ending := Block("", [*last])] * bool(last)]
    tables = []
    for some in [*_packed(len(_lines(first)[0]), blocks, width)] or [[]]:
        lines = [*zip(*map(_lines, [first, *some]), strict=True)]
        if some == [ending] and blocks[1:]:
            lines = [line for line in lines if line[1].strip()]
        tables.append("\n".join("   ".join(line).rstrip() for line in lines).lstrip("\n"))
    return "\n\n".join(tables)


def markdown(columns: Sequence[Column], marked_up: Sequence[str] = ()) -> str:
    """Return a table in GitHub's Markdown; the columns named in `marked_up` are not escaped."""
    cells = (
        [x if heading in marked_up else markdown_text(x) for x in map(_text, column)]
        for heading, column in columns
    )
    header = [markdown_text(heading) for heading, _ in columns]
    return tabulate(zip(*cells, strict=True), header, "github", disable_numparse=True)


def latex(names: Column, blocks: Sequence[Block], caption: str, notes: str = "") -> list[str]:
    """Return `table` environments for booktabs, with the blocks side by side as far as they fit."""
    longest = max(len(_text(cell)) for cell in (names[0], *names[1]))
    tabulars = [
        _tabular(names, some, is_long=longest > _LONGEST_NAME)
        for some in _packed(min(longest, _LONGEST_NAME), blocks, _PAGE_WIDTH)
    ]
    lines = 4 + sum(math.ceil(len(_text(name)) / _LONGEST_NAME) for name in names[1])
    return [
        "\n".join(
            [
                r"\begin{table}[htbp]\centering\footnotesize\setlength{\tabcolsep}{4pt}",
                rf"\caption{{{latex_text(caption)}}}\smallskip",
                "\\par\\medskip\n".join(page),
                *[rf"\par\smallskip\raggedright\scriptsize {latex_text(notes)}\par"] * bool(notes),
                r"\end{table}",
            ]
        )
        for page in batched(tabulars, max(1, _PAGE_LINES // lines), strict=False)
    ]


def _text(cell: Cell) -> str:
    text = cell if isinstance(cell, str) else cell.text() + cell.suffix
    return re.sub(r"[\x00-\x1f\x7f-\x9f]", "?", text)


def _lines(block: Block) -> list[str]:
    """Return a block's title, header, rule and rows, all of one width."""
    header, columns = zip(*block.columns, strict=True)
    sides = ["right" if any(isinstance(x, Number) for x in one) else "left" for one in columns]
    # Under a rule of its own, since tabulate's would widen each column.
    cells = [[*map(_text, row)] for row in (header, *zip(*columns, strict=True))]
    head, *rows = tabulate(cells, (), "plain", disable_numparse=True, colalign=sides).split("\n")
    width = max(map(len, [title := _text(block.title), head, *rows]))
    rule = "-" * min(width, max(len(title), len(head), _LONGEST_NAME))
    return [line.ljust(width) for line in (title, head, rule, *rows)]


def _packed(first: int, blocks: Sequence[Block], width: int) -> Iterator[list[Block]]:
    """Yield as many blocks at a time as fit beside a first column of this width; at least one."""
    some, used = list[Block](), first
    for block in blocks:
        if used + (own := 3 + len(_lines(block)[0])) > width and some:
            yield some
            some, used = [], first
        some, used = [*some, block], used + own
    yield from [some] if some else []


def _tabular(names: Column, blocks: list[Block], is_long: bool) -> str:
    header, columns = zip(names, *(x for block in blocks for x in block.columns), strict=True)
    titles, rules, start = "", "", 2
    for block in blocks:
        titles += rf" & \multicolumn{{{len(block.columns)}}}{{c}}{{{latex_text(block.title)}}}"
        rules += rf"\cmidrule(l){{{start}-{start + len(block.columns) - 1}}}"
        start += len(block.columns)
    first, ragged = (r"p{0.28\linewidth}", r"\raggedright ") if is_long else ("l", "")
    head, *rows = (
        ragged + " & ".join(map(_latex_cell, row)) + r" \\"
        for row in (header, *zip(*columns, strict=True))
        if any(row[1:])
    )
    return "\n".join(
        [
            rf"\begin{{tabular}}{{@{{}}{first}{'r' * (len(columns) - 1)}@{{}}}}",
            *(r"\toprule", rf"{titles} \\", rules, head, r"\midrule", *rows, r"\bottomrule"),
            r"\end{tabular}",
        ]
    )


def _latex_cell(cell: Cell) -> str:
    if isinstance(cell, str):
        return "--" if cell == "-" else latex_text(cell)
    text = cell.text(for_paper=True).replace("±", r"\pm")
    text = rf"\mathbf{{{text}}}" if cell.is_best else text
    return f"${text}${latex_text(cell.suffix)}".replace("${*}", r"\rlap{$^*$}$")
