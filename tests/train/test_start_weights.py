"""A start never replaces weights that the user names, and serves a network that has changed."""

import json
import re
import shutil

import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.repository import default_params
from fixtures.small_models import save_untrained
from fixtures.tiny_training import changed, tiny_params
from pydantic import create_model
from safetensors.torch import load_file, save_file

from losh.bases.mttr.network import MTTR
from losh.bases.mttr.parameters import Losses, Parameters
from losh.checks.check import check_inputs
from losh.core.configuration import check_params, parse_yaml
from losh.core.params import EMBEDDED_START
from losh.errors import UserError
from losh.networks.backbones.weights import build_backbone
from losh.networks.losh.checkpoint import build_model, load_model, read_model_file, save_model
from losh.networks.losh.text_encoder import EMBEDDED, TextEncoder
from losh.train.start_weights import load_start

SENTENCE = ["the red square"]
WORDS = "embeddings.word_embeddings.weight"
each_age = pytest.mark.parametrize("earlier", [False, True], ids=["today's file", "earlier file"])


@pytest.fixture
def path(tmp_path):
    return tmp_path / "start.safetensors"


@pytest.fixture
def folder(tmp_path):
    return shutil.copytree(EMBEDDED, tmp_path / "encoder")


def edit(path, change):
    config, state = read_model_file(path)
    change(config)
    save_file({k: x.clone() for k, x in state.items()}, path, {"losh": json.dumps(config)})


def pretrain(path, earlier=False, text_change=0.001, **changes):
    save_untrained(path, 5, text_change, **changes)
    if earlier:
        edit(path, lambda config: (config.pop("origins"), config.pop("tokenizer")))


def started(path, **changes):
    params = tiny_params(train__start_from=str(path), **changes)
    model = build_model(params.model, params.pipeline)
    return model, "\n".join(load_start(model, params)[0])


def reverse_ids(folder):
    """Renumber tokens and embeddings alike, which keeps the features."""
    tokenizer = json.loads((folder / "tokenizer.json").read_text())
    vocab = tokenizer["model"]["vocab"]
    vocab |= {token: len(vocab) + 4 - i for token, i in vocab.items() if i >= 5}
    (folder / "tokenizer.json").write_text(json.dumps(tokenizer))
    state = {k: x.clone() for k, x in load_file(folder / "model.safetensors").items()}
    state[WORDS][5:] = state[WORDS][5:].flip(0)
    save_file(state, folder / "model.safetensors")


def assert_reads_as_embedded(model):
    expected = TextEncoder("embedded").features(SENTENCE)[0].words
    torch.testing.assert_close(model.text_encoder.features(SENTENCE)[0].words, expected)


@each_age
@pytest.mark.parametrize("same_name", [False, True])
def test_check_stops_at_another_text_encoder_and_the_advice_works(path, folder, earlier, same_name):
    named = {"model__text_encoder": str(folder)}
    pretrain(path, earlier, **(named if same_name else {}))
    assert "left out" not in started(path, **named)[1]  # a copy is the same encoder
    reverse_ids(folder)
    with one_line_error("model.text_encoder", "add base.text_encoder to train.start_without"):
        check_inputs(tiny_params(train__start_from=str(path), **named), path.parent / "inputs")
    model, notes = started(path, train__start_without=["base.text_encoder"], **named)
    assert_reads_as_embedded(model)
    assert f"from model.text_encoder {folder}" in notes and "newly" not in notes


@each_age
def test_a_moved_encoder_is_known_by_its_weights(path, folder, earlier):
    pretrain(path, earlier, 0, model__text_encoder=str(folder))
    moved = folder.rename(folder.with_name("moved"))
    assert_reads_as_embedded(started(path, model__text_encoder=str(moved))[0])
    weights = moved / "model.safetensors"
    save_file({name: x + 1e-4 for name, x in load_file(weights).items()}, weights)
    with one_line_error(f"set model.text_encoder to {folder}"):
        started(path, model__text_encoder=str(moved))


@each_age
def test_another_backbone_checkpoint_is_refused_or_used(path, tmp_path, earlier):
    first, second = (str(tmp_path / f"{name}.safetensors") for name in "ab")
    for name in (first, second):
        save_file(build_backbone(tiny_params().model.backbone).state_dict(), name)
    pretrain(path, earlier, model__backbone__checkpoint=first)
    # The origin outlasts a fine-tuning that names no checkpoint.
    params, tuned = tiny_params(), tmp_path / "tuned.safetensors"
    config = {"model": params.model.model_dump(), "pipeline": params.pipeline.model_dump()}
    save_model(tuned, started(path)[0], config)
    assert "left out" not in started(tuned, model__backbone__checkpoint=first)[1]
    named = {"model__backbone__checkpoint": second}
    with one_line_error("add base.backbone to", "model.backbone.checkpoint to null"):
        started(path, **named)
    model, _ = started(path, train__start_without=["base.backbone"], **named)
    torch.testing.assert_close(dict(model.base.backbone.state_dict()), load_file(second))


def add_gate(monkeypatch):
    build = MTTR.__init__

    def with_gate(self, *args):
        build(self, *args)
        self.gate = torch.nn.Linear(2, 2)

    monkeypatch.setattr(MTTR, "__init__", with_gate)


@pytest.mark.parametrize(
    ("changes", "part"),
    [
        ({}, "base.gate"),
        ({"mttr__num_queries": 9}, "base.queries"),
        ({"mttr__encoder_layers": 3}, "base.encoder.2"),
    ],
)
def test_check_says_how_a_changed_part_starts_afresh(path, changes, part, monkeypatch):
    pretrain(path)
    if not changes:
        add_gate(monkeypatch)
    with pytest.raises(UserError, match=re.escape(f"train.start_without to [{part}]")):
        check_inputs(tiny_params(train__start_from=str(path), **changes), path.parent / "inputs")
    model, notes = started(path, train__start_without=[part], **changes)
    assert f"newly initialised: {part.removesuffix('.2')} (" in notes
    state = model.state_dict()
    assert all(torch.equal(state[k], x) for k, x in load_file(path).items() if part not in k)


def test_a_removed_part_must_be_named_too(path, monkeypatch):
    with monkeypatch.context() as patch:
        add_gate(patch)
        pretrain(path)
    with one_line_error("only in the file: base.gate"):
        started(path)
    assert "left out of it: base.gate" in started(path, train__start_without=["base.gate"])[1]


def test_other_heads_are_refused_although_the_shapes_fit(path):
    pretrain(path, mttr__num_heads=1)
    with one_line_error("mttr.num_heads 1"):
        started(path, train__start_without=["base.queries"])


def test_the_embedded_start_serves_a_resized_part_that_is_named():
    changes = {"sgmg__num_queries": 8, "train__start_without": ["base.queries"]}
    params = check_params(changed(parse_yaml(default_params()), **changes))
    notes = load_start(build_model(params.model, params.pipeline), params)[0]
    count = len(load_file(EMBEDDED_START))
    assert f"{count - 1} of its {count}" in notes[0] and "sgmg.num_queries 5" in notes[1]


def use_schema(monkeypatch, **fields):
    schema = create_model("Parameters", __base__=Parameters, **fields)
    monkeypatch.setattr("losh.networks.losh.files.parameters_class", lambda _: schema)


def test_loss_weights_never_decide_whether_a_file_loads(path, monkeypatch):
    pretrain(path)
    edit(path, lambda config: config["pipeline"]["losses"].update(gone=1.0, focal=-1.0, dice=7.0))
    losses = create_model("Losses", __base__=Losses, boundary=(float, ...))
    use_schema(monkeypatch, losses=(losses, ...))
    loaded = load_model(path)[0].base.params.losses
    assert (loaded.boundary, loaded.dice) == (0, 7)
    assert "left out" not in started(path)[1]


def test_other_keys_that_decide_are_named_and_do_not_hinder_a_start(path, monkeypatch):
    pretrain(path)
    edit(path, lambda config: config["pipeline"].update(gates=2))
    with one_line_error("with mttr.gates", "branch"):
        load_model(path)
    use_schema(monkeypatch, gates=(int, ...), gate_width=(int, ...))
    with one_line_error("without mttr.gate_width", "default"):
        load_model(path)
    assert "left out" not in started(path)[1]


def test_a_file_needs_no_folder_of_its_encoder_and_keeps_its_bytes(path, folder, tmp_path):
    reverse_ids(folder)
    named = {"model__text_encoder": str(folder)}
    pretrain(path, text_change=0, **named)
    shutil.rmtree(folder)
    model, config = load_model(path)
    assert_reads_as_embedded(model)
    save_model(tmp_path / "again", model, config)
    assert (tmp_path / "again").read_bytes() == path.read_bytes()
    check_inputs(tiny_params(train__start_from=str(path), train__epochs=0, **named), tmp_path / "i")


@pytest.mark.parametrize("fault", ["content", "empty", "name"])
def test_a_damaged_tokenizer_is_one_line_and_writes_nowhere(path, tmp_path, fault):
    pretrain(path)
    name = str(tmp_path / "outside.json") if fault == "name" else "tokenizer.json"
    edit(
        path,
        lambda config: config["tokenizer"].update({name: "e30=" if fault == "empty" else "abcd"}),
    )
    with one_line_error(str(path), "tokenizer is damaged"):
        load_model(path)
    assert not (tmp_path / "outside.json").exists()
