"""Where each object is: in the frame, among its class, and beside what the sentence mentions.

Offsets to neighbours of the same class follow MAttNet (arXiv 1801.08186). The ranks are ours; they
make "second from the left" a matter of looking up.
"""

import torch
from torch import Tensor

from losh.video_tool.chooser.inputs import FOUND, Batch

SURE = 0.6
"""Confidence from which an object counts in the ranks of others."""
MINOR = 0.3
"""An object with a smaller share of another's side does not count in that one's ranks."""
BRIEF = 0.35
"""Nor does one that is absent from this much more of the video."""
LAYOUT, NEIGHBOUR = 77, 7
"""Channels of `layout` and of `neighbour`."""


def layout(batch: Batch) -> tuple[Tensor, Tensor, Tensor]:
    """Describe each object's box, its ranks and its motion.

    Returns:
        The description [B, N, LAYOUT]; how well each of `wording.PLACES` fits, [B, N, 7]; and the
        number of its class further left, right, up and down, [B, N, 4].
    """
    left, top, right, bottom = batch.boxes.unbind(2)
    width, height = (right - left).clamp(min=1e-3), (bottom - top).clamp(min=1e-3)
    x, y, side = (left + right) / 2, (top + bottom) / 2, (width * height).sqrt()
    confidence, found = batch.confidences.unbind(2)
    own = [
        x,
        y,
        width,
        height,
        side,
        2 * (x - 0.5).abs(),
        confidence**4,
        found,
        *batch.boxes.unbind(2),
    ]
    own = [4 * value - 2 for value in own] + [side.log() + 1, (width / height).log()]
    # [B, N, N]: whether object j counts as another of object i's class.
    counts = ((confidence >= SURE) | (found >= FOUND)) & (batch.labels > 0)
    itself = torch.eye(x.shape[1], dtype=torch.bool, device=x.device)
    others = counts[:, None] & (side[:, None] > MINOR * side[..., None]) & ~itself
    absence = batch.motion[..., 0]
    others &= absence[:, None] < absence[..., None] + BRIEF
    same_class = others & (batch.groups[:, None] == batch.groups[..., None])
    keys = torch.stack([x, y, side, bottom, batch.motion[..., 1] / 4], 2)
    apart = keys[:, None] - keys[:, :, None]  # [B, N, N, 5]: j's minus i's
    apart = torch.cat([apart, -apart], 3)
    ranks = ((apart > 0) & same_class[..., None]).sum(2)  # [B, N, 10]: those beyond it, either way
    outermost = (apart * same_class[..., None]).amax(2)
    among_all = ((apart[..., [0, 1, 2, 5, 6, 7]] > 0) & others[..., None]).sum(2)
    steps = torch.arange(5, device=x.device)
    balance = (ranks[..., :2] - ranks[..., 5:7]).abs()
    parts = [
        torch.stack(own, 2),
        (ranks[..., [0, 5], None] == steps).flatten(2),
        (ranks[..., [1, 2, 3, 4, 6, 7, 8, 9], None] == steps[:2]).flatten(2),
        (6 * outermost).tanh() * 2,
        among_all.clamp(max=3) / 2,
        same_class.sum(2, keepdim=True).clamp(max=4) == steps,
        balance.clamp(max=3) / 2,
        (
            (apart[..., :3] * same_class[..., None]).sum(2)
            / same_class.sum(2, keepdim=True).clamp(min=1)
        )
        * 4,
        (_shared(batch.boxes) / (side**2)[..., None] * (counts[:, None] & ~itself)).amax(2)[
            ..., None
        ],
        batch.motion,
        (5 * batch.motion[..., 3:]).tanh(),
        batch.motion[..., 3:5].norm(dim=2, keepdim=True).mul(5).tanh(),
    ]
    sides, off_centre = [5, 0, 6, 1], (x - 0.5).abs()
    within = torch.stack(
        [0.5 - x, x - 0.5, 0.5 - y, y - 0.5, 0.2 - off_centre, side - 0.3, 0.3 - side], 2
    )
    outdone = torch.cat([outermost[..., sides], balance[..., :1] / 10, outermost[..., [2, 7]]], 2)
    places = 2 * within - (8 * outdone).tanh()
    return torch.cat([part.float() for part in parts], 2), places, ranks[..., sides]


def neighbour(batch: Batch, mentioned: Tensor) -> Tensor:
    """Describe the nearest object of another class that the sentence mentions: [B, N, NEIGHBOUR].

    Args:
        mentioned: bool [B, N].
    """
    centres = (batch.boxes[..., :2] + batch.boxes[..., 2:]) / 2
    areas = (batch.boxes[..., 2:] - batch.boxes[..., :2]).prod(2).clamp(min=1e-6)
    same = batch.groups[:, None] == batch.groups[..., None]
    usable = mentioned[:, None] & ~same & (batch.labels > 0)[..., None]
    offsets, shared = centres[:, None] - centres[:, :, None], _shared(batch.boxes)
    distance, nearest = offsets.norm(dim=3).masked_fill(~usable, 9).min(2)
    covers = torch.stack([shared / areas[..., None], shared / areas[:, None]], 3)
    pairs = torch.cat([(4 * offsets).tanh(), covers], 3)
    chosen = pairs.gather(2, nearest[..., None, None].expand(-1, -1, 1, 4))[:, :, 0]
    closest = distance <= distance[:, None].masked_fill(~same, 9).amin(2)
    more = torch.stack([distance, closest.float(), torch.ones_like(distance)], 2)
    return 2 * torch.cat([chosen, more], 2) * usable.any(2, keepdim=True)


def _shared(boxes: Tensor) -> Tensor:
    """Return the area that each pair of boxes shares: [B, N, 4] -> [B, N, N]."""
    first = torch.maximum(boxes[:, None, :, :2], boxes[:, :, None, :2])
    last = torch.minimum(boxes[:, None, :, 2:], boxes[:, :, None, 2:])
    return (last - first).clamp(min=0).prod(3)
