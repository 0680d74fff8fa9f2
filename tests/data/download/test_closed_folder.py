"""An own folder of which a part may not be read is refused, and never used in part."""

import os
from pathlib import Path

import pytest
from fixtures.own_folder_fixture import make_own_folder
from fixtures.permissions import closed, each_closing

from losh.cli import main
from losh.data.download.check_folder import check_folder


@pytest.mark.parametrize("has_table", [True, False])
def test_each_closed_part_is_named(has_table, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    root = make_own_folder(Path("mine"), every=4)
    (root / "class.txt").write_text("shape\n")
    if not has_table:
        (root / "expressions.csv").unlink()
    assert not check_folder(root).faults
    wrong = []
    for path, way in each_closing(root):
        os.utime(path)  # this process remembers the masks that it has read
        try:
            with closed(path, way):
                main(["check-data", "mine"])
            code = 0
        except SystemExit as stop:
            code = stop.code
        lines = "".join(capsys.readouterr()).splitlines()
        if code != 1 or not any(str(path) in x and "Permission denied" in x for x in lines):
            wrong.append((str(path), way, lines))
    assert not wrong, "\n".join(map(str, wrong))


def test_what_a_disk_or_a_tool_keeps_there_may_be_closed(tmp_path):
    root = make_own_folder(tmp_path / "mine", every=4)
    whole = check_folder(root)
    for name in ("videos/lost+found", "masks/.cache", "private"):
        (root / name).mkdir()
        with closed(root / name):
            assert check_folder(root).lines() == whole.lines()
