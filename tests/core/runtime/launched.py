"""Work for the processes of `launch`, which import it from here; run as a script, it launches."""

import os
import sys
import time
from functools import partial

from losh.core.runtime.distributed import launch, start
from losh.errors import UserError, friendly


def work(what: str) -> None:
    """Meet the other process, then do what the test asks."""
    processes = start()
    total = processes.gather(processes.rank)
    print(f"rank {processes.rank} of {total}, pid {os.getpid()}", flush=True)
    if what == "error":
        raise UserError("params.yaml is wrong", "Fix that line")
    if what == "exit" and processes.is_main:
        raise SystemExit(3)
    if what == "bug" and processes.is_main:
        raise ValueError("a bug")
    time.sleep(600)  # as if it waited for the other


if __name__ == "__main__":
    friendly(launch)(partial(work, sys.argv[1]), 2)
