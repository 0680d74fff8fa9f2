"""Record the time and memory of each stage's last run, for the report and for a trial."""

import contextlib
import json
import os
import platform
import resource
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path

from losh.core.runtime.files import write_json
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.machine import core_count
from losh.core.runtime.progress import listening
from losh.errors import disk_advice

RECORDS = SCRATCH / "stages"


def stage_name() -> str:
    return "@".join([Path(sys.argv[0]).stem, *sys.argv[1:2]])


@dataclass(frozen=True)
class StageRecord:
    """Time and memory of a stage's last successful run on this machine."""

    stage: str
    """Its name in DVC: `train`, `evaluate@moving_shapes`."""
    seconds: float
    """Without Python's own start."""
    memory_mb: int
    """Peak of the largest process."""
    gpu_memory_mb: int | None
    """Peak of PyTorch's memory on the main process's GPU; None without one."""
    processes: int
    device: str
    """The GPU's name, or `CPU`, and the cores that the process may use."""
    item_seconds: float = 0.0
    """The part of `seconds` that grows with the number of videos, samples or steps."""


class _ItemClock:
    """Times the items of a stage's own progress bars: those whose first word is in its name.

    The first item also loads models and starts workers, so a bar's speed is taken after it. Items
    may come in batches, so it is taken up to the last but one that is shown.
    """

    def __init__(self, stage: str) -> None:
        self.words = stage.partition("@")[0].split("_")
        self.bars: list[list[tuple[float, float]]] = []
        """Of each bar, (part done, time) at its start, its first item, and the last two."""

    def __call__(self, done: float, title: str) -> None:
        if title.partition(" ")[0].rstrip(",") not in self.words:
            return
        if not self.bars or done < self.bars[-1][-1][0]:
            self.bars.append([(done, time.monotonic())])
        elif done > self.bars[-1][-1][0]:
            self.bars[-1].append((done, time.monotonic()))
            del self.bars[-1][2:-2]

    def seconds(self) -> float:
        """Return the time that all items would have taken at their bars' speeds."""
        total = 0.0
        for points in (bar for bar in self.bars if len(bar) > 1):
            first, last = {2: points, 3: points[1:]}.get(len(points), (points[1], points[-2]))
            total += (last[1] - first[1]) / (last[0] - first[0]) * (1 - points[0][0])
        return total


@contextlib.contextmanager
def recorded(folder: Path = RECORDS) -> Iterator[None]:
    """Write a record of the block to `folder` if it succeeds and this is the main process.

    Raises:
        UserError: a disk is full. Each process of a stage runs in this block.
    """
    start, clock = time.monotonic(), _ItemClock(stage_name())
    with disk_advice(Path("data"), SCRATCH, Path(tempfile.gettempdir())), listening(clock):
        yield
    # A process that has launched others has the size of their world, and no rank.
    launched = "WORLD_SIZE" in os.environ and "RANK" not in os.environ
    if launched or os.environ.get("RANK", "0") != "0":
        return
    torch = sys.modules.get("torch")  # a stage without tensors has not imported it
    gpu = torch.cuda if torch and torch.cuda.is_initialized() else None
    with contextlib.suppress(OSError):  # no reason for a stage to fail
        record = StageRecord(
            stage=stage_name(),
            seconds=round(time.monotonic() - start, 1),
            memory_mb=round(_peak_memory() / 1e6),
            gpu_memory_mb=round(gpu.max_memory_allocated() / 1e6) if gpu else None,
            processes=int(os.environ.get("WORLD_SIZE", "1")),
            device=f"{gpu.get_device_name() if gpu else 'CPU'}, {core_count()} cores",
            item_seconds=round(clock.seconds(), 3),
        )
        write_json(folder / f"{record.stage}.json", asdict(record))


def _peak_memory() -> int:
    """Return the peak memory in bytes of this process or of the largest that it started.

    Linux's getrusage includes what this process was before it became Python, a fork of DVC; VmHWM
    does not (proc(5)).
    """
    if platform.system() == "Darwin":  # no /proc, and getrusage counts bytes
        users = (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)
        return max(resource.getrusage(who).ru_maxrss for who in users)
    status = Path("/proc/self/status").read_text()
    own = int(status.partition("VmHWM:")[2].split()[0])
    return 1024 * max(own, resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)


def read_records(folder: Path = RECORDS) -> dict[str, StageRecord]:
    """Return every record by its stage's name, without those of other versions."""
    records = {}
    for path in sorted(folder.glob("*.json")):
        with contextlib.suppress(ValueError, TypeError):
            record = StageRecord(**json.loads(path.read_text(encoding="utf-8")))
            records[record.stage] = record
    return records
