"""Propose the objects of each frame, without text.

Learnt queries need thousands of steps to find objects. Here a query starts at a patch that lies
on one, and its mask is the foreground whose embedding is near that patch's (after Neven et al.,
arXiv 1906.11109). M frames, N queries, h w patches.
"""

import torch
import torch.nn.functional as F
from scipy.optimize import linear_sum_assignment
from torch import Tensor, nn

from losh.networks.losh.losses import resized
from losh.networks.losh.structures import size_of
from losh.networks.pretrained.frozen.recipe import STRIDE

MASK_STRIDE = 4
EMBEDDING = 8
"""Channels of a patch's embedding; the first two start as its position."""
REACH = 4.0
"""Patches per unit of the embedding: about the radius of an untrained mask."""
OUTSIDE = -20.0
"""The logit of padding."""


class ContextBlock(nn.Module):
    """Mix neighbouring patches, then channels; [M, C, h, w] keeps its shape."""

    def __init__(self, width: int) -> None:
        super().__init__()
        self.spatial = nn.Conv2d(width, width // 2, 3, padding=1)
        self.out = nn.Conv2d(width // 2, width, 1)

    def forward(self, x: Tensor, inside: Tensor) -> Tensor:
        return x + self.out(F.gelu(self.spatial(x * inside)))


class Proposals(nn.Module):
    """Masks of N objects per frame, from patch features of `width` channels and the pixels."""

    def __init__(self, width: int, kernel_dim: int, count: int) -> None:
        super().__init__()
        self.count = count
        self.context = nn.ModuleList(ContextBlock(width) for _ in range(2))
        self.heads = nn.Conv2d(width, 2 + EMBEDDING, 1)
        nn.init.normal_(self.heads.weight, std=0.01)
        self.enlarge = nn.Conv2d(width, kernel_dim * 4, 1)
        self.edges = nn.Conv2d(3, kernel_dim, MASK_STRIDE, MASK_STRIDE)
        self.colours = nn.Conv2d(3, kernel_dim, 1)
        self.mix = nn.Conv2d(kernel_dim, kernel_dim, 3, padding=1)
        self.foreground = nn.Conv2d(kernel_dim, 1, 1)

    def forward(self, x: Tensor, frames: Tensor, pad: Tensor) -> tuple[Tensor, ...]:
        """Propose from patches [M, C, h, w], frames [M, 3, 16h, 16w] and padding [M, h, w].

        Returns:
            Patch features [M, C, h, w], pixel features [M, kernel_dim, 4h, 4w], objectness logits
            [M, 1, h, w], and mask logits [M, N, 4h, 4w].
        """
        inside, scale = ~pad[:, None], STRIDE // MASK_STRIDE
        size = x.shape[2] * scale, x.shape[3] * scale
        for block in self.context:
            x = block(x, inside)
        x = x * inside
        objectness, coarse, embedding = self.heads(x).float().split([1, 1, EMBEDDING], 1)
        objectness = objectness.masked_fill(~inside, OUTSIDE)
        pixels = resized(F.pixel_shuffle(self.enlarge(x), 2), size) + self.edges(frames)
        coarse = coarse + objectness
        pixels = pixels + self.colours(colour_cues(frames, resized(coarse, size).sigmoid()))
        pixels = pixels + self.mix(F.relu(pixels))
        apart = F.relu(self._distances(objectness, embedding) - 1)
        coarse = (coarse - apart).clamp(min=OUTSIDE)
        return x, pixels, objectness, resized(coarse, size) + self.foreground(F.relu(pixels))

    def _distances(self, objectness: Tensor, embedding: Tensor) -> Tensor:
        """Pick seeds that lie apart; return the squared distances to them, [M, N, h, w]."""
        count, _, height, width = embedding.shape
        axes = (torch.arange(n, device=embedding.device) / REACH for n in (height, width))
        place = F.pad(torch.cartesian_prod(*axes), (0, EMBEDDING - 2))
        points = embedding.flatten(2).transpose(1, 2) + place  # [M, hw, EMBEDDING]
        # The mean over neighbours prefers the middle of an object to its limbs.
        chance = objectness.detach().sigmoid()
        free = (chance + F.avg_pool2d(chance, 3, 1, 1)).flatten(1)
        rows, distances = torch.arange(count, device=points.device), []
        for _ in range(self.count):
            seed = points[rows, free.argmax(1)]
            distances.append((points - seed[:, None]).square().sum(2))
            free = free * (1 - (-distances[-1].detach() / 4).exp()) ** 2
        return torch.stack(distances, 1).unflatten(2, (height, width))


@torch.no_grad()
def colour_cues(frames: Tensor, foreground: Tensor) -> Tensor:
    """Compare each pixel with the mean colours of the foreground and the background around it.

    Patches are too coarse for outlines, and a few hundred masks do not teach this comparison.

    Args:
        frames: [M, 3, 4h, 4w].
        foreground: probabilities [M, 1, h, w].

    Returns:
        [M, 3, h, w]: the distances to both colours, and their contrast.
    """
    colours, distances = F.avg_pool2d(frames, MASK_STRIDE), []
    for weight in (foreground**2, (1 - foreground) ** 2):
        sums = F.avg_pool2d(torch.cat([colours * weight, weight], 1), STRIDE // MASK_STRIDE)
        sums = F.avg_pool2d(sums, 3, 1, 1)
        mean = resized(sums[:, :3] / (sums[:, 3:] + 1e-4), size_of(colours.shape[2:]))
        distances.append((colours - mean).abs().mean(1, keepdim=True))
    inner, outer = distances
    return torch.cat([inner, outer, 3 * (outer - inner) / (inner + outer + 0.1)], 1)


def redundancy(masks: Tensor) -> Tensor:
    """Return the largest share of each mask within a larger one: [M, N, h, w] in 0 to 1 -> [M, N].

    With fewer objects than queries, the later seeds give parts of the same objects.
    """
    shared = masks.flatten(2) @ masks.flatten(2).transpose(1, 2)
    own = shared.diagonal(dim1=1, dim2=2)[..., None]
    return (shared * (own.transpose(1, 2) > own) / (own + 1)).amax(2).clamp(max=1)


def link_frames(masks: Tensor) -> Tensor:
    """Reorder mask logits [B, K, N, h, w] so that a query follows one object through the K frames.

    Each frame's masks are assigned to the tracks that they overlap most.
    """
    if masks.shape[1] == 1:
        return masks
    orders = []
    for clip in F.normalize(masks.detach().float().sigmoid().flatten(3), dim=3).cpu().nan_to_num():
        tracks = clip[0]
        for frame in clip:
            order = linear_sum_assignment((tracks @ frame.T).float().numpy(), maximize=True)[1]
            tracks = (tracks + frame[order]) / 2
            orders.append(torch.as_tensor(order))
    index = torch.stack(orders).to(masks.device).view(*masks.shape[:3], 1, 1)
    return masks.take_along_dim(index, 2)
