"""When a finished training in scratch/ is taken instead of training again."""

import shutil
from importlib import metadata

import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.tiny_training import tiny_params

from losh.core.reuse.cache_key import cache_key
from losh.core.runtime.files import write_json
from losh.core.runtime.hashes import fingerprint
from losh.train.run_folder import run_inputs
from losh.train.saved_runs import Run
from losh.train.trainer import Trainer
from losh.train.training import train


def run(data, folder, **changes):
    params = tiny_params(train__epochs=1, train__validation_fraction=0.0, **changes)
    return train(params, folder / "model", folder / "metrics", data, folder / "scratch")


@pytest.fixture(scope="module")
def trained(tiny_data, tmp_path_factory):
    folder = tmp_path_factory.mktemp("trained")
    run(tiny_data, folder)
    return folder


@pytest.fixture
def finished(trained, tmp_path, monkeypatch):
    """A copy of it, where any further epoch raises."""

    def run_epoch(trainer, _):
        raise RuntimeError(f"trains epoch {trainer.progress.epoch}")

    monkeypatch.setattr(Trainer, "run_epoch", run_epoch)
    return shutil.copytree(trained, tmp_path / "copy")


@pytest.mark.integration
def test_reuse_is_announced_and_can_be_turned_off(tiny_data, finished, capsys, monkeypatch):
    run(tiny_data, finished)
    said = capsys.readouterr().out
    assert "reused the finished training" in said and "LOSH_REUSE=0 dvc repro -f -s train" in said
    monkeypatch.setenv("LOSH_REUSE", "0")
    with pytest.raises(RuntimeError, match="trains epoch 0"):
        run(tiny_data, finished)


@pytest.mark.integration
def test_stop_takes_no_training_that_skipped_steps(tiny_data, finished):
    (path,) = finished.glob("scratch/train/*/state.pt")
    state = torch.load(path, weights_only=True)
    state["progress"]["skipped"] = 2
    torch.save(state, path)
    with one_line_error("train.on_error is stop", "skipped 2"):
        run(tiny_data, finished, train__on_error="stop")
    assert run(tiny_data, finished, train__on_error="skip")["skipped_steps"] == 2


def name_of(params, data):
    return fingerprint(run_inputs(params, data, cache_key("train", sections=params.by_section())))


def test_other_libraries_make_another_training(tiny_data, monkeypatch):
    before = name_of(tiny_params(), tiny_data)
    monkeypatch.setattr(metadata, "version", lambda _: "99")
    assert name_of(tiny_params(), tiny_data) != before


def test_another_conversion_of_a_checkpoint_makes_another_training(tiny_data, tmp_path):
    params = tiny_params(train__start_from=str(tmp_path / "released.pth"))
    names = set()
    for content in ("window 10", "window 12"):
        (tmp_path / "released.safetensors").write_text(content)
        names.add(name_of(params, tiny_data))
    assert len(names) == 2


def test_another_commit_of_a_model_on_the_hub_makes_another_training(copied_data):
    names = set()
    for name in ("one/words@a", "one/words@b", "two/words@b"):
        write_json(copied_data / "inputs/train.json", {"models": {"model.text_encoder": name}})
        names.add(name_of(tiny_params(), copied_data))
    assert len(names) == 3


@pytest.mark.parametrize(
    ("section", "continues"), [("train", True), ("sgmg", True), ("mine", False), ("mttr", False)]
)
def test_only_our_own_epochs_may_continue_a_training(section, continues, tmp_path):
    for epochs in (1, 50):
        values = {"model": {"base": "sgmg"}, section: {"epochs": epochs}}
        (run := Run(tmp_path / str(epochs), {"parameters": values, "code": "a"})).write()
        (run.folder / "state.pt").touch()
    assert bool(run.similar()) == continues
