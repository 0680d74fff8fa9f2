"""`losh.nn` on plain tensors. Like that file, this one also runs on Python 3.7 and torch 1.8."""

import subprocess
import sys
import weakref
from contextlib import nullcontext
from functools import partial
from pathlib import Path

import pytest
import torch
import torch.nn.functional as F

from losh import nn
from losh.nn import LongShortAttention, consistency_loss, intersection_loss


@pytest.fixture(autouse=True)
def seeded():
    torch.manual_seed(0)


def moved(size, right=2, down=1):
    """Return maps of 12 x 16 cells, the same moved by whole cells, and that flow at `size`."""
    features, flow = torch.randn(2, 32, 12, 16), torch.empty(2, 2, *size)
    flow[:, 0], flow[:, 1] = right * size[1] / 16, down * size[0] / 12
    return features, features.roll((down, right), (2, 3)), flow


@pytest.mark.parametrize("is_fused", [True, False])
def test_both_streams_follow_torchs_own_attention(is_fused, monkeypatch):
    block, plain = LongShortAttention(8, 2), torch.nn.MultiheadAttention(8, 2)
    for weight in block.parameters():
        torch.nn.init.normal_(weight, std=0.4)
    (long, long_pos), (short, pos) = torch.randn(2, 3, 7, 8), torch.randn(2, 3, 4, 8)
    pad = torch.arange(4) >= torch.tensor([[4], [2], [1]])
    if not is_fused:
        monkeypatch.delattr(F, "scaled_dot_product_attention", raising=False)
    found = block(long, short, long_pos=long_pos, short_pos=pos, short_pad=pad)
    for i, (layer, x, own) in enumerate([(block.long, long, long_pos), (block.short, short, pos)]):
        plain.load_state_dict(layer.attention.state_dict())
        attended, _ = plain(*(one.transpose(0, 1) for one in (x + own, short + pos, short)), pad)
        assert torch.allclose(found[i], x + layer.norm(attended.transpose(0, 1)), atol=1e-4)


def test_a_new_block_changes_the_long_stream_alone_or_nothing():
    long, short = torch.randn(2, 5, 8), torch.randn(2, 3, 8)
    for options, stays in (({}, False), ({"start": "zero"}, True)):
        after = LongShortAttention(8, 2, **options)(long, short)
        assert torch.equal(after[0], long) == stays and torch.equal(after[1], short)


def test_the_aligned_start_has_the_matrices_of_the_method():
    layer, one = LongShortAttention(8, 2).long, torch.eye(8)
    assert torch.equal(layer.attention.in_proj_weight, torch.cat([2 * one, 2 * one, one]))
    assert torch.equal(layer.attention.out_proj.weight, one) and (layer.norm.weight == 0.5).all()
    assert not any(x.any() for name, x in layer.named_parameters() if name.endswith("bias"))


@pytest.mark.parametrize("start", ["aligned", "zero"])
def test_a_reset_gives_the_weights_of_a_new_block(start):
    new, block = (LongShortAttention(8, 2, start=start) for _ in range(2))
    for weight in block.parameters():
        torch.nn.init.normal_(weight)
    torch.manual_seed(0)
    block.reset_parameters()
    assert all(torch.equal(a, b) for a, b in zip(new.parameters(), block.parameters()))  # noqa: B905


@pytest.mark.skipif(not hasattr(torch.device, "__enter__"), reason="needs torch 2.0")
@pytest.mark.parametrize(("start", "gain"), [("aligned", 0.5), ("zero", 0)])
@pytest.mark.parametrize("order", [list, reversed])
def test_a_block_from_the_meta_device_gets_its_start_module_by_module(start, gain, order):
    with torch.device("meta"):
        block = LongShortAttention(8, 2, start=start)
    for part in order([x for x in block.modules() if [*x.parameters(recurse=False)]]):  # as FSDP
        for weight in part.to_empty(device="cpu", recurse=False).parameters(recurse=False):
            weight.detach().fill_(float("nan"))
        part.reset_parameters()
    assert all(weight.abs().max() <= 2 for weight in block.parameters())
    assert (block.long.norm.weight == gain).all() and not block.short.norm.weight.any()
    assert torch.equal(block.long.attention.out_proj.weight, torch.eye(8)) == (start == "aligned")


def random_block():
    block = LongShortAttention(8, 2)
    for weight in block.parameters():
        torch.nn.init.normal_(weight)
    return block


@pytest.mark.parametrize("name", ["long.norm", "long.attention", "short.attention.out_proj"])
def test_a_part_resets_only_its_own_weights(name):
    block = random_block()
    before = {key: x.clone() for key, x in block.state_dict().items()}
    dict(block.named_modules())[name].reset_parameters()
    changed = [key for key, x in block.state_dict().items() if not torch.equal(x, before[key])]
    assert [key.rpartition(".")[0] for key in changed] == [name, name]


@pytest.mark.skipif(not hasattr(torch.serialization, "safe_globals"), reason="needs torch 2.5")
def test_a_whole_block_loads_with_its_classes_alone_and_is_freed_at_once(tmp_path):
    block, streams = random_block(), torch.randn(2, 3, 5, 8)
    torch.save(block, tmp_path / "block.pt")
    with torch.serialization.safe_globals([*{type(part) for part in block.modules()}]):
        loaded = torch.load(tmp_path / "block.pt", weights_only=True)
    assert torch.equal(loaded(*streams)[0], block(*streams)[0])
    weight = weakref.ref(block.long.attention.in_proj_weight)
    del block
    assert weight() is None


@pytest.mark.skipif(not hasattr(torch.device, "__enter__"), reason="needs torch 2.0")
def test_a_hook_for_torchs_attention_gets_its_maps_and_changes_no_result():
    block, streams, maps = random_block(), torch.randn(2, 3, 5, 8), []
    pad = torch.arange(5).expand(3, 5) > 2
    expected = block(*streams, short_pad=pad)
    for part in (x for x in block.modules() if isinstance(x, torch.nn.MultiheadAttention)):
        part.register_forward_pre_hook(
            lambda _, x, k: (x, {"need_weights": True}), with_kwargs=True
        )
        part.register_forward_hook(lambda _, x, out: maps.append(out[1]))
    found = block(*streams, short_pad=pad)
    assert all(map(partial(torch.allclose, atol=1e-4), found, expected, strict=True))
    assert [x.shape for x in maps] == [(3, 5, 5)] * 2 and not maps[0][..., 3:].any()


@pytest.mark.integration
@pytest.mark.skipif(not hasattr(torch, "export"), reason="needs torch 2.1")
def test_an_exported_block_takes_any_batch_size():
    block, free = LongShortAttention(8, 2), {0: torch.export.Dim("B")}
    program = torch.export.export(block, (*torch.randn(2, 3, 5, 8),), dynamic_shapes=(free, free))
    streams = torch.randn(2, 7, 5, 8)
    torch.testing.assert_close(program.module()(*streams), block(*streams))


def test_the_intersection_is_the_long_masks_share_outside_the_short_one():
    long, short = torch.full((2, 2, 3, 4, 6), -30.0)
    long[..., :2], short[0, ..., :4], short[1, ..., :1] = 30, 30, 30
    expected = torch.tensor([[0.0] * 3, [1 - 5 / 9] * 3])
    assert torch.allclose(intersection_loss(long, short, "none"), expected)
    assert torch.allclose(intersection_loss(long, short), expected.mean())
    assert torch.allclose(intersection_loss(long, short, "sum"), expected.sum())
    unsure = torch.full((4, 6), -0.1)
    assert intersection_loss(unsure, unsure) == 0 < intersection_loss(unsure, unsure, form="soft")


@pytest.mark.parametrize("size", [(12, 16), (48, 64), (45, 70), (96, 32), (6, 8), (5, 7)])
def test_flow_of_any_size_is_in_its_own_pixels(size):
    features, neighbour, flow = moved(size)
    assert consistency_loss(features, neighbour, flow) < 1e-5
    assert consistency_loss(features, neighbour, flow, -flow) < 1e-5
    assert 0.9 < consistency_loss(features, neighbour, -flow) < 1.1
    assert consistency_loss(features, -neighbour, flow, -flow).item() == pytest.approx(2)


def test_the_flow_back_takes_occluded_cells_out():
    features, neighbour, flow = moved((48, 64))
    backward = -flow
    neighbour[0, :, 4:8, 4:8], backward[0, :, 16:32, 16:32] = 1, 0
    of_pairs = consistency_loss(features, neighbour, flow, reduction="none")
    assert of_pairs[0] > 0.05 and of_pairs[1] < 1e-5
    assert consistency_loss(features, neighbour, flow, backward) < 1e-5


def test_an_empty_batch_gives_0_with_a_gradient():
    x = torch.zeros(0, 2, 4, 4, requires_grad=True)
    for loss in (intersection_loss(x, x), consistency_loss(x, x, x.detach(), x.detach())):
        assert loss == 0 and torch.autograd.grad(loss, x)[0].shape == x.shape
    long, short = LongShortAttention(8, 2)(torch.zeros(0, 5, 8), torch.zeros(0, 3, 8))
    assert (long.shape, short.shape) == ((0, 5, 8), (0, 3, 8))


@pytest.mark.parametrize("dtype", [torch.float16, torch.bfloat16])
def test_half_precision_neither_overflows_nor_moves_the_flow(dtype):
    long, short = torch.full((2, 720, 1280), 20.0).to(dtype)
    short[:360] = -20
    assert intersection_loss(long, short).item() == pytest.approx(0.5, abs=1e-4)
    features, neighbour, flow = moved((45, 70), right=9)
    with torch.autocast("cpu", dtype) if hasattr(torch, "autocast") else nullcontext():
        assert consistency_loss(features.to(dtype), neighbour.to(dtype), flow) < 1e-5


def test_flow_that_is_not_finite_does_not_pass_for_a_perfect_match():
    features, neighbour, flow = moved((48, 64))
    assert consistency_loss(features, neighbour, flow * float("nan")).isnan()
    assert consistency_loss(features, neighbour, flow, flow * float("inf")).isnan()


TOKENS, MAPS, FLOW = torch.zeros(2, 5, 8), torch.zeros(2, 3, 4, 6), torch.zeros(2, 2, 16, 24)


@pytest.mark.parametrize(
    ("name", "call"),
    [
        ("dim", lambda: LongShortAttention(8, 3)),
        ("dim", lambda: LongShortAttention(8, 0)),
        ("start", lambda: LongShortAttention(8, 2, start="zeros")),
        ("dropout", lambda: LongShortAttention(8, 2, dropout=10)),
        ("long", lambda: LongShortAttention(4, 2)(TOKENS, TOKENS)),
        ("short", lambda: LongShortAttention(8, 2)(TOKENS, TOKENS[:1])),
        ("long_pos", lambda: LongShortAttention(8, 2)(TOKENS, TOKENS, long_pos=TOKENS[:, :1])),
        ("short_pad", lambda: LongShortAttention(8, 2)(TOKENS, TOKENS, short_pad=TOKENS[..., 0])),
        ("long_logits", lambda: intersection_loss(torch.zeros(5), torch.zeros(5))),
        ("short_logits", lambda: intersection_loss(MAPS, MAPS[:, :1])),
        ("short_logits", lambda: intersection_loss(MAPS, MAPS > 0)),
        ("reduction", lambda: intersection_loss(MAPS, MAPS, "avg")),
        ("form", lambda: intersection_loss(MAPS, MAPS, form="Hard")),
        ("features", lambda: consistency_loss(MAPS[0], MAPS[0], FLOW)),
        ("neighbour", lambda: consistency_loss(MAPS, MAPS[:1], FLOW)),
        ("flow", lambda: consistency_loss(MAPS, MAPS, FLOW[:1])),
        ("flow", lambda: consistency_loss(MAPS, MAPS, FLOW.permute(0, 2, 3, 1))),
        ("backward", lambda: consistency_loss(MAPS, MAPS, FLOW, FLOW[..., ::2, ::2])),
        ("pad", lambda: consistency_loss(MAPS, MAPS, FLOW, pad=FLOW[:, 0] > 0)),
        ("distance", lambda: consistency_loss(MAPS, MAPS, FLOW, distance="mse")),
        ("strides", lambda: consistency_loss(MAPS, MAPS, FLOW, stride=0)),
    ],
)
def test_a_wrong_shape_or_option_is_named(name, call):
    with pytest.raises(ValueError, match=rf"\b{name} must be"):
        call()


@pytest.mark.integration
def test_a_copy_of_the_file_imports_nothing_beyond_torch(tmp_path):
    (tmp_path / "copied.py").write_text(Path(nn.__file__).read_text())
    code = "import sys, torch; had = {*sys.modules}; import copied; print({*sys.modules} - had)"
    assert subprocess.check_output([sys.executable, "-c", code], cwd=tmp_path) == b"{'copied'}\n"
