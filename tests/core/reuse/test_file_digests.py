"""Files on a disk that renumbers its inodes are read again only if they may have changed."""

import os
import time
from types import SimpleNamespace
from unittest.mock import Mock

from losh.core.reuse import digests


def test_new_inodes_cost_nothing_but_swapped_folders_are_read(tmp_path, monkeypatch):
    for name in "ab":
        (tmp_path / name / "clip").mkdir(parents=True)
        (tmp_path / name / "clip/0.png").write_text(name)
    real, known = os.stat, {}
    monkeypatch.setattr(digests, "SETTLED", 0)
    monkeypatch.setattr(digests, "sha256_of", read := Mock(wraps=digests.sha256_of))

    def digest(mount):
        def stat(path, **options):
            found = real(path, **options)
            if not str(path).endswith(".png"):
                return found
            same = {"st_size": 1, "st_mtime_ns": 1, "st_ctime_ns": 1}  # written in one tick
            return SimpleNamespace(st_mode=found.st_mode, st_ino=found.st_ino + mount, **same)

        with monkeypatch.context() as patch:
            patch.setattr(os, "stat", stat)
            return digests.Digests(known).of(digests.files_below(tmp_path, ["a"]))

    first = digest(0)
    assert digest(10**9) == first and read.call_count == 1
    time.sleep(0.05)
    (tmp_path / "a").rename(tmp_path / "old")
    (tmp_path / "b").rename(tmp_path / "a")
    assert digest(10**9) != first


def test_looking_at_a_folder_in_windows_does_not_change_it(tmp_path):
    for name in ("0.png", "Thumbs.db", "desktop.ini"):
        (tmp_path / name).touch()
    assert [name for name, _ in digests.files_below(tmp_path, ["."])] == ["./0.png"]
