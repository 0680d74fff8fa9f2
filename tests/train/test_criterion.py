"""The loss: each term against numbers by hand, empty targets, and sums over micro-batches."""

import dataclasses
import math

import pytest
import torch
from fixtures.small_models import (
    costs_of,
    match,
    opened,
    random_flow,
    random_targets,
    run,
    small_clips,
    small_model,
    words,
)
from fixtures.small_models import criterion_of as criterion

from losh.bases.mttr.network import MTTRObjective, reference_loss
from losh.networks.losh.losses import (
    cell_reference_loss,
    covered,
    dice_loss,
    focal_loss,
    intersection_coefficient,
    intersection_loss,
)
from losh.networks.losh.structures import LayerPred, LoShOutput, Targets, VideoFeats
from losh.train.matching import assign


def logit(probability: list) -> torch.Tensor:
    return torch.logit(torch.tensor(probability, dtype=torch.float32))


def one_pixel_target(referred: int, visible: list[bool], n: int = 1) -> Targets:
    masks = torch.ones(n, len(visible), 1, 1, dtype=torch.bool)
    return Targets(masks, referred, torch.tensor(visible))


def test_reference_loss_by_hand() -> None:
    def loss(scores: torch.Tensor, target: Targets, pairs: tuple, no_object: float) -> float:
        indices = tuple(torch.tensor(part) for part in pairs)
        return reference_loss(scores, [target], [indices], no_object).item()

    # Two frames, two queries, all probabilities 1/2: each cross-entropy is log 2.
    even = loss(torch.zeros(1, 2, 2, 2), one_pixel_target(0, [True, True]), ([1], [0]), 0.1)
    assert even == pytest.approx(math.log(2) * (1 + 1 + 0.1 + 0.1))
    # Where the referred instance is not visible, its query should say "no object", at weight 1.
    scores = torch.zeros(1, 2, 2, 2)
    scores[0, :, 1] = torch.tensor([math.log(3), 0.0])  # query 1 says "referred" with 3/4
    hidden = loss(scores, one_pixel_target(0, [True, False]), ([1], [0]), 0.0)
    assert hidden == pytest.approx(-math.log(3 / 4) - math.log(1 / 4), rel=1e-5)
    # Surely "referred", but matched to instance 0 while 1 is the referred one.
    scores = torch.zeros(1, 1, 2, 2)
    scores[0, 0, 0, 0] = 50.0
    other = loss(scores, one_pixel_target(1, [True], n=2), ([0, 1], [0, 1]), 0.1)
    assert other == pytest.approx(0.1 * 50 + math.log(2), rel=1e-5)


def test_focal_and_dice_by_hand() -> None:
    logits, mask = logit([[[0.8, 0.3]]]), torch.tensor([[[1.0, 0.0]]])
    focal = (0.25 * 0.2**2 * -math.log(0.8) + 0.75 * 0.3**2 * -math.log(0.7)) / 2
    assert focal_loss(logits, mask).item() == pytest.approx(focal, rel=1e-5)
    assert dice_loss(logits, mask).item() == pytest.approx(
        1 - (2 * 0.8 + 1) / (1.1 + 1 + 1), rel=1e-5
    )


def test_intersection_forms_by_hand() -> None:
    long, short = logit([[[0.9, 0.6, 0.4]]]), logit([[[0.8, 0.3, 0.9]]])
    hard = 1 - (0.9 * 0.8 + 1) / (0.9 + 0.6 + 1)
    soft = 1 - (0.9 * 0.8 + 0.6 * 0.3 + 0.4 * 0.9 + 1) / (0.9 + 0.6 + 0.4 + 1)
    assert intersection_loss(long, short, "hard").item() == pytest.approx(hard, rel=1e-5)
    assert intersection_loss(long, short, "soft").item() == pytest.approx(soft, rel=1e-5)
    empty = intersection_coefficient(logit([[[0.2, 0.1]]]), logit([[[0.9, 0.9]]]), "hard")
    assert empty.item() == 1, "an empty long mask costs nothing"
    for form, expected in (("hard", [True, False]), ("soft", [True, True])):
        long = logit([[[0.9, 0.4]]]).requires_grad_()
        intersection_loss(long, logit([[[0.2, 0.3]]]), form).backward()
        assert (long.grad[0, 0] != 0).tolist() == expected, "only soft has a gradient under 1/2"


def test_covered_counts_what_lies_beyond_the_edge_as_empty() -> None:
    mask = torch.ones(1, 1, 3, 5, dtype=torch.bool)
    mask[..., 0, 0] = False
    assert covered(mask, 2, (2, 3)).tolist() == [[[[0.75, 1, 0.5], [0.5, 0.5, 0.25]]]]
    assert covered(torch.zeros(0, 2, 3, 5), 2, (2, 3)).shape == (0, 2, 2, 3)
    assert covered(torch.ones(1, 2, 4), 2, (1, 3)).tolist() == [[[1, 1, 0]]]


def test_cell_loss_by_hand() -> None:
    """Cells of 2 px; the clip is 4 x 3 px, so its second column lies half in padding and its third
    is padding alone.
    """
    masks = torch.zeros(2, 1, 4, 3, dtype=torch.bool)
    masks[1, 0, :2, :2] = True  # the referred instance fills the first cell
    scores = torch.zeros(1, 1, 2, 3, 2)
    scores[0, 0, 0, 0] = torch.tensor([math.log(3), 0.0])  # "referred" with 3/4
    scores[0, 0, 1, 1] = torch.tensor([math.log(3), 0.0])
    scores[0, 0, :, 2] = torch.tensor([50.0, 0.0])
    weights = [1, 0.1, 0.2, 0.1]  # filled; empty and half outside; empty; empty and half outside
    entropies = [-math.log(3 / 4), math.log(2), math.log(2), -math.log(1 / 4)]
    expected = sum(w * e for w, e in zip(weights, entropies, strict=True)) / sum(weights)
    target = Targets(masks, 1, torch.tensor([True]))
    assert cell_reference_loss(scores.log_softmax(-1), [target], 2).item() == pytest.approx(
        expected, rel=1e-5
    )
    nothing = cell_reference_loss(
        torch.full((1, 1, 2, 3, 2), 0.5).log(), [dataclasses.replace(target, referred=-1)], 2
    )
    assert nothing.item() == pytest.approx(math.log(2), rel=1e-5)


@pytest.mark.parametrize("streams", ["both", "long"])
def test_the_encoder_reference_loss_teaches_its_streams_and_stops_before_the_queries(
    streams: str,
) -> None:
    model = opened(small_model()).train()
    output = run(model)
    off = dict.fromkeys(("reference", "focal", "dice", "intersection", "consistency"), 0)
    lean = criterion(**off, auxiliary=False, encoder_reference=2, encoder_reference_streams=streams)
    losses = lean(output, random_targets((2, 1)))
    assert set(losses) == {"encoder_reference", "total"}
    assert losses["total"] == 2 * losses["encoder_reference"]
    losses["total"].backward()
    assert model.base.encoder[0].linear1.weight.grad.any()
    assert model.base.queries.weight.grad is None
    long, short = (
        cell_reference_loss(logits[0].log_softmax(-1), random_targets((2, 1)), 16).item()
        for logits in output.encoder
    )
    # Two clips with two frames each.
    expected = (long + short if streams == "both" else long) / 4
    assert losses["encoder_reference"].item() == pytest.approx(expected, rel=1e-5)


def test_masks_are_compared_at_the_stride_that_is_asked_for() -> None:
    """All terms of one layer against the same functions on targets and logits of that size."""
    output, targets = run(small_model()), random_targets((2, 1))
    losses = criterion(consistency=0, auxiliary=False, mask_stride=4)(output, targets)
    small = [dataclasses.replace(t, masks=covered(t.masks, 4, (10, 14))) for t in targets]
    video = dataclasses.replace(output.video, pad=output.video.pad[..., :10, :14])
    expected = criterion(consistency=0, auxiliary=False)(
        dataclasses.replace(output, video=video), small
    )
    for name, value in expected.items():
        assert losses[name].item() == pytest.approx(value.item(), rel=1e-5), name
    full = criterion(consistency=0, auxiliary=False)(output, targets)
    assert losses["dice"].item() != pytest.approx(full["dice"].item(), rel=1e-3)


def test_cost_by_hand() -> None:
    """One pixel, two queries, two instances of which the second is referred, visible in the first
    of two frames.
    """
    scores = torch.zeros(1, 2, 2, 2)
    scores[0, :, 0] = torch.tensor([math.log(3), 0.0])
    masks = logit([0.8, 0.2]).view(1, 1, 2, 1, 1).expand(1, 2, 2, 1, 1)
    dice = [(2 * p + 1) / (p + 2) for p in (0.8, 0.2)]
    expected = torch.tensor(
        [
            [-2 * 1 / 4 - 5 * dice[0], -2 * (3 / 4 + 1 / 4) / 2 - 5 * dice[0]],
            [-2 * 1 / 2 - 5 * dice[1], -2 * 1 / 2 - 5 * dice[1]],
        ]
    )
    objective: MTTRObjective = criterion().objective
    targets = objective.prepare_targets([one_pixel_target(1, [True, False], n=2)], (1, 1))
    cost = objective.match_cost(LayerPred(scores, masks), targets, (1, 1))[0]
    assert torch.allclose(cost, expected)


def test_one_assignment_serves_both_streams() -> None:
    """The long stream alone would take query 0; together with the short one, query 1 is cheaper."""
    target = one_pixel_target(0, [True])
    masks = {"long": [0.9, 0.8], "short": [0.1, 0.9]}
    layers = {
        k: [LayerPred(torch.zeros(1, 1, 2, 2), logit(v).view(1, 1, 2, 1, 1))]
        for k, v in masks.items()
    }
    video = VideoFeats([], [], [], torch.zeros(1, 1, 1, 1, dtype=torch.bool))
    frames = torch.zeros(1, 1, dtype=torch.long)
    both = LoShOutput(layers["long"], layers["short"], video, frames, video, [(), ()])
    alone = dataclasses.replace(both, short=None)
    assert match(criterion(), alone, [target])[0][0].tolist() == [0]
    assert match(criterion(), both, [target])[0][0].tolist() == [1]


def test_the_intersection_alone_can_decide_between_two_queries() -> None:
    """The queries have the same two masks, but only the second one's long mask is the smaller."""
    masks = logit([[0.9, 0.1], [0.1, 0.9]]).view(2, 1, 1, 2, 1, 1)
    layers = ([LayerPred(torch.zeros(1, 1, 2, 2), x)] for x in masks)
    video = VideoFeats([], [], [], torch.zeros(1, 1, 1, 1, dtype=torch.bool))
    output = LoShOutput(*layers, video, torch.tensor([[0]]), video, [(), ()])
    assert match(criterion(), output, [one_pixel_target(0, [True])])[0][0].tolist() == [1]


@pytest.mark.parametrize(("width", "is_kept"), [(1024, True), (1025, False)])
def test_masks_count_as_large_above_two_million_compared_pixels(width: int, is_kept: bool) -> None:
    """Two instances in two frames, with one decoder layer and no short stream."""
    pred = LayerPred(torch.zeros(1, 2, 2, 2), torch.zeros(1, 2, 2, 2, 2, requires_grad=True))
    video = VideoFeats([], [], [], torch.zeros(1, 2, 512, width, dtype=torch.bool))
    output, kept = LoShOutput([pred], None, video, torch.tensor([[0, 1]]), video, [()]), []
    with torch.autograd.graph.saved_tensors_hooks(lambda x: kept.append(x) or x, lambda x: x):
        losses = criterion()(output, [one_pixel_target(0, [True, True], n=2)])
    assert any(width in x.shape for x in kept) == is_kept
    assert losses["total"].requires_grad


def test_each_loss_is_filed_under_its_part() -> None:
    """`losh ablation shares` reads them. A consistency loss of weight 0 is not computed."""
    step = run(small_model()), random_targets((2, 1)), random_flow(small_clips())
    parts = {part for part, _ in criterion(encoder_reference=1).losses_by_part(*step)}
    assert parts == {"long", "short", "encoder", "intersection", "consistency"}
    assert ("consistency", "consistency") not in criterion(consistency=0).losses_by_part(*step)


def test_what_the_short_stream_learns_where_its_text_fits_two_objects() -> None:
    """released: the referred object; union: both; skip: nothing, and it has no say."""
    model, [target, _] = opened(small_model()).train(), random_targets((2, 2))
    target = dataclasses.replace(target, referred=0, alike=(1,))
    clear = dataclasses.replace(target, alike=())

    def short_losses(form: str, wanted: Targets) -> tuple[dict[str, float], bool]:
        output = run(model)
        parts = criterion(model, ambiguous_short=form).losses_by_part(output, [wanted] * 2, None)
        own = {name: loss.sum for (part, name), loss in parts.items() if part == "short"}
        total = sum(own.values()) + parts["intersection", "intersection"].sum
        (gradient,) = torch.autograd.grad(total, output.short[-1].masks, allow_unused=True)
        return {name: value.item() for name, value in own.items()}, bool(gradient.any())

    released = short_losses("released", target)
    assert released == short_losses("released", clear) == short_losses("union", clear)
    union = short_losses("union", target)
    assert union[1] and union[0] != released[0]
    assert not short_losses("skip", target)[1] and short_losses("skip", clear)[1]
    output = run(model)
    alone = match(criterion(model), dataclasses.replace(output, short=None), [clear] * 2)
    skipped = match(criterion(model, ambiguous_short="skip"), output, [target] * 2)
    assert [query.tolist() for query, _ in skipped] == [query.tolist() for query, _ in alone]


def test_a_skipped_short_text_gets_no_gradient_from_the_encoder_loss_either() -> None:
    model, [target, _] = opened(small_model()).train(), random_targets((2, 2))
    targets = [dataclasses.replace(target, referred=0, alike=alike) for alike in ((1,), ())]
    output = run(model)
    losses = criterion(model, ambiguous_short="skip", encoder_reference=1)(output, targets)
    cells = [stream[0] for stream in output.encoder]
    long, short = torch.autograd.grad(losses["encoder_reference"], cells)
    assert long.flatten(1).any(1).all() and short.flatten(1).any(1).tolist() == [False, True]


def test_assignment_of_nothing_and_of_nan() -> None:
    pairs = assign([torch.zeros(4, 0), torch.full((2, 3), float("nan"))])
    assert pairs[0][0].tolist() == [] and len(pairs[1][0]) == 2


def test_keys_and_total_of_the_losses_that_have_a_weight() -> None:
    output, flow = run(small_model()), random_flow(small_clips())
    losses = criterion()(output, random_targets((2, 1)), flow)
    names = ["reference", "focal", "dice", "intersection"]
    assert set(losses) == {*names, *(f"{name}_0" for name in names), "consistency", "total"}
    weights = {"reference": 2, "focal": 2, "dice": 5, "intersection": 0.8, "consistency": 0.5}
    total = sum(
        weights[name.removesuffix("_0")] * value.item()
        for name, value in losses.items()
        if name != "total"
    )
    assert losses["total"].item() == pytest.approx(total, rel=1e-5)
    lean = criterion(intersection=0, consistency=0, focal=0, auxiliary=False)
    assert set(lean(output, random_targets((2, 1)), flow)) == {"reference", "dice", "total"}


def part(output: LoShOutput, b: int) -> LoShOutput:
    """Clip b of a batch."""

    def layers(stream: list[LayerPred]) -> list[LayerPred]:
        return [LayerPred(x.scores[b : b + 1], x.masks[b : b + 1]) for x in stream]

    clip = torch.tensor([b])
    encoder = [tuple(x[b : b + 1] for x in stream) for stream in output.encoder]
    return LoShOutput(
        layers(output.long),
        layers(output.short),
        output.video.pick(clip),
        output.annotated[b : b + 1],
        output.selected.pick(clip),
        encoder,
    )


@pytest.mark.parametrize("ours", [{}, {"encoder_reference": 3.0, "mask_stride": 4}])
def test_micro_batches_add_up_to_the_whole(ours: dict) -> None:
    """Clips with different numbers of instances and of flows: only global counts make the parts add
    up.
    """
    clips = small_clips(clips=3, annotated=(0, 2))
    output = small_model()(clips, words((5, 3, 4)), words((2, 3, 1), seed=1))
    targets, flow = random_targets((3, 1, 0)), random_flow(clips)
    flow.valid[1] = False
    losses = criterion(**ours)(output, targets, flow)
    shares = [
        ([target], flow.each(lambda x, b=b: x[b : b + 1])) for b, target in enumerate(targets)
    ]
    counts = [criterion(**ours).count(*share) for share in shares]
    whole = {name: sum(count[name] for count in counts) for name in counts[0]}
    assert whole == criterion(**ours).count(targets, flow)
    parts = [criterion(**ours)(part(output, b), *shares[b], whole) for b in range(3)]
    for name, value in losses.items():
        total = sum(p[name].item() for p in parts)
        assert total == pytest.approx(value.item(), rel=1e-5, abs=1e-6), name


def test_loss_is_float32_under_autocast() -> None:
    with torch.autocast("cpu", torch.bfloat16):
        output = run(small_model())
        losses = criterion()(output, random_targets((2, 1)), random_flow(small_clips()))
    assert {value.dtype for value in losses.values()} == {torch.float32}
    assert output.long[-1].masks.dtype == torch.float32


@pytest.mark.parametrize("base", ["mttr", "sgmg"])
def test_large_masks_give_the_same_losses_and_gradients_and_keep_less(base) -> None:
    """They are matched frame by frame, and their losses are computed again in the backward pass."""
    model, clips = small_model(base=base), small_clips(size=(96, 128))
    targets = random_targets((2, 3), size=(96, 128))

    def step(budget) -> tuple[list, dict, list, int]:
        output, losses_of, kept = run(model, clips), criterion(model), []
        losses_of.objective.budget = budget
        costs = costs_of(losses_of, output, targets)
        with torch.autograd.graph.saved_tensors_hooks(lambda x: kept.append(x) or x, lambda x: x):
            losses = losses_of(output, targets)
        masks = [layer.masks for layer in (*output.long, *output.short)]
        full_size = sum(x.numel() // (96 * 128) for x in kept if x.shape[-1:] == (128,))
        return costs, losses, torch.autograd.grad(losses["total"], masks), full_size

    *whole, kept = step(2**30)
    *lean, kept_lean = step(1)
    torch.testing.assert_close(lean, whole)
    assert kept > 80 and kept_lean == 0, "frames of the full size"


def calls_of_losses(losses_of, monkeypatch) -> list[int]:
    """Note the number of expressions in each call of the objective's `losses`."""
    calls, usual = [], losses_of.objective.losses
    monkeypatch.setattr(
        losses_of.objective, "losses", lambda *x: calls.append(len(x[2])) or usual(*x)
    )
    return calls


@pytest.mark.parametrize("base", ["mttr", "referformer", "sgmg"])
def test_the_losses_run_once_but_a_subclass_gets_each_layer_and_stream_alone(base, monkeypatch):
    """An own loss may compare the expressions of its batch. Both ways give the same losses."""
    model, targets = small_model(base=base), random_targets((2, 3))
    output, stacked, own = run(model), criterion(model), criterion(model)
    own.objective.__class__ = type("Own", (type(own.objective),), {})
    calls = [calls_of_losses(one, monkeypatch) for one in (stacked, own)]
    torch.testing.assert_close(stacked(output, targets), own(output, targets))
    assert calls == [[8], [2, 2, 2, 2]]


@pytest.mark.parametrize("budget", [1, 2**30])
def test_a_mere_sum_in_a_stacked_objective_has_one_name_and_counts_in_full(budget, monkeypatch):
    model, targets = small_model(base="sgmg"), random_targets((2, 3))
    output, losses_of = run(model), criterion(model)
    objective, usual = losses_of.objective, losses_of.objective.losses
    objective.budget, before = budget, losses_of(output, targets)

    def with_a_copy(*given):
        found = usual(*given)
        return found | {"copy": dataclasses.replace(found["dice"], terms=None)}

    monkeypatch.setattr(objective, "losses", with_a_copy)
    after = losses_of(output, targets)
    assert after.keys() - before.keys() == {"copy"}
    torch.testing.assert_close(after["copy"], before["dice"] + before["dice_0"])
    torch.testing.assert_close(after["total"], before["total"] + 5 * after["copy"])


def test_single_instances_are_matched_as_scipy_would() -> None:
    costs = [torch.tensor([[3.0], [1], [1]]), torch.zeros(3, 0), torch.tensor([[2.0], [5], [0]])]
    by_scipy = assign([*costs, torch.zeros(3, 2)])[:3]
    torch.testing.assert_close(assign(costs), by_scipy)
    assert [query.tolist() for query, _ in by_scipy] == [[1], [], [2]]
