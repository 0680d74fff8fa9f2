"""LoSh's three parts on plain tensors, for any network (Yuan et al., CVPR 2024, arXiv 2306.08736).

Run your network on the long sentence and on its short text, with shared weights and one target.
Then add `LongShortAttention` after an encoder layer, `intersection_loss` on both streams' masks,
and `consistency_loss` on the visual features. Defaults are those of our published recipes.

"Ours" marks what the paper's abstract, figure and released code leave open; we have not read its
text. This file needs only torch, so you can copy it (Apache-2.0). The workflow trains with it.
These three come first, and you can stop reading after them.
"""

from __future__ import annotations

import math
from contextlib import nullcontext
from typing import Any, NamedTuple

import torch
import torch.nn.functional as F
from torch import Tensor, nn

__all__ = ["LongShortAttention", "consistency_loss", "intersection_loss"]

GATE = 0.5
"""Mask probabilities up to here are zero in the hard form of the intersection."""
RELATIVE, SLACK = 0.01, 0.5
"""Of the occlusion check (Sundaram et al., ECCV 2010). The slack is in squared pixels."""
LEAST_VISIBLE = 0.25
"""A pair of frames with a smaller share of cells that pass that check spans a scene cut (ours)."""
WHOLLY = 0.999
"""A bilinear sample of less weight touches the outside or padding."""


class LongShortAttention(nn.Module):
    """Let the long stream attend to the short one, and the short one to itself.

        A(X, S) = LayerNorm(MultiHead(query = X + pos, key = S + pos, value = S))
        long, short = long + A_long(long, short), short + A_short(short, short)

    The formula is the paper's figure. Heads, positions, dropout and initial weights are ours.

    Args:
        dim: D, the channels of a token; a multiple of `heads`.
        dropout: of the attention weights. The recipes take their base's: 0 on SgMg, else 0.1.
        start: the initial weights of A_long. Take "zero" in a trained network: the layer then has
            no effect at first, like A_short. With "aligned", a token attends to the similar tokens
            of the short stream, and changes by half of a normalised token.
    """

    def __init__(
        self, dim: int, heads: int, *, dropout: float = 0.0, start: str = "aligned"
    ) -> None:
        super().__init__()
        _require_option("start", start, "aligned", "zero")
        if min(dim, heads) < 1 or dim % heads:
            raise ValueError(f"dim must be a positive multiple of heads, not {dim} and {heads}")
        if not 0 <= dropout <= 1:
            raise ValueError(f"dropout must be from 0 to 1, not {dropout}")
        self.dim = dim
        self.long = self._make_layer(dim, heads, dropout, aligned=start == "aligned")
        self.short = self._make_layer(dim, heads, dropout, aligned=False)

    def reset_parameters(self) -> None:
        """Set all weights to the layer's `start`, also trained ones.

        Call it after your network's own initialisation of its matrices or norms, and after
        `from_pretrained` of a checkpoint without this layer. transformers 5.23 does not need that,
        unless your own `_init_weights` fails to call the inherited one.
        """
        self.long.reset_parameters()
        self.short.reset_parameters()

    def forward(
        self,
        long: Tensor,
        short: Tensor,
        *,
        long_pos: Tensor | None = None,
        short_pos: Tensor | None = None,
        long_pad: Tensor | None = None,
        short_pad: Tensor | None = None,
        _layouts: tuple[Any, Any] | None = None,  # the workflow's, which also know their levels
    ) -> tuple[Tensor, Tensor]:
        """Update `long` [B, L, D] and `short` [B, S, D]; return both, in these shapes.

        A stream's positional encoding has its shape. Its padding is bool [B, L] or [B, S], with
        True for padding. Nothing attends to the long stream, so `long_pad` changes no result.
        Transpose tokens of [S, B, D] first: clips would read each other, unless `short_pad` tells.

        Raises:
            RuntimeError: in a training, the layer is frozen at the start "zero".
        """
        if self.training and torch.is_grad_enabled():
            _require_effect(self.long)
        _require("long", long, ("B", "L", self.dim))
        _require("short", short, (long.shape[0], "S", self.dim))
        for_long, for_short = Layout(long_pos, long_pad), Layout(short_pos, short_pad)
        for name, x, layout in (("long", long, for_long), ("short", short, for_short)):
            _require(f"{name}_pos", layout.pos, x.shape)
            _require(f"{name}_pad", layout.pad, x.shape[:2], is_mask=True)
        for_long, for_short = _layouts or (for_long, for_short)
        crossed = self.long(long, short, for_long, for_short)
        return crossed, self.short(short, short, for_short, for_short)

    def _make_layer(self, dim: int, heads: int, dropout: float, aligned: bool) -> ResidualAttention:
        return ResidualAttention(_StartAttention(dim, heads, dropout), aligned)


def intersection_loss(
    long_logits: Tensor, short_logits: Tensor, reduction: str = "mean", *, form: str = "hard"
) -> Tensor:
    """Measure how much of the long text's mask lies outside the short text's, from 0 to 1.

        loss = 1 - (sum(a * b) + 1) / (sum(a) + 1),  a = sigmoid(long), b = sigmoid(short)

    The sums run over a mask's pixels, in at least float32. The released code has this formula, at
    weight 0.8, both in the loss and in the cost that matches one query for both streams.

    Args:
        long_logits, short_logits: [..., H, W] of the same queries, before the sigmoid.
            Probabilities raise no error, but two equal, confident masks then cost about 0.4.
        reduction: "mean" or "sum" over masks, 0 if there are none. "none" gives [...], the term to
            add to the matching cost.
        form: "hard" zeroes probabilities up to 0.5, which get no gradient. "soft" (ours) does not.
    """
    _require_option("form", form, "hard", "soft")
    _require("long_logits", long_logits, (*long_logits.shape[:-2], "H", "W"))
    _require("short_logits", short_logits, long_logits.shape)
    a, b = _at_least_float32(long_logits).sigmoid(), _at_least_float32(short_logits).sigmoid()
    if form == "hard":
        a, b = F.threshold(a, GATE, 0.0), F.threshold(b, GATE, 0.0)
    return _reduce(1 - ((a * b).sum((-2, -1)) + 1) / (a.sum((-2, -1)) + 1), reduction)


def consistency_loss(
    features: Tensor,
    neighbour: Tensor,
    flow: Tensor,
    backward: Tensor | None = None,
    *,
    distance: str = "cosine",
    pad: Tensor | None = None,
    neighbour_pad: Tensor | None = None,
    stride: float | None = None,
    flow_stride: float = 1,
    reduction: str = "mean",
) -> Tensor:
    """Compare a frame's visual features with its neighbour's, warped along the optical flow.

        loss = mean over cells x of 1 - cos(features(x), neighbour(x + flow(x)))

    A cell counts unless it is padding, leaves the frame or is mostly occluded. A pair of frames
    without such a cell gives 0, and one whose flow is not finite NaN. It runs in at least float32.
    A pair also gives 0 if over three quarters of its cells are occluded, as across a scene cut.
    The warping is the paper's. The distance, the occlusion check and the averages are ours. So is
    the recipes' weight: 40, for the mean over the maps of strides 4 and 8.

    Args:
        features, neighbour: [B, C, h, w]. Both get a gradient, unless you detach one.
        flow: [B, 2, H, W] from the frame to its neighbour, first to the right, then down. It may
            have any size, and is in its own pixels. Each cell takes the mean over its area.
        backward: the flow from the neighbour back, of the same shape; it adds `not_occluded`.
        distance: "cosine", "l1" (mean over channels) or "l2" (root mean square).
        pad, neighbour_pad: bool [B, h, w], with True for padding.
        stride: the frame's pixels per cell, for maps whose last cells overhang the frame.
            None: the maps and the flow cover the same area.
        flow_stride: the frame's pixels per pixel of the flow, for `stride` and the check's slack.
        reduction: "mean" or "sum" over the B pairs, 0 if there are none; "none" gives [B].
    """
    _require_option("distance", distance, "cosine", "l1", "l2")
    _require("features", features, ("B", "C", "h", "w"))
    batch, _, h, w = features.shape
    _require("neighbour", neighbour, features.shape)
    _require("flow", flow, (batch, 2, "H", "W"))
    _require("backward", backward, flow.shape)
    _require("pad", pad, (batch, h, w), is_mask=True)
    _require("neighbour_pad", neighbour_pad, (batch, h, w), is_mask=True)
    if min(*features.shape[1:], *flow.shape[2:], flow_stride, 1 if stride is None else stride) <= 0:
        raise ValueError("channels, heights, widths and strides must be above 0")
    features = _at_least_float32(features)
    neighbour, flow = neighbour.to(features.dtype), flow.to(features.dtype)
    if not batch:  # an older torch cannot sample it
        return _reduce((features + neighbour).sum((1, 2, 3)), reduction)

    seen = torch.ones_like(flow[:, 0], dtype=torch.bool)
    if backward is not None:
        seen = not_occluded(flow, backward.to(flow.dtype), flow_stride)
    shift, seen = pool_flow(flow, seen, (h, w), None if stride is None else stride / flow_stride)
    if pad is not None:
        features, seen = features.masked_fill(pad[:, None], 0), seen & ~pad
    if backward is not None:  # the few cells that pass by chance would weigh as much as a pair
        cells = h * w if pad is None else (~pad).sum((1, 2))
        seen = seen & (seen.sum((1, 2)) >= LEAST_VISIBLE * cells)[:, None, None]
    if neighbour_pad is not None:
        neighbour = neighbour.masked_fill(neighbour_pad[:, None], 0)
    warped, inside = warp(neighbour, neighbour_pad, shift)
    if distance == "cosine":
        apart = 1 - (F.normalize(features, eps=1e-6) * F.normalize(warped, eps=1e-6)).sum(1)
    elif distance == "l2":  # not sqrt, whose gradient is infinite where both frames are equal
        apart = (features - warped).norm(dim=1) / features.shape[1] ** 0.5
    else:
        apart = (features - warped).abs().mean(1)
    valid = seen & inside
    of_pairs = apart.masked_fill(~valid, 0).sum((1, 2)) / valid.sum((1, 2)).clamp(min=1)
    both = flow if backward is None else flow + backward  # NaN fails each check, and would give 0
    return _reduce(of_pairs.masked_fill(~both.sum((1, 2, 3)).isfinite(), math.nan), reduction)


# The attention's layers, and their initial weights.


class Layout(NamedTuple):
    """A stream's positional encoding [B, S, D] and padding [B, S]."""

    pos: Tensor | None
    pad: Tensor | None


class ResidualAttention(nn.Module):
    """One stream's update X + A(X, S), see `LongShortAttention`."""

    def __init__(self, attention: Attention, aligned: bool) -> None:
        super().__init__()
        self.attention, self.norm = attention, nn.LayerNorm(attention.out_proj.in_features)
        self._aligned = aligned
        self._set_start()
        _tell_parts_the_start(self)

    def reset_parameters(self) -> None:
        """Set all weights to their start, with the random draws of a new layer."""
        Attention.reset_parameters(self.attention)
        self._set_start()

    def _set_start(self) -> None:
        _start_inputs(self.attention, self._aligned)
        _start_output(self.attention.out_proj, self._aligned)
        _start_norm(self.norm, self._aligned)

    def forward(self, x: Tensor, short: Tensor, for_x: Layout, for_short: Layout) -> Tensor:
        """Update x [B, L, D] from the short stream [B, S, D] -> [B, L, D]."""
        value = short.view_as(short)  # keeps the order of the gradients' sum, and so its rounding
        key = value if for_short.pos is None else value + for_short.pos
        query = x if for_x.pos is None else x + for_x.pos
        return x + self.norm(_tokens_of(self.attention(query, key, value, for_short.pad)))


class Attention(nn.Module):
    """Multi-head attention, softmax(Q K^T / sqrt(d)) V. The workflow's bases use it too.

    It has the weights of nn.MultiheadAttention, and stays fused where keys and values differ.
    """

    def __init__(self, width: int, heads: int, dropout: float = 0.0) -> None:
        super().__init__()
        self.heads, self.dropout = heads, dropout
        self.in_proj_weight = nn.Parameter(torch.empty(3 * width, width))
        self.in_proj_bias = nn.Parameter(torch.empty(3 * width))
        self.out_proj = nn.Linear(width, width)
        nn.init.zeros_(self.out_proj.bias)
        _start_inputs(self, aligned=False)

    def reset_parameters(self) -> None:
        """Draw the weights of a new layer."""
        nn.Linear.reset_parameters(self.out_proj)
        nn.init.zeros_(self.out_proj.bias)
        _start_inputs(self, aligned=False)

    def forward(
        self, query: Tensor, key: Tensor, value: Tensor, pad: Tensor | None = None
    ) -> Tensor:
        """Attend from query [B, L, D] to key and value [B, S, D] -> [B, L, D].

        `pad` [B, S] marks keys to ignore. A row of nothing else attends to all, to stay finite.
        """
        weights, biases = self.in_proj_weight.chunk(3), self.in_proj_bias.chunk(3)
        split = self.heads, query.shape[2] // self.heads
        q, k, v = (  # [B, S, D] -> [B, heads, S, d]
            F.linear(x, weights[i], biases[i]).unflatten(2, split).transpose(1, 2)
            for i, x in enumerate((query, key, value))
        )
        mask = None if pad is None else (~pad | pad.all(1, keepdim=True))[:, None, None]
        out = self._attend(q, k, v, mask, self.dropout if self.training else 0.0)
        return self.out_proj(out.transpose(1, 2).flatten(2))

    def _attend(self, q: Tensor, k: Tensor, v: Tensor, mask: Tensor | None, p: float) -> Tensor:
        if hasattr(F, "scaled_dot_product_attention"):  # since torch 2.0
            return F.scaled_dot_product_attention(q, k, v, attn_mask=mask, dropout_p=p)
        scores = (q / q.shape[3] ** 0.5) @ k.transpose(2, 3)
        scores = scores if mask is None else scores.masked_fill(~mask, -math.inf)
        return F.dropout(scores.softmax(3), p) @ v


def _start_inputs(attention: Attention, aligned: bool) -> None:
    """Initialise the projections of query, key and value: at random, or aligned as [2 I, 2 I, I].

    A gain of zero passes no gradient to the projections, and random projections give the gain
    nothing to let through. Doubled queries and keys blur pretrained tokens less.
    """
    weight = nn.init.xavier_uniform_(attention.in_proj_weight)
    nn.init.zeros_(attention.in_proj_bias)
    if aligned:
        query, key, value = (_diagonal(weight, i * weight.shape[1]) for i in range(3))
        weight.detach().copy_(2 * query + 2 * key + value)


def _start_output(projection: nn.Linear, aligned: bool) -> None:
    """Initialise the projection of the result: at random, or aligned as I."""
    weight = nn.init.xavier_uniform_(projection.weight)
    nn.init.zeros_(projection.bias)
    if aligned:
        weight.detach().copy_(_diagonal(weight, 0))


def _start_norm(norm: nn.LayerNorm, aligned: bool) -> None:
    nn.init.constant_(norm.weight, 0.5 if aligned else 0.0)
    nn.init.zeros_(norm.bias)


def _diagonal(like: Tensor, row: int) -> Tensor:
    """Return zeros with an identity matrix from `row` on; torch.eye cannot fill FSDP's shards."""
    return torch.ones_like(like).triu(-row).tril(-row)


# Optical flow.


def not_occluded(flow: Tensor, backward: Tensor, flow_stride: float = 1) -> Tensor:
    """Return where the flow back leads to the start, [B, 2, H, W] twice -> bool [B, H, W].

    |f + g|^2 < 0.01 (|f|^2 + |g|^2) + 0.5 px^2, with f = flow(x) and g = backward(x + f).
    """
    back, inside = warp(backward, None, flow)
    limit = RELATIVE * (flow.square().sum(1) + back.square().sum(1)) + SLACK / flow_stride**2
    return inside & ((flow + back).square().sum(1) < limit)


def warp(source: Tensor, pad: Tensor | None, flow: Tensor) -> tuple[Tensor, Tensor]:
    """Sample source [B, C, h, w] bilinearly at x + flow(x), for flow [B, 2, h, w] in cells.

    Also returns where a sample lies wholly in the frame and off the source's `pad`, bool [B, h, w].
    """
    height, width = flow.shape[-2:]
    row = torch.arange(height, device=flow.device, dtype=flow.dtype)[:, None]
    column = torch.arange(width, device=flow.device, dtype=flow.dtype)
    # With align_corners=False the centre of cell i of n lies at (2 i + 1) / n - 1.
    x = (2 * (column + flow[:, 0]) + 1) / width - 1
    y = (2 * (row + flow[:, 1]) + 1) / height - 1
    real = torch.ones_like(source[:, :1]) if pad is None else (~pad)[:, None].to(source.dtype)
    grid = torch.stack([x, y], dim=-1)
    fetched = F.grid_sample(torch.cat([source, real], 1), grid, align_corners=False)
    return fetched[:, :-1], fetched[:, -1] > WHOLLY


def pool_flow(
    flow: Tensor, seen: Tensor, size: tuple[int, int], cell: float | None
) -> tuple[Tensor, Tensor]:
    """Average flow [B, 2, H, W] over (h, w) cells, which span it or have `cell` px a side.

    Returns it in cells, [B, 2, h, w], and the cells that are mostly `seen` [B, H, W].
    """
    (h, w), (height, width) = size, flow.shape[-2:]
    tall, wide = cell or height / h, cell or width / w
    whole = torch.cat([flow, seen[:, None].to(flow.dtype)], 1)
    if tall == wide == int(wide) and (h, w) == (math.ceil(height / tall), math.ceil(width / wide)):
        pooled = F.avg_pool2d(whole, int(wide), ceil_mode=True)
    else:
        rows = area_weights(h, tall, height, flow.device).to(flow.dtype)
        columns = area_weights(w, wide, width, flow.device).to(flow.dtype)
        autocast = getattr(torch, "autocast", None)  # since torch 1.10; it would round the flow
        with autocast(flow.device.type, enabled=False) if autocast else nullcontext():
            pooled = (rows @ whole @ columns.T).to(flow.dtype)
    return torch.stack([pooled[:, 0] / wide, pooled[:, 1] / tall], 1), pooled[:, 2] > 0.5


def area_weights(cells: int, cell: float, pixels: int, device: torch.device) -> Tensor:
    """Return each pixel's share of each cell of `cell` px along one side, [cells, pixels]."""
    start = torch.arange(cells, device=device).float()[:, None] * cell
    pixel = torch.arange(pixels, device=device).float()
    shared = (torch.minimum(start + cell, pixel + 1) - torch.maximum(start, pixel)).clamp(min=0)
    return shared / shared.sum(1, keepdim=True).clamp(min=1e-6)


# Types, reductions and the checks of arguments.


def _at_least_float32(x: Tensor) -> Tensor:
    return x if x.dtype == torch.float64 else x.float()


def _reduce(losses: Tensor, reduction: str) -> Tensor:
    _require_option("reduction", reduction, "mean", "sum", "none")
    if reduction == "none":
        return losses
    return losses.sum() if reduction == "sum" else losses.sum() / max(losses.numel(), 1)


def _require_option(name: str, value: str, *known: str) -> None:
    if value not in known:
        raise ValueError(f"{name} must be one of {', '.join(known)}, not {value!r}")


def _require_effect(layer: ResidualAttention) -> None:
    """Raise a RuntimeError if the layer's norm is frozen at zero, and so passes nothing."""
    weights = [x for x in layer.norm.parameters() if x.numel()]  # a shard may be empty
    if weights and not any(x.requires_grad for x in weights) and not any(x.any() for x in weights):
        raise RuntimeError(
            'LongShortAttention is frozen at the start "zero", so it would never have an effect. '
            "Call requires_grad_(True) on it, or with peft list it in modules_to_save. To leave "
            "it out on purpose, call eval() on it"
        )


def _require(
    name: str, x: Tensor | None, shape: tuple[int | str, ...], is_mask: bool = False
) -> None:
    """Raise a ValueError for a tensor of another type or shape; a letter stands for any size."""
    if x is None:
        return
    fits = x.dim() == len(shape) and all(
        isinstance(size, str) or size == x.shape[axis] for axis, size in enumerate(shape)
    )
    if not fits or not (x.dtype == torch.bool if is_mask else x.is_floating_point()):
        kind, sizes = "bool (True = padding)" if is_mask else "float", ", ".join(map(str, shape))
        raise ValueError(f"{name} must be {kind} [{sizes}], not {x.dtype} {list(x.shape)}")


# Only for FSDP, transformers, hooks of torch's attention, and pickles of earlier releases.
# The method needs nothing from here on.


def _tell_parts_the_start(layer: ResidualAttention) -> None:
    """Let each part reset itself: FSDP and transformers initialise each alone, in any order."""
    layer.norm.__class__ = _StartLayerNorm
    for part in layer.modules():
        vars(part)["_aligned"] = layer._aligned
    if isinstance(layer.attention, _StartAttention):
        layer.attention._followers = layer.attention.out_proj, layer.norm


class _StartAttention(Attention, nn.MultiheadAttention):  # type: ignore[misc]
    """Of torch's class too, since transformers initialises `in_proj_weight` in no other."""

    _aligned = False
    _followers: tuple[Any, ...] = ()

    def __init__(self, width: int, heads: int, dropout: float) -> None:
        nn.MultiheadAttention.__init__(self, width, heads, dropout)
        self.heads, self.batch_first = heads, True
        self.out_proj.__class__ = _StartLinear  # a new one would draw random numbers

    def reset_parameters(self) -> None:
        _start_inputs(self, self._aligned)

    def _reset_parameters(self) -> None:
        """Set the start for transformers' `_init_weights`, which would next set the gain to 1."""
        for part in (self, *self._followers):
            if not getattr(next(part.parameters()), "_is_hf_initialized", False):  # not loaded
                part.reset_parameters()
        for part in self._followers:
            part._is_hf_initialized = True

    def forward(self, *inputs: Any, **options: Any) -> Any:
        """With keywords of torch's layer, as a hook may add them, give its tuple."""
        is_ours = options.keys() <= {"query", "key", "value", "pad"}
        return (Attention if is_ours else nn.MultiheadAttention).forward(self, *inputs, **options)


class _StartLinear(nn.Linear):
    _aligned = False

    def reset_parameters(self) -> None:
        _start_output(self, self._aligned)


class _StartLayerNorm(nn.LayerNorm):
    _aligned = False

    def reset_parameters(self) -> None:
        _start_norm(self, self._aligned)


def _tokens_of(attended: Tensor | tuple[Tensor, Any]) -> Tensor:
    """Drop the weights that `_StartAttention` gives to a hook."""
    return attended[0] if isinstance(attended, tuple) else attended


# A pickle of 0.13.0 lacks the first, and one of 0.14.0 names the second.
_layer: Any = ResidualAttention
_layer._aligned, _layer._reset_unless_loaded = False, ResidualAttention.reset_parameters
