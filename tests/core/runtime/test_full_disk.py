"""A full disk is one line that names it, whoever writes, and the stage resumes."""

import errno
import os
import pickle
import zipfile
from contextlib import contextmanager
from pathlib import Path

import numpy as np
import pytest
import torch
from fixtures.dataset_fixtures import make_a2d, one_line_error
from fixtures.tiny_training import TINY_FRAMES
from safetensors import SafetensorError

from losh.core.params import PublishedParams
from losh.core.runtime.files import atomic_write
from losh.core.runtime.timing import recorded
from losh.data import frames
from losh.data.download import download
from losh.data.flow import compute
from losh.errors import UserError, disk_of

pytestmark = pytest.mark.skipif(not os.path.exists("/dev/full"), reason="there is no /dev/full")


@contextmanager
def on_full_disk(path):
    with atomic_write(path) as part:
        part.unlink()
        part.symlink_to("/dev/full")
        yield part


def write_zip(part):
    with zipfile.ZipFile(part, "w") as archive:
        archive.writestr("a", "b")


def fail_as_safetensors(_):  # it writes beside the file, so /dev/full cannot stand in
    raise SafetensorError(
        "Error while serializing: I/O error: No space left on device (os error 28)"
    )


@pytest.mark.parametrize(
    "write", [write_zip, lambda part: torch.save(torch.ones(9999), part), fail_as_safetensors]
)
def test_each_writer_s_error_names_disk_and_file_also_from_a_worker(write, tmp_path):
    out = tmp_path / "state.pt"
    out.write_text("old")
    with pytest.raises(OSError) as caught, on_full_disk(out) as part:
        write(part)
    with one_line_error(f"disk {disk_of(out)} is full", str(out), "Make room"), recorded(tmp_path):
        raise pickle.loads(pickle.dumps(caught.value))
    assert [path.read_text() for path in tmp_path.iterdir()] == ["old"]


def test_flow_is_not_written_by_hdf5_which_would_crash(tmp_path, monkeypatch):
    monkeypatch.setattr(compute, "atomic_write", on_full_disk)
    with pytest.raises(OSError) as caught:
        compute.write_fields(tmp_path / "a.h5", {(0, 1): np.zeros((2, 4, 4), np.int16)})
    assert caught.value.strerror == os.strerror(errno.ENOSPC) and not list(tmp_path.iterdir())


def test_a_quota_behind_other_advice_is_named(tmp_path):
    with one_line_error("quota", "Make room"), recorded(tmp_path):
        try:
            raise OSError(errno.EDQUOT, os.strerror(errno.EDQUOT))
        except OSError:
            raise UserError("a.csv cannot be written", "Name another file") from None


def test_other_errors_stay_as_they_are(tmp_path):
    with pytest.raises(RuntimeError, match="ours"), recorded(), atomic_write(tmp_path / "a"):
        raise RuntimeError("ours")


def test_frames_skip_no_video_for_a_full_disk_and_resume(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOSH_WORKERS", "0")
    make_a2d(Path("data/sources/mine"), train=2, test=1, num_frames=8)
    download("mine", PublishedParams(kind="a2d_sentences"), raw := Path("data/raw/mine"))
    params, out = TINY_FRAMES.model_copy(update={"on_error": "skip"}), Path("data/frames/mine")
    writers = [atomic_write, on_full_disk, atomic_write, atomic_write]
    monkeypatch.setattr(frames, "atomic_write", lambda path: writers.pop(0)(path))
    with one_line_error("is full", "scratch/extract_frames"), recorded():
        frames.extract_frames(raw, out, params)
    assert not out.exists()
    assert len(frames.extract_frames(raw, out, params)["videos"]) == 3 and not writers
