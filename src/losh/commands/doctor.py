"""`losh doctor` and `losh --version`: what this machine has, what is here, and the next command."""

import os
import platform
import re
import shutil
import sys
from importlib.metadata import PackageNotFoundError, requires, version
from pathlib import Path

from losh import __version__
from losh.core.runtime.git import git, text_at
from losh.core.runtime.gpus import driver_problem, kernel_problem, nvidia_driver
from losh.core.runtime.layout import DEFAULT_MODEL, is_repository
from losh.core.runtime.machine import (
    asked_device,
    check_device,
    check_numbers,
    core_count,
    memory_size,
    opencv_problem,
    pick_device,
)
from losh.errors import UserError

SHOWN = ("torch", "torchvision", "transformers", "ptlflow", "spacy", "av", "dvc")
CONFLICT = "\n<<<<<<< "
RWLOCK = ".dvc/tmp/rwlock"
_SITE_CACHE = Path("/var/tmp/dvc")
NAME = re.compile(r"[\w.-]+")


def version_line() -> str:
    """Return our version, torch's, and the device that would be used."""
    return f"losh {__version__}, torch {_version('torch')}, {_device()}"


def print_doctor() -> None:
    """Print what this machine has, what of data and weights is here, and the next command."""
    here, missing = Path(), _missing()
    disk = shutil.disk_usage(here)
    rows = [
        *_machine(missing),
        ("disk", f"{disk.free / 2**30:.0f} GiB free of {disk.total / 2**30:.0f} GiB here"),
        *_contents(here),
    ]
    if not str(here.resolve()).isascii():
        rows.append(("path", "non-ASCII letters: `dvc exp run --temp` and `dvc queue` fail"))
    if not missing:
        rows.append(("spaCy model", _tagger()))
    problem = None if missing else opencv_problem()
    if problem:
        rows.append(("opencv", problem))
    rows.append(("next", next_command(here, missing)))
    _print_rows(rows)


def print_gpu_check() -> None:
    """Train and predict on the GPUs and on the CPU; print both results for a bug report.

    In a project, then print what its training will cost.

    Raises:
        UserError: a package is missing, there is no GPU, or its results differ from the CPU's.
    """
    if missing := _missing():
        raise UserError("the GPU cannot be checked", f"Run {next_command(Path(), missing)}")
    import torch

    asked = asked_device()
    if asked == "cpu" or not (asked == "mps" or torch.cuda.is_available()):
        raise UserError(f"there is no GPU to check; the device is {_device()}")
    check_numbers()
    check_device()
    from losh.commands.gpu_check import check_gpus

    rows = _machine(missing)
    if asked != "mps":
        rows.append(("CUDA", f"{torch.version.cuda}, driver {nvidia_driver() or 'unknown'}"))
    try:
        for row in check_gpus():
            rows.append(row)
    finally:  # in one piece below the progress bars, also after a crash
        _print_rows(rows)
    if is_repository(Path()):
        from losh.commands.cost.table import cost_lines

        print()
        for line in cost_lines():
            print(line, flush=True)


def _machine(missing: list[str]) -> list[tuple[str, str]]:
    return [
        ("losh", f"{__version__}, Python {platform.python_version()}, {platform.platform()}"),
        ("packages", ", ".join(f"{name} {_version(name)}" for name in SHOWN)),
        ("missing", ", ".join(missing)) if missing else ("device", _device()),
        ("memory", f"{memory_size() / 2**30:.0f} GiB, {core_count()} cores"),
    ]


def _print_rows(rows: list[tuple[str, str]]) -> None:
    width = max(len(name) for name, _ in rows)
    for name, value in rows:
        print(f"{name:<{width}}  {value}")


def next_command(here: Path, missing: list[str]) -> str:
    """Return what to type next."""
    # `make` would install a second environment beside one of the user's own.
    is_of_make = (
        Path(sys.prefix, ".installed").exists() or Path(sys.prefix) == here.resolve() / ".venv"
    )
    uses_make = (here / "requirements.lock").is_file() and is_of_make
    if missing:
        install = "make install" if uses_make else f"pip install {' '.join(missing)}"
        return f"{install} (packages are missing)"
    if is_repository(here) and (cure := _for_the_site_cache(here)):
        return cure
    if CONFLICT in (text_at(None, "dvc.lock", here) or ""):
        return "git checkout --theirs dvc.lock, then dvc repro (it holds marks of a merge conflict)"
    if (here / RWLOCK).is_file() and not (here / RWLOCK).stat().st_size:
        return f"rm {RWLOCK} (a kill left it empty, and DVC cannot start)"
    if (here / ".dvc").is_dir() and (commands := _for_a_first_commit(here)):
        return f"{commands} (DVC needs a git repository with a commit; or use `git clone`)"
    if (here / DEFAULT_MODEL).is_file():
        return 'losh predict VIDEO "the red circle" -o overlay.mp4'
    if not is_repository(here):
        return (
            "losh init FOLDER for the workflow, or name a model: losh predict VIDEO "
            '"SENTENCE" -o overlay.mp4 --model FILE'
        )
    if _dataset_names(here) in ([], ["moving_shapes"]):
        run = "make run" if uses_make else "dvc repro"
        return f"{run} (generates the data, trains, evaluates)"
    return "dvc repro (runs params.yaml as it stands; says which files a dataset needs)"


def _for_the_site_cache(here: Path) -> str:
    """Return what lets DVC start where /var/tmp is read-only; "" if it can start."""
    configured = (text_at(None, name, here / ".dvc") or "" for name in ("config", "config.local"))
    if "DVC_SITE_CACHE_DIR" in os.environ or "site_cache_dir" in "".join(configured):
        return ""
    folder = next(one for one in (_SITE_CACHE, *_SITE_CACHE.parents) if one.exists())
    if sys.platform != "linux" or os.access(folder, os.W_OK):
        return ""
    return f"export DVC_SITE_CACHE_DIR=~/.cache/dvc (DVC cannot write into {folder})"


def _for_a_first_commit(here: Path) -> str:
    """Return what a ZIP download has yet to run; "" in a git repository with a commit."""
    commit = "git add -A && git commit -m Start"
    if not any((folder / ".git").exists() for folder in (here, *here.resolve().parents)):
        settings = text_at(None, ".dvc/config", here) or ""
        return "" if "no_scm" in settings else f"git init && {commit}"
    return commit if git(here, "rev-list", "-n1", "--all") == "" else ""


def _device() -> str:
    """Return each GPU with its free memory, or why the CPU would be used."""
    import torch

    if asked_device() in ("cpu", "mps"):
        try:
            return f"{pick_device().type.upper()} (LOSH_DEVICE)"
        except UserError as error:
            return str(error)
    if torch.cuda.is_available():
        return "; ".join(
            kernel_problem(gpu) or _gpu(gpu) for gpu in range(torch.cuda.device_count())
        )
    if problem := driver_problem():
        return f"CPU: {problem}"
    if torch.backends.mps.is_available():
        return "CPU (LOSH_DEVICE=mps uses Apple's GPU)"
    cuda = torch.version.cuda
    built = f"CUDA {cuda}, and finds no GPU" if cuda else "the CPU alone"
    return f"CPU (torch is built for {built})"


def _gpu(gpu: int) -> str:
    import torch

    free, total = (size / 2**30 for size in torch.cuda.mem_get_info(gpu))
    return f"{torch.cuda.get_device_name(gpu)}, {free:.0f} of {total:.0f} GiB free"


def _tagger() -> str:
    from losh.core.runtime.tagger import HUB, find_tagger  # needs packages that may be missing

    try:
        return str(find_tagger() or f"not here yet: {HUB} is fetched when it is first needed")
    except UserError as error:
        return str(error)


def _version(name: str) -> str:
    try:
        return version(name)
    except PackageNotFoundError:  # servers have OpenCV without its windows
        return _version(f"{name}-headless") if name == "opencv-python" else "missing"


def _missing() -> list[str]:
    """Return the packages that we need and that are not installed."""
    try:
        wanted = requires("losh") or []
    except PackageNotFoundError:
        wanted = list(SHOWN)
    names = [NAME.match(text) for text in wanted if "extra ==" not in text]
    return [name[0] for name in names if name and _version(name[0]) == "missing"]


def _dataset_names(here: Path) -> list[str]:
    try:
        from losh.core.configuration import read_yaml  # its packages may be the missing ones

        return list(read_yaml(here / "params.yaml")["datasets"])
    except ImportError, OSError, TypeError, KeyError, UserError:
        return []  # `dvc repro` says what is wrong with the file


def _contents(here: Path) -> list[tuple[str, str]]:
    """Return which datasets and weights are here."""
    if not is_repository(here):
        return [
            ("here", "not a clone of the repository, nor a project (no dvc.yaml and params.yaml)")
        ]
    sources = sorted(path.name for path in (here / "data" / "sources").glob("[!.]*"))
    for name in _dataset_names(here):
        # As datasets.sources.variable_of, whose package needs OpenCV, which may be broken.
        variable = "LOSH_" + re.sub(r"\W", "_", name).upper()
        if place := os.environ.get(variable):
            there = "" if Path(place).exists() else ", which does not exist"
            sources.append(f"{variable} ({place}{there})")
    found = {"data/sources": sources}
    for folder, done in (("raw", "dataset.json"), ("frames", "index.json"), ("flow", "index.json")):
        files = here.glob(f"data/{folder}/*/{done}")
        found[f"data/{folder}"] = sorted(file.parent.name for file in files)
    model = here / DEFAULT_MODEL
    state = f", {model.stat().st_size / 2**20:.0f} MiB" if model.is_file() else " is missing"
    found["model"] = [f"{DEFAULT_MODEL}{state}"]
    found["checkpoints"] = sorted(path.name for path in here.glob("checkpoints/[!.]*"))
    found["scored"] = sorted(path.stem for path in here.glob("metrics/eval/*.json"))
    return [(what, ", ".join(names) or "nothing yet") for what, names in found.items()]
