"""All losses of a step: one matching for both streams, their losses, LoSh's own losses."""

from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from itertools import batched, groupby, islice, product
from typing import Self

import torch
from torch import Tensor
from torch.nn.functional import softplus
from torch.utils.checkpoint import checkpoint

from losh import nn
from losh.core.dataset_traits import traits_of
from losh.core.params import ConsistencyParams, LossParams, Params
from losh.core.runtime.compute import CPU_BUDGET
from losh.networks.constants import tensor_like
from losh.networks.losh.contract import RVOSPipeline
from losh.networks.losh.losses import (
    Loss,
    frame_chunks,
    intersection_coefficient,
    matched_pairs,
    owners,
    resized,
)
from losh.networks.losh.structures import ClipFlow, Indices, LoShOutput, Targets, copy_to
from losh.train.consistency import consistency_loss
from losh.train.matching import assign
from losh.train.stack import Stack, StreamTargets, by_block

Counts = dict[str, float]
"""Divisors of the losses. Add those of all devices and micro-batches of a step: its losses
then add up to the same numbers however it is divided (as long as the parts are padded to one
size)."""
_PIXEL_BYTES = 64
"""That the losses keep for each pixel of a matched mask."""
_ABSENT = 0.5
"""Weight of the loss `absent`. It is low, so that a network in doubt still gives a mask."""
_EMPTY = -2.0
"""The logit below which the loss `absent` leaves a pixel alone. Were it pushed further, a network
that cannot yet tell absence would empty all masks, and the Dice loss could not bring them back."""


def learns_absence(params: Params) -> bool:
    """Whether a training has the loss `absent`: on a user's folder, unless its head is dense.

    A dense head has one query, whose own losses empty its mask.
    """
    kinds = (one.kind for name, one in params.datasets.items() if name in params.train.datasets)
    return any(traits_of(kind).may_be_absent for kind in kinds) and not params.pipeline.is_dense


class Criterion:
    """Matching and losses of LoSh on a base pipeline.

    Args:
        pipeline: knows one stream's losses and costs. Matched queries are refined by the
            pipeline that made the output, which may be a copy of this one.
        losses: weights of LoSh's own losses. A loss of weight 0 has no key.
        consistency: how the consistency loss compares frames.
        absence: add the loss `absent`, see `learns_absence`.
        budget: bytes. Layers that would keep more are not stacked, or computed twice.
    """

    def __init__(
        self,
        pipeline: RVOSPipeline,
        losses: LossParams,
        consistency: ConsistencyParams,
        absence: bool = False,
        budget: int = CPU_BUDGET,
    ) -> None:
        self.pipeline = pipeline
        self.objective = pipeline.objective()
        self.objective.budget = budget
        self.weights = losses
        self.consistency = consistency
        self.absence = absence

    def to(self, *_: object, **__: object) -> Self:
        """Return this criterion, which holds no tensors and so runs on any device."""
        return self

    def count(self, targets: list[Targets], flow: ClipFlow | None) -> Counts:
        """Count what the losses of one (micro-)batch are divided by."""
        pairs = float(flow.valid.sum()) if flow is not None else 0.0
        frames = {"all_frames": float(sum(len(t.visible) for t in targets))} if self.absence else {}
        matched = [self._to_match(target) for target in targets]
        return {**self.objective.count(matched), "flow_pairs": pairs, **frames}

    def __call__(
        self,
        output: LoShOutput,
        targets: list[Targets],
        flow: ClipFlow | None = None,
        counts: Counts | None = None,
    ) -> dict[str, Tensor]:
        """Compute all losses of a batch.

        Args:
            output: of LoSh, for E expressions.
            targets: E of them, as the data gives them.
            flow: None leaves the consistency loss out.
            counts: of the whole step, where this batch is a part of it; None: of this batch.

        Returns:
            Scalars, not weighted: the pipeline's losses (both streams added) and `intersection` of
            the last decoder layer; the same with `_0`, `_1`, ... of the earlier layers
            (`auxiliary`); `consistency`; `absent`; the pipeline's losses of its encoder; and
            `total`, the weighted sum.
        """
        counts = counts or self.count(targets, flow)
        alike = defaultdict(list)
        for (_, name), loss in self.losses_by_part(output, targets, flow).items():
            if loss.weight:
                alike[name, loss.divisor, loss.weight].append(loss.sum)
        values: dict[str, Tensor] = {}
        total = output.long[-1].masks.new_zeros(())
        for (name, divisor, weight), (first, *others) in alike.items():
            value = Loss(sum(others, first), divisor, weight).mean(counts)
            values[name] = values[name] + value if name in values else value
            total = total + weight * value
        return {**values, "total": total}

    def losses_by_part(
        self, output: LoShOutput, targets: list[Targets], flow: ClipFlow | None
    ) -> dict[tuple[str, str], Loss]:
        """Compute all losses by (part, name).

        Parts are `long` and `short`, the losses of one stream; `encoder`; `intersection`;
        and each of `clip_losses`.
        """
        size, losses = output.video.size, dict[tuple[str, str], Loss]()
        with torch.autocast(output.long[-1].masks.device.type, enabled=False):
            prepared = self.prepare(targets, size)
            stacks = [Stack.of(output, prepared, x) for x in self._groups(output, prepared)]
            matches = assign([cost for x in stacks for cost in self.joint_costs(x, size)])
            rest = iter(matches)
            for stack in stacks:
                indices = [*islice(rest, len(stack.counted))]
                for key, loss in self._stack_losses(output, stack, indices):
                    before = losses.get(key)
                    losses[key] = replace(loss, sum=before.sum + loss.sum) if before else loss
            cells = output.encoder
            if len(cells) > 1 and not all(prepared.counted):
                cells = [cells[0], tuple(_learning(x, prepared.counted) for x in cells[1])]
            encoder = self.objective.encoder_losses(cells, targets, output.video.strides)
            losses |= {("encoder", name): loss for name, loss in encoder.items()}
            of_clips = self.clip_losses(output, targets, flow, matches[: len(targets)])
            return losses | {(name, name): loss for name, loss in of_clips.items()}

    def clip_losses(
        self,
        output: LoShOutput,
        targets: list[Targets],
        flow: ClipFlow | None,
        matches: list[Indices],
    ) -> dict[str, Loss]:
        """Compute the losses that are not one per stream and layer: the place for a new one.

        Args:
            output: has both streams' queries and masks, both texts' features, and all frames'.
            matches: (query, instance) of each expression in the last decoder layer.
        """
        losses: dict[str, Loss] = {}
        if self.weights.consistency and flow is not None:
            video, budget = output.video, self.objective.budget
            apart = consistency_loss(video, output.annotated, flow, self.consistency, budget)
            losses["consistency"] = Loss(apart, "flow_pairs", self.weights.consistency)
        if self.absence:
            losses["absent"] = Loss(self._false_masks(output, targets), "all_frames", _ABSENT)
        return losses

    def _false_masks(self, output: LoShOutput, targets: list[Targets]) -> Tensor:
        """Sum over the frames of clips without the object the mean cross-entropy of false pixels.

        Ours. The bases' losses lower all queries' scores there, but inference takes the best query
        whatever its score. So that query's mask must be empty, and the Dice loss of an empty target
        has hardly any gradient.
        """
        pred, absent = output.long[-1], [e for e, t in enumerate(targets) if not t.visible.any()]
        if not absent:
            return pred.masks.new_zeros((), dtype=torch.float32)
        pipeline = self.pipeline if output.pipeline is None else output.pipeline
        rows = tensor_like(absent, pred.masks, torch.long)
        best = pipeline.referred_prob(pred).mean(1).argmax(1)[rows]
        logits = pipeline.refine(pred, rows, best, output.selected).float()  # [P, K, h, w]
        is_false = logits > _EMPTY
        return ((softplus(logits) * is_false).sum((2, 3)) / is_false.sum((2, 3)).clamp(min=1)).sum()

    def prepare(self, targets: list[Targets], size: tuple[int, int]) -> StreamTargets:
        """Prepare the targets of each stream; `size` is that of the padded network input."""
        wanted = [self._to_match(target).on_device() for target in targets]
        long = short = self.objective.prepare_targets(wanted, size)
        policy = self.weights.ambiguous_short
        if policy == "union" and any(target.alike for target in targets):
            widened = [self._to_match(target, widens=True).on_device() for target in targets]
            short = self.objective.prepare_targets(widened, size)
        return StreamTargets(
            long, short, [not (policy == "skip" and target.alike) for target in targets]
        )

    def _to_match(self, target: Targets, widens: bool = False) -> Targets:
        """Return the target, `widened` or not; with the loss `absent`, maybe without other objects.

        MTTR and `light` teach their queries all objects of a clip. Where the referred one is
        absent, the best query would then have to mask another object, and also to be empty.
        """
        drops_others = self.absence and target.referred >= 0 and not target.visible.any()
        target, row = target.widened() if widens else target, target.referred
        if not drops_others:
            return target
        return replace(target, masks=target.masks[row : row + 1], referred=0, alike=())

    def _groups(self, output: LoShOutput, prepared: StreamTargets) -> list[tuple[int, ...]]:
        """Return the layers that have losses, the last one first, in stacks that fit the budget."""
        last, streams = len(output.long) - 1, 1 + (output.short is not None)
        layers = [last, *range(last)] if self.weights.auxiliary else [last]
        pairs = streams * sum(len(target.masks) for target in prepared.long)
        pixels = max(1, pairs * output.selected.pad.shape[1:].numel())
        at_once = max(1, self.objective.budget // (_PIXEL_BYTES * pixels))
        alike = groupby(layers, lambda i: [x.shape for x in output.long[i].tensors()])
        return [some for _, run in alike for some in batched(run, at_once, strict=False)]

    @torch.no_grad()
    def joint_costs(self, stack: Stack, size: tuple[int, int]) -> list[Tensor]:
        """Compute the matching cost of both streams together -> L * E times [N, n].

        One assignment of queries to instances serves both streams (LoSh, overview figure). The
        intersection coefficient of the two streams, averaged over the frames that the objective
        names (`intersects`), is subtracted with the weight of the intersection loss (released
        behaviour).
        """
        costs = self.objective.match_cost(stack.pred, stack.targets, size)
        if len(stack.streams) == 1:
            return costs
        counts = [cost.shape[1] for cost in costs[: len(stack.counted)]]
        long, short = torch.cat(costs, 1).tensor_split(2, 1)  # [N, all rows' instances]
        joint, rows, weight = long + short, owners(counts, long), self.weights.intersection
        if weight and any(cost.numel() > 1 for cost in costs):  # else there is no choice
            joint = joint - weight * self._inside(stack, size)[rows].T
        if not all(stack.counted):
            joint = joint.where(tensor_like(stack.counted, long, torch.bool)[rows], long)
        return [*joint.split(counts, 1)]

    def _inside(self, stack: Stack, size: tuple[int, int]) -> Tensor:
        """Average the intersection coefficient over frames -> [L * E, N]."""
        grid, form = self.objective.comparison_size(size), self.weights.intersection_form
        frames = self._compared_frames(stack)[..., None]  # [L * E, K, 1]
        long, short = stack.pred.masks.flatten(0, 1).chunk(2)
        chunks = [
            intersection_coefficient(resized(long[k], grid), resized(short[k], grid), form)
            for k in frame_chunks(long, grid, self.objective.budget)
        ]
        inside = torch.cat(chunks).unflatten(0, frames.shape[:2])
        return (inside * frames).sum(1) / frames.sum(1).clamp(min=1)

    def _compared_frames(self, stack: Stack) -> Tensor:
        """Return the frames in which the two streams' masks are compared, bool [L * E, K]."""
        targets, masks = stack.targets[: len(stack.counted)], stack.pred.masks
        frames = copy_to(torch.stack([*map(self.objective.intersects, targets)]), masks.device)
        return frames & tensor_like(stack.counted, frames)[:, None]

    def _stack_losses(
        self, output: LoShOutput, stack: Stack, matches: list[Indices]
    ) -> Iterator[tuple[tuple[str, str], Loss]]:
        """Yield the losses of a stack, each with its (part, name)."""
        size, pred, indices = output.video.size, stack.pred, matches * len(stack.streams)
        blocks = [*product(stack.streams, stack.suffixes)]
        grid = self.objective.comparison_size(size)
        rows, queries = matched_pairs(indices, pred.masks.device)
        pipeline = self.pipeline if output.pipeline is None else output.pipeline
        video = output.selected.each(lambda x: x.expand(len(blocks), *x.shape).flatten(0, 1))
        masks = pipeline.refine(pred, rows, queries, video)
        if len(stack.streams) == 2 and not all(stack.counted):
            learns = [True] * len(matches) + stack.counted
            pred = pred.each(lambda x: _learning(x, learns))
            masks = _learning(masks, learns, rows)
        pixels = max(masks.numel(), masks.shape[:2].numel() * grid[0] * grid[1])
        run = _recomputed if pixels * _PIXEL_BYTES > self.objective.budget else _kept

        calls = 1 if self.objective.stacks else len(blocks)
        preds, of_calls = pred.split(calls), masks.split([len(masks) // calls] * calls)
        for i, some in enumerate(batched(blocks, len(blocks) // calls, strict=True)):
            own = slice(i * len(indices) // calls, (i + 1) * len(indices) // calls)
            given = preds[i], of_calls[i], stack.targets[own], indices[own], size
            found = run(partial(self.objective.losses, *given))
            for name, loss in found.items():
                is_whole = self.objective.stacks and loss.terms is None
                yield from by_block(name, loss, [("long", "")] if is_whole else some)

        def outside() -> Tensor:
            long, short = resized(masks.flatten(0, 1)[:, None], grid)[:, 0].split([len(frames)] * 2)
            form = self.weights.intersection_form
            return nn.intersection_loss(long, short, "none", form=form) * frames

        if len(stack.streams) == 2 and (weight := self.weights.intersection):
            frames = self._compared_frames(stack)[rows[: len(rows) // 2]].flatten()  # [P * K]
            loss = Loss.of(run(outside), "pairs", weight)
            yield from by_block("intersection", loss, [*product(["intersection"], stack.suffixes)])


def _kept[Result](losses: Callable[[], Result]) -> Result:
    return losses()


def _recomputed[Result](losses: Callable[[], Result]) -> Result:
    """Compute losses, and again in the backward pass: they would keep ten copies of the masks."""
    return checkpoint(losses, use_reentrant=False, preserve_rng_state=False)


def _learning(x: Tensor, learns: list[bool], rows: Tensor | slice = slice(None)) -> Tensor:
    """Return x [M, ...] with a gradient only where `learns`, taken at `rows`, is true."""
    is_learnt = tensor_like(learns, x, torch.bool)[rows]
    return x.where(is_learnt.view(-1, *[1] * (x.ndim - 1)), x.detach())
