"""What the trainer needs to know of a model's data and losses.

Bases that read frames share one, `losh.train.clip_training`. A base that reads something else
brings its own, as the class `Training` of its module `task.py`.
"""

from abc import ABC, abstractmethod
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

import torch
from torch import nn
from torch.utils.data import Dataset

from losh.core.params import Params
from losh.core.runtime.compute import Compute
from losh.core.runtime.distributed import Processes
from losh.core.runtime.plugin import plugin
from losh.networks.losh.streams import TwoStreams

HeldOut = dict[str, dict[str, list[str]]]
"""Dataset -> split -> the videos that validation uses."""


class TrainingTask(Dataset, ABC):
    """All that a training needs besides the optimiser: model, items, losses and validation.

    Item `request.index` depends on `request.seed` alone (`ClipRequest`), so that a resume is exact.
    """

    model: TwoStreams
    step: nn.Module
    """The model with its criterion. Takes `arguments` and the step's counts; returns the losses by
    name, and their weighted sum as `total`."""
    sources: list[str]
    """The dataset of each item of an epoch."""
    held_out: list[Any]
    """Items for validation."""
    summary: str
    """One line about the items."""
    compute: Compute = Compute()
    """Set by the training, before `prepare_items`."""
    held_out_videos: HeldOut | None = None
    """For metrics/train.json."""
    shortened_share: float | None = None
    """Likewise: the share of samples that short texts change, if the training reads short texts."""

    @abstractmethod
    def __init__(self, params: Params, root: Path) -> None:
        """Build the model and read the items; `root` is the folder data/."""

    def prepare_items(self, work: Path, processes: Processes) -> Dataset:
        """Do what needs the device or the other processes; return the dataset of the items.

        Args:
            work: the training's folder in scratch/.
        """
        return self

    def collate(self, loaded: list[Any]) -> Any:
        """Prepare a step's items in a loader's worker; `parts` gets this, or else the items."""
        return loaded

    def accelerate(self, processes: Processes) -> None:
        """Apply `train.compile` and `train.cuda_graphs`, once the micro-batch is chosen."""

    @abstractmethod
    def parts(self, loaded: list[Any], device: torch.device) -> list[Any]:
        """Divide one process's items of a step into batches, whose gradients add up."""

    @abstractmethod
    def count(self, part: Any) -> dict[str, float]:
        """Count what a batch's losses are divided by; counts of batches and devices add up."""

    @abstractmethod
    def arguments(self, part: Any) -> tuple[Any, ...]:
        """Return what `step` takes before the counts."""

    @abstractmethod
    def describe(self, loaded: list[Any]) -> str:
        """Name the items, for the error about a loss that is not finite."""

    @abstractmethod
    def validate(self, processes: Processes) -> dict[str, float]:
        """Score held-out items; `mean_iou` chooses the best epoch."""

    @abstractmethod
    def save(self, path: Path) -> None:
        """Write the model file."""


def own_training(params: Params, root: Path) -> TrainingTask:
    """Make the training of `model.base`, which reads no frames."""
    base = params.model.base
    place = plugin().trainings.get(base, f"losh.bases.{base}.task:Training")
    return resolve_name(place)(params, root)
