"""The deformable transformer and its heads: sampling, refinement, start values, precision.

Padding, every output and every loss are compared in `test_bases.py` and `test_parity.py`.
"""

import math

import pytest
import torch
from fixtures.small_models import small_model
from torch import nn

from losh.bases.deformable.heads import (
    box_heads,
    cell_offsets,
    class_heads,
    dynamic_masks,
    parameter_count,
)
from losh.bases.deformable.transformer import (
    DeformableAttention,
    cell_centres,
    logit,
    valid_parts,
)
from losh.networks.losh.layers import sine_position, text_position
from losh.networks.losh.structures import Tokens

SHAPES = [(5, 7), (3, 4)]


def tokens(shapes: list[tuple[int, int]], rows: int, width: int) -> Tokens:
    """Random tokens without padding."""
    x = torch.randn(rows, sum(h * w for h, w in shapes), width)
    pad = torch.zeros(x.shape[:2], dtype=torch.bool)
    valid = valid_parts(pad, shapes)
    return Tokens(x, torch.randn_like(x), pad, shapes, (valid, cell_centres(valid, shapes)))


def test_autocast_leaves_the_points_in_float32() -> None:
    """Points that bfloat16 would shift: with exact projections nothing else differs."""
    torch.manual_seed(0)
    attention = DeformableAttention(8, 2, 1, points=4).eval()
    nn.init.normal_(attention.sampling_offsets.weight, std=0.3)
    for layer in (attention.value_proj, attention.output_proj):
        layer.weight.data.copy_(torch.eye(8))
    # Values that bfloat16 holds exactly: a ramp would show a shifted point.
    value = torch.arange(2000).remainder(128).float()[None, :, None].expand(1, -1, 8)
    given = torch.randn(1, 30, 8), torch.rand(1, 30, 1, 2), value, tokens([(40, 50)], 1, 8)
    with torch.no_grad():
        full = attention(*given)
        with torch.autocast("cpu", torch.bfloat16):
            mixed = attention(*given)
    # The output projection alone rounds, to 1 part in 256.
    assert torch.allclose(mixed.float(), full, rtol=2**-8, atol=1e-3)


def test_boxes_are_refined_from_layer_to_layer_without_gradient_between() -> None:
    base = small_model(base="referformer", feature_levels=2, decoder_layers=3).base
    given, queries = tokens(SHAPES, 2, 32), torch.randn(2, 3, 32)
    heads = nn.ModuleList(nn.Linear(32, 4) for _ in range(3))
    start = torch.rand(2, 3, 2, requires_grad=True)
    layers = base.decoder(queries, queries, start, given.x, given, heads)
    first = logit(start) + heads[0](layers[0].states)[..., :2]
    assert torch.allclose(layers[0].boxes[..., :2], first.sigmoid(), atol=1e-6)
    second = logit(layers[0].boxes) + heads[1](layers[1].states)
    assert torch.allclose(layers[1].boxes, second.sigmoid(), atol=1e-6)
    layers[2].boxes.sum().backward()
    assert heads[1].weight.grad is None and heads[2].weight.grad is not None


def test_at_first_each_head_looks_into_a_direction_of_its_own() -> None:
    attention = DeformableAttention(16, 4, 2, points=3)
    offsets = attention.sampling_offsets(torch.randn(1, 1, 16)).view(4, 2, 3, 2)
    for head, (x, y) in enumerate([(1, 0), (0, 1), (-1, 0), (0, -1)]):
        for point in range(3):
            wanted = torch.tensor([x, y], dtype=torch.float32) * (point + 1)
            assert torch.allclose(offsets[head, :, point], wanted.expand(2, 2), atol=1e-6)
    assert not attention.attention_weights(torch.randn(1, 1, 16)).any()


def test_position_codes_of_cell_centres_and_of_words() -> None:
    """The first channels are sine and cosine of the plain angle."""
    pad = torch.zeros(1, 2, 4, dtype=torch.bool)
    pad[:, :, 3] = True
    code = sine_position(pad, 8, offset=-0.5)
    column = torch.tensor([0.5, 1.5, 2.5]) / 3 * 2 * math.pi
    assert torch.allclose(code[0, 4, 0, :3], column.sin(), atol=1e-5)
    assert torch.allclose(code[0, 5, 0, :3], column.cos(), atol=1e-5)
    words = text_position(torch.tensor([[False, False, True], [False, False, False]]), 4)
    assert torch.allclose(words[0, 0, :2], torch.tensor([0.0, -1.0]), atol=1e-5)  # half of 2 pi


def test_untrained_heads_say_one_percent_and_change_boxes_in_the_first_layer_alone() -> None:
    heads = class_heads(8, 3)
    assert all(torch.equal(head.weight, heads[0].weight) for head in heads)
    assert heads[1](torch.zeros(8)).sigmoid().item() == pytest.approx(0.01)
    first, second = box_heads(8, 2)
    assert first(torch.randn(8)).tolist() == [0, 0, -2, -2]
    assert second(torch.randn(8)).tolist() == [0, 0, 0, 0]


def test_offsets_lead_from_a_cells_centre_to_the_reference() -> None:
    offsets = cell_offsets(torch.tensor([[[0.5, 0.25]]]), torch.tensor([[32, 64]]), (4, 8), 8)
    assert offsets.shape == (1, 1, 2, 4, 8)
    # Cell (row 1, column 3) is centred on x 28, y 12; the point is x 32, y 8.
    assert offsets[0, 0, :, 1, 3].tolist() == [4, -4]
    assert offsets[0, 0, :, 0, 0].tolist() == [28, 4]


def test_dynamic_masks_stay_in_float32() -> None:
    torch.manual_seed(0)
    features, offsets = torch.randn(2, 6, 3, 5), 200 * torch.randn(2, 3, 2, 3, 5)
    parameters = torch.randn(2, 3, parameter_count(6, (4, 4, 1)))
    masks = dynamic_masks(features, parameters, (4, 4, 1), offsets)
    with torch.autocast("cpu", dtype=torch.bfloat16):
        assert torch.equal(dynamic_masks(features, parameters, (4, 4, 1), offsets), masks)
