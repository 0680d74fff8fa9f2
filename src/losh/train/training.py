"""Stage train: from data/train_data.json and params.yaml to data/model and metrics/train."""

import gc
import os
import sys
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

import torch

from losh.bases.task import TrainingTask
from losh.core.params import Params, TrainParams
from losh.core.reuse.cache_key import library_versions
from losh.core.runtime.compute import Compute
from losh.core.runtime.distributed import Processes, Restart, start, stop
from losh.core.runtime.files import write_json
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.progress import Progress
from losh.data.clips.batches import GlobalBatches
from losh.data.sample_digest import name_training_data, record_left_out
from losh.data.validation import VALID
from losh.errors import UserError, memory_advice
from losh.model_kinds import kind_of
from losh.train.clip_training import ClipTraining
from losh.train.curves import draw_curves, write_curves, write_step_curves
from losh.train.inputs import take_model
from losh.train.run_folder import RunFolder
from losh.train.short_texts import SHORTENED
from losh.train.start_weights import start_remarks
from losh.train.trainer import Trainer, TrainingState, warmup_steps

_LESS_MEMORY = (
    "End other programs on the GPU, or take one with more memory. The same command resumes",
    "Lower LOSH_WORKERS or LOSH_PROCESSES. The same command resumes",
)
"""Advice for a GPU and for the host, where memory runs out outside of a step."""


def train(
    params: Params,
    out: Path,
    metrics: Path,
    root: Path = Path("data"),
    scratch: Path = SCRATCH,
) -> dict[str, Any]:
    """Train, or resume an interrupted training; return the summary that train.json holds.

    A finished training of the same inputs is reused and a shorter one continued, unless LOSH_REUSE
    is 0.

    Args:
        params: all parameters.
        out: folder of the best, the last and the kept model files.
        metrics: folder of train.json, the curves by epoch in train/, and by step in live/.
        root: the folder data/.
        scratch: folder of the checkpoints from which trainings resume.

    Raises:
        SystemExit: 128 + the signal's number, after a signal; a checkpoint is saved.
    """
    if params.train.epochs == 0:
        is_main = os.environ.get("RANK", "0") == "0"
        record_left_out([], root, out)
        return take_model(params, out, metrics, scratch) if is_main else {}
    # A save sets the threads, which ends MKL's own choice of them. All steps must compute alike.
    torch.set_num_threads(torch.get_num_threads())
    folder, processes = RunFolder(params, root, scratch), start()
    try:
        processes.try_exchange()
        compute = Compute.choose(params.train.precision, params.train.tf32, processes.device)
        with folder.opened(processes), compute.switches(), memory_advice(*_LESS_MEMORY):
            run = partial(_run_training, params, root, out, metrics, folder, processes, compute)
            return restarting(run, processes)
    finally:
        stop()


def _run_training(
    params: Params,
    root: Path,
    out: Path,
    metrics: Path,
    folder: RunFolder,
    processes: Processes,
    compute: Compute,
) -> dict[str, Any]:
    """Run a training from top to bottom: data, model, optimiser, epochs, validation, outputs."""
    options, is_main = params.train, processes.is_main

    # Data and model. The task holds the samples, the network and the criterion.
    make_task = kind_of(params).part("training", ClipTraining)
    torch.manual_seed(options.seed)
    task = make_task(params, root)
    task.compute = compute
    if is_main:
        print(f"train: {task.summary}, {processes.world} process(es) on {processes.device.type}")
    dataset = task.prepare_items(folder.path, processes)
    batches = global_batches(task.sources, options, processes)

    # Optimiser. The trainer makes it, tries a step, and resumes from a checkpoint if there is one.
    if is_main:
        folder.find_checkpoint(batches.steps)
    checkpoint, live = folder.checkpoint, metrics / "live"
    trainer = Trainer(task, dataset, batches, options, processes, checkpoint, live)
    folder.accept(trainer.progress, processes)

    with closing(trainer), trainer.stop.noted(), _progress_bar(trainer) as bar:
        for epoch in range(trainer.progress.epoch + 1, options.epochs + 1):
            # One epoch: for each batch, the losses, their gradient and an optimiser step.
            bar.set_description(f"train epoch {epoch}/{options.epochs}")
            losses = trainer.run_epoch(bar)
            with trainer.with_exported_weights():
                _validate_and_save(trainer, task, folder, losses, bar)
            trainer.finish_epoch()
        if not params.trial:  # its few steps only measure the time
            _require_kept_steps(trainer)
        if not processes.main_sees(folder.last):
            with trainer.with_exported_weights():  # in all processes, which may exchange values
                if is_main:
                    task.save(folder.last)
    if not is_main:
        return {}
    record_left_out(options.datasets, root, out)
    summary = _summary(trainer, task, params, root)
    return _write_outputs(folder, trainer.progress, summary, out, metrics)


def _require_kept_steps(trainer: Trainer) -> None:
    """Refuse, by a UserError, a finished training most of whose steps changed no weight."""
    state = trainer.progress
    if state.dropped > (steps := state.epoch * trainer.batches.steps) / 2:
        raise UserError(
            f"fp16 dropped {state.dropped} of {steps} steps, whose gradients overflowed, so the "
            "weights have hardly changed",
            "Set train.precision to bf16 or fp32",
        )


def _write_outputs(
    folder: RunFolder, state: TrainingState, summary: dict[str, Any], out: Path, metrics: Path
) -> dict[str, Any]:
    """Write the model files, the curves and the summary; return the summary."""
    folder.export(state, out)
    write_curves(state.history, metrics / "train")
    by_step = write_step_curves(state.curve, metrics / "train")
    draw_curves(state.history, metrics / "train" / "curves.png", by_step)
    if folder.code_changes:
        summary["code_changes"] = folder.code_changes
    write_json(metrics / "train.json", summary)
    print(f"train: wrote the model of epoch {state.best_epoch} to {out}/model.safetensors")
    return summary


def _validate_and_save(
    trainer: Trainer, task: TrainingTask, folder: RunFolder, losses: dict[str, float], bar: Progress
) -> None:
    """Validate a finished epoch, log it, and write its model file if it is the best or is kept."""
    state, options, is_main = trainer.progress, trainer.params, trainer.processes.is_main
    is_due = not task.held_out or state.epoch % options.validation_every == 0
    validates = task.held_out and (is_due or state.epoch == options.epochs)
    scores: dict[str, float] = {}
    if validates:
        with trainer.validating():
            scores = task.validate(trainer.processes)
    _log_epoch(trainer, losses, scores, bar)
    score = scores.get("mean_iou", -1.0)
    has_no_score = not task.held_out or (validates and state.best_score < 0)
    if has_no_score or score > state.best_score:  # without any score, the last is the best
        state.best_score, state.best_epoch = score, state.epoch
        if is_main and is_due:  # else a longer training would not validate this epoch
            task.save(folder.best)
    if is_main and state.epoch in options.kept_epochs:
        task.save(folder.epoch_file(state.epoch))


def restarting[Result](run: Callable[[], Result], processes: Processes) -> Result:
    """Run a training, and resume with a smaller micro-batch whenever memory runs out."""
    while True:
        try:
            return run()
        except Restart:
            if processes.world > 1:  # their launcher restarts them
                raise
        gc.collect()  # the first model must leave the device, and checkpointed blocks are cycles
        torch.cuda.empty_cache()


def global_batches(sources: list[str], options: TrainParams, processes: Processes) -> GlobalBatches:
    """Return the batches of a training whose items are of these datasets."""
    weights, least = options.sampling_weights, options.min_steps_per_epoch or 0
    is_small = len(sources) < least * options.batch_size
    return GlobalBatches(
        sources,
        options.batch_size,
        options.seed,
        dict(zip(options.datasets, weights, strict=True)) if weights else None,
        processes.rank,
        processes.world,
        options.last_batch == "keep",
        options.steps_per_epoch or (least if is_small else None),
    )


def _progress_bar(trainer: Trainer) -> Progress:
    """Return the bar of all steps, after a note if the warm-up is shortened."""
    steps, state, options = trainer.batches.steps, trainer.progress, trainer.params
    total, is_main = options.epochs * steps, trainer.processes.is_main
    if is_main and (warmup := warmup_steps(total, options)) < options.warmup_steps:
        print(
            f"train: train.warmup_steps is {options.warmup_steps}, but the training has only "
            f"{total} step(s): it warms up for {warmup}"
        )
    done = state.epoch * steps + state.step
    return Progress(total=total, initial=done, desc="train", unit="step", disable=not is_main)


def _log_epoch(
    trainer: Trainer, losses: dict[str, float], scores: dict[str, float], bar: Progress
) -> None:
    """Add a finished epoch to the history and the live curves, and print its line."""
    state = trainer.progress
    row = {f"loss/{name}": value for name, value in sorted(losses.items())} | trainer.rates()
    row |= {f"validation/{name}": value for name, value in scores.items()}
    line = trainer.monitor.log_epoch(state.epoch * trainer.batches.steps, dict(row))
    if trainer.processes.is_main:
        bar.write(f"epoch {state.epoch}: {line}")
        sys.stdout.flush()  # a log file would show the line hours later
    state.history.append(row)


def _summary(trainer: Trainer, task: TrainingTask, params: Params, root: Path) -> dict[str, Any]:
    history, progress = trainer.progress.history, trainer.progress
    held_out, weights = task.held_out_videos or {}, list(trainer.model.parameters())
    # Frozen encoders, such as DINOv2 and SigLIP, are no part of the network.
    is_whole = params.pipeline.reads_frames and not params.model.backbone.is_frozen

    def section(row: dict[str, float], name: str) -> dict[str, float]:
        """Return the values of `name`/..., to the four digits that are not noise."""
        start = f"{name}/"
        return {k.removeprefix(start): round(v, 4) for k, v in row.items() if k.startswith(start)}

    return {
        "best_epoch": progress.best_epoch,
        "epochs": progress.epoch,
        "steps": progress.epoch * trainer.batches.steps,
        "skipped_steps": progress.skipped,
        **({"fp16_dropped_steps": progress.dropped} if trainer.scaled or progress.dropped else {}),
        **library_versions("torch"),
        **(trainer.micro_batching.chosen if trainer.micro_batching else {}),
        "parameters": {
            "all" if is_whole else "in_model_file": sum(one.numel() for one in weights),
            "trained": sum(one.numel() for one in weights if one.requires_grad),
        },
        "loss": section(history[-1], "loss"),
        "validation": section(history[progress.best_epoch - 1], "validation"),
        "training_data": {
            name: name_training_data(name, root, held_out.get(name, {}).get(VALID, ()))
            for name in trainer.params.datasets
        },
        **({"held_out": held_out} if held_out else {}),
        **({} if task.shortened_share is None else {SHORTENED: round(task.shortened_share, 4)}),
        **start_remarks(params),
    }
