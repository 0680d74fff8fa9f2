"""Time the stage train's own steps, on made-up clips and with random weights."""

import contextlib
import io
import math
import tempfile
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import torch
from torch.profiler import ProfilerActivity, profile, supported_activities

from losh.commands.cost.clips import typical_video, write_dataset
from losh.commands.cost.schedule import epoch_sources
from losh.commands.cost.weights import without_downloads
from losh.commands.gpu_check import variables
from losh.core.configuration import check_params, read_yaml
from losh.core.dotted import with_values
from losh.core.params import Params
from losh.core.runtime.compute import Compute
from losh.core.runtime.distributed import Processes, processes_wanted
from losh.core.runtime.layout import PARAMS
from losh.data.clips.dataset import readable
from losh.errors import UserError, is_out_of_memory
from losh.train.clip_training import ClipTraining
from losh.train.features.compute import compute_features
from losh.train.trainer import Trainer
from losh.train.training import global_batches, restarting

DATA = Path("data")
CLIPS = 24
"""The fewest that are timed: many recipes draw each clip's size."""
SECONDS = 2.0
"""The steps are repeated for at least so long."""


@dataclass(frozen=True)
class Plan:
    """How a training divides into steps, and a step over the GPUs."""

    gpus: int
    clips: int
    """Of a step on one GPU."""
    steps: int | None
    """Of all epochs; None: unknown."""
    counted_from: str
    shares: Mapping[str, int]
    """Each dataset's clips in an epoch; empty if they are unknown."""


@dataclass(frozen=True)
class Cost:
    """Of a step on one GPU, without loading and without the exchange between GPUs."""

    plan: Plan
    step_ms: float
    start_s: float
    """What the first steps take beyond later ones, as for compiling."""
    memory_gb: float | None
    """The peak of torch's tensors; None without CUDA."""
    busy: float | None
    """The share of a step in which kernels run; None without CUDA's profiler."""
    micro_batch: int
    checkpointing: bool

    @property
    def hours(self) -> float | None:
        """Of the whole schedule; None if its steps are unknown."""
        steps = self.plan.steps
        return None if steps is None else (self.start_s + steps * self.step_ms / 1e3) / 3600


def project_params(changes: Mapping[str, Any] | None = None) -> Params:
    """Return this folder's params.yaml with other values at dotted keys, and never as a trial."""
    return check_params(with_values(read_yaml(PARAMS), {**(changes or {}), "trial": None}))


def plan_of(params: Params, gpus: int | None = None) -> Plan:
    """Divide a training over `gpus`; None: over those that the stage would take.

    Raises:
        UserError: no network is trained on clips, or there are more GPUs than clips in a step.
    """
    options = params.train
    if not (options.epochs and params.pipeline.reads_frames):
        raise UserError(f"{PARAMS} trains no network on frames")
    with contextlib.redirect_stdout(io.StringIO()):
        gpus = gpus or processes_wanted(batch_size=options.batch_size)
    sources, counted_from = epoch_sources(params, DATA)
    processes = Processes(0, gpus, torch.device("cpu"))
    batches = global_batches(sources or [""] * options.batch_size, options, processes)
    steps = options.epochs * batches.steps if sources or options.steps_per_epoch else None
    counted_from = "train.steps_per_epoch" if options.steps_per_epoch else counted_from
    return Plan(gpus, math.ceil(batches.batch_size / gpus), steps, counted_from, Counter(sources))


def measure(changes: Mapping[str, Any] | None = None, plan: Plan | None = None) -> Cost:
    """Time the training of this folder's params.yaml, with other values at dotted keys.

    It needs no dataset and no download. Call it once in a process: the profiler slows all later
    launches.

    Args:
        plan: None: `plan_of` these parameters.

    Raises:
        UserError: the step does not fit the device; see also `plan_of` and `without_downloads`.
    """
    asked = project_params(changes)
    plan, options = plan or plan_of(asked), asked.train
    compute = Compute.choose(options.precision, options.tf32)
    processes = Processes(0, 1, compute.device)
    of_one_gpu = {
        **{"batch_size": plan.clips, "steps_per_epoch": max(2, math.ceil(CLIPS / plan.clips))},
        **{"validation_fraction": 0.0, "fallback": None, "scale": None},
        "sampling_weights": options.sampling_weights or [*plan.shares.values()] or None,
    }
    with (
        tempfile.TemporaryDirectory() as name,
        contextlib.redirect_stdout(io.StringIO()),  # notes on the made-up data
        variables(LOSH_CLUSTER=""),
        compute.switches(),
    ):
        folder = Path(name)
        params = asked.model_copy(update={"train": options.model_copy(update=of_one_gpu)})
        params = without_downloads(params, folder)
        for dataset in options.datasets:
            video = typical_video(dataset, asked, DATA)
            write_dataset(folder, dataset, params, video, max(2, plan.clips))
            with contextlib.redirect_stderr(io.StringIO()):  # its bar would cut through a table
                compute_features(dataset, params, folder, folder / "scratch")
        is_pretrained = bool(asked.model.backbone.checkpoint or options.start.name)
        run = partial(_time_steps, params, folder, compute, processes, plan, is_pretrained)
        return restarting(run, processes)


def _time_steps(
    params: Params,
    folder: Path,
    compute: Compute,
    processes: Processes,
    plan: Plan,
    is_pretrained: bool,
) -> Cost:
    """Set a training up as the stage does, and time its steps; Restart if memory runs out."""
    options, device = params.train, compute.device
    torch.manual_seed(options.seed)
    task = ClipTraining(params, folder)
    task.compute = compute
    if is_pretrained:  # the task has thawed these stages, as their weights are random
        task.model.base.backbone.freeze_stages(options.backbone_frozen_stages)
    dataset = task.prepare_items(folder, processes)
    batches = global_batches(task.sources, options, processes)
    state, live = folder / "state.pt", folder / "live"
    trainer = Trainer(task, dataset, batches, options, processes, state, live)
    assert trainer.micro_batching
    # As the loader's workers give them; its shared memory may not hold all at once.
    steps = [task.collate(readable([dataset[x] for x in batch])) for batch in batches.epoch(0)]
    if device.type == "cuda":
        steps = [step.pin_memory() for step in steps]
        torch.cuda.reset_peak_memory_stats(device)
    try:
        first, passes = _seconds(trainer, steps), [_seconds(trainer, steps)]
        while sum(passes) < SECONDS:
            passes.append(_seconds(trainer, steps))
        memory = torch.cuda.max_memory_allocated(device) / 1e9 if device.type == "cuda" else None
        busy = _busy_share(trainer, steps[:1])
    except (RuntimeError, MemoryError) as error:
        if is_out_of_memory(error):
            trainer.micro_batching.resume_smaller("in a step")
        raise
    later = sum(passes) / len(passes)
    step_ms, start_s = 1e3 * later / len(steps), max(0.0, first - later)
    return Cost(plan, step_ms, start_s, memory, busy, **trainer.micro_batching.chosen)


def _seconds(trainer: Trainer, steps: Sequence[Any]) -> float:
    """Time some steps. As in a training, the host may run ahead of the GPU between them."""
    began = time.perf_counter()
    for loaded in steps:
        _, read_losses, _ = trainer._step(loaded)
    read_losses()  # waits for the last step's end
    return time.perf_counter() - began


def _busy_share(trainer: Trainer, steps: list[Any]) -> float | None:
    """Divide the kernels' time by that of the same steps without the profiler, which slows them."""
    if trainer.device.type != "cuda" or ProfilerActivity.CUDA not in supported_activities():
        return None
    seconds = _seconds(trainer, 3 * steps) / 3
    with profile(activities=[ProfilerActivity.CUDA], acc_events=True) as profiled:
        _seconds(trainer, steps)
    kernels = (event for event in profiled.events() if event.device_type.name == "CUDA")
    # A GPU that allows no profiling shows no kernel.
    return min(1.0, sum(event.device_time_total for event in kernels) / 1e6 / seconds) or None
