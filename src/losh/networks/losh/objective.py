"""One stream's targets, matching costs and losses; the defaults look for one object."""

from collections.abc import Callable, Mapping

import torch
import torch.nn.functional as F
from torch import Tensor

from losh.core.runtime.compute import CPU_BUDGET
from losh.networks.losh.losses import Loss, dice_loss, focal_loss, mask_terms, resized
from losh.networks.losh.structures import Indices, LayerPred, Targets

QueryLoss = Callable[[Tensor, Tensor, Tensor, int], Tensor | Mapping[str, Tensor]]
"""Called like `_usual_loss`. It returns a weighted scalar, or such terms by their names."""


def _usual_loss(masks: Tensor, truth: Tensor, scores: Tensor, query: int) -> dict[str, Tensor]:
    """Compute a sentence's mean losses if `query` is its object, with MTTR's weights.

    Args:
        masks, truth: that query's logits, and the object's mask of 0 and 1, both float [K, H, W] at
            the input's size without padding. The mask is empty where the object is absent.
        scores: all queries' logits [K, N], or [K, N, classes], which need a loss of your own.
    """
    if scores.ndim != 2:
        raise NotImplementedError("with several classes, a base must give Objective its own loss")
    wanted = torch.zeros_like(scores)
    wanted[:, query] = truth.amax((1, 2))
    return {
        "reference": 2 * F.binary_cross_entropy_with_logits(scores, wanted),
        "focal": 2 * focal_loss(masks, truth) / len(masks),
        "dice": 5 * dice_loss(masks, truth) / len(masks),
    }


class Objective:
    """Targets, matching costs and losses of one stream. It has no weights.

    In all methods there is one target per expression, and `size` is (H, W) of the padded network
    input. Only `match_cost`, `losses` and `intersects` take prepared targets. `match_cost` gets
    all decoder layers and both streams as one batch.

    Args:
        loss: see `QueryLoss`. It is also each query's matching cost, so it runs once per query.
    """

    stacks = False
    """True if `losses` may get such a batch too. They then come from `Loss.of`, and none compares
    the batch's expressions. A subclass does not inherit it."""
    budget = CPU_BUDGET
    """`Compute.budget`, which the criterion sets."""
    mask_terms = staticmethod(mask_terms)
    _query_loss: QueryLoss | None = None

    def __init_subclass__(cls, **options: object) -> None:
        super().__init_subclass__(**options)
        cls.stacks = vars(cls).get("stacks", False)

    def __init__(self, loss: QueryLoss | None = None) -> None:
        self._query_loss = loss

    def compile(self) -> None:
        """Compile `mask_terms`, which reads every pixel, for masks of any size."""
        self.mask_terms = torch.compile(mask_terms, dynamic=True)

    def count(self, targets: list[Targets]) -> dict[str, float]:
        """Count what the losses of a (micro-)batch are divided by; by default annotated frames.

        Counts of devices and parts add up. One is `pairs`, which divides the intersection loss.
        """
        frames = float(sum(len(target.visible) for target in targets))
        return {"frames": frames, "pairs": frames}

    def prepare_targets(self, targets: list[Targets], size: tuple[int, int]) -> list[Targets]:
        """Turn the data's targets into the pipeline's: which instances, boxes, the masks' grid.

        By default the referred instance alone, float [1, K, H_i, W_i]; zeros if there is none.
        """
        return [
            Targets(t.masks[t.referred : t.referred + 1].float().sum(0)[None], 0, t.visible)
            for t in targets
        ]

    def comparison_size(self, size: tuple[int, int]) -> tuple[int, int]:
        """Return the (height, width) at which two streams' masks are compared."""
        return size

    def intersects(self, target: Targets) -> Tensor:
        """Return the frames in which the two streams' masks are compared, bool [K].

        They count in the matching and in the intersection loss. All frames by default (released).
        """
        return torch.ones_like(target.visible)

    def match_cost(
        self, pred: LayerPred, targets: list[Targets], size: tuple[int, int]
    ) -> list[Tensor]:
        """Compute one stream's share of the matching cost: [N, n] per expression."""
        costs = []
        for masks, scores, target in zip(pred.masks, pred.scores, targets, strict=True):
            queries = range(masks.shape[1])
            terms = [self._query_terms(masks[:, n], target, scores, n, size) for n in queries]
            costs.append(torch.stack([torch.stack([*x.values()]).sum() for x in terms])[:, None])
        return costs

    def losses(
        self,
        pred: LayerPred,
        masks: Tensor,
        targets: list[Targets],
        indices: list[Indices],
        size: tuple[int, int],
    ) -> dict[str, Loss]:
        """Compute one stream's losses in one decoder layer.

        `masks` are refined logits of the matched queries [P, K, h, w], in the order of `indices`.
        """
        sums: dict[str, Tensor] = {}
        for e, (target, (query, _)) in enumerate(zip(targets, indices, strict=True)):
            terms = self._query_terms(masks[e], target, pred.scores[e], int(query), size)
            for name, mean in terms.items():
                sums[name] = sums.get(name, 0) + mean * len(target.visible)
        return {name: Loss(total, "frames", 1.0) for name, total in sums.items()}

    def encoder_losses(
        self, outputs: list[tuple[Tensor, ...]], targets: list[Targets], strides: list[int]
    ) -> dict[str, Loss]:
        """Compute losses on the encoder's output; none by default.

        Args:
            outputs: `encoder_outputs` of the long and, where it runs, of the short stream.
            strides: of the visual encoder's levels.
        """
        return {}

    def _query_terms(
        self, masks: Tensor, target: Targets, scores: Tensor, query: int, size: tuple[int, int]
    ) -> Mapping[str, Tensor]:
        truth = target.masks[0]
        masks = resized(masks[None], size)[0, :, : truth.shape[1], : truth.shape[2]].contiguous()
        terms = (self._query_loss or _usual_loss)(masks, truth, scores.squeeze(2), query)
        terms = terms if isinstance(terms, Mapping) else {"base": terms}
        terms = {name: torch.as_tensor(term, device=masks.device) for name, term in terms.items()}
        if "total" in terms or any(term.ndim for term in terms.values()):
            raise ValueError("a loss must return scalars, which are added; so none may be `total`")
        return terms
