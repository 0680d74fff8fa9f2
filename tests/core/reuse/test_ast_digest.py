"""Which edits of source code keep finished work, and which do not."""

import pytest

from losh.core.reuse import code
from losh.core.reuse.ast_digest import code_digest

SOURCE = '''"""A loss."""
WEIGHT = 1.0
def loss(x, kind="mean"):
    """Weigh it."""
    if x < 0:
        raise UserError("x is negative")
    print("seen", x)
    return WEIGHT * x[1:]
'''
HARMLESS = [
    ("1.0", "1.00  # as published"),
    ("1.0", '1.0\n"""Of the loss."""'),
    ('    """Weigh it."""\n', ""),
    ('(x, kind="mean")', "(\n    x,\n    kind='mean',\n)"),
    ("\n", "\r\n\r\n"),
    ('"x is negative"', 'f"{x} is below 0", "Raise it"'),
    ('"seen", x', 'f"{len(x)}: {x.item():.3f}", file=sys.stderr'),
    ("    print", "    if x > 5:\n        print"),
]
HARMFUL = [
    ("1.0", "1"),
    ("1.0", "'1.0'"),
    ('"mean"', '"sum"'),
    ("x < 0", "x <= 0"),
    ("[1:]", "[:1]"),
    ("raise UserError", "print"),
    ("UserError", "ValueError"),
    ('"seen", x', "torch.rand(1)"),
    ('"seen", x', 'f"{float(x.mul_(2))}"'),
    ('"seen", x', "x.zero_().item()"),
    ('"seen", x', "x := 2"),
    ('"seen", x', "*x"),
    ('"seen", x', "x, file=table"),
    ("    print", "    if x.pop():\n        print"),
    ('    print("seen", x)\n', "    "),
    ("def ", "@torch.no_grad()\ndef "),
    ("def ", "de "),
]


@pytest.mark.parametrize("edit", HARMLESS + HARMFUL)
def test_only_an_edit_that_can_change_a_result_counts(edit, tmp_path):
    assert edit[0] in SOURCE
    (tmp_path / "loss.py").write_text(SOURCE)
    before = code_digest(tmp_path)
    (tmp_path / "loss.py").write_text(SOURCE.replace(*edit))
    assert (code_digest(tmp_path) == before) == (edit in HARMLESS)


def test_comments_and_quotes_do_not_decide_which_files_count(tmp_path, monkeypatch):
    monkeypatch.setattr(code, "PACKAGE", tmp_path)
    (tmp_path / "a").mkdir()
    files = {"one.py": "import losh.a\nX = 'x.csv'  # not \"y.csv\"", "x.csv": "", "y.csv": ""}
    for name, text in (files | {"__init__.py": '"""A."""\n# a remark'}).items():
        (tmp_path / "a" / name).write_text(text)
    assert code.imported_code([tmp_path / "a/one.py"]) == {"a/one.py", "a/x.csv"}
