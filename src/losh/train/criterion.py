"""All losses of a step: one matching for both streams, their losses, LoSh's own losses."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Self

import torch
from scipy.optimize import linear_sum_assignment
from torch import Tensor
from torch.nn.functional import softplus
from torch.utils.checkpoint import checkpoint

from losh.core.dataset_traits import traits_of
from losh.core.params import ConsistencyParams, LossParams, Params
from losh.networks.losh.contract import RVOSPipeline
from losh.networks.losh.losses import (
    Loss,
    frame_chunks,
    intersection_coefficient,
    intersection_loss,
    matched_pairs,
    resized,
)
from losh.networks.losh.structures import ClipFlow, Indices, LoShOutput, Targets
from losh.train.consistency import consistency_loss

Counts = dict[str, float]
"""Divisors of the losses. Add those of all devices and micro-batches of a step: its losses
then add up to the same numbers however it is divided (as long as the parts are padded to one
size)."""
_LARGE = 2**21
"""Pixels of a layer's matched masks above which their losses keep no intermediate results."""
_ABSENT = 0.5
"""Weight of the loss `absent`. It is low, so that a network in doubt still gives a mask."""
_EMPTY = -2.0
"""The logit below which the loss `absent` leaves a pixel alone. Were it pushed further, a network
that cannot yet tell absence would empty all masks, and the Dice loss could not bring them back."""


@dataclass(frozen=True)
class StreamTargets:
    """Prepared targets of both streams, for E expressions."""

    long: list[Targets]
    short: list[Targets]
    counted: list[bool]
    """For each expression: whether the short stream takes part in losses and matching."""

    def skipped(self, device: torch.device) -> Tensor:
        """Return the expressions that are not `counted`, bool [E]."""
        return ~torch.tensor(self.counted).to(device, non_blocking=True)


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
    """

    def __init__(
        self,
        pipeline: RVOSPipeline,
        losses: LossParams,
        consistency: ConsistencyParams,
        absence: bool = False,
    ) -> None:
        self.pipeline = pipeline
        self.objective = pipeline.objective()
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
        values: dict[str, Tensor] = {}
        total = torch.zeros((), device=output.long[-1].masks.device)
        for (_, name), loss in self.losses_by_part(output, targets, flow).items():
            if loss.weight:
                value = loss.mean(counts)
                values[name] = values[name] + value if name in values else value
                total = total + loss.weight * value
        return {**values, "total": total}

    def losses_by_part(
        self, output: LoShOutput, targets: list[Targets], flow: ClipFlow | None
    ) -> dict[tuple[str, str], Loss]:
        """Compute all losses by (part, name).

        Parts are `long` and `short`, the losses of one stream; `encoder`; `intersection`;
        and each of `clip_losses`.
        """
        size, last = output.video.size, len(output.long) - 1
        layers = [last, *range(last)] if self.weights.auxiliary else [last]
        with torch.autocast(output.long[-1].masks.device.type, enabled=False):
            prepared = self.prepare(targets, size)
            costs = [cost for layer in layers for cost in self.joint_costs(output, prepared, layer)]
            matches = assign(costs)  # one transfer to the CPU for all layers
            losses: dict[tuple[str, str], Loss] = {}
            for i, layer in enumerate(layers):
                suffix = "" if layer == last else f"_{layer}"
                indices = matches[i * len(targets) : (i + 1) * len(targets)]
                of_layer = self._layer(output, layer, prepared, indices)
                losses |= {(part, name + suffix): loss for (part, name), loss in of_layer.items()}
            cells = output.encoder
            if len(cells) > 1 and not all(prepared.counted):
                skipped = prepared.skipped(output.long[-1].masks.device)
                cells = [cells[0], tuple(_without_gradient(x, skipped) for x in cells[1])]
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
            apart = consistency_loss(output.video, output.annotated, flow, self.consistency)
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
        rows = torch.tensor(absent).to(pred.masks.device, non_blocking=True)
        best = pipeline.referred_prob(pred).mean(1).argmax(1)[rows]
        logits = pipeline.refine(pred, rows, best, output.selected).float()  # [P, K, h, w]
        is_false = logits > _EMPTY
        return ((softplus(logits) * is_false).sum((2, 3)) / is_false.sum((2, 3)).clamp(min=1)).sum()

    def prepare(self, targets: list[Targets], size: tuple[int, int]) -> StreamTargets:
        """Prepare the targets of each stream; `size` is that of the padded network input."""
        long = short = self.objective.prepare_targets([*map(self._to_match, targets)], size)
        policy = self.weights.ambiguous_short
        if policy == "union" and any(target.alike for target in targets):
            widened = [self._to_match(target, widens=True) for target in targets]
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

    @torch.no_grad()
    def joint_costs(self, output: LoShOutput, prepared: StreamTargets, layer: int) -> list[Tensor]:
        """Compute the matching cost of both streams together -> [N, n] per expression.

        One assignment of queries to instances serves both streams (LoSh, overview figure). The
        intersection coefficient of the two streams, averaged over the frames that the objective
        names (`intersects`), is subtracted with the weight of the intersection loss (released
        behaviour).
        """
        size, weight = output.video.size, self.weights.intersection
        costs = self.objective.match_cost(output.long[layer], prepared.long, size)
        if output.short is None:
            return costs
        of_short = self.objective.match_cost(output.short[layer], prepared.short, size)
        joint = [long + short for long, short in zip(costs, of_short, strict=True)]
        if weight and any(cost.numel() > 1 for cost in costs):  # else there is no choice
            inside = self._inside(
                output.long[layer].masks, output.short[layer].masks, prepared, size
            )
            joint = [cost - x for cost, x in zip(joint, weight * inside[..., None], strict=True)]
        return [joint[e] if counted else costs[e] for e, counted in enumerate(prepared.counted)]

    def _inside(
        self, long: Tensor, short: Tensor, prepared: StreamTargets, size: tuple[int, int]
    ) -> Tensor:
        """Average the intersection coefficient over frames: logits [E, K, N, h, w] -> [E, N]."""
        grid, form = self.objective.comparison_size(size), self.weights.intersection_form
        frames = torch.stack([self.objective.intersects(target) for target in prepared.long])
        frames = frames.to(long.device, non_blocking=True)[..., None]  # [E, K, 1]
        long, short = long.flatten(0, 1), short.flatten(0, 1)
        chunks = [
            intersection_coefficient(resized(long[k], grid), resized(short[k], grid), form)
            for k in frame_chunks(long, grid)
        ]
        inside = torch.cat(chunks).unflatten(0, frames.shape[:2])  # [E * K, N] -> [E, K, N]
        return (inside * frames).sum(1) / frames.sum(1).clamp(min=1)

    def _layer(
        self, output: LoShOutput, layer: int, prepared: StreamTargets, indices: list[Indices]
    ) -> dict[tuple[str, str], Loss]:
        size, long = output.video.size, output.long[layer]
        rows, queries = matched_pairs(indices, long.masks.device)
        pipeline = self.pipeline if output.pipeline is None else output.pipeline
        long_masks = pipeline.refine(long, rows, queries, output.selected)
        grid = self.objective.comparison_size(size)
        pixels = max(long_masks.numel(), long_masks.shape[:2].numel() * grid[0] * grid[1])
        run = _recomputed if pixels > _LARGE else _kept
        of_long = run(lambda: self.objective.losses(long, long_masks, prepared.long, indices, size))
        losses = {("long", name): loss for name, loss in of_long.items()}
        if output.short is None:
            return losses
        short = output.short[layer]
        short_masks = pipeline.refine(short, rows, queries, output.selected)
        if not all(prepared.counted):
            skipped = prepared.skipped(rows.device)
            short = short.each(lambda x: _without_gradient(x, skipped))
            short_masks = _without_gradient(short_masks, skipped[rows])
        of_short = run(
            lambda: self.objective.losses(short, short_masks, prepared.short, indices, size)
        )
        losses |= {("short", name): loss for name, loss in of_short.items()}
        if self.weights.intersection:
            of_each = zip(prepared.long, prepared.counted, strict=True)
            frames = torch.stack([self.objective.intersects(t) & counted for t, counted in of_each])
            frames = frames.to(rows.device, non_blocking=True)[rows].flatten()  # [E, K] -> [P * K]

            def outside() -> Tensor:
                inner, outer = (
                    resized(x.flatten(0, 1)[:, None], grid)[:, 0] for x in (long_masks, short_masks)
                )
                return intersection_loss(inner, outer, self.weights.intersection_form, frames)

            weight = self.weights.intersection
            losses["intersection", "intersection"] = Loss(run(outside), "pairs", weight)
        return losses


def _kept[Result](losses: Callable[[], Result]) -> Result:
    return losses()


def _recomputed[Result](losses: Callable[[], Result]) -> Result:
    """Compute losses, and again in the backward pass: they would keep ten copies of the masks."""
    return checkpoint(losses, use_reentrant=False, preserve_rng_state=False)


def _without_gradient(x: Tensor, rows: Tensor) -> Tensor:
    """Return x [M, ...] with no gradient through some rows (bool [M])."""
    return torch.where(rows.view(-1, *[1] * (x.ndim - 1)), x.detach(), x)


def assign(costs: list[Tensor]) -> list[Indices]:
    """Find the cheapest assignment of each cost matrix [N, n].

    Returns:
        (query, instance) of each, both long [min(N, n)] on the CPU, queries ascending.
    """
    shapes = [cost.shape for cost in costs]
    flat = torch.cat([cost.flatten() for cost in costs]).cpu()  # one transfer, not one per clip
    # scipy refuses NaN. The loss is then NaN too, and the trainer decides what happens to the step.
    parts = torch.nan_to_num(flat).split([rows * columns for rows, columns in shapes])
    pairs = (
        linear_sum_assignment(part.view(shape).numpy())
        for part, shape in zip(parts, shapes, strict=True)
    )
    return [(torch.as_tensor(query), torch.as_tensor(instance)) for query, instance in pairs]
