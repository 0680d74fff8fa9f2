"""Two ranks that load batches of the published size, and lose a process: losing.py WHICH FOLDER."""

import multiprocessing
import os
import signal
import sys
import time
from contextlib import closing
from functools import partial
from pathlib import Path

import numpy as np
import torch

from losh.core.runtime import distributed
from losh.core.runtime.progress import Progress
from losh.data.clips import shared_memory
from losh.data.clips.batches import load_batches
from losh.errors import friendly

distributed._GRACE = 2
shared_memory.FOLDER = Path("/none")  # workers load, however small this container's /dev/shm is


class Clips(torch.utils.data.Dataset):
    """As of losh_a2d_sentences. The flow of a batch is 17 times a pipe's buffer."""

    def __getitem__(self, _):
        frames = torch.zeros(10, 320, 576, 3, dtype=torch.uint8)
        return frames, np.zeros((2, 2, 2, 80, 144), np.float32)


def lose(which, processes):
    if which == "restart":
        distributed.restart(processes, "memory ran out")
    worker = multiprocessing.active_children()[0].pid
    pids = {"rank": os.getpid(), "launcher": os.getppid(), "worker": worker}
    os.kill(pids[which], signal.SIGKILL)


def work(which, mark):
    if mark.exists():
        return
    processes = distributed.start()
    for number in (signal.SIGTERM, signal.SIGINT):  # as in a training's long validation
        signal.signal(number, lambda *_: None)
    if which == "restart":  # stands for PyTorch's kill, 30 s later, of a rank that waits in NCCL
        signal.signal(signal.SIGTERM, lambda *_: os.kill(os.getpid(), signal.SIGKILL))
    with closing(load_batches(Clips(), [[0, 1, 2]] * 999, processes.device)) as batches:
        for step, _ in enumerate(Progress(batches, disable=True)):
            time.sleep(0.3)
            if step == 3 and processes.rank == 1:
                mark.touch()
                lose(which, processes)
            if step == 3 and which == "restart":
                time.sleep(600)
            processes.sum(torch.ones(1))


if __name__ == "__main__":
    friendly(distributed.launch)(partial(work, sys.argv[1], Path(sys.argv[2], "lost")), 2)
