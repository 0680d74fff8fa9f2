"""`losh doctor --gpu`, on a pretend GPU and without any."""

import os
import re

import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.fake_estimator import FakeEstimator
from fixtures.pretend_gpu import pretend_gpu

from losh.commands import gpu_check
from losh.commands.doctor import print_gpu_check


@pytest.fixture(autouse=True)
def elsewhere(tmp_path, monkeypatch):
    """An empty folder, which stays empty; RAFT has a test of its own on the pretend GPU."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("losh.data.flow.compute._new_estimator", lambda *_: FakeEstimator())
    monkeypatch.setattr(gpu_check, "BATCH_SIZE", 1)
    monkeypatch.setitem(gpu_check.TRAINING, "epochs", 2)
    yield
    assert not list(tmp_path.iterdir())


def rows(capsys):
    out = capsys.readouterr().out
    return dict(re.split("  +", line, maxsplit=1) for line in out.splitlines())


@pytest.mark.integration
def test_a_sound_gpu_agrees_with_the_cpu(capsys):
    with pretend_gpu("cuda") as gpu:
        variables = dict(os.environ)
        print_gpu_check()
        assert variables == os.environ
    results = rows(capsys)
    assert "Pretend GPU" in results["device"] and results["result"] == "GPU and CPU agree"
    for row in (results["train 1 x cuda"], results["predict cuda:0"]):
        assert re.fullmatch(r"bfloat16, .*\d s, .*: ok", row)
    assert re.fullmatch(r"float16, .*\d s, .*: ok", results["train 1 x cuda fp16"])
    assert gpu.operations > 0


@pytest.mark.integration
def test_a_gpu_that_learns_nothing_is_found_out(capsys, monkeypatch):
    update = torch._fused_adamw_

    def faulty(weights, *given, **options):
        if weights[0].is_cpu:
            update(weights, *given, **options)

    monkeypatch.setattr(torch, "_fused_adamw_", faulty)
    with pretend_gpu("mps"), one_line_error("differs", "LOSH_DEVICE=cpu"):
        print_gpu_check()
    results = rows(capsys)
    assert results["train 1 x mps"].endswith("DIFFERS") and results["predict mps"].endswith("ok")
    assert "result" not in results


@pytest.mark.parametrize("asked", ["", "cpu"])
def test_without_a_gpu_it_says_so(asked, capsys, monkeypatch):
    monkeypatch.setenv("LOSH_DEVICE", asked)
    monkeypatch.setattr("torch.cuda.is_available", lambda: asked == "cpu")
    with one_line_error("no GPU to check", "CPU"):
        print_gpu_check()
    assert capsys.readouterr() == ("", "")
