"""A damaged item counts as missing, a whole one is not read again, and notes are bounded."""

import errno
import os
from pathlib import Path
from unittest.mock import Mock

import pytest
from fixtures.dataset_fixtures import one_line_error

from losh.core.reuse import ast_digest, items
from losh.core.reuse.items import read_item, row_of, write_item
from losh.core.runtime.distributed import Processes
from losh.evaluate.scored_folders import finished_parts
from losh.inference.finished_parts import FinishedParts, Part

PART = Part({"j": [0.25, 1]}, {"a/0.png": b"one", "a/1.png": b"two"})


@pytest.fixture
def item(tmp_path):
    (file := tmp_path / "a.bin").write_bytes(b"content")
    os.utime(file, (1, 1))
    write_item(file, {"frames": 3})
    return file


def damages(content):
    """Yield each cut, and the content with a flipped bit in each byte."""
    for at, byte in enumerate(content):
        yield content[:at]
        yield content[:at] + bytes([byte ^ 1]) + content[at + 1 :]


@pytest.mark.parametrize("which", [Path, row_of])
def test_every_damage_counts_as_missing(which, item):
    whole = (file := which(item)).read_bytes()
    for content in damages(whole):
        file.write_bytes(content)
        assert read_item(item) is None
    file.write_bytes(whole)
    assert read_item(item) == {"frames": 3}
    file.unlink()
    assert read_item(item) is None


def test_a_file_is_read_only_once_after_its_time_has_changed(item, monkeypatch):
    os.utime(item, (2, 2))
    assert read_item(item)
    monkeypatch.setattr(items, "md5_of", None)
    assert read_item(item) == {"frames": 3}


@pytest.mark.parametrize("pattern", ["*.zip", "*.json"])
def test_a_damaged_score_is_missing_also_under_its_old_time(pattern, tmp_path):
    (parts := FinishedParts(tmp_path)).write("key", PART)
    assert parts.read("key") == PART
    (file,) = tmp_path.glob(pattern)
    time = file.stat().st_mtime_ns
    for content in damages(file.read_bytes()):
        file.write_bytes(content)
        os.utime(file, ns=(time, time))
        assert parts.read("key") is None


def test_read_only_scores_are_read_and_a_missing_one_names_the_folder(tmp_path, monkeypatch):
    def opened():
        return finished_parts(tmp_path, "model", Processes(0, 1, None), tmp_path / "out", True)

    def refuse(path, *_, **__):
        raise OSError(errno.EROFS, "Read-only file system", str(path))

    with opened() as parts:
        parts.write("key", PART)
    for place in ((os, "utime"), (os, "unlink"), (Path, "touch")):
        monkeypatch.setattr(*place, refuse)  # root may write whatever the permissions are
    with one_line_error("evaluate/scored/model", "Read-only"), opened() as parts:
        assert parts.read("key") == PART
        parts.write("other", PART)


def test_the_summaries_of_modules_are_bounded(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(items, "MOST_NOTES", 4)
    for number in range(9):
        (module := tmp_path / "a.py").write_text(f"x = '{tmp_path}', {number}")
        summary = ast_digest.summary_of(module)
    assert 2 <= len([*tmp_path.glob("losh/modules/*")]) <= 4
    ast_digest._summary.cache_clear()
    monkeypatch.setattr(ast_digest, "program_text", Mock(side_effect=AssertionError))
    assert ast_digest.summary_of(module) == summary
