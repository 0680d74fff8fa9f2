"""The steps of one epoch: learning rates, accumulation, mixed precision, exact resume.

`Trainer.run_epoch` loads each batch, and `Trainer._step` runs forward, backward and the optimiser.
For clips, the forward pass with its losses is `TrainingStep.forward` in step.py.
"""

import contextlib
import math
import sys
import time
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass, field
from itertools import chain, islice
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn.parallel import DistributedDataParallel
from torch.optim import Optimizer
from torch.utils.data import Dataset
from tqdm import tqdm

from losh.bases.task import TrainingTask
from losh.core.params import TrainParams
from losh.core.runtime.distributed import Processes, read_later
from losh.core.runtime.files import atomic_write
from losh.core.runtime.machine import seconds
from losh.core.runtime.precision import flushed_denormals
from losh.core.runtime.stopping import SIGNALS, StopRequest
from losh.core.runtime.tensor_files import UNREADABLE, load_tensors, reason_of
from losh.data.clips.augmentation import AugmentedClips
from losh.data.clips.batches import GlobalBatches, load_batches
from losh.data.clips.dataset import ClipRequest, readable
from losh.errors import UserError, first_line, is_out_of_memory
from losh.networks.backbones.weights import few_of
from losh.networks.batch_norm import shared_norms, shared_statistics
from losh.train.clip_training import ClipTraining
from losh.train.criterion import Counts
from losh.train.micro_batch import MicroBatching
from losh.train.monitor import Monitor, log_folder
from losh.train.optimizers import make_optimizer
from losh.train.saved_runs import MICRO_BATCH
from losh.train.unsaved_state import ADVICE, ChangedAttributes, saved_weights

SAVE_EVERY = 180.0
"""Seconds between saves within an epoch: a kill costs no more. LOSH_SAVE_EVERY overrides it."""
INITIAL_SCALE = 2.0**16
"""Of the loss under fp16: PyTorch's default."""
HALVINGS = 16
"""Of that scale in the first step, at most."""
LEAST_SCALE = 2.0**-8
"""Under fp16, a gradient that is not finite even at this scale of the loss is no overflow."""
_UNWATCHED = (
    *("progress", "optimizer", "scaler", "saved_too", "monitor", "stop", "micro_batching"),
    *("params", "processes", "dataset", "batches", "task", "wrapped", "compute", "_loader"),
    *("_saved", "_unread", "_attributes", "_stored_attributes"),
)
"""Attributes of `Trainer` that are saved in another way, or that each run makes anew."""


@dataclass
class TrainingState:
    """How far a training is: plain values, which `load_tensors` reads."""

    epoch: int = 0
    step: int = 0
    """Steps done in this epoch."""
    sums: dict[str, float] = field(default_factory=dict)
    """Sums of the loss terms over this epoch's steps so far."""
    skipped: int = 0
    """Steps skipped because the loss was not finite."""
    history: list[dict[str, float]] = field(default_factory=list)
    """One row per epoch: loss terms, rates, validation scores."""
    best_epoch: int = -1
    best_score: float = -1.0
    points: list[dict[str, float]] = field(default_factory=list)
    """The rows that `Monitor` has logged."""
    curve: list[dict[str, float]] = field(default_factory=list)
    """Sums of the loss terms over `count` steps up to `step`; a resume does not change them."""
    dropped: int = 0
    """Steps of a finite loss that changed no weight, because their gradient overflowed fp16."""
    unsaved: list[str] = field(default_factory=list)
    """Attributes that have changed during the training, and that cannot be restored."""

    def add_to_curve(self, terms: dict[str, float], steps: int) -> None:
        """Count the last step's losses into one of at most 100 points of an epoch of `steps`."""
        width = math.ceil(steps / 100)
        end = self.epoch * steps + min(math.ceil(self.step / width) * width, steps)
        if not self.curve or self.curve[-1]["step"] != end:
            self.curve.append({"step": end})
        point = self.curve[-1]
        for name, value in {"count": 1.0, **{f"loss/{n}": x for n, x in terms.items()}}.items():
            point[name] = point.get(name, 0.0) + value

    def drop_final_validation(self, every: int, steps: int) -> None:
        """Forget a validation that was made only because a shorter training ended here.

        Args:
            every: epochs between validations.
            steps: of an epoch.
        """
        key = "validation/mean_iou"
        if self.epoch % every == 0 or key not in self.history[-1]:
            return
        self.history[-1] = {
            k: v for k, v in self.history[-1].items() if not k.startswith("validation/")
        }
        self.points[:] = [p for p in self.points if key not in p or p["step"] < self.epoch * steps]
        self.best_epoch, self.best_score = -1, -1.0
        for epoch, row in enumerate(self.history, 1):
            if row.get(key, -1.0) > self.best_score:
                self.best_epoch, self.best_score = epoch, row[key]


class Trainer:
    """Runs epochs of optimiser steps; its caller validates and saves between them.

    Args:
        state_path: the checkpoint file, from which the training resumes if the file exists.
        task: how the dataset's items become losses.
        live: the folder of the curves by step, see `Monitor`.

    Attributes:
        saved_too: more objects with a `state_dict`, by name, which the checkpoint holds.
            It also holds all else that a training changes, see `ChangedAttributes`.
    """

    def __init__(
        self,
        task: TrainingTask,
        dataset: Dataset,
        batches: GlobalBatches,
        params: TrainParams,
        processes: Processes,
        state_path: Path,
        live: Path,
    ) -> None:
        self.params, self.processes, self.state_path = params, processes, state_path
        self.dataset, self.batches = dataset, batches
        self.device = processes.device
        self.model = task.model.to(self.device)
        self.optimizer = make_optimizer(self.model, params)
        self.saved_too: dict[str, Any] = {}
        if isinstance(task, ClipTraining):
            self.criterion = task.criterion
        self.task = task
        self.compute = task.compute
        self.scaled = self.compute.dtype == torch.float16
        self.scaler = torch.amp.GradScaler(self.device.type, INITIAL_SCALE if self.scaled else 1.0)
        self.wrapped: nn.Module = task.step
        state = load_state(state_path) if processes.main_sees(state_path) else None
        self.micro_batching = None
        if isinstance(task, ClipTraining) and isinstance(dataset, AugmentedClips):
            share = math.ceil(batches.batch_size / processes.world)
            record = state_path.with_name(MICRO_BATCH)
            self.micro_batching = MicroBatching(
                task, dataset, share, params, processes, record, resumes=state is not None
            )
        self.progress = TrainingState(**state["progress"]) if state else TrainingState()
        self._unreached: list[str] = []
        self._frozen_losses: list[str] = []
        if self.progress.epoch < params.epochs:
            self._try_a_step()
            task.accelerate(processes)
        total = params.epochs * batches.steps
        if state:
            self._restore(state)
            if processes.is_main and self.progress.epoch < params.epochs:
                print(f"train: resuming at step {self._global_step} of {total}", flush=True)
        if processes.world > 1:
            self.wrapped = DistributedDataParallel(
                self.wrapped,
                device_ids=[self.device.index] if self.device.type == "cuda" else None,
                gradient_as_bucket_view=True,
                find_unused_parameters=bool(self._unreached),
            )
        out, logs = live if processes.is_main else None, log_folder(state_path.parent)
        self.monitor = Monitor(total, self.progress.points, out, logs)
        processes.wait()  # rewriting a long training's curves may outlast the stall limit
        self.stop = StopRequest()
        self._loader: Generator[Any] | None = None
        self._save_every = seconds("LOSH_SAVE_EVERY", SAVE_EVERY)
        self._saved = time.monotonic()
        self._unread: tuple[list[str], Callable[[], list[float]], str] | None = None
        self._first_step = self._global_step + 1
        self._attributes: ChangedAttributes | None = None
        self._stored_attributes = state["attributes"] if state else []
        if self.progress.epoch < params.epochs:
            self.progress.drop_final_validation(params.validation_every, batches.steps)

    def exported_weights(self) -> dict[str, Tensor]:
        """Return the weights that are validated and written to the model files."""
        return self.model.state_dict()

    @contextlib.contextmanager
    def with_exported_weights(self) -> Iterator[None]:
        """Give the model its `exported_weights` for the block."""
        self._watched()
        own, exported = self.model.state_dict(), self.exported_weights()
        others = {name: x for name, x in exported.items() if x.data_ptr() != own[name].data_ptr()}
        trained = {name: own[name].clone() for name in others}
        self.model.load_state_dict(others, strict=False)
        try:
            yield
        finally:
            self.model.load_state_dict(trained, strict=False)

    def _weights(self) -> dict[str, Tensor]:
        trained = {n: p for n, p in self.model.named_parameters() if p.requires_grad}
        return trained | dict(self.model.named_buffers())

    def _restore(self, state: dict[str, Any]) -> None:
        """Load a checkpoint's weights and moments. The optimiser's settings stay this run's.

        Raises:
            UserError: the checkpoint has other weights, as after an edit of the network.
        """
        # In order: the optimiser knows its weights by their positions.
        saved, ours = (
            [(name, x.shape) for name, x in weights.items() if x.requires_grad]
            for weights in (state["model"], self._weights())
        )
        settings = [dict(group) for group in self.optimizer.param_groups]
        try:
            if saved != ours:
                other = sorted(name for name, _ in {*saved} ^ {*ours}) or ["the layers' order"]
                raise ValueError(f"{other[0]} differs")
            self.optimizer.load_state_dict(state["optimizer"])
        except ValueError as error:
            raise UserError(
                f"the saved state does not fit the edited network ({first_line(error)})",
                "Undo the edit to resume. To start over, unset LOSH_RESUME and remove "
                f"{self.state_path}",
            ) from None
        self.model.load_state_dict(state["model"], strict=False)
        for name in self.saved_too.keys() & state["saved_too"].keys():
            self.saved_too[name].load_state_dict(state["saved_too"][name])
        for group, own in zip(self.optimizer.param_groups, settings, strict=True):
            group.update(own, lr=group["lr"])  # the last step's rate is logged; each step sets one
        if self.scaled and state["scaled"]:
            learnt = {key: state["scaler"][key] for key in ("scale", "_growth_tracker")}
            self.scaler.load_state_dict(self.scaler.state_dict() | learnt)

    def _try_a_step(self) -> None:
        """Choose the micro-batch, and print which parameters no loss reaches.

        Raises:
            UserError: no micro-batch fits, or no parameter is reached.
        """
        self.model.train()
        statistics = [(x, x.clone()) for norm in shared_norms(self.model) for x in norm.buffers()]
        if self.micro_batching:
            self.micro_batching.choose(self._attempt)
        else:
            self._attempt(readable([self.dataset[ClipRequest(0, (self.params.seed, 0, 0))]]))
        for buffer, before in statistics:  # how many passes it takes depends on the machine
            buffer.copy_(before)
        if self._unreached and self.processes.is_main:
            shown = ", ".join(self._unreached[:8]) + (", ..." if len(self._unreached) > 8 else "")
            print(f"train: no loss trains {shown}")
        for name in self._frozen_losses if self.processes.is_main else ():
            print(f"warning: all that train.losses.{name} trains is frozen in the first step")

    def _attempt(self, loaded: list[Any]) -> None:
        """Do the first micro-batch's passes in this process alone; note what gets no gradient.

        DistributedDataParallel must know that: it would wait for those gradients.
        """
        parts = self.task.parts(loaded, self.device)
        losses = self._forward(parts[0], self.task.count(parts[0]))
        if not losses["total"].requires_grad:
            raise UserError(
                "no loss reaches a parameter whose learning rate is above 0",
                "Raise a loss's weight, or a learning rate",
            )
        of_losh = [name for name in ("intersection", "consistency") if name in losses]
        self._frozen_losses = [name for name in of_losh if not losses[name].requires_grad]
        losses["total"].backward()
        trained = [(name, p) for name, p in self.model.named_parameters() if p.requires_grad]
        self._unreached = sorted({name.rpartition(".")[0] for name, p in trained if p.grad is None})
        self.optimizer.zero_grad(set_to_none=True)

    def run_epoch(self, bar: tqdm) -> dict[str, float]:
        """Run the rest of the current epoch; return the mean of each loss term over its steps.

        Raises:
            SystemExit: 128 + the signal's number, after a signal; a checkpoint is saved.
            UserError: the loss is not finite and train.on_error is `stop`; or it is `skip`, and
                all steps of this epoch or most of the training were skipped. See also `_watched`.
            Restart: memory ran out, and a smaller micro-batch is recorded.
        """
        self.model.train()
        self._watched()
        progress = self.progress
        steps = self.params.epochs * self.batches.steps
        with self._batches_of_epoch() as batches:
            for batch in batches:
                factor = rate_factor(self._global_step, progress.epoch, steps, self.params)
                for group in self.optimizer.param_groups:
                    group["lr"] = group["base"] * factor
                step = self._first_in_fp16 if self.scaled and not self._global_step else self._step
                try:
                    losses = step(readable(batch) if isinstance(batch, list) else batch)
                except (RuntimeError, MemoryError) as error:
                    if self.micro_batching and is_out_of_memory(error):
                        self.micro_batching.resume_smaller(f"at step {self._global_step + 1}")
                    raise
                shown, self._unread = self._read_losses(), losses
                progress.step += 1
                if self.monitor.is_due(self._global_step):
                    shown = self._read_losses()
                    self.monitor.log_step(self._global_step, self.rates())
                if shown:
                    bar.set_postfix_str(shown, refresh=False)
                bar.update()
                if self._global_step == self._first_step:  # early enough to stop and mend it
                    self._changed_attributes()
                self._save_if_due()
        self._read_losses()
        done = progress.step - int(progress.sums.pop("skipped_steps", 0))
        if not done or progress.skipped > steps / 2:
            of_epoch = f"all {progress.step} step(s) of epoch {progress.epoch + 1}"
            which = f"{progress.skipped} of {steps} steps" if done else of_epoch
            raise UserError(
                f"the training diverged: {which} were skipped, because their loss or gradient was "
                "not finite",
                "Lower train.learning_rate"
                + (", or set train.precision to fp32" if self.scaled else ""),
            )
        means = {name: value / done for name, value in progress.sums.items()}
        progress.epoch, progress.step, progress.sums = progress.epoch + 1, 0, {}
        return means

    @contextlib.contextmanager
    def _batches_of_epoch(self) -> Iterator[Iterator[Any]]:
        """Give the rest of this epoch's batches. The loader lasts until the last, or an error."""
        epoch, step, last = self.progress.epoch, self.progress.step, self.params.epochs - 1
        if self._loader is None:
            later = map(self.batches.epoch, range(epoch + 1, last + 1))
            requests = chain(self.batches.epoch(epoch, step), chain.from_iterable(later))
            self._loader = load_batches(self.dataset, requests, self.device, self.task.collate)
        with contextlib.ExitStack() as stack:
            stack.callback(self.close)
            yield islice(self._loader, self.batches.steps - step)
            if epoch < last:
                stack.pop_all()

    def close(self) -> None:
        """End the loader's workers."""
        if loader := self._loader:
            self._loader = None
            loader.close()

    def rates(self) -> dict[str, float]:
        """Return the last step's learning rates as `rate/GROUP`."""
        return {f"rate/{group['name']}": group["lr"] for group in self.optimizer.param_groups}

    @property
    def _global_step(self) -> int:
        return self.progress.epoch * self.batches.steps + self.progress.step

    def save(self) -> None:
        """Save a checkpoint atomically, without the frozen weights."""
        self._read_losses()
        attributes = self._changed_attributes()
        if self.processes.is_main:
            state = {
                "progress": vars(self.progress),
                "model": self._weights(),
                "optimizer": self.optimizer.state_dict(),
                "scaler": self.scaler.state_dict(),
                "scaled": self.scaled,
                "saved_too": {name: one.state_dict() for name, one in self.saved_too.items()},
                "attributes": attributes,
            }
            with atomic_write(self.state_path) as file:
                torch.save(state, file)
        self._saved = time.monotonic()
        self.processes.wait()  # without the stall limit: the state grows with the training

    def _watched(self) -> ChangedAttributes:
        """Begin to watch the attributes, and give them the checkpoint's values; only once.

        That waits for the first use, since a subclass sets its attributes after `__init__`.

        Raises:
            UserError: steps remain, and the checkpoint lacks a value that the training has changed.
        """
        if self._attributes is not None:
            return self._attributes
        self._attributes = attributes = ChangedAttributes(
            {"__model__": self.model, "__step__": self.task.step, "Trainer": self},
            self._saved_otherwise,
            {("Trainer", name) for name in _UNWATCHED},
        )
        lost = {name for name in self.progress.unsaved if not attributes.is_recomputed(name)}
        if stored := self._stored_attributes:
            own = attributes.restore(stored[self.processes.rank % len(stored)], self.device)
            lost = lost.union(*self.processes.gather(own))
        self.progress.unsaved, self._stored_attributes = sorted(lost), []
        if lost and self._global_step < self.params.epochs * self.batches.steps:
            raise UserError(
                f"the checkpoint lacks {few_of(sorted(lost))}, which changed during the training, "
                "so resuming would give other weights",
                f"{ADVICE}. To start over, remove {self.state_path}",
            )
        return attributes

    def _saved_otherwise(self) -> list[object]:
        """Return the weights and the `_UNWATCHED` objects, to which a layer may refer too."""
        own = (vars(self)[name] for name in _UNWATCHED if name != "wrapped")
        objects = [value for value in own if hasattr(value, "__dict__")]
        objects += filter(None, [getattr(self.task.step, "graphed", None)])
        return [*saved_weights(self.model), *self.saved_too.values(), *objects]

    @contextlib.contextmanager
    def validating(self) -> Iterator[None]:
        """Take objects that the block alone makes in the network for a cache."""
        with self._watched().caching(), torch.compiler.set_stance("force_eager"):
            yield
            self.model.train()  # layers such as TinyViT's drop their cache then

    def _changed_attributes(self) -> list[Any]:
        """Return those of each process for the checkpoint; name once what it cannot hold."""
        values, lost = zip(*self.processes.gather(self._watched().changes()), strict=True)
        new = sorted(set().union(*lost) - {*self.progress.unsaved})
        self.progress.unsaved += new
        if new and self.processes.is_main:
            tqdm.write(
                f"warning: training changes {few_of(new)}, which no checkpoint holds. It cannot "
                f"resume after a stop, and a longer one starts over. {ADVICE}"
            )
        return list(values) if any(values) else []

    def _save_if_due(self) -> None:
        is_due = time.monotonic() - self._saved >= self._save_every
        number, is_due = self._agree(is_due)
        if number or is_due:
            self.save()
        self._end_after(number)

    def finish_epoch(self) -> None:
        """Save a checkpoint, and obey a signal that came since the last step.

        Raises:
            SystemExit: 128 + the signal's number.
        """
        self.save()
        self._end_after(self._agree(False)[0])

    def _agree(self, is_due: bool) -> tuple[int, bool]:
        """Return a signal that any process has got, or 0, and whether any wants to save.

        All must stop at the same step, or some would wait for ever.
        """
        flags = torch.tensor([*(self.stop.signal == one for one in SIGNALS), is_due]).long()
        *counts, due = self.processes.sum(flags).tolist()
        got = (int(one) for one, count in zip(SIGNALS, counts, strict=True) if count)
        return next(got, 0), due > 0

    def _end_after(self, number: int) -> None:
        if not number:
            return
        if self.processes.is_main:
            tqdm.write(
                f"stopped by signal {number}; the state is saved in {self.state_path.parent}, "
                "and the same command resumes",
                file=sys.stderr,
            )
        raise SystemExit(128 + number)

    @flushed_denormals()
    def _step(self, loaded: Any) -> tuple[list[str], Callable[[], list[float]], str]:
        """Do one optimiser step on this process's share.

        Returns:
            The loss terms' names, a function that reads their global values, whether the gradient
            overflowed and its norm, and a description of the step for errors.
        """
        # Seeded by the step, so that dropout is the same after a resume.
        torch.manual_seed(
            hash((self.params.seed, self.progress.epoch, self.progress.step, self.processes.rank))
            % 2**31
        )
        parts = self.task.parts(loaded, self.device)
        counts = self._global_counts(parts)
        over_processes = self.processes.sum if self._shares_statistics(len(parts)) else None
        totals: dict[str, Tensor] = {}
        for i, batch in enumerate(parts):
            if isinstance(self.wrapped, DistributedDataParallel):  # it sums gradients once a step
                self.wrapped.require_backward_grad_sync = i == len(parts) - 1
            with shared_statistics(over_processes):
                losses = self._forward(batch, counts)
            # DDP averages over processes, and the global loss is the sum of their shares.
            self.scaler.scale(losses["total"] * self.processes.world).backward()
            for name, value in losses.items():
                totals[name] = totals[name] + value.detach() if name in totals else value.detach()
        names = sorted(totals)
        values = self.processes.sum(torch.stack([totals[name].float() for name in names]))
        norm = update_weights(self.optimizer, self.scaler, self.params.clip_norm, self.scaled)
        overflowed = (~norm.isfinite()).to(norm.dtype)
        if self.scaled:  # an overflow only means a smaller scale, as long as that can help
            scale = self.scaler.scale(torch.ones_like(norm))
            norm = torch.where(scale > LEAST_SCALE, norm.nan_to_num(0.0, 0.0), norm)
        where = f"epoch {self.progress.epoch + 1}, step {self.progress.step + 1}; "
        where += self.task.describe(loaded)
        return names, read_later(torch.cat([values, overflowed[None], norm[None]])), where

    def _first_in_fp16(self, loaded: Any) -> tuple[list[str], Callable[[], list[float]], str]:
        """Repeat the step until the loss scale fits; a short training would else drop all steps."""
        for _ in range(HALVINGS):
            *losses, overflowed, _ = (step := self._step(loaded))[1]()
            if not (overflowed and math.isfinite(sum(losses))):
                break
        return step

    def _shares_statistics(self, passes: int) -> bool:
        """Whether the processes have batch norms to share, and equally many passes in this step."""
        shares = self.processes.world > 1 and bool(shared_norms(self.model))
        return shares and len({*self.processes.gather(passes)}) == 1

    def _read_losses(self) -> str:
        """Add the losses of the last step to the epoch's sums; return what the bar shows.

        This is done when the next step has begun, so that the host does not wait for a GPU.

        Raises:
            UserError: they are not finite and train.on_error is `stop`.
        """
        if self._unread is None:
            return ""
        (names, read, where), self._unread = self._unread, None
        *losses, overflowed, norm = read()
        terms = dict(zip(names, losses, strict=True))
        if not math.isfinite(terms["total"] + norm):
            shown = ", ".join(f"{name} {value:.4g}" for name, value in terms.items())
            where = "; ".join(self.processes.gather(where))
            what = f"the loss is not finite ({shown}, gradient {norm:.4g}) in {where}"
            if self.params.on_error == "stop":
                raise UserError(what, "Lower train.learning_rate, or set train.on_error to skip")
            if self.processes.is_main:
                tqdm.write(f"skipped a step: {what}")
            self.progress.skipped += 1
            terms = {"skipped_steps": 1.0}
        else:
            self.progress.dropped += int(overflowed)
            self.monitor.add_losses(terms)
            self.progress.add_to_curve(terms, self.batches.steps)
        for name, value in terms.items():
            self.progress.sums[name] = self.progress.sums.get(name, 0.0) + value
        return f"loss={terms['total']:.3f}" if "total" in terms else "skipped"

    def _forward(self, batch: Any, counts: Counts) -> dict[str, Tensor]:
        """Compute a batch's losses; for clips, `wrapped` is a `TrainingStep`, or DDP around one."""
        with self.compute.autocast():
            return self.wrapped(*self.task.arguments(batch), counts)

    def _global_counts(self, parts: list[Any]) -> Counts:
        """Return what the losses of the whole global batch are divided by."""
        local = [self.task.count(batch) for batch in parts]
        sums = [sum(count[name] for count in local) for name in local[0]]
        values = self.processes.sum(torch.tensor(sums, dtype=torch.float64)).tolist()
        return dict(zip(local[0], values, strict=True))


def update_weights(
    optimizer: Optimizer, scaler: torch.amp.GradScaler, clip_norm: float, scaled: bool
) -> Tensor:
    """Clip the gradient and do a step; return the norm.

    Fused AdamW itself skips a step whose gradient is not finite. With Muon the host waits for that.

    `scaled`: the scaler chooses its factor (fp16); else it is 1.
    """
    scaler.unscale_(optimizer)
    parameters = [p for group in optimizer.param_groups for p in group["params"]]
    norm = nn.utils.clip_grad_norm_(parameters, clip_norm)
    scaler.step(optimizer)
    scaler.update(None if scaled else 1.0)
    optimizer.zero_grad(set_to_none=True)
    return norm


def warmup_steps(steps: int, params: TrainParams) -> int:
    """Return `warmup_steps`, or a quarter of the training if they would take more than half."""
    return params.warmup_steps if params.warmup_steps <= steps / 2 else steps // 4


def rate_factor(step: int, epoch: int, steps: int, params: TrainParams) -> float:
    """Return the factor of all rates: a linear warm-up times the fall that `schedule` names.

    `milestones` and `steps` multiply by `gamma` at each one; `cosine` (ours, after arXiv 1608.03983
    without restarts) falls from 1 at the first step to 0 after the last. The released code gives
    the epoch's loss to its scheduler on all datasets but A2D; ours depends on step and epoch alone.

    Args:
        step: optimiser steps done, over all epochs.
        epoch: epochs done.
        steps: optimiser steps of the whole training.
        params: the section `train`.
    """
    warmup = min(1.0, (step + 1) / max(1, warmup_steps(steps, params)))
    if params.schedule == "cosine":
        return warmup * (1 + math.cos(math.pi * step / steps)) / 2
    done = step if params.schedule == "steps" else epoch
    return warmup * params.gamma ** sum(done >= milestone for milestone in params.milestones)


def load_state(path: Path) -> dict[str, Any]:
    """Read the checkpoint of an interrupted training.

    Raises:
        UserError: the file cannot be read.
    """
    try:
        return load_tensors(path)
    except UNREADABLE as error:
        raise UserError(
            f"{path} cannot be resumed from ({reason_of(error)})", "Remove it to start afresh"
        ) from None
