"""LoSh's own parts: cross-attention, what is shared and computed once, padded texts, attention."""

from dataclasses import replace

import pytest
import torch
from fixtures.small_models import opened, run, sentence_ids, small_clips, small_model, words
from torch import nn

from losh.networks.losh.structures import LoShOutput, TextIds

places = pytest.mark.parametrize("place", ["inside", "after"])


def largest(a: LoShOutput, b: LoShOutput, stream: str) -> float:
    return float((getattr(a, stream)[-1].masks - getattr(b, stream)[-1].masks).detach().abs().max())


@places
def test_both_streams_start_from_the_plain_models_numbers(place: str) -> None:
    model = small_model(cross_attention_place=place)
    plain = small_model(cross_attention=False)
    plain.one_batch = True  # both streams in one batch, which rounds alike
    state = model.state_dict().items()
    plain.load_state_dict({name: x for name, x in state if not name.startswith("cross")})
    for stream in ("long", "short"):
        assert largest(run(model), run(plain), stream) == 0
    assert largest(run(opened(model)), run(plain), "long") > 1e-3


@places
def test_short_informs_long_but_never_the_other_way(place: str) -> None:
    model = opened(small_model(cross_attention_place=place))
    before = run(model)
    other_long = run(model, long=words((4, 5), seed=7))
    assert largest(before, other_long, "short") < 1e-5
    assert largest(before, other_long, "long") > 1e-3
    assert largest(before, run(model, short=words((2, 3), seed=7)), "long") > 1e-3


def test_the_padding_of_a_text_is_not_seen() -> None:
    model = opened(small_model())
    long, short = sentence_ids((9, 4)), sentence_ids((3, 2), seed=1)
    wider = TextIds(
        *(nn.functional.pad(x, (0, 3), value=v) for x, v in ((short.ids, 1), (short.mask, 0)))
    )
    one, other = (model(small_clips(), long, text) for text in (short, wider))
    assert largest(one, other, "long") < 1e-5 and largest(one, other, "short") < 1e-5


def test_blocks_read_sa_ca_sa_ca_sa() -> None:
    """The figure's two layers each have a block after them; a base's further layers have none."""
    model, order = small_model(), []
    for i, layer in enumerate(model.base.encoder):
        layer.register_forward_hook(lambda *_, i=i: order.append(f"SA{i}"))
    for i, block in enumerate(model.cross_blocks):
        block.register_forward_hook(lambda *_, i=i: order.append(f"CA{i}"))
    run(model)
    assert order == ["SA0", "CA0", "SA1", "CA1", "SA2"]


def test_keys_and_values_are_the_short_stream_before_its_own_layer() -> None:
    model, seen = opened(small_model(encoder_layers=2)), {}
    block = model.cross_blocks[0]
    block.register_forward_hook(lambda _, args, out: seen.update(before=args[0], after=out))
    block.long.register_forward_hook(lambda _, args, out: seen.update(cross=args))
    run(model)
    long, short = seen["before"].chunk(2)
    assert torch.equal(seen["cross"][0], long) and torch.equal(seen["cross"][1], short)
    assert not torch.allclose(seen["after"].chunk(2)[1], short)


def test_features_are_computed_once_for_all_frames_expressions_and_streams() -> None:
    """The consistency loss reads neighbours that are not annotated."""
    model, rows, batches = small_model(), torch.tensor([0, 0, 0, 1]), []
    clips, texts = replace(small_clips(), rows=rows), (words((5, 4, 3, 5)), words((2, 2, 3, 2)))
    layers = [model.base.video_projection, *model.base.spatial_decoder.adapters]
    for layer in layers:
        layer.register_forward_hook(lambda _, inputs, __: batches.append(len(inputs[0])))
    output = run(model, clips, *texts)
    assert len(output.long[-1].masks) == 4
    assert batches == [clips.annotated.numel()] * len(layers)
    each = {name: getattr(clips, name)[rows] for name in ("frames", "pad", "annotated")}
    apart = run(model, replace(clips, **each, rows=None), *texts).long[-1].masks
    torch.testing.assert_close(output.long[-1].masks, apart, atol=1e-4, rtol=0)
    assert output.video.levels[0].shape[:2] == clips.frames.shape[:2]
    model.base.backbone.forward = None  # given features save the backbone
    again = model(clips, *texts, video=output.video)
    assert torch.equal(again.long[-1].masks, output.long[-1].masks)
