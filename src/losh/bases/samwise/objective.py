"""SAMWISE's losses: one mask for each sentence, and the correction head's decisions."""

import torch
import torch.nn.functional as F
from torch import Tensor

from losh.bases.samwise.parameters import Losses
from losh.networks.losh.losses import Loss, dice_loss, focal_loss, resized
from losh.networks.losh.objective import Objective
from losh.networks.losh.structures import Indices, LayerPred, Targets, tensor_like

IGNORED = -1
"""The label of a frame that does not train the correction head."""
_FEW_PIXELS = 50


class ClipObjective(Objective):
    """Losses of whole clips, averaged over the sentences.

    Masks are compared at the clip's size. The release pads the targets to a multiple of 32 px and
    stretches its predictions over them, which shifts them unless the sides are such multiples.
    """

    def __init__(self, weights: Losses) -> None:
        self.weights = weights

    def count(self, targets: list[Targets]) -> dict[str, float]:
        return super().count(targets) | {"clips": float(len(targets))}

    def match_cost(
        self, pred: LayerPred, targets: list[Targets], size: tuple[int, int]
    ) -> list[Tensor]:
        return [pred.masks.new_zeros(1, 1) for _ in targets]  # there is one query

    def losses(
        self,
        pred: LayerPred,
        masks: Tensor,
        targets: list[Targets],
        indices: list[Indices],
        size: tuple[int, int],
    ) -> dict[str, Loss]:
        """See Objective. `pred.state` holds the correction head's logits and labels, if it ran."""
        sums = dict.fromkeys(("focal", "dice"), masks.new_zeros(()))
        for logits, target in zip(masks, targets, strict=True):
            height, width = target.masks.shape[2:]
            volume = resized(logits[None], size)[..., :height, :width].flatten(1, 2)
            truth = target.masks.flatten(1, 2)
            sums["focal"] = sums["focal"] + focal_loss(volume, truth)
            sums["dice"] = sums["dice"] + dice_loss(volume, truth)
        if pred.state:
            sums["correction"] = _correction_loss(*(x[:, :, 0] for x in pred.state))
        return {name: Loss(x, "clips", getattr(self.weights, name)) for name, x in sums.items()}


def _correction_loss(logits: Tensor, labels: Tensor) -> Tensor:
    """Sum each clip's cross-entropy, in which a switch counts twice: [E, K, 2] and long [E, K]."""
    weights = tensor_like([1, 2], logits)
    each = F.cross_entropy(logits.movedim(2, 1), labels, weights, None, IGNORED, reduction="none")
    return (each.sum(1) / (labels + 1).sum(1).clamp(min=1)).sum()  # labels + 1 are the weights


def switch_labels(tracked: Tensor, fresh: Tensor, fresh_score: Tensor) -> Tensor:
    """Label whether the pass without memory masks another object: long [E], 1, 0 or `IGNORED`.

    It does if the masks share under a tenth of the smaller one.

    Args:
        tracked, fresh: the masks with and without memory, bool [E, H, W].
        fresh_score: [E] logit of the second one's object score.
    """
    both, *areas = (x.sum((1, 2)) for x in (tracked & fresh, tracked, fresh))
    is_unclear = (torch.maximum(*areas) <= _FEW_PIXELS) | (fresh_score < 0)
    return (10 * both < torch.minimum(*areas)).long().masked_fill(is_unclear, IGNORED)
