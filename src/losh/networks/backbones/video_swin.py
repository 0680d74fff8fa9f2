"""Video-Swin (Liu et al., CVPR 2022, arXiv 2106.13230): a feature map of every frame.

MTTR uses three of its four stages, ReferFormer and SgMg all four. The motion branch is ours.

The published code pads the feature map with zeros to whole windows: 1.8 to 2.6 times the tokens
that exist (10 frames become 16). We compute no padding. Outputs at padded queries are discarded,
and all padded keys of a window are identical, so one padded key replaces them. Its bias is the log
of their summed exponentials, which gives the same softmax.

Shapes: B clips, T frames, H W feature cells, C channels; M windows of n cells, h attention heads,
R displacements within a window (rows of the bias table). Features are channels-last.
"""

from collections import OrderedDict
from typing import Any, cast

import torch
import torch.nn.functional as F
from torch import Tensor, nn
from torchvision.models.swin_transformer import PatchMerging
from torchvision.models.video.swin_transformer import PatchEmbed3d

from losh.core.params import BackboneParams
from losh.networks.backbones.backbone import Backbone, MotionBranch
from losh.networks.backbones.windows import Size3, bias_columns, displacements, window_tokens
from losh.networks.kernels import can_fuse

MASKED = -1000.0
"""Logit of two tokens of different regions. The published -100 gives denormals, slow on a CPU."""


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
        shape = *x.shape[1:4], *self.window, *self.shift
        # Padding follows the norm: a padded token is zeros, so its key and value are the biases.
        tokens = F.pad(x.flatten(1, 3), (0, 0, 0, 1))
        if can_fuse(x, x.shape[4] // self.num_heads):
            from losh.networks.kernels.windows import window_attention

            table = self.relative_position_bias_table.float()
            attended = window_attention(self.qkv(tokens), table, [*shape])[0]
        else:
            attended = self._by_kind(tokens, shape)
        return self.proj(attended).view(x.shape)

    def _by_kind(self, tokens: Tensor, shape: tuple[int, ...]) -> Tensor:
        """Attend in each kind of windows: [B, L + 1, C] -> [B, L, C]; see `window_tokens`."""
        order, places, kinds = window_tokens(tokens, shape)
        qkv = self.qkv(tokens.index_select(1, order)).split([m * n for m, n in kinds], 1)
        bias = self._bias(tokens, shape, sum(n for _, n in kinds)).to(qkv[0].dtype)
        biases, parts = bias.split([n * n for _, n in kinds], 1), []
        for part, bias, (m, n) in zip(qkv, biases, kinds, strict=True):
            heads = part.unflatten(1, (m, n)).unflatten(3, (3, self.num_heads, -1))
            q, k, v = heads.permute(3, 0, 1, 4, 2, 5).flatten(1, 2).contiguous()  # [B M, h, n, .]
            attended = _biased_attention(q, k, v, bias.view(1, -1, n, n))
            parts.append(attended.transpose(1, 2).reshape(len(tokens), m * n, -1))
        return torch.cat(parts, 1).index_select(1, places)

    def _bias(self, like: Tensor, shape: tuple[int, ...], queries: int) -> Tensor:
        """Return the bias of all kinds' pairs of cells, [h, .]; see `bias_columns`."""
        table = self.relative_position_bias_table.t()
        columns, of_padded, asking = bias_columns(like, shape)
        # logsumexp over the padded keys, with one exponential for each entry of the table.
        largest = table.detach().amax(1, keepdim=True)
        # With one index for all heads, `gather` is several times faster than indexing.
        terms = (table - largest).exp().gather(1, of_padded.expand(len(table), -1))
        total = table.new_zeros(len(table), queries).scatter_add(1, asking.expand_as(terms), terms)
        unseen = total == 0
        padded = (total.masked_fill(unseen, 1).log() + largest).masked_fill(unseen, MASKED)
        whole = torch.cat([F.pad(table, (0, 1), value=MASKED), padded], 1)
        return whole.gather(1, columns.expand(len(table), -1))


def _biased_attention(q: Tensor, k: Tensor, v: Tensor, bias: Tensor) -> Tensor:
    """`scaled_dot_product_attention` with a finite bias."""
    if not (bias.requires_grad and q.is_cpu and q.dtype == torch.float32):
        # A copy: CUDA's kernel needs an aligned address, which a part of a tensor may lack.
        return F.scaled_dot_product_attention(q, k, v, attn_mask=bias.clone())
    # PyTorch's own steps for a trained bias on a CPU, without its search for rows of only -inf.
    return ((q * q.shape[-1] ** -0.5) @ k.mT).add_(bias).softmax(-1) @ v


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
        kept, rate = [], self.drop_path * self.training
        if rate:
            draws = (x.new_empty(len(x), 1, 1, 1, 1).bernoulli_(1 - rate) for _ in range(2))
            kept = [draw.div_(1 - rate or 1) for draw in draws]
        return self._residuals(x, self.attn(self.norm1(x)), *kept)

    def _residuals(self, x: Tensor, attended: Tensor, *kept: Tensor) -> Tensor:
        """Add both branches, each times its factor of stochastic depth, if there are any."""
        x = x.addcmul(attended, kept[0]) if kept else x + attended
        branch = self.mlp(self.norm2(x))
        return x.addcmul(branch, kept[1]) if kept else x + branch

    def compile(self, *options: Any, **named: Any) -> None:
        """Compile all but the attention, whose windows differ with each size."""
        vars(self)["_residuals"] = torch.compile(self._residuals, *options, **named)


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
        # Only a stage's second block is shifted, and only along an axis of several windows.
        stride = next((s for s, n in zip(self.strides, depths, strict=True) if n > 1), PATCH)
        self.least_shifted = window[0] + 1, *(stride * (n + 1) for n in window[1:])
        """Frames, rows and columns of an input whose windows are shifted along each axis."""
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

    def repeated_blocks(self) -> list[nn.Module]:
        return [module for module in self.modules() if isinstance(module, SwinBlock)]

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
