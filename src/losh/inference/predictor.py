"""Run the model without gradients: from windows and sentences to scores and masks.

Shape letters: E expressions, K annotated frames, N queries, h w cells of the mask logits.
"""

import math
from collections.abc import Iterator, Sequence
from contextlib import closing, nullcontext
from dataclasses import dataclass, replace
from itertools import chain
from pathlib import Path
from typing import Literal

import numpy as np
import torch
from torch import Tensor

from losh.core.media.resizing import InputSize
from losh.core.runtime.compute import Compute
from losh.core.runtime.machine import loader_workers
from losh.data.clips.batches import Batch, load_batches
from losh.data.clips.dataset import ClipDataset, LoadedClip, readable
from losh.data.clips.padding import PaddedClips
from losh.data.clips.samples import Sample, group_samples
from losh.errors import UserError, is_out_of_memory
from losh.inference.cached_features import open_features
from losh.inference.text_cache import TextCache
from losh.networks.finite import extremes, require_finite
from losh.networks.losh.contract import MaskRule
from losh.networks.losh.losh import LoSh
from losh.networks.losh.structures import (
    Clips,
    FrameSizes,
    LayerPred,
    LoShOutput,
    Past,
    VideoFeats,
    copy_to,
)

Rule = Literal["long", "product", "intersection", "mean"]
"""How the probabilities of the two streams become one. `long`: the long stream alone (released
behaviour). Ours: `product`; `intersection`, the smaller one; `mean`."""


@dataclass(frozen=True)
class Prediction:
    """What the last decoder layer predicts for one expression."""

    scores: Tensor
    """[K, N] on the host: the probability that a query is the referred object, streams joined."""
    logits: list[Tensor]
    """One per stream that the rule reads: final mask logits [K, N, h, w], or [K, 1, h, w] of one
    chosen query."""

    @property
    def best(self) -> int:
        """Index of the best query."""
        return best_query(self.scores)


@dataclass(frozen=True)
class Predictor:
    """A network with its settings for inference: input size, precision, rule and threshold."""

    model: LoSh
    texts: TextCache
    input_size: InputSize
    compute: Compute
    rule: Rule = "long"
    threshold: float = 0.5
    """A pixel belongs to the mask above this probability."""
    batch_size: int = 8
    """Samples at once."""
    by_window: bool = True
    """Encode a window once for all its samples (ours). False: each sample is a clip of its own, in
    the given order, as published; then a clip's padding depends on the others in its batch.
    """
    scales: Sequence[tuple[int, int, float | None]] = ()
    """Height and width of the training's frames, each with its scale (`losh.core.media.tiles`).
    Empty where the model file does not say."""
    by_video: bool = False
    """A batch holds one video's samples, and each sentence is encoded alone. Neither padding nor
    rounding then depends on other videos."""

    @property
    def threads(self) -> int:
        """How many decode frames beside a GPU; 0 on a CPU, whose cores the network takes."""
        return 0 if self.compute.device.type == "cpu" else loader_workers(self.compute.device)

    @torch.no_grad()
    def run(
        self,
        clips: Clips,
        long: list[str],
        short: list[str],
        video: VideoFeats | None = None,
        past: Past | None = None,
    ) -> LoShOutput:
        """Run one forward pass in evaluation mode; `video` and `past` as in `LoSh.forward`."""
        self.model.eval()
        with self.compute.running():
            texts = self.texts.inputs(long), self.texts.inputs(short)
            joint = self.rule != "long"
            return self.model(clips, *texts, video, joint=joint, last_only=True, past=past)

    def scores(self, output: LoShOutput) -> Tensor:
        """Return the probability that a query is the referred object, streams joined: [E, K, N]."""
        layers = self._last_layers(output)
        return self._joined([self.model.base.referred_prob(layer) for layer in layers])

    @torch.no_grad()
    def predictions(
        self,
        output: LoShOutput,
        best_only: bool = False,
        chosen: Sequence[int] = (),
        mixed: bool = False,
    ) -> list[Prediction]:
        """Return one prediction for each of the E expressions, from the last decoder layer.

        Args:
            best_only: refine the best query alone, which needs N times less memory and time.
            chosen: refine only this query of each expression.
            mixed: refine in mixed precision, as whole videos need: a refiner may be a network.

        Raises:
            NotFinite: of scores or logits. Every mask of a trained network comes through here.
        """
        scores = self.scores(output)
        device = scores.device
        queries = torch.arange(scores.shape[2], device=device).repeat(len(scores), 1)  # [E, N]
        if chosen:
            queries = copy_to(torch.tensor(chosen)[:, None], device)
        elif best_only:
            queries = scores.mean(1).argmax(1, keepdim=True)
        rows = torch.arange(len(scores), device=device).repeat_interleave(queries.shape[1])
        with self.compute.switches(), self.compute.autocast() if mixed else nullcontext():
            logits = [
                self.model.base.refine(layer, rows, queries.flatten(), output.selected)
                .unflatten(0, queries.shape)  # [E, N or 1, K, h, w]
                .transpose(1, 2)
                .float()
                for layer in self._last_layers(output)
            ]
        # A sigmoid hides an infinite score. The lowest may be -inf, for a query that is ruled out.
        highest = [layer.scores.amax((2, 3)) for layer in self._last_layers(output)]
        fetched = torch.cat([scores.flatten(), *extremes([*highest, *logits])]).cpu()  # one wait
        require_finite([fetched], self.model, self.compute.dtype)
        scores = fetched[: scores.numel()].view(scores.shape)
        return [Prediction(scores[e], [x[e] for x in logits]) for e in range(len(scores))]

    def batches(self, samples: list[Sample]) -> list[list[Sample]]:
        """Return the batches of `windows`, before any is halved for lack of memory."""
        return [[one for clip in batch for one in clip] for batch in self._plan(samples)]

    def _plan(self, samples: list[Sample]) -> list[list[list[Sample]]]:
        """Return the samples by batch and by clip."""
        size = self.batch_size
        groups = group_samples(samples, size) if self.by_window else [[one] for one in samples]
        parts: dict[str, list[list[Sample]]] = {}
        for group in groups:
            parts.setdefault(group[0].video if self.by_video else "", []).append(group)
        return [
            [part[i] for i in batch] for part in parts.values() for batch in _batches(part, size)
        ]

    def windows(
        self,
        samples: list[Sample],
        root: Path,
        best_only: bool,
        skipped: list[str] | None = None,
        share: slice = slice(None),
        halved: list[int] | None = None,
    ) -> Iterator[tuple[Batch, list[Prediction]]]:
        """Predict samples in batches, which follow the samples' order unless `by_window`.

        Where memory runs out, the remaining batches are halved, with a note.

        Args:
            root: the folder data/.
            best_only: refine the masks of the best query alone.
            skipped: collects one line for each sample that cannot be read. None: the first such
                sample is an error.
            share: this process's batches. The batches do not depend on the number of processes.
            halved: collects each smaller batch size after running out of memory.
        """
        device, texts = self.texts.device, self.texts
        cached = open_features(self.model, self.input_size, root, (s.dataset for s in samples))
        plan = self._plan(samples)[share]
        if texts.frozen:
            asked = chain(*chain(*plan)) if self.by_video else samples
            with self.compute.switches():
                texts.add((text for x in asked for text in (x.long, x.short)), self.by_video)
        while plan:
            dataset = ClipDataset(root, [*chain(*plan)], self.input_size, features=cached)
            numbers = iter(range(len(dataset)))
            indices = [[next(numbers) for _ in clips] for clips in plan]
            with closing(load_batches(dataset, indices, device, self.padded)) as loader:
                for ready in loader:
                    items = ready.loaded if isinstance(ready, PaddedClips) else ready
                    loaded = readable(items, "stop" if skipped is None else "skip")
                    try:
                        padded = self.padded(loaded) if loaded and ready is items else ready
                        result = self.predict(padded, best_only) if loaded else None
                    except (RuntimeError, MemoryError) as error:
                        if not is_out_of_memory(error) or sum(map(len, plan[0])) == 1:
                            raise
                        break
                    for clip, item in zip(plan.pop(0), items, strict=True):
                        if skipped is not None and isinstance(item, UserError):
                            skipped += [f"{sample.sample_id}: {item}" for sample in clip]
                    if result:
                        yield result
            if plan:
                torch.cuda.empty_cache()
                plan = self._halved(plan)
                if halved is not None:
                    halved.append(max(sum(map(len, clips)) for clips in plan))

    def padded(self, loaded: list[LoadedClip]) -> PaddedClips:
        """Pad loaded clips to a batch, as the base pipeline pads windows."""
        return PaddedClips.of(loaded, self.model.base.padded(self.model.base.window_format()))

    def predict(self, clips: PaddedClips, best_only: bool) -> tuple[Batch, list[Prediction]]:
        """Copy a batch to the device, and predict its expressions."""
        batch = clips.batch(self.texts.device)
        return batch, self.predictions(self.run(batch.clips, batch.long, batch.short), best_only)

    def _halved(self, plan: list[list[list[Sample]]]) -> list[list[list[Sample]]]:
        """Cut all batches to half the size of the one that ran out of memory; print a note."""
        size = sum(map(len, plan[0]))
        smaller = replace(self, batch_size=math.ceil(size / 2))
        print(
            f"note: memory ran out for {size} samples at once, so the rest is predicted in batches "
            f"of {smaller.batch_size}. If videos differ in size, their padding changes, and so can "
            "the scores",
            flush=True,
        )
        return [part for clips in plan for part in smaller._plan([*chain(*clips)])]

    def masks(
        self, prediction: Prediction, frame: int, sizes: FrameSizes, protocol: str
    ) -> np.ndarray:
        """Return the masks of annotated frame `frame`, bool [N or 1, H, W] at the original size.

        Args:
            protocol: selects the base pipeline's mask rule, such as a2d.
        """
        return self.joint_masks([x[frame] for x in prediction.logits], sizes, protocol)

    def joint_masks(self, logits: Sequence[Tensor], sizes: FrameSizes, protocol: str) -> np.ndarray:
        """Turn the streams' logits [P, h, w] into joint masks: bool [P, H, W]."""
        return self.cut(logits, sizes, protocol).cpu().numpy()

    def cut(self, logits: Sequence[Tensor], sizes: FrameSizes, protocol: str) -> Tensor:
        """Return `joint_masks` on the device."""
        rule, joint = self.joint(logits, sizes, protocol)
        return rule.masks(joint, sizes, self.threshold)

    def joint_probabilities(
        self, logits: Sequence[Tensor], sizes: FrameSizes, protocol: str
    ) -> np.ndarray:
        """Turn the streams' logits [P, h, w] into joint probabilities: float32 [P, H, W]."""
        rule, joint = self.joint(logits, sizes, protocol)
        return rule.at_original(joint, sizes).cpu().numpy()

    def stream_masks(
        self, logits: Sequence[Tensor], sizes: FrameSizes, protocol: str
    ) -> np.ndarray:
        """Return the mask that each stream gives alone, from logits [1, h, w] each: [S, H, W]."""
        return self.joint_masks([torch.cat([*logits])], sizes, protocol)

    def _last_layers(self, output: LoShOutput) -> list[LayerPred]:
        """Return the last decoder layer of each stream that the rule reads, the long one first."""
        if self.rule == "long" or output.short is None:
            return [output.long[-1]]
        return [output.long[-1], output.short[-1]]

    def joint(
        self, logits: Sequence[Tensor], sizes: FrameSizes, protocol: str
    ) -> tuple[MaskRule, Tensor]:
        """Return the base pipeline's mask rule and the joined probabilities, [P, h, w]."""
        rule = self.model.base.mask_rule(protocol)
        return rule, self._joined([rule.probabilities(x, sizes) for x in logits])

    def _joined(self, streams: list[Tensor]) -> Tensor:
        """Join the probabilities of one or two streams by the rule; the shape stays."""
        if len(streams) == 1:
            return streams[0]
        long, short = streams
        if self.rule == "product":
            return long * short
        return torch.minimum(long, short) if self.rule == "intersection" else (long + short) / 2


def best_query(scores: Tensor) -> int:
    """Return the query of the highest mean score over the frames, from [K, N]."""
    return int(scores.mean(0).argmax())


def _batches(groups: list[list[Sample]], size: int) -> list[list[int]]:
    """Pack consecutive groups into batches of at most `size` samples; return their indices.

    The groups of a batch have the same numbers of frames and of annotated frames.
    """
    batches: list[list[int]] = []
    count, shape = 0, (0, 0)
    for i, group in enumerate(groups):
        lengths = (len(group[0].window), len(group[0].annotated))
        if not batches or count + len(group) > size or shape != lengths:
            batches.append([])
            count, shape = 0, lengths
        batches[-1].append(i)
        count += len(group)
    return batches
