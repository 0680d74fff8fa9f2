"""Our light base pipeline: a small head on frozen encoders that a CPU trains in minutes.

This is its head `proposals`; the other is in dense.py. Objects are proposed once per frame. A
query's score starts as SigLIP's own similarity between its object and the sentence, which a few
hundred sentences could not teach. A transformer over cells and words, as in MTTR, corrects scores
and masks; LoSh's cross-attention acts there.
"""

from dataclasses import replace

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from losh.bases.light.dense import DenseLight
from losh.bases.light.objective import LightObjective
from losh.bases.light.parameters import Parameters
from losh.bases.light.proposals import MASK_STRIDE, Proposals, link_frames, redundancy
from losh.core.params import ModelParams
from losh.networks.losh.contract import RVOSPipeline, StraightToOriginal
from losh.networks.losh.layers import DecoderLayer, EncoderLayer, TextProjection, cells_and_words
from losh.networks.losh.structures import InputFormat, LayerPred, TextFeats, Tokens, VideoFeats
from losh.networks.losh.text_encoder import TextEncoder
from losh.networks.pretrained.frozen.recipe import ALIGNED_STRIDE, STRIDE

POOL = ALIGNED_STRIDE // STRIDE
"""Patches along a side of the transformer's cells."""
SPREAD = 0.02
"""The order of magnitude by which SigLIP's cosines differ within a frame."""
CONFIDENCE = 4.0
"""Factor in a mask's score of the logarithm of its mean probability, and of its redundancy."""


class Light(RVOSPipeline):
    """See RVOSPipeline for the arguments."""

    params: Parameters
    uses_sentence = True
    stable_queries = False

    def __init__(
        self, params: Parameters, model: ModelParams, text_encoder: TextEncoder | None = None
    ) -> None:
        super().__init__(params, model, text_encoder)
        channels, width = self.backbone.channels[0], params.d_model
        self.proposals = Proposals(channels, params.kernel_dim, params.num_queries)
        self.video_projection = nn.Sequential(nn.Linear(channels, width), nn.LayerNorm(width))
        self.text_projection = TextProjection(self.text_encoder.width, width, params.dropout)
        self.similarity = nn.Linear(1, width)
        self.shape = nn.Linear(2, width)
        self.encoder = nn.ModuleList(EncoderLayer(params) for _ in range(params.encoder_layers))
        self.decoder = nn.ModuleList(DecoderLayer(params) for _ in range(params.decoder_layers))
        self.correction = nn.Linear(width, 1 + params.kernel_dim)
        nn.init.zeros_(self.correction.weight)
        nn.init.zeros_(self.correction.bias)

    @classmethod
    def variant(cls, params: Parameters) -> type[RVOSPipeline]:
        """See RVOSPipeline; by `light.head`."""
        return DenseLight if params.is_dense else cls

    @staticmethod
    def input_format(training: bool) -> InputFormat:
        return InputFormat(multiple=ALIGNED_STRIDE)

    def adapt(self, features: tuple[Tensor, ...], frames: Tensor, pad: Tensor) -> VideoFeats:
        """See RVOSPipeline; `maps` are the frames and SigLIP's embeddings [B, T, h, w, C]."""
        return replace(super().adapt(features, frames, pad), maps=[frames, features[1]])

    def project(self, video: VideoFeats) -> VideoFeats:
        """Propose the objects.

        `maps` become cells [B, K, h, w, D], SigLIP's embeddings [B, K, hw, C], and the pixel
        features, objectness and masks of `Proposals`.
        """
        frames, aligned = video.maps
        inputs = (x.flatten(0, 1) for x in (video.levels[0], frames, video.pads[0]))
        patches, *proposed = self.proposals(*inputs)
        cells = self.video_projection(F.avg_pool2d(patches, POOL).permute(0, 2, 3, 1))
        cells, *maps, masks = (x.unflatten(0, frames.shape[:2]) for x in (cells, *proposed))
        aligned = aligned.flatten(2, 3).float()
        return replace(video, levels=[], maps=[cells, aligned, *maps, link_frames(masks)])

    def encode_text(self, text: TextFeats) -> TextFeats:
        """Project the words; the sentence stays in SigLIP's space."""
        assert text.sentence is not None
        return TextFeats(self.text_projection(text.words), text.pad, F.normalize(text.sentence))

    def fuse(self, video: VideoFeats, text: TextFeats) -> Tokens:
        """Put cells and words in one sequence; each cell knows how well it fits the sentence."""
        assert text.sentence is not None
        cells, aligned, _, objectness, _ = (x.flatten(0, 1) for x in video.maps)
        patch_pad, frames = video.pads[0].flatten(0, 1), video.pad.shape[1]
        pad = patch_pad[:, ::POOL, ::POOL]
        sentence = text.sentence.repeat_interleave(frames, 0)
        with torch.autocast(cells.device.type, enabled=False):  # the differences are small
            cosine = aligned @ sentence[..., None].float()  # [M, hw, 1]
        inside = ~pad.flatten(1)[..., None]
        mean = (cosine * inside).sum(1, keepdim=True) / inside.sum(1, keepdim=True).clamp(min=1)
        visual = cells.flatten(1, 2) + self.similarity((cosine - mean) / SPREAD)
        extra = cosine - mean, objectness[:, 0], patch_pad
        return replace(cells_and_words(visual, pad, text), extra=extra)

    @property
    def encoder_layers(self) -> nn.ModuleList:
        return self.encoder

    def encoder_outputs(self, memory: Tensor, tokens: Tokens, clips: int) -> tuple[Tensor, ...]:
        """Return the patches' objectness logits and padding, [B, K, h, w] each."""
        return tuple(x.unflatten(0, (clips, -1)) for x in tokens.extra[1:])

    def decode(
        self, memory: Tensor, tokens: Tokens, video: VideoFeats, text: TextFeats, last_only: bool
    ) -> list[LayerPred]:
        """See RVOSPipeline. A query starts as the mean of the memory within its proposed mask."""
        _, _, pixels, _, masks = (x.flatten(0, 1) for x in video.maps)
        inside = masks.detach().float().sigmoid()
        area = inside.sum((2, 3)) + 1
        confidence = (inside.square().sum((2, 3)) / area).clamp(min=1e-4).log()  # [M, N]
        weights = F.avg_pool2d(inside, ALIGNED_STRIDE // MASK_STRIDE).flatten(2)
        weights = F.normalize(weights, p=1, dim=2)  # [M, N, hw]
        x, place, cosine = (
            weights @ values[:, : tokens.n_visual]
            for values in (memory, tokens.pos, tokens.extra[0])
        )
        x = x + self.shape(torch.stack([confidence, area.log() / 2 - 2], 2))
        quality = CONFIDENCE * (confidence - redundancy(inside)) + area.log() / 2
        prior = self.params.alignment * cosine + quality[..., None]
        layers = []
        for layer in self.decoder:
            x = layer(x, place, memory, tokens.pos, tokens.pad)
            score, kernels = self.correction(x).split([1, self.params.kernel_dim], 2)
            change = torch.einsum("mnc,mchw->mnhw", kernels, pixels) / self.params.kernel_dim
            pred = LayerPred(prior + score, masks + change, queries=x)
            layers.append(pred.each(lambda y: y.float().unflatten(0, video.pad.shape[:2])))
        return layers

    def referred_prob(self, pred: LayerPred) -> Tensor:
        """See RVOSPipeline: softmax over the queries."""
        return pred.scores[..., 0].softmax(-1)

    def objective(self) -> LightObjective:
        return LightObjective(self.params.losses)

    def mask_rule(self, protocol: str) -> StraightToOriginal:
        """See RVOSPipeline; one rule for all protocols."""
        return StraightToOriginal(MASK_STRIDE)


Pipeline = Light
