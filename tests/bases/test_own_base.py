"""examples/own_base, and the slips that someone makes in wrapping an existing network."""

import copy
import re
import sys
from dataclasses import replace
from functools import partial
from importlib import import_module
from types import SimpleNamespace
from unittest.mock import Mock

import numpy as np
import pandas as pd
import pytest
import torch
import torch.nn.functional as F
from fixtures.dataset_fixtures import make_refer_davis17, one_line_error
from fixtures.own_folder_fixture import make_own_folder
from fixtures.small_models import small_clips
from fixtures.tiny_training import ROOT, store_dataset, tiny_raw
from huggingface_hub import hf_hub_download
from huggingface_hub.errors import GatedRepoError
from safetensors.torch import load_file, save_file

import losh
from losh import bases
from losh.checks.building import _build_model
from losh.core.configuration import add_defaults, check_params
from losh.errors import UserError
from losh.inference.factory import load_segmenter
from losh.inference.options import Options
from losh.inference.text_cache import TextCache
from losh.networks.losh.contract import Objective
from losh.networks.losh.structures import (
    InputFormat,
    LayerPred,
    Targets,
    TextIds,
    Tokens,
    VideoFeats,
)
from losh.train.optimizers import make_optimizer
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


@pytest.mark.parametrize(
    ("base", "given", "rate"),
    [("own_base", None, 1e-5), ("own_base", 1e-3, 1e-3), ("sgmg", None, 1e-3)],
)
def test_null_is_the_embedded_encoders_rate_only_for_that_encoder(base, given, rate):
    params = params_of(model__base=base, train__text_encoder_learning_rate=given)
    groups = make_optimizer(losh.build_network(params), params.train).param_groups
    assert [group["lr"] for group in groups if group["name"] == "text_encoder"] == [rate]
    same_training = params.by_section() == params_of(model__base=base).by_section()
    assert same_training == (rate == 1e-3)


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
        ({"train__backbone_frozen_stages": 1}, []),  # a random stage is trained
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


@pytest.mark.parametrize("is_loaded", [False, True])
def test_a_stage_is_frozen_only_if_the_bases_code_loads_it(is_loaded, after_init):
    after_init(lambda net: is_loaded and net.cnn[0][0].weight.data.fill_(0.5))
    stage = losh.build_network(params_of(train__backbone_frozen_stages=1)).base.net.cnn[0]
    assert {x.requires_grad for x in stage.parameters()} == {not is_loaded}


def test_a_key_of_an_unused_encoder_is_named_only_if_the_user_has_changed_it():
    assert "no effect" not in str(_build_model(params_of()))
    notes = _build_model(params_of(), ["model.backbone.name"])
    assert re.findall(r"no effect of (\S+)", str(notes)) == ["model.backbone.name"]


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
        ("small strides", UserError, r"\[4, 8\], but its maps have \[8, 16\]"),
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
    elif slip.endswith("strides"):
        stride = (2, 2) if slip == "strides" else (8, 8)
        after_init(lambda net: setattr(net.cnn[0][0], "stride", stride))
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


@torch.no_grad()
def test_a_network_that_reads_padded_words_is_scored_on_what_it_reads_itself(
    adapter, tmp_path, monkeypatch
):
    def of_fixed_length(sentences, usual=adapter.tokenize):
        return F.pad(ids := usual(sentences), (0, 20 - ids.shape[1]))

    monkeypatch.setattr(adapter, "tokenize", of_fixed_length)
    monkeypatch.setattr(adapter.MyNet, "fuse", lambda _, x, w, pad: x * w[:, -1, :, None, None])
    network = losh.build_network(params_of(model__cross_attention_start="zero"))
    losh.save_network(network, file := tmp_path / "model.safetensors")
    predictor = load_segmenter(file, torch.device("cpu"), Options("a2d")).predictor
    clips = small_clips(clips=1, frames=1, size=(32, 48), annotated=(0,))
    (found,) = predictor.run(replace(clips, pad=clips.pad & False), ["a red car"], ["a car"]).long
    plain, _ = network.base.net.eval()(clips.frames[0], of_fixed_length(["a red car"]))
    torch.testing.assert_close(found.masks[0], plain)


def test_a_frozen_own_text_encoder_may_give_half_precision_and_integer_padding(
    adapter, tiny_data, tmp_path, monkeypatch
):
    feats = adapter.TextFeats
    monkeypatch.setattr(adapter, "TextFeats", lambda words, pad: feats(words.half(), pad.long()))
    fuse = adapter.MyNet.fuse
    monkeypatch.setattr(
        adapter.MyNet, "fuse", lambda net, x, words, pad: fuse(net, x, words @ torch.eye(8), pad)
    )
    assert run(tiny_data, tmp_path, train__text_encoder_learning_rate=0.0)["validation"]
    assert not [*tmp_path.rglob("text_features.pt")]


def test_a_frozen_own_text_encoder_runs_outside_the_step(adapter, monkeypatch):
    def forward(encoder, *tokens, usual=adapter.Words.forward):
        assert not (torch.is_grad_enabled() or torch.is_autocast_enabled("cpu") or encoder.training)
        with torch.inference_mode():
            return usual(encoder, *tokens)

    monkeypatch.setattr(adapter.Words, "forward", forward)
    encoder = losh.build_network(params_of()).text_encoder
    with torch.autocast("cpu", torch.float16):
        text = TextCache(encoder, torch.device("cpu")).inputs(["a red car", "it"])
    assert text.words.dtype == torch.float32 and not text.words.is_inference()
    assert text.words[text.pad].all() and text.pad.any() and encoder.training


def test_a_network_in_bfloat16_runs():
    network = losh.build_network(params_of()).eval().bfloat16()
    clips = small_clips(clips=1, frames=1, size=(32, 48), annotated=(0,))
    ids = TextIds(*network.text_encoder.tokenize(["a red car"]))
    masks = network(replace(clips, frames=clips.frames.bfloat16()), ids, ids).long[-1].masks
    assert masks.isfinite().all()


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


def test_the_default_objective_lowers_the_score_where_the_object_is_absent():
    masks = torch.zeros(1, 2, 4, 4, dtype=torch.bool)
    masks[0, 0, :2] = True  # it has left the second frame
    raw = [Targets(masks, referred, torch.tensor([True, False])) for referred in (0, -1)]
    pred = LayerPred(torch.zeros(2, 2, 3, 1, requires_grad=True), torch.zeros(2, 2, 3, 4, 4))
    targets, matched = Objective().prepare_targets(raw, (4, 4)), [(torch.tensor([1]), None)] * 2
    losses = Objective().losses(pred, pred.masks[:, :, 1], targets, matched, (4, 4))
    losses["reference"].sum.backward()
    assert (pred.scores.grad[..., 0] <= 0).nonzero().tolist() == [[0, 0, 1]]  # the one that rises


def test_a_loss_may_return_numbers_and_several_classes_need_an_own_one():
    pred = LayerPred(torch.zeros(1, 1, 3, 2), torch.zeros(1, 1, 3, 4, 4))
    targets = [Targets(torch.ones(1, 1, 4, 4), 0, torch.ones(1, dtype=torch.bool))]
    own = Objective(lambda masks, truth, scores, query: {"a": truth.mean(), "b": query / 2})
    assert own.match_cost(pred, targets, (4, 4))[0].tolist() == [[1], [1.5], [2]]
    with pytest.raises(NotImplementedError, match="several classes"):
        Objective().match_cost(pred, targets, (4, 4))


@pytest.fixture
def resizing(adapter, monkeypatch):
    """Return a function that lets the backbone resize its input to a square, as a ViT may."""

    def declare(strides, side=64):
        class Resizing(adapter.OwnBackbone):
            def __init__(self, net, layers, **_):
                super().__init__(net, layers, strides)

            def maps(self, images):
                return super().maps(F.interpolate(images, (side, side), mode="bilinear"))

        monkeypatch.setattr(adapter, "OwnBackbone", Resizing)

    return declare


def test_a_backbone_of_a_fixed_size_is_warped_rightly_down_and_across(
    resizing, tiny_data, tmp_path, monkeypatch, capsys
):
    resizing([None, None])
    calls, usual = [], losh.nn.pool_flow
    monkeypatch.setattr(losh.nn, "pool_flow", lambda *x: calls.append(x) or usual(*x))
    run(tiny_data, tmp_path)
    flow, seen, size, cell = calls[-1]
    assert flow.shape[2] != flow.shape[3] and size == (8, 8)
    one_cell = torch.tensor([flow.shape[3] / 8, flow.shape[2] / 8])[:, None, None].expand_as(flow)
    shift, counted = usual(one_cell, seen | True, size, cell)
    assert torch.allclose(shift, torch.ones(())) and counted.all()
    assert "warning" not in capsys.readouterr().out


@pytest.mark.parametrize("side", [64, 96])  # 96 is within a quarter of both sides of the trial
def test_strides_of_a_resizing_backbone_are_refused_only_if_the_loss_reads_them(
    side, resizing, tiny_data, tmp_path, capsys
):
    resizing([4, 8], side)
    with one_line_error("strides", "None for each"):
        run(tiny_data, tmp_path)
    run(tiny_data, tmp_path, train__losses__consistency=0.0)
    assert "warning" not in capsys.readouterr().out


@pytest.mark.parametrize("rounds_up", [False, True])
@pytest.mark.parametrize("training", [False, True])
def test_a_forgotten_multiple_is_named_before_the_first_step(
    rounds_up, training, adapter, tiny_data, tmp_path, monkeypatch, capsys
):
    def heads(net, coarse, fine, usual=adapter.MyNet.heads):
        pooled = F.avg_pool2d(fine, 4, ceil_mode=rounds_up)  # beyond the backbone's strides
        return usual(net, coarse, fine + F.interpolate(pooled, scale_factor=4))

    monkeypatch.setattr(Trainer, "_step", lambda *_: sys.exit())
    monkeypatch.setattr(adapter.MyNet, "heads", heads)
    forgetful = staticmethod(
        lambda training, at=training: InputFormat(multiple=1 if training == at else 16)
    )
    monkeypatch.setattr(adapter.Pipeline, "input_format", forgetful)
    monkeypatch.setattr(adapter.Pipeline, "window_format", lambda _: InputFormat(multiple=16))
    with pytest.raises(SystemExit):
        run(tiny_data, tmp_path)
    assert re.search("warning: .* 65 x 191 .*input_format", capsys.readouterr().out)


def test_running_out_of_memory_is_no_advice_on_sizes(
    adapter, tiny_data, tmp_path, monkeypatch, capsys
):
    def maps(backbone, frames, usual=adapter.OwnBackbone.maps):
        if frames.shape[3] > 128:
            raise torch.OutOfMemoryError("CUDA out of memory")
        return usual(backbone, frames)

    monkeypatch.setattr(Trainer, "_step", lambda *_: sys.exit())
    monkeypatch.setattr(adapter.OwnBackbone, "maps", maps)
    with pytest.raises(SystemExit):
        run(tiny_data, tmp_path)
    assert "memory ran out" in (said := capsys.readouterr().out) and "multiple" not in said


def test_the_odd_size_is_one_that_resizing_can_give(
    adapter, tiny_data, tmp_path, monkeypatch, capsys
):
    sizes, usual = set(), adapter.OwnBackbone.maps
    monkeypatch.setattr(
        adapter.OwnBackbone, "maps", lambda b, x: sizes.add(x.shape[2:]) or usual(b, x)
    )
    listed = InputFormat(mean=[0.5] * 3, std=[0.5] * 3, multiple=8)  # lists have no hash
    monkeypatch.setattr(adapter.Pipeline, "input_format", staticmethod(lambda training: listed))
    run(tiny_data, tmp_path, train__long_side=64)
    assert len(sizes) > 1 and max(map(max, sizes)) == 64
    assert "warning" not in capsys.readouterr().out


@pytest.mark.parametrize(
    "change",
    [
        lambda x: F.interpolate(x, (48, 64)),  # the size of the data
        lambda x: F.pad(x, (0, 0, 0, x.shape[3] - x.shape[2])),  # to a square
    ],
)
def test_strides_that_fit_the_data_are_not_refused(
    change, adapter, tiny_data, tmp_path, monkeypatch, capsys
):
    usual = adapter.OwnBackbone.maps
    monkeypatch.setattr(adapter.OwnBackbone, "maps", lambda b, x: usual(b, change(x)))
    assert run(tiny_data, tmp_path)["loss"]["consistency"] > 0
    assert "warning: the backbone declares the strides" in capsys.readouterr().out


@pytest.mark.parametrize("drops_cells", [False, True])
def test_frames_are_padded_to_the_largest_stride_and_maps_that_still_fall_short_are_named(
    drops_cells, adapter, after_init, tiny_data, tmp_path, monkeypatch, capsys
):
    after_init(lambda net: drops_cells and setattr(net.cnn[1][0], "padding", (0, 0)))
    sizes, usual = set(), adapter.OwnBackbone.maps
    monkeypatch.setattr(
        adapter.OwnBackbone, "maps", lambda b, x: sizes.update(x.shape[2:]) or usual(b, x)
    )
    run(tiny_data, tmp_path, train__losses__consistency=0.0, train__short_side=44)
    losh.load(tmp_path / "model/model.safetensors").segment(np.zeros((2, 33, 50, 3), "u1"), "a car")
    assert {side % 8 for side in sizes} == {0}
    assert ("masks are stretched" in capsys.readouterr().out) == drops_cells


@pytest.mark.parametrize("way", ["requires_grad", "no_grad", "first level"])
def test_a_consistency_loss_that_trains_nothing_gets_a_warning(
    way, adapter, after_init, tiny_data, tmp_path, monkeypatch, capsys
):
    if way == "no_grad":
        monkeypatch.setattr(adapter.OwnBackbone, "maps", torch.no_grad()(adapter.OwnBackbone.maps))
    else:
        after_init(lambda net: net.cnn[: 1 if way == "first level" else 2].requires_grad_(False))
    changes = {"train__consistency__levels": [0 if way == "first level" else 1]}
    assert run(tiny_data, tmp_path, **changes)["loss"]["consistency"] > 0
    for said in ("\n".join(_build_model(params_of(**changes))), capsys.readouterr().out):
        assert re.search("warning: .*train.losses.consistency.*frozen", said)
    assert "consistency" not in str(
        _build_model(params_of(**changes, train__losses__consistency=0.0))
    )


def test_a_frozen_backbone_with_a_trained_neck_keeps_its_consistency_loss(
    adapter, after_init, tiny_data, tmp_path, monkeypatch
):
    def maps(backbone, images, usual=adapter.OwnBackbone.maps):
        return [backbone.net.pixels(x) for x in usual(backbone, images)]

    after_init(lambda net: net.cnn.requires_grad_(False))
    monkeypatch.setattr(adapter.OwnBackbone, "maps", maps)
    assert "consistency" not in str(_build_model(params_of()))
    assert run(tiny_data, tmp_path)["loss"]["consistency"] > 0


def test_an_intersection_loss_on_frozen_masks_gets_a_warning(
    adapter, tiny_data, tmp_path, monkeypatch, capsys
):
    def heads(*arguments, usual=adapter.MyNet.heads):
        masks, scores = usual(*arguments)
        return masks.detach(), scores

    monkeypatch.setattr(adapter.MyNet, "heads", heads)
    assert "intersection" in run(tiny_data, tmp_path)["loss"]
    assert re.search("warning: .*train.losses.intersection.*frozen", capsys.readouterr().out)


def test_many_frozen_layers_make_a_short_warning(after_init):
    def add_layers(net):
        net.more = torch.nn.Sequential(*(torch.nn.Linear(2, 2) for _ in range(400)))
        net.more[::2].requires_grad_(False)

    after_init(add_layers)
    (line,) = [note for note in _build_model(params_of()) if "warning" in note]
    assert "base.net.more.0" in line and "194 more" in line and len(line) < 300


def test_a_file_stores_each_weight_once_under_the_networks_own_name():
    losh.save_network(network := losh.build_network(params_of()), "start.safetensors")
    stored = load_file("start.safetensors")
    assert sum(x.numel() for x in stored.values()) == sum(x.numel() for x in network.parameters())
    assert {f"base.net.{name}" for name in network.base.net.state_dict()} <= stored.keys()
    for loaded in (
        losh.load_network("start.safetensors"),
        losh.load_network("start.safetensors", params_of()),
    ):
        torch.testing.assert_close(loaded.state_dict(), network.state_dict(), atol=0, rtol=0)


def test_a_compiled_layer_is_saved_loaded_and_started_from(after_init):
    losh.save_network(plain := losh.build_network(params_of()), "plain.safetensors")
    after_init(lambda net: setattr(net, "pixels", torch.compile(net.pixels, backend="eager")))
    losh.save_network(losh.load_network("plain.safetensors", params_of()), "compiled.safetensors")
    loaded = losh.load_network("compiled.safetensors")
    assert torch.equal(loaded.base.net.pixels.weight, plain.base.net.pixels.weight)
    _build_model(params_of())


@pytest.mark.integration
@pytest.mark.parametrize("library", ["transformers", "timm"])
def test_offline_the_error_names_the_model_that_a_base_loads(library, after_init, monkeypatch):
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
    losh.save_network(losh.build_network(params_of()), "model.safetensors")
    module = import_module(library)
    if library == "timm":
        after_init(lambda _: module.create_model("hf-hub:nobody/encoder", pretrained=True))
    else:
        after_init(lambda _: module.AutoModel.from_pretrained("nobody/encoder"))
    named = "nobody/encoder" if library == "timm" else "the model"  # no error has its address
    with one_line_error(named, "own_base", "HF_HUB_OFFLINE"):
        losh.load_network("model.safetensors")


def test_the_hub_is_not_blamed_for_a_missing_fallback(after_init, monkeypatch):
    def load(_):
        try:
            hf_hub_download("nobody/encoder", "config.json")
        except OSError:
            torch.load("fallback.pth")

    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
    after_init(load)
    with pytest.raises(FileNotFoundError, match=r"fallback\.pth"):
        losh.build_network(params_of())


def test_a_gated_model_of_a_base_gets_its_own_address(after_init, monkeypatch):
    def refuse(*_, **__):
        url = "https://huggingface.co/nobody/encoder/resolve/main/config.json"
        raise GatedRepoError(f"Cannot access gated repo for url {url}.", response=Mock(headers={}))

    monkeypatch.setattr("huggingface_hub.file_download._hf_hub_download_to_cache_dir", refuse)
    after_init(lambda _: hf_hub_download("nobody/encoder", "config.json"))
    with one_line_error("own_base", "huggingface.co/nobody/encoder, then run"):
        losh.build_network(params_of())


@pytest.mark.parametrize(("counts", "warns"), [("in eval mode", False), ("always", True)])
def test_what_only_the_validation_changes_is_no_unsaved_state(
    counts, warns, after_init, tiny_data, tmp_path, capsys
):
    def remember(layer, inputs):
        if counts == "always" or not layer.training:
            layer.cache.append(SimpleNamespace(rows=inputs[0].shape[0]))

    after_init(
        lambda net: (
            setattr(net.pixels, "cache", []),
            net.pixels.register_forward_pre_hook(remember),
        )
    )
    run(tiny_data, tmp_path, train__epochs=2, train__validation_every=1)
    assert ("pixels.cache" in capsys.readouterr().out) == warns
