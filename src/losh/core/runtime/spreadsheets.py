"""Write tables that people open in a spreadsheet, where a text must not become a formula."""

import csv
import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any

from losh.core.runtime.files import atomic_write

if TYPE_CHECKING:
    import pandas as pd

# Apostrophes before a formula get one more, so that `unescaped` knows which one is ours.
FORMULA = re.compile(r"'*([\t\r]|\s*[-=+@－＝＋＠])")
NUMBER = re.compile(r" *[-+]([0-9]+([.,][0-9]*)?|\.[0-9]+)([eE][-+]?[0-9]+)?")


def escaped(cell: str) -> str:
    """Put an apostrophe before a text that a spreadsheet would evaluate; numbers stay."""
    return f"'{cell}" if FORMULA.match(cell) and not NUMBER.fullmatch(cell) else cell


def unescaped(cell: str) -> str:
    """Undo `escaped`; any other cell stays as it is."""
    return cell[1:] if cell.startswith("'") and escaped(cell[1:]) == cell else cell


def read_cells(file: Path | IO[bytes]) -> "pd.DataFrame":
    """Read a CSV that a stage wrote: every cell is text, `unescaped`, also a video called nan."""
    import pandas as pd  # 0.6 s that `losh predict` does not need

    return pd.read_csv(file, dtype=str, keep_default_na=False).map(unescaped)


def write_table(
    path: Path, rows: Iterable[Iterable[Any]], header: Sequence[str] = (), separator: str = ","
) -> None:
    """Write a CSV in UTF-8 atomically, with every text `escaped`; no header if it is empty."""
    with atomic_write(path) as part, part.open("w", newline="", encoding="utf-8") as file:
        plain = csv.writer(file, delimiter=separator, lineterminator="\n")
        quoted = csv.writer(file, plain.dialect, quoting=csv.QUOTE_ALL)
        for row in [header, *rows] if header else rows:
            cells = [escaped(cell) if isinstance(cell, str) else cell for cell in row]
            # Older Pythons leave a carriage return unquoted, where it would begin a new row.
            (quoted if any("\r" in str(cell) for cell in cells) else plain).writerow(cells)
