"""Run the frozen image encoders on one frame; the cache and live prediction share this code."""

from functools import cached_property
from typing import Any

import numpy as np
import torch
import torch.nn.functional as F
from torch import Tensor

from losh.frozen.recipe import ALIGNED_STRIDE, STRIDE, VisionRecipe
from losh.model.structures import IMAGENET, tensor_like

POOLING = 0.2
"""Standard deviation of the window that an aligned embedding describes, as a part of the frame's
short side (ours). A single patch tells appearance, but hardly the action."""


def normalised(image: np.ndarray, device: torch.device) -> Tensor:
    """Turn uint8 [H, W, 3] RGB into the network's input, float [3, H, W]."""
    pixels = torch.tensor(image, device=device).permute(2, 0, 1).float() / 255
    mean, std = _statistics(pixels)
    return (pixels - mean) / std


def _statistics(like: Tensor) -> Tensor:
    return tensor_like([IMAGENET.mean, IMAGENET.std], like).view(2, 3, 1, 1)


class FrameEncoders:
    """The networks of a recipe, loaded when the first frame needs them.

    Not a module, so that their weights are in no state dict and no optimiser.
    """

    def __init__(self, recipe: VisionRecipe) -> None:
        self.recipe = recipe

    @cached_property
    def towers(self) -> list[Any]:
        """The networks, in the order of the recipe's weights."""
        return [weights.load("vision") for weights in self.recipe.weights]

    @torch.no_grad()
    def encode(self, frame: Tensor, with_aligned: bool = True) -> list[Tensor]:
        """Encode a normalised frame [3, H, W], padded here to multiples of 32, in full precision.

        Returns:
            float16: patch features [H/16, W/16, C], and where recipe and caller want them, unit
            vectors in the space of SigLIP's sentences [H/32, W/32, D].
        """
        height, width = frame.shape[1:]
        padding = 0, -width % ALIGNED_STRIDE, 0, -height % ALIGNED_STRIDE
        frame = F.pad(frame.float(), padding).contiguous()
        with torch.autocast(frame.device.type, enabled=False):
            parts = [self._patches(0, frame, [side // STRIDE for side in frame.shape[1:]])]
            if with_aligned and len(self.towers) > 1:
                parts.append(self._aligned(frame))
        return [part.half() for part in parts]

    def _patches(self, index: int, frame: Tensor, grid: list[int]) -> Tensor:
        """Run a tower on the frame, resized to `grid` patches: [rows, columns, C]."""
        tower, options = self.towers[index].to(frame.device), {}
        if self.recipe.weights[index].kind == "siglip":
            mean, std = _statistics(frame)
            frame, options = (frame * std + mean) * 2 - 1, {"interpolate_pos_encoding": True}
        size = [cells * tower.config.patch_size for cells in grid]
        pixels = F.interpolate(frame[None], size, mode="bilinear", antialias=True)
        tokens = tower(pixels, **options).last_hidden_state[0]
        return tokens[-grid[0] * grid[1] :].unflatten(0, grid)  # DINOv2's class token comes first

    def _aligned(self, frame: Tensor) -> Tensor:
        """Run SigLIP's own attention pooling once per cell, biased towards the patches near it."""
        tower, sides = self.towers[1], frame.shape[1:]
        extent = [side / min(sides) for side in sides]
        patches = self.recipe.aligned_side / tower.config.patch_size
        grid = [round(patches * length) for length in extent]
        cells = [side // ALIGNED_STRIDE for side in sides]
        tokens = self._patches(1, frame, grid).flatten(0, 1)[None]
        distances = torch.cdist(_centres(cells, extent), _centres(grid, extent)).to(frame.device)
        head = getattr(tower, "vision_model", tower).head
        probes = head.probe.expand(1, len(distances), -1)
        x = head.attention(probes, tokens, tokens, attn_mask=-((distances / POOLING) ** 2) / 2)[0]
        return F.normalize((x + head.mlp(head.layernorm(x)))[0]).unflatten(0, cells)


def _centres(grid: list[int], extent: list[float]) -> Tensor:
    """Return the centres of a grid's cells, [rows * columns, 2], in a frame of that extent."""
    axes = ((torch.arange(n) + 0.5) * length / n for n, length in zip(grid, extent, strict=True))
    return torch.cartesian_prod(*axes)
