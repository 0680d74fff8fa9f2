"""The objective of a pipeline that looks for one object per expression: ReferFormer and SgMg.

They compare the referred instance alone, matched by score, box and mask, in all annotated frames.
Losses are SUMS, costs are means over frames.

Boxes are (centre x, centre y, width, height) as parts of the clip's own width and height.
"""

from dataclasses import dataclass
from typing import cast

import torch
import torch.nn.functional as F
from torch import Tensor
from torchvision.ops import box_convert

from losh.core.params import OneObjectLosses
from losh.networks.constants import tensor_like
from losh.networks.losh.contract import Objective
from losh.networks.losh.losses import (
    ALPHA,
    GAMMA,
    Loss,
    encoder_loss,
    focal_terms,
    matched_pairs,
    referred_masks,
)
from losh.networks.losh.structures import Indices, LayerPred, Targets

CLASS, BOX, GIOU, FOCAL, DICE = 2.0, 5.0, 2.0, 2.0, 5.0
"""Weights of the matching cost; published. They do not follow the losses' weights, since a loss may
be switched off."""
EPSILON = 1e-7
"""Keeps boxes without an area from dividing by zero."""
LOG_EPSILON = 1e-8
"""Keeps the class cost finite; published."""


@dataclass(frozen=True)
class OneTarget(Targets):
    """The referred instance as the only one (n = 1), or none (n = 0).

    Masks are float and padded to the network input's size.
    """

    boxes: Tensor
    """[n, K, 4] cxcywh as parts of the clip without padding; no area where it is not visible."""


@dataclass(frozen=True)
class Grid:
    """The pixels of the network input where masks are compared.

    Of each square of `stride` x `stride` pixels it takes the one in row and column `first`.
    """

    first: int
    stride: int

    def of(self, masks: Tensor) -> Tensor:
        """Take these pixels: [..., H, W] -> [..., h, w]; masks are zero beyond the border."""
        height, width = masks.shape[-2:]
        missing = 0, -width % self.stride, 0, -height % self.stride
        whole = F.pad(masks, missing) if any(missing) else masks
        return whole[..., self.first :: self.stride, self.first :: self.stride]

    def size(self, size: tuple[int, int]) -> tuple[int, int]:
        """Return the (height, width) of the grid for an input of `size`."""
        height, width = (-(-side // self.stride) for side in size)
        return height, width


class OneObject(Objective):
    """Losses `reference` (the score), `box` (L1), `giou`, `focal` and `dice`.

    Each is divided by the number of frames in which the object is visible. A mask is compared over
    all its frames at once. `encoder_reference` (ours) is divided by the number of annotated
    frames.

    Args:
        params: weights of the losses.
        matched: the grid of `LayerPred`'s masks, by which queries are matched.
        final: the grid of the refined masks.
    """

    stacks = True

    def __init__(self, params: OneObjectLosses, matched: Grid, final: Grid) -> None:
        self.params, self.matched, self.final = params, matched, final

    def count(self, targets: list[Targets]) -> dict[str, float]:
        """See Objective.

        Returns:
            `visible_frames`: frames in which the object is visible (`num_boxes` of the published
            code); `pairs`: the same frames, see `intersects`; `frames`: annotated frames.
        """
        visible = float(sum(int(t.visible.sum()) for t in targets if t.referred >= 0))
        frames = float(sum(len(t.visible) for t in targets))
        return {"visible_frames": visible, "pairs": visible, "frames": frames}

    def intersects(self, target: Targets) -> Tensor:
        """See Objective: where the object is visible (ours).

        Elsewhere both masks should be empty, and a single pixel of the long one would count as if
        it lay outside of an object.
        """
        return target.visible

    def prepare_targets(self, targets: list[Targets], size: tuple[int, int]) -> list[Targets]:
        """See Objective: the referred instance's mask and box."""
        masks = referred_masks(targets, size)
        visible = torch.stack([target.visible for target in targets])
        sides = tensor_like([(t.masks.shape[3], t.masks.shape[2]) * 2 for t in targets], masks)
        boxes = boxes_of_masks(masks, sides[:, None]) * visible[..., None]
        prepared: list[Targets] = []
        for target, mask, box in zip(targets, masks, boxes, strict=True):
            box = box if target.given_boxes is None else target.given_boxes
            n = int(target.referred >= 0)
            prepared.append(OneTarget(mask[None][:n], n - 1, target.visible, box[None][:n]))
        return prepared

    def comparison_size(self, size: tuple[int, int]) -> tuple[int, int]:
        """See Objective: that of the masks by which queries are matched."""
        return self.matched.size(size)

    def match_cost(
        self, pred: LayerPred, targets: list[Targets], size: tuple[int, int]
    ) -> list[Tensor]:
        """See Objective: [N, 1], or [N, 0] without an object."""
        asked, boxes = cast(list[OneTarget], targets), cast(Tensor, pred.boxes)
        # Without an object these are zeros, whose cost is dropped below.
        wanted = [t.boxes[0] if len(t.boxes) else t.boxes.sum(0) for t in asked]
        target_boxes = torch.stack(wanted)[:, :, None]  # [E, K, 1, 4]
        truth = self.matched.of(referred_masks(targets, size))  # [E, K, h, w]
        distance = (boxes - target_boxes).abs().sum(-1).mean(1)
        giou = giou_distance(boxes, target_boxes).mean(1) - 1
        volumes = pred.masks.transpose(1, 2).flatten(2, 3)  # [E, K, N, h, w] -> [E, N, K * h, w]
        masks = self.mask_terms(volumes, truth.flatten(1, 2)[:, None])
        cost = CLASS * class_cost(pred.scores, torch.stack([t.visible for t in asked]))
        cost = cost + BOX * distance + GIOU * giou + FOCAL * masks["focal"]
        cost = cost + DICE * (masks["dice"] - 1)  # [E, N]
        return [one[:, : len(t.masks)] for one, t in zip(cost[..., None], asked, strict=True)]

    def losses(
        self,
        pred: LayerPred,
        masks: Tensor,
        targets: list[Targets],
        indices: list[Indices],
        size: tuple[int, int],
    ) -> dict[str, Loss]:
        rows, queries = matched_pairs(indices, pred.scores.device)
        positive = torch.zeros_like(pred.scores[..., 0])
        positive[rows, :, queries] = torch.stack([t.visible for t in targets])[rows].float()
        target_boxes = torch.cat([t.boxes for t in cast(list[OneTarget], targets)])  # [P, K, 4]
        boxes = cast(Tensor, pred.boxes)[rows, :, queries]
        terms = {
            "reference": focal_terms(pred.scores, positive[..., None]),
            # A frame without the object has a box of zeros as its target (released behaviour).
            "box": (boxes - target_boxes).abs(),
            "giou": giou_distance(boxes, target_boxes),
            **self.clip_terms(masks, targets, self.final),
        }
        return {name: self.weighted(name, value) for name, value in terms.items()}

    def clip_terms(self, logits: Tensor, targets: list[Targets], grid: Grid) -> dict[str, Tensor]:
        """Compute `focal` and `dice` over each pair's whole clip: [P, K, h, w] -> [P] twice."""
        truth = grid.of(torch.cat([target.masks for target in targets]))
        return self.mask_terms(logits.flatten(1, 2), truth.flatten(1, 2))  # [P, K * h, w]

    def weighted(self, name: str, terms: Tensor) -> Loss:
        """Return `Loss.of` these terms, with the weight that params.yaml gives it by this name."""
        return Loss.of(terms, "visible_frames", getattr(self.params, name))

    def encoder_losses(
        self, outputs: list[tuple[Tensor, ...]], targets: list[Targets], strides: list[int]
    ) -> dict[str, Loss]:
        """See Objective: the reference loss of the encoder's visual cells (ours)."""
        streams = [
            [torch.stack([F.logsigmoid(x), F.logsigmoid(-x)], -1) for x in levels]
            for levels in outputs
        ]
        # The encoder begins with the backbone's second level.
        return encoder_loss(streams, targets, strides[1:], self.params)


def class_cost(scores: Tensor, visible: Tensor) -> Tensor:
    """Return the focal cost of calling a query the object, minus that of not doing so.

    It is the mean over the frames in which the object is visible, 0 without any.
    Logits [..., K, N, 1] and bool [..., K] -> [..., N].
    """
    probability = scores[..., 0].sigmoid()
    yes = ALPHA * (1 - probability) ** GAMMA * -(probability + LOG_EPSILON).log()
    no = (1 - ALPHA) * probability**GAMMA * -(1 - probability + LOG_EPSILON).log()
    return ((yes - no) * visible[..., None]).sum(-2) / visible.sum(-1, keepdim=True).clamp(min=1)


def boxes_of_masks(masks: Tensor, sides: Tensor) -> Tensor:
    """Return the box of each mask.

    A box goes from the INDEX of its first pixel to that of its last, so each side is one pixel
    too short, and a single pixel has no area (ReferFormer and SgMg). [..., H, W] -> float32
    [..., 4], cxcywh in parts of `sides` [..., 4] (width, height, twice); zeros for an empty mask.
    """
    height, width = masks.shape[-2:]
    # Not torchvision's `masks_to_boxes`, whose earlier versions fail on an empty mask.
    each = masks.reshape(-1, height, width).bool()
    (left, right), (top, bottom) = _extent(each.any(1)), _extent(each.any(2))
    boxes = torch.stack([left, top, right, bottom], 1).view(*masks.shape[:-2], 4)
    return box_convert(boxes / sides, "xyxy", "cxcywh")


def _extent(covered: Tensor) -> tuple[Tensor, Tensor]:
    """Return the first and the last true index of each row of bool [n, L]; 0 and 0 without one."""
    index = torch.arange(covered.shape[1], device=covered.device)
    last = torch.where(covered, index, 0).amax(1)
    return torch.where(covered, index, last[:, None]).amin(1), last


def giou_distance(boxes: Tensor, others: Tensor) -> Tensor:
    """Compute 1 - generalized IoU (arXiv 1902.09630): [..., 4] and [..., 4] (broadcast) -> [...].

    It lies in 0 to 2 and is finite for boxes without an area. torchvision's
    `generalized_box_iou_loss` makes a GPU wait, as does the gradient of `prod`.
    """
    (start, end, area), (other_start, other_end, other_area) = map(_corners, (boxes, others))
    overlap = (torch.min(end, other_end) - torch.max(start, other_start)).clamp(min=0)
    hull = torch.max(end, other_end) - torch.min(start, other_start)
    inside, whole = (torch.mul(*sides.unbind(-1)) for sides in (overlap, hull))
    union = area + other_area - inside
    return 1 - inside / (union + EPSILON) + (whole - union) / (whole + EPSILON)


def _corners(boxes: Tensor) -> tuple[Tensor, Tensor, Tensor]:
    """Return the upper left and lower right corners [..., 2] of boxes [..., 4], and the areas."""
    centres, sides = boxes.chunk(2, -1)
    area = torch.mul(*sides.unbind(-1))
    return centres.sub(sides, alpha=0.5), centres.add(sides, alpha=0.5), area
