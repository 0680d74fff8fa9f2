"""Linear layers that multiply by oneDNN behave as PyTorch's own. Any x86 CPU runs these tests."""

import copy
import pickle

import pytest
import torch
from torch import nn
from torch.autograd import forward_ad
from torch.utils.checkpoint import checkpoint
from torch.utils.flop_counter import FlopCounterMode

from losh.networks import products
from losh.networks.products import BLOCK, Linear, with_fast_products

pytestmark = pytest.mark.skipif(not torch.backends.mkl.is_available(), reason="needs an x86 CPU")


@pytest.fixture(autouse=True)
def shapes(monkeypatch):
    """Take the CPU for one where MKL is slow; return the shapes that oneDNN gets."""
    seen, usual = [], products._onednn

    def noting(x, weight, *rest):
        seen.append((*x.shape, len(weight)))
        return usual(x, weight, *rest)

    monkeypatch.setattr(products, "is_mkl_slow", lambda: True)
    monkeypatch.setattr(products, "_onednn", noting)
    return seen


def networks(few_shapes=False):
    torch.manual_seed(0)
    layers = nn.Linear(256, 1024), nn.SiLU(inplace=True), nn.Linear(1024, 96, bias=False)
    plain = nn.Sequential(*layers)
    return plain, with_fast_products(copy.deepcopy(plain), few_shapes)


def gradients(network, x, run=lambda network, x: network(x)):
    x = x.detach().requires_grad_()
    out = run(network, x)
    trained = [one for one in network.parameters() if one.requires_grad]
    return out, *torch.autograd.grad(out.sin().sum(), [x, *trained])


def assert_close(found, expected):
    for one, other in zip(found, expected, strict=True):
        torch.testing.assert_close(one, other, rtol=0, atol=1e-5 * other.abs().max().item())


@pytest.mark.parametrize("few_shapes", [False, True])
@pytest.mark.parametrize("rows", [(64,), (3, 67), (BLOCK + 37,)])
def test_outputs_and_gradients_are_those_of_the_plain_layers(shapes, rows, few_shapes):
    plain, fast = networks(few_shapes)
    x = torch.randn(256, *rows).movedim(0, -1)
    assert_close(gradients(fast, x), gradients(plain, x))
    assert len(shapes) >= 6
    with torch.inference_mode():
        predicted = fast(x)
    assert torch.equal(predicted, fast(x))


def test_frozen_weights_checkpoints_and_second_derivatives():
    (plain, fast), x = networks(), torch.randn(70, 256)

    def slope(network, x):
        return torch.autograd.grad(network(x).square().sum(), x, create_graph=True)[0]

    assert_close(gradients(fast, x, slope), gradients(plain, x, slope))
    again = gradients(fast, x, lambda *call: checkpoint(*call, use_reentrant=False))
    assert all(map(torch.equal, again, gradients(fast, x), strict=True))
    for network in (plain, fast):
        network[0].weight.requires_grad_(False)
    assert_close(gradients(fast, x), gradients(plain, x))


@pytest.mark.parametrize("layout", [torch.contiguous_format, torch.channels_last])
@pytest.mark.parametrize("stride", [1, 2])
def test_a_pointwise_convolution_of_one_image_reaches_onednn(layout, stride, shapes):
    plain = nn.ModuleList([nn.Conv2d(128, 96, 1, stride), nn.Linear(512, 512)])
    fast = with_fast_products(copy.deepcopy(plain))
    x = torch.randn(1, 128, 41, 50).contiguous(memory_format=layout)
    found = gradients(fast[0], x)
    assert shapes
    assert_close(found, gradients(plain[0], x))
    assert found[0].is_contiguous(memory_format=layout)


def test_pictures_of_many_sizes_give_onednn_few_shapes(shapes):
    layer, _ = with_fast_products(nn.Sequential(nn.Conv2d(128, 96, 1), nn.Linear(512, 512)))
    for width in range(40, 80):
        layer(torch.zeros(1, 128, 30, width))
    assert 0 < len(set(shapes)) <= 12


def test_long_attention_is_that_of_pytorch(shapes):
    q, k, v = torch.randn(3, 2, 1100, 3, 16).transpose(2, 3)
    expected = torch.nn.functional.scaled_dot_product_attention(q[:, :, :700], k, v)
    with torch.no_grad():
        assert_close(products.attention(q[:, :, :700], k, v), expected)
    assert (512, 16, 1100) in shapes


def test_many_sizes_give_onednn_few_shapes(shapes):
    layer = with_fast_products(nn.Linear(512, 512)).requires_grad_(False)
    for rows in range(BLOCK // 2, 3 * BLOCK, 251):
        layer(torch.zeros(rows, 512))
    assert 0 < len(set(shapes)) <= 12


def test_small_products_other_types_and_other_processors_keep_their_kernel(shapes, monkeypatch):
    (plain, fast), x = networks(), torch.randn(64, 256)
    for small in (x[0], x[:0], x[:3]):
        assert torch.equal(fast(small), plain(small))
    with torch.autocast("cpu", torch.bfloat16):
        assert torch.equal(fast(x), plain(x))
    with pytest.raises(RuntimeError, match="cannot be multiplied"):
        fast(torch.randn(64, 300))
    assert torch.equal(fast.double()(x.double()), plain.double()(x.double()))
    monkeypatch.setattr(products, "is_mkl_slow", lambda: False)
    assert torch.equal(fast.float()(x), plain.float()(x))
    assert not shapes


def test_weights_hooks_and_copies_stay(shapes):
    (plain, fast), x, calls = networks(), torch.randn(64, 256), []
    torch.testing.assert_close(fast.state_dict(), plain.state_dict(), rtol=0, atol=0)
    for other in (copy.deepcopy(fast), pickle.loads(pickle.dumps(fast))):
        assert torch.equal(other(x), fast(x)) and type(other[0]) is Linear
    plain[0].register_forward_hook(lambda *call: calls.append(call[2].shape))
    weight = plain[0].weight
    with_fast_products(plain)(x)
    assert calls == [(64, 1024)] and plain[0].weight is weight


@pytest.mark.filterwarnings("ignore")  # the tracer is deprecated
def test_compilers_tracers_and_counters_see_the_usual_operator(shapes):
    (plain, fast), x = networks(), torch.randn(64, 256)
    free = ({0: torch.export.Dim("rows")},)
    for other in (
        torch.compile(fast, backend="eager", fullgraph=True),
        torch.export.export(fast, (x,), dynamic_shapes=free).module(),
        # torch 2.16 has no such tracer.
        *([torch.jit.trace(fast, x, check_trace=False)] if hasattr(torch.jit, "trace") else []),
        torch.fx.symbolic_trace(fast),
    ):
        assert torch.equal(other(x), plain(x))
    assert_close(torch.func.vmap(fast)(x[None]), plain(x[None]))
    with FlopCounterMode(display=False) as counter:
        fast(x)
    assert counter.get_total_flops() == 2 * 64 * 1024 * (256 + 96) and not shapes


@pytest.mark.parametrize("base", ["mttr", "referformer", "sgmg"])
def test_the_default_sizes_stay_plain_and_the_published_ones_do_not(base):
    from fixtures.repository import ROOT

    from losh.core.configuration import check_params, parse_yaml
    from losh.networks.losh.checkpoint import build_model

    def changed():
        params = check_params(raw)
        layers = build_model(params.model, params.pipeline).named_modules()
        return {name for name, one in layers if isinstance(one, Linear)}

    raw = parse_yaml((ROOT / "recipes/moving_shapes.yaml").read_text())
    raw["model"]["base"] = base
    assert not changed()
    raw["model"]["backbone"] |= {"embed_dim": 96, "checkpoint": None}
    raw[base] |= {"d_model": 256, "ffn_dim": 2048}
    for end in ("0.attn.qkv", "encoder.0.linear1", "decoder.0.linear1"):
        assert any(name.replace(".layers", "").endswith(end) for name in changed()), end


def test_other_processors_keep_the_classes_of_their_layers(monkeypatch):
    monkeypatch.setattr(products, "is_mkl_slow", lambda: False)
    network = with_fast_products(nn.Sequential(nn.Conv2d(128, 96, 1), nn.Linear(512, 512)))
    assert [type(one) for one in network] == [nn.Conv2d, nn.Linear]


@pytest.mark.parametrize(
    ("owner", "name"),
    [(torch._C, "_len_torch_dispatch_stack"), (torch._C._functorch, "is_legacy_batchedtensor")],
)
def test_a_torch_without_a_private_name_keeps_its_own_products(owner, name, shapes, monkeypatch):
    (plain, fast), x = networks(), torch.randn(64, 256)
    monkeypatch.delattr(owner, name)
    assert torch.equal(fast(x), plain(x)) and not shapes


def views(rows, width):
    """Return matrices that are not dense: a slice, one repeated number, and overlapping rows."""
    overlapping = torch.randn(rows + width - 1).unfold(0, width, 1)
    return torch.randn(rows, 2 * width)[:, :width], torch.ones(()).expand(rows, width), overlapping


@pytest.mark.parametrize("few_shapes", [False, True])
@pytest.mark.parametrize("sizes", [(256, 1024), (1024, 256)])
def test_onednn_gets_dense_factors_and_gives_dense_gradients(sizes, few_shapes, monkeypatch):
    """With a second factor that is not dense, it is hundreds of times slower."""
    usual, are_dense = torch.ops.mkldnn._linear_pointwise, []

    def noting(x, weight, *rest):
        are_dense.append(weight.is_contiguous() or weight.T.is_contiguous())
        return usual(x, weight, *rest)

    monkeypatch.setattr(torch.ops.mkldnn, "_linear_pointwise", noting)
    plain = nn.Linear(*sizes)
    fast = with_fast_products(copy.deepcopy(plain), few_shapes)
    for x, grad in zip(views(64, sizes[0]), views(64, sizes[1]), strict=True):
        x.requires_grad_()
        found, expected = (
            torch.autograd.grad(one(x), [x, *one.parameters()], grad) for one in (fast, plain)
        )
        assert_close(found, expected)
        assert are_dense and all(are_dense) and found[1].is_contiguous()


@pytest.mark.parametrize("name", ["weight", "bias"])
def test_strided_parameters_give_the_plain_values(name):
    (plain, fast), x = networks(), torch.randn(64, 256)
    twice = torch.stack([getattr(plain[0], name).detach()] * 2, -1)
    setattr(fast[0], name, nn.Parameter(twice[..., 0]))
    assert_close(gradients(fast, x), gradients(plain, x))


def test_batched_gradients_are_those_of_the_plain_layers():
    x, grads = torch.randn(64, 256, requires_grad=True), torch.randn(2, 64, 96)
    expected, found = (
        torch.autograd.grad(one(x), [x, *one.parameters()], grads, is_grads_batched=True)
        for one in networks()
    )
    assert_close(found, expected)


@pytest.mark.filterwarnings("ignore:`torch.jit.script`")  # torch scripts its own derivatives
@pytest.mark.parametrize("name", ["input", "weight", "bias"])
def test_forward_mode_derivatives_are_those_of_the_plain_layers(name):
    def tangent(layer):
        given = {"input": torch.ones(64, 256), **dict(layer.named_parameters())}
        with forward_ad.dual_level():
            given[name] = forward_ad.make_dual(given[name], torch.ones_like(given[name]))
            x = given.pop("input")
            return forward_ad.unpack_dual(torch.func.functional_call(layer, given, x)).tangent

    plain, fast = networks()
    assert torch.equal(tangent(fast[0]), tangent(plain[0]))


@pytest.mark.filterwarnings("ignore:The PyTorch API of nested tensors")
@pytest.mark.parametrize("layout", [torch.strided, torch.jagged])
def test_nested_tensors_get_the_plain_values(layout):
    x = torch.nested.nested_tensor([torch.randn(40, 256), torch.randn(50, 256)], layout=layout)
    plain, fast = networks()
    assert_close(fast[0](x).unbind(), plain[0](x).unbind())
