"""Work for the processes of `launch`, which import it from here; run as a script, it launches."""

import os
import signal
import sys
import time
from functools import partial

import torch

from losh.core.runtime.distributed import Processes, launch, stall_limit, start
from losh.errors import UserError, friendly


def work(what: str) -> None:
    """Meet the other process, then do what the test asks."""
    processes = start()
    if what == "deaf":  # as a training, which only notes signals
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, signal.SIG_IGN)
    total = processes.gather(processes.rank)
    print(f"rank {processes.rank} of {total}, pid {os.getpid()}", flush=True)
    if what == "error":
        raise UserError("params.yaml is wrong", "Fix that line")
    if what == "exit" and processes.is_main:
        raise SystemExit(3)
    if what == "bug" and processes.is_main:
        raise ValueError("a bug")
    if what == "breakpoint" and processes.is_main:
        breakpoint()
    if what == "stalled sum":
        time.sleep(0 if processes.is_main else 1.5 * stall_limit())
        processes.wait()  # this one must be patient
        print("waited", flush=True)
        if processes.is_main:
            processes.sum(torch.ones(1))
    if what == "stalled first exchange":
        Processes.sum = lambda *_: time.sleep(600)
        processes.try_exchange()
    time.sleep(600)  # as if it waited for the other


if __name__ == "__main__":
    friendly(launch)(partial(work, sys.argv[1]), 2)
