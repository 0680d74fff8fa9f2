"""A training that is stopped in any way resumes to exactly the weights of an undisturbed one."""

import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import pytest
import torch
from fixtures.launched_training import finished, start_training, stopped_at, train_each
from fixtures.tiny_training import tiny_params
from safetensors.torch import load_file

from losh.errors import UserError
from losh.networks.losh.checkpoint import build_model
from losh.networks.losh.losh import LoSh
from losh.networks.losh.text_encoder import TextEncoder
from losh.train import building
from losh.train.trainer import Trainer
from losh.train.training import train

DROPOUT = {"mttr__dropout": 0.1}  # so that random numbers matter
TWO = {"LOSH_PROCESSES": "2"}


@pytest.fixture(scope="module")
def undisturbed(tiny_data: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A training in one process that nothing interrupted."""
    out = tmp_path_factory.mktemp("undisturbed")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LOSH_DEVICE", "cpu")
        train_each(out, tiny_data, [DROPOUT])
    return out


@pytest.fixture(scope="module")
def undisturbed_two(tiny_data: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A training in two processes that nothing interrupted."""
    out = tmp_path_factory.mktemp("undisturbed_two")
    finished(start_training(out, tiny_data, DROPOUT, **TWO))
    return out


def outputs(out: Path) -> list[bytes]:
    return [
        (out / name).read_bytes()
        for name in ("model/last.safetensors", "model/model.safetensors", "metrics/train.json")
    ]


def wait_for_state(out: Path, process: subprocess.Popen) -> None:
    deadline = time.monotonic() + 240
    while not list(out.glob("scratch/train/*/state.pt")):
        assert process.poll() is None and time.monotonic() < deadline
        time.sleep(0.02)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("number", "send"),
    [
        (signal.SIGTERM, os.killpg),  # as Slurm and systemd do: the loading processes get it too
        (signal.SIGKILL, os.kill),
    ],
)
def test_a_killed_training_resumes(
    number: signal.Signals,
    send: Callable[[int, int], None],
    undisturbed: Path,
    tiny_data: Path,
    tmp_path: Path,
):
    # Saved at every step, so that there is a state wherever the kill falls.
    env = {"LOSH_SAVE_EVERY": "0", "LOSH_WORKERS": "2"}
    process = start_training(tmp_path, tiny_data, DROPOUT, forked=False, **env)
    wait_for_state(tmp_path, process)
    send(process.pid, number)
    output, _ = process.communicate(timeout=180)
    assert process.returncode == (-9 if number == signal.SIGKILL else 128 + number), output
    assert not (tmp_path / "model").exists(), "a stopped training must leave no output"
    finished(start_training(tmp_path, tiny_data, DROPOUT))
    assert outputs(tmp_path) == outputs(undisturbed)


@pytest.mark.integration
def test_two_processes_that_are_stopped_resume(
    undisturbed_two: Path, tiny_data: Path, tmp_path: Path
):
    process = start_training(tmp_path, tiny_data, DROPOUT, forked=False, **TWO, LOSH_SAVE_EVERY="0")
    wait_for_state(tmp_path, process)
    os.killpg(process.pid, signal.SIGINT)  # as a terminal does
    output, _ = process.communicate(timeout=120)
    assert process.returncode == 130 and "Traceback" not in output, output
    assert not (tmp_path / "model").exists()
    finished(start_training(tmp_path, tiny_data, DROPOUT, **TWO))
    assert outputs(tmp_path) == outputs(undisturbed_two)


@pytest.mark.slow
def test_a_lost_torchrun_agent_comes_back_and_the_weights_are_the_same(
    undisturbed_two: Path, tiny_data: Path, tmp_path: Path
):
    """As docs/cluster.md starts it on two nodes that share a folder."""
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        port = free.getsockname()[1]
    options = ["--nnodes=2", "--nproc-per-node=1", "--max-restarts=3", "--local-addr=127.0.0.1"]
    options += ["--rdzv-backend=c10d", f"--rdzv-endpoint=127.0.0.1:{port}", "--rdzv-id=losh"]
    options += ["--rdzv-conf=keep_alive_interval=1,keep_alive_max_attempt=3,join_timeout=300"]
    env = {"GLOO_SOCKET_IFNAME": "lo", "TORCH_DISABLE_SHARE_RDZV_TCP_STORE": "1"}

    def agent() -> subprocess.Popen:
        return start_training(
            tmp_path, tiny_data, DROPOUT, torchrun=options, LOSH_SAVE_EVERY="0", **env
        )

    first = agent()
    while socket.socket().connect_ex(("127.0.0.1", port)) != 0:
        assert first.poll() is None
        time.sleep(0.1)
    second = agent()
    try:
        wait_for_state(tmp_path, second)
        os.killpg(second.pid, signal.SIGKILL)
        assert not (tmp_path / "model").exists()
        third = agent()
        finished(third)
        finished(first)
    finally:
        for process in (first, second):
            process.kill()
    assert outputs(tmp_path) == outputs(undisturbed_two)


ALL_AUGMENTATIONS = {
    "train__augmentation__reverse": 0.5,
    "train__augmentation__short_sides": [40, 48],
    "train__augmentation__crop__probability": 0.5,
    "train__augmentation__crop__short_sides": [60],
    "train__augmentation__crop__sides": [40, 56],
    "train__augmentation__colour__probability": 0.5,
    "train__augmentation__short_text": 0.5,
}


def counting_model(*params: object) -> LoSh:
    """A model with a buffer that every training step changes, as a running mean would."""
    model = build_model(*params)
    model.register_buffer("steps", torch.zeros(()))

    def count(*_: object) -> None:
        model.steps += model.training

    model.register_forward_hook(count)
    return model


@pytest.mark.parametrize(
    "base",
    ["sgmg", *(pytest.param(x, marks=pytest.mark.integration) for x in ("mttr", "referformer"))],
)
def test_buffers_augmentation_and_a_trained_text_encoder_resume_to_the_bit(
    base: str, tiny_data: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    params = tiny_params(
        model__base=base,
        train__epochs=1,
        train__short_side=40,
        train__text_encoder_learning_rate=1e-3,
        train__validation_fraction=0.0,
        **{f"{base}__dropout": 0.1},
        **ALL_AUGMENTATIONS,
    )

    def learnt(out: Path) -> dict[str, torch.Tensor]:
        train(params, out / "model", out / "metrics", tiny_data, out / "scratch")
        return load_file(out / "model" / "last.safetensors")

    monkeypatch.setenv("LOSH_WORKERS", "0")
    monkeypatch.setattr(building, "build_model", counting_model)
    whole = learnt(tmp_path / "whole")
    assert not list(tmp_path.rglob("text_features*")), "features of a trained encoder were kept"
    with stopped_at(2):
        learnt(tmp_path / "stopped")
    resumed = learnt(tmp_path / "stopped")
    assert all(torch.equal(value, resumed[name]) for name, value in whole.items())
    assert whole["steps"] > 2
    before = TextEncoder("embedded", pooled=base != "mttr").state_dict()
    moved = [
        not torch.equal(whole[f"base.text_encoder.{name}"], value) for name, value in before.items()
    ]
    assert sum(moved) > 0.5 * len(moved), "the encoder did not learn"


def test_muon_resumes_with_its_schedule(tiny_data: Path, tmp_path: Path):
    params = tiny_params(
        mttr__d_model=64,
        mttr__encoder_layers=1,
        mttr__decoder_layers=1,
        train__muon_learning_rate=0.01,
        train__epochs=1,
        train__steps_per_epoch=2,
        train__batch_size=1,
        train__schedule="cosine",
        train__validation_fraction=0.0,
    )

    def learnt(out: Path) -> dict[str, torch.Tensor]:
        train(params, out / "model", out / "metrics", tiny_data, out / "scratch")
        return load_file(out / "model" / "last.safetensors")

    with stopped_at(1):
        learnt(tmp_path / "stopped")
    resumed, whole = learnt(tmp_path / "stopped"), learnt(tmp_path / "whole")
    torch.testing.assert_close(resumed, whole, atol=0, rtol=0)
    (state,) = tmp_path.glob("whole/scratch/train/*/state.pt")
    assert torch.load(state, weights_only=True)["optimizer"]["parts"][1]["state"], "Muon ran"


@pytest.mark.integration
def test_a_stopped_experiment_leaves_its_state_in_the_repository(
    tiny_data: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """DVC deletes the copy in which it ran."""
    copy = tmp_path / ".dvc/tmp/exps/tmp1"
    copy.mkdir(parents=True)
    monkeypatch.chdir(copy)
    with stopped_at(1):
        train(tiny_params(), copy / "model", copy / "metrics", tiny_data)
    assert list(tmp_path.glob("scratch/train/*/state.pt"))


def test_the_signal_handlers_are_restored_when_training_raises(
    tiny_data: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    before = signal.getsignal(signal.SIGTERM)

    def fail(*_: object) -> None:
        assert signal.getsignal(signal.SIGTERM) != before
        raise UserError("in the middle")

    monkeypatch.setattr(Trainer, "run_epoch", fail)
    with pytest.raises(UserError, match="in the middle"):
        train(tiny_params(), tmp_path, tmp_path, tiny_data, tmp_path / "scratch")
    assert signal.getsignal(signal.SIGTERM) == before
