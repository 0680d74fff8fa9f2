"""A container's or a job's limits, from stand-ins for /sys/fs/cgroup, and a missing libGL."""

import os
import subprocess
import sys

import pytest
from fixtures.repository import ROOT

from losh.commands.doctor import _machine
from losh.core.runtime import cgroups, machine, parallel
from losh.core.runtime.memory import memory_limit
from losh.core.stage.startup import tune_process

GIB = 2**30
V1_CPU = {"cpu.cfs_quota_us": 250_000, "cpu.cfs_period_us": 100_000}
LAYOUTS = {
    "v2 in a container": ("0::/", {"": {"cpu.max": "250000 100000", "memory.max": 2 * GIB}}),
    "v2 in a job's step": (
        "0::/job/step",
        {
            "job": {"cpu.max": "250000 100000", "memory.max": 2 * GIB},
            "job/step": {"cpu.max": "max 100000", "memory.max": "max"},
        },
    ),
    "v1 in a container": (
        "5:memory:/docker/ab\n3:cpu,cpuacct:/docker/ab\n0::/",
        {"cpu,cpuacct": V1_CPU, "memory": {"memory.limit_in_bytes": 2 * GIB}},
    ),
    "v1 in a job": (
        "5:memory:/slurm/job\n3:cpuacct,cpu:/slurm/job",
        {
            "cpu": V1_CPU | {"cpu.cfs_quota_us": -1},
            "cpu/slurm/job": V1_CPU,
            "memory": {"memory.limit_in_bytes": 2**63 - 4096},
            "memory/slurm/job": {"memory.limit_in_bytes": 2 * GIB},
        },
    ),
}


@pytest.fixture
def host(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: range(64))
    monkeypatch.setattr(cgroups, "CGROUPS", tmp_path)
    monkeypatch.setattr(cgroups, "_MEMBERSHIP", tmp_path / "membership")
    for name in ("OMP_NUM_THREADS", "LOSH_WORKERS"):
        monkeypatch.delenv(name)
    return tmp_path


@pytest.mark.parametrize("layout", LAYOUTS)
def test_workers_threads_and_doctor_follow_the_limits(layout, host):
    membership, folders = LAYOUTS[layout]
    (host / "membership").write_text(f"{membership}\n")
    for folder, files in folders.items():
        (host / folder).mkdir(parents=True, exist_ok=True)
        for name, value in files.items():
            (host / folder / name).write_text(f"{value}\n")
    assert machine.worker_count(100) == 3 and machine.memory_size() == 2 * GIB <= memory_limit()
    assert dict(_machine(["torch"]))["memory"] == "2 GiB, 3 cores"
    with parallel._on_machine(100, parallel.WorkerRequirements(memory=1.5)) as mapping:
        assert mapping is map, "one worker fits"
    tune_process()
    assert os.environ["OMP_NUM_THREADS"] == "3"
    machine.limit_threads(1)  # as for each of three processes
    assert os.environ["OMP_NUM_THREADS"] == "1"


def test_without_limits_the_host_counts_and_a_users_threads_stay(host):
    tune_process()
    assert machine.core_count() == 64 and "OMP_NUM_THREADS" not in os.environ
    os.environ["OMP_NUM_THREADS"] = "5"
    machine.limit_threads(2)
    assert os.environ["OMP_NUM_THREADS"] == "5"


@pytest.mark.integration
@pytest.mark.parametrize(
    "words",
    [
        [ROOT / "stages/check.py"],
        [ROOT / "stages/extract_frames.py", "moving_shapes"],
        ["-m", "losh.cli", "predict", ROOT / "examples/shapes.mp4", "a star", "-o", "out.mp4"],
    ],
)
def test_without_libgl_the_cure_is_one_line(words, tmp_path):
    (tmp_path / "cv2.py").write_text("raise ImportError('libGL.so.1: cannot open shared object')")
    variables = os.environ | {"PYTHONPATH": f"{tmp_path}:{ROOT / 'src'}"}
    done = subprocess.run([sys.executable, *words], env=variables, capture_output=True, text=True)
    (line,) = done.stderr.splitlines()
    assert done.returncode == 1 and "libGL.so.1" in line and "libgl1" in line
