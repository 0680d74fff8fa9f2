"""The base pipelines that LoSh wraps, one folder each, found by their folder's name.

`objects` is the chooser. They import `data` and the folders below that.

A pipeline's folder has `parameters.py` (class `Parameters`: its section of params.yaml),
`network.py` (class `Pipeline`) and any other modules that it needs. No code outside names one.
A base that reads no frames has `task.py` (class `Training`), and needs no `Pipeline`.
"""

from __future__ import annotations

import pkgutil
from importlib import import_module
from importlib.util import find_spec
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from losh.bases.task import OwnTraining
    from losh.core.params import PipelineParams
    from losh.networks.losh.contract import RVOSPipeline


def names() -> list[str]:
    """Return the names that `model.base` takes."""
    folders = (module.name for module in pkgutil.iter_modules(__path__) if module.ispkg)
    return sorted(name for name in folders if find_spec(f"{__name__}.{name}.parameters"))


def parameters_class(name: str) -> type[PipelineParams]:
    """Return the class of a pipeline's section of params.yaml; imports no network."""
    return import_module(f"{__name__}.{name}.parameters").Parameters


def pipeline_class(name: str) -> type[RVOSPipeline]:
    """Return the class of a pipeline."""
    return import_module(f"{__name__}.{name}.network").Pipeline


def training_class(name: str) -> type[OwnTraining]:
    """Return the training of a base that reads no frames."""
    return import_module(f"{__name__}.{name}.task").Training
