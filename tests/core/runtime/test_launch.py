"""`launch`: processes that meet, end together, and show one error once."""

import os
import re
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import pytest
from core.runtime.items_of_workers import wait_for

pytestmark = pytest.mark.integration

SCRIPT = Path(__file__).with_name("launched.py")


def launched(*arguments: str, script: Path = SCRIPT) -> subprocess.Popen:
    environment = {**os.environ, "LOSH_DEVICE": "cpu", "PYTHONPATH": os.pathsep.join(sys.path)}
    return subprocess.Popen(
        [sys.executable, str(script), *arguments],
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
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


@pytest.mark.parametrize(
    ("which", "code", "line"),
    [
        ("rank", 137, "error: rank 1 was killed by signal 9"),
        ("worker", 1, "error: a process that loads clips was lost"),
        ("launcher", -9, "error: the launcher was killed"),
        ("restart", 0, "note: memory ran out"),
    ],
)
def test_a_lost_process_ends_all_within_a_minute(which, code, line, tmp_path, monkeypatch):
    monkeypatch.setenv("LOSH_WORKERS", "2")
    process = launched(which, str(tmp_path), script=SCRIPT.with_name("losing.py"))
    try:
        while process.poll() is None and not (tmp_path / "lost").exists():
            time.sleep(0.1)
        # The pipes close only when the last process that inherited them has ended.
        said = "".join(process.communicate(timeout=60))
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
    assert process.returncode == code, said
    (only,) = [one for one in said.splitlines() if one.strip() and "Gloo" not in one]
    assert only.startswith(line)


@pytest.mark.parametrize(
    ("what", "advice"),
    [
        ("stalled sum", "NCCL_P2P_DISABLE=1"),
        ("stalled first exchange", "NCCL_P2P_DISABLE=1"),
        ("breakpoint", "LOSH_PROCESSES=1"),
    ],
)
def test_a_stall_or_a_breakpoint_ends_all_with_advice(what, advice, monkeypatch):
    monkeypatch.setenv("LOSH_STALL_LIMIT", "4")
    process = launched(what)
    output, messages = process.communicate(timeout=120)
    (line,) = re.findall("^error:.*", messages, re.MULTILINE)
    assert process.returncode == 1 and advice in line and "Traceback" not in messages
    assert ("waited" in output) == (what == "stalled sum")


def test_a_second_signal_kills_processes_that_do_not_obey():
    process = launched("deaf")
    pids: list[str] = []
    while len(pids) < 2:
        pids += re.findall(r"pid (\d+)", process.stdout.readline())
    for _ in range(2):  # at once, as `timeout` sends them
        process.send_signal(signal.SIGTERM)
        time.sleep(0.1)
    time.sleep(2.5)
    assert process.poll() is None
    process.send_signal(signal.SIGINT)
    assert "last save" in process.communicate(timeout=20)[1] and process.returncode == 143
    assert not any(Path(f"/proc/{pid}").exists() for pid in pids)
