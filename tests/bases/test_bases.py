"""LoSh on each base pipeline: shapes, both streams, losses, padding, precision, mask rules."""

import pytest
import torch
from fixtures.small_models import (
    BACKBONE,
    PIPELINES,
    consistency_params,
    loss_params,
    opened,
    random_flow,
    random_targets,
    run,
    small_clips,
    small_model,
    words,
)
from torch import Tensor

from losh.errors import UserError
from losh.networks.losh.contract import EnlargeAndCut, StraightToOriginal
from losh.networks.losh.losh import LoSh
from losh.networks.losh.structures import Clips, FrameSizes, LayerPred, Targets
from losh.train.criterion import Criterion

SIZE = (64, 96)
LOSSES = {name: set(section["losses"]) for name, section in PIPELINES.items()}
LOSSES["mttr"] = {"reference", "focal", "dice"}
LOSSES["samwise"] = {"focal", "dice"}  # test_samwise.py has the correction head
bases = pytest.mark.parametrize("base", PIPELINES)


def clips(**changes: object) -> Clips:
    return small_clips(**{"size": SIZE, **changes})


def criterion(model: LoSh, **weights: float) -> Criterion:
    return Criterion(model.base, loss_params(**weights), consistency_params(occlusion=False))


def parts(pred: LayerPred) -> list[Tensor]:
    return [x for x in (pred.scores, pred.masks, pred.boxes) if x is not None]


@bases
def test_without_cross_attention_the_long_stream_is_the_pipeline_alone(base: str) -> None:
    """To the bit: the same as the pipeline's own steps, whatever the short sentences are."""
    both = small_model(base=base, cross_attention=False)
    alone = small_model(base=base, cross_attention=False, short_stream=False)
    alone.load_state_dict(both.state_dict())
    assert all(name.startswith("base.") for name in alone.state_dict())
    batch, text = clips(), words((5, 3))
    with torch.no_grad():
        pair, single = run(both, batch, text, words((7, 2), seed=1)), run(alone, batch, text)
        pipeline = alone.base
        video = pipeline.encode_video(batch.frames, batch.pad)
        video = pipeline.project(video.select(batch.annotated))
        projected = pipeline.encode_text(text)
        tokens = pipeline.fuse(video, projected)
        memory = tokens.x
        for layer in pipeline.encoder_layers:
            memory = pipeline.call_encoder_layer(layer, memory, tokens)
        plain = pipeline.decode(memory, tokens, video, projected, last_only=False)
    assert single.short is None
    for preds in zip(pair.long, single.long, plain, strict=True):
        for of_pair, of_single, of_plain in zip(*(parts(pred) for pred in preds), strict=True):
            assert torch.equal(of_pair, of_single) and torch.equal(of_single, of_plain)


@pytest.mark.parametrize(
    ("base", "place"), [*((base, "inside") for base in PIPELINES), ("mttr", "after")]
)
def test_every_loss_is_there_and_reaches_every_parameter(base: str, place: str) -> None:
    model, batch = opened(small_model(base=base, cross_attention_place=place)).train(), clips()
    model.base.text_encoder.requires_grad_(False)
    losses = criterion(model)(run(model, batch), random_targets((3, 2), size=SIZE),
                              random_flow(batch))  # fmt: skip
    names = LOSSES[base] | {"intersection"}
    auxiliary = {f"{name}_0" for name in names if model.base.params.decoder_layers > 1}
    assert losses.keys() == names | auxiliary | {"consistency", "total"}
    losses["total"].backward()
    without = [
        name
        for name, parameter in model.named_parameters()
        if parameter.requires_grad and (parameter.grad is None or not parameter.grad.any())
    ]
    # A layer or query that starts at zero lets no gradient through at the first step.
    zeros = ("base.box_heads", "base.reference_points")
    if base == "mttr":
        zeros = ("base.queries", "base.decoder.0.self_attn", "base.decoder.0.norm1")
    if base == "samwise":
        zeros = ("base.backbone.memory.encoder.memory_fuser",)
    assert all(name.startswith(zeros) or "in_proj_bias" in name for name in without), without


@bases
def test_without_any_object_only_scores_are_trained_and_all_weights_take_part(base: str) -> None:
    """DistributedDataParallel needs a gradient, if only zero, of each parameter."""
    model = small_model(base=base).train()
    model.base.text_encoder.requires_grad_(False)
    nothing = Targets(torch.zeros(0, 2, *SIZE, dtype=torch.bool), -1, torch.zeros(2).bool())
    losses = criterion(model)(run(model, clips()), [nothing] * 2)
    positive = {name for name, value in losses.items() if value > 0}
    # SAMWISE has no score to lower, so its one mask learns to be empty.
    trained = (
        {"focal", "dice", "intersection"} if base == "samwise" else {"reference", "reference_0"}
    )
    assert positive == trained | {"total"}
    losses["total"].backward()
    assert not [n for n, p in model.named_parameters() if p.requires_grad and p.grad is None]


@bases
def test_a_clip_alone_and_in_a_batch_are_alike(base: str) -> None:
    model, together, texts = opened(small_model(base=base)), clips(), (words((5, 3)), words((2, 3)))
    whole = run(model, together, *texts)
    for b in range(2):
        alone = Clips(*(x[b : b + 1] for x in (together.frames, together.pad, together.annotated)))
        of_clip = [
            type(t)(t.words[b : b + 1], t.pad[b : b + 1], t.sentence[b : b + 1]) for t in texts
        ]
        output = run(model, alone, *of_clip)
        for one, many in zip(parts(output.long[-1]), parts(whole.long[-1]), strict=True):
            torch.testing.assert_close(one[0], many[b], atol=1e-4, rtol=0)


@bases
def test_a_frame_that_is_all_padding_stays_finite(base: str) -> None:
    model, batch = small_model(base=base), clips()
    batch.pad[1, 2] = True
    output = run(model, batch)
    assert all(x.isfinite().all() for x in parts(output.long[-1]))
    output.long[-1].masks.sum().backward()
    assert all(p.grad.isfinite().all() for p in model.parameters() if p.grad is not None)


@bases
def test_mixed_precision_is_close(base: str) -> None:
    model = small_model(base=base)
    with torch.no_grad():
        full = run(model, clips()).long[-1]
        with torch.autocast("cpu", torch.bfloat16):
            output = run(model, clips())
            rows = torch.arange(2)
            queries = rows % model.base.params.num_queries
            refined = model.base.refine(output.long[-1], rows, queries, output.selected)
    mixed = output.long[-1]
    assert {x.dtype for x in (*parts(mixed), refined)} == {torch.float32}
    largest = float((full.masks - mixed.masks).abs().max())
    assert largest < 0.05 * float(full.masks.abs().max())


@pytest.mark.parametrize(("levels", "smallest"), [(2, 33), (3, 65)])
def test_sgmg_refuses_inputs_that_leave_its_filter_no_cells(levels: int, smallest: int) -> None:
    model = small_model(base="sgmg", feature_levels=levels, short_stream=False)
    padded = -(-smallest // 16) * 16
    assert run(model, clips(size=(padded, 96))).long[-1].masks.isfinite().all()
    with pytest.raises(UserError, match=rf"{smallest - 1}.*{smallest}.*short_side"):
        run(model, clips(size=(smallest - 1, 96)))


def test_enlarge_and_cut() -> None:
    """Logits to the input's size, threshold, padding off, nearest to the original."""
    logits = torch.full((1, 8, 10), -9.0)
    logits[:, :, :5] = 9.0
    sizes = FrameSizes(padded=(32, 40), clip=(30, 38), original=(60, 76))
    for rule in (EnlargeAndCut(), EnlargeAndCut(stride=4)):
        probabilities = rule.probabilities(logits, sizes)
        assert probabilities.shape == (1, 30, 38)
        masks = rule.masks(probabilities, sizes, 0.5)
        assert masks.shape == (1, 60, 76) and masks[0, :, :40].all() and not masks[0, :, 40:].any()
        assert rule.at_original(probabilities, sizes).shape == (1, 60, 76)


def test_straight_to_original() -> None:
    """All cells of the clip are stretched to the original size, as logits; padding is cut off."""
    logits = torch.full((1, 8, 12), -50.0)
    logits[0, :4, :6] = 2.0
    logits[0, :4, 4:6] = -1.0
    sizes, rule = FrameSizes(padded=(8, 12), clip=(4, 6), original=(8, 12)), StraightToOriginal(1)
    probabilities = rule.probabilities(logits, sizes)
    # Column 7 is 3/4 of 2 and 1/4 of -1, column 8 the other way round.
    expected = torch.tensor([2.0] * 7 + [1.25, -0.25] + [-1.0] * 3).sigmoid()
    torch.testing.assert_close(probabilities[0, 0], expected)
    assert rule.masks(probabilities, sizes, 0.5)[0, 0].tolist() == [True] * 8 + [False] * 4
    assert rule.at_original(probabilities, sizes) is probabilities
    # 38 px are 10 cells of 4 px, 2 px more than the frame.
    half = torch.cat([torch.full((1, 8, 5), 9.0), torch.full((1, 8, 5), -9.0)], 2)
    sizes, rule = (
        FrameSizes(padded=(32, 40), clip=(30, 38), original=(60, 76)),
        StraightToOriginal(4),
    )
    masks = rule.masks(rule.probabilities(half, sizes), sizes, 0.5)
    assert masks[0, :, :38].all() and not masks[0, :, 38:].any()


def test_mask_rules_of_the_protocols() -> None:
    def rule(base: str, protocol: str) -> tuple[type, int | None]:
        mask_rule = small_model(base=base).base.mask_rule(protocol)
        return type(mask_rule), mask_rule.stride

    assert {rule("mttr", p) for p in ("a2d", "davis")} == {(EnlargeAndCut, None)}
    assert {rule("sgmg", p) for p in ("a2d", "davis")} == {(StraightToOriginal, 1)}
    assert {rule("referformer", p) for p in ("a2d", "refcoco")} == {(EnlargeAndCut, 4)}
    videos = {rule("referformer", p) for p in ("youtube_vos", "davis", "mevis")}
    assert videos == {(StraightToOriginal, 4)}


@pytest.mark.parametrize(
    "changes",
    [
        {"d_model": 4, "num_heads": 1, "kernel_dim": 1, "encoder_layers": 1, "decoder_layers": 1},
        {"backbone": {**BACKBONE, "depths": [1, 1], "num_heads": [1, 2]}},
        {"backbone": {"name": "resnet50", "checkpoint": None}},
        {"backbone": {"name": "timm/test_convnext", "checkpoint": None}},
    ],
)
def test_mttr_of_other_sizes(changes: dict) -> None:
    assert run(small_model(**changes)).long[-1].masks.shape == (2, 2, 6, 10, 14)
