"""A loader's worker leaves alone what it inherits from its parent."""

import gc
import os
import weakref

import torch

from losh.data.clips import batches


class Cycle:
    def __init__(self):
        self.itself = self


def test_a_worker_does_not_collect_its_parents_garbage(monkeypatch):
    monkeypatch.setenv("LOSH_WORKERS", "1")
    monkeypatch.setattr(batches, "fitting_workers", lambda workers, *_: workers)
    monkeypatch.setattr(batches, "hand_over", list)
    parent = os.getpid()

    class Collecting(torch.utils.data.Dataset):
        def __getitem__(self, _):
            if os.getpid() != parent:
                gc.collect()
            return os.getpid() != parent, garbage() is not None

    gc.disable()
    try:
        garbage = weakref.ref(Cycle())
        loaded = list(batches.load_batches(Collecting(), [[0], [1]], torch.device("cpu")))
    finally:
        gc.enable()
    assert loaded == [[(False, True)], [(True, True)]]


def test_a_users_own_fork_collects_as_usual():
    frozen = gc.get_freeze_count()
    if not (child := os.fork()):
        os._exit(gc.get_freeze_count() > frozen)
    assert os.waitpid(child, 0)[1] == 0
