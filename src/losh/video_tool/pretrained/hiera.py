"""SAM 2's image encoder, Hiera, without the work whose results nothing reads."""

from functools import cache
from typing import Any

import torch.nn.functional as F
from torch import Tensor, nn

from losh.networks.pretrained.weights import set_existing
from losh.networks.products import attention


def trim_encoder(encoder: Any, side: int) -> None:
    """Make transformers' `Sam2VisionModel` faster, for inference at one input side in px.

    Its features stay the same. Of its position encodings, only that of stride 16 keeps its size.
    """
    hiera = encoder.backbone
    for block in hiera.blocks:
        set_existing(block, attn=_Attention(block.attn))
    set_existing(hiera, _get_pos_embed=cache(hiera._get_pos_embed))

    def only_at_stride_16(_: nn.Module, given: tuple[Any, ...]) -> tuple[Any, ...]:
        shape, *rest = given
        return given if shape[-1] == side // 16 else ((*shape[:2], 1, 1), *rest)

    encoder.neck.position_encoding.register_forward_pre_hook(only_at_stride_16)


class _Attention(nn.Module):
    """Hiera's attention with pooled queries. That of transformers also computes unused weights."""

    def __init__(self, usual: Any) -> None:
        super().__init__()
        self.qkv, self.proj = usual.qkv, usual.proj
        self.heads, self.stride = usual.num_attention_heads, usual.query_stride

    def forward(self, hidden_states: Tensor, **_: Any) -> Tensor:
        """[B, H, W, C] -> [B, H / stride, W / stride, D]."""
        q, k, v = self.qkv(hidden_states).chunk(3, -1)
        if self.stride:
            q = F.max_pool2d(q.contiguous().movedim(-1, 1), self.stride).movedim(1, -1)
        heads = (x.flatten(1, 2).unflatten(2, (self.heads, -1)).transpose(1, 2) for x in (q, k, v))
        return self.proj(attention(*heads).transpose(1, 2).reshape(q.shape))
