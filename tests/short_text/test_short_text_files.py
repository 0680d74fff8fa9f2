"""The stage's table, the CSV command and the override file."""

import csv
from pathlib import Path

import pytest
from fixtures.dataset_fixtures import one_line_error

from losh.commands.app import short_text
from losh.core.params import ShortTextParams
from losh.errors import UserError
from losh.short_text.parse import parse_text, read_overrides, short_text_csv

HEADER = ["split", "video", "expression_id", "instance", "text", "short_text", "expression_set"]
HEADER += ["alike"]


def params(**changes: object) -> ShortTextParams:
    values = {
        "mode": "subject_with_position",
        "prefer_published": False,
        "overrides": None,
        "on_error": "stop",
    }
    return ShortTextParams(**{**values, **changes})


def write(path: Path, rows: list[list[str]], encoding: str = "utf-8") -> Path:
    with path.open("w", encoding=encoding, newline="") as file:
        csv.writer(file).writerows(rows)
    return path


def read(path: Path) -> list[dict[str, str]]:
    with path.open(encoding="utf-8", newline="") as file:
        return list(csv.DictReader(file))


@pytest.fixture
def expressions(tmp_path: Path) -> Path:
    rows = [
        ["train", "v1", "0", "1", "a man is running", "", "annot1", "7 3"],
        ["test", "NA", "007", "", "NA", "", "", ""],
        ["test", "v2", "1", "2", "dog eating on the left", "brown dog", "", ""],
    ]
    return write(tmp_path / "expressions.csv", [HEADER, *rows])


def test_parse_text_writes_the_rows_in_their_order(expressions: Path, tmp_path: Path, capsys):
    parse_text(expressions, tmp_path / "out/D.csv", params())
    assert (tmp_path / "out/D.csv").read_bytes().decode() == (
        "split,video,expression_id,expression_set,instance,text,short_text,step,alike\n"
        "train,v1,0,annot1,1,a man is running,a man,auxiliary,3 7\n"
        "test,NA,007,,,NA,NA,whole,\n"
        "test,v2,1,,2,dog eating on the left,dog on the left,participle+position,\n"
    )
    assert capsys.readouterr().out.startswith("parse_text: shortened 2 of 3 expressions;")


def test_sentences_that_no_encoder_reads_whole_are_counted(tmp_path: Path, capsys) -> None:
    rows = [["train", "v1", str(n), "1", "a man " * n, "", "", ""] for n in (3, 300)]
    parse_text(write(tmp_path / "in.csv", [HEADER, *rows]), tmp_path / "out.csv", params())
    assert "; 1 of more than 510 words" in capsys.readouterr().out


def test_instances_with_one_short_text_are_alike(tmp_path: Path) -> None:
    texts = [
        ("v", "1", "a dog running"),
        ("v", "2", "a dog eating"),
        ("v", "3", "a cat eating"),
        ("w", "4", "a dog sleeping"),
        ("w", "brown dog", "A dog eating"),
        ("v", "1", "a dog that runs"),
    ]
    rows = [["train", v, str(i), who, text, "", "", ""] for i, (v, who, text) in enumerate(texts)]
    write(tmp_path / "expressions.csv", [HEADER, *rows])
    parse_text(tmp_path / "expressions.csv", tmp_path / "D.csv", params())
    assert [row["alike"] for row in read(tmp_path / "D.csv")] == [
        *("2", "1", "", "brown%20dog", "4", "2")
    ]


def test_overrides_win_over_published_short_texts_and_these_over_the_rule(
    expressions: Path, tmp_path: Path
) -> None:
    def shorts(**changes: object) -> list[tuple[str, str]]:
        parse_text(expressions, tmp_path / "out.csv", params(prefer_published=True, **changes))
        return [(row["short_text"], row["step"]) for row in read(tmp_path / "out.csv")]

    assert shorts() == [("a man", "auxiliary"), ("NA", "whole"), ("brown dog", "published")]
    rows = [["long", "short"], ["Dog  eating on the LEFT", "dog"], ["a man is running", "man"]]
    overrides = str(write(tmp_path / "overrides.csv", rows))
    assert shorts(overrides=overrides) == [
        ("man", "override"),
        ("NA", "whole"),
        ("dog", "override"),
    ]


@pytest.mark.parametrize("text", ["", "  \t "])
def test_an_empty_expression_stops_or_is_left_out(
    expressions: Path, tmp_path: Path, text: str, capsys
) -> None:
    with expressions.open("a", newline="") as file:
        csv.writer(file).writerows(
            [["test", "v3", "5", "", text, "", ""], ["test", "v4", "0", "", "a cat", "", ""]]
        )
    with pytest.raises(UserError, match=r"expressions\.csv, row 4"):
        parse_text(expressions, tmp_path / "out.csv", params())
    assert not (tmp_path / "out.csv").exists()
    parse_text(expressions, tmp_path / "out.csv", params(on_error="skip"))
    assert "of 4 expressions; 1 empty ones skipped" in capsys.readouterr().out
    assert [row["video"] for row in read(tmp_path / "out.csv")] == ["v1", "NA", "v2", "v4"]


def test_the_command_replaces_only_its_own_unedited_table(tmp_path: Path) -> None:
    source, out = write(tmp_path / "in.csv", [["query"], ["a dog is sitting"]]), tmp_path / "o.csv"
    for target in (out, out, source):
        short_text(source, target)
    out.write_text(edited := out.read_text().replace("a dog,", "my dog,"))
    for given, target, why in ((source, out, "was edited"), (out, source, "may hold your work")):
        with one_line_error(why, "--overwrite"):
            short_text(given, target)
    assert out.read_text() == edited
    short_text(source, out, overwrite=True)
    assert "my dog" not in out.read_text()


def test_short_text_csv_keeps_every_column_field_and_row(tmp_path: Path) -> None:
    rows = [
        ["video", "query", 'odd, "name"', "video"],
        ["007", "A man, in red, is running", 'x "y"', "1.50"],
        ["", "null", "two\nlines", "NaN"],
        ["ü", "NA", "", "-0"],
        ["007", "A man, in red, is running", "", ""],
    ]
    source = write(tmp_path / "in.csv", rows, "utf-8-sig")
    assert short_text_csv(source, tmp_path / "out.csv", "subject") == 4
    with (tmp_path / "out.csv").open(encoding="utf-8", newline="") as file:
        made = list(csv.reader(file))
    assert [row[:4] for row in made] == rows
    assert [row[4:] for row in made] == [
        ["short_text", "short_text_step"],
        ["A man, in red", "auxiliary"],
        ["null", "whole"],
        ["NA", "whole"],
        ["A man, in red", "auxiliary"],
    ]
    assert b"\r" not in (tmp_path / "out.csv").read_bytes()


def test_short_text_csv_again_replaces_its_own_columns(tmp_path: Path) -> None:
    path = write(tmp_path / "in.csv", [["query", "id"], ["a cat sleeping on the left", "1"]])
    short_text_csv(path, path, "subject_with_position")
    short_text_csv(path, path, "subject")
    header, row = path.read_text().splitlines()
    assert header == "query,id,short_text,short_text_step"
    assert row == "a cat sleeping on the left,1,a cat,participle"


def test_overrides_with_a_byte_order_mark_quotes_and_blank_lines(tmp_path: Path) -> None:
    path = tmp_path / "overrides.csv"
    path.write_bytes(
        b'\xef\xbb\xbflong,short\r\n"A man, in red",A man\r\n\r\na cat is up,a cat\r\n'
    )
    assert read_overrides(path) == {"a man, in red": "A man", "a cat is up": "a cat"}


def test_overrides_fit_whatever_the_punctuation_and_unused_ones_are_named(tmp_path, capsys):
    source = write(tmp_path / "in.csv", [["query"], ["the boy's kite rising"], ["A bus turning."]])
    overrides = tmp_path / "overrides.csv"
    overrides.write_text(
        "Short;Long\nkite;the boy’s kite rising\nbus;a bus turning\n;\ncow;a cow up"
    )
    short_text_csv(source, tmp_path / "out.csv", "subject", overrides)
    assert [row["short_text"] for row in read(tmp_path / "out.csv")] == ["kite", "bus"]
    assert capsys.readouterr().err == "note: overrides that fit no sentence: 'a cow up'\n"


def test_a_table_that_is_replaced_keeps_its_layout_and_has_no_formula(tmp_path):
    path = tmp_path / "in.csv"
    path.write_text("My clips\nQuery;remark\na cat is up;=1+1\n")
    for _ in range(2):
        short_text_csv(path, path, "subject")
        assert path.read_text() == (
            "My clips\nQuery;remark;short_text;short_text_step\na cat is up;'=1+1;a cat;auxiliary\n"
        )


def test_a_text_that_is_not_unicode_is_not_written_back_or_copied_wrongly(tmp_path):
    path, out = tmp_path / "in.csv", tmp_path / "out.csv"
    path.write_bytes(before := "query,video\nthe man’s cat is up,café\n".encode("cp1252"))
    short_text_csv(path, out, "subject")
    assert "the man’s cat is up,café," in out.read_text("utf-8")
    with pytest.raises(UserError, match="CSV UTF-8"):
        short_text_csv(path, path, "subject")
    assert path.read_bytes() == before
    path.write_bytes("query,video\na cat is up,улица\n".encode("cp1251"))
    with pytest.raises(UserError, match="CSV UTF-8"):
        short_text_csv(path, out, "subject")


QUERIES = [
    (b"sentence\na cat\n", "'query'"),
    (b"query,query\na cat,a dog\n", "query"),
    (b"id,query\n1,a cat\n2, \n", "line 3"),
    (b"id,query\n1,a cat\n2,a,b\n", "line 3"),
    (b"", ""),
    (b"query\na cat\x00\x81\x8d\x00\x9d\n", "UTF-8"),
    (None, ""),
]
OVERRIDES = [
    (b"short,text\na,b\n", "long,short"),
    (b"long,short\na cat is up\n", "line 2"),
    (b"long,short\n ,a cat\n", "line 2"),
    (b"long,short\na cat is up,cat\nA CAT is up,a cat\n", "line 3"),
    (b'long,short\na,b\n"a cat', "line 3"),
]


@pytest.mark.parametrize(
    ("content", "named", "overrides"),
    [*((*case, False) for case in QUERIES), *((*case, True) for case in OVERRIDES)],
)
def test_a_bad_table_is_one_line_and_writes_nothing(
    tmp_path: Path, content: bytes | None, named: str, overrides: bool
) -> None:
    source = write(tmp_path / "in.csv", [["query"], ["a cat"]])
    bad = tmp_path / "overrides.csv" if overrides else source
    bad.unlink(missing_ok=True)
    if content is not None:
        bad.write_bytes(content)
    with one_line_error(bad.name, named):
        short_text_csv(source, tmp_path / "out.csv", "subject", bad if overrides else None)
    assert not (tmp_path / "out.csv").exists()
