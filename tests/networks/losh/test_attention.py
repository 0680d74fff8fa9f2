"""Each form of attention computes what PyTorch's does."""

import pytest
import torch
import torch.nn.functional as F

from losh.core.runtime.compute import Compute
from losh.networks import attention as forms
from losh.networks.losh import layers


@pytest.mark.parametrize(("padded", "queries"), [(True, 4 * 50), (False, 20)])
def test_many_scores_give_the_same_draws_and_gradients_and_keep_less(padded, queries, monkeypatch):
    attention = layers.Attention(8, 2, dropout=0.3)
    x, keys = torch.randn(3, 50, 8, requires_grad=True), torch.randn(3, 70, 8, requires_grad=True)
    pad = torch.arange(70) >= torch.tensor([[70], [9], [0]]) if padded else None

    def step():
        kept = {}

        def keep(x):
            kept[x.untyped_storage().data_ptr()] = x.untyped_storage().nbytes()
            return x.detach()

        torch.manual_seed(0)
        with torch.autograd.graph.saved_tensors_hooks(keep, lambda x: x):
            out = attention(x, keys, keys, pad)
        gradients = torch.autograd.grad(out.square().sum(), [x, keys, *attention.parameters()])
        return [out, *gradients], sum(kept.values())

    expected, usual = step()
    monkeypatch.setattr(forms, "_MANY_SCORES", 1)
    monkeypatch.setattr(forms, "_SCORES_AT_ONCE", queries * 70)
    found, lean = step()
    torch.testing.assert_close(found, expected)
    scores = 3 * 2 * 50 * 70
    assert usual > 12 * scores and lean < 4 * scores


@pytest.mark.gpu
@pytest.mark.parametrize("tf32", [False, True])
@pytest.mark.parametrize(
    ("form", "queries", "keys"), [("_by_groups", 1300, 9), ("_by_products", 300, 260)]
)
def test_a_gpus_forms_give_the_values_and_gradients_of_float64(
    form, queries, keys, tf32, monkeypatch
):
    """Without a GPU the form is called by name."""
    compute, calls, usual = Compute.choose("fp32", tf32), [], getattr(forms, form)
    monkeypatch.setattr(forms, "_SCORES_OF_A_GPU", 4 * 300 * 260)
    monkeypatch.setattr(forms, form, lambda *given: calls.append(1) or usual(*given))
    torch.manual_seed(0)
    shapes = (queries, 32), (keys, 32), (keys, 16), (queries, 16)
    *leaves, weights = (torch.randn(2, 3, *x).to(compute.device).requires_grad_() for x in shapes)
    mask = (torch.arange(keys) < torch.tensor([[4], [keys]]))[:, None, None].to(compute.device)
    rest = (mask, 0.0) if form == "_by_groups" else ()
    with compute.switches():
        outs = [F.scaled_dot_product_attention(*(x.double() for x in leaves), *rest)]
        outs.append((forms.attend if weights.is_cuda else usual)(*leaves, *rest))
        exact, found = ([x, *torch.autograd.grad((x * weights).sum(), leaves)] for x in outs)
    assert len(calls) == (weights.is_cuda and (tf32 or form == "_by_groups"))
    for ours, right in zip(found, exact, strict=True):
        assert (ours - right).norm() < (2e-3 if compute.tf32 else 1e-5) * right.norm()
