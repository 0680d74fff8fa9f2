"""The reader of tables that users type: the same cells however they were saved."""

import csv
import io

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from losh.core.runtime.spreadsheets import write_table
from losh.core.tables import Table, read_text, read_typed_table, tidy

seeded = settings(derandomize=True, database=None, deadline=None, max_examples=100)
TEXTS = st.text("aé猫1 ,;|\t\n\r\"'=-+@", max_size=8).map(lambda text: text.strip(" "))
ROWS = st.lists(st.lists(TEXTS.filter(tidy), min_size=2, max_size=2), max_size=4)


@pytest.fixture(scope="module")
def path(tmp_path_factory):
    return tmp_path_factory.mktemp("tables") / "table.csv"


def read(path, data, columns=("long", "short")):
    path.write_bytes(data)
    return read_typed_table(path, columns)


@seeded
@given(ROWS)
def test_what_we_write_reads_back_unchanged(path, rows):
    write_table(path, rows, ("long", "short"))
    table = read_typed_table(path, ("long", "short"))
    assert (list(table.rows.values()), table.faults, table.notes) == (rows, [], [])


@seeded
@given(
    rows=ROWS,
    separator=st.sampled_from(",;\t"),
    quoting=st.sampled_from([csv.QUOTE_ALL, csv.QUOTE_MINIMAL]),
    encoding=st.sampled_from(["utf-8", "utf-8-sig", "utf-16", "utf-16-be", "utf-32"]),
    title=st.sampled_from([[], [["My texts, long; short"], []]]),
    order=st.permutations(range(4)),
)
def test_the_layout_does_not_matter(path, rows, separator, quoting, encoding, title, order):
    text = io.StringIO()
    cells = [
        ["Long ", "SHORT", "by", ""],
        [""] * 4,
        *([f"a{a}", f"b{b}", "me", ""] for a, b in rows),
    ]
    writer = csv.writer(text, delimiter=separator, quoting=quoting)
    writer.writerows([*title, *([row[i] for i in order] for row in cells)])
    table = read(path, text.getvalue().encode(encoding))
    found = [[row["long"], row["short"]] for _, row in table.records()]
    assert not table.faults and found == [[tidy(cell) for cell in row[:2]] for row in cells[2:]]


@seeded
@given(st.sampled_from([b"", b"long,short\n", b"sep="]), st.binary() | TEXTS.map(str.encode))
def test_any_bytes_give_whole_rows_or_faults_of_one_line(path, start, data):
    table = read(path, start + data)
    assert table.header or table.faults
    assert all(len(cells) == len(table.header) for cells in table.rows.values())
    assert all("\n" not in what for _, what in table.faults)


@pytest.mark.parametrize(
    "word",
    [
        *("café", "man’s", "naïve", "Škoda", "90°", "François", "à la", "“big” dog", "piñata"),
        *("crème brûlée", "5 µm", "2–3", "boys’", "Straße", "£5"),
    ],
)
@pytest.mark.parametrize(
    "form",
    [
        "long,short\n{} on the left,a person\n",
        "long,short,split\r\nthe man near the {},the man,train\r\n",
        "long,short\r\na dog running left,a dog\r\na woman holding a {} in her hand,a woman\r\n",
    ],
)
def test_one_accent_in_a_table_of_windows_is_read_as_it_was_typed(path, form, word):
    path.write_bytes(form.format(word).encode("cp1252"))
    assert read_text(path)[0] == form.format(word)


@pytest.mark.parametrize(
    ("text", "encoding"),
    [
        ("白色的汽车", "gbk"),
        ("白い車", "cp932"),
        ("белая машина", "cp1251"),
        ("흰색 자동차", "cp949"),
        ("άσπρο αυτοκίνητο", "cp1253"),
        *((text, "mac_roman") for text in ("the piñata", "a café", "man’s hat", "Martín", "“a”")),
        *((text, "cp850") for text in ("at 90°", "5 µm", "in Bogotá", "Malmö", "the croûtons")),
        *((text, "cp1250") for text in ("Gdańsk", "kočka", "Dvořák", "Łódź")),
    ],
)
def test_another_code_page_is_refused_and_never_misread(path, text, encoding):
    table = read(path, f"long,short\na,b\nc,{text}".encode(encoding))
    for faults in (table.faults, read_text(path)[1].faults):
        assert [(line, "CSV UTF-8" in what) for line, what in faults] == [(3, True)]
    assert not table.rows


def test_a_table_that_is_not_unicode_names_only_videos_that_exist(path):
    def faults(name, encoding):
        path.write_bytes(f"video,expression,remark\n{name},a car,{name}\n".encode(encoding))
        return read_typed_table(path, ("video", "expression"), videos=[name]).faults

    assert not faults("Øresund ½", "cp1252") and not faults("улица", "utf-16")
    assert "CSV UTF-8" in faults("улица", "cp1251")[0][1]


@seeded
@given(st.text(st.characters(codec="utf-8", exclude_characters="\0"), max_size=20))
def test_utf_8_is_never_taken_for_another_encoding(path, text):
    path.write_bytes(f"query\n{text}".encode())
    assert read_text(path) == (f"query\n{text}", Table())


@pytest.mark.parametrize(
    ("data", "what"),
    [
        ("long,short\ncafé,".encode() + b"caf\xe9", "is not UTF-8"),
        ("long,short\nman’s,a\n".encode() + b"caf\xe9 door,b\n", "is not UTF-8"),
        (b"long,short\ncaf\xe9 door,b\n" + "Tür,a\n".encode(), "is not UTF-8"),
        (b"PK\x03\x04", "is a workbook"),
        (b'long,short\n"the "big" dog",dog', "has a stray quotation mark"),
    ],
)
def test_what_cannot_be_known_is_not_guessed(path, data, what):
    assert read(path, data).faults[0][1].startswith(what)


def test_rows_typed_in_an_editor(path):
    assert read(path, b"query\na man, in red\n```", ["query"]).rows == {2: ["a man, in red"]}
    table = read(path, b'long, short\n"open,x\na, "b, c" \nd\n')
    assert table.rows == {3: ["a", "b, c "], 4: ["d", ""]} and table.faults[0][0] == 2


PIECES = [*',;\t|"\n\r \0\x1f\\é', "long", "short", "sep=", "```", '""', "\ufeff", "\x85", "'="]


@seeded
@given(st.booleans(), st.lists(st.sampled_from(PIECES), max_size=12), st.sampled_from([1, 2]))
def test_any_text_gives_whole_rows_or_faults(path, has_header, pieces, width):
    names = ("long", "short")[:width]
    path.write_bytes((f"{','.join(names)}\n" * has_header + "".join(pieces)).encode())
    table = read_typed_table(path, names)
    assert table.faults or {*names} <= {*table.columns}
    assert all(cells.keys() >= {*names} for _, cells in table.records())
