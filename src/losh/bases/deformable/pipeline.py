"""The common pipeline of ReferFormer and SgMg.

Deformable encoder and decoder, queries made of the sentence, masks by dynamic convolutions. Shape
letters as in losh.networks.losh.structures; S is the number of cells of all levels.
"""

from abc import abstractmethod
from collections.abc import Sequence
from dataclasses import replace
from typing import ClassVar, cast

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from losh.bases.deformable.heads import (
    box_heads,
    cell_offsets,
    class_heads,
    controller,
    dynamic_masks,
    parameter_count,
)
from losh.bases.deformable.transformer import (
    Decoded,
    DeformableDecoder,
    DeformableEncoderLayer,
    cell_centres,
    valid_parts,
)
from losh.core.params import DeformableParams, ModelParams
from losh.errors import UserError
from losh.networks.losh.contract import RVOSPipeline
from losh.networks.losh.layers import Attention, group_norm, sine_position, text_position
from losh.networks.losh.structures import (
    InputFormat,
    LayerPred,
    TextFeats,
    Tokens,
    VideoFeats,
    resize_pad,
    size_of,
)
from losh.networks.losh.text_encoder import TextEncoder

CENTRE = -0.5
"""Offset of a cell's centre from its far edge: position codes are of the centres."""


class DeformablePipeline(RVOSPipeline):
    """The common part of ReferFormer and SgMg; see RVOSPipeline for the other arguments.

    A subclass defines how words are fused with the maps (`fused`), the input of the masks'
    convolutions (`mask_features`), and how text features are projected (`encode_text`).

    Args:
        mask_layers: output channels of each of a query's convolutions; the last hold a square of
            mask logits per cell.
    """

    params: DeformableParams
    uses_sentence = batches_sentences = True
    mask_stride: ClassVar[int]
    """Pixels that a cell of `mask_features` spans."""

    def __init__(
        self,
        params: DeformableParams,
        model: ModelParams,
        text_encoder: TextEncoder | None,
        mask_layers: tuple[int, ...],
    ) -> None:
        super().__init__(params, model, text_encoder)
        if self.backbone.strides != [4 * 2**i for i in range(max(2, len(self.backbone.strides)))]:
            raise UserError(
                f"{model.backbone.name} has the strides {self.backbone.strides}, but {model.base} "
                "needs 4, 8, 16, ...",
                "Take another model.backbone.name, or model.base: mttr",
                {"model.base": "mttr"},
            )
        width, levels, layers = params.d_model, params.feature_levels, params.decoder_layers
        self.input_projections = InputProjections(self.backbone.channels, levels, width)
        self.fusion = TextFusion(width, params.num_heads)
        self.level_embed = nn.Parameter(torch.randn(levels, width))
        encoder = nn.ModuleList(
            DeformableEncoderLayer(params) for _ in range(params.encoder_layers)
        )
        self.encoder = nn.ModuleDict({"layers": encoder})  # named as in Deformable DETR
        self.decoder = DeformableDecoder(params)
        self.queries = nn.Embedding(params.num_queries, width)
        self.reference_points = nn.Linear(width, 2)
        nn.init.xavier_uniform_(self.reference_points.weight)
        nn.init.zeros_(self.reference_points.bias)
        self.class_heads = class_heads(width, layers)
        self.box_heads = box_heads(width, layers)
        self.mask_layers = mask_layers
        self.controller = controller(width, parameter_count(width, mask_layers))

    def window_format(self) -> InputFormat:
        """See RVOSPipeline: the released codes batch these windows as those of training."""
        return self.input_format(training=True)

    @staticmethod
    def folds_text(protocol: str, training: bool) -> bool:
        """See RVOSPipeline: released inference folds the sentences of A2D and MeViS alone.

        RefCOCO's are in lower case already.
        """
        return training or protocol in ("a2d", "mevis")

    @abstractmethod
    def fused(self, maps: list[Tensor], text: TextFeats) -> list[Tensor]:
        """Fuse the words with the maps, [M, C, h, w] each, finest first."""

    @abstractmethod
    def mask_features(self, memory: list[Tensor], video: VideoFeats, text: TextFeats) -> Tensor:
        """Make the input of the masks' convolutions, [M, C, h, w].

        Args:
            memory: the encoder's maps [M, C, h, w] of the levels that the backbone has, finest
                first.
        """

    def _video_feats(self, levels: list[Tensor], pad: Tensor) -> VideoFeats:
        # In one memory format: else convolutions would sum a repeated batch in another order than
        # one stream alone, and the two would differ in their last digits.
        return super()._video_feats([x.contiguous() for x in levels], pad)

    def project(self, video: VideoFeats) -> VideoFeats:
        """Add the encoder's maps, before text fusion."""
        maps = self.input_projections([x.flatten(0, 1) for x in video.levels])
        clips = video.pad.shape[:2]
        # In one memory format, see `_video_feats`.
        return replace(video, maps=[x.unflatten(0, clips).contiguous() for x in maps])

    def fuse(self, video: VideoFeats, text: TextFeats) -> Tokens:
        """See RVOSPipeline: the cells of all maps, finest first.

        M = B * K rows of S = sum of h * w tokens.
        """
        maps = self.fused([x.flatten(0, 1) for x in video.maps], text)
        pads = [resize_pad(video.pad, x.shape[-2:]).flatten(0, 1) for x in maps]
        positions = [
            sine_position(pad, self.d_model, CENTRE) + level[:, None, None]
            for pad, level in zip(pads, self.level_embed, strict=True)
        ]
        x, pos = (
            torch.cat([level.flatten(2).transpose(1, 2) for level in several], 1)  # [M, S, D]
            for several in (maps, positions)
        )
        pad = torch.cat([level.flatten(1) for level in pads], 1)
        shapes = [size_of(level.shape[-2:]) for level in maps]
        valid = valid_parts(pad, shapes)
        return Tokens(x, pos, pad, shapes, (valid, cell_centres(valid, shapes)))

    @property
    def encoder_layers(self) -> nn.ModuleList:
        """See RVOSPipeline: each frame by itself."""
        return cast(nn.ModuleList, self.encoder["layers"])

    def decode(
        self, memory: Tensor, tokens: Tokens, video: VideoFeats, text: TextFeats, last_only: bool
    ) -> list[LayerPred]:
        """See RVOSPipeline. Every query's content is the sentence, its position is learned."""
        clips, frames = video.pad.shape[:2]
        position = self.queries.weight.expand(clips * frames, -1, -1)
        sentence = cast(Tensor, text.sentence).repeat_interleave(frames, 0)
        content = sentence[:, None].expand_as(position)
        start = self.reference_points(position).float().sigmoid()
        layers = self.decoder(content, position, start, memory, tokens, self.box_heads)
        given = tokens.maps(memory)[: self.input_projections.num_backbone_levels]
        features = self.mask_features(given, video, text)
        sizes = video.clip_sizes.repeat_interleave(frames, 0)  # [M, 2]
        read = slice(-1 if last_only else 0, None)
        layers = [Decoded(layer.states.float(), layer.boxes) for layer in layers[read]]
        with torch.autocast(memory.device.type, enabled=False):
            heads = zip(layers, self.class_heads[read], strict=True)
            scores = [head(layer.states) for layer, head in heads]
            # The layers share the masks' head, so their queries go through it together.
            states = torch.cat([layer.states for layer in layers], 1)
            boxes = torch.cat([layer.boxes for layer in layers], 1)
            masks = self._masks(Decoded(states, boxes), features, sizes).chunk(len(layers), 1)
        preds = (
            LayerPred(score, mask, layer.boxes, queries=layer.states)
            for score, mask, layer in zip(scores, masks, layers, strict=True)
        )
        return [pred.each(lambda x: x.unflatten(0, (clips, frames))) for pred in preds]

    def _masks(self, layer: Decoded, features: Tensor, sizes: Tensor) -> Tensor:
        """Make the masks, [M, N, h, w], by each query's convolutions.

        Boxes are parts of the clip without its padding.
        """
        shape = size_of(features.shape[-2:])
        centres = layer.boxes.detach()[..., :2]
        offsets = cell_offsets(centres, sizes, shape, self.mask_stride)
        parameters = self.controller(layer.states)
        cells = dynamic_masks(features, parameters, self.mask_layers, offsets)
        return F.pixel_shuffle(cells, round(self.mask_layers[-1] ** 0.5)).squeeze(2)

    def encoder_outputs(self, memory: Tensor, tokens: Tokens, clips: int) -> tuple[Tensor, ...]:
        """Apply the last layer's class head to the encoder's cells too (ours).

        Returns:
            Logits [B, K, h, w] of each level that the backbone has, finest first; none where the
            loss on them is off.
        """
        if not self.params.losses.encoder_reference:
            return ()
        scores = self.class_heads[-1](memory).float()  # [M, S, 1]
        given = tokens.maps(scores)[: self.input_projections.num_backbone_levels]
        return tuple(x[:, 0].unflatten(0, (clips, -1)) for x in given)


GROUPS = 32


class InputProjections(nn.Module):
    """Project the backbone's levels from the second on, and coarser ones, to one width.

    Args:
        channels: of the backbone's levels, finest first.
        levels: number of outputs. Those that the backbone lacks are made by 3x3 convolutions of
            stride 2: the first from the backbone's last level, the others from the one before.
    """

    def __init__(self, channels: Sequence[int], levels: int, width: int) -> None:
        super().__init__()
        self.num_backbone_levels = min(levels, len(channels) - 1)
        inputs = channels[1 : 1 + self.num_backbone_levels]
        extra = [channels[-1]] + [width] * (levels - self.num_backbone_levels - 1)
        convs = [nn.Conv2d(c, width, 1) for c in inputs]
        convs += [
            nn.Conv2d(c, width, 3, stride=2, padding=1)
            for c in extra[: levels - self.num_backbone_levels]
        ]
        self.levels = nn.ModuleList(
            nn.Sequential(conv, group_norm(GROUPS, width)) for conv in convs
        )
        for conv in convs:
            nn.init.xavier_uniform_(conv.weight)
            nn.init.zeros_(cast(Tensor, conv.bias))

    def forward(self, levels: Sequence[Tensor]) -> list[Tensor]:
        """Backbone levels [M, Ci, Hi, Wi], finest first -> [M, C, hi, wi]."""
        maps: list[Tensor] = []
        sources = [*levels[1 : 1 + self.num_backbone_levels], levels[-1]]
        for i, project in enumerate(self.levels):
            maps.append(project(sources[i] if i < len(sources) else maps[-1]))
        return maps


class TextFusion(nn.Module):
    """Multiply each cell by its attention to the words; one module for all levels.

    It has neither a norm nor a residual, and the cells have no positions.
    """

    def __init__(self, width: int, heads: int) -> None:
        super().__init__()
        self.attention = Attention(width, heads)

    def forward(self, x: Tensor, text: TextFeats) -> Tensor:
        """Fuse maps x [M, C, h, w], the K frames of a clip one after the other -> [M, C, h, w]."""
        clips, size = len(text.pad), x.shape[-2:]
        cells = x.unflatten(0, (clips, -1)).permute(0, 1, 3, 4, 2)  # [B, K, h, w, C]
        frames = cells.shape[1]
        cells = cells.flatten(1, 3)
        fused = cells * self.attention(cells, words_with_position(text), text.words, text.pad)
        return fused.unflatten(1, (frames, *size)).flatten(0, 1).permute(0, 3, 1, 2)


def words_with_position(text: TextFeats) -> Tensor:
    """Add the codes of their positions in the sentence to the words, [B, S, C]."""
    return text.words + text_position(text.pad, text.words.shape[2])
