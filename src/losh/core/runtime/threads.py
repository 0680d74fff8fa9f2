"""How the threads of a stage or a command wait for work."""

import os


def let_threads_sleep() -> None:
    """Let waiting OpenMP threads sleep, unless the user has chosen. Call it before `import torch`.

    By default they spin for milliseconds after each operation. Beside other programs, that takes
    the core from the very thread that they wait for.
    """
    if not {"OMP_WAIT_POLICY", "GOMP_SPINCOUNT"} & os.environ.keys():
        os.environ["OMP_WAIT_POLICY"] = "passive"
