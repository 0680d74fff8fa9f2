"""Settings of a stage's or command's own process, made before it imports PyTorch."""

import gc
import os


def tune_process() -> None:
    """Let waiting threads sleep, and collect all garbage less often. Results do not change."""
    # OpenMP's threads spin for milliseconds after each operation. Beside other programs, that takes
    # the core from the very thread that they wait for.
    if not {"OMP_WAIT_POLICY", "GOMP_SPINCOUNT"} & os.environ.keys():
        os.environ["OMP_WAIT_POLICY"] = "passive"
    # Full collections walk through all that is imported so far: a twelfth of a stage's start.
    gc.set_threshold(*gc.get_threshold()[:2], 100)
