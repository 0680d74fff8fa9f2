"""What a training starts from: the weights of an earlier one, or its own state in scratch/.

A state is reused only for the same code, parameters, data and weights.
"""

import json
import os
import shutil
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.small_models import save_untrained
from fixtures.tiny_training import tiny_params
from safetensors.torch import load_file

from losh.checks.check import check_inputs
from losh.core.params import Params
from losh.core.params.start import EMBEDDED_START, Start
from losh.core.reuse.cache_key import cache_key
from losh.core.runtime.files import write_json
from losh.core.runtime.hashes import fingerprint
from losh.errors import UserError
from losh.networks.losh.checkpoint import build_model
from losh.networks.losh.text_encoder import EMBEDDED
from losh.train.run_folder import KEPT, run_inputs
from losh.train.start_weights import load_start
from losh.train.training import train

HEAD = "base.class_heads"


def model_file(path: Path, text_change: float = 0.01, **changes: object) -> Path:
    """A model file of random weights, as a pretraining that changed the text encoder leaves it."""
    return save_untrained(path, 5, text_change, **{"model__base": "referformer", **changes})


def starting(path: Path, **changes: object) -> Params:
    changes = {"model__base": "referformer", "train__start_from": str(path), **changes}
    return tiny_params(**changes)


def started(params: Params) -> tuple[dict[str, torch.Tensor], list[str]]:
    torch.manual_seed(0)
    model = build_model(params.model, params.pipeline)
    notes = load_start(model, params)[0]
    return model.state_dict(), notes


def test_what_starts_afresh_by_request_is_said(tmp_path: Path):
    path = model_file(tmp_path / "pretrained.safetensors")
    params = starting(path, train__start_without=[HEAD])
    torch.manual_seed(0)
    untouched = build_model(params.model, params.pipeline).state_dict()
    state, notes = started(params)
    heads = [name for name in state if name.startswith(HEAD)]
    assert heads and all(torch.equal(state[name], untouched[name]) for name in heads)
    counted = f"{HEAD} ({len(heads)} weights)"
    assert notes[1:] == [
        f"train: left out of it: {counted}",
        f"train: newly initialised: {counted}",
    ]


@pytest.mark.parametrize(
    ("file", "here", "expected"),
    [
        ({"model__base": "sgmg"}, {}, ["model.base sgmg", "params.yaml has referformer"]),
        ({"referformer__d_model": 32}, {}, ["referformer.d_model 32", "has 16"]),
        ({}, {"referformer__encoder_layers": 3}, ["referformer.encoder_layers 2", "has 3"]),
        ({"model__backbone__depths": [1, 1, 3]}, {}, ["model.backbone.depths [1, 1, 3]"]),
        ({}, {"train__start_without": ["base.hands"]}, ["'base.hands'", HEAD]),
    ],
)
def test_what_does_not_fit_is_one_line(file: dict, here: dict, expected: list[str], tmp_path: Path):
    path = model_file(tmp_path / "other.safetensors", **file)
    with one_line_error(*expected, str(path)):
        started(starting(path, **here))


def test_a_file_that_is_not_there_or_not_ours_is_one_line(tmp_path: Path):
    with pytest.raises(UserError, match=r"train\.start_from"):
        check_inputs(starting(tmp_path / "none.safetensors"), tmp_path / "out")
    with pytest.raises(UserError, match=r"train\.start_from.*deletes"):
        check_inputs(starting(tmp_path / "model/model.safetensors"), tmp_path / "inputs")
    (tmp_path / "text.safetensors").write_text("no weights")
    with pytest.raises(UserError, match=r"text\.safetensors"):
        started(starting(tmp_path / "text.safetensors"))
    with pytest.raises(UserError, match="start_without"):
        tiny_params(train__start_without=[HEAD])


@pytest.mark.integration
def test_a_training_starts_from_it_and_reads_sentences_with_its_encoder(
    tiny_data: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
):
    """Rates are so small that the weights stay. The two files differ in their text encoder."""
    still = {
        "train__learning_rate": 1e-12,
        "train__backbone_learning_rate": 1e-12,
        "train__epochs": 1,
        "train__batch_size": 100,
        "train__validation_fraction": 0.0,
    }
    losses = []
    for change in (0.01, 0.06):
        path = model_file(tmp_path / f"{change}.safetensors", change)
        params, out = starting(path, **still), tmp_path / str(change)
        summary = train(params, out / "model", out / "metrics", tiny_data, tmp_path / "scratch")
        losses.append(summary["loss"]["total"])
        assert f"train: starts from {path}" in capsys.readouterr().out
        learnt, file = load_file(out / "model" / "last.safetensors"), load_file(path)
        assert all(torch.allclose(learnt[key], value, atol=1e-6) for key, value in file.items())
    assert losses[0] != losses[1]


def test_a_training_of_no_epoch_takes_the_file_as_it_is(tmp_path: Path):
    """Without data: nothing is read but the file."""
    path, out = model_file(tmp_path / "published.safetensors", 0.01), tmp_path / "out"
    summary = train(starting(path, train__epochs=0), out / "model", out / "metrics", tmp_path)
    assert (out / "model" / "model.safetensors").read_bytes() == path.read_bytes()
    assert json.loads((out / "metrics" / "train.json").read_text()) == summary
    assert summary["epochs"] == 0 and summary["start_from"] == str(path)
    with pytest.raises(UserError, match="start_from"):
        tiny_params(train__epochs=0)
    with pytest.raises(UserError, match=r"model\.base"):
        other = starting(path, train__epochs=0, model__base="mttr")
        train(other, out / "model", out / "metrics", tmp_path)


def test_a_state_is_for_the_same_parameters_code_data_and_weights(tmp_path: Path):
    checkpoint, encoder = tmp_path / "swin.pth", tmp_path / "encoder"
    checkpoint.write_bytes(b"weights")
    shutil.copytree(EMBEDDED, encoder)
    named = {"model__backbone__checkpoint": str(checkpoint), "model__text_encoder": str(encoder)}
    write_json(tmp_path / "train_data.json", {"datasets": {}})

    def mark(code: str = "code", **changes: object) -> str:
        params = tiny_params(**named, **changes)
        key = replace(cache_key("train", sections=params.by_section()), files={"train.py": code})
        return fingerprint(run_inputs(params, tmp_path, key))

    marks = [mark()]
    os.utime(checkpoint)
    free = {"train__checkpoint_blocks": True, "train__on_error": "skip", "evaluate__chunk": 9}
    assert mark(**free, flow__iterations=9) == marks[0]
    marks += [mark(train__seed=9), mark(mttr__dropout=0.3), mark("other code")]
    write_json(tmp_path / "train_data.json", {"datasets": {"tiny": 1}})
    marks.append(mark())
    checkpoint.write_bytes(b"Weights")
    marks.append(mark())
    (encoder / "tokenizer.json").write_text("{}")
    marks.append(mark())
    assert len(set(marks)) == len(marks) == 7


@pytest.mark.integration
def test_the_folders_of_old_finished_trainings_go(
    tiny_data: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """Before the new one begins, which is broken off here."""
    for age in range(KEPT + 2):
        old = tmp_path / "scratch" / "train" / f"old{age}"
        old.mkdir(parents=True)
        if age:  # the oldest was stopped
            (old / "last.safetensors").touch()
        os.utime(old, (age, age))
    monkeypatch.setattr("losh.train.building.build_model", Mock(side_effect=KeyboardInterrupt))
    with pytest.raises(KeyboardInterrupt):
        train(tiny_params(), tmp_path, tmp_path, tiny_data, tmp_path / "scratch")
    left = {path.name for path in (tmp_path / "scratch" / "train").glob("old*")}
    assert left == {f"old{age}" for age in range(KEPT + 2) if age != 1}


@pytest.mark.parametrize(
    ("name", "zero_shot", "source", "file"),
    [
        (None, None, None, None),
        ("embedded", None, EMBEDDED_START, EMBEDDED_START),
        ("mine.safetensors", None, Path("mine.safetensors"), Path("mine.safetensors")),
        ("theirs.pth", None, Path("theirs.pth"), Path("theirs.safetensors")),
        ("sam3", "sam3", None, None),
    ],
)
def test_each_meaning_of_start_from(name, zero_shot, source, file):
    params = tiny_params(train__start_from=name, train__epochs=0 if name else 1)
    start = params.train.start
    assert start == Start(name) and start.is_embedded == (name == "embedded")
    assert (start.zero_shot, start.source, start.file) == (zero_shot, source, file)
