"""SAMWISE's losses: one mask for each sentence, and the correction head's decisions."""

from itertools import groupby

import torch
import torch.nn.functional as F
from torch import Tensor

from losh.bases.samwise.parameters import Losses
from losh.networks.constants import tensor_like
from losh.networks.losh.losses import Loss, resized
from losh.networks.losh.objective import Objective
from losh.networks.losh.structures import Indices, LayerPred, Targets

IGNORED = -1
"""The label of a frame that does not train the correction head."""
_FEW_PIXELS = 50


class ClipObjective(Objective):
    """Losses of whole clips, averaged over the sentences.

    The release pads the targets to a multiple of 32 px and stretches its predictions over them,
    which shifts them unless the sides are such multiples. We do not.

    Args:
        pads: compare masks at the batch's largest size, as the release; False: at each clip's own.
    """

    stacks = True

    def __init__(self, weights: Losses, pads: bool = False) -> None:
        self.weights, self.pads = weights, pads

    def count(self, targets: list[Targets]) -> dict[str, float]:
        return super().count(targets) | {"clips": float(len(targets))}

    def match_cost(
        self, pred: LayerPred, targets: list[Targets], size: tuple[int, int]
    ) -> list[Tensor]:
        return [pred.masks.new_zeros(1, 1)] * len(targets)  # there is one query

    def losses(
        self,
        pred: LayerPred,
        masks: Tensor,
        targets: list[Targets],
        indices: list[Indices],
        size: tuple[int, int],
    ) -> dict[str, Loss]:
        """See Objective. `pred.state` holds the correction head's logits and labels, if it ran."""
        truths = [t.masks for t in targets]
        if self.pads and len({x.shape for x in truths}) > 1:
            height, width = (max(x.shape[axis] for x in truths) for axis in (2, 3))
            truths = [F.pad(x, (0, width - x.shape[3], 0, height - x.shape[2])) for x in truths]
        runs = [[*run] for _, run in groupby(truths, Tensor.size)]
        of_runs = []
        for logits, run in zip(resized(masks, size).split([*map(len, runs)]), runs, strict=True):
            truth = torch.cat(run)
            volume = logits[..., : truth.shape[2], : truth.shape[3]]
            of_runs.append(self.mask_terms(volume.flatten(1, 2), truth.flatten(1, 2)))
        terms = {name: torch.cat([run[name] for run in of_runs]) for name in of_runs[0]}
        if pred.state:
            terms["correction"] = _correction_loss(*(x[:, :, 0] for x in pred.state))
        return {name: Loss.of(x, "clips", getattr(self.weights, name)) for name, x in terms.items()}


def _correction_loss(logits: Tensor, labels: Tensor) -> Tensor:
    """Compute cross-entropies in which a switch counts twice: [E, K, 2], long [E, K] -> [E]."""
    weights = tensor_like([1, 2], logits)
    each = F.cross_entropy(logits.movedim(2, 1), labels, weights, None, IGNORED, reduction="none")
    return each.sum(1) / (labels + 1).sum(1).clamp(min=1)  # labels + 1 are the weights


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
