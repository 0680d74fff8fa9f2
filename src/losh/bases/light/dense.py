"""The dense head of the light base: each pixel says whether the sentence describes it (ours).

Nothing is proposed or chosen, so a mask may be a surface, have several pieces, or be empty. Pixel
features are made once per frame. A transformer over cells and words, in which LoSh's
cross-attention acts, turns each sentence into one kernel for them.
"""

from dataclasses import dataclass, field, replace

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from losh.bases.light.parameters import Losses, Parameters
from losh.bases.light.proposals import MASK_STRIDE, ContextBlock
from losh.core.params import ModelParams
from losh.networks.losh.contract import Objective, RVOSPipeline, StraightToOriginal
from losh.networks.losh.layers import DecoderLayer, EncoderLayer, TextProjection, cells_and_words
from losh.networks.losh.losses import Loss, covered, resized
from losh.networks.losh.structures import (
    Indices,
    InputFormat,
    LayerPred,
    Targets,
    TextFeats,
    Tokens,
    VideoFeats,
    resize_pad,
    size_of,
)
from losh.networks.losh.text_encoder import TextEncoder
from losh.networks.pretrained.frozen.recipe import ALIGNED_STRIDE

CONTEXT = 3
"""Blocks that mix neighbouring patches; each sees one patch further."""
POOL = 4
"""Patches along a side of the transformer's cells."""
WAVES, FREQUENCY = 256, 6.0
"""Random Fourier features of a sentence's embedding (Rahimi and Recht, NIPS 2007). SigLIP gives "on
the left" and "on the right" a cosine near 0.98. At this frequency their features have one of 0.5.
"""
PLACE = 3.0
"""A frame's edges lie at plus and minus this, so that a small weight can switch a side off."""
PRIOR = -2.0
"""The logit of an untrained pixel: most of a frame is not the object."""
BAND, BAND_WEIGHT = 8, 4.0
"""Pixels within BAND of an outline get this much more cross-entropy; the inside is learnt early."""
DOWN_WEIGHTED, SPARED = 0.1, 0.1
"""A cell of a weight below DOWN_WEIGHTED may show an unlabelled like thing. It is no background if
the head takes it for the thing, or ranks it in the frame's highest SPARED."""


@dataclass(frozen=True)
class Shared:
    """Keeps a large tensor from being copied for each expression and stream."""

    pixels: Tensor
    """[F, kernel_dim + 2, h, w] of all F frames of a batch, at `mask_stride`."""


@dataclass(frozen=True)
class FrameFeats(VideoFeats):
    """`maps` are the cells [B, K, h, w, D] and each frame's index in `shared`, [B, K]."""

    shared: Shared = field(kw_only=True)


class PixelDecoder(nn.Module):
    """Enlarges patch features of `width` channels, and takes their outlines from the picture."""

    def __init__(self, width: int, channels: int) -> None:
        super().__init__()
        self.enlarge = nn.Conv2d(width, channels * 4, 1)
        self.edges = nn.Sequential(
            nn.Conv2d(3, channels, MASK_STRIDE, MASK_STRIDE),
            nn.GELU(),
            nn.Conv2d(channels, channels, 3, padding=1),
        )
        self.mix = nn.Conv2d(channels, channels, 3, padding=1)

    def forward(self, patches: Tensor, frames: Tensor) -> Tensor:
        """[F, C, h, w] and [F, 3, 16h, 16w] -> [F, channels, 4h, 4w]."""
        edges = self.edges(frames)
        pixels = resized(F.pixel_shuffle(self.enlarge(patches), 2), size_of(edges.shape[2:]))
        return pixels + self.mix(F.relu(pixels + edges))


class FineDecoder(nn.Module):
    """As PixelDecoder, to a feature per 2 px. It reads colours before it mixes pixels.

    A thin or small thing is a part of one patch, and the frozen features know little of its colour.
    """

    def __init__(self, width: int, channels: int) -> None:
        super().__init__()
        self.enlarge = nn.Conv2d(width, channels * 4, 1)
        self.colours = nn.Sequential(
            nn.Conv2d(3, channels, 4, 2, 1), nn.ReLU(), nn.Conv2d(channels, channels, 1)
        )
        self.edges = nn.Sequential(
            nn.ReLU(),
            nn.Conv2d(channels, channels, 2, 2),
            nn.GELU(),
            nn.Conv2d(channels, channels, 3, padding=1),
        )
        self.mix = nn.Conv2d(channels, channels, 3, padding=1)
        self.out = nn.Conv2d(channels, channels, 1)

    def forward(self, patches: Tensor, frames: Tensor) -> Tensor:
        """[F, C, h, w] and [F, 3, 16h, 16w] -> [F, channels, 8h, 8w]."""
        colours = self.colours(frames.contiguous(memory_format=torch.channels_last))
        edges = self.edges(colours)
        pixels = resized(F.pixel_shuffle(self.enlarge(patches), 2), size_of(edges.shape[2:]))
        pixels = resized(pixels + self.mix(F.relu(pixels + edges)), size_of(colours.shape[2:]))
        return pixels + self.out(F.relu(pixels + colours))


class DenseLight(RVOSPipeline):
    """See RVOSPipeline for the arguments. It has one query, and reads each frame by itself."""

    params: Parameters
    waves: Tensor
    uses_sentence = True
    stable_queries = False  # there is no query to choose, so one pass is enough

    def __init__(
        self, params: Parameters, model: ModelParams, text_encoder: TextEncoder | None = None
    ) -> None:
        super().__init__(params, model, text_encoder)
        channels, width, text = self.backbone.channels[0], params.d_model, self.text_encoder.width
        self.place = nn.Conv2d(2, channels, 1)
        self.context = nn.ModuleList(ContextBlock(channels) for _ in range(CONTEXT))
        decoder = PixelDecoder if params.mask_stride == MASK_STRIDE else FineDecoder
        self.pixels = decoder(channels, params.kernel_dim)
        self.video_projection = nn.Sequential(nn.Linear(channels, width), nn.LayerNorm(width))
        self.text_projection = TextProjection(text, width, params.dropout)
        self.register_buffer("waves", FREQUENCY * torch.randn(text, WAVES // 2))
        self.query = TextProjection(WAVES, width, params.dropout)
        self.encoder = nn.ModuleList(EncoderLayer(params) for _ in range(params.encoder_layers))
        self.decoder = nn.ModuleList(DecoderLayer(params) for _ in range(params.decoder_layers))
        self.kernel = nn.Linear(width, params.kernel_dim + 3)
        nn.init.normal_(self.kernel.weight, std=0.02)
        nn.init.zeros_(self.kernel.bias)

    @staticmethod
    def input_format(training: bool) -> InputFormat:
        return InputFormat(multiple=ALIGNED_STRIDE)

    def adapt(self, features: tuple[Tensor, ...], frames: Tensor, pad: Tensor) -> VideoFeats:
        """See RVOSPipeline; `maps` are the frames."""
        return replace(super().adapt(features, frames, pad), maps=[frames])

    def project(self, video: VideoFeats) -> VideoFeats:
        """Make the cells and the pixel features."""
        x, frames, pad = (x.flatten(0, 1) for x in (video.levels[0], video.maps[0], video.pads[0]))
        inside, patches = ~pad[:, None], x + self.place(coordinates(pad))
        for block in self.context:
            patches = block(patches, inside) * inside
        pixels = self.pixels(patches, frames)
        fine = resize_pad(video.pad, pixels.shape[2:])
        pixels = torch.cat([pixels, PLACE * coordinates(fine.flatten(0, 1))], 1)
        cells = F.avg_pool2d(patches, POOL, ceil_mode=True).permute(0, 2, 3, 1)
        numbers = torch.arange(len(x), device=x.device)
        maps = [one.unflatten(0, fine.shape[:2]) for one in (self.video_projection(cells), numbers)]
        return FrameFeats([], video.pads, video.strides, fine, maps, shared=Shared(pixels))

    def encode_text(self, text: TextFeats) -> TextFeats:
        """Project the words; the sentence becomes the query."""
        assert text.sentence is not None
        with torch.autocast(text.words.device.type, enabled=False):  # the differences are small
            phases = F.normalize(text.sentence.float()) @ self.waves
        query = self.query(torch.cat([phases.sin(), phases.cos()], 1))
        return TextFeats(self.text_projection(text.words), text.pad, query)

    def fuse(self, video: VideoFeats, text: TextFeats) -> Tokens:
        """Put cells and words in one sequence."""
        pad = video.pads[0].flatten(0, 1)[:, ::POOL, ::POOL]
        return cells_and_words(video.maps[0].flatten(0, 1).flatten(1, 2), pad, text)

    @property
    def encoder_layers(self) -> nn.ModuleList:
        return self.encoder

    def decode(
        self, memory: Tensor, tokens: Tokens, video: VideoFeats, text: TextFeats, last_only: bool
    ) -> list[LayerPred]:
        """See RVOSPipeline. The score is the logit of the surest pixel."""
        assert isinstance(video, FrameFeats) and text.sentence is not None
        pixels, numbers = video.shared.pixels, video.maps[1].flatten()
        is_own = numbers[:, None] == torch.arange(len(pixels), device=numbers.device)  # [M, F]
        query = text.sentence.repeat_interleave(video.pad.shape[1], 0)[:, None]
        x, layers = query, []
        for layer in self.decoder:
            x = layer(x, query, memory, tokens.pos, tokens.pad)
            kernels, bias = self.kernel(x + query).split([pixels.shape[1], 1], 2)
            # One product for all frames: a kernel is zero on the channels of the others.
            masks = (kernels * is_own[..., None]).flatten(1) @ pixels.flatten(0, 1).flatten(1)
            masks = (masks[:, None] + bias + PRIOR).float()  # [M, 1, hw]
            pred = LayerPred(
                masks.detach().amax(2, keepdim=True), masks.unflatten(2, pixels.shape[2:])
            )
            layers.append(pred.each(lambda y: y.unflatten(0, video.pad.shape[:2])))
        return layers

    def objective(self) -> DenseObjective:
        return DenseObjective(self.params.losses, self.params.mask_stride)

    def mask_rule(self, protocol: str) -> StraightToOriginal:
        """See RVOSPipeline; one rule for all protocols."""
        return StraightToOriginal(self.params.mask_stride)


def coordinates(pad: Tensor) -> Tensor:
    """Return row and column of each cell, -1 to 1 without padding: [F, h, w] -> [F, 2, h, w]."""
    inside = (~pad).float()
    counts = inside[:, :, :1].cumsum(1), inside[:, :1].cumsum(2)
    places = [(2 * x - 1) / x.amax((1, 2), keepdim=True).clamp(min=1) - 1 for x in counts]
    return torch.stack(torch.broadcast_tensors(*places), 1)


class DenseObjective(Objective):
    """See Objective. The one target is the referred instance, also where it is absent."""

    def __init__(self, params: Losses, stride: int = MASK_STRIDE) -> None:
        self.params, self.stride = params, stride

    def count(self, targets: list[Targets]) -> dict[str, float]:
        return {"pairs": float(sum(len(target.visible) for target in targets))}

    def comparison_size(self, size: tuple[int, int]) -> tuple[int, int]:
        return size[0] // self.stride, size[1] // self.stride

    def prepare_targets(self, targets: list[Targets], size: tuple[int, int]) -> list[Targets]:
        """See Objective: `masks` and `void` become shares of a cell. Padding is void."""
        grid = self.comparison_size(size)
        prepared = []
        for one in targets:
            mask = one.masks[one.referred] if one.referred >= 0 else one.masks.sum(0) < 0
            known = 1 - (torch.zeros_like(mask) if one.void is None else one.void).float()
            inside, share = covered(torch.stack([mask * known, known]), self.stride, grid)
            prepared.append(Targets(inside[None], 0, one.visible, void=1 - share))
        return prepared

    def match_cost(
        self, pred: LayerPred, targets: list[Targets], size: tuple[int, int]
    ) -> list[Tensor]:
        return [pred.masks.new_zeros(1, 1) for _ in targets]

    def losses(
        self,
        pred: LayerPred,
        masks: Tensor,
        targets: list[Targets],
        indices: list[Indices],
        size: tuple[int, int],
    ) -> dict[str, Loss]:
        """See Objective. Void pixels count in neither loss."""
        logits, truth = masks.flatten(0, 1), torch.cat([one.masks[0] for one in targets])
        known = 1 - torch.cat([one.void for one in targets if one.void is not None])
        # As channels in the last place, the masks are pooled many times faster on a CPU.
        both = torch.cat([truth, -truth])[None].contiguous(memory_format=torch.channels_last)
        reach = BAND // self.stride
        for window in (2 * reach + 1, 1), (1, 2 * reach + 1):
            both = F.max_pool2d(both, window, 1, [side // 2 for side in window])
        band = both[0].unflatten(0, (2, -1)).sum(0)
        known = known * ~_look_alike(logits.detach(), known)
        truth = torch.minimum(truth, known)
        entropy = (known * F.softplus(logits) - truth * logits) * (1 + BAND_WEIGHT * band)
        chance = logits.sigmoid()
        shared, total = (x.sum((1, 2)) for x in (chance * truth, chance * known + truth))
        return {
            "entropy": Loss(entropy.mean((1, 2)).sum(), "pairs", self.params.entropy),
            "dice": Loss((1 - (2 * shared + 1) / (total + 1)).sum(), "pairs", self.params.dice),
        }


def _look_alike(logits: Tensor, known: Tensor) -> Tensor:
    """Return the cells that are spared: [M, h, w] twice -> bool [M, h, w].

    A small weight is not enough. On a few pictures the head would learn which ones have a label.
    """
    some = logits[:, ::3, ::3].flatten(1)
    least = some.topk(1 + int(SPARED * some.shape[1]), sorted=False).values.amin(1).clamp(max=0)
    return (known < DOWN_WEIGHTED) & (logits > least[:, None, None])
