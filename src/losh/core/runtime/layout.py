"""Where the workflow's files are: around src/ in a clone, inside the package in a wheel."""

import os
from pathlib import Path

PACKAGE = Path(__file__).parents[2]
SHIPPED = PACKAGE / "workflow"
"""A wheel's copy of dvc.yaml, stages/, recipes/ and examples/; pyproject.toml puts it there."""
ROOT = SHIPPED if SHIPPED.is_dir() else PACKAGE.parents[1]
"""The folder with the dvc.yaml that belongs to this code."""
DEFAULT_MODEL = Path("data/model/model.safetensors")
"""`make run` makes it; the repository holds no trained model."""
SOURCE = "src/losh"
"""What dvc.yaml calls the package."""
SCRATCH = Path("scratch")
DATA_METRICS = Path("metrics/data")
"""Holds a folder for each dataset, with the metrics of compute_flow and parse_text."""
PARAMS = Path("params.yaml")


def user_cache() -> Path:
    """Return the folder for what is kept outside of any project."""
    return Path(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "losh")


def code_path(root: Path, name: str) -> Path:
    """Return the file or folder that the dvc.yaml in `root` means by a dep."""
    if root == SHIPPED and Path(name).is_relative_to(SOURCE):
        return PACKAGE / Path(name).relative_to(SOURCE)
    return root / name


def is_repository(folder: Path) -> bool:
    """Whether a folder is the root of a clone, or a project of `losh init`."""
    return (folder / "dvc.yaml").is_file() and (folder / "params.yaml").is_file()
