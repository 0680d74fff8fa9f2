"""Old drivers, GPUs without kernels and MPS, with stand-ins for nvidia-smi and torch's queries."""

import re

import pytest
import torch

from losh.commands.doctor import version_line
from losh.core.runtime import machine
from losh.core.runtime.distributed import processes_wanted
from losh.core.runtime.gpus import driver_problem, kernel_problem
from losh.errors import UserError


@pytest.fixture
def equip(tmp_path, monkeypatch):
    def equip(
        driver="580.65.06", gpus=(), built=("sm_75", "sm_86", "sm_90a"), cuda="13.2", sm="8.6"
    ):
        answer = f'case "$1" in *compute_cap) echo {sm};; *) echo {driver};; esac'
        (tmp_path / "nvidia-smi").write_text(f"#!/bin/sh\n{answer}\n")
        (tmp_path / "nvidia-smi").chmod(0o755)
        monkeypatch.setattr("torch.version.cuda", cuda)
        monkeypatch.setattr("torch.cuda.is_available", lambda: bool(gpus))
        monkeypatch.setattr("torch.cuda.device_count", lambda: len(gpus))
        monkeypatch.setattr("torch.cuda.get_arch_list", lambda: built)
        monkeypatch.setattr("torch.cuda.get_device_capability", gpus.__getitem__)

    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr("torch.cuda.get_device_name", lambda gpu: "Tesla")
    monkeypatch.setattr("torch.cuda.mem_get_info", lambda gpu: (2**30, 2**31))
    for name in ("LOSH_DEVICE", "LOSH_PROCESSES", "CUDA_VISIBLE_DEVICES"):
        monkeypatch.delenv(name, raising=False)
    machine._warn_of_driver.cache_clear()
    return equip


@pytest.mark.parametrize(
    ("cuda", "cause"),
    [("13.2", "driver 535.104.05 is too old"), ("12.6", "finds no GPU"), (None, "without CUDA")],
)
def test_a_gpu_that_torch_does_not_find_is_named_once(equip, capsys, cuda, cause):
    equip("535.104.05", cuda=cuda)
    machine.check_device()
    (line,) = capsys.readouterr().err.splitlines()
    assert cause in line and cause in version_line()
    assert machine.pick_device().type == "cpu" and capsys.readouterr().err == ""


@pytest.mark.parametrize("choice", [("LOSH_DEVICE", "cpu"), ("CUDA_VISIBLE_DEVICES", "")])
def test_who_chooses_the_cpu_is_not_warned(equip, monkeypatch, capsys, choice):
    equip("535.104.05")
    monkeypatch.setenv(*choice)
    machine.check_device()
    assert machine.pick_device().type == "cpu" and capsys.readouterr().err == ""


def test_a_gpu_without_kernels_is_refused_and_doctor_lists_all(equip):
    equip(gpus=[(8, 6), (7, 0)])
    with pytest.raises(UserError, match=r"GPU 1.*sm_70.*sm_75"):
        machine.check_device()
    assert machine.pick_device() == torch.device("cuda", 0)
    assert re.search(r"1 of 2 GiB.*GPU 1.*sm_70", version_line())


@pytest.mark.parametrize(
    ("gpu", "built", "runs"),
    [
        ((8, 9), "sm_86", True),
        ((8, 0), "sm_86", False),
        ((12, 0), "sm_90", False),
        ((12, 0), "compute_90", True),
        ((9, 4), "gfx942", True),
    ],
)
def test_which_kernels_run_on_which_gpu(equip, gpu, built, runs):
    equip(gpus=[gpu], built=[built])
    assert (kernel_problem(0) is None) == runs


def test_mps_is_used_where_asked_by_one_process(equip, monkeypatch):
    equip("none")
    monkeypatch.setattr("torch.backends.mps.is_available", lambda: True)
    assert machine.pick_device().type == "cpu" and "LOSH_DEVICE=mps" in version_line()
    monkeypatch.setenv("LOSH_DEVICE", "mps")
    assert machine.pick_device().type == "mps" and processes_wanted(on_cpu=2) == 1
    monkeypatch.setattr("torch.backends.mps.is_available", lambda: False)
    with pytest.raises(UserError, match="no Apple GPU"):
        machine.check_device()


@pytest.mark.parametrize(
    ("driver", "sm", "said", "unsaid"),
    [
        ("535.183.01", "7.0", "2.10", "580"),
        ("535.183.01", "6.1", "cu126", "2.10"),
        ("580.65.06", "6.1", "cu126", "nvidia-smi"),
        ("470.82.01", "7.0", "driver 525", "580"),
        ("470.82.01", "3.7", "No build", "Install"),
        ("535.183.01", "8.0", "driver 580", "cu126"),
        ("535.183.01", "unknown field", "driver 580", "cu126"),
    ],
)
def test_the_advice_fits_the_gpu(equip, driver, sm, said, unsaid):
    equip(driver, sm=sm)
    assert said in driver_problem() and unsaid not in driver_problem()
