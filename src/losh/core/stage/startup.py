"""Settings of a stage's or command's own process, made before it imports PyTorch."""

import gc
import math
import os
import sys
import warnings
from importlib.util import find_spec

from losh.core.reuse.loaded_files import listen
from losh.core.runtime.cgroups import core_quota
from losh.core.runtime.machine import core_count, limit_threads
from losh.core.runtime.stopping import handle_ctrl_c
from losh.errors import explain_uncaught_errors

_NEEDED = ("yaml", "pydantic", "safetensors", "torch", "dvc", "ptlflow")


def prepare_process() -> None:
    """Set up a stage's process; its script calls this before the imports that take seconds."""
    handle_ctrl_c()
    require_libraries()
    tune_process()
    listen()
    explain_uncaught_errors()


def require_libraries() -> None:
    """End the process with one line if this Python is not the project's.

    DVC starts a stage with the first `python` on PATH, which need not be its own.
    """
    if missing := [name for name in _NEEDED if name not in sys.modules and not find_spec(name)]:
        raise SystemExit(
            f"error: {sys.executable} lacks {', '.join(missing)}. Put LoSh's environment first on "
            "PATH, as `source .venv/bin/activate` does (docs/install.md)"
        )


def tune_process() -> None:
    """Fit the threads to a container, let waiting ones sleep, and collect garbage less often."""
    # ptlflow requires pynvml, of which earlier versions of torch complain in every process.
    warnings.filterwarnings("ignore", "The pynvml package is deprecated")
    # We only draw into files, and a notebook's kernel names a backend of its own environment.
    os.environ.pop("MPLBACKEND", None)
    # Some NFS mounts refuse locks. Our HDF5 files need none: they never change under their name.
    os.environ.setdefault("HDF5_USE_FILE_LOCKING", "FALSE")
    # OpenMP's threads spin for milliseconds after each operation. Beside other programs, that takes
    # the core from the very thread that they wait for.
    if not {"OMP_WAIT_POLICY", "GOMP_SPINCOUNT"} & os.environ.keys():
        os.environ["OMP_WAIT_POLICY"] = "passive"
    if core_quota() < math.inf and "OMP_NUM_THREADS" not in os.environ:
        limit_threads(core_count())  # torch would start one for each core of the host
    # Full collections walk through all that is imported so far: a twelfth of a stage's start.
    gc.set_threshold(*gc.get_threshold()[:2], 100)
