"""Write columns of texts and numbers as a table: for the screen or in Markdown."""

import math
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from tabulate import tabulate

from losh.experiments.table.escaping import markdown_text

_SHORTEST_RULE = 24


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
        ends = [factor * x for x in self.values if self.values[1:] and abs(x) > 1e-6]
        while not all(round(x, digits) for x in ends):  # an interval must not seem to reach 0
            digits += 1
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
    room = width - len(_lines(first)[0])
    for some in [*packed(blocks, lambda block: 3 + len(_lines(block)[0]), room)] or [[]]:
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


def packed[T](items: Sequence[T], width_of: Callable[[T], float], room: float) -> Iterator[list[T]]:
    """Yield as many at a time as fit side by side; at least one."""
    some = list[T]()
    for item in items:
        if some and sum(map(width_of, [*some, item])) > room:
            yield some
            some = []
        some.append(item)
    yield from [some] if some else []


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
    rule = "-" * min(width, max(len(title), len(head), _SHORTEST_RULE))
    return [line.ljust(width) for line in (title, head, rule, *rows)]
