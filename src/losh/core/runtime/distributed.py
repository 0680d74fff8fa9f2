"""One process or many: start them, join them, sum over them.

`launch` starts the processes of one machine; torchrun those of several (docs/cluster.md).
"""

import atexit
import logging
import os
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import timedelta
from multiprocessing.connection import wait
from multiprocessing.process import BaseProcess
from pathlib import Path
from typing import Any, NoReturn

import torch
import torch.distributed as dist
import torch.multiprocessing as mp
from tqdm import tqdm

from losh.core.runtime.machine import (
    core_count,
    keep_freed_memory,
    limit_threads,
    pick_device,
    seconds,
    whole_number,
)
from losh.core.runtime.ranks import Rank
from losh.core.runtime.stopping import KILLED, SIGNALS, Stopped, StopRequest, handling, say_stopped
from losh.core.runtime.timing import recorded
from losh.errors import AFTER_A_KILL, AFTER_A_STALL, UserError, failure_line, first_line

RENDEZVOUS = "LOSH_RENDEZVOUS"
"""Environment variable: the address where the processes of `launch` meet; torchrun has its own."""

PATIENCE = timedelta(days=1)
"""`gather` and `wait` wait so long: one process may have the longest videos of a dataset."""
_STALL_LIMIT = 600.0
"""Seconds that a step waits for the other processes, as NCCL's own default."""
_FIRST_EXCHANGE = 120.0
"""Seconds for the first sum of one number, in which NCCL connects the GPUs."""
_GRACE = 30
"""Seconds in which a process may save its state after its launcher has died."""
_AFTER_A_SIGNAL = 60
"""Seconds in which the processes may finish a step and save their state."""
_patient_group: Any = None
"""The Gloo group of `PATIENCE`. The default group, of a step's sums, has `stall_limit`."""
_to_launcher: Any = None
"""The pipe through which a process of `launch` reports its error."""


class Restart(UserError):
    """The work can go on if all processes start again; see `restart`."""


@dataclass(frozen=True)
class Processes(Rank):
    """This process among `world` processes."""

    rank: int = field()
    world: int = field()
    device: torch.device = field()

    def sum(self, values: torch.Tensor) -> torch.Tensor:
        """Return the sum of a tensor over all processes, on its device.

        Numbers on the CPU go through gloo. Through NCCL, reading their sum would wait for all that
        the GPU has yet to do.
        """
        if self.world > 1:
            values = values.clone()
            dist.all_reduce(values)
        return values

    def gather(self, value: object) -> list:
        """Return the value of every process, in rank order."""
        if self.world == 1:
            return [value]
        gathered: list = [None] * self.world
        dist.all_gather_object(gathered, value, group=_patient_group)
        return gathered

    def main_sees(self, path: Path) -> bool:
        """Return, in every process, whether the main one finds a file.

        The others do not look: a network file system remembers for a while that it was missing.
        """
        return self.gather(self.is_main and path.exists())[0]

    def wait(self) -> None:
        """Wait until all processes are here."""
        if self.world > 1:
            dist.barrier(group=_patient_group)

    @contextmanager
    def stalled_after(self, limit: float, what: str) -> Iterator[None]:
        """End this process with an error if others keep it in the block for `limit` seconds."""

        def end() -> None:  # the main thread may be inside NCCL, where no exception reaches it
            line = f"{what} stalled for {limit:.0f} s. {AFTER_A_STALL}"
            if _to_launcher:
                _to_launcher.send(line)
            else:
                os.write(2, f"\nerror: {line}\n".encode())
            os._exit(1)

        timer = threading.Timer(limit, end)
        timer.daemon = True
        if self.world > 1:
            timer.start()
        try:
            yield
        finally:
            timer.cancel()

    def try_exchange(self) -> None:
        """Sum one number on the devices. GPUs that cannot reach each other hang in this."""
        if self.world > 1:
            self.wait()
            limit = seconds("LOSH_STALL_LIMIT", 0) or _FIRST_EXCHANGE
            with self.stalled_after(limit, "the first exchange between the devices"):
                self.sum(torch.ones(1, device=self.device)).item()


def stall_limit() -> float:
    """Return the seconds after which a training's processes stop waiting for each other."""
    return seconds("LOSH_STALL_LIMIT", 0) or _STALL_LIMIT


def start() -> Processes:
    """Join the processes that `launch` or torchrun started, or be the only one.

    Raises:
        UserError: Gloo cannot connect them.
    """
    global _patient_group
    rank, world, local = (
        int(os.environ.get(name, default))
        for name, default in (("RANK", 0), ("WORLD_SIZE", 1), ("LOCAL_RANK", 0))
    )
    device = pick_device(local)
    if device.type == "cuda":
        torch.cuda.set_device(device)
    if world > 1 and not dist.is_initialized():
        backend = "cpu:gloo,cuda:nccl" if device.type == "cuda" else "gloo"
        address, limit = os.environ.get(RENDEZVOUS), timedelta(seconds=stall_limit())
        store = None
        if folder := os.environ.get("LOSH_MEETING_FOLDER"):  # of scripts/slurm/stage.sbatch
            # Each round needs a new file. torchrun draws a port for it, whereas its count of
            # restarts differs between the nodes.
            store = dist.FileStore(f"{folder}/round-{os.environ['MASTER_PORT']}", world)
        try:
            dist.init_process_group(
                backend,
                timeout=limit,
                init_method=address,
                store=store,
                rank=rank,
                world_size=world,
            )
            _patient_group = dist.new_group(backend="gloo", timeout=PATIENCE)
        except RuntimeError as error:
            if "gloo" not in str(error).lower():
                raise
            # Gloo takes the address of the host's name, on Debian and Ubuntu often a loopback one.
            raise UserError(
                f"the processes cannot reach each other ({first_line(error)})",
                "Set GLOO_SOCKET_IFNAME on each machine to the interface that they share, such as "
                "eth0; `ip -brief address` lists them",
            ) from None
    return Processes(rank, world, device)


def stop() -> None:
    """Leave the process group, if there is one."""
    # Call this in `finally`. After an error NCCL would wait for operations that the others never
    # join; without this call it drops them when the process ends.
    global _patient_group
    failed = sys.exc_info()[0] is not None
    if dist.is_initialized() and not (failed and "nccl" in dist.get_backend()):
        dist.destroy_process_group()
        _patient_group = None


def restart(processes: Processes, why: str) -> NoReturn:
    """End this process's work, and ask that all processes start it again.

    The others may be waiting for it in the middle of a step, so they cannot be told. `launch`
    starts them again, and so does torchrun with --max-restarts. A single process catches the error.

    Raises:
        Restart: always.
    """
    print(f"note: {why}", flush=True)
    if processes.world > 1 and RENDEZVOUS in os.environ:
        _restart_mark().touch()  # now: another process may fail first, when this one leaves
    raise Restart("restarting all workers", "If they do not restart, run the same command again")


def _restart_mark() -> Path:
    return Path(os.environ[RENDEZVOUS].removeprefix("file://")).with_name("restart")


def read_later(values: torch.Tensor) -> Callable[[], list[float]]:
    """Begin to copy a tensor to the CPU; return what waits for that alone, and gives its values."""
    copy = values.to("cpu", non_blocking=values.is_cuda)  # nothing below waits for MPS
    copied = torch.cuda.Event() if values.is_cuda else None
    if copied is not None:
        copied.record()

    def read() -> list[float]:
        if copied is not None:
            copied.synchronize()
        return copy.tolist()

    return read


def processes_wanted(on_cpu: int = 1, batch_size: int | None = None) -> int:
    """Return how many processes to run on this machine.

    LOSH_PROCESSES, else one per visible GPU, else `on_cpu` or as many as there are cores; but no
    more than the batch has clips. On MPS always one: processes cannot sum its tensors.
    """
    device = pick_device().type
    if device == "mps":
        return 1
    wanted, on_gpus = whole_number("LOSH_PROCESSES"), device == "cuda"
    if wanted is not None:
        if on_gpus and wanted > torch.cuda.device_count():
            raise UserError(
                f"LOSH_PROCESSES is {wanted}, and there are {torch.cuda.device_count()} GPUs",
                "Give at most one process for each, or set LOSH_DEVICE=cpu",
            )
        return wanted
    available = torch.cuda.device_count() if on_gpus else min(on_cpu, core_count())
    count = min(available, batch_size or available)
    if on_gpus and count < available and "RANK" not in os.environ:
        print(f"{count} of {available} GPUs are used: train.batch_size is {batch_size}")
    return count


def launch(work: Callable[[], object], count: int) -> None:
    """Run `work` in `count` processes, or here if one is enough or torchrun is in charge.

    If one process fails, the others end too; after a `restart` all start again. SIGTERM and Ctrl-C
    are passed on. A second one kills the processes, and so does a minute after the first.

    Args:
        work: a `functools.partial` of a module's function; each process calls `start` in it.
        count: the number of processes; on a CPU they share the cores.

    Raises:
        UserError: the first that a process raised.
        SystemExit: the exit code of the process that failed, or 128 + the signal's number.
    """
    if count == 1 or "RANK" in os.environ:
        work()
        return
    loopback = "lo0" if sys.platform == "darwin" else "lo"
    limit_threads(core_count() // count)
    os.environ.setdefault("GLOO_SOCKET_IFNAME", loopback)
    os.environ.setdefault("NCCL_SOCKET_IFNAME", loopback)
    os.environ["WORLD_SIZE"] = os.environ["LOCAL_WORLD_SIZE"] = str(count)
    logging.getLogger("torch.multiprocessing.spawn").setLevel(logging.ERROR)
    restarts = 0
    try:
        while not _launch_once(work, count):
            restarts += 1
            os.environ["LOSH_RESTART_COUNT"] = str(restarts)
    finally:
        os.environ.pop("LOSH_RESTART_COUNT", None)


def _launch_once(work: Callable[[], object], count: int) -> bool:
    """Run the processes to their end; return False if one has asked for a `restart`."""
    stop_request = StopRequest()

    def pass_on(number: int, _: object) -> None:
        stop_request.note(number)
        for child in mp.active_children():
            if child.pid:
                os.kill(child.pid, number)

    has_explained = mp.get_context("spawn").RawValue("b")
    with handling(SIGNALS, pass_on), tempfile.TemporaryDirectory() as folder:
        # No queue, whose semaphores a killed launcher would leak; no file, for a disk may be full.
        received, errors = mp.Pipe(duplex=False)
        os.environ[RENDEZVOUS] = f"file://{folder}/rendezvous"
        try:
            group = mp.start_processes(_run, (work, errors, has_explained), count, join=False)
            killed = _wait_for_end(group.processes, stop_request)
            while not group.join():
                pass
        except (mp.ProcessRaisedException, mp.ProcessExitedException) as error:
            if _restart_mark().exists() and not stop_request.signal:
                return False
            if received.poll():
                raise UserError(received.recv()) from None
            if stop_request.signal:
                if any(number == signal.SIGKILL for _, number in killed):
                    print(f"\n{KILLED}", file=sys.stderr)
                elif stop_request.signal == signal.SIGINT and not has_explained.value:
                    say_stopped()
                raise SystemExit(128 + stop_request.signal) from None
            if killed:  # the others' errors only say that they lost it
                rank, number = killed[0]
                what = f"rank {rank} was killed by signal {number} ({signal.strsignal(number)})"
                advice = AFTER_A_KILL
                if number == signal.SIGABRT:  # by which NCCL ends a process that waited too long
                    advice = f"If NCCL reports a timeout above, a GPU has stalled. {AFTER_A_STALL}"
                print(f"\nerror: {what}. {advice}", file=sys.stderr)
                raise SystemExit(128 + number) from None
            if isinstance(error, mp.ProcessRaisedException):
                raise  # with the process's traceback
            code = error.exit_code
            raise SystemExit(code if code >= 0 else 128 - code) from None
    return True


def _wait_for_end(ranks: list[BaseProcess], stop_request: StopRequest) -> list[tuple[int, int]]:
    """Wait until all have ended or one has failed; return rank and signal of the killed ones."""
    while True:
        if stop_request.is_repeated or stop_request.age > _AFTER_A_SIGNAL:
            for one in ranks:
                one.kill()
            for one in ranks:
                one.join(_GRACE)
        running = [one.sentinel for one in ranks if one.is_alive()]
        codes = [one.exitcode or 0 for one in ranks]
        if any(codes) or not running:
            return [(rank, -code) for rank, code in enumerate(codes) if code < 0]
        wait(running, 1)  # the children of a dead process keep its sentinel open


def _end_with_launcher(rank: int) -> None:
    """Ask this process to stop when its launcher dies, and end it if it does not.

    PyTorch's own SIGINT is lost during the imports and in a shell's background job, and a training
    heeds it only between steps.
    """
    launcher = mp.parent_process()
    assert launcher is not None
    launcher.join()
    os.kill(os.getpid(), signal.SIGTERM)
    time.sleep(_GRACE if rank == 0 else _GRACE + 2)  # the first must live to say why
    try:
        if rank == 0:
            os.write(2, f"\nerror: the launcher was killed. {AFTER_A_KILL}\n".encode())
    finally:
        os._exit(1)


def _refuse_breakpoint(*_: object, **__: object) -> None:
    """Stand in for pdb, which would end a process without a terminal and not say why."""
    raise UserError("a breakpoint needs a single process", "Set LOSH_PROCESSES=1")


def _run(rank: int, work: Callable[[], object], errors: Any, has_explained: Any) -> None:
    """Run `work` as process `rank` of a launch."""
    global _to_launcher
    _to_launcher = errors
    threading.Thread(target=_end_with_launcher, args=(rank,), daemon=True).start()
    tqdm.set_lock(threading.RLock())  # its own is a semaphore, which a killed process would leak
    os.environ["RANK"] = os.environ["LOCAL_RANK"] = str(rank)
    keep_freed_memory()
    if not os.environ.get("PYTHONBREAKPOINT"):  # it may name a debugger that needs no terminal
        sys.breakpointhook = _refuse_breakpoint
    try:
        with recorded():
            work()
    except BaseException as error:
        if line := failure_line(error):
            errors.send(line)
        if isinstance(error, SystemExit) and not isinstance(error, Stopped):
            has_explained.value = True  # a training has said where its state is
        code = error.code if isinstance(error, SystemExit) else 1
        # Threads of a process group that still lives can abort the interpreter's end (code 134).
        # This skips it, after multiprocessing has ended the loaders and flushed the output.
        atexit.register(os._exit, code if isinstance(code, int) else 1)
        raise
