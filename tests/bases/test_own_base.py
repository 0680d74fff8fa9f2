"""examples/own_base, and the slips that someone makes in wrapping an existing network."""

import copy
import re
from dataclasses import replace
from functools import partial
from importlib import import_module

import pandas as pd
import pytest
import torch
from fixtures.dataset_fixtures import make_refer_davis17, one_line_error
from fixtures.own_folder_fixture import make_own_folder
from fixtures.small_models import small_clips
from fixtures.tiny_training import ROOT, store_dataset, tiny_raw
from safetensors.torch import save_file

import losh
from losh import bases
from losh.checks.building import _build_model
from losh.core.configuration import add_defaults, check_params
from losh.errors import UserError
from losh.networks.losh.contract import Objective
from losh.networks.losh.structures import LayerPred, Targets, TextIds, Tokens, VideoFeats
from losh.train.trainer import Trainer
from losh.train.training import train

SECTION = {"d_model": 8, "num_heads": 2, "encoder_layers": 1, "num_queries": 3}


@pytest.fixture(autouse=True)
def adapter(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(bases, "__path__", [*bases.__path__, str(ROOT / "examples")])
    return import_module("losh.bases.own_base.network")


@pytest.fixture
def after_init(adapter, monkeypatch):
    """Return a function that makes each new `MyNet` go through a change."""
    usual = adapter.MyNet.__init__

    def set_change(change):
        monkeypatch.setattr(adapter.MyNet, "__init__", lambda n, *x: (usual(n, *x), change(n))[0])

    return set_change


def params_of(section=SECTION, scored=None, **changes):
    usual = {"model__base": "own_base", "train__text_encoder_learning_rate": 1e-3}
    usual |= {"train__consistency__levels": [1], "train__epochs": 1, "train__steps_per_epoch": 1}
    raw = tiny_raw({"tiny": {"kind": "a2d_sentences"}} | (scored or {}), **usual | changes)
    return check_params(raw | {"own_base": section})


def run(data, out, **changes):
    return train(params_of(**changes), out / "model", out / "metrics", data, out / "scratch")


def test_the_adapter_is_short_and_only_used_keys_are_asked_for():
    files = (ROOT / "examples/own_base" / f"{x}.py" for x in ("__init__", "network", "parameters"))
    text = "".join(file.read_text() for file in files)
    assert len(text.splitlines()) <= 50 and text.count("def ") <= 12
    add_defaults(values := {"own_base": dict(SECTION)})
    assert values["own_base"] == SECTION | {"epochs": None}
    with one_line_error("own_base.d_model", "own_base.num_heads", "own_base.encoder_layers"):
        params_of({})


def test_the_base_alone_is_the_plain_network_in_each_frame_of_each_sentence(adapter):
    network = losh.build_network(params_of(model__short_stream=False)).eval()
    clips = small_clips(clips=2, frames=4, size=(32, 48), annotated=(0, 1, 3))
    clips, sentences = replace(clips, pad=clips.pad & False), ["a red car", "the dog on the left"]
    (found,) = network(clips, TextIds(*network.text_encoder.tokenize(sentences))).long
    for e, sentence in enumerate(sentences):
        plain = network.base.net(clips.frames[e, [0, 1, 3]], adapter.tokenize([sentence] * 3))
        torch.testing.assert_close((found.masks[e], found.scores[e, ..., 0]), plain)
    twin = copy.deepcopy(network).base
    assert twin.text_encoder.net is twin.backbone.net is twin.net


def test_the_default_objective_matches_the_referred_object_without_the_padding():
    objects = torch.zeros(2, 2, 4, 6, dtype=torch.bool)  # [n, K, H, W]
    objects[0, :, :2], objects[1, 0, 2:, :3], objects[1, 1, 2:, 3:] = True, True, True
    queries = torch.stack([objects[0], objects[1].flip(0), objects[1], objects[0] & False], 1)
    logits = torch.nn.functional.pad(queries * 40.0 - 20, (0, 2, 0, 4), value=20)
    pred = LayerPred(torch.zeros(3, 2, 4, 1), logits.expand(3, -1, -1, -1, -1))
    raw = [Targets(objects, referred, torch.ones(2, dtype=torch.bool)) for referred in (1, 0, -1)]
    targets = Objective().prepare_targets(raw, (8, 8))
    best = torch.stack(Objective().match_cost(pred, targets, (8, 8))).argmin(1)
    assert best.flatten().tolist() == [2, 0, 3]
    inputs = pred, pred.masks[range(3), :, best[:, 0]], targets, [(x, None) for x in best], (8, 8)
    assert Objective().losses(*inputs)["dice"].sum < 1e-4
    own = Objective(lambda masks, truth, scores, query: truth.mean() + query)
    assert own.losses(*inputs)["base"].mean(own.count(raw)) == pytest.approx((2.25 + 0.5 + 3) / 3)
    pred.scores[1, :, 0] = 6
    own = Objective(lambda masks, truth, scores, query: scores[:, query].mean())
    assert own.losses(*inputs)["base"].mean(own.count(raw)) == 2


def test_tokens_of_a_map_keep_each_cells_padding():
    pad = torch.zeros(2, 3, 8, 12, dtype=torch.bool)
    pad[1, :, :, 8:] = True
    x = pad.flatten(0, 1)[:, None, ::4, ::4].float()
    tokens = Tokens.of_map(x, VideoFeats([], [], [], pad))
    assert torch.equal(tokens.pad, tokens.x[..., 0] > 0) and torch.equal(*tokens.maps(tokens.x), x)


def test_groups_go_by_identity_and_a_frozen_text_encoder_stays_in_eval_mode():
    network = losh.build_network(params_of(train__text_encoder_learning_rate=0.0))
    base = network.base
    assert base.net.cnn.training and not base.net.gru.training
    base._modules = {"net": base.net} | base._modules  # as if it had been assigned first
    groups = network.parameter_groups()
    assert {*groups["backbone"]} == {*base.net.cnn.parameters()}
    assert {*groups["text_encoder"]} == {base.net.embedding.weight, *base.net.gru.parameters()}
    assert sum(map(len, groups.values())) == len([*network.parameters()])


def test_it_trains_with_tied_weights_and_its_file_needs_only_its_folder(
    after_init, tiny_data, tmp_path, capsys
):
    after_init(lambda net: setattr(net.pixels, "bias", net.decoder.norm1.bias))
    losses = run(tiny_data, tmp_path)["loss"]
    assert losses.keys() == {"pixels", "dice", "choice", "intersection", "consistency", "total"}
    assert "warning" not in capsys.readouterr().out
    net = losh.load_network(file := tmp_path / "model/model.safetensors").base.net
    assert net.pixels.bias is net.decoder.norm1.bias and net.pixels.bias.any()
    bases.__path__.pop()
    with one_line_error("own_base, whose code is missing", "src/losh/bases/own_base"):
        losh.load_network(file)
    with one_line_error("clone", "losh init"):
        params_of()


@pytest.mark.parametrize(
    ("changes", "named"),
    [
        ({}, []),
        ({"train__backbone_frozen_stages": 1}, ["base.backbone.layers.0"]),
        ({"train__text_encoder_learning_rate": 0.0}, ["base.text_encoder.layers.1"]),
    ],
)
def test_layers_that_stay_random_are_named_but_not_pretrained_ones(changes, named, after_init):
    after_init(lambda net: net.embedding.weight.requires_grad_(False).fill_(0.5))  # as of GloVe
    params = params_of(**changes, model__backbone__checkpoint="embedded")
    assert re.findall(r"random weights: (\S+)\. ", "\n".join(_build_model(params))) == named
    losh.save_network(network := losh.build_network(params), "start.safetensors")
    assert not network.base.net.embedding.weight.requires_grad
    assert "warning" not in str(
        _build_model(params_of(**changes, train__start_from="start.safetensors"))
    )


def test_a_part_that_is_left_out_does_not_return_under_its_other_name():
    losh.save_network(start := losh.build_network(params_of()), "start.safetensors")
    for part in ("base.backbone", "base.net.cnn"):
        params = params_of(train__start_from="start.safetensors", train__start_without=[part])
        net, theirs = losh.build_network(params).base.net, start.base.net
        assert torch.equal(net.queries, theirs.queries)
        assert not torch.equal(net.cnn[0][0].weight, theirs.cnn[0][0].weight)


@pytest.mark.parametrize(("name", "save"), [("w.pth", torch.save), ("w.safetensors", save_file)])
def test_a_plain_state_dict_as_the_start_names_the_way(name, save, adapter):
    save(adapter.MyNet(8, 2, 1, 3).state_dict(), name)
    with one_line_error("load_state_dict", "save_network"):
        losh.build_network(params_of(train__start_from=name))


def test_check_asks_the_built_network_for_its_sizes():
    with one_line_error("train.consistency.levels", "0 to 1"):
        _build_model(params_of(train__consistency__levels=[3]))


@pytest.mark.parametrize(
    ("slip", "kind", "words"),
    [
        ("unsaved", UserError, "other masks after it is saved"),
        ("strides", UserError, r"\[4, 8\], but its maps have \[2, 4\]"),
        ("lazy", UserError, "surplus base.net.pixels.table"),
        ("rule", ZeroDivisionError, "division"),
    ],
)
def test_a_slip_fails_before_the_first_step(
    slip, kind, words, adapter, after_init, tiny_data, tmp_path, monkeypatch
):
    monkeypatch.setattr(Trainer, "_step", lambda *_: pytest.fail("it trains"))
    if slip == "unsaved":
        after_init(lambda net: vars(net).update(queries=torch.randn(3, 8)))
    elif slip == "lazy":

        def fill(layer, _):
            layer.register_buffer("table", torch.ones(2))

        after_init(lambda net: net.pixels.register_forward_pre_hook(fill))
    elif slip == "strides":
        after_init(lambda net: setattr(net.cnn[0][0], "stride", (2, 2)))
    else:
        monkeypatch.setattr(adapter.Pipeline, "mask_rule", lambda *_: 1 / 0)
    with pytest.raises(kind, match=words):
        run(tiny_data, tmp_path, train__expressions_per_window=4)


@pytest.mark.parametrize(
    ("kind", "make", "stops"),
    [
        ("refer_davis17", make_refer_davis17, True),
        ("folder", make_own_folder, True),
        ("folder", partial(make_own_folder, every=2), False),
    ],
)
def test_a_base_for_one_frame_stops_early_only_if_whole_videos_are_scored(
    kind, make, stops, adapter, copied_data, tmp_path, monkeypatch, capsys
):
    monkeypatch.setattr(adapter.TextFeats, "per_frame", lambda text, _: text)
    monkeypatch.setenv("LOSH_SCORED", str(make(tmp_path / "source")))
    changes = {"scored": {"scored": {"kind": kind}}, "train__expressions_per_window": 4}
    store_dataset(tmp_path, copied_data, "scored", params_of(**changes).datasets["scored"])
    if stops:
        monkeypatch.setattr(Trainer, "_step", lambda *_: pytest.fail("it trains"))
        with pytest.raises(RuntimeError, match="several frames at once for scored"):
            run(copied_data, tmp_path, **changes)
    else:
        run(copied_data, tmp_path, **changes)
        assert "cannot mask several frames" in capsys.readouterr().out


def test_a_text_encoder_that_reads_padding_is_named(after_init, copied_data, tmp_path, capsys):
    texts = pd.read_csv(path := copied_data / "short_text/tiny.csv", dtype=str)
    texts.assign(short_text=texts["text"]).to_csv(path, index=False)  # they then need no padding
    both_ways = {"batch_first": True, "bidirectional": True}
    after_init(lambda net: setattr(net, "gru", torch.nn.GRU(8, 4, **both_ways)))
    run(copied_data, tmp_path)
    assert "reads padding" in (said := capsys.readouterr().out) and "gets one frame" in said


@pytest.mark.parametrize("follows_the_advice", [False, True])
def test_a_network_that_reads_padded_words_is_named(
    follows_the_advice, adapter, tiny_data, tmp_path, monkeypatch, capsys
):
    def of_fixed_length(sentences, usual=adapter.tokenize):
        return torch.nn.functional.pad(ids := usual(sentences), (0, 20 - ids.shape[1]))

    monkeypatch.setattr(adapter, "tokenize", of_fixed_length)
    monkeypatch.setattr(adapter.MyNet, "fuse", lambda _, x, w, pad: x * w[:, -1, :, None, None])
    if follows_the_advice:
        feats = adapter.TextFeats
        monkeypatch.setattr(adapter, "TextFeats", lambda words, pad: feats(words, pad & False))
    run(tiny_data, tmp_path)
    assert ("padded words" not in capsys.readouterr().out) == follows_the_advice


def test_padding_may_be_given_as_integers(adapter, monkeypatch):
    encoder, feats = losh.build_network(params_of()).text_encoder, adapter.TextFeats
    expected = encoder.features(["a red car", "a dog"])[1].words
    monkeypatch.setattr(adapter, "TextFeats", lambda words, pad: feats(words, pad.long()))
    assert torch.equal(encoder.features(["a red car", "a dog"])[1].words, expected)


def test_a_text_encoder_takes_bare_parameters_but_not_the_backbone(adapter, monkeypatch, tmp_path):
    words = adapter.Words
    monkeypatch.setattr(adapter, "Words", lambda net, layers: words(net, [*layers, net.queries]))
    losh.save_network(losh.build_network(params_of()), path := tmp_path / "model.safetensors")
    network = losh.load_network(path)
    assert any(x is network.base.net.queries for x in network.parameter_groups()["text_encoder"])
    monkeypatch.setattr(adapter, "Words", lambda net, _: words(net, [net]))
    with one_line_error("backbone", "only its own layers"):
        losh.build_network(params_of())


def test_a_loss_may_return_numbers_and_several_classes_need_an_own_one():
    pred = LayerPred(torch.zeros(1, 1, 3, 2), torch.zeros(1, 1, 3, 4, 4))
    targets = [Targets(torch.ones(1, 1, 4, 4), 0, torch.ones(1, dtype=torch.bool))]
    own = Objective(lambda masks, truth, scores, query: {"a": truth.mean(), "b": query / 2})
    assert own.match_cost(pred, targets, (4, 4))[0].tolist() == [[1], [1.5], [2]]
    with pytest.raises(NotImplementedError, match="several classes"):
        Objective().match_cost(pred, targets, (4, 4))
