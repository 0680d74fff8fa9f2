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
from torchvision.ops import box_convert, sigmoid_focal_loss

from losh.core.params import OneObjectLosses
from losh.networks.losh.contract import Objective
from losh.networks.losh.losses import (
    ALPHA,
    GAMMA,
    Loss,
    dice_loss,
    encoder_loss,
    focal_loss,
    matched_masks,
    matched_pairs,
    padded,
)
from losh.networks.losh.structures import Indices, LayerPred, Targets, tensor_like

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
        whole = F.pad(masks, (0, -width % self.stride, 0, -height % self.stride))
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
        prepared: list[Targets] = []
        for target in targets:
            first = max(target.referred, 0)
            masks = target.masks[first : first + (target.referred >= 0)]
            visible = target.visible.to(masks.device, non_blocking=True)
            if target.given_boxes is None:
                boxes = boxes_of_masks(masks) * visible[:, None]
            else:
                boxes = target.given_boxes[None][: len(masks)]
            referred = 0 if len(masks) else -1
            prepared.append(OneTarget(padded(masks, size), referred, visible, boxes))
        return prepared

    def comparison_size(self, size: tuple[int, int]) -> tuple[int, int]:
        """See Objective: that of the masks by which queries are matched."""
        return self.matched.size(size)

    def match_cost(
        self, pred: LayerPred, targets: list[Targets], size: tuple[int, int]
    ) -> list[Tensor]:
        """See Objective: [N, 1], or [N, 0] without an object."""
        asked, boxes = cast(list[OneTarget], targets), cast(Tensor, pred.boxes)
        # The sum over n is the object, or zeros without one, whose cost is dropped below.
        target_boxes = torch.stack([t.boxes.sum(0) for t in asked])[:, :, None]  # [E, K, 1, 4]
        truth = torch.stack([self.matched.of(t.masks).sum(0) for t in asked])  # [E, K, h, w]
        distance = (boxes - target_boxes).abs().sum(-1).mean(1)
        giou = giou_distance(boxes, target_boxes).mean(1) - 1
        focal, dice = mask_costs(pred.masks, truth)
        cost = CLASS * class_cost(pred.scores, torch.stack([t.visible for t in asked]))
        cost = cost + BOX * distance + GIOU * giou + FOCAL * focal + DICE * dice  # [E, N]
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
        positive = torch.zeros(pred.scores.shape[:3], dtype=torch.bool, device=rows.device)
        positive[rows, :, queries] = torch.stack([t.visible for t in targets])[rows]  # [P, K]
        matched = zip(cast(list[OneTarget], targets), indices, strict=True)
        target_boxes = torch.cat(
            [t.boxes[i.to(rows.device, non_blocking=True)] for t, (_, i) in matched]
        )
        boxes = cast(Tensor, pred.boxes)[rows, :, queries]
        labels = positive[..., None].to(pred.scores.dtype)
        truth = self.final.of(matched_masks(targets, indices))
        sums = {
            "reference": sigmoid_focal_loss(pred.scores, labels, ALPHA, GAMMA, reduction="sum"),
            # A frame without the object has a box of zeros as its target (released behaviour).
            "box": (boxes - target_boxes).abs().sum(-1).sum(),
            "giou": giou_distance(boxes, target_boxes).sum(),
            **self.mask_sums(masks, truth),
        }
        return {name: self.weighted(name, value) for name, value in sums.items()}

    def mask_sums(self, logits: Tensor, truth: Tensor) -> dict[str, Tensor]:
        """Compute `focal` and `dice` over each pair's whole clip: [P, K, h, w] twice -> scalars."""
        logits, truth = logits.flatten(1, 2), truth.flatten(1, 2)  # [P, K * h, w]
        return {"focal": focal_loss(logits, truth), "dice": dice_loss(logits, truth)}

    def weighted(self, name: str, value: Tensor) -> Loss:
        """Return a loss with the weight that params.yaml gives it by this name."""
        return Loss(value, "visible_frames", getattr(self.params, name))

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


def mask_costs(logits: Tensor, mask: Tensor) -> tuple[Tensor, Tensor]:
    """Focal loss and minus the dice coefficient over the whole clip.

    Logits [..., K, N, h, w] and mask [..., K, h, w] -> two of [..., N].
    """
    logits = logits.transpose(-4, -3).flatten(-3)  # [..., K, N, h, w] -> [..., N, K * h * w]
    wanted = mask.flatten(-3)[..., None, :]
    focal = sigmoid_focal_loss(logits, wanted.expand_as(logits), ALPHA, GAMMA).mean(-1)
    probability = logits.sigmoid()
    overlap = (probability * wanted).sum(-1)
    return focal, -(2 * overlap + 1) / (probability.sum(-1) + wanted.sum(-1) + 1)


def boxes_of_masks(masks: Tensor) -> Tensor:
    """Return the box of each mask.

    A box goes from the INDEX of its first pixel to that of its last, so each side is one pixel
    too short, and a single pixel has no area (ReferFormer and SgMg). Bool
    [..., H, W] -> float32 [..., 4], cxcywh in parts of W and H; zeros for an empty mask.
    """
    height, width = masks.shape[-2:]
    # Not torchvision's `masks_to_boxes`, whose earlier versions fail on an empty mask.
    each = masks.reshape(-1, height, width).bool()
    (left, right), (top, bottom) = _extent(each.any(1)), _extent(each.any(2))
    boxes = torch.stack([left, top, right, bottom], 1).float()
    scale = tensor_like([width, height, width, height], boxes)
    return box_convert(boxes / scale, "xyxy", "cxcywh").view(*masks.shape[:-2], 4)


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
    (start, end), (other_start, other_end) = (
        box_convert(x, "cxcywh", "xyxy").split(2, -1) for x in (boxes, others)
    )
    overlap = (torch.min(end, other_end) - torch.max(start, other_start)).clamp(min=0)
    hull = torch.max(end, other_end) - torch.min(start, other_start)
    inside, whole, area, other_area = (
        sides[..., 0] * sides[..., 1] for sides in (overlap, hull, boxes[..., 2:], others[..., 2:])
    )
    union = area + other_area - inside
    return 1 - inside / (union + EPSILON) + (whole - union) / (whole + EPSILON)
