"""The ReferFormer base pipeline (arXiv 2201.00487).

Early text fusion, a deformable transformer, queries made of the sentence, a mask network for each
query.
"""

from collections.abc import Sequence
from typing import cast

import torch.nn.functional as F
from torch import Tensor, nn

from losh.bases.deformable.objective import Grid, OneObject
from losh.bases.deformable.pipeline import CENTRE, DeformablePipeline, words_with_position
from losh.bases.referformer.parameters import Parameters
from losh.core.params import ModelParams, PipelineParams
from losh.networks.losh.contract import EnlargeAndCut, MaskRule, StraightToOriginal
from losh.networks.losh.layers import (
    DecoderLayer,
    TextProjection,
    feed_forward,
    group_norm,
    recompute,
    sine_position,
    xavier_matrices,
)
from losh.networks.losh.structures import InputFormat, TextFeats, VideoFeats
from losh.networks.losh.text_encoder import TextEncoder

MASK_STRIDE = 4


class ReferFormer(DeformablePipeline):
    """ReferFormer; see RVOSPipeline for the arguments."""

    params: Parameters
    mask_stride = MASK_STRIDE
    min_side = 32  # a smaller input would leave a level without a cell for the frames' attention

    def __init__(
        self, params: Parameters, model: ModelParams, text_encoder: TextEncoder | None = None
    ) -> None:
        mask_layers = (*(params.mask_channels,) * (params.mask_layers - 1), 1)
        super().__init__(params, model, text_encoder, mask_layers)
        width, given = params.d_model, self.input_projections.num_backbone_levels
        self.text_projection = TextProjection(self.text_encoder.width, width, params.dropout)
        channels = [self.backbone.channels[0]] + [width] * given
        self.pixel_decoder = PixelDecoder(channels, self.backbone.strides[: 1 + given], params)

    def checkpoint_blocks(self) -> None:
        super().checkpoint_blocks()
        recompute(self.pixel_decoder.levels)

    @staticmethod
    def input_format(training: bool) -> InputFormat:
        """See RVOSPipeline: released inference does not pad whole videos."""
        return InputFormat(multiple=32 if training else 1)

    def encode_text(self, text: TextFeats) -> TextFeats:
        """See RVOSPipeline: words and sentence share one projection."""
        words, sentence = self.text_projection(text.words), self.text_projection(text.sentence)
        return TextFeats(words, text.pad, sentence)

    def fused(self, maps: list[Tensor], text: TextFeats) -> list[Tensor]:
        return [self.fusion(x, text) for x in maps]

    def mask_features(self, memory: list[Tensor], video: VideoFeats, text: TextFeats) -> Tensor:
        """See DeformablePipeline: a pyramid of the memory and the backbone's finest level."""
        clips = video.pad.shape[:2]
        maps = [video.levels[0], *(x.unflatten(0, clips) for x in memory)]
        return self.pixel_decoder(maps, video.pads[: len(maps)], text)

    def objective(self) -> OneObject:
        """See RVOSPipeline: masks are compared at the predictions' size."""
        cells = Grid(first=MASK_STRIDE // 2, stride=MASK_STRIDE)
        return OneObject(self.params.losses, matched=cells, final=cells)

    def mask_rule(self, protocol: str) -> MaskRule:
        if protocol in ("a2d", "refcoco"):
            return EnlargeAndCut(MASK_STRIDE)
        return StraightToOriginal(MASK_STRIDE)


GROUPS = 8
ATTENTION_STRIDE = 32
"""Pixels: the frames' self-attention subsamples finer levels to this stride."""


class VisionLanguageBlock(DecoderLayer):
    """Self-attention over all frames of a clip, attention to its words, feed-forward; post-norm.

    Args:
        reduction: cells of a side that share one token of the self-attention.
    """

    def __init__(self, params: PipelineParams, reduction: int) -> None:
        super().__init__(params)
        self.reduction = reduction
        xavier_matrices(self)

    def forward(self, x: Tensor, pad: Tensor, text: TextFeats) -> Tensor:  # type: ignore[override]
        """Run the block on x [B, K, C, h, w] with pad [B, K, h, w] -> [B, K, C, h, w]."""
        clips, size = x.shape[:2], x.shape[-2:]
        position = sine_position(pad.flatten(0, 1), x.shape[2], CENTRE).unflatten(0, clips)
        attended = self._attend_frames(x, position, pad)
        x, pos = tokens_of(x), tokens_of(position)
        x = self.norm1(x + self.dropout(attended))
        attended = self.cross_attn(x + pos, words_with_position(text), text.words, text.pad)
        x = self.norm2(x + self.dropout(attended))
        x = self.norm3(x + feed_forward(x, self.linear1, self.linear2, self.dropout))
        return x.unflatten(1, (clips[1], *size)).permute(0, 1, 4, 2, 3)

    def _attend_frames(self, x: Tensor, position: Tensor, pad: Tensor) -> Tensor:
        """Return the self-attention's output, [B, K * h * w, C]."""
        frames, size = x.shape[1], x.shape[-2:]
        small = tuple(max(1, side // self.reduction) for side in size)
        x, pos = (tokens_of(resized_maps(y, small, "nearest")) for y in (x, position))
        pad = resized_maps(pad[:, :, None].float(), small, "nearest").flatten(1) > 0.5
        attended = self.self_attn(x + pos, x + pos, x, pad)
        maps = attended.unflatten(1, (frames, *small)).permute(0, 1, 4, 2, 3)
        return tokens_of(resized_maps(maps, size, "bilinear"))


def tokens_of(maps: Tensor) -> Tensor:
    """[B, K, C, h, w] -> [B, K * h * w, C]."""
    return maps.permute(0, 1, 3, 4, 2).flatten(1, 3)


def resized_maps(maps: Tensor, size: tuple[int, ...], mode: str) -> Tensor:
    """[B, K, C, h, w] -> [B, K, C, *size]."""
    if tuple(maps.shape[-2:]) == tuple(size):
        return maps
    return F.interpolate(maps.flatten(0, 1), size=size, mode=mode).unflatten(0, maps.shape[:2])


class PyramidLevel(nn.Module):
    """One step of the pyramid: lateral convolution, words, the coarser step, convolution."""

    def __init__(self, channels: int, params: PipelineParams, reduction: int) -> None:
        super().__init__()
        width = params.d_model
        self.lateral = nn.Conv2d(channels, width, 1, bias=False)
        self.lateral_norm = group_norm(GROUPS, width)
        self.block = VisionLanguageBlock(params, reduction)
        self.merge = nn.Conv2d(width, width, 3, padding=1, bias=False)
        self.merge_norm = group_norm(GROUPS, width)
        for conv in (self.lateral, self.merge):
            nn.init.kaiming_uniform_(conv.weight, a=1)

    def forward(self, x: Tensor, pad: Tensor, text: TextFeats, above: Tensor | None) -> Tensor:
        """Run x [B, K, Ci, h, w] -> [M, C, h, w]; `above`: the coarser step's [M, C, h', w']."""
        lateral = self.lateral_norm(self.lateral(x.flatten(0, 1))).unflatten(0, x.shape[:2])
        y = self.block(lateral, pad, text).flatten(0, 1)
        if above is not None:
            y = y + F.interpolate(above, size=y.shape[-2:], mode="nearest")
        return F.relu(self.merge_norm(self.merge(y)))


class PixelDecoder(nn.Module):
    """The feature pyramid with words, from the coarsest level to the finest.

    Args:
        channels: of each level, finest first.
        strides: pixels of a cell of each level.
    """

    def __init__(
        self, channels: Sequence[int], strides: Sequence[int], params: PipelineParams
    ) -> None:
        super().__init__()
        width = params.d_model
        self.levels = nn.ModuleList(
            PyramidLevel(c, params, max(1, ATTENTION_STRIDE // stride))
            for c, stride in zip(channels, strides, strict=True)
        )
        self.out = nn.Conv2d(width, width, 3, padding=1)
        nn.init.kaiming_uniform_(self.out.weight, a=1)
        nn.init.zeros_(cast(Tensor, self.out.bias))

    def forward(self, maps: list[Tensor], pads: list[Tensor], text: TextFeats) -> Tensor:
        """Return mask features [M, C, h, w] of the finest level's size; `maps` begin with it."""
        x = None
        for level, step in reversed(list(enumerate(self.levels))):
            x = step(maps[level], pads[level], text, x)
        return self.out(x)


Pipeline = ReferFormer
