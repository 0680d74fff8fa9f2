"""Video-Swin (Liu et al., CVPR 2022, arXiv 2106.13230): a feature map of every frame.

MTTR uses three of its four stages, ReferFormer and SgMg all four. The motion branch is ours.

The published code pads the feature map with zeros to whole windows: 1.8 to 2.6 times the tokens
that exist (10 frames become 16). We compute no padding. Outputs at padded queries are discarded,
and all padded keys of a window are identical, so one padded key replaces them. Its bias is the log
of their summed exponentials, which gives the same softmax.

Shapes: B clips, T frames, H W feature cells, C channels; M windows, N cells of a full window, n of
them real, h attention heads, R displacements within a window (rows of the bias table). Features are
channels-last, [B, T, H, W, C].
"""

import functools
import itertools
import math
from collections import OrderedDict
from typing import Any, cast

import numpy as np
import torch
import torch.nn.functional as F
from torch import Tensor, nn
from torchvision.models.swin_transformer import PatchMerging
from torchvision.models.video.swin_transformer import PatchEmbed3d
from torchvision.ops import stochastic_depth

from losh.core.params import BackboneParams
from losh.networks.backbones.backbone import Backbone, MotionBranch
from losh.networks.losh.layers import recompute
from losh.networks.losh.structures import copy_to

MASKED = -1000.0
"""Logit of two tokens of different regions. The published -100 gives denormals, slow on a CPU."""

Size3 = tuple[int, int, int]
AxisCells = tuple[tuple[bool, bool], ...]
"""The places of a window along one axis: (is a real cell, was rolled from the front to the end)."""


def axis_windows(length: int, reach: int, shift: int) -> list[tuple[AxisCells, int]]:
    """Cut an axis that is padded to whole windows, then rolled by `-shift`.

    An axis of one window is neither padded nor rolled.

    Returns:
        Kinds of windows in their order along the axis, each with its number of windows.
    """
    if length <= reach:
        reach, shift = length, 0
    whole = length + -length % reach
    counts: dict[AxisCells, int] = {}
    for first in range(shift, whole + shift, reach):
        cells = [cell % whole for cell in range(first, first + reach)]
        places = tuple((cell < length, cell < shift) for cell in cells)
        counts[places] = counts.get(places, 0) + 1
    return list(counts.items())


def displacements(window: Size3) -> int:
    """Count the displacements of two tokens of a window: R."""
    return math.prod(2 * length - 1 for length in window)


def relative_position_index(window: Size3) -> Tensor:
    """Return the row of the bias table for each pair of cells of a full window: int64 [N, N]."""
    return torch.from_numpy(_relative_positions(window))


def _relative_positions(window: Size3) -> np.ndarray:
    cells = np.array(list(itertools.product(*map(range, window))), np.int64)
    # [N, N, 3], each from 0 to 2 * length - 2.
    offsets = cells[:, None] - cells[None, :] + np.array(window) - 1
    _, rows, columns = (2 * length - 1 for length in window)
    return (offsets[..., 0] * rows + offsets[..., 1]) * columns + offsets[..., 2]


@functools.lru_cache(maxsize=512)  # random input sizes give hundreds of kinds of windows
@torch.inference_mode(False)  # training cannot use a tensor made in inference mode
def bias_index(
    kind: tuple[AxisCells, ...], window: Size3, device: torch.device
) -> tuple[Tensor, Tensor]:
    """Return the rows of the bias table for windows of one kind; R for tokens of two regions.

    int64 [n, n] for the real keys and [n, N - n] for the padded ones. `kind` has the places along
    T, H and W, `window` is that of the table.
    """
    # In NumPy, so that an export gets constants, and no shapes that depend on a tensor's values.
    places = np.array(list(itertools.product(*kind)), bool)  # [N, 3, 2]
    real, wrapped = places[..., 0].all(1), places[..., 1]
    apart = (wrapped[:, None] != wrapped).any(-1)
    # The corner of the full window's index: where height or width is clamped, cells get the
    # coordinates of other cells. The published weights were trained so.
    index = _relative_positions(window)[: len(places), : len(places)]
    index = np.where(apart, displacements(window), index)[real]
    of_real, of_padded = (torch.from_numpy(index[:, keys].copy()) for keys in (real, ~real))
    return copy_to(of_real, device), copy_to(of_padded, device)


def _is_traced(x: Tensor) -> bool:
    """Whether a tensor made beside `x` may be a tracer's stand-in, which no cache must keep."""
    return torch.compiler.is_compiling() or torch.jit.is_tracing() or type(x) is not Tensor


class WindowAttention(nn.Module):
    """Self-attention inside shifted windows, with a learned bias for each relative position."""

    def __init__(self, channels: int, num_heads: int, window: Size3, shift: Size3) -> None:
        super().__init__()
        self.num_heads = num_heads
        self.window = window
        self.shift = shift
        table = torch.empty(displacements(window), num_heads)
        self.relative_position_bias_table = nn.Parameter(nn.init.trunc_normal_(table, std=0.02))
        self.qkv = nn.Linear(channels, 3 * channels)
        self.proj = nn.Linear(channels, channels)

    def forward(self, x: Tensor) -> Tensor:
        """[B, T, H, W, C] -> the same shape."""
        sizes = list(zip(x.shape[1:4], self.window, self.shift, strict=True))
        # An axis of one window is not shifted.
        shift = [step if cells > reach else 0 for cells, reach, step in sizes]
        axes = [axis_windows(*axis) for axis in sizes]
        rolled = x.roll([-step for step in shift], (1, 2, 3)) if any(shift) else x
        # Padding follows the norm: a padded token is zeros, so its key and value are the biases.
        padded = self.qkv(x.new_zeros(x.shape[-1])).unflatten(0, (3, self.num_heads, 1, -1))
        x = self._by_kind(self.qkv(rolled), padded, axes, ())
        return self.proj(x.roll(shift, (1, 2, 3)) if any(shift) else x)

    def _by_kind(
        self,
        qkv: Tensor,
        padded: Tensor,
        axes: list[list[tuple[AxisCells, int]]],
        kind: tuple[tuple[AxisCells, int], ...],
    ) -> Tensor:
        """Split the axes after those of `kind` into runs of equal windows, attend, join again.

        Without its padding the rolled map is such runs, one after another.
        """
        if len(kind) == len(axes):
            return self._attend(qkv, padded, kind)
        parts, axis = axes[len(kind)], len(kind) + 1
        cells = [windows * sum(real for real, _ in places) for places, windows in parts]
        pieces = [
            self._by_kind(piece, padded, axes, (*kind, part))
            for piece, part in zip(qkv.split(cells, axis), parts, strict=True)
        ]
        return pieces[0] if len(pieces) == 1 else torch.cat(pieces, axis)

    def _attend(
        self, qkv: Tensor, padded: Tensor, kind: tuple[tuple[AxisCells, int], ...]
    ) -> Tensor:
        """Attend in windows of one kind: [B, T, H, W, 3 C] -> [B, T, H, W, C].

        `padded` [3, h, 1, C / h]: query, key and value of a padded token.
        """
        B, T, H, W, _ = qkv.shape
        t, h, w = (windows for _, windows in kind)
        split = (B, t, T // t, h, H // h, w, W // w)
        x = qkv.reshape(*split, 3, self.num_heads, -1).permute(7, 0, 1, 3, 5, 8, 2, 4, 6, 9)
        grid = x.shape[1:]  # [B, t, h, w, heads, T / t, H / h, W / w, C / heads]
        q, k, v = x.reshape(3, B * t * h * w, self.num_heads, -1, grid[-1])  # [M, h, n, C / h]
        find_index = bias_index.__wrapped__ if _is_traced(qkv) else bias_index
        index, padding = find_index(tuple(p for p, _ in kind), self.window, qkv.device)
        bias = self._bias(index, padding)
        if padding.numel():
            k, v = (
                torch.cat([x, extra.expand(len(x), -1, -1, -1)], 2)
                for x, extra in ((k, padded[1]), (v, padded[2]))
            )
        x = _biased_attention(q, k, v, bias[None].to(q.dtype))
        return x.view(grid).permute(0, 1, 5, 2, 6, 3, 7, 4, 8).reshape(B, T, H, W, -1)

    def _bias(self, index: Tensor, padding: Tensor) -> Tensor:
        """Return the bias of the n real keys and of the padded one (if any): [h, n, S]."""
        table = self.relative_position_bias_table.t()
        bias = _lookup(F.pad(table, (0, 1), value=MASKED), index)
        if not padding.numel():
            return bias
        # logsumexp over the padded keys, with one exponential for each entry of the table.
        largest = table.detach().amax(1, keepdim=True)
        total = _lookup(F.pad((table - largest).exp(), (0, 1)), padding).sum(-1)  # [h, n]
        unseen = total == 0
        padded = (total.masked_fill(unseen, 1).log() + largest).masked_fill(unseen, MASKED)
        return torch.cat([bias, padded[..., None]], -1)


def _biased_attention(q: Tensor, k: Tensor, v: Tensor, bias: Tensor) -> Tensor:
    """`scaled_dot_product_attention` with a finite bias."""
    if not (bias.requires_grad and q.is_cpu and q.dtype == torch.float32):
        return F.scaled_dot_product_attention(q, k, v, attn_mask=bias)
    # PyTorch's own steps for a trained bias on a CPU, without its search for rows of only -inf.
    root = q.shape[-1] ** -0.25
    return ((q * root) @ (k.mT * root)).add_(bias).softmax(-1) @ v


def _lookup(table: Tensor, index: Tensor) -> Tensor:
    """table [h, R + 1] and index [n, S] -> [h, n, S].

    `gather` with one index for all heads is several times faster than indexing, backward as well.
    """
    return table.gather(1, index.flatten().expand(len(table), -1)).unflatten(1, index.shape)


PATCH = 4
"""Rows and columns of pixels that make one token."""


class SwinBlock(nn.Module):
    """Pre-norm window attention and MLP, each with a residual and stochastic depth (by clip)."""

    def __init__(
        self, channels: int, num_heads: int, window: Size3, shift: Size3, drop_path: float
    ) -> None:
        super().__init__()
        self.drop_path = drop_path
        self.norm1 = nn.LayerNorm(channels)
        self.attn = WindowAttention(channels, num_heads, window, shift)
        self.norm2 = nn.LayerNorm(channels)
        first, second = nn.Linear(channels, 4 * channels), nn.Linear(4 * channels, channels)
        self.mlp = nn.Sequential(OrderedDict(fc1=first, gelu=nn.GELU(), fc2=second))

    def forward(self, x: Tensor) -> Tensor:
        """[B, T, H, W, C] -> the same shape."""
        for norm, branch in ((self.norm1, self.attn), (self.norm2, self.mlp)):
            x = x + stochastic_depth(branch(norm(x)), self.drop_path, "row", self.training)
        return x


PRESETS = {
    name: BackboneParams(name=name, checkpoint=None, embed_dim=dim, depths=depths, num_heads=heads)
    for name, dim, depths, heads in (
        ("video_swin_t", 96, [2, 2, 6, 2], [3, 6, 12, 24]),
        ("video_swin_s", 96, [2, 2, 18, 2], [3, 6, 12, 24]),
        ("video_swin_b", 128, [2, 2, 18, 2], [4, 8, 16, 32]),
    )
}
"""The published sizes, all four stages."""


class VideoSwin(Backbone):
    """The video backbone; parameters are named as in the released checkpoints."""

    def __init__(self, params: BackboneParams, stages: int = 3) -> None:
        """Draw random weights: truncated normal of 0.02, as published.

        Args:
            stages: how many to keep of a published backbone.
        """
        super().__init__()
        sizes = PRESETS.get(params.name, params)
        depths = sizes.depths[: stages if params.name in PRESETS else None]
        window, width = cast(Size3, tuple(sizes.window_size)), sizes.embed_dim
        self.channels = [width * 2**stage for stage in range(len(depths))]
        self.strides = [PATCH * 2**stage for stage in range(len(depths))]
        # One token for each 4 x 4 patch of each frame (temporal patch 1: MTTR).
        self.patch_embed = PatchEmbed3d([1, PATCH, PATCH], 3, width, nn.LayerNorm)
        shifts = (0, 0, 0), cast(Size3, tuple(length // 2 for length in window))
        # Stochastic depth is linear from 0 at the first block; stages that are left out count too.
        rate = params.drop_path / max(1, sum(sizes.depths) - 1)
        self.layers, number = nn.ModuleList(), 0
        for channels, heads, depth in zip(self.channels, sizes.num_heads, depths, strict=False):
            blocks = nn.ModuleList()
            for i in range(depth):
                blocks.append(SwinBlock(channels, heads, window, shifts[i % 2], rate * number))
                number += 1
            self.layers.append(nn.ModuleDict({"blocks": blocks}))
        self.downsamples = nn.ModuleList(PatchMerging(channels) for channels in self.channels[:-1])
        self.apply(_initialise)
        motion = params.motion_channels
        self.motion = MotionBranch(width, motion) if motion else None

    def forward(self, frames: Tensor) -> list[Tensor]:
        """See Backbone. The levels are un-normed, taken before the patch merging."""
        x = self.patch_embed(frames.transpose(1, 2))  # [B, T, 3, H, W] -> [B, T, h, w, C]
        if self.motion is not None:
            x = self.motion(x)
        levels = []
        for stage, layer in enumerate(self.layers):
            if stage:
                x = self.downsamples[stage - 1](x)
            for block in cast(nn.ModuleDict, layer)["blocks"].children():
                x = block(x)
            levels.append(x.permute(0, 1, 4, 2, 3))  # [B, T, h, w, C] -> [B, T, C, h, w]
        return levels

    def checkpoint_blocks(self) -> None:
        recompute(module for module in self.modules() if isinstance(module, SwinBlock))

    def stage_modules(self) -> list[list[nn.Module]]:
        """See Backbone: the embedding belongs to the first stage, and a trained motion branch."""
        # A fresh one adds nothing until it is trained.
        has_motion = self.motion is not None and bool(self.motion.out.weight.any())
        first = [self.patch_embed, *([self.motion] if has_motion else [])]
        entrances: list[Any] = [first, *([merging] for merging in self.downsamples)]
        return [[*entrance, layer] for entrance, layer in zip(entrances, self.layers, strict=True)]


def _initialise(module: nn.Module) -> None:
    if isinstance(module, nn.Linear):
        nn.init.trunc_normal_(module.weight, std=0.02)
        if module.bias is not None:
            nn.init.zeros_(module.bias)
