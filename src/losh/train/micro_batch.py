"""Choose the micro-batch size and activation checkpointing with which a step fits the device.

The global batch stays: gradients accumulate over the micro-batches. Before the first step, each
setting is tried on the largest clips that the data can give. A GPU runs the micro-batch itself. A
CPU runs one clip and counts its activations, since the system kills a process that takes too much.
"""

import math
import os
import shlex
from collections.abc import Callable, Iterator
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any, NoReturn

import psutil
import torch
import torch.nn.functional as F
from torch import Tensor

from losh.core.media.resizing import network_size
from losh.core.params import TrainParams
from losh.core.runtime.distributed import Processes, restart
from losh.core.runtime.files import read_json, write_json
from losh.core.runtime.machine import return_freed_memory, whole_number
from losh.core.runtime.memory import LIBRARIES, memory_limit
from losh.data.clips.augmentation import AugmentedClips
from losh.data.clips.dataset import ClipRequest, LoadedClip, readable
from losh.data.clips.samples import Sample
from losh.errors import UserError, is_out_of_memory
from losh.train.clip_training import ClipTraining

_VARIABLE = "LOSH_CLIPS_PER_DEVICE"
_PEAK = 1.5
"""A CPU's peak memory over the activations that a clip keeps: temporaries and heap fragments."""
_FIELDS = ("micro_batch", "checkpointing")
_Size = tuple[int, int]


@dataclass(frozen=True)
class _Setting:
    micro_batch: int
    """Clips of a forward and backward pass."""
    checkpointing: bool

    def __str__(self) -> str:
        how = "with" if self.checkpointing else "without"
        return f"micro-batches of {self.micro_batch} clip(s), {how} activation checkpointing"


class MicroBatching:
    """Sets the task's micro-batch size and the model's checkpointing, alike in all processes.

    Args:
        share: the most clips of a step that one process gets.
        record: a JSON file that keeps the choice; see `_earlier_limit`.
        resumes: whether the training has a saved state.
    """

    def __init__(
        self,
        task: ClipTraining,
        dataset: AugmentedClips,
        share: int,
        params: TrainParams,
        processes: Processes,
        record: Path,
        resumes: bool,
    ) -> None:
        self.task, self.dataset, self.share = task, dataset, share
        self.params, self.processes, self.record = params, processes, record
        remove = shlex.join(["rm", str(record)])
        found = read_json(record, remove) if processes.is_main and record.exists() else {}
        self._record: dict[str, Any] = processes.gather(found)[0]
        self.chosen = {key: value for key, value in self._record.items() if key in _FIELDS}
        """The setting in use, as the record and metrics/train.json have it."""
        self._device = processes.gather(_device_name(processes.device))[0]
        if self._record.get("device", self._device) != self._device:
            self._record = {}
        if not resumes:
            self._record.pop("first", None)
        limit, self._why_limited = self._earlier_limit()
        self._settings = _settings(share, params.checkpoint_blocks, limit, params.micro_batch)
        self._fastest = _settings(share, params.checkpoint_blocks, None, params.micro_batch)[0]
        self._checkpointing = params.checkpoint_blocks
        self._kept: dict[bool, float] = {}
        self._room = _room_on_host(list(task.model.parameters()))

    def _earlier_limit(self) -> tuple[_Setting | None, str]:
        """Return the fastest setting that earlier starts on this kind of device allow, and why.

        What a start found to fit depends on other programs, and is tried anew. Only a resumed
        training keeps its first setting, to be exact, unless `train.micro_batch` asks for one.
        """
        if limit := self._record.get("limit"):
            return _Setting(**limit), "memory ran out in an earlier step"
        if "first" in self._record and self.params.micro_batch is None:
            return _Setting(**self._record["first"]), "the saved steps began with this one"
        return None, ""

    def _write(self, setting: _Setting, **more: object) -> None:
        write_json(self.record, self._record | asdict(setting) | {"device": self._device} | more)

    def choose(self, attempt: Callable[[list[LoadedClip]], None]) -> None:
        """Take the fastest setting that fits the devices of all processes; print and record it.

        Args:
            attempt: does the forward and backward pass of the first micro-batch of these clips.

        Raises:
            UserError: none fits.
        """
        alone, padded = _largest_sizes(self.dataset)
        clip = _heaviest_clip(self.dataset, self.params.seed)
        if clip.features:  # they have the size of their own frames, and are never padded
            alone = padded = clip.frames.shape[1], clip.frames.shape[2]
        first = 0
        for setting in self._settings:
            fits = self._fits(setting, attempt, clip, alone, padded)
            torch.cuda.empty_cache()  # cuDNN, cuFFT and NCCL need memory outside PyTorch's cache
            if fits:
                break
            first += 1
        first = max(self.processes.gather(first))
        height, width = alone
        largest = f"{len(clip.frames)} frames of {width} x {height}"
        if first == len(self._settings):
            raise self._too_large(f"for the largest clip ({largest})")
        del self._settings[:first]
        self._use(self._settings[0])
        self.chosen = asdict(self._settings[0])
        if self.processes.is_main:
            self._record.setdefault("first", self.chosen)
            self._write(self._settings[0])
            print(
                f"train: {self.share} clip(s) per process and step, in {self._settings[0]}; the "
                f"largest clip has {largest}",
                flush=True,
            )
            is_limited = first == 0 and self._settings[0] != self._fastest
            self._note_if_not_as_asked(is_limited)
            if is_limited:
                print(
                    f"note: no faster setting was tried, because {self._why_limited}. To try "
                    f"again, remove {self.record}",
                    flush=True,
                )

    def _note_if_not_as_asked(self, is_limited: bool) -> None:
        asked, used = self.params.micro_batch, self._settings[0].micro_batch
        if asked in (None, used):
            return
        why = self._why_limited if is_limited else "more did not fit into memory"
        if whole_number(_VARIABLE):
            why = f"{_VARIABLE} is set"
        elif used == self.share:
            why = "a process has no more clips in a step"
        print(
            f"note: train.micro_batch is {asked}, but this run takes {used}, because {why}. Clips "
            "of different sizes are then padded differently, which changes the loss",
            flush=True,
        )

    def resume_smaller(self, where: str) -> NoReturn:
        """Record the next smaller setting, and have all processes resume from the last save.

        Raises:
            Restart: unless there is no smaller setting; then a UserError.
        """
        if len(self._settings) == 1:
            raise self._too_large(where)
        self._write(self._settings[1], limit=asdict(self._settings[1]))
        restart(
            self.processes,
            f"memory ran out {where}; the training resumes from its last save in "
            f"{self._settings[1]}",
        )

    def _too_large(self, where: str) -> UserError:
        last = self._settings[-1]
        ways = [f"unset {_VARIABLE}"] if last.micro_batch > 1 else []
        ways += ["end other programs on the device", "take a device with more memory"]
        return UserError(
            f"memory ran out on {self.processes.device.type} {where}, even in {last}",
            f"To keep the training as it is, {', or '.join(ways)}. train.precision bf16, a lower "
            "frames.window or smaller frames need less, but change the results",
        )

    def _use(self, setting: _Setting) -> None:
        self.task.micro_batch = setting.micro_batch
        if setting.checkpointing and not self._checkpointing:
            self.task.model.checkpoint_blocks()
            self._checkpointing = True

    def _fits(
        self,
        setting: _Setting,
        attempt: Callable[[list[LoadedClip]], None],
        clip: LoadedClip,
        alone: _Size,
        padded: _Size,
    ) -> bool:
        self._use(setting)
        size, device = alone if setting.micro_batch == 1 else padded, self.processes.device
        weights = list(self.task.model.parameters())
        try:
            if device.type != "cpu":
                reserved = torch.empty(_state_bytes(weights), dtype=torch.uint8, device=device)
                attempt([_with_size(clip, size)] * self.share)
                del reserved
                return True
            is_last = setting == self._settings[-1]  # an estimate is no reason to refuse a training
            if setting.checkpointing not in self._kept:
                self._kept[setting.checkpointing] = math.inf
                self._kept[setting.checkpointing] = _kept_bytes(
                    lambda: attempt([_with_size(clip, alone)]), weights, self._room, not is_last
                )
            clips = setting.micro_batch * math.prod(size) / math.prod(alone)
            return is_last or clips * self._kept[setting.checkpointing] <= self._room
        except (RuntimeError, MemoryError) as error:
            if not is_out_of_memory(error):
                raise
            self.task.model.zero_grad(set_to_none=True)
            return False


def _settings(
    share: int, checkpointing: bool, before: _Setting | None, wanted: int | None = None
) -> list[_Setting]:
    """List the settings from the fastest to the smallest, none above that of an earlier start.

    Micro-batches divide the share evenly: 5 + 5 + 2 clips need more memory than 4 + 4 + 4, and are
    no faster. The `wanted` size is tried with checkpointing before a smaller one, since that keeps
    the result.
    """
    share = min(share, wanted or share)
    sizes = sorted({math.ceil(share / passes) for passes in range(1, share + 1)}, reverse=True)
    if asked := whole_number(_VARIABLE):
        sizes = [min(asked, share)]
    elif before:
        most = min(before.micro_batch, share)
        sizes = [most, *(size for size in sizes if size < most)]
    checkpointing |= bool(before and before.checkpointing and sizes[0] <= before.micro_batch)
    if wanted and not checkpointing:
        return [_Setting(sizes[0], False), *(_Setting(size, True) for size in sizes)]
    settings = [_Setting(size, checkpointing) for size in sizes]
    return settings if checkpointing else [*settings, _Setting(sizes[-1], True)]


def _device_name(device: torch.device) -> str:
    return torch.cuda.get_device_name(device) if device.type == "cuda" else device.type


def _state_bytes(weights: list[torch.nn.Parameter]) -> int:
    """Return the size of the gradients and of AdamW's two moments."""
    return 3 * sum(x.nbytes for x in weights if x.requires_grad)


def _room_on_host(weights: list[torch.nn.Parameter]) -> float:
    """Return the bytes of activations that a process on a CPU may keep, beside other programs."""
    processes = int(os.environ.get("LOCAL_WORLD_SIZE", "1"))
    allowed = memory_limit() / processes - LIBRARIES - sum(x.nbytes for x in weights)
    free = psutil.virtual_memory().available / processes
    return (min(allowed, free) - _state_bytes(weights)) / _PEAK


def _kept_bytes(
    run: Callable[[], None], weights: list[torch.nn.Parameter], room: float, may_stop: bool
) -> int:
    """Return the bytes of activations that `run` keeps for its backward pass.

    Raises:
        MemoryError: if it `may_stop`, as soon as they are more than `room`.
    """
    seen, total = {x.untyped_storage().data_ptr() for x in weights}, 0

    def count(x: Tensor) -> Tensor:
        nonlocal total
        storage = x.untyped_storage()
        if storage.data_ptr() not in seen:
            seen.add(storage.data_ptr())
            total += storage.nbytes()
        if total > room / 4:
            return_freed_memory()
        if total > room and may_stop:
            raise MemoryError
        return x.detach()

    with torch.autograd.graph.saved_tensors_hooks(count, lambda x: x):
        run()
    return total


def _largest_sizes(dataset: AugmentedClips) -> tuple[_Size, _Size]:
    """Return (height, width) of the largest clip, and of the tallest padded to the widest."""
    clips = 2 if dataset.params.pairs.probability else 1
    sizes = [(height, clips * width) for height, width in _sizes(dataset)]
    heights, widths = zip(*sizes, strict=True)
    return max(sizes, key=math.prod), (max(heights), max(widths))


def _sizes(dataset: AugmentedClips) -> Iterator[_Size]:
    """Yield the largest size that `draw_transform` can give each shape of frame and of crop."""
    params, usual = dataset.params, dataset.input_size
    short = max(params.short_sides or [usual.short_side])
    limit = params.long_side or usual.long_side
    rows = (dataset.frames[group[0].dataset].videos[group[0].video] for group in dataset.groups)
    if params.crop.probability < 1:
        for frame in sorted({(row["height"], row["width"]) for row in rows}):
            yield network_size(*frame, short, limit)
    if params.crop.probability:
        short = max(params.crop.final_short_sides or [short])
        limit = params.crop.final_long_side or limit
        smallest, largest = params.crop.sides
        for side in range(smallest, largest + 1):
            size = network_size(smallest, side, short, limit)
            yield from (size, (size[1], size[0]))


def _heaviest_clip(dataset: AugmentedClips, seed: int) -> LoadedClip:
    """Load the clip with the most expressions, then the most target masks, then the most pixels."""

    def weight(group: list[Sample]) -> tuple[int, int, int]:
        first = group[0]
        row = dataset.frames[first.dataset].videos[first.video]
        shown = (row["instances"].get(str(first.window[k]), ()) for k in first.annotated)
        size = dataset.input_size.size_of(row["height"], row["width"])
        return len(group) * len(first.annotated), len(set().union(*shown)), math.prod(size)

    index = max(range(len(dataset.groups)), key=lambda i: weight(dataset.groups[i]))
    return readable([dataset[ClipRequest(index, (seed, 0, 0))]])[0]


def _with_size(clip: LoadedClip, size: _Size) -> LoadedClip:
    """Pad or cut a clip to (height, width); `make_batch` does the same with its flow."""
    edges = 0, size[1] - clip.frames.shape[2], 0, size[0] - clip.frames.shape[1]
    return replace(
        clip,
        frames=F.pad(clip.frames, (0, 0, *edges)),
        masks=F.pad(clip.masks, edges),
        void=[None if x is None else F.pad(x, edges) for x in clip.void],
    )
