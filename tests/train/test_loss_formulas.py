"""LoSh's losses, matching and total against docs/method.md's formulas, in plain loops.

A base's own costs and losses are taken from it, an expression at a time: parity tests hold those.
"""

from collections import defaultdict
from dataclasses import replace
from functools import cache
from itertools import permutations, product
from types import SimpleNamespace

import pytest
import torch
import torch.nn.functional as F
from fixtures.formulas import consistency, inside, with_gradients
from fixtures.pretend_gpu import pretend_gpu
from fixtures.small_models import consistency_params, costs_of, loss_params, match, small_model

from losh.core.runtime.compute import CPU_BUDGET
from losh.networks.losh.losses import Loss, encoder_loss, frame_chunks, intersection_loss
from losh.networks.losh.structures import ClipFlow, LayerPred, LoShOutput, Targets, VideoFeats
from losh.train.consistency import consistency_loss
from losh.train.criterion import Criterion
from losh.train.step import TrainingBatch, TrainingStep

ANNOTATED = torch.tensor([[0, 2], [1, 2], [3, 1]])
"""Three clips of four frames."""
CLIP_OF = torch.tensor([0, 0, 1, 2])
"""Four expressions, of which two share a clip."""
SIZE, QUERIES, LAYERS = (16, 24), 3, 3
GRIDS = {"mttr": (4, 6), "sgmg": (8, 12)}
"""Where the streams' masks are compared."""


def assert_close(found, expected):
    torch.testing.assert_close(found, expected, rtol=1e-4, atol=2e-6, check_dtype=False)


def padded_video(size, strides, channels):
    """Random features; the first clip is padded below, the last on the right."""
    pad = torch.zeros(3, 4, *size, dtype=torch.bool)
    pad[0, :, -4:] = pad[2, :, :, -8:] = True
    pads = [pad[..., ::stride, ::stride] for stride in strides]
    levels = [
        torch.randn(3, 4, c, *x.shape[-2:], requires_grad=True)
        for c, x in zip(channels, pads, strict=True)
    ]
    return VideoFeats(levels, pads, strides, pad)


def flow_with_gaps(size, offsets=(-1, 1)):
    """Flows that fail the check here and there. The second clip and the windows' ends have none."""
    shape = (3, 2, len(offsets), 2, size[0] // 4, size[1] // 4)
    motion = 0.8 * torch.randn(*shape[:4], 1, 1)
    forward, backward = (x + 0.12 * torch.randn(shape) for x in (motion, -motion))
    neighbour = torch.stack([ANNOTATED + offset for offset in offsets], -1)
    valid = (neighbour >= 0) & (neighbour < 4)
    valid[1] = False
    forward[~valid] = backward[~valid] = torch.nan
    return ClipFlow(forward, backward, neighbour, valid)


CONSISTENCY = {
    "three levels": {"levels": [0, 1, 2]},
    "a stride of 14": {"levels": [3, 1], "stop_gradient": "target"},
    "l2": {"levels": [1, 2], "distance": "l2"},
    "two neighbours": {"levels": [2]},
    "l1": {"levels": [2, 3], "distance": "l1", "occlusion": False, "stop_gradient": "neighbour"},
}


@cache
def consistency_case(name):
    """The sides are no multiples of the coarser strides."""
    torch.manual_seed(0)
    offsets = (-1, 1, -2, 2) if name == "two neighbours" else (-1, 1)
    video, flow = (
        padded_video((36, 52), [4, 8, 16, 14], [3, 4, 5, 3]),
        flow_with_gaps((36, 52), offsets),
    )
    flow.forward[0, 1, 0] = 99.0  # a pair without a visible cell
    params = consistency_params(**{"occlusion": True} | CONSISTENCY[name])
    expected = with_gradients(consistency(video, ANNOTATED, flow, params), video.levels)
    assert all(expected[1 + level].any() for level in params.levels)
    return video, flow, params, expected


def budget_for(pairs, video, params):
    return pairs * 20 * sum(video.levels[i][0, 0].numel() for i in params.levels)


@pytest.mark.parametrize("name", CONSISTENCY)
@pytest.mark.parametrize("pairs_at_once", [3, 100])
def test_consistency_and_its_gradients_follow_the_formula(name, pairs_at_once):
    video, flow, params, expected = consistency_case(name)
    budget = budget_for(pairs_at_once, video, params)
    found = consistency_loss(video, ANNOTATED, flow, params, budget) / flow.valid.sum()
    assert_close(with_gradients(found, video.levels), expected)


def test_the_consistency_of_many_pairs_keeps_no_warped_features():
    video, flow, params, _ = consistency_case("three levels")

    def kept(pairs_at_once):
        sizes, budget = [], budget_for(pairs_at_once, video, params)
        with torch.autograd.graph.saved_tensors_hooks(lambda x: sizes.append(x.nbytes), id):
            consistency_loss(video, ANNOTATED, flow, params, budget)
        return sum(sizes)

    assert kept(3) < 0.01 * kept(100)


@pytest.mark.parametrize("form", ["hard", "soft"])
def test_intersection_and_its_gradients_follow_the_formula(form):
    torch.manual_seed(0)
    logits = torch.randn(2, 3, 2, 4)
    logits[:, 0, 0, :2] = torch.eye(2)  # a probability of exactly 0.5, in either stream
    long, short = logits.requires_grad_()
    for counted, pairs in ((None, [0, 1, 2]), (torch.tensor([True, False, True]), [0, 2])):
        found = intersection_loss(long, short, form, counted)
        expected = sum(1 - inside(long[p], short[p], form) for p in pairs)
        assert_close(with_gradients(found, logits), with_gradients(expected, logits))


@pytest.mark.parametrize("streams", ["long", "both"])
def test_the_encoder_loss_and_its_gradients_follow_the_formula(streams):
    """The clips are padded to 6 x 8 px. One has no referred instance, and one no instance."""
    torch.manual_seed(0)
    clips = (((2, 2, 3, 5), 1), ((1, 2, 1, 2), 0), ((1, 2, 5, 3), -1), ((0, 2, 6, 8), -1))
    targets = [Targets(torch.rand(shape) > 0.4, i, torch.ones(2) > 0) for shape, i in clips]
    log_p = [torch.randn(2, 4, 2, *cells, 2, requires_grad=True) for cells in ((3, 4), (2, 2))]
    strides, options = [2, 4, 8], {"encoder_reference": 3.0, "encoder_reference_streams": streams}
    by_stream = [[level[stream] for level in log_p] for stream in range(2)]
    losses = encoder_loss(by_stream, targets, strides, SimpleNamespace(**options))
    expected = 0
    for stream, level, b, k in product(
        [0, 1] if streams == "both" else [0], *map(range, (2, 4, 2))
    ):
        cells, side, target = log_p[level][stream, b, k], strides[level], targets[b]
        total = weights = 0
        for y, x in product(*map(range, cells.shape[:2])):
            pixels = target.masks.numpy()[
                :, k, y * side : (y + 1) * side, x * side : (x + 1) * side
            ]
            unpadded = pixels[0].size / side**2 if len(pixels) else 1
            wanted = float(pixels[target.referred].sum()) / side**2 if target.referred >= 0 else 0
            weight = unpadded * (wanted + 0.2 * (1 - wanted))
            total = total - weight * (wanted * cells[y, x, 0] + (1 - wanted) * cells[y, x, 1])
            weights += weight
        expected = expected + total / weights / len(log_p)
    found = losses["encoder_reference"]
    assert (found.divisor, found.weight) == ("frames", 3.0)
    assert_close(with_gradients(found.sum, log_p), with_gradients(expected, log_p))


def test_a_loss_is_divided_by_its_count_unless_that_is_zero():
    loss = Loss(torch.tensor(6.0), "pairs", 5.0)
    assert [loss.mean({"pairs": count}).item() for count in (0, 1, 3)] == [6, 6, 2]


def test_the_matching_enlarges_as_many_frames_at_once_as_fit_into_32_mb():
    for queries, runs in ((16, [[0, 1], [2]]), (50, [[0], [1], [2]])):
        chunks = frame_chunks(torch.empty(3, queries, 1, 1), (360, 640), CPU_BUDGET)
        assert [[0, 1, 2][chunk] for chunk in chunks] == runs


class Step:
    """Random predictions and targets of a training step, and what the formulas make of them."""

    def __init__(self, base, **weights):
        own = {"mask_stride": 4} if base == "mttr" else {}
        self.base, self.pipeline = base, small_model(base=base, losses=own).base
        self.objective, self.weights = self.pipeline.objective(), loss_params(**weights)
        self.options = consistency_params(levels=[0, 1], occlusion=True)
        self.video = padded_video(SIZE, [4, 8], self.pipeline.backbone.channels[:2])
        self.flow = flow_with_gaps(SIZE)
        self.long, self.short = ([self.random_layer() for _ in range(LAYERS)] for _ in range(2))
        first, last = torch.rand(2, 2, 12, 24) > 0.6, torch.rand(1, 2, 16, 16) > 0.6
        first[1, 0] = False
        self.targets = [
            Targets(first, 0, torch.tensor([True, True])),
            Targets(first, 1, torch.tensor([False, True]), alike=(0,)),
            Targets(torch.zeros(0, 2, *SIZE, dtype=torch.bool), -1, torch.tensor([False, False])),
            Targets(last, 0, torch.tensor([True, True])),
        ]
        self.inputs = [x for p in self.long + self.short for x in (p.scores, p.masks, p.boxes)]
        self.inputs += self.video.levels
        with torch.no_grad():
            self.costs = [[self.cost(layer, e) for e in range(4)] for layer in range(LAYERS)]
        self.losses = self.all_losses()
        self.gradients = with_gradients(self.losses["total"], self.inputs)

    def random_layer(self):
        classes, cells = (2, (2, 3)) if self.base == "mttr" else (1, GRIDS["sgmg"])
        shape = (4, 2, QUERIES)
        parts = torch.randn(*shape, classes), 2 * torch.randn(*shape, *cells), torch.rand(*shape, 4)
        return LayerPred(*(x.requires_grad_() for x in parts))

    def micro_batch(self, clips):
        """Return the model's output, the targets and the flow of some clips."""
        rows = [e for e in range(4) if CLIP_OF[e] in clips]
        layers = ([p.each(lambda x: x[rows]) for p in of] for of in (self.long, self.short))
        selected = self.video.select(ANNOTATED).pick(CLIP_OF[rows])
        output = LoShOutput(*layers, self.video.pick(clips), ANNOTATED[clips], selected, [(), ()])
        return output, [self.targets[e] for e in rows], self.flow.each(lambda x: x[clips])

    def is_skipped(self, e):
        return self.weights.ambiguous_short == "skip" and self.targets[e].alike

    def streams(self, layer, e):
        """Yield the prediction and the target of one expression: long, then short."""
        target = for_short = self.targets[e]
        if self.weights.ambiguous_short == "union" and target.alike:
            other, own = target.masks
            for_short = Targets(torch.stack([other, own | other]), 1, torch.tensor([True, True]))
        for stream, one in ((self.long, target), (self.short, for_short)):
            yield stream[layer].each(lambda x: x[[e]]), self.objective.prepare_targets([one], SIZE)

    def insides(self, e, *masks):
        """`inside` of a query's long and short masks [K, h, w], in each frame that counts."""
        long, short = (F.interpolate(x[None], GRIDS[self.base], mode="bilinear")[0] for x in masks)
        frames = [k for k in range(2) if self.base == "mttr" or self.targets[e].visible[k]]
        return [inside(long[k], short[k], self.weights.intersection_form) for k in frames]

    def cost(self, layer, e):
        """cost_long + cost_short − λ·inside, [queries, instances]."""
        long, short = (self.objective.match_cost(*one, SIZE)[0] for one in self.streams(layer, e))
        if self.is_skipped(e):
            return long
        cost = long + short
        for q in range(QUERIES):
            frames = self.insides(e, *(of[layer].masks[e, :, q] for of in (self.long, self.short)))
            for value in frames:
                cost[q] -= self.weights.intersection * value / len(frames)
        return cost

    def match(self, layer, e):
        """Try every assignment; return the query of each instance."""
        cost = self.costs[layer][e]
        choices = permutations(range(QUERIES), cost.shape[1])
        return min(choices, key=lambda queries: sum(cost[q, i] for i, q in enumerate(queries)))

    def terms(self, layer, e):
        """Yield name, weight and value of an expression's part of each loss in a decoder layer."""
        counts = {"masks": 10, "frames": 8, "visible_frames": 5}  # of self.targets
        pairs = counts["masks" if self.base == "mttr" else "visible_frames"]
        queries = torch.tensor(self.match(layer, e), dtype=torch.long)
        indices = [(queries, torch.arange(len(queries)))]
        video, masks = self.video.select(ANNOTATED).pick(CLIP_OF[[e]]), []
        for is_short, (pred, target) in enumerate(self.streams(layer, e)):
            masks.append(self.pipeline.refine(pred, torch.zeros_like(queries), queries, video))
            for name, loss in self.objective.losses(pred, masks[-1], target, indices, SIZE).items():
                value = loss.sum.detach() if is_short and self.is_skipped(e) else loss.sum
                yield name, loss.weight, value / counts[loss.divisor]
        if not self.is_skipped(e):
            for long, short in zip(*masks, strict=True):
                for value in self.insides(e, long, short):
                    yield "intersection", self.weights.intersection, (1 - value) / pairs

    def all_losses(self):
        """Σ over decoder layers (base_long + base_short + λ·intersection) + μ·consistency."""
        losses = defaultdict(lambda: torch.zeros(()))
        losses["consistency"] += consistency(self.video, ANNOTATED, self.flow, self.options)
        losses["total"] += self.weights.consistency * losses["consistency"]
        last = LAYERS - 1
        for layer, e in product(range(LAYERS) if self.weights.auxiliary else [last], range(4)):
            for name, weight, value in self.terms(layer, e):
                losses[name if layer == last else f"{name}_{layer}"] += value
                losses["total"] += weight * value
        return dict(losses)


STEPS = {
    "mttr": {},
    "mttr union": {"ambiguous_short": "union", "intersection_form": "soft", "intersection": 7.0},
    "mttr skip": {"ambiguous_short": "skip", "auxiliary": False, "consistency": 3.0},
    "sgmg union": {"ambiguous_short": "union"},
    "sgmg skip": {"ambiguous_short": "skip", "auxiliary": False, "intersection_form": "soft"},
}


@cache
def step_case(name):
    return Step(name.split()[0], **STEPS[name])


@pytest.mark.parametrize("name", STEPS)
def test_costs_and_matching_follow_the_formula(name):
    step = step_case(name)
    criterion = Criterion(step.pipeline, step.weights, step.options)
    output, targets, _ = step.micro_batch([0, 1, 2])
    for layer in range(LAYERS):
        costs = costs_of(criterion, output, targets, layer)
        assert_close(costs, step.costs[layer])
    for e, (queries, instances) in enumerate(match(criterion, output, targets)):
        assert tuple(queries[instances.argsort()].tolist()) == step.match(LAYERS - 1, e)


@pytest.mark.parametrize("division", [[[0, 1, 2]], [[2], [1], [0]]], ids=["whole", "micro-batches"])
@pytest.mark.parametrize("name", STEPS)
def test_every_loss_and_the_gradient_of_the_total_follow_the_formula(name, division):
    """The second clip has neither an object nor a flow."""
    step = step_case(name)
    criterion = Criterion(step.pipeline, step.weights, step.options)
    batches = [step.micro_batch(clips) for clips in division]
    counts = added([criterion.count(targets, flow) for _, targets, flow in batches])
    found = added([criterion(*batch, counts) for batch in batches])
    assert_close(found, step.losses)
    assert_close(with_gradients(found["total"], step.inputs), step.gradients)


def test_a_training_step_hands_the_counts_of_the_whole_step_to_the_criterion():
    step = step_case("mttr skip")
    criterion = Criterion(step.pipeline, step.weights, step.options)
    output, targets, flow = step.micro_batch([0, 1, 2])
    outputs = {("clips", "long", "short"): output}
    wrapped = TrainingStep(lambda *inputs: outputs[inputs], criterion)
    twice = added([criterion.count(targets, flow)] * 2)
    half = wrapped(TrainingBatch("clips", "long", "short", targets, flow), twice)
    assert_close(2 * half["total"], step.losses["total"])


def test_a_batch_without_any_flow_has_no_consistency_loss_and_adds_no_pairs():
    step = step_case("mttr skip")
    criterion = Criterion(step.pipeline, step.weights, step.options)
    output, targets, _ = step.micro_batch([0, 1, 2])
    assert criterion.count(targets, None)["flow_pairs"] == 0
    found = criterion(output, targets)["total"] + 3 * step.losses["consistency"]
    assert_close(found, step.losses["total"])


def test_autocast_changes_no_loss():
    step = step_case("sgmg skip")
    criterion = Criterion(step.pipeline, step.weights, step.options)
    with torch.autocast("cpu", torch.bfloat16):
        assert_close(criterion(*step.micro_batch([0, 1, 2])), step.losses)


def test_a_gpu_gives_the_same_consistency_at_any_stride():
    video, flow, params, expected = consistency_case("a stride of 14")
    with pretend_gpu("cuda") as gpu:
        flow = replace(flow.to(gpu.device), valid=flow.valid)
        found = consistency_loss(video.to(gpu.device), ANNOTATED.to(gpu.device), flow, params).cpu()
    assert_close(found / flow.valid.sum(), expected[0])


def test_a_gpu_gives_the_same_total_where_a_short_text_is_skipped():
    step = step_case("mttr skip")
    criterion = Criterion(step.pipeline, step.weights, step.options)
    output, targets, flow = step.micro_batch([0, 1, 2])
    with pretend_gpu("cuda") as gpu:
        layers = ([one.to(gpu.device) for one in of] for of in (output.long, output.short))
        rest = (x.to(gpu.device) for x in (output.video, output.annotated, output.selected))
        targets = [replace(one, masks=one.masks.to(gpu.device)) for one in targets]
        flow = replace(flow.to(gpu.device), valid=flow.valid)
        found = criterion(LoShOutput(*layers, *rest, [(), ()]), targets, flow)["total"].cpu()
    assert_close(found, step.losses["total"])


def added(parts):
    return {name: sum(part[name] for part in parts) for name in parts[0]}
