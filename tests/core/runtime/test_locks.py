"""The lock of a folder in scratch/: who waits for it, and what happens without locks."""

import errno
import os
import subprocess
import sys

import pytest

from losh.core.runtime.locks import keep_newest, locked

WAIT = """
import sys
from pathlib import Path
from losh.core.runtime.locks import locked
with locked(Path(sys.argv[1]), wait=True) as ours:
    print(ours)
"""


def test_another_process_waits_and_the_holder_does_not(tmp_path):
    folder = tmp_path / "work"
    with locked(folder):
        with locked(folder) as again:
            assert again
        other = subprocess.Popen([sys.executable, "-c", WAIT, folder], stdout=subprocess.PIPE)
        first = other.stdout.readline()
    assert first.startswith(b"waiting") and other.communicate()[0] == b"True\n"


@pytest.mark.parametrize("number", [errno.ENOSYS, errno.ENOLCK])
def test_without_locks_work_goes_on_and_nothing_is_removed(tmp_path, monkeypatch, number):
    def refuse(*_):
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr("fcntl.flock", refuse)
    (folder := tmp_path / "work").mkdir()
    with locked(folder, wait=True) as ours:
        assert not ours
    keep_newest([folder], 0)
    assert folder.is_dir()
