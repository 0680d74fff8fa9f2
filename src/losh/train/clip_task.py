"""The task of bases that read frames: padded clips, their sentences, LoSh's criterion."""

import torch

from losh.bases.task import Task
from losh.core.params import TrainParams
from losh.data.clips.batches import Batch, make_batch, micro_batches
from losh.data.clips.dataset import LoadedClip
from losh.inference.text_cache import TextCache
from losh.networks.losh.losh import LoSh
from losh.train.criterion import Counts, Criterion
from losh.train.step import TrainingBatch, TrainingStep


class ClipTask(Task):
    """Pads loaded clips into micro-batches; `step` runs the model and the criterion on one."""

    micro_batch: int | None = None
    """The most clips of a micro-batch; None: see `micro_batches`."""

    def __init__(self, model: LoSh, texts: TextCache, params: TrainParams) -> None:
        self.model, self.texts = model, texts
        self.input_format = model.base.padded(model.base.input_format(training=True))
        self.criterion = Criterion(model.base, params.losses, params.consistency)
        self.step = TrainingStep(model, self.criterion)

    def parts(self, loaded: list[LoadedClip], device: torch.device) -> list[Batch]:
        parts = micro_batches(loaded, self.micro_batch)
        return [make_batch(part, device, self.input_format) for part in parts]

    def count(self, part: Batch) -> Counts:
        return self.criterion.count(part.targets, part.flow)

    def arguments(self, part: Batch) -> TrainingBatch:
        return TrainingBatch.of(part, self.texts)

    def describe(self, loaded: list[LoadedClip]) -> str:
        return "clips: " + ", ".join(one.sample_id for clip in loaded for one in clip.samples)
