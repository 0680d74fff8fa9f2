"""Read a table as people type it and as spreadsheets save it."""

import csv
import io
import re
import unicodedata
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path

import chardet

from losh.core.runtime.limits import MAX_CELLS, MAX_CHARACTERS, MAX_LINES, MAX_TEXT_BYTES, excerpt
from losh.core.runtime.spreadsheets import unescaped
from losh.core.runtime.user_files import read_limited
from losh.errors import UserError, reason

SEPARATORS = ",;\t|"
NO_SEPARATOR = "\x1f"
"""For a table of one column, whose commas are text."""
CODE_FENCE = re.compile(r"```\w*\s*")
HEADER_WITHIN = 50
"""Rows that are searched for the header."""
WORKBOOKS = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0")
"""The first bytes of .xlsx and .ods, and of .xls."""
ENCODINGS = ("utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "cp1252")
"""With Mac Roman or DOS among them, chardet misreads short tables of Excel for Windows."""
_QUOTED = re.compile(r"(?<!\w)(?:“([^“”]*)”|‘([^‘]*)’)(?!\w)")
_ENGLISH = re.compile(
    r"""
      (?<=[A-Za-z])[àáâäåçéêëíîïóôöúûü]{1,2}(?![A-Z\d]) | \b[éÉÁÄÅÇÖÜŠ](?=[a-z][a-zé])  # café
    | (?<=[A-Za-z])(?:è(?=[b-df-hl-nr-tvz]{1,2}[esi]|s\b) | ø(?=[b-df-hj-nr-t]) | ã(?=o) | œ(?=u))
    | (?<=[aeiouäöü])(?:ß | ñ(?=[aeiou])) | \bà(?=[ -]l)  # elsewhere they may be č, ř, ă or ń
    | (?<=\w)’(?=(?i:s|t|d|m|re|ve|ll|clock)\b) | (?<=s)’(?!\w) | (?<=\bO)’  # man’s, boys’
    | (?<=\s)[–—](?=\s) | (?<=\d)–(?=\d) | (?<=\w\w[^\Waiou])[–—](?=\w{3}) | …$
    | (?<=\d)\s?[°×½¼¾€”\xa0] | (?<!\w)[€£±](?=\s?\d) | µ(?=[mlLgsM]) | (?<=m)[²³] | (?<=\w)®
    """,
    re.VERBOSE,
)
"""The accents and signs of English, each in its usual place, where misread bytes seldom are."""
SAVE_AGAIN = "save the file as CSV UTF-8"


@dataclass
class Table:
    """What could be read of a table. Lines count from 1; 0 means the whole file."""

    header: list[str] = field(default_factory=list)
    """As it is written; empty if none was found."""
    rows: dict[int, list[str]] = field(default_factory=dict)
    """First line -> one cell per column, as it is written."""
    title: list[list[str]] = field(default_factory=list)
    """The rows above the header."""
    separator: str = ","
    faults: list[tuple[int, str]] = field(default_factory=list)
    """(line, what is wrong and its fix); such rows are not in `rows`."""
    notes: list[tuple[int, str]] = field(default_factory=list)
    """(line, what was assumed or passed over)."""
    is_guessed: bool = False
    """Whether the file is not Unicode. Such a text must not replace its file."""

    @property
    def columns(self) -> list[str]:
        """The header's names in lower case."""
        return [tidy(name).lower() for name in self.header]

    def records(self) -> Iterator[tuple[int, dict[str, str]]]:
        """Yield each row's line and its `tidy` cells by column."""
        columns = self.columns
        for line, cells in self.rows.items():
            yield line, dict(zip(columns, map(tidy, cells), strict=True))


def tidy(text: str) -> str:
    """Return a text with single spaces, composed accents and no invisible marks."""
    return " ".join(unicodedata.normalize("NFC", re.sub("[\0\u200b\ufeff]", "", text)).split())


def read_typed_table(
    path: Path,
    required: Sequence[str],
    optional: Sequence[str] = (),
    repeatable: Sequence[str] = (),
    videos: Collection[str] = (),
) -> Table:
    """Read a user's table; all that is wrong with it is in the result's `faults`.

    The header is the first row that has the `required` columns, in any order and letter case,
    with any of SEPARATORS or that of a line `sep=`. Other columns are kept, empty rows are not.
    A cell of a column that is named here has at most MAX_CHARACTERS. Unless the file is Unicode,
    it must also read as English, or be one of `videos` in the column `video`.

    Args:
        repeatable: optional columns that the header may have twice.
        videos: the `tidy` names of those that exist.
    """
    text, table = _read(path)
    if table.faults:
        return table
    csv.field_size_limit(max(csv.field_size_limit(), len(text)))
    lines = io.StringIO(text, newline="").readlines()
    separators = SEPARATORS
    if declared := re.match(r'"?sep=([^"\r\n ])', text, re.IGNORECASE):
        separators, lines[0] = declared[1], ""
    line = _find_header(lines, separators, required, table)
    if twice := [name for name in (*required, *optional) if table.columns.count(name) > 1]:
        table.faults.append((line, f"has two columns named {twice[0]}; rename one of them"))
    if not table.faults:
        _read_rows(lines, line, table)
        _refuse_long_cells(table, (*required, *optional, *repeatable))
        refuse_misread(table, (*required, *optional, *repeatable), videos)
    return table


def refuse_misread(table: Table, names: Sequence[str], videos: Collection[str] = ()) -> None:
    """Turn a table that is not Unicode into one fault if a cell of these columns may be misread."""
    columns = table.columns
    for line, cells in table.rows.items() if table.is_guessed else ():
        for name, cell in zip(columns, cells, strict=True):
            is_video = name == "video" and videos
            is_right = cell.isascii() or (tidy(cell) in videos if is_video else _is_english(cell))
            if name in names and not is_right:
                table.faults, table.rows = [_misread(line, cell)], {}
                return


def read_text(path: Path) -> tuple[str, Table]:
    """Return a file's text, which is Unicode or reads as English, and a table of its faults."""
    text, table = _read(path)
    for line, one in enumerate(text.splitlines() if table.is_guessed else (), 1):
        if not _is_english(one):
            return "", Table(faults=[_misread(line, one)])
    return text, table


def _is_english(text: str) -> bool:
    return _ENGLISH.sub("", _QUOTED.sub(r" \1\2 ", text)).isascii()


def _misread(line: int, text: str) -> tuple[int, str]:
    return line, f"is not UTF-8, and {excerpt(text)} may be misread; {SAVE_AGAIN}"


def _read(path: Path) -> tuple[str, Table]:
    try:
        data = read_limited(path, MAX_TEXT_BYTES)
    except UserError as error:
        return "", Table(faults=[(0, error.what.removeprefix(f"{path} "))])
    except OSError as error:
        return "", Table(faults=[(0, f"cannot be read ({reason(error)})")])
    if max(data.count(b"\n"), data.count(b"\r")) > MAX_LINES:
        return "", Table(faults=[(0, f"is above the limit of {MAX_LINES:,} lines")])
    if data.startswith(WORKBOOKS):
        return "", Table(faults=[(0, f"is a workbook; {SAVE_AGAIN}")])
    guess = chardet.detect(
        data,
        max_bytes=MAX_TEXT_BYTES,
        include_encodings=ENCODINGS,
        no_match_encoding=None,
        compat_names=False,
    )
    encoding = guess["encoding"] or "utf-8-sig"  # none fits, or it has control characters
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        line = len(error.object[: error.start + 1].splitlines())
        return "", Table(faults=[(line, f"is not UTF-8; {SAVE_AGAIN}")])
    return text, Table(is_guessed=not encoding.startswith("utf-") and not text.isascii())


def _find_header(lines: list[str], separators: str, required: Sequence[str], table: Table) -> int:
    """Set the table's header and separator, and return the header's line."""
    candidates = []
    for separator in separators:
        for line, cells in islice(_split(lines, separator), HEADER_WITHIN):
            names = {tidy(cell).lower() for cell in cells or ()}
            lacking = [name for name in required if name not in names]
            candidates.append((lacking, line, separator, cells or []))
    wanted = f"the header needs {','.join(required)}"
    if not candidates:
        table.faults.append((1, f"is empty; {wanted}"))
        return 1
    lacking, line, separator, cells = min(candidates, key=lambda row: (len(row[0]), row[1]))
    if lacking:
        found = lines[line - 1].strip()[:200]
        table.faults.append((line, f"has no column {lacking[0]!r} in {found!r}; {wanted}"))
    else:
        table.header, table.separator = cells, separator
    return line


def _read_rows(lines: list[str], header_line: int, table: Table) -> None:
    width = len(table.header)
    found = dict(_split(lines, table.separator if width > 1 else NO_SEPARATOR))
    table.title = [cells or [lines[n - 1].strip()] for n, cells in found.items() if n < header_line]
    if table.title:
        table.notes.append((header_line, "is the header; the lines above it are ignored"))
    below = {line: cells for line, cells in found.items() if line > header_line}
    if width * len(below) > MAX_CELLS:
        size = f"{len(below):,} rows of {width:,} columns"
        table.faults.append((0, f"has {size}, above the limit of {MAX_CELLS:,} cells"))
        return
    # One row that is longer than the others has a separator in a text, even if it ends empty.
    padded = all(len(cells) > width for cells in below.values() if cells)
    for line, cells in below.items():
        if cells is None:
            what = "has a stray quotation mark; quote the whole text and double the marks in it"
            table.faults.append((line, what))
        elif len(cells) > width and (any(cells[width:]) or not padded):
            advice = f"quote a text that holds {table.separator!r}"
            table.faults.append((line, f"has {len(cells)} columns, not {width}; {advice}"))
        else:
            table.rows[line] = (cells + [""] * width)[:width]
    while not any(cells[-1].strip() for cells in (table.header, *table.rows.values())):
        for cells in (table.header, *table.rows.values()):
            cells.pop()  # spreadsheets write empty columns at the end


def _refuse_long_cells(table: Table, names: Sequence[str]) -> None:
    for place, name in enumerate(table.columns):
        for line, cells in [*table.rows.items()] if name in names else ():
            if (length := len(cells[place])) > MAX_CHARACTERS:
                what = f"has {length:,} characters in the column {name}"
                table.faults.append((line, f"{what}; the limit is {MAX_CHARACTERS:,}"))
                del table.rows[line]


def _split(lines: list[str], separator: str) -> Iterator[tuple[int, list[str] | None]]:
    """Yield the first line and the cells of each row that is not empty.

    A quoted cell may go on for lines. A stray quotation mark gives None, and costs its line alone.
    """
    spaced = re.compile(rf'{re.escape(separator)} +"[^"]')
    start = 0
    while start < len(lines):
        rest = (lines[number] for number in range(start, len(lines)))
        skip = bool(spaced.search(lines[start]))
        reader = csv.reader(rest, delimiter=separator, strict=True, skipinitialspace=skip)
        try:
            cells, length = next(reader), reader.line_num
        except csv.Error:  # text after the closing mark is read as spreadsheets do
            cells, length = next(csv.reader([lines[start]], reader.dialect, strict=False)), 1
            if lines[start].count('"') % 2 or any('"' in cell for cell in cells):
                yield start + 1, None
                cells = []
        if any(map(tidy, cells)) and not CODE_FENCE.fullmatch(lines[start]):
            yield start + 1, [unescaped(cell) for cell in cells]
        start += length
