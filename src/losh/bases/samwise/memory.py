"""SAM 2's memory of earlier frames as SAMWISE uses it, on the layers of transformers' model.

No frame was prompted, so none is kept for good. N = h w cells.
"""

from collections import deque
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn
from torch.utils.checkpoint import checkpoint

from losh.networks.constants import kept_by_shape
from losh.networks.losh.layers import sine_position

FRAMES, POINTERS = 6, 15
"""Recent frames whose maps, and whose object pointers, are read."""
_BLOCK = 1024
"""Queries and keys that a CPU takes at once; their scores stay in its cache."""


@dataclass
class MemoryBank:
    """What E sentences remember of a video, the latest frame first."""

    maps: deque[Tensor] = field(default_factory=lambda: deque(maxlen=FRAMES))
    """Each [E, N, 64]."""
    pointers: deque[Tensor] = field(default_factory=lambda: deque(maxlen=POINTERS))
    """Each [E, 4, 64]."""
    frame: int = 0
    """Index of the next frame."""
    switched: Tensor | int = 0
    """[E]: the frame in which the correction head last switched."""


class Memory(nn.Module):
    """The memory encoder and the memory attention."""

    def __init__(self, sam: Any) -> None:
        super().__init__()
        self.encoder, self.norm = sam.memory_encoder, sam.memory_attention.layer_norm
        self.layers = nn.ModuleList(map(_Layer, sam.memory_attention.layers))
        self.no_memory, self.time = sam.no_memory_embedding, sam.memory_temporal_positional_encoding

    def forward(self, image: Tensor, bank: MemoryBank) -> Tensor:
        """Condition an image embedding [E, 256, h, w] on the bank -> the same shape."""
        if not bank.maps:
            return image + self.no_memory.view(-1, 1, 1)
        wide, narrow, turns = _codes(image, *image.shape[1:], self.time.shape[3])
        maps = torch.stack([*bank.maps], 1)  # [E, frames, N, 64]
        located = maps + narrow + self.time[: len(bank.maps), 0]
        keys, values = (torch.cat([x.flatten(1, 2), *bank.pointers], 1) for x in (located, maps))
        x = image.flatten(2).transpose(1, 2) + wide
        for layer in self.layers:
            x = layer(x, keys, values, turns, len(bank.maps))
        return self.norm(x).transpose(1, 2).unflatten(2, image.shape[2:])

    def remember(self, image: Tensor, masks: Tensor, pointer: Tensor, bank: MemoryBank) -> None:
        """Add a frame's embedding, mask logits [E, 1, H, W] and pointer [E, 256] to the bank."""
        encoded, _ = self.encoder(image, masks.sigmoid() * 20 - 10)
        bank.maps.appendleft(encoded.flatten(2).transpose(1, 2))
        bank.pointers.appendleft(pointer.unflatten(1, (-1, encoded.shape[1])))


class _Layer(nn.Module):
    """Self-attention, attention to the memory, and a feed-forward block; without dropout."""

    def __init__(self, usual: Any) -> None:
        super().__init__()
        self.self_attn, self.cross_attn = usual.self_attn, usual.cross_attn_image
        self.norms = nn.ModuleList([usual.layer_norm1, usual.layer_norm2, usual.layer_norm3])
        self.linear1, self.linear2 = usual.linear1, usual.linear2

    def forward(self, x: Tensor, keys: Tensor, values: Tensor, turns: Tensor, maps: int) -> Tensor:
        """Update cells [E, N, 256] by keys and values [E, S, 64], which begin with `maps` maps."""
        own = self.norms[0](x)
        x = x + _attend(self.self_attn, own, own, own, turns, 1)
        x = x + _attend(self.cross_attn, self.norms[1](x), keys, values, turns, maps)
        return x + self.linear2(self.linear1(self.norms[2](x)).relu())


def _attend(
    layer: Any, x: Tensor, keys: Tensor, values: Tensor, turns: Tensor, maps: int
) -> Tensor:
    """Run attention of one head with rotary positions, which the pointers' keys do not get.

    A query's weights sum to 1, so the values can be projected afterwards. The memory's have a
    quarter of the channels before that (ours).
    """
    q, k = _rotated(layer.q_proj(x), turns), layer.k_proj(keys)
    cells = maps * len(turns)
    if cells < k.shape[1]:
        of_maps, of_pointers = k.split([cells, k.shape[1] - cells], 1)
        k = torch.cat([_rotated(of_maps, turns), of_pointers], 1)
    else:
        k = _rotated(k, turns)
    if not x.is_cpu or values.shape[2] == k.shape[2] or k.shape[1] <= _BLOCK:
        mixed = F.scaled_dot_product_attention(q[:, None], k[:, None], values[:, None].to(q))[:, 0]
        return layer.o_proj(layer.v_proj(mixed))
    # The CPU's fused kernel takes only values as wide as the keys; the other keeps all scores.
    blocks = (q * q.shape[2] ** -0.5).split(_BLOCK, 1)
    run = partial(checkpoint, _mix, use_reentrant=False) if q.requires_grad else _mix
    return layer.o_proj(layer.v_proj(torch.cat([run(block, k, values) for block in blocks], 1)))


def _mix(q: Tensor, k: Tensor, v: Tensor) -> Tensor:
    """Compute softmax(q k^T) v for blocks of keys, and weigh these by their sums of exp."""
    parts, weights = [], []
    for keys, values in zip(k.split(_BLOCK, 1), v.split(_BLOCK, 1), strict=True):
        scores = (q @ keys.transpose(1, 2)).float()
        highest = scores.detach().amax(2, keepdim=True)
        total = scores.sub_(highest).exp_().sum(2, keepdim=True)
        parts.append(scores @ values / total)
        weights.append(highest + total.log())
    return (torch.stack(weights).softmax(0) * torch.stack(parts)).sum(0)


@kept_by_shape
def _codes(
    device: torch.device, channels: int, height: int, width: int, narrow: int
) -> tuple[Tensor, Tensor, Tensor]:
    """Return the position codes of a map's cells.

    They are the image's [1, N, channels], the memory's [1, N, narrow], and the axial rotary code,
    columns first: complex [N, channels / 2].
    """
    no_pad = torch.zeros(1, height, width, dtype=torch.bool, device=device)
    of_image, of_memory = (sine_position(no_pad, n).flatten(2).mT for n in (channels, narrow))
    rates = 10000.0 ** -(torch.arange(channels // 4, device=device) / (channels // 4))
    rows, columns = (torch.arange(n, device=device) for n in (height, width))
    angles = (torch.cartesian_prod(rows, columns).flip(1)[..., None] * rates).flatten(1)
    return 0.1 * of_image, of_memory, torch.polar(torch.ones_like(angles), angles)


def _rotated(x: Tensor, turns: Tensor) -> Tensor:
    """Turn the pairs of channels of one or more maps, [E, n N, C]."""
    pairs = torch.view_as_complex(x.float().unflatten(2, (-1, 2))).unflatten(1, (-1, len(turns)))
    return torch.view_as_real(pairs * turns).reshape(x.shape).to(x.dtype)
