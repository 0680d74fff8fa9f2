"""Signals that reach a training outside of a step, twice, or in several processes."""

import signal
from types import SimpleNamespace

import pytest
from fixtures.tiny_training import tiny_params

from losh.core.runtime import stopping
from losh.train import training
from losh.train.clip_training import ClipTraining
from losh.train.trainer import Trainer


def test_a_stop_during_the_last_validation_is_obeyed_and_loses_nothing(
    tiny_data, tmp_path, monkeypatch
):
    def validate(*_):
        signal.raise_signal(signal.SIGTERM)
        return {"mean_iou": 0.25}

    params = tiny_params(train__epochs=1, train__steps_per_epoch=1)
    arguments = params, tmp_path / "model", tmp_path / "metrics", tiny_data, tmp_path / "scratch"
    monkeypatch.setattr(ClipTraining, "validate", validate)
    with pytest.raises(SystemExit, match="143"):
        training.train(*arguments)
    assert not (tmp_path / "model").exists()
    monkeypatch.setattr(Trainer, "run_epoch", None)
    assert training.train(*arguments)["validation"] == {"mean_iou": 0.25}
    assert (tmp_path / "model/model.safetensors").is_file()


def test_the_signals_of_several_processes_are_not_added():
    two = SimpleNamespace(sum=lambda flags: 2 * flags)
    trainer = SimpleNamespace(stop=SimpleNamespace(signal=signal.SIGTERM), processes=two)
    assert Trainer._agree(trainer, False) == (15, False)


def test_a_second_signal_ends_a_single_process(monkeypatch):
    monkeypatch.setattr(stopping, "_SAME_REQUEST", 0)
    request = stopping.StopRequest()
    with request.noted():
        signal.raise_signal(signal.SIGINT)
        assert request.signal == signal.SIGINT
        with pytest.raises(SystemExit, match="130"):
            signal.raise_signal(signal.SIGINT)
