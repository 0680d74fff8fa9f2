"""The table of short texts holds no formula, and is read back as it was typed."""

import csv

import pytest

from losh.core.params import ShortTextParams
from losh.core.runtime.files import write_csv
from losh.data.clips.samples import read_expressions
from losh.errors import UserError
from losh.short_text.parse import COLUMNS, parse_text, short_text_csv

PARAMS = ShortTextParams(
    mode="subject_with_position", prefer_published=False, overrides=None, on_error="stop"
)


def test_a_formula_gets_an_apostrophe_that_the_stages_do_not_see(tmp_path, capsys):
    texts = ["=1+1 dog is sitting", "'=x dog", "'tis a dog", "@home cat"]
    rows = [["test", "-0cOo", n, "+a", 1, text, "a pet" * n, "sam"] for n, text in enumerate(texts)]
    write_csv(tmp_path / "in.csv", rows, [*COLUMNS, "made_by"])
    parse_text(tmp_path / "in.csv", tmp_path / "d.csv", PARAMS)
    cells = [c for row in csv.reader((tmp_path / "d.csv").read_text().splitlines()) for c in row]
    assert not [cell for cell in cells if cell.startswith(tuple("=+-@"))]
    table = read_expressions(tmp_path / "d.csv")
    assert table["text"].tolist() == texts
    assert {*zip(table["video"], table["made_by"], strict=True)} == {("-0cOo", "sam")}
    assert "own 3 short texts" in capsys.readouterr().out
    assert read_expressions(tmp_path / "in.csv")["text"][0] == texts[0]  # a table without them


def test_the_output_does_not_replace_the_overrides(tmp_path):
    (tmp_path / "in.csv").write_text("query\na dog\n")
    (own := tmp_path / "own.csv").write_text("long,short\na dog,dog\n")
    with pytest.raises(UserError, match="overrides"):
        short_text_csv(tmp_path / "in.csv", own, "subject", own)
    assert own.read_text() == "long,short\na dog,dog\n"
