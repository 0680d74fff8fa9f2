"""`losh.nn` where a part would silently do harm or nothing: a scene cut, a frozen new layer."""

import pytest
import torch

from losh.nn import LongShortAttention, consistency_loss


def pairs(visible_columns):
    """Return unrelated maps of 16 columns, with flows that agree in so many columns of each."""
    torch.manual_seed(0)
    features, neighbour = torch.randn(2, len(visible_columns), 8, 4, 16)
    flow, backward = torch.zeros(2, len(visible_columns), 2, 4, 16)
    for pair, columns in enumerate(visible_columns):
        backward[pair, :, :, columns:] = 5
    return features.requires_grad_(), neighbour, flow, backward


def test_a_pair_across_a_cut_gives_no_loss_and_no_gradient():
    features, *others = pairs([1, 3, 4, 16])
    losses = consistency_loss(features, *others, reduction="none")
    losses.sum().backward()
    assert (losses > 0.5).tolist() == [False, False, True, True] and not losses[:2].any()
    assert features.grad.flatten(1).any(1).tolist() == [False, False, True, True]


def test_padding_counts_neither_for_nor_against_a_pair():
    features, neighbour, flow, backward = pairs([2, 0])
    pad = torch.zeros(2, 4, 16, dtype=torch.bool)
    pad[0, :, 2:] = pad[1, :, 8:] = True  # a small frame that is all visible
    backward[1, :, :, 7:] = 0  # a cut, beside padding whose flow is zero
    losses = consistency_loss(features, neighbour, flow, backward, pad=pad, reduction="none")
    assert losses[0] > 0.5 and losses[1] == 0


def test_a_layer_that_is_frozen_at_zero_is_refused_in_a_training():
    layer, x = LongShortAttention(8, 2, start="zero").requires_grad_(False), torch.randn(1, 3, 8)
    with pytest.raises(RuntimeError, match="modules_to_save"):
        layer(x, x)
    layer.long.attention.requires_grad_(True)  # as by LoRA: the gain still passes nothing
    with pytest.raises(RuntimeError, match="frozen"):
        layer(x, x)
    with torch.no_grad():
        assert torch.equal(layer(x, x)[0], x)
    assert torch.equal(layer.eval()(x, x)[0], x)


def test_a_frozen_layer_with_an_effect_runs():
    layer, x = LongShortAttention(8, 2).requires_grad_(False), torch.randn(1, 3, 8)
    assert not torch.equal(layer(x, x)[0], x)
