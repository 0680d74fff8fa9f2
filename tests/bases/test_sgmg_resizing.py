"""SgMg's sum of maps equals bicubic interpolation, without its backward pass."""

import pytest
import torch
import torch.nn.functional as F

from losh.bases.sgmg.network import summed


def operations(node):
    return {node.name()}.union(*(operations(one) for one, _ in node.next_functions if one))


@pytest.mark.parametrize("sizes", [[(45, 80), (23, 40), (12, 20)], [(3, 5), (2, 3), (1, 1)]])
def test_values_and_gradients_are_those_of_interpolation(sizes):
    levels = [torch.randn(2, 3, *size, dtype=torch.float64, requires_grad=True) for size in sizes]
    ours = summed(levels)
    theirs = sum(F.interpolate(x, sizes[0], mode="bicubic", align_corners=False) for x in levels)
    weights = torch.randn_like(ours)
    torch.testing.assert_close(ours, theirs)
    torch.testing.assert_close(*(torch.autograd.grad(y, levels, weights) for y in (ours, theirs)))
    assert not any("Bicubic" in name for name in operations(ours.grad_fn))


def test_mixed_precision_does_not_round_it():
    levels = [torch.randn(1, 2, side, side) for side in (8, 3)]
    with torch.autocast("cpu", torch.bfloat16):
        mixed = summed(levels)
    assert torch.equal(mixed, summed(levels))
    assert summed([x.bfloat16() for x in levels]).dtype == torch.bfloat16
