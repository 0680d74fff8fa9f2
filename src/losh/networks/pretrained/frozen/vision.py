"""Run the frozen image encoders on frames; the cache and live prediction share this code."""

from functools import cached_property
from typing import Any

import numpy as np
import torch
import torch.nn.functional as F
from torch import Tensor

from losh.networks.constants import tensor_like
from losh.networks.losh.structures import IMAGENET, copy_to
from losh.networks.pretrained.frozen.recipe import ALIGNED_STRIDE, STRIDE, VisionRecipe

POOLING = 0.2
"""Standard deviation of the window that an aligned embedding describes, as a part of the frame's
short side (ours). A single patch tells appearance, but hardly the action."""
BATCH_PIXELS = 16 * 320 * 576
"""Of the frames that go through an encoder at once."""


def normalised(image: np.ndarray, device: torch.device) -> Tensor:
    """Turn uint8 [..., H, W, 3] RGB into the network's input, float [..., 3, H, W]."""
    pixels = copy_to(torch.tensor(image), device).movedim(-1, -3).float() / 255
    mean, std = _statistics(pixels)
    return (pixels - mean) / std


def _statistics(like: Tensor) -> Tensor:
    return tensor_like([IMAGENET.mean, IMAGENET.std], like).view(2, 3, 1, 1)


class FrameEncoders:
    """The networks of a recipe, loaded when the first frame needs them.

    Not a module, so that their weights are in no state dict and no optimiser.

    Args:
        dtype: what the networks compute in, whatever the caller's autocast is.
    """

    def __init__(self, recipe: VisionRecipe, dtype: torch.dtype = torch.float32) -> None:
        self.recipe, self.dtype = recipe, dtype

    @cached_property
    def towers(self) -> list[Any]:
        """The networks, in the order of the recipe's weights."""
        return [weights.load("vision") for weights in self.recipe.weights]

    @torch.no_grad()
    def encode(self, frame: Tensor, with_aligned: bool = True) -> list[Tensor]:
        """Encode normalised frames [..., 3, H, W], padded here to multiples of 32.

        Returns:
            float16: patch features [..., H/16, W/16, C], and where recipe and caller want them,
            unit vectors in the space of SigLIP's sentences [..., H/32, W/32, D].
        """
        *leading, channels, height, width = frame.shape
        # In float32 a CPU takes one frame at a time: a batch would decide a frame's last bits.
        alone = frame.is_cpu and self.dtype == torch.float32
        count = 1 if alone else max(1, BATCH_PIXELS // (height * width))
        batches = frame.reshape(-1, channels, height, width).split(count)
        with torch.autocast(frame.device.type, enabled=False):
            encoded = [self._encode_batch(frames, with_aligned) for frames in batches]
            parts = [torch.cat(part) for part in zip(*encoded, strict=True)]
        return [part.reshape(*leading, *part.shape[1:]) for part in parts]

    def _encode_batch(self, frames: Tensor, with_aligned: bool) -> list[Tensor]:
        height, width = frames.shape[2:]
        padding = 0, -width % ALIGNED_STRIDE, 0, -height % ALIGNED_STRIDE
        frames = F.pad(frames.float(), padding).contiguous()
        parts = [self._patches(0, frames, [side // STRIDE for side in frames.shape[2:]])]
        if with_aligned and len(self.towers) > 1:
            parts.append(self._aligned(frames))
        return [part.half() for part in parts]

    def _patches(self, index: int, frames: Tensor, grid: list[int]) -> Tensor:
        """Run a tower on N frames, resized to `grid` patches: float32 [N, rows, columns, C]."""
        tower, options = self.towers[index].to(frames.device), {}
        if self.recipe.weights[index].kind == "siglip":
            mean, std = _statistics(frames)
            frames, options = (frames * std + mean) * 2 - 1, {"interpolate_pos_encoding": True}
        size = [cells * tower.config.patch_size for cells in grid]
        pixels = F.interpolate(frames, size, mode="bilinear", antialias=True)
        mixed, layers = self.dtype != torch.float32, (index == 0 and self.recipe.layers) or []
        with torch.autocast(frames.device.type, self.dtype, enabled=mixed):
            out = tower(pixels, output_hidden_states=bool(layers), **options)
        states = [out.hidden_states[layer].float() for layer in layers]
        states = [F.layer_norm(state, state.shape[-1:]) for state in states]
        tokens = torch.cat(states, 2) if layers else out.last_hidden_state.float()
        return tokens[:, -grid[0] * grid[1] :].unflatten(1, grid)  # DINOv2's class token is first

    def _aligned(self, frames: Tensor) -> Tensor:
        """Run SigLIP's own attention pooling once per cell, biased towards the patches near it."""
        tower, sides = self.towers[1], frames.shape[2:]
        extent = [side / min(sides) for side in sides]
        patches = self.recipe.aligned_side / tower.config.patch_size
        grid = [round(patches * length) for length in extent]
        cells = [side // ALIGNED_STRIDE for side in sides]
        tokens = self._patches(1, frames, grid).flatten(1, 2)
        distances = torch.cdist(_centres(cells, extent), _centres(grid, extent))
        distances = copy_to(distances, frames.device)
        head = getattr(tower, "vision_model", tower).head
        probes = head.probe.expand(len(frames), len(distances), -1)
        x = head.attention(probes, tokens, tokens, attn_mask=-((distances / POOLING) ** 2) / 2)[0]
        return F.normalize(x + head.mlp(head.layernorm(x)), dim=2).unflatten(1, cells)


def _centres(grid: list[int], extent: list[float]) -> Tensor:
    """Return the centres of a grid's cells, [rows * columns, 2], in a frame of that extent."""
    axes = ((torch.arange(n) + 0.5) * length / n for n, length in zip(grid, extent, strict=True))
    return torch.cartesian_prod(*axes)
