"""Tables of short texts: stage `parse_text`, `losh short-text` for other CSVs, and overrides."""

import re
import sys
import unicodedata
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import quote

import pandas as pd

from losh.core.params import ShortTextParams
from losh.core.params.short_text_modes import Mode
from losh.core.runtime.files import atomic_write, exists, is_file, resolve_in_repo
from losh.core.runtime.limits import excerpt
from losh.core.runtime.progress import say_status
from losh.core.runtime.spreadsheets import escaped, write_table
from losh.core.runtime.tagger import NoTagger
from losh.core.tables import SAVE_AGAIN, Table, read_typed_table, refuse_misread, tidy
from losh.errors import UserError, reason, some_of
from losh.short_text.shorten import Short, folded, shorten

COLUMNS = ["split", "video", "expression_id", "expression_set", "instance", "text", "short_text"]
ALIKE = "alike"
_GENERATED = "text_annotations/short_texts.csv"
_GENERATED_COLUMNS = {
    "subject": "short_query",
    "subject_with_position": "short_query_with_position",
}
_AGAIN = "Make it again with `dvc repro`"
READ = 510
"""Words at most of a sentence that RoBERTa can read."""
SHOWN = 10
"""Unused overrides that a note names."""


def parse_text(expressions_csv: Path, out_csv: Path, params: ShortTextParams) -> None:
    """Write `data/short_text/D.csv` from `data/raw/D/expressions.csv`, rows in the same order.

    docs/reference/artefacts.md has the layouts. An override wins over a published short text,
    which wins (with `prefer_published`) over the rule. Without spaCy's model, MovingShapes gets the
    short texts of its generator.

    Raises:
        UserError: a file that cannot be read, a missing column, or an empty expression with
            `on_error: stop`.
    """
    overrides = read_overrides(resolve_in_repo(Path(params.overrides))) if params.overrides else {}
    table = _read_csv(expressions_csv)
    if missing := [column for column in COLUMNS if column not in table.columns]:
        has = ", ".join(map(str, table.columns))
        raise UserError(f"{expressions_csv} has no column {missing[0]!r} (it has {has})", _AGAIN)
    empty = table["text"].str.strip() == ""
    if empty.any() and params.on_error == "stop":
        row = int(empty.to_numpy().argmax())
        video, expression = table.loc[row, ["video", "expression_id"]]
        raise UserError(
            f"{expressions_csv}, row {row + 1}: the expression is empty (video {video}, "
            f"expression {expression})",
            "Fix it, or set short_text.on_error to skip",
        )
    rows = table[~empty].reset_index(drop=True)
    texts = rows["text"].tolist()
    matched = _matched(overrides, texts)
    try:
        shorts = shorten(texts, params.mode)
    except NoTagger as error:
        shorts = _generated(texts, params.mode, expressions_csv.parent / _GENERATED, error)
    published = rows["short_text"].str.strip()  # the annotation's own short text, or ""
    rows["step"] = [short.step for short in shorts]
    rows["short_text"] = [short.text for short in shorts]
    if params.prefer_published:
        rows.loc[published != "", "short_text"] = published
        rows.loc[published != "", "step"] = "published"
    rows[ALIKE] = rows.get(ALIKE, "")  # tables of earlier formats lack these two columns
    if params.mode == "subject":
        rows[ALIKE] += " " + rows.get("alike_subject", "")
    if params.mode not in _GENERATED_COLUMNS:  # a mode of the user's, which no annotation knows
        rows[ALIKE] = ""
    own = rows["text"].map(folded).map(matched).dropna()
    # The annotation's look-alikes fit the usual short text, and need not fit another one.
    is_other = own.map(_words) != rows.loc[own.index, "short_text"].map(_words)
    rows.loc[own.index[is_other], ALIKE] = ""
    rows.loc[own.index, "short_text"], rows.loc[own.index, "step"] = own, "override"
    rows[ALIKE] = add_alike(rows)
    written = rows[[*COLUMNS, "step", ALIKE, *rows.columns.intersection(["made_by", "recording"])]]
    with _writing(out_csv), atomic_write(out_csv) as part:
        written.map(escaped).to_csv(part, index=False, lineterminator="\n")
    shortened = int((rows["text"] != rows["short_text"]).sum())
    note = f"; {empty.sum()} empty ones skipped" if empty.any() else ""
    if unused := int(((published != "") & ~rows["step"].isin(["published", "override"])).sum()):
        note += (
            f"; the dataset's own {unused} short texts are used with short_text.prefer_published"
        )
    if cut := int((rows["text"].str.split().str.len() > READ).sum()):
        note += f"; {cut} of more than {READ} words, of which text encoders read the beginning"
    say_status(f"parse_text: shortened {shortened} of {len(rows)} expressions{note}")


def _generated(texts: list[str], mode: Mode, table: Path, error: NoTagger) -> list[Short]:
    """Return the short texts that MovingShapes' generator wrote into `table`.

    Raises:
        NoTagger: `error`, if the sentences are not generated ones.
    """
    rows = _read_csv(table) if is_file(table) else {}
    column = _GENERATED_COLUMNS.get(mode)
    known = dict(zip(rows["query"], rows[column], strict=True)) if column in rows else {}
    if not known.keys() >= set(texts):
        raise error
    print(f"note: the generator's own short texts are used, and not the rule's: {error}")
    return [Short(known[text], "generated") for text in texts]


def add_alike(rows: pd.DataFrame) -> list[str]:
    """Return the other instances that each short text fits, percent-encoded, separated by spaces.

    They are those that the annotation names, and those of the video with the same short text.
    """
    fitting: dict[tuple[str, str], set[str]] = {}
    keys = [(row.video, folded(row.short_text)) for row in rows.itertuples()]
    for key, row in zip(keys, rows.itertuples(), strict=True):
        fitting.setdefault(key, set()).update((quote(row.instance), *row.alike.split()))
    return [
        " ".join(sorted(fitting[key] - {quote(row.instance), ""}))
        for key, row in zip(keys, rows.itertuples(), strict=True)
    ]


def short_text_csv(src: Path, out: Path, mode: Mode, overrides: Path | None = None) -> int:
    """Copy a CSV that has a column `query`, and return the number of its rows.

    The columns `short_text` and `short_text_step` are added or replaced; other cells stay.
    `out` has commas and begins with the header, unless it is `src`, which keeps its layout.

    Raises:
        UserError: a file that cannot be read or written, no `query` column, an empty query,
            or an `out` that is the file of the overrides, or `src` if that is not Unicode.
    """
    if overrides and exists(overrides) and exists(out) and out.samefile(overrides):
        raise UserError(f"{out} holds the overrides, and would be replaced", "Name another by -o")
    table = _read_typed(src, "query")
    is_in_place = exists(out) and out.samefile(src)
    if table.is_guessed and is_in_place:
        raise UserError(f"{src} is not UTF-8, and would be rewritten; {SAVE_AGAIN}")
    queries = [cells["query"] for _, cells in table.records()]
    own = _matched(read_overrides(overrides), queries) if overrides else {}
    shorts = shorten(queries, mode, own)
    rows = list(table.rows.values())
    for name, cells in (
        ("short_text", [short.text for short in shorts]),
        ("short_text_step", [short.step for short in shorts]),
    ):
        place = [*table.columns, name].index(name)
        for row, cell in zip([table.header, *rows], [name, *cells], strict=True):
            row[place : place + 1] = [cell]
    with _writing(out):
        if is_in_place:
            write_table(out, [*table.title, table.header, *rows], separator=table.separator)
        else:
            write_table(out, rows, table.header)
    return len(rows)


def read_overrides(path: Path) -> dict[str, str]:
    """Read short texts by folded long text from a CSV with the columns `long` and `short`.

    Raises:
        UserError: names the file, and the line if one is wrong: a missing column, an empty text,
            two short texts for one long text.
    """
    overrides: dict[str, str] = {}
    for line, cells in _read_typed(path, "long", "short").records():
        long, short = folded(cells["long"]), cells["short"]
        if overrides.setdefault(long, short) != short:
            raise UserError(
                f"{path}, line {line}: {excerpt(long)} has another short text above",
                "Keep one of the two rows",
            )
    return overrides


def fitting_overrides(overrides: dict[str, str], texts: list[str]) -> dict[str, str]:
    """Return folded text -> the key of its override, for the texts that have one.

    An override of the very text wins over one that differs in punctuation.
    """
    by_words = {_words(long): long for long in overrides}
    return {
        text: long
        for text in map(folded, texts)
        if (long := text if text in overrides else by_words.get(_words(text)))
    }


def _matched(overrides: dict[str, str], texts: list[str]) -> dict[str, str]:
    """Return the overrides by the folded `texts` that they fit, and name the others on stderr."""
    if not overrides:
        return {}
    fitting = fitting_overrides(overrides, texts)
    if unused := sorted(overrides.keys() - fitting.values()):
        names = some_of([*map(excerpt, unused)], SHOWN)
        print(f"note: overrides that fit no sentence: {names}", file=sys.stderr)
    return {text: overrides[long] for text, long in fitting.items()}


def _words(text: str) -> str:
    """Return a `folded` text without its punctuation."""
    plain = unicodedata.normalize("NFKC", re.sub("[`´ʼ]", "'", folded(text)))
    return tidy("".join(" " if unicodedata.category(c)[0] == "P" else c for c in plain))


def _read_typed(path: Path, *columns: str) -> Table:
    """Read a user's table with a text in each of `columns`; notes go to stderr.

    Raises:
        UserError: its first fault.
    """
    table = read_typed_table(path, columns)
    if "query" in columns:  # whose other cells are copied
        refuse_misread(table, table.columns)
    empty = [
        (line, f"has nothing in the column {name}; write it, or delete the row")
        for line, cells in table.records()
        for name in columns
        if not cells[name]
    ]
    if faults := table.faults + empty:
        line, what = min(faults)
        raise UserError(f"{path}, line {line} {what}" if line else f"{path} {what}")
    for line, what in table.notes:
        print(f"note: {path}, line {line} {what}", file=sys.stderr)
    return table


def _read_csv(path: Path) -> pd.DataFrame:
    """Read the CSV of an earlier stage; every field is text, as it is written.

    Raises:
        UserError: it cannot be read, or is not a CSV.
    """
    try:
        # With the header read as a row, pandas does not rename columns of the same name.
        table = pd.read_csv(path, header=None, dtype=str, na_filter=False, encoding="utf-8-sig")
    except pd.errors.EmptyDataError:
        raise UserError(f"{path} is empty", _AGAIN) from None
    except (pd.errors.ParserError, UnicodeDecodeError) as error:
        why = " ".join(str(error).replace("Error tokenizing data. C error: ", "").split())
        raise UserError(f"{path} is not a CSV in UTF-8 ({why})", _AGAIN) from None
    except OSError as error:
        raise UserError(f"{path} cannot be read ({reason(error)})") from None
    rows = table.iloc[1:].fillna("").reset_index(drop=True)
    return rows.set_axis(table.iloc[0].tolist(), axis=1)


@contextmanager
def _writing(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise UserError(
            f"{path} cannot be written ({reason(error)})",
            "Name a file in a folder that you may write to",
        ) from None
