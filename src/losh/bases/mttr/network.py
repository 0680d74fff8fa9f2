"""The MTTR base pipeline (arXiv 2111.14821): one encoder for video and words, object queries.

Each query makes its mask by a kernel on the features of a spatial decoder.
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import accumulate, pairwise

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from losh.bases.mttr.parameters import Losses, Parameters
from losh.core.params import ModelParams
from losh.networks.constants import tensor_like
from losh.networks.losh.contract import Objective, RVOSPipeline
from losh.networks.losh.layers import (
    DecoderLayer,
    EncoderLayer,
    TextProjection,
    cells_and_words,
    group_norm,
    xavier_matrices,
)
from losh.networks.losh.losses import (
    Loss,
    covered,
    encoder_loss,
    frame_chunks,
    matched_masks,
    matched_pairs,
    resized,
)
from losh.networks.losh.structures import Indices, LayerPred, Targets, TextFeats, Tokens, VideoFeats
from losh.networks.losh.text_encoder import TextEncoder

GROUPS = 8  # of the spatial decoder's norms; released


class MTTR(RVOSPipeline):
    """MTTR; see RVOSPipeline for the arguments."""

    params: Parameters
    batches_sentences = True

    def __init__(
        self, params: Parameters, model: ModelParams, text_encoder: TextEncoder | None = None
    ) -> None:
        super().__init__(params, model, text_encoder)
        channels = self.backbone.channels
        width = params.d_model
        self.encoder = nn.ModuleList(EncoderLayer(params) for _ in range(params.encoder_layers))
        self.decoder = nn.ModuleList(DecoderLayer(params) for _ in range(params.decoder_layers))
        xavier_matrices(self.decoder)
        self.decoder_norm = nn.LayerNorm(width)
        self.queries = nn.Embedding(params.num_queries, width)
        self.text_projection = TextProjection(self.text_encoder.width, width, params.dropout)
        self.video_projection = nn.Conv2d(channels[-1], width, 1)
        self.spatial_decoder = SpatialDecoder(width, channels[-2::-1], params.kernel_dim)
        self.reference_head = nn.Linear(width, 2)
        self.kernel_head = nn.Sequential(
            nn.Linear(width, width), nn.ReLU(), nn.Linear(width, params.kernel_dim)
        )

    def project(self, video: VideoFeats) -> VideoFeats:
        """Project the coarsest level for the transformer, the others for the spatial decoder."""
        layers = [*reversed(self.spatial_decoder.adapters), self.video_projection]
        levels = [
            layer(x.flatten(0, 1)).unflatten(0, x.shape[:2])
            for layer, x in zip(layers, video.levels, strict=True)
        ]
        return replace(video, levels=levels)

    def encode_text(self, text: TextFeats) -> TextFeats:
        return TextFeats(self.text_projection(text.words), text.pad)

    def fuse(self, video: VideoFeats, text: TextFeats) -> Tokens:
        """Put the coarsest level and the words in one sequence.

        [B, K, D, h, w] and [B, S, D] -> M = B * K rows of h * w + S tokens.
        """
        level, pad = video.levels[-1].flatten(0, 1), video.pads[-1].flatten(0, 1)
        return cells_and_words(level.flatten(2).transpose(1, 2), pad, text)

    @property
    def encoder_layers(self) -> nn.ModuleList:
        return self.encoder

    def encoder_outputs(self, memory: Tensor, tokens: Tokens, clips: int) -> tuple[Tensor, ...]:
        """Apply the queries' reference head to the visual cells too (ours).

        Returns:
            Logits [B, K, h, w, 2].
        """
        scores = self.reference_head(memory[:, : tokens.n_visual]).float()  # [M, hw, 2]
        return (scores.unflatten(1, tokens.shapes[0]).unflatten(0, (clips, -1)),)

    def decode(
        self, memory: Tensor, tokens: Tokens, video: VideoFeats, text: TextFeats, last_only: bool
    ) -> list[LayerPred]:
        """See RVOSPipeline.

        Mask = the query's kernel (a dynamic 1x1 convolution) on the spatial decoder's features.
        """
        clips = video.levels[0].shape[0]
        states = self._query_states(memory, tokens)  # [L, M, N, D]
        states = states[-1:] if last_only else states
        finer = [x.flatten(0, 1) for x in video.levels[-2::-1]]
        pixels = self.spatial_decoder(tokens.maps(memory)[0], finer)  # [M, kernel, h, w]
        kernels = self.kernel_head(states)  # [L, M, N, kernel]
        # Memory and pyramid have one order: clip by clip, frame by frame. The released code repeats
        # the pyramid's inputs in another order than the memory, which mixes up the frames of a clip
        # with several annotated ones.
        masks = torch.einsum("lmnc,mchw->lmnhw", kernels, pixels)
        masks = masks.unflatten(1, (clips, -1))  # -> [L, B, K, N, h, w]
        scores = self.reference_head(states).unflatten(1, (clips, -1))  # -> [L, B, K, N, 2]
        layers = zip(scores.float(), masks.float(), states.unflatten(1, (clips, -1)), strict=True)
        return [LayerPred(s, m, queries=q.float()) for s, m, q in layers]

    def _query_states(self, memory: Tensor, tokens: Tokens) -> Tensor:
        """Return the normed outputs of every decoder layer, [L, M, N, D]; queries start at zero."""
        query_pos = self.queries.weight.expand(memory.shape[0], -1, -1)
        x, states = torch.zeros_like(query_pos), []
        for layer in self.decoder:
            x = layer(x, query_pos, memory, tokens.pos, tokens.pad)
            states.append(self.decoder_norm(x))
        return torch.stack(states)

    def referred_prob(self, pred: LayerPred) -> Tensor:
        """See RVOSPipeline: softmax over (referred, no object)."""
        return pred.scores.softmax(-1)[..., 0]

    def objective(self) -> MTTRObjective:
        return MTTRObjective(self.params.losses)


class SpatialDecoder(nn.Module):
    """MTTR's FPN: 3x3 convolutions, each of half the width of the one before.

    After each upsampling a finer level of the backbone is added, projected by its adapter. The
    caller applies the adapters, since one frame may serve several expressions.

    Args:
        width: channels of the memory; the levels get width / 2, / 4, / 8.
        skips: channels of the backbone's levels from the second coarsest to the finest.
        out: channels of the result, the length of a mask kernel.
    """

    def __init__(self, width: int, skips: Sequence[int], out: int) -> None:
        super().__init__()
        widths = [width, width] + [max(1, width // 2**i) for i in range(1, len(skips) + 2)]
        self.convs = nn.ModuleList(nn.Conv2d(a, b, 3, padding=1) for a, b in pairwise(widths))
        self.norms = nn.ModuleList(group_norm(GROUPS, b) for b in widths[1:])
        self.adapters = nn.ModuleList(
            nn.Conv2d(c, w, 1) for c, w in zip(skips, widths[2:-1], strict=True)
        )
        self.out = nn.Conv2d(widths[-1], out, 3, padding=1)
        for conv in [*self.convs, *self.adapters, self.out]:
            nn.init.kaiming_uniform_(conv.weight, a=1)
            assert conv.bias is not None
            nn.init.zeros_(conv.bias)

    def forward(self, memory: Tensor, skips: Sequence[Tensor]) -> Tensor:
        """Bring the memory to the finest level: [M, C, h, w] -> [M, out, H, W].

        Skips are from the second coarsest to the finest, projected, [M, width / 2^i, Hi, Wi].
        """
        x = self._block(0, memory)
        for i, skip in enumerate(skips):
            x = self._block(i + 1, x)
            x = skip + F.interpolate(x, size=skip.shape[-2:], mode="nearest")
        return self.out(self._block(len(self.adapters) + 1, x))

    def _block(self, i: int, x: Tensor) -> Tensor:
        return F.relu(self.norms[i](self.convs[i](x)))


REFERENCE, DICE = 2.0, 5.0
"""Weights of the matching cost; released. They do not follow the losses' weights, since a loss may
be switched off."""


class MTTRObjective(Objective):
    """Targets are all instances of the annotated frames; an index says which one is referred to."""

    stacks = True

    def __init__(self, params: Losses) -> None:
        self.params = params

    def count(self, targets: list[Targets]) -> dict[str, float]:
        """See Objective.

        Returns:
            `masks`: instances times frames (`num_masks` of the released code); `frames`: annotated
            frames; `pairs`: as `masks`, which is the number of matched pairs unless a clip has more
            instances than there are queries.
        """
        masks = float(sum(t.masks.shape[0] * t.masks.shape[1] for t in targets))
        frames = float(sum(t.masks.shape[1] for t in targets))
        return {"masks": masks, "frames": frames, "pairs": masks}

    def prepare_targets(self, targets: list[Targets], size: tuple[int, int]) -> list[Targets]:
        """See Objective: masks on the grid of `mask_stride`, at the padded input's size.

        Expressions of one clip share their masks, before and after.
        """
        grid, shared = self.comparison_size(size), {}
        for target in targets:
            if id(target.masks) not in shared:
                shared[id(target.masks)] = covered(target.masks, self.params.mask_stride, grid)
        return [replace(target, masks=shared[id(target.masks)]) for target in targets]

    def comparison_size(self, size: tuple[int, int]) -> tuple[int, int]:
        height, width = (-(-side // self.params.mask_stride) for side in size)
        return height, width

    def match_cost(
        self, pred: LayerPred, targets: list[Targets], size: tuple[int, int]
    ) -> list[Tensor]:
        """See Objective: 2 * reference + 5 * dice, means over the K frames.

        reference is minus the probability of the query's correct class in a frame: "referred"
        where the instance is the referred one and visible, else "no object". dice is minus the
        dice coefficient.
        """
        grid, counts = self.comparison_size(size), [len(t.masks) for t in targets]
        masks, places = torch.cat([t.masks for t in targets]), range(max(counts))
        # All get equally many instances. The costs of the surplus ones are dropped below.
        firsts = accumulate(counts[:-1], initial=0)
        rows = [tuple(min(first + i, len(masks) - 1) for i in places) for first in firsts]
        truth = masks[tensor_like(rows, masks, torch.long)].transpose(1, 2).flatten(0, 1)
        logits = pred.masks.flatten(0, 1)
        chunks = frame_chunks(logits, grid, self.budget)
        dice = torch.cat([_dice_coefficients(logits[k], truth[k], grid) for k in chunks])
        is_referred = [tuple(i == t.referred for i in places) for t in targets]
        is_positive = torch.stack([t.visible for t in targets])[..., None, None]
        is_positive = is_positive & tensor_like(is_referred, is_positive)[:, None, None]
        referred, no_object = pred.scores.softmax(-1).split(1, -1)
        right = torch.where(is_positive, referred, no_object)  # [E, K, N, n]
        cost = -REFERENCE * right.mean(1) - DICE * dice.view(right.shape).mean(1)
        return [one[:, :n] for one, n in zip(cost, counts, strict=True)]

    def losses(
        self,
        pred: LayerPred,
        masks: Tensor,
        targets: list[Targets],
        indices: list[Indices],
        size: tuple[int, int],
    ) -> dict[str, Loss]:
        """See Objective: `reference` is summed over frames, `focal` and `dice` over pairs."""
        weights = self.params
        reference = reference_loss(pred.scores, targets, indices, weights.no_object)
        sums = {"reference": Loss.of(reference, "frames", weights.reference)}
        if weights.focal or weights.dice:
            logits = resized(masks.flatten(0, 1)[:, None], self.comparison_size(size))[:, 0]
            truth = matched_masks(targets, indices).flatten(0, 1)
            for name, terms in self.mask_terms(logits, truth).items():
                sums[name] = Loss.of(terms, "masks", getattr(weights, name))
        return sums

    def encoder_losses(
        self, outputs: list[tuple[Tensor, ...]], targets: list[Targets], strides: list[int]
    ) -> dict[str, Loss]:
        """See Objective: the reference loss of the encoder's visual cells (ours)."""
        streams = [[x.log_softmax(-1) for x in levels] for levels in outputs]
        return encoder_loss(streams, targets, strides[-1:], self.params)


def _dice_coefficients(logits: Tensor, masks: Tensor, grid: tuple[int, int]) -> Tensor:
    """Compare logits [K, N, h, w] with masks [K, n, *grid], frame by frame -> [K, N, n]."""
    sigma = resized(logits, grid).sigmoid_()
    overlap = torch.einsum("kqhw,kjhw->kqj", sigma, masks)
    area = sigma.sum((2, 3))[:, :, None] + masks.sum((2, 3))[:, None]
    return (2 * overlap + 1) / (area + 1)


def reference_loss(
    scores: Tensor, targets: list[Targets], indices: list[Indices], no_object: float
) -> Tensor:
    """Cross-entropy of (referred, no object) over all queries and frames (released behaviour).

    Positive is the query matched to the referred instance, in the frames where that is visible. In
    its other frames its target is "no object" but its weight stays 1, not `no_object`: odd, but
    needed for parity.

    Args:
        scores: [B, K, N, 2] logits.
        no_object: class weight of all other queries.

    Returns:
        [B]: the sum over frames and queries.
    """
    rows, queries = matched_pairs(indices, scores.device)
    instances = torch.cat([i for _, i in indices]).to(scores.device, non_blocking=True)
    chosen = torch.zeros_like(scores[:, 0, :, 0], dtype=torch.bool)  # [B, N]
    chosen[rows, queries] = instances == tensor_like([t.referred for t in targets], rows)[rows]
    positive = chosen[:, None] & torch.stack([t.visible for t in targets])[..., None]
    of_referred, of_no_object = scores.log_softmax(-1).unbind(-1)
    log_p = torch.where(positive, of_referred, of_no_object)
    return -(torch.where(chosen, 1.0, no_object)[:, None] * log_p).sum((1, 2))


Pipeline = MTTR
