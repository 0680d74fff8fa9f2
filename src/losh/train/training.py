"""Stage train: from data/train_data.json and params.yaml to data/model and metrics/train."""

import gc
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from dataclasses import asdict
from functools import cache, partial
from pathlib import Path
from typing import Any

import torch

from losh.bases import training_class
from losh.core.media.resizing import InputSize
from losh.core.media.stores import FrameStore
from losh.core.params import Params, TrainParams
from losh.core.runtime.distributed import Processes, Restart, require_shared_folder, start, stop
from losh.core.runtime.files import link, resolve_in_repo, write_json
from losh.core.runtime.machine import whole_number
from losh.core.runtime.precision import tf32_products
from losh.core.runtime.progress import Progress
from losh.core.runtime.stage import SCRATCH, keep_newest, locked, prune, stage_digest
from losh.data.clips.augmentation import AugmentedClips
from losh.data.clips.batches import GlobalBatches
from losh.data.clips.samples import (
    Sample,
    group_samples,
    read_expressions,
    without_copies,
)
from losh.data.clips.scale import scale_note, video_scales
from losh.data.clips.tiled import TiledClips, is_crowded
from losh.data.identity import name_training_data
from losh.data.validation import VALID, valid_videos
from losh.errors import UserError, memory_advice
from losh.masking.inference.cached import open_features
from losh.masking.inference.overlap import Overlap
from losh.masking.inference.predictor import Predictor
from losh.networks.losh.checkpoint import build_model, save_model
from losh.networks.losh.header import FALLBACK, FINE_TUNED, SCALES
from losh.networks.losh.structures import FrameSizes, size_of
from losh.train.curves import draw_curves, write_curves
from losh.train.inputs import (
    embedded_misfit,
    load_train_samples,
    load_validation,
    read_sentences,
    start_file,
    start_from,
    take_model,
    training_fingerprint,
    training_inputs,
    without_held_out,
)
from losh.train.stopped import LAST, STATE, note_start
from losh.train.trainer import Trainer, warmup_steps

KEPT = 4
"""Folders of finished trainings that stay in scratch/train: those that changed last."""
NAMED = 10
"""Held-out videos of a dataset that are printed; train.json has all of them."""
_LESS_MEMORY = (
    "End other programs on the GPU, or set LOSH_CLIPS_PER_DEVICE=1 and train.checkpoint_blocks: "
    "true, which keep the training as it is. The same command resumes",
    "Lower LOSH_WORKERS or LOSH_PROCESSES, or set LOSH_CLIPS_PER_DEVICE=1 and "
    "train.checkpoint_blocks: true, which keep the training as it is. The same command resumes",
)
"""Advice for a GPU and for the host, where memory runs out outside of a step."""
HeldOut = dict[str, dict[str, list[str]]]
"""Dataset -> split -> the videos that validation uses."""


def train(
    params: Params,
    out: Path,
    metrics: Path,
    root: Path = Path("data"),
    scratch: Path = SCRATCH,
) -> dict[str, Any]:
    """Train, or resume a stopped training; return the summary that train.json holds.

    A finished training of the same inputs is reused, unless LOSH_REUSE is 0.

    Args:
        params: all parameters.
        out: folder of the best and the last checkpoint.
        metrics: folder of train.json, the curves by epoch in train/, and by step in live/.
        root: the folder data/.
        scratch: folder of the states of trainings that are not finished.

    Raises:
        SystemExit: 128 + the signal's number, where a signal stopped it; the state is saved.
    """
    if params.train.epochs == 0:
        is_main = os.environ.get("RANK", "0") == "0"
        return take_model(params, out, metrics) if is_main else {}
    code = stage_digest("train", **params.by_section())
    # An experiment's copy of the repository does not outlive it: the state stays in the original.
    work = resolve_in_repo(scratch / "train") / training_fingerprint(params, root, code)
    reuse = whole_number("LOSH_REUSE", least=0) != 0
    processes = start()
    try:
        require_shared_folder(work, processes)
        if processes.is_main:
            os.utime(work)  # a finished training that is used again counts as new
            keep_newest([path.parent for path in work.parent.glob(f"*/{LAST}")], KEPT)
        # Another experiment may be at the same training: then its result is taken.
        with locked(work, wait=True) if processes.is_main else nullcontext():
            if processes.is_main and not reuse and (work / LAST).exists():
                prune(work, keep={LAST})
                (work / LAST).unlink()  # last: after a kill the old state must not be resumed
            if processes.is_main:
                note_start(work, training_inputs(params, root, code))
            processes.wait()
            with tf32_products(params.train.tf32), memory_advice(*_LESS_MEMORY):
                trainer, held_out = _train_to_the_end(
                    params, root, work, metrics / "live", processes
                )
            if not processes.is_main:
                return {}
            summary = _write_outputs(trainer, held_out, root, work, out, metrics)
            if misfit := embedded_misfit(params):
                summary["dropped_start"] = misfit
            write_json(metrics / "train.json", summary)
    finally:
        stop()
    return summary


def _train_to_the_end(
    params: Params, root: Path, work: Path, live: Path, processes: Processes
) -> tuple[Trainer, HeldOut]:
    """Train, and resume if memory runs out; the best and the last weights are then in `work`."""
    run = _train if params.pipeline.reads_frames else _train_own
    while True:
        try:
            return run(params, root, work, live, processes)
        except Restart:
            if processes.world > 1:
                raise
        gc.collect()  # the first model must leave the device, and checkpointed blocks are cycles


def _train(
    params: Params, root: Path, work: Path, live: Path, processes: Processes
) -> tuple[Trainer, HeldOut]:
    options = params.train
    samples, left_out = load_train_samples(options.datasets, root, dense=params.pipeline.is_dense)
    validation = [without_copies(s) for s in load_validation(params, samples, root)]
    held_out = {(s.dataset, s.video) for s in validation}
    named = _by_split(held_out, root)
    drawn = samples
    if options.augmentation.clips == "sparse" and not params.pipeline.is_dense:
        drawn, left_out = load_train_samples(options.datasets, root, sparse=True)
    training = without_held_out(drawn, held_out)
    asked, study = training, None
    if params.fallback_model:
        from losh.masking.trained_head.validation import Validation  # imports the chooser

        study = Validation(params, root)
        samples = asked = study.targets.samples()
    groups = group_samples(asked, options.expressions_per_window)
    if processes.is_main:
        print(
            f"train: {len(training)} samples, {len(validation)} held out for validation, "
            f"{processes.world} process(es) on {processes.device.type}"
            + "".join(f"; {n} expressions left out: {why}" for why, n in sorted(left_out.items()))
        )
        for note in _validation_notes(named, params, root):
            print(f"train: {note}")
        if options.batch_size > len(groups):
            print(
                f"train.batch_size is {options.batch_size}, but there are only {len(groups)} "
                f"training windows: a step takes all {len(groups)}"
            )
    torch.manual_seed(options.seed)
    model = build_model(params.model, params.pipeline)
    notes = start_from(model, params)
    if notes and processes.is_main:
        print("\n".join(notes))
    if options.checkpoint_blocks:
        model.checkpoint_blocks()
    model.base.backbone.freeze_stages(options.backbone_frozen_stages)
    size = InputSize(options.short_side, options.long_side, options.resize_filter)
    cached = open_features(model, size, root, options.datasets)
    texts = read_sentences(model, params, samples + validation, root, work, processes)
    has_flow = options.losses.consistency > 0
    scales = _scales(params, size, root, processes) if study else {}
    is_tiled = study and (any(scales.values()) or any(map(is_crowded, study.stores.values())))
    clips = partial(TiledClips, scales=scales) if is_tiled else AugmentedClips
    dataset = clips(root, groups, size, options.flip, options.augmentation, has_flow, cached)
    frame_scales = _frame_scales(dataset, scales) if study else []
    batches = _batches([group[0].dataset for group in groups], options, processes)
    trainer = Trainer(model, texts, dataset, batches, options, processes, work / STATE, live=live)
    config = {
        "model": params.model.model_dump(),
        "pipeline": params.pipeline.model_dump(),
        "window": len(training[0].window),
        "datasets": {name: params.datasets[name].kind for name in options.datasets},
        **asdict(size),
        **({FINE_TUNED: True} if start_file(params) else {}),
        **({SCALES: frame_scales} if study else {}),
    }
    predictor = Predictor(model, texts, size, trainer.dtype, scales=frame_scales)

    @cache
    def judged(epoch: int) -> tuple[dict[str, Any], dict[str, float]]:
        assert study is not None
        return study.run(predictor)

    def scored() -> dict[str, float]:
        if study is None:
            return validate(predictor, validation, root, processes)
        return processes.gather(judged(trainer.progress.epoch)[1] if processes.is_main else {})[0]

    def save(path: Path) -> None:
        more = {FALLBACK: judged(trainer.progress.epoch)[0]} if study else {}
        save_model(path, model, config | more)

    with trainer.stop.noted():
        _run_epochs(trainer, work, scored if validation else None, save)
    return trainer, named


def _scales(
    params: Params, size: InputSize, root: Path, processes: Processes
) -> dict[str, dict[str, float]]:
    """Return each dataset's `video_scales`, and say what the user should know of them."""
    scales = {}
    for name in params.train.datasets:
        store = FrameStore(root / "frames" / name)
        scales[name] = video_scales(store, size, params.train.scale)
        if processes.is_main and (note := scale_note(store, size, scales[name])):
            print(f"train: {note}")
    return scales


def _frame_scales(
    dataset: AugmentedClips, scales: dict[str, dict[str, float]]
) -> list[tuple[int, int, float | None]]:
    """Return `Predictor.scales`. Of two datasets with frames of one size, the finer one leads."""
    found = set()
    for name, video in {(group[0].dataset, group[0].video) for group in dataset.groups}:
        row = dataset.frames[name].videos[video]
        found.add((row["height"], row["width"], scales[name].get(video)))
    return sorted(found, key=lambda one: (*one[:2], -(one[2] or 0)))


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
    for name in params.train.datasets:
        for split, videos in held_out.get(name, {}).items():
            what = "videos held out of train" if split == "train" else f"the split {split}"
            more = len(videos) - NAMED
            rest = f" and {more} more (see metrics/train.json)" if more > 0 else ""
            yield f"the epoch is chosen on {what} of {name}: {', '.join(videos[:NAMED])}{rest}"
        table = root / "short_text" / f"{name}.csv"
        if not asked and valid_videos(name, read_expressions(table), params):
            yield (
                f"the split valid of {name} does not choose the epoch, and the last one is kept. "
                "To use it, set train.validation_fraction above 0"
            )
    if asked and not held_out:
        yield "no video with masks can be held out for validation, so the last epoch is kept"


def _train_own(
    params: Params, root: Path, work: Path, live: Path, processes: Processes
) -> tuple[Trainer, HeldOut]:
    """As `_train`, for a base that brings its own items."""
    options = params.train
    torch.manual_seed(options.seed)
    own = training_class(params.model.base)(params, root)
    if processes.is_main:
        print(f"train: {own.summary}, {processes.world} process(es) on {processes.device.type}")
    batches = _batches(own.sources, options, processes)
    trainer = Trainer(own.model, None, own, batches, options, processes, work / STATE, own, live)
    scored = partial(own.validate, processes) if own.held_out else None
    with trainer.stop.noted():
        _run_epochs(trainer, work, scored, own.save)
    return trainer, {}


def _batches(sources: list[str], options: TrainParams, processes: Processes) -> GlobalBatches:
    weights = options.sampling_weights
    return GlobalBatches(
        sources,
        options.batch_size,
        options.seed,
        dict(zip(options.datasets, weights, strict=True)) if weights else None,
        processes.rank,
        processes.world,
        options.last_batch == "keep",
        options.steps_per_epoch,
    )


def _run_epochs(
    trainer: Trainer,
    work: Path,
    validation: Callable[[], dict[str, float]] | None,
    save: Callable[[Path], None],
) -> None:
    """Run the remaining epochs; after each, validate if due, keep the best weights, save."""
    steps, progress, options = trainer.batches.steps, trainer.progress, trainer.params
    is_main = trainer.processes.is_main
    if progress.skipped and options.on_error == "stop":
        raise UserError(
            f"train.on_error is stop, but the same training in {work} skipped "
            f"{progress.skipped} step(s) whose loss was not finite",
            "Lower train.learning_rate, set train.on_error to skip, or remove that folder",
        )
    if is_main and progress.epoch == options.epochs:
        print(f"train: reused the finished training in {work}; LOSH_REUSE=0 trains again")
    total, done = options.epochs * steps, progress.epoch * steps + progress.step
    if is_main and (warmup := warmup_steps(total, options)) < options.warmup_steps:
        print(
            f"train: train.warmup_steps is {options.warmup_steps}, but the training has only "
            f"{total} step(s): it warms up for {warmup}"
        )
    with Progress(total=total, initial=done, desc="train", unit="step", disable=not is_main) as bar:
        while progress.epoch < options.epochs:
            bar.set_description(f"train epoch {progress.epoch + 1}/{options.epochs}")
            means = trainer.run_epoch(bar)
            row = {f"loss/{name}": value for name, value in sorted(means.items())}
            row |= trainer.rates()
            last = progress.epoch == options.epochs
            if validation and (last or progress.epoch % options.validation_every == 0):
                row |= {f"validation/{name}": value for name, value in validation().items()}
            line = trainer.monitor.log_epoch(progress.epoch * steps, row)
            if is_main:
                bar.write(f"epoch {progress.epoch}: {line}")
                sys.stdout.flush()  # a log file would show it hours later
            progress.history.append(row)
            score = row.get("validation/mean_iou", -1.0)
            if not validation or score > progress.best_score:
                progress.best_score, progress.best_epoch = score, progress.epoch
                if is_main:
                    save(work / "best.safetensors")
            trainer.save()
    if is_main:
        save(work / LAST)


def validate(
    predictor: Predictor, samples: list[Sample], root: Path, processes: Processes
) -> dict[str, float]:
    """Return mean and overall IoU and the precisions of the best query on held-out samples.

    A sample counts once per annotated frame that shows its instance.
    """
    stores = {name: FrameStore(root / "frames" / name) for name in {s.dataset for s in samples}}
    overlap = Overlap()
    share = slice(processes.rank, None, processes.world)
    for batch, predictions in predictor.windows(samples, root, best_only=True, share=share):
        padded = size_of(batch.clips.frames.shape[-2:])
        for (clip, sample), prediction in zip(batch.samples(), predictions, strict=True):
            store = stores[sample.dataset]
            for k, position in enumerate(sample.annotated):
                truth = store.masks(sample.video, sample.window[position]).get(sample.instance)
                if truth is None or not truth.any():
                    continue
                sizes = FrameSizes(padded, size_of(clip.frames.shape[1:3]), size_of(truth.shape))
                mask = predictor.masks(prediction, k, sizes, store.index["protocol"])[0]
                overlap.add(f"{sample.dataset}/{sample.sample_id}/{k}", mask, truth)
    total = Overlap()
    for part in processes.gather(overlap):
        total.merge(part)
    return total.scores()


def _write_outputs(
    trainer: Trainer, held_out: HeldOut, root: Path, work: Path, out: Path, metrics: Path
) -> dict[str, Any]:
    """Write the model files and the curves; return the summary."""
    history, progress = trainer.progress.history, trainer.progress
    link(work / "best.safetensors", out / "model.safetensors")
    link(work / LAST, out / LAST)
    write_curves(history, metrics / "train")
    draw_curves(history, metrics / "train" / "curves.png")

    def section(row: dict[str, float], name: str) -> dict[str, float]:
        """Return the values of `name`/..., to the four digits that are not noise."""
        start = f"{name}/"
        return {k.removeprefix(start): round(v, 4) for k, v in row.items() if k.startswith(start)}

    return {
        "best_epoch": progress.best_epoch,
        "epochs": progress.epoch,
        "steps": progress.epoch * trainer.batches.steps,
        "skipped_steps": progress.skipped,
        **(trainer.micro_batching.chosen if trainer.micro_batching else {}),
        "loss": section(history[-1], "loss"),
        "validation": section(history[progress.best_epoch - 1], "validation"),
        "training_data": {
            name: name_training_data(name, root, held_out.get(name, {}).get(VALID, ()))
            for name in trainer.params.datasets
        },
        **({"held_out": held_out} if held_out else {}),
    }
