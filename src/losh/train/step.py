"""One forward pass of a training: the batch that it takes, the network and the criterion."""

from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple

import torch
from torch import Tensor, nn

from losh.data.clips.batches import Batch
from losh.inference.text_cache import TextCache
from losh.networks.losh.losh import Text
from losh.networks.losh.structures import ClipFlow, Clips, LoShOutput, Targets
from losh.train.criterion import Counts, Criterion


class TrainingBatch(NamedTuple):
    """B clips with E expressions. `losh.networks.losh.structures` has the shapes."""

    clips: Clips
    long: Text
    """The sentences, as tokens or as a frozen text encoder's features."""
    short: Text | None
    """None only of clips for scoring, see `ClipSource.collate`."""
    targets: list[Targets]
    """One per expression."""
    flow: ClipFlow | None
    """None if the consistency loss is off."""

    @classmethod
    def of(cls, padded: Batch, texts: TextCache) -> "TrainingBatch":
        """Turn the sentences of padded clips into the network's input."""
        long, short = texts.inputs(padded.long), texts.inputs(padded.short)
        return cls(padded.clips, long, short, padded.targets, padded.flow)

    def to(self, device: torch.device | str | int, non_blocking: bool = True) -> "TrainingBatch":
        """Copy to a device, as `Tensors.to`. What the criterion counts stays on the CPU."""
        return TrainingBatch(
            self.clips.to(device),
            self.long.to(device),
            None if self.short is None else self.short.to(device),
            [replace(one.to(device), visible=one.visible) for one in self.targets],
            replace(self.flow.to(device), valid=self.flow.valid) if self.flow else None,
        )


class TrainingStep(nn.Module):
    """LoSh and its criterion: what DistributedDataParallel wraps.

    Matching and refining lie inside, because a pipeline may refine the matched queries by weights
    of its own (SgMg), and those must take part in the wrapped forward pass.
    """

    def __init__(self, model: nn.Module, criterion: Criterion) -> None:
        super().__init__()
        self.model = model
        self.criterion = criterion
        self.graphed: Callable[..., LoShOutput] | None = None

    def forward(self, batch: TrainingBatch, counts: Counts | None = None) -> dict[str, Tensor]:
        """Return the losses of a (micro-)batch, see `Criterion`; `counts` are the whole step's."""
        clips, long, short, targets, flow = batch
        output = (self.graphed or self.model)(clips, long, short)
        return self.criterion(output, targets, flow, counts)
