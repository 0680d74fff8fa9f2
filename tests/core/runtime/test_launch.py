"""`launch`: processes that meet, end together, and show one error once."""

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from core.runtime.items_of_workers import wait_for

pytestmark = pytest.mark.integration

SCRIPT = Path(__file__).with_name("launched.py")


def launched(what: str) -> subprocess.Popen:
    environment = {**os.environ, "LOSH_DEVICE": "cpu", "PYTHONPATH": os.pathsep.join(sys.path)}
    return subprocess.Popen(
        [sys.executable, str(SCRIPT), what],
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


@pytest.mark.parametrize(
    ("what", "code", "errors"), [("error", 1, 1), ("exit", 3, 0), ("bug", 1, 0)]
)
def test_processes_end_together_and_show_one_error_once(what: str, code: int, errors: int):
    """Also while their process group lives, whose threads would abort Python's own end."""
    process = launched(what)
    output, messages = process.communicate(timeout=240)
    assert process.returncode == code, messages
    assert "rank 0 of [0, 1]" in output and "rank 1 of [0, 1]" in output
    assert len(re.findall("^error:", messages, re.MULTILINE)) == errors
    assert ("Traceback" in messages) == (what == "bug"), messages
    assert "terminate called" not in messages


def test_ctrl_c_reaches_all_processes():
    process = launched("sleep")
    pids: list[str] = []
    while len(pids) < 2:  # gloo prints lines of its own
        pids += re.findall(r"pid (\d+)", process.stdout.readline())
    process.send_signal(signal.SIGINT)
    assert process.wait(60) == 130
    wait_for(lambda: not any(Path(f"/proc/{pid}").exists() for pid in pids))
    process.communicate()
