"""Set columns as LaTeX tables that fit a paper's column, or else take the width of its page."""

import re
from collections.abc import Iterator, Sequence
from itertools import batched
from textwrap import wrap
from unicodedata import east_asian_width

from losh.experiments.table.escaping import latex_text
from losh.experiments.table.formats import Block, Cell, Column, packed

_COLUMN, _ARTICLE, _PAGE = 234, 360, 496
"""Widths in points: of a column of 3.25 inches, of a page with one column, and of one with two."""
_GAP, _EM = 8, 9.25
"""Points between two cells, and of an em of a table's font in a paper of 11 pt."""
_PAGE_LINES, _LINE = 36, 28
"""Most lines of one table, and most letters in a line of a cell."""


def tables(
    first: list[Column],
    blocks: Sequence[Block],
    own: int,
    caption: str,
    label: str,
    notes: str = "",
) -> Iterator[str]:
    """Yield environments for booktabs, with the blocks side by side as far as they fit.

    Args:
        first: the columns that begin each tabular.
        own: how many rows lie above the rule.
        label: of the first table; further ones get a number.
    """
    used = _width(Block("", first)) - _GAP
    pieces = [
        Block(block.title, some)
        for block in blocks
        for some in packed(block.columns, lambda x: _width(Block("", [x])), _PAGE - used)
    ]
    # The long names of published rows need a wide page anyway.
    tabulars = [*packed(pieces, _width, (_PAGE if first[0][1][own:] else _ARTICLE) - used)]
    height = 4 + sum(len(_lines(name)) for name in first[0][1])
    for i, page in enumerate(batched(tabulars, max(1, _PAGE_LINES // height), strict=False)):
        kind = "table" + "*" * (used + max(sum(map(_width, some)) for some in page) > _COLUMN)
        yield "\n".join(
            [
                rf"\begin{{{kind}}}[tbp]\centering\footnotesize\setlength{{\tabcolsep}}{{4pt}}",
                rf"\caption{{{_prose(caption)}}}\label{{{label}{f'-{i + 1}' * bool(i)}}}\smallskip",
                "\\par\\medskip\n".join(_tabular(first, some, own) for some in page),
                *[rf"\par\smallskip\raggedright\scriptsize {_prose(notes)}\par"] * bool(notes),
                rf"\end{{{kind}}}",
            ]
        )


def _tabular(first: list[Column], blocks: list[Block], own: int) -> str:
    header, columns = zip(*first, *(x for block in blocks for x in block.columns), strict=True)
    titles, rules, start = " &" * (len(first) - 1), "", len(first) + 1
    for block in blocks:
        titles += rf" & \multicolumn{{{len(block.columns)}}}{{c}}{{{_cell(block.title)}}}"
        rules += rf"\cmidrule(l){{{start}-{start + len(block.columns) - 1}}}"
        start += len(block.columns)
    rows, lines = [*zip(*columns, strict=True)], [r"\toprule", rf"{titles} \\", rules]
    for part in ([header], rows[:own], rows[own:]):
        if shown := [row for row in part if {*row[len(first) :]} - {"", "-"}]:
            lines += [*(" & ".join(map(_cell, row)) + r" \\" for row in shown), r"\midrule"]
    begin = rf"\begin{{tabular}}{{@{{}}l{'r' * (len(columns) - 1)}@{{}}}}"
    return "\n".join([begin, *lines[:-1], r"\bottomrule", r"\end{tabular}"])


def _cell(cell: Cell) -> str:
    if isinstance(cell, str):
        lines = "--" if cell == "-" else r"\\".join(map(latex_text, _lines(cell)))
        return (
            rf"\begin{{tabular}}[t]{{@{{}}l@{{}}}}{lines}\end{{tabular}}"
            if _lines(cell)[1:]
            else lines
        )
    text = cell.text(for_paper=True).replace("±", r"\pm")
    text = rf"\mathbf{{{text}}}" if cell.is_best else text
    return f"${text}${latex_text(cell.suffix)}".replace("${*}", r"\rlap{$^*$}$")


def _prose(text: str) -> str:
    """Escape sentences. Words in backticks are set as code, and a long path may break."""
    parts = re.split(r"`([^`]*)`", re.sub(r"\S{30}(?=\S{8})", "\\g<0>\N{ZERO WIDTH SPACE}", text))
    escaped = (latex_text(f"x{part}x")[1:-1] for part in parts)  # keeps the spaces at its ends
    return "".join(rf"\texttt{{{x}}}" if i % 2 else x for i, x in enumerate(escaped))


def _lines(cell: Cell) -> list[str]:
    return wrap(cell, _LINE) if isinstance(cell, str) else [cell.text(True) + cell.suffix]


def _width(block: Block) -> float:
    """Estimate it in points, a little above that in Computer Modern; Times is narrower."""

    def width(*cells: Cell) -> float:
        lines = (line for cell in cells for line in _lines(cell))
        return _GAP + _EM * max((sum(map(_ems, line)) for line in lines), default=0)

    return max(width(block.title), sum(width(head, *cells) for head, cells in block.columns))


def _ems(letter: str) -> float:
    if letter in "MW@" or east_asian_width(letter) in "WF":
        return 1.05
    if letter in " .,:;'!|[]()ijlft":
        return 0.35
    return (
        0.56
        if letter.isascii() and (letter.islower() or letter.isdigit()) and letter not in "mw"
        else 0.8
    )
