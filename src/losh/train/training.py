"""Stage train: from data/train_data.json and params.yaml to data/model and metrics/train."""

import gc
import json
import os
import sys
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import Any

import torch

from losh.bases import training_class
from losh.bases.task import OwnTraining
from losh.core.params import Params, TrainParams
from losh.core.runtime.distributed import Processes, Restart, require_shared_folder, start, stop
from losh.core.runtime.files import link, resolve_in_repo, write_json
from losh.core.runtime.precision import tf32_products
from losh.core.runtime.progress import Progress
from losh.core.runtime.stage import SCRATCH, fingerprint, keep_newest, locked, prune, stage_files
from losh.data.clips.batches import GlobalBatches
from losh.data.identity import name_training_data
from losh.data.validation import VALID
from losh.errors import UserError, memory_advice
from losh.train.clip_training import ClipTraining
from losh.train.continuation import continue_earlier
from losh.train.curves import draw_curves, write_curves
from losh.train.inputs import take_model, training_inputs
from losh.train.start_weights import embedded_misfit
from losh.train.stopped import (
    BEST,
    LAST,
    MICRO_BATCH,
    STATE,
    Run,
    may_reuse,
    refuse_unattended_start,
)
from losh.train.trainer import Trainer, warmup_steps

KEPT = 4
"""Folders of finished trainings that stay in scratch/train: those that changed last."""
_LESS_MEMORY = (
    "End other programs on the GPU, or take one with more memory. The same command resumes",
    "Lower LOSH_WORKERS or LOSH_PROCESSES. The same command resumes",
)
"""Advice for a GPU and for the host, where memory runs out outside of a step."""


def train(
    params: Params, out: Path, metrics: Path, root: Path = Path("data"), scratch: Path = SCRATCH
) -> dict[str, Any]:
    """Train, or resume a stopped training; return the summary that train.json holds.

    A finished training of the same inputs is reused and a shorter one continued, unless LOSH_REUSE
    is 0.

    Args:
        params: all parameters.
        out: folder of the best, the last and the kept checkpoints.
        metrics: folder of train.json, the curves by epoch in train/, and by step in live/.
        root: the folder data/.
        scratch: folder of the states of trainings that are not finished.

    Raises:
        SystemExit: 128 + the signal's number, where a signal stopped it; the state is saved.
    """
    if params.train.epochs == 0:
        is_main = os.environ.get("RANK", "0") == "0"
        return take_model(params, out, metrics) if is_main else {}
    run = planned_run(params, root, scratch)
    processes = start()
    try:
        require_shared_folder(run.folder, processes)
        # Another experiment may be at the same training: then its result is taken.
        with locked(run.folder, wait=True) if processes.is_main else nullcontext():
            if processes.is_main:
                _prepare_folder(run)
            processes.wait()
            with tf32_products(params.train.tf32), memory_advice(*_LESS_MEMORY):
                trainer, training = _train_to_the_end(
                    params, root, run, metrics / "live", processes
                )
            if not processes.is_main:
                return {}
            _write_outputs(trainer, run.folder, out, metrics)
            summary = _summary(trainer, training, params, root)
            if misfit := embedded_misfit(params):
                summary["dropped_start"] = misfit
            if run.code_changes:
                summary["code_changes"] = run.code_changes
            write_json(metrics / "train.json", summary)
    finally:
        stop()
    return summary


def planned_run(params: Params, root: Path = Path("data"), scratch: Path = SCRATCH) -> Run:
    """Return the training of these parameters, data and code; nothing is written.

    Raises:
        UserError: it would start over unattended.
    """
    files = stage_files("train", **params.by_section())
    inputs = json.loads(json.dumps(training_inputs(params, root, fingerprint(files))))
    # An experiment's copy of the repository does not outlive it: the state stays in the original.
    folder = resolve_in_repo(scratch / "train") / fingerprint(inputs)
    run = Run(folder, inputs, files, os.environ.get("SLURM_JOB_ID"))
    refuse_unattended_start(run)
    return run


def _prepare_folder(run: Run) -> None:
    """Remove old finished trainings, and what this one must not reuse; write its records."""
    work = run.folder
    # Those that it may continue count as new. This one is locked, and stays.
    for other in reversed([one for one in run.similar() if run.may_follow(one)]):
        with suppress(OSError):
            os.utime(other.folder)
    finished = {path.parent for path in work.parent.glob(f"*/{LAST}")} - {work}
    keep_newest(finished, KEPT - 1 if run.is_finished else KEPT)
    if run.is_finished and not may_reuse():
        (work / STATE).unlink(missing_ok=True)
    if run.saved:
        run.code_changes = Run.read(work).code_changes
    else:
        prune(work, keep=set() if run.is_finished else {MICRO_BATCH, "text_features.pt"})
    for part in work.glob(".part-*"):  # of a save that was killed
        part.unlink(missing_ok=True)
    run.write()


def _train_to_the_end(
    params: Params, root: Path, run: Run, live: Path, processes: Processes
) -> tuple[Trainer, OwnTraining]:
    """Train, and resume if memory runs out; the weights are then in the run's folder."""
    while True:
        try:
            return _train(params, root, run, live, processes)
        except Restart:
            if processes.world > 1:
                raise
        gc.collect()  # the first model must leave the device, and checkpointed blocks are cycles
        torch.cuda.empty_cache()


def _train(
    params: Params, root: Path, run: Run, live: Path, processes: Processes
) -> tuple[Trainer, OwnTraining]:
    options, kind = params.train, _training_class(params)
    torch.manual_seed(options.seed)
    training = kind(params, root)
    if processes.is_main:
        print(
            f"train: {training.summary}, {processes.world} process(es) on {processes.device.type}"
        )
    items = training.prepare_items(run.folder, processes)
    batches = _batches(training.sources, options, processes)
    if processes.is_main and may_reuse():
        continue_earlier(run, options, batches.steps)
    for change in run.code_changes:
        print(
            f"train: up to step {change['step']} it ran before an edit of "
            f"{', '.join(change['files'])}"
        )
    state = run.folder / STATE
    trainer = Trainer(
        training.model, None, items, batches, options, processes, state, training, live
    )
    with trainer.stop.noted():
        _run_epochs(trainer, training, run.folder)
    return trainer, training


def _training_class(params: Params) -> type[OwnTraining]:
    if not params.pipeline.reads_frames:
        return training_class(params.model.base)
    if params.fallback_model:
        from losh.train.own_clips import OwnClipsTraining  # imports the video tool

        return OwnClipsTraining
    return ClipTraining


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


def _run_epochs(trainer: Trainer, training: OwnTraining, work: Path) -> None:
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
    if progress.epoch < options.epochs:
        progress.drop_final_validation(options.validation_every, steps)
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
            is_due = not training.held_out or progress.epoch % options.validation_every == 0
            if training.held_out and (is_due or progress.epoch == options.epochs):
                scores = training.validate(trainer.processes)
                row |= {f"validation/{name}": value for name, value in scores.items()}
            line = trainer.monitor.log_epoch(progress.epoch * steps, dict(row))
            if is_main:
                bar.write(f"epoch {progress.epoch}: {line}")
                sys.stdout.flush()  # a log file would show it hours later
            progress.history.append(row)
            score = row.get("validation/mean_iou", -1.0)
            if not training.held_out or score > progress.best_score:
                progress.best_score, progress.best_epoch = score, progress.epoch
                # Else it is the last epoch, which a longer training would not validate.
                if is_main and is_due:
                    training.save(work / BEST)
            if is_main and progress.epoch in options.kept_epochs:
                training.save(work / f"epoch_{progress.epoch}.safetensors")
            trainer.save()
    if is_main and not (work / LAST).exists():
        training.save(work / LAST)


def _write_outputs(trainer: Trainer, work: Path, out: Path, metrics: Path) -> None:
    """Write the model files and the curves."""
    progress = trainer.progress
    best = LAST if progress.best_epoch == progress.epoch else BEST
    link(work / best, out / "model.safetensors")
    link(work / LAST, out / LAST)
    for stale in out.glob("epoch_*.safetensors"):  # a Slurm job runs without DVC's removal
        stale.unlink()
    lacking = []
    for epoch in trainer.params.kept_epochs:
        if (file := work / f"epoch_{epoch}.safetensors").exists():
            link(file, out / file.name)
        else:
            lacking.append(epoch)
    if lacking:
        print(
            f"note: the epochs {lacking} were trained before train.keep_every asked for them. "
            "`LOSH_REUSE=0 dvc repro -f -s train` trains again"
        )
    write_curves(progress.history, metrics / "train")
    draw_curves(progress.history, metrics / "train" / "curves.png")


def _summary(trainer: Trainer, training: OwnTraining, params: Params, root: Path) -> dict[str, Any]:
    history, progress = trainer.progress.history, trainer.progress
    held_out, weights = training.held_out_videos or {}, list(trainer.model.parameters())
    # Frozen DINOv2 and SigLIP, and the chooser's detectors, are no part of the network.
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
    }
