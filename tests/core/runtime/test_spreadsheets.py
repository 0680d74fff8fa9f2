"""Texts in tables for people are no formulas, and read back unchanged."""

import csv

from losh.core.runtime.spreadsheets import unescaped, write_table


def test_only_what_a_spreadsheet_would_evaluate_is_marked(tmp_path):
    formulas = ['=1+len("a")', "- the dog", "@sum(1)", "+a", " =1", "\tx", "'=1", "-1+2"]
    others = ["a = b", "'tis", "-0.5", "-1e-3", "", "a\r=1"]
    write_table(tmp_path / "t.csv", [formulas, others])
    with (tmp_path / "t.csv").open(newline="") as file:
        rows = list(csv.reader(file))
    assert rows == [[f"'{text}" for text in formulas], others]
    assert [[unescaped(cell) for cell in row] for row in rows] == [formulas, others]
