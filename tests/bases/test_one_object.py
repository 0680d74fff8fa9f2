"""Pipelines that look for one object per expression: targets, boxes, costs, and losses of ours.

The published losses are compared in `test_parity.py`.
"""

import pytest
import torch
from fixtures.small_models import (
    consistency_params,
    costs_of,
    loss_params,
    match,
    random_targets,
    run,
    small_clips,
    small_model,
    words,
)
from torchvision.ops import box_convert, generalized_box_iou_loss

from losh.bases.deformable.objective import (
    Grid,
    OneObject,
    class_cost,
    giou_distance,
)
from losh.core.params import OneObjectLosses
from losh.networks.losh.losses import intersection_coefficient, resized
from losh.networks.losh.structures import LayerPred, Targets
from losh.train.criterion import Criterion

SIZE = (16, 24)
WEIGHTS = {"reference": 2.0, "box": 5.0, "giou": 2.0, "focal": 2.0, "dice": 5.0}
CELLS = Grid(first=2, stride=4)


def objective() -> OneObject:
    return OneObject(OneObjectLosses(**WEIGHTS), matched=CELLS, final=CELLS)


def targets() -> list[Targets]:
    """Two instances, the second one referred to and not seen in the second frame; and no object."""
    masks = torch.zeros(2, 2, 12, 20, dtype=torch.bool)
    masks[0, :, :3, :3] = True
    masks[1, 0, 3:9, 5:12] = True
    here = Targets(masks, 1, torch.tensor([True, False]))
    return [here, Targets(masks[:0], -1, torch.tensor([False, False]))]


def test_a_grid_takes_one_pixel_of_each_square() -> None:
    mask = torch.arange(5 * 9).view(1, 5, 9).float() + 1
    assert Grid(1, 2).of(mask)[0].tolist()[0] == [11, 13, 15, 17, 0]  # row 1, columns 1, 3, 5, 7
    assert Grid(1, 2).of(mask).shape[1:] == Grid(1, 2).size((5, 9)) == (3, 5)
    assert torch.equal(Grid(0, 1).of(mask), mask)
    assert Grid(2, 4).size((16, 24)) == (4, 6)


def test_targets_are_the_referred_instance_with_its_box() -> None:
    here, none = objective().prepare_targets(targets(), SIZE)
    assert here.masks.shape == (1, 2, *SIZE) and here.referred == 0
    assert here.masks.sum((2, 3)).tolist() == [[42, 0]]
    # Columns 5 to 11 and rows 3 to 8 of the clip's own 20 x 12, not of the padded input.
    assert here.boxes[0, 0].tolist() == pytest.approx([8 / 20, 5.5 / 12, 6 / 20, 5 / 12])
    assert here.boxes[0, 1].tolist() == [0, 0, 0, 0]
    assert none.masks.shape == (0, 2, *SIZE) and none.boxes.shape == (0, 2, 4)
    assert none.referred == -1
    assert objective().count(targets()) == {"visible_frames": 1, "pairs": 1, "frames": 4}


def test_giou_and_its_gradient_are_torchvisions() -> None:
    """Of boxes that overlap, apart, one in the other, edge to edge, and without an area."""
    boxes, others = (
        torch.rand(50, 4, generator=torch.Generator().manual_seed(seed)) + 0.1 for seed in (0, 1)
    )
    boxes = torch.cat([boxes, torch.tensor([[0.25, 0.5, 0.5, 1.0], [0.5, 0.5, 0.4, 0.2]])])
    others = torch.cat([others, torch.tensor([[0.75, 0.5, 0.5, 0.5], [0.5, 0.5, 0.0, 0.0]])])
    boxes.requires_grad_(), others.requires_grad_()
    corners = (box_convert(x, "cxcywh", "xyxy") for x in (boxes, others))
    ours, theirs = giou_distance(boxes, others), generalized_box_iou_loss(*corners)
    torch.testing.assert_close(ours, theirs)
    each = [torch.autograd.grad(x.sum(), (boxes, others)) for x in (ours, theirs)]
    for gradient, expected in zip(*each, strict=True):
        torch.testing.assert_close(gradient, expected, rtol=1e-4, atol=1e-4)
    empty = torch.zeros(4, requires_grad=True)
    giou_distance(empty, torch.zeros(4)).backward()
    assert empty.grad.isfinite().all()


def test_the_class_cost_counts_visible_frames_alone() -> None:
    scores = torch.tensor([[[2.0], [-2.0]], [[-9.0], [9.0]]])
    cost = class_cost(scores, torch.tensor([True, False]))
    torch.testing.assert_close(cost, class_cost(scores[:1], torch.tensor([True])))
    assert cost[0] < cost[1]
    assert class_cost(scores, torch.tensor([False, False])).tolist() == [0, 0]


def test_an_expression_has_the_same_matching_cost_alone_and_in_a_batch():
    here, none = targets()
    other = Targets(here.masks, 0, torch.tensor([True, True]))
    asked = objective().prepare_targets([here, none, other], SIZE)
    torch.manual_seed(0)
    pred = LayerPred(
        torch.randn(3, 2, 5, 1), torch.randn(3, 2, 5, 4, 6), boxes=torch.rand(3, 2, 5, 4)
    )
    costs = objective().match_cost(pred, asked, SIZE)
    assert [cost.shape for cost in costs] == [(5, 1), (5, 0), (5, 1)]
    for e, cost in enumerate(costs):
        [alone] = objective().match_cost(pred.each(lambda x, e=e: x[[e]]), [asked[e]], SIZE)
        torch.testing.assert_close(cost, alone)


@pytest.mark.parametrize("base", ["referformer", "sgmg"])
@pytest.mark.parametrize("visible", [(True, False), (False, False), (True, True)])
def test_the_streams_meet_only_where_the_object_is_visible(
    base: str, visible: tuple[bool, bool]
) -> None:
    """The intersection loss and its part of the matching cost, against the coefficient of the
    visible frames alone (ours).
    """
    network, size = small_model(base=base), (64, 96)
    output = run(network, small_clips(clips=1, size=size), words((5,)), words((2,), seed=1))
    [many] = random_targets((2,), size=size)
    target = Targets(many.masks, 1, torch.tensor(visible))
    criterion = Criterion(network.base, loss_params(intersection_form="soft"), consistency_params())
    loss = criterion(output, [target])["intersection"]
    [(query, _)] = match(criterion, output, [target])
    grid = criterion.objective.comparison_size(size)
    rows = torch.zeros_like(query)
    long, short = (
        resized(network.base.refine(stream[-1], rows, query, output.selected)[0][:, None], grid)[
            :, 0
        ]
        for stream in (output.long, output.short)
    )
    outside = 1 - intersection_coefficient(long, short, "soft")
    expected = outside[list(visible)].sum() / max(sum(visible), 1)
    torch.testing.assert_close(loss, expected)
    streams = [output.long[-1], output.short[-1]]
    apart = Criterion(network.base, loss_params(intersection=0.0), consistency_params())
    costs = [costs_of(c, output, [target])[0][:, 0] for c in (criterion, apart)]
    each = intersection_coefficient(*(resized(s.masks[0], grid) for s in streams), "soft")  # [K, N]
    mean = each[list(visible)].sum(0) / max(sum(visible), 1)
    torch.testing.assert_close(costs[1] - costs[0], 0.8 * mean, atol=1e-5, rtol=1e-5)


@pytest.mark.parametrize("base", ["referformer", "sgmg"])
@pytest.mark.parametrize("streams", ["long", "both"])
def test_the_encoder_reference_loss_reads_the_cells_of_the_backbones_levels(
    base: str, streams: str
) -> None:
    """By the class head of the last decoder layer; against the sum over cells, written out."""
    losses = {"encoder_reference": 3.0, "encoder_reference_streams": streams}
    network, size = small_model(base=base, losses=losses).train(), (64, 96)
    output = run(network, small_clips(size=size), words((5, 4)), words((2, 3), seed=1))
    truth = random_targets((2, 1), size=size)
    truth[1] = Targets(truth[1].masks, -1, truth[1].visible)  # nothing is meant
    criterion = Criterion(network.base, loss_params(), consistency_params())
    loss = criterion(output, truth)["encoder_reference"]
    expected, levels = 0.0, network.base.input_projections.num_backbone_levels
    for levels_of_stream in output.encoder[: 1 if streams == "long" else 2]:
        assert [x.shape[2:] for x in levels_of_stream] == [(8, 12), (4, 6)][:levels]
        for logits, stride in zip(levels_of_stream, (8, 16), strict=False):
            for clip, target in zip(logits, truth, strict=True):
                clip_size = target.masks.shape[-2:]
                filled = torch.zeros(len(clip), *clip_size)
                if target.referred >= 0:
                    filled = target.masks[target.referred].float()
                cells = filled.unfold(1, stride, stride).unfold(2, stride, stride).mean((3, 4))
                weight = 0.2 + 0.8 * cells
                entropy = torch.nn.functional.binary_cross_entropy_with_logits(
                    clip, cells, reduction="none"
                )
                expected += ((weight * entropy).sum((1, 2)) / weight.sum((1, 2))).sum() / levels
    torch.testing.assert_close(loss, expected / 4)  # two clips of two frames
    loss.backward()
    assert network.base.encoder.layers[0].linear1.weight.grad.abs().sum() > 0
    assert network.base.class_heads[-1].weight.grad.abs().sum() > 0
    assert network.base.queries.weight.grad is None
