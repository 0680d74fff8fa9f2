"""The base pipelines that LoSh wraps, one folder each, found by their folder's name.

They import `data` and the folders below that. `objects` only names the video tool's chooser.

A pipeline's folder has `parameters.py` (class `Parameters`: its section of params.yaml),
`network.py` (class `Pipeline`) and any other modules that it needs.
A base that reads no frames has `task.py` (class `Training`), and needs no `Pipeline`.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

from losh.core.configuration import base_names

if TYPE_CHECKING:
    from pathlib import Path

    from losh.bases.task import TrainingTask
    from losh.core.params import Params
    from losh.networks.losh.contract import RVOSPipeline

names = base_names


def pipeline_class(name: str) -> type[RVOSPipeline]:
    """Return the class of a pipeline."""
    return import_module(f"{__name__}.{name}.network").Pipeline


def training_class(name: str) -> type[TrainingTask]:
    """Return the training of a base that reads no frames."""
    return import_module(f"{__name__}.{name}.task").Training


def own_training(params: Params, root: Path) -> TrainingTask:
    """Make the training of `model.base`, which reads no frames."""
    return training_class(params.model.base)(params, root)
