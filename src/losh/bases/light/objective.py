"""Matching and losses of the light base pipeline: all annotated instances are targets."""

from dataclasses import replace

import torch
import torch.nn.functional as F
from torch import Tensor

from losh.bases.light.parameters import Losses
from losh.bases.light.proposals import MASK_STRIDE
from losh.networks.losh.contract import Objective
from losh.networks.losh.losses import Loss, covered, dice_loss, focal_loss, matched_masks
from losh.networks.losh.structures import Indices, LayerPred, Targets, size_of

SHARPNESS = 4
"""Power of a query's relative Dice coefficient that counts as its share of being right."""


class LightObjective(Objective):
    """See Objective."""

    def __init__(self, params: Losses) -> None:
        self.params = params

    def count(self, targets: list[Targets]) -> dict[str, float]:
        return {
            "pairs": float(sum(t.masks.shape[0] * t.masks.shape[1] for t in targets)),
            "frames": float(sum(t.masks.shape[1] for t in targets)),
        }

    def comparison_size(self, size: tuple[int, int]) -> tuple[int, int]:
        return size[0] // MASK_STRIDE, size[1] // MASK_STRIDE

    def prepare_targets(self, targets: list[Targets], size: tuple[int, int]) -> list[Targets]:
        grid = self.comparison_size(size)
        return [replace(t, masks=covered(t.masks, MASK_STRIDE, grid)) for t in targets]

    def match_cost(
        self, pred: LayerPred, targets: list[Targets], size: tuple[int, int]
    ) -> list[Tensor]:
        """See Objective: by masks alone, weighted as in MTTR against the intersection."""
        return [-5 * _dice(masks, t).mean(0) for masks, t in zip(pred.masks, targets, strict=True)]

    def losses(
        self,
        pred: LayerPred,
        masks: Tensor,
        targets: list[Targets],
        indices: list[Indices],
        size: tuple[int, int],
    ) -> dict[str, Loss]:
        logits, truth = masks.flatten(0, 1), matched_masks(targets, indices).flatten(0, 1)
        return {
            "reference": Loss(reference_loss(pred, targets), "frames", self.params.reference),
            "focal": Loss(focal_loss(logits, truth), "pairs", self.params.focal),
            "dice": Loss(dice_loss(logits, truth), "pairs", self.params.dice),
        }

    def encoder_losses(
        self, outputs: list[tuple[Tensor, ...]], targets: list[Targets], strides: list[int]
    ) -> dict[str, Loss]:
        """See Objective: objectness, which no text changes, once per stream like the others."""
        logits, pad = outputs[0]  # [B, K, h, w]
        grid = size_of(logits.shape[-2:])
        shares = (covered(target.masks, strides[0], grid) for target in targets)
        wanted = torch.stack([share.sum(0).clamp(max=1) for share in shares])
        cells = F.binary_cross_entropy_with_logits(logits, wanted, reduction="none")
        total = (cells.sum((2, 3)) / (~pad).sum((2, 3)).clamp(min=1)).sum()
        return {"objectness": Loss(total * len(outputs), "frames", self.params.objectness)}


def reference_loss(pred: LayerPred, targets: list[Targets]) -> Tensor:
    """Minus the log-probability of choosing a good mask of the referred object, summed over frames.

    Two queries may lie on one object. Either is right, so the matching does not decide.
    """
    right = torch.ones_like(pred.scores[..., 0])  # [B, K, N]; all ones cost nothing
    for b, target in enumerate(targets):
        if target.referred >= 0:
            dice = _dice(pred.masks[b].detach(), target)[..., target.referred]
            visible = target.visible.to(dice.device, non_blocking=True)[:, None]
            right[b] = torch.where(visible, dice / dice.amax(1, keepdim=True), 1.0)
    return -(pred.scores[..., 0].log_softmax(2) + SHARPNESS * right.log()).logsumexp(2).sum()


def _dice(logits: Tensor, target: Targets) -> Tensor:
    """Dice coefficients of masks [K, N, h, w] with a prepared target's n instances: [K, N, n]."""
    masks, truth = logits.sigmoid().flatten(2), target.masks.flatten(2).permute(1, 2, 0)
    return (2 * masks @ truth + 1) / (masks.sum(2, keepdim=True) + truth.sum(1, keepdim=True) + 1)
