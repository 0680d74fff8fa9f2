"""The blocks of docs/reference/python.md on export and attention maps, run as printed."""

import json
import re
from contextlib import suppress
from pathlib import Path

import pytest
import torch
from fixtures.parity_samwise import imported
from fixtures.small_models import sentence_ids, small_clips
from fixtures.tiny_training import BASES, ROOT, tiny_params, tiny_raw
from torch._subclasses import FakeTensorMode

import losh
from losh.networks.backbones.video_swin import WindowAttention
from losh.networks.backbones.windows import window_tokens

PAGE = (ROOT / "docs/reference/python.md").read_text("utf-8")
_, EXPORT, ATTENTION = re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL)


def project(base, **changes):
    """Make the files of `make run` in the working folder, with random weights."""
    changes |= {"model__base": base, "model__cross_attention_start": "aligned"}
    values = tiny_raw({"tiny": {"kind": "a2d_sentences"}}, **changes)
    Path("params.yaml").write_text(json.dumps(values))
    losh.save_network(losh.build_network(losh.load_params()), "data/model/model.safetensors")
    window_tokens.kept.clear()  # as in a new process


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.integration
@pytest.mark.parametrize("base", BASES)
def test_a_network_just_loaded_exports_and_predicts_afterwards(base):
    project(base)
    exec(EXPORT, page := {})
    frames, pad, annotated, ids, mask, *short = page["inputs"]
    shorter = mask.clone()
    shorter[:, -2:] = 0
    other = torch.randn_like(frames), pad, annotated, ids.flip(1), shorter, *short
    exported, eager = page["program"].module(), page["BestMask"](page["network"])
    torch.testing.assert_close(exported(*other), eager(*other))
    assert exported(*other).shape[:2] == (1, 4) and exported(*other).std() > 0
    model = losh.load("data/model/model.safetensors")
    assert model.segment(page["frames"], "a star", short="a star").shape == (4, 96, 128)


@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize("way", ["fake", "jit"])
def test_no_tracer_leaves_anything_in_the_cache(way):
    layer, x = WindowAttention(4, 2, (2, 2, 2), (1, 1, 1)), torch.randn(1, 3, 3, 3, 4)
    window_tokens.kept.clear()
    if way == "fake":
        with FakeTensorMode(allow_non_fake_inputs=True):
            layer(x)
    else:
        with suppress(Exception):  # the manual does not promise it
            torch.jit.trace(layer, x, check_trace=False)
    assert not window_tokens.kept
    assert type(layer(x)) is torch.Tensor and window_tokens.kept


@pytest.mark.parametrize(
    ("base", "levels"), [("mttr", None), ("sgmg", None), ("referformer", [1, 2])]
)
def test_the_attention_maps_give_the_layers_output(base, levels):
    project(base, model__cross_attention_levels=levels)
    exec(EXPORT.partition("class ")[0] + ATTENTION, page := {})
    attention, weights, seen = page["attention"], page["weights"], page["seen"]
    value = torch.nn.functional.linear(
        seen["inputs"][2], attention.in_proj_weight.chunk(3)[2], attention.in_proj_bias.chunk(3)[2]
    )
    attended = weights @ value.unflatten(2, (attention.heads, -1)).transpose(1, 2)
    found = attention.out_proj(attended.transpose(1, 2).flatten(2))
    torch.testing.assert_close(found, seen["out"], atol=1e-5, rtol=1e-4)
    shapes = [seen["shapes"][level] for level in levels or range(len(seen["shapes"]))]
    words = max(x.ids.shape[1] for x in (page["long"], page["short"])) if base == "mttr" else 0
    assert weights.shape == (4, 2, *[sum(h * w for h, w in shapes) + words] * 2)
    assert page["maps"].shape[3:] == shapes[0]


@pytest.mark.integration
@pytest.mark.parametrize("base", BASES)
def test_a_network_compiles_as_one_graph_and_gives_the_masks_and_gradients_of_the_plain_one(base):
    params = tiny_params(model__base=base, model__cross_attention_start="aligned")
    network = losh.build_network(params).eval()
    assert any(isinstance(module, WindowAttention) for module in network.modules())
    make = losh.ClipMaker(params, network, split="validation")
    frames = torch.randint(256, (4, 48, 64, 3), dtype=torch.uint8)
    inputs = make.collate([make(frames, "a star is going up", frames[..., 0] > 9, short="a star")])
    torch.compiler.reset()
    window_tokens.kept.clear()
    found = []
    for module in (torch.compile(network, backend="eager", fullgraph=True), network):
        network.zero_grad()
        (masks := module(*inputs[:3]).long[-1].masks).square().mean().backward()
        found.append((masks, {k: x.grad for k, x in network.named_parameters()}))
    torch.testing.assert_close(*found)
    assert any(
        "relative_position" in k and x is not None and x.any() for k, x in found[0][1].items()
    )


@pytest.mark.integration
def test_samwise_compiles_as_one_graph():
    network = imported("video", {"short_stream": True}, side=None)[0].train()
    clips = small_clips(clips=1, frames=2, size=(64, 64), annotated=(0, 1))
    inputs, graphs = (clips, sentence_ids((5,)), sentence_ids((3,))), []
    torch.compiler.reset()
    compiled = torch.compile(network, backend=lambda x, _: graphs.append(x) or x, fullgraph=True)
    found = []
    for module in (compiled, network):
        torch.manual_seed(0)
        found.append(module(*inputs).long[-1].masks)
    torch.testing.assert_close(*found, atol=1e-3, rtol=1e-3)
    assert len(graphs) == 1
