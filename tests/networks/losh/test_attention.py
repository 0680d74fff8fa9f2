"""Attention with dropout on a CPU keeps a byte per score, and computes what PyTorch's does."""

import pytest
import torch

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
    monkeypatch.setattr(layers, "_MANY_SCORES", 1)
    monkeypatch.setattr(layers, "_SCORES_AT_ONCE", queries * 70)
    found, lean = step()
    torch.testing.assert_close(found, expected)
    scores = 3 * 2 * 50 * 70
    assert usual > 12 * scores and lean < 4 * scores
