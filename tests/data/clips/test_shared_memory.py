"""Small shared memory lowers the loader's workers, and changes no batch."""

import multiprocessing
import shutil
import weakref
from types import SimpleNamespace

import pytest
import torch
from torch.utils.data import DataLoader

from losh.data.clips import shared_memory
from losh.data.clips.batches import load_batches

MB = 2**20
CLIPS = [{"frames": torch.full((MB,), i, dtype=torch.uint8)} for i in range(6)]
BATCHES = [[0, 1], [2, 3], [4, 5]]


def load(indices=BATCHES):
    """Return the first values of the batches' clips, and how many workers there were."""
    others = set(multiprocessing.active_children())
    batches = load_batches(CLIPS, indices, torch.device("cpu"))
    loaded = [next(batches)]
    workers = len(set(multiprocessing.active_children()) - others)
    return [[int(clip["frames"][0]) for clip in clips] for clips in (*loaded, *batches)], workers


@pytest.mark.parametrize(
    ("free", "ranks", "workers"), [(12, 1, 2), (11, 1, 1), (7, 1, 0), (23, 2, 1), (12, 2, 0)]
)
def test_the_workers_of_all_ranks_fit(free, ranks, workers, tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(shared_memory, "FOLDER", tmp_path)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=free * MB))
    monkeypatch.setenv("LOSH_WORKERS", "2")
    monkeypatch.setenv("LOCAL_WORLD_SIZE", str(ranks))
    assert load() == load() == (BATCHES, workers)
    assert capsys.readouterr().err.count("--shm-size=1g") == (workers < 2)


@pytest.mark.parametrize("count", [1, 2, 3])
def test_no_worker_is_forked_without_a_batch_to_load(count, monkeypatch):
    monkeypatch.setenv("LOSH_WORKERS", "8")
    assert load(BATCHES[:count]) == (BATCHES[:count], count - 1)


def test_a_batch_without_room_comes_through_the_pipe(monkeypatch):
    def refuse(_):
        raise RuntimeError("unable to allocate shared memory: No space left on device (28)")

    monkeypatch.setattr(torch.Tensor, "share_memory_", refuse)
    monkeypatch.setenv("LOSH_WORKERS", "1")
    *_, last = load_batches(CLIPS, BATCHES, torch.device("cpu"))
    assert torch.equal(last[1]["frames"], CLIPS[5]["frames"]) and not last[1]["frames"].is_shared()


def test_a_kept_error_does_not_keep_the_loader(monkeypatch):
    """The garbage collector would close its pipes twice, the second time perhaps another file."""

    class Damaged(list):
        def __getitem__(self, _):
            try:
                raise OSError("damaged")
            except OSError as error:  # its traceback holds the frames of the callers
                return error

    made, start = [], DataLoader.__iter__

    def watched(loader):
        made.append(weakref.ref(iterator := start(loader)))
        return iterator

    monkeypatch.setattr(DataLoader, "__iter__", watched)
    monkeypatch.setenv("LOSH_WORKERS", "1")
    batches = load_batches(Damaged(), [[0], [0]], torch.device("cpu"))
    [error] = next(batches)
    batches.close()
    assert error.__traceback__ and made[0]() is None
