"""The training of bases that read frames: samples, model, clips, validation, model file."""

import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import torch

from losh.bases.task import HeldOut, TrainingTask
from losh.core.media.overlap import Overlap
from losh.core.media.stores import FrameStore
from losh.core.params import Params
from losh.core.runtime.distributed import Processes, stall_limit
from losh.core.runtime.notes import follows_check
from losh.data.clips.augmentation import AugmentedClips
from losh.data.clips.batches import Batch, make_batch, micro_batches
from losh.data.clips.dataset import ClipDataset, LoadedClip, readable
from losh.data.clips.padding import PaddedClips, PaddedStep
from losh.data.clips.samples import Sample, group_samples, protocol_of, read_expressions
from losh.data.validation import valid_videos
from losh.errors import NotFinite, some_of
from losh.inference.cached_features import open_features
from losh.inference.predictor import Predictor
from losh.networks.batch_norm import shared_norms
from losh.networks.kernels import triton_runs
from losh.networks.losh.checkpoint import save_model
from losh.networks.losh.header import learnt_by, learnt_entry
from losh.networks.losh.losh import LoSh
from losh.networks.losh.structures import size_of
from losh.train.building import (
    clips_maker,
    initial_network,
    input_size,
    is_early,
    model_config,
    read_samples,
)
from losh.train.criterion import Counts, Criterion, learns_absence
from losh.train.cuda_graphs import GraphedNetwork
from losh.train.inputs import footage_of, read_sentences, text_cache
from losh.train.own_base import try_saved_model
from losh.train.short_texts import FEW, few_short_texts, shortened_share
from losh.train.start_weights import start_file
from losh.train.step import TrainingBatch, TrainingStep

NAMED = 10
"""Held-out videos of a dataset that are printed; train.json has all of them."""


class ClipTraining(TrainingTask):
    """See TrainingTask. An item is a window of frames with its expressions."""

    model: LoSh
    step: TrainingStep
    micro_batch: int | None = None
    """The most clips of a micro-batch; None: see `micro_batches`."""

    def __init__(self, params: Params, root: Path) -> None:
        self.params, self.root, options = params, root, params.train
        self.size = input_size(options)
        self.make_clips = clips_maker(options)
        samples = read_samples(params, root)
        self.samples, self.trained, self.held_out = samples.every, samples.trained, samples.held_out
        self.held_out_videos = _by_split({(s.dataset, s.video) for s in self.held_out}, root)
        self.summary = f"{len(self.trained)} samples, {len(self.held_out)} held out for validation"
        notes = [f"{n} expressions left out: {why}" for why, n in sorted(samples.left_out.items())]
        notes += _validation_notes(self.held_out_videos, params, root)
        self.model, of_weights = initial_network(params)
        of_weights = [x for x in of_weights if not (is_early(x) and follows_check())]
        self.notes = [*(f"train: {note}" for note in notes), *of_weights]
        self.config = model_config(params, len(self.trained[0].window))
        self._learnt_before = learnt_by(start_file(params))
        self.texts, base = text_cache(self.model, params, root), self.model.base
        self.input_format = base.padded(base.input_format(training=True))
        absence = learns_absence(params)
        self.criterion = Criterion(base, options.losses, options.consistency, absence)
        self.step = TrainingStep(self.model, self.criterion)

    @property
    def predictor(self) -> Predictor:
        """The model as validation runs it."""
        return Predictor(self.model, self.texts, self.size, self.compute)

    def prepare_items(self, work: Path, processes: Processes) -> AugmentedClips:
        params, options, root, model = self.params, self.params.train, self.root, self.model
        self.criterion.objective.budget = self.compute.budget
        groups = group_samples(self.trained, options.expressions_per_window)
        self.sources = [group[0].dataset for group in groups]
        if options.batch_size > len(groups):
            self.notes.append(
                f"train.batch_size is {options.batch_size}, but there are only {len(groups)} "
                f"training windows: a step takes all {len(groups)}"
            )
        if params.model.short_stream or options.augmentation.short_text:
            skips = options.losses.ambiguous_short == "skip"
            self.shortened_share = shortened_share(self.trained, skips, root)
            if self.shortened_share < FEW:
                self.notes.append(f"note: {few_short_texts(self.shortened_share)}")
        if processes.is_main and self.notes:
            print("\n".join(self.notes))
        cached = open_features(model, self.size, root, options.datasets)
        samples = self.samples + self.held_out
        self.texts = read_sentences(model, params, samples, root, work, processes)
        if params.model.has_own_base:
            (clip,) = readable([ClipDataset(root, groups[:1], self.size, features=cached)[0]])
            for note in try_saved_model(
                model.to(processes.device), params, self.config, clip, root, work
            ):
                if processes.is_main:
                    print(note)
        has_flow = options.losses.consistency > 0
        return self.make_clips(
            root, groups, self.size, options.flip, options.augmentation, has_flow, cached
        )

    def collate(self, loaded: list[LoadedClip]) -> PaddedStep:
        parts = micro_batches(loaded, self.micro_batch)
        return PaddedStep([PaddedClips.of(part, self.input_format) for part in parts])

    def accelerate(self, processes: Processes) -> None:
        options, model = self.params.train, self.model
        if self.compute.device.type != "cuda":
            return
        is_shared = processes.world > 1 and shared_norms(model)
        notes = []
        if options.compile and triton_runs():
            model.compile_blocks()
            self.criterion.objective.compile()
        elif options.compile:
            notes.append("train.compile has no effect without Triton")
        if options.cuda_graphs and not (model.is_checkpointed or is_shared):
            self.step.graphed = GraphedNetwork(model)
        elif options.cuda_graphs:
            why = "batch norms that the GPUs share" if is_shared else "activation checkpointing"
            notes.append(f"train.cuda_graphs has no effect with {why}")
        for note in notes if processes.is_main else ():
            print(f"note: {note}")

    def parts(self, loaded: list[LoadedClip] | PaddedStep, device: torch.device) -> list[Batch]:
        if isinstance(loaded, PaddedStep):
            return [part.batch(device) for part in loaded.parts]
        parts = micro_batches(loaded, self.micro_batch)
        return [make_batch(part, device, self.input_format) for part in parts]

    def count(self, part: Batch) -> Counts:
        return self.criterion.count(part.targets, part.flow)

    def arguments(self, part: Batch) -> tuple[TrainingBatch]:
        return (TrainingBatch.of(part, self.texts),)

    def describe(self, loaded: Iterable[LoadedClip]) -> str:
        return "clips: " + ", ".join(one.sample_id for clip in loaded for one in clip.samples)

    def validate(self, processes: Processes) -> dict[str, float]:
        try:
            return self.without_overflow(lambda x: validate(x, self.held_out, self.root, processes))
        except NotFinite as error:  # raising would lose the steps since the last checkpoint
            if processes.is_main:
                print(f"warning: this epoch has no validation scores: {error.what}", flush=True)
            return {}

    def without_overflow[Result](self, run: Callable[[Predictor], Result]) -> Result:
        """Run a validation, and again in float32 if half precision is not finite."""
        try:
            return run(predictor := self.predictor)
        except NotFinite as error:
            if self.compute.dtype == torch.float32:
                raise
            print(f"warning: the validation is repeated in fp32: {error.what}", flush=True)
        return run(replace(predictor, compute=replace(self.compute, dtype=torch.float32)))

    def save(self, path: Path) -> None:
        save_model(path, self.model, self.header())

    def header(self) -> dict[str, Any]:
        """Return the model file's configuration, with the videos that it has learnt from."""
        return self.config | learnt_entry(self._learnt_before | footage_of(self.trained, self.root))


def validate(
    predictor: Predictor, samples: list[Sample], root: Path, processes: Processes
) -> dict[str, float]:
    """Return mean and overall IoU and the precisions of the best query on held-out samples.

    A sample counts once per annotated frame that shows its instance. In a user's folder the other
    frames count too: an empty mask has an IoU of 1 there, and any other 0.

    Raises:
        NotFinite: in all processes, if in one.
    """
    began, share = time.monotonic(), slice(processes.rank, None, processes.world)
    found: Overlap | NotFinite
    try:
        found = _overlap(predictor, samples, root, share)
    except NotFinite as error:
        found = error
    total = Overlap()
    # The shares are equal, so the others get as long again as this one took, if it got through.
    limit = stall_limit() + time.monotonic() - began
    if isinstance(found, NotFinite):
        limit *= len(samples)
    with processes.stalled_after(limit, "the validation"):
        parts = processes.gather(found)
    for part in parts:
        if isinstance(part, NotFinite):
            raise part
        total.merge(part)
    return total.scores()


def _overlap(predictor: Predictor, samples: list[Sample], root: Path, share: slice) -> Overlap:
    stores = {name: FrameStore(root / "frames" / name) for name in {s.dataset for s in samples}}
    overlap = Overlap()
    for batch, predictions in predictor.windows(samples, root, best_only=True, share=share):
        for (clip, sample), prediction in zip(batch.samples(), predictions, strict=True):
            store = stores[sample.dataset]
            protocol = protocol_of(store.index, store.videos[sample.video]["split"])
            # The names order a sum, so a folder's must not hold the set, which users rename.
            own = f"{sample.video}/{sample.window}/{sample.expression_id}"
            name = own if sample.may_be_absent else sample.sample_id
            for k, position in enumerate(sample.annotated):
                annotation = store.annotation(sample.video, sample.window[position])
                truth = annotation.mask(sample.instance)
                if not (sample.may_be_absent or truth.any()):
                    continue
                sizes = batch.sizes(clip, size_of(truth.shape))
                mask = predictor.masks(prediction, k, sizes, protocol)[0]
                overlap.add(f"{sample.dataset}/{name}/{k}", mask, truth)
    return overlap


def _by_split(videos: set[tuple[str, str]], root: Path) -> HeldOut:
    stores = {name: FrameStore(root / "frames" / name) for name in {name for name, _ in videos}}
    named: HeldOut = {}
    for name, video in sorted(videos):
        split = stores[name].videos[video]["split"]
        named.setdefault(name, {}).setdefault(split, []).append(video)
    return named


def _validation_notes(held_out: HeldOut, params: Params, root: Path) -> Iterator[str]:
    """Say which videos choose the epoch, and why none does where a user would expect it."""
    asked = params.train.validation_fraction > 0
    use = "the epoch is chosen"
    if 1 < params.train.epochs <= params.train.validation_every:
        use = "the last epoch is kept, and is the only one validated"
    for name in params.train.datasets:
        for split, videos in held_out.get(name, {}).items():
            what = "videos held out of train" if split == "train" else f"the split {split}"
            rest = " (see metrics/train.json)" if len(videos) > NAMED else ""
            yield f"{use} on {what} of {name}: {some_of(videos, NAMED)}{rest}"
        table = root / "short_text" / f"{name}.csv"
        if not asked and valid_videos(name, read_expressions(table), params):
            yield (
                f"the split valid of {name} does not choose the epoch, and the last one is kept. "
                "To use it, set train.validation_fraction above 0"
            )
    if asked and not held_out:
        yield "no video with masks can be held out for validation, so the last epoch is kept"
