"""Progress on a terminal and in a log."""

import io

from losh.core.runtime import progress
from losh.core.runtime.progress import Progress


def test_an_hour_of_work_is_a_page_of_whole_lines(monkeypatch, capsys):
    second = 0
    monkeypatch.setattr(progress, "monotonic", lambda: second)
    with Progress(desc="train", total=3600) as bar:
        for second in range(1, 3601):
            bar.update()
            bar.set_postfix(second=str(second))  # redraws each time
    log = capsys.readouterr().err
    lines = log.splitlines()
    assert 30 < len(lines) < 45 and "\r" not in log
    assert " 30/3600" in lines[0] and "3600/3600" in lines[-1] and "second=3600" in lines[-1]


def test_short_work_is_one_line_and_inner_bars_none(capsys):
    for _ in Progress(range(3), "videos"):
        assert list(Progress("ab", "frames", leave=False)) == ["a", "b"]
        list(Progress("ab", "frames", disable=None))
        Progress.write("a note")
    printed = capsys.readouterr()
    (line,) = printed.err.splitlines()
    assert line.startswith("videos: 100% 3/3") and printed.out == "a note\n" * 3


def test_a_terminal_gets_a_bar():
    terminal = io.StringIO()
    terminal.isatty = lambda: True
    list(Progress(range(3), file=terminal))
    assert terminal.getvalue().startswith("\r  0%|")
