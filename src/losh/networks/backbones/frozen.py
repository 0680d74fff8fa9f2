"""A frozen DINOv2 or SigLIP with a small trained adapter, as a backbone."""

from collections.abc import Sequence
from itertools import groupby

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from losh.core.params import BackboneParams
from losh.networks.backbones.backbone import Backbone
from losh.networks.losh.structures import stack_padded
from losh.networks.pretrained.frozen.recipe import STRIDE, VisionRecipe
from losh.networks.pretrained.frozen.vision import FrameEncoders


class FrozenBackbone(Backbone):
    """Only the adapter is trained and saved; the consistency loss acts on its output.

    One level has the encoder's stride of 16. More are a pyramid from stride 4 on, all made of that
    one map (ViTDet, arXiv 2203.16527).
    """

    def __init__(self, params: BackboneParams, levels: int) -> None:
        super().__init__()
        self.recipe = VisionRecipe(params)
        self.encoders = FrameEncoders(self.recipe)
        width, self.dropout = params.embed_dim, params.feature_dropout
        self.strides = [STRIDE] if levels == 1 else [4 * 2**i for i in range(levels)]
        self.channels = [width] * levels
        self.project = nn.Sequential(nn.Linear(self.recipe.widths[0], width), nn.LayerNorm(width))
        self.rescale = nn.ModuleList(_rescaling(width, stride) for stride in self.strides)

    def frozen_features(self, frames: Tensor, pad: Tensor) -> tuple[Tensor, ...]:
        """Run the encoders on frames [B, T, 3, H, W] without their padding [B, T, H, W].

        With `train.cache_features`, the stage compute_features calls `encoders.encode` instead.

        Returns:
            What a batch holds of the cache, see `Clips.features`.
        """
        inside = ~pad[:, 0]
        sizes = torch.stack([inside[:, :, 0].sum(1), inside[:, 0].sum(1)], 1).tolist()
        runs = [(size, len(list(clips))) for size, clips in groupby(sizes)]
        batches = frames.split([count for _, count in runs])
        # A CPU's autocast to bfloat16 refuses to stack float16.
        with torch.autocast(frames.device.type, enabled=False):
            encoded = [
                self.encoders.encode(batch[..., :height, :width])
                for batch, ((height, width), _) in zip(batches, runs, strict=True)
            ]
            parts = zip(*encoded, strict=True)
            return tuple(stack_padded([clip for run in part for clip in run]) for part in parts)

    def adapt(self, patches: Tensor, size: Sequence[int]) -> list[Tensor]:
        """Turn frozen features [B, T, h, w, C] of an input of `size` (H, W) into the levels."""
        # The same channels in a whole clip, whose frames the consistency loss compares.
        ones = torch.ones_like(patches[:, :1, :1, :1], dtype=torch.float32)
        kept = F.dropout(ones, self.dropout, self.training)
        x = self.project((patches * kept).flatten(0, 1)).permute(0, 3, 1, 2)
        levels = []
        for layer, stride in zip(self.rescale, self.strides, strict=True):
            level, (rows, columns) = layer(x), (-(-side // stride) for side in size)
            # Negative padding crops.
            level = F.pad(level, (0, columns - level.shape[3], 0, rows - level.shape[2]))
            levels.append(level.unflatten(0, patches.shape[:2]))
        return levels

    def forward(self, frames: Tensor, features: tuple[Tensor, ...] = ()) -> list[Tensor]:
        """See Backbone; `features` are the frames' `frozen_features`, if they are at hand."""
        if not features:
            pad = torch.zeros_like(frames[:, :, 0], dtype=torch.bool)
            features = self.frozen_features(frames, pad)
        return self.adapt(features[0], frames.shape[-2:])

    def stage_modules(self) -> list[list[nn.Module]]:
        first, *others = self.rescale
        return [[self.project, first], *([layer] for layer in others)]


def _rescaling(width: int, stride: int) -> nn.Module:
    if stride < STRIDE:
        return nn.ConvTranspose2d(width, width, STRIDE // stride, STRIDE // stride)
    return nn.Identity() if stride == STRIDE else nn.MaxPool2d(stride // STRIDE, ceil_mode=True)
