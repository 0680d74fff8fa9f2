"""The two streams and their cross-attention against docs/method.md's formulas, in plain loops."""

import pytest
import torch
from fixtures.formulas import attend, with_gradients
from fixtures.pretend_gpu import pretend_gpu
from fixtures.small_models import MODEL, MTTR
from torch import nn

from losh.bases.mttr.parameters import Parameters
from losh.core.params import ModelParams
from losh.networks.losh.cross_attention import tokens_of_levels
from losh.networks.losh.streams import TwoStreams
from losh.networks.losh.structures import Tokens

ROWS, WIDTH, HEADS = 3, 8, 2
SHAPES = [(1, 3), (2, 1), (1, 1)]
KINDS = [0, 0, 0, 1, 1, 2, "word", "word", "word"]
"""Each token's level."""


class Layer(nn.Linear):
    """Stands for a base's encoder layer."""

    def forward(self, x, tokens):
        return super().forward(x + tokens.pos).tanh()


def streams(dropout=0.0, **changes):
    torch.manual_seed(0)
    sizes = Parameters(**MTTR | {"d_model": WIDTH, "num_heads": HEADS, "dropout": dropout})
    layers = nn.ModuleList(Layer(WIDTH, WIDTH) for _ in range(3))
    return TwoStreams(layers, sizes, ModelParams(**MODEL | changes)).double()


def trained(model):
    for parameter in model.parameters():
        nn.init.normal_(parameter, std=0.4)
    return model


def padded_tokens(count):
    """Long rows, then short ones; all differ in positions and padding."""
    x, pos = (torch.randn(2 * ROWS, count, WIDTH).double().requires_grad_() for _ in range(2))
    pad = torch.zeros(2 * ROWS, len(KINDS), dtype=torch.bool)
    pad[1, [2, 8]] = pad[3, [7, 8]] = pad[4, [2, 4, 8]] = True
    return Tokens(x, pos, pad[:, :count], SHAPES)


def crossed(x, tokens, levels, for_long, for_short):
    """L + A_long(L, S) and S + A_short(S, S); without `for_short`, S stays."""
    used = [i for i in range(x.shape[1]) if levels is None or KINDS[i] in [*levels, "word"]]
    after = x.clone()
    for long in range(ROWS):
        short = long + ROWS
        read = [i for i in used if not tokens.pad[short, i]]
        keys = [x[short, i] + tokens.pos[short, i] for i in read]
        values = [x[short, i] for i in read]
        for row, module in ((long, for_long), (short, for_short)):
            if module is not None:
                queries = [x[row, i] + tokens.pos[row, i] for i in used]
                for i, a in zip(used, attend(module, HEADS, queries, keys, values), strict=True):
                    after[row, i] = x[row, i] + a
    return after


@pytest.mark.parametrize(
    ("place", "blocks", "levels", "words"),
    [
        ("inside", 2, None, 3),
        ("inside", 1, [1], 3),
        ("inside", 3, [2, 0, 2], 0),
        ("after", 2, None, 0),
        ("after", 2, [1, 2], 3),
    ],
)
def test_encoding_and_its_gradients_follow_the_formulas(place, blocks, levels, words):
    options = {"place": place, "blocks": blocks, "levels": levels}
    model = trained(streams(**{f"cross_attention_{key}": x for key, x in options.items()}))
    tokens = padded_tokens(KINDS.index("word") + words)
    assert model.short_stream and model.one_batch
    assert (model.cross_after is not None) == (place == "after")
    found, expected = model.encode(model.base, tokens), tokens.x
    for i, layer in enumerate(model.base):
        expected = layer(expected, tokens)
        if place == "inside" and i < blocks:
            block = model.cross_blocks[i]
            expected = crossed(expected, tokens, levels, block.long, block.short)
    if place == "after":
        expected = crossed(expected, tokens, levels, model.cross_after, None)
    torch.testing.assert_close(found, expected)
    inputs, weights = [tokens.x, tokens.pos, *model.parameters()], torch.randn_like(found)
    torch.testing.assert_close(
        *(with_gradients((x * weights).sum(), inputs) for x in (found, expected))
    )


@pytest.mark.parametrize("place", ["inside", "after"])
@pytest.mark.parametrize("off", ["short_stream", "cross_attention"])
def test_either_switch_leaves_the_base_alone(off, place):
    model = streams(**{off: False}, cross_attention_place=place)
    assert model.parameter_groups() == {"main": list(model.base.parameters())}
    assert not model.one_batch


def test_cross_attention_has_the_dropout_of_its_base():
    model, tokens = trained(streams(dropout=0.5)), padded_tokens(len(KINDS))
    assert not torch.equal(model.encode(model.base, tokens), model.encode(model.base, tokens))
    model.eval()
    assert torch.equal(model.encode(model.base, tokens), model.encode(model.base, tokens))


def test_chosen_levels_of_half_precision_tokens_take_the_float32_of_a_norm():
    """CUDA's autocast runs LayerNorm in float32; that of a CPU does not, so a hook does here."""
    block = streams(cross_attention_levels=[1]).cross_blocks[0].bfloat16()
    block.long.norm.register_forward_hook(lambda _, __, normed: normed.float())
    tokens = padded_tokens(len(KINDS)).each(lambda x: x.bfloat16() if x.is_floating_point() else x)
    assert torch.equal(block(tokens.x, tokens), tokens.x)


def test_chosen_levels_stay_on_the_gpu():
    with pretend_gpu("cuda") as gpu:
        used = tokens_of_levels(padded_tokens(len(KINDS)).to(gpu.device), [1])
        assert used.is_cuda and not gpu.waits
