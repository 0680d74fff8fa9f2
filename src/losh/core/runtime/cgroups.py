"""The limits of a container or a Slurm job: Linux's control groups, versions 1 and 2."""

import math
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

CGROUPS = Path("/sys/fs/cgroup")
_MEMBERSHIP = Path("/proc/self/cgroup")
_MEMORY_FILES = ("memory.max", "memory.limit_in_bytes")


def core_quota() -> float:
    """Return the cores' worth of CPU time that this process may take; inf without a quota."""
    quotas = [math.inf]
    for folder in _folders("cpu"):
        for names in (["cpu.max"], ["cpu.cfs_quota_us", "cpu.cfs_period_us"]):
            match _numbers(folder, *names):
                case [quota, period] if quota > 0 and period > 0:
                    quotas.append(quota / period)
    return min(quotas)


def memory_quota() -> float:
    """Return the bytes of memory that this process may take, without swap; inf without a limit."""
    files = ((one, name) for one in _folders("memory") for name in _MEMORY_FILES)
    return min((n for file in files for n in _numbers(*file) if n > 0), default=math.inf)


def _folders(controller: str) -> Iterator[Path]:
    """Yield this process's group and those above it, in both versions.

    Slurm limits the job, above its steps. A container often sees its own group as the root.
    """
    groups = {"": "/", controller: "/"}
    with suppress(OSError, ValueError):  # not Linux
        for line in _MEMBERSHIP.read_text().splitlines():
            _, names, group = line.split(":", 2)
            if not names or controller in names.split(","):
                groups |= dict.fromkeys([names, controller] if names else [""], group)
    for mount, group in groups.items():
        inner = Path(group.lstrip("/"))
        yield from (CGROUPS / mount / folder for folder in (inner, *inner.parents))


def _numbers(folder: Path, *names: str) -> list[int]:
    """Return the numbers in some files; none if a file is missing or says "max"."""
    try:
        return [int(word) for name in names for word in (folder / name).read_text().split()]
    except OSError, ValueError:
        return []
