"""Deformable attention over several maps, with encoder and decoder (arXiv 2010.04159).

ReferFormer and SgMg use them.

Shapes: M rows (frames of clips), N queries, S cells of all levels, P sampling points, C channels,
`levels` feature maps, `heads` attention heads. A point is (x, y), a box (x, y, width, height), as
parts from 0 to 1: inside the attention of the whole map, outside of it of the map without padding.

Parameters have the names of Deformable DETR. So in a decoder layer `norm1` follows the attention to
the memory and `norm2` the self-attention, although the self-attention comes first.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from losh.core.params import DeformableParams
from losh.networks.constants import kept_by_shape, tensor_like
from losh.networks.kernels import can_fuse
from losh.networks.losh.layers import Attention, feed_forward
from losh.networks.losh.structures import Tokens
from losh.networks.products import with_fast_products


def valid_parts(pad: Tensor, shapes: Sequence[tuple[int, int]]) -> Tensor:
    """Return the part of each level's width and height that is not padding, [M, levels, 2].

    It is 1 where all of pad [M, S] is padding: what follows is meaningless, but finite.
    """
    on_edges, sides = _edges(pad, tuple(shapes))
    valid = (on_edges & ~pad[:, None, None]).sum(3) / sides
    return valid.masked_fill(valid == 0, 1)


@kept_by_shape
def _edges(device: torch.device, shapes: tuple[tuple[int, int], ...]) -> tuple[Tensor, Tensor]:
    """Return each level's first row and first column, bool [levels, 2, S], and their lengths."""
    level, centres = _cells(torch.empty(0, device=device), shapes)
    own = level == torch.arange(len(shapes), device=device)[:, None, None]
    on_edges = own & (centres.T.flip(0) < 1)  # padding is below and to the right
    return on_edges, on_edges.sum(2)


@kept_by_shape
def _cells(device: torch.device, shapes: tuple[tuple[int, int], ...]) -> tuple[Tensor, Tensor]:
    """Return each cell's level, long [S], and its centre (x, y) there in cells, [S, 2]."""
    grids = [torch.cartesian_prod(*(torch.arange(n, device=device) for n in x)) for x in shapes]
    levels = [torch.full_like(grid[:, 0], level) for level, grid in enumerate(grids)]
    return torch.cat(levels), torch.cat(grids).flip(1) + 0.5


def cell_centres(valid: Tensor, shapes: Sequence[tuple[int, int]]) -> Tensor:
    """Return the position of each cell's centre on every level, [M, S, levels, 2].

    Positions are relative to the picture without padding: where rounding makes the padded part of a
    level a little larger, they move a little inwards. `valid` is that of `valid_parts`.
    """
    level, centres = _cells(valid, tuple(shapes))
    sizes = valid * tensor_like([(w, h) for h, w in shapes], valid)
    return (centres / sizes[:, level])[:, :, None] * valid[:, None]


class DeformableAttention(nn.Module):
    """Each query reads every level at `points` points that it chooses around its reference.

    Sampling runs in float32 under autocast too: half precision would move the points by a large
    part of a cell.
    """

    def __init__(self, width: int, heads: int, levels: int, points: int = 4) -> None:
        super().__init__()
        self.heads, self.levels, self.points = heads, levels, points
        self.sampling_offsets = nn.Linear(width, heads * levels * points * 2)
        self.attention_weights = nn.Linear(width, heads * levels * points)
        self.value_proj = nn.Linear(width, width)
        self.output_proj = nn.Linear(width, width)
        self.reset()

    def reset(self) -> None:
        """Set the paper's initial values: a direction per head, point i at i + 1 cells."""
        angle = torch.arange(self.heads) * (2 * math.pi / self.heads)
        direction = torch.stack([angle.cos(), angle.sin()], -1)
        direction = direction / direction.abs().amax(-1, keepdim=True)
        steps = torch.arange(1.0, self.points + 1)
        grid = direction[:, None, None] * steps[:, None]  # [heads, 1, points, 2]
        with torch.no_grad():
            self.sampling_offsets.bias.copy_(grid.expand(-1, self.levels, -1, -1).flatten())
        for zero in (self.sampling_offsets.weight, *self.attention_weights.parameters()):
            nn.init.zeros_(zero)
        for layer in (self.value_proj, self.output_proj):
            nn.init.xavier_uniform_(layer.weight)
            nn.init.zeros_(layer.bias)

    def forward(self, query: Tensor, reference: Tensor, value: Tensor, tokens: Tokens) -> Tensor:
        """Read from value at points around reference.

        Args:
            query: [M, N, C].
            reference: [M, N, levels, 2] points or [M, N, levels, 4] boxes, as parts of each map
                with its padding.
            value: [M, S, C], of `tokens`; padding counts as zeros.

        Returns:
            [M, N, C].
        """
        values = self.value_proj(value).masked_fill(tokens.pad[..., None], 0)
        with torch.autocast(query.device.type, enabled=False):
            query, reference = query.float(), reference.float()
            points = self._points(query, reference, tokens.shapes)
            weights = self.attention_weights(query).unflatten(-1, (self.heads, -1)).softmax(-1)
            weights = weights.unflatten(-1, (self.levels, self.points))
            values = values.float().unflatten(-1, (self.heads, -1))
            attended = self.sample(values, tokens.shapes, points, weights)
        return self.output_proj(attended)

    @staticmethod
    def sample(
        value: Tensor, shapes: Sequence[tuple[int, int]], points: Tensor, weights: Tensor
    ) -> Tensor:
        """Return the weighted sum of bilinear samples; values outside a map are zero.

        The samples of a level lie point by point, [M * heads, d, P, N]: the sum over points adds
        whole rows, which is faster by a third than with the points innermost.

        Args:
            value: [M, S, heads, d].
            points: [M, N, heads, levels, P, 2].
            weights: [M, N, heads, levels, P].

        Returns:
            [M, N, heads * d].
        """
        if can_fuse(value, value.shape[3]):
            from losh.networks.kernels.deformable import sample

            sides = [side for shape in shapes for side in shape]
            return sample(value.contiguous(), points.contiguous(), weights.contiguous(), sides)
        maps = value.permute(0, 2, 3, 1).flatten(0, 1)  # [M * heads, d, S]
        grids = (2 * points - 1).permute(0, 2, 3, 4, 1, 5).flatten(0, 1)
        weights = weights.permute(0, 2, 3, 4, 1).flatten(0, 1)  # [M * heads, levels, P, N]
        sums = []
        parts = maps.split([h * w for h, w in shapes], 2)
        for shape, part, grid, weight in zip(
            shapes, parts, grids.unbind(1), weights.unbind(1), strict=True
        ):
            samples = F.grid_sample(part.unflatten(2, shape), grid, align_corners=False)
            sums.append((samples * weight[:, None]).sum(2))  # [M * heads, d, N]
        whole = torch.stack(sums).sum(0).unflatten(0, (len(value), -1))
        return whole.permute(0, 3, 1, 2).flatten(2)

    def _points(self, query: Tensor, reference: Tensor, shapes: list[tuple[int, int]]) -> Tensor:
        """Return the sampling points, [M, N, heads, levels, points, 2]."""
        offsets = self.sampling_offsets(query)
        offsets = offsets.unflatten(-1, (self.heads, self.levels, self.points, 2))
        reference = reference[:, :, None, :, None]  # [M, N, 1, levels, 1, 2 or 4]
        if reference.shape[-1] == 2:
            # Written out for each point: a CPU is slow to broadcast over rows of two numbers.
            cells = tensor_like([((w, h),) * self.points for h, w in shapes], offsets)
            return reference.repeat(1, 1, 1, 1, self.points, 1).addcdiv(offsets, cells)
        return reference[..., :2].addcmul(offsets, reference[..., 2:], value=0.5 / self.points)


class DeformableEncoderLayer(nn.Module):
    """Deformable self-attention and a feed-forward block, each followed by its LayerNorm."""

    def __init__(self, params: DeformableParams) -> None:
        super().__init__()
        width, ffn_dim = params.d_model, params.ffn_dim
        self.self_attn = _attention(params)
        self.norm1 = nn.LayerNorm(width)
        self.linear1 = nn.Linear(width, ffn_dim)
        self.linear2 = nn.Linear(ffn_dim, width)
        self.norm2 = nn.LayerNorm(width)
        self.dropout = nn.Dropout(params.dropout)
        _xavier(self.linear1, self.linear2)
        with_fast_products(self)

    def forward(self, x: Tensor, tokens: Tokens) -> Tensor:
        """[M, S, C] -> the same shape; `tokens.extra` are `valid_parts` and `cell_centres`."""
        _, centres = tokens.extra
        x = self.norm1(x + self.dropout(self.self_attn(x + tokens.pos, centres, x, tokens)))
        return self.norm2(x + feed_forward(x, self.linear1, self.linear2, self.dropout))


class DeformableDecoderLayer(nn.Module):
    """Self-attention of the queries, deformable attention to the memory, feed-forward.

    Each is followed by its LayerNorm.
    """

    def __init__(self, params: DeformableParams) -> None:
        super().__init__()
        width, ffn_dim = params.d_model, params.ffn_dim
        self.cross_attn = _attention(params)
        self.norm1 = nn.LayerNorm(width)
        self.self_attn = Attention(width, params.num_heads, params.dropout)
        self.norm2 = nn.LayerNorm(width)
        self.linear1 = nn.Linear(width, ffn_dim)
        self.linear2 = nn.Linear(ffn_dim, width)
        self.norm3 = nn.LayerNorm(width)
        self.dropout = nn.Dropout(params.dropout)
        _xavier(self.linear1, self.linear2, self.self_attn.out_proj)
        with_fast_products(self)

    def forward(
        self, x: Tensor, query_pos: Tensor, reference: Tensor, memory: Tensor, tokens: Tokens
    ) -> Tensor:
        """x, query_pos [M, N, C], reference [M, N, levels, 2 or 4], memory [M, S, C] -> next x."""
        query = x + query_pos
        x = self.norm2(x + self.dropout(self.self_attn(query, query, x)))
        attended = self.cross_attn(x + query_pos, reference, memory, tokens)
        x = self.norm1(x + self.dropout(attended))
        return self.norm3(x + feed_forward(x, self.linear1, self.linear2, self.dropout))


@dataclass(frozen=True)
class Decoded:
    """The output of a decoder layer."""

    states: Tensor
    """[M, N, C]."""
    boxes: Tensor
    """[M, N, 4] cxcywh in 0 to 1, of the frame without its padding; the next layer's reference,
    without its gradient.
    """


class DeformableDecoder(nn.Module):
    """Layers that each refine the queries' boxes (the paper's iterative refinement)."""

    def __init__(self, params: DeformableParams) -> None:
        super().__init__()
        self.layers = nn.ModuleList(
            DeformableDecoderLayer(params) for _ in range(params.decoder_layers)
        )

    def forward(
        self,
        x: Tensor,
        query_pos: Tensor,
        reference: Tensor,
        memory: Tensor,
        tokens: Tokens,
        box_heads: Sequence[nn.Module],
    ) -> list[Decoded]:
        """Run the layers.

        Args:
            x, query_pos: [M, N, C].
            reference: [M, N, 2], the points around which the first layer reads.
            box_heads: one per layer, [M, N, C] -> [M, N, 4]: the change of a reference's logits.
        """
        layers = []
        for layer, head in zip(self.layers, box_heads, strict=True):
            valid, _ = tokens.extra  # [M, levels, 2]
            if reference.shape[-1] == 4:
                valid = torch.cat([valid, valid], -1)
            x = layer(x, query_pos, reference[:, :, None] * valid[:, None], memory, tokens)
            with torch.autocast(x.device.type, enabled=False):
                change = head(x.float())
                start = F.pad(logit(reference), (0, 4 - reference.shape[-1]))
                boxes = (change + start).sigmoid()
            layers.append(Decoded(x, boxes))
            reference = boxes.detach()
        return layers


def logit(probability: Tensor) -> Tensor:
    """Compute the inverse of the sigmoid; finite also at 0 and 1."""
    return (probability.clamp(min=1e-5) / (1 - probability).clamp(min=1e-5)).log()


def _attention(params: DeformableParams) -> DeformableAttention:
    sizes = params.d_model, params.num_heads, params.feature_levels, params.points
    return DeformableAttention(*sizes)


def _xavier(*layers: nn.Linear) -> None:
    for layer in layers:
        nn.init.xavier_uniform_(layer.weight)
