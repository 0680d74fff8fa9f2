"""SAM 2's image encoder, Hiera, without the work whose results nothing reads."""

from functools import cache
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from losh.networks.constants import kept_by_shape
from losh.networks.pretrained.weights import set_existing
from losh.networks.products import attention


def trim_encoder(encoder: Any, side: int) -> None:
    """Make transformers' `Sam2VisionModel` faster, for inference at one input side in px.

    Its features stay the same. Of its position encodings, only that of stride 16 keeps its size.
    """
    hiera = encoder.backbone
    trim_attention(hiera)
    set_existing(hiera, _get_pos_embed=cache(hiera._get_pos_embed))

    def only_at_stride_16(_: nn.Module, given: tuple[Any, ...]) -> tuple[Any, ...]:
        shape, *rest = given
        return given if shape[-1] == side // 16 else ((*shape[:2], 1, 1), *rest)

    encoder.neck.position_encoding.register_forward_pre_hook(only_at_stride_16)


def trim_attention(hiera: Any, pads_late: bool = False) -> None:
    """Give the blocks of transformers' `Sam2HieraDetModel` a faster attention; weights stay.

    Args:
        pads_late: pad a map to whole windows only between the projections, see `_WindowAttention`.
    """
    for block in hiera.blocks:
        if pads_late and block.window_size and not block.query_stride:
            set_existing(block, attn=_WindowAttention(block.attn, block.window_size), window_size=0)
        else:
            set_existing(block, attn=_Attention(block.attn))


class _Attention(nn.Module):
    """Hiera's attention with pooled queries. That of transformers also computes unused weights."""

    def __init__(self, usual: Any) -> None:
        super().__init__()
        self.qkv, self.proj = usual.qkv, usual.proj
        self.heads, self.stride = usual.num_attention_heads, usual.query_stride

    def forward(self, hidden_states: Tensor, **_: Any) -> Tensor:
        """[B, H, W, C] -> [B, H / stride, W / stride, D]."""
        return self.proj(self._attend(self.qkv(hidden_states)))

    def _attend(self, qkv: Tensor) -> Tensor:
        q, k, v = qkv.chunk(3, -1)
        if self.stride:
            q = F.max_pool2d(q.contiguous().movedim(-1, 1), self.stride).movedim(1, -1)
        heads = (x.flatten(1, 2).unflatten(2, (self.heads, -1)).transpose(1, 2) for x in (q, k, v))
        return attention(*heads).transpose(1, 2).reshape(q.shape)


class _WindowAttention(_Attention):
    """Cuts the windows itself. A padded cell's query, key and value are just the bias."""

    def __init__(self, usual: Any, window: int) -> None:
        super().__init__(usual)
        self.window = window

    def forward(self, hidden_states: Tensor, **_: Any) -> Tensor:
        """[B, H, W, C] -> the same shape."""
        n, (count, height, width) = self.window, hidden_states.shape[:3]
        if height == width == n:
            return super().forward(hidden_states)
        rows, places = _window_rows(hidden_states, count, height, width, n)
        qkv = self.qkv(F.pad(hidden_states.flatten(0, 2), (0, 0, 1, 0))).index_select(0, rows)
        read = self._attend(qkv.unflatten(0, (-1, n, n))).flatten(0, 2)
        return self.proj(read.index_select(0, places)).view(hidden_states.shape)


@kept_by_shape
def _window_rows(
    device: torch.device, count: int, height: int, width: int, n: int
) -> tuple[Tensor, Tensor]:
    """Return the cells by window, numbered from 1 with 0 for padding, and each one's place."""
    total = count * height * width
    rows = torch.arange(1, total + 1, device=device).view(count, height, width)
    rows = F.pad(rows, (0, -width % n, 0, -height % n)).unfold(1, n, n).unfold(2, n, n).flatten()
    return rows, rows.argsort()[-total:]
