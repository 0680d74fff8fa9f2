"""The training of `train.fallback`: a head on own clips, compared with the untrained model."""

from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import torch

from losh.core.media.stores import FrameStore
from losh.core.params import Params
from losh.core.runtime.distributed import Processes
from losh.data.clips.batches import Batch
from losh.data.clips.dataset import LoadedClip
from losh.data.clips.padding import PaddedStep
from losh.data.clips.scale import scale_note, video_scales
from losh.networks.losh.checkpoint import save_model
from losh.networks.losh.header import FALLBACK, SCALES
from losh.train.clip_training import ClipTraining
from losh.video_tool.trained_head.subjects import Baseline
from losh.video_tool.trained_head.tiled import TiledClips, is_crowded
from losh.video_tool.trained_head.validation import Validation


class OwnClipsTraining(ClipTraining):
    """See ClipTraining. Its targets are whole subjects, and large frames are cut into tiles."""

    def __init__(self, params: Params, root: Path) -> None:
        super().__init__(params, root)
        self.comparison = Validation(params, root)
        self.samples = self.trained = self.comparison.targets.samples()
        self._result: tuple[dict[str, Any], dict[str, float]] | None = None
        scales, frame_scales = {}, set()
        for name in params.train.datasets:
            store = FrameStore(root / "frames" / name)
            scales[name] = video_scales(store, self.size, params.train.scale)
            if note := scale_note(store, self.size, scales[name]):
                self.notes.append(f"train: {note}")
            for video in {one.video for one in self.trained if one.dataset == name}:
                row = store.videos[video]
                frame_scales.add((row["height"], row["width"], scales[name].get(video)))
        # Of two datasets with frames of one size, the finer one leads.
        self.config[SCALES] = sorted(frame_scales, key=lambda one: (*one[:2], -(one[2] or 0)))
        is_tiled = any(scale for *_, scale in frame_scales)  # not by a test video
        if is_tiled or any(map(is_crowded, self.comparison.stores.values())):
            ambiguous = params.train.losses.ambiguous_short
            self.make_clips = partial(TiledClips, scales=scales, ambiguous_short=ambiguous)

    def parts(self, loaded: list[LoadedClip] | PaddedStep, device: torch.device) -> list[Batch]:
        self._result = None  # a step changes the weights
        return super().parts(loaded, device)

    def validate(self, processes: Processes) -> dict[str, float]:
        return processes.gather(self._compared()[1] if processes.is_main else {})[0]

    def save(self, path: Path) -> None:
        save_model(path, self.model, self.header() | {FALLBACK: self._compared()[0]})

    def _compared(self) -> tuple[dict[str, Any], dict[str, float]]:
        if self._result is None:
            self._result = self.without_overflow(
                lambda one: self.comparison.run(replace(one, scales=self.config[SCALES]))
            )
        return self._result


def read_subjects(root: Path, name: str) -> dict[str, str]:
    """Return the subject of each of a dataset's sentences."""
    return Baseline.read(root, name).subjects
