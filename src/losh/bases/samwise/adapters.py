"""SAMWISE's trained layers: the cross-modal temporal adapter, and the correction head.

Maps are [B, T, h, w, C]. D is an adapter's width.
"""

import torch
from torch import Tensor, nn

from losh.bases.samwise.parameters import Parameters
from losh.networks.batch_norm import SharedBatchNorm
from losh.networks.losh.layers import Attention, text_position


class Adapter(nn.Module):
    """Lets a stage's pixels and the words modulate each other (the paper's CMT adapter)."""

    def __init__(self, channels: int, text_width: int, params: Parameters) -> None:
        super().__init__()
        width = params.adapter_dim
        self.down = _Projection(nn.Conv2d(channels, width, 1, bias=False))
        self.up = _Projection(nn.ConvTranspose2d(width, channels, 1, bias=False))
        self.text_down = nn.Linear(text_width, width, bias=False)
        self.text_up = nn.Linear(width, text_width, bias=False)
        self.to_words = Attention(width, params.num_heads)
        self.to_pixels = Attention(width, params.num_heads)

    def forward(
        self, pixels: Tensor, mixed: Tensor, words: Tensor, pad: Tensor
    ) -> tuple[Tensor, Tensor]:
        """Return what is added to the stage's output, and to the words [B, S, text_width].

        Args:
            pixels: the result of `down`. The words attend to its mean over the frames.
            mixed: the same after the attention across frames.
            pad: [B, S]. The release attends to padded words too, so that its masks depend on the
                other sentences of a batch.
        """
        words, mean, cells = (
            self.text_down(words),
            pixels.mean(1).flatten(1, 2),
            mixed.flatten(1, 3),
        )
        cells = cells * self.to_words(cells, words, words, pad)
        words = words * self.to_pixels(words, mean, mean)
        return self.up(cells.view(mixed.shape)), self.text_up(words)


class _Projection(nn.Module):
    """A 1 x 1 convolution, batch norm and ReLU."""

    def __init__(self, conv: nn.Conv2d | nn.ConvTranspose2d) -> None:
        super().__init__()
        self.conv, self.norm = conv, SharedBatchNorm(conv.out_channels)

    def forward(self, x: Tensor) -> Tensor:
        maps = self.norm(self.conv(x.flatten(0, 1).movedim(3, 1))).relu_()
        return maps.movedim(1, 3).unflatten(0, x.shape[:2])


class HierarchicalSelectiveAttention(nn.Module):
    """Self-attention across a clip's frames, within windows of `window` x `window` cells (HSA)."""

    def __init__(self, window: int, params: Parameters) -> None:
        super().__init__()
        width, self.window = params.adapter_dim, window
        self.place = nn.Parameter(torch.empty(1, 1, 1, window**2, width))
        nn.init.trunc_normal_(self.place, std=0.02)
        self.norm = nn.LayerNorm(width)
        self.attention = Attention(width, params.num_heads, params.dropout)
        self.linear = nn.Linear(width, width)

    def forward(self, x: Tensor) -> Tensor:
        """Add the attention's result. The time code spans the clip, whatever its length."""
        n, (frames, width) = self.window, (x.shape[1], x.shape[4])
        time = text_position(x.new_zeros(1, frames, dtype=torch.bool), width)
        # [B, T, h, w, D] -> [B, h / n, w / n, T, n, n, D]
        windows = x.unflatten(3, (-1, n)).unflatten(2, (-1, n)).permute(0, 2, 4, 1, 3, 5, 6)
        tokens = windows + (time.view(frames, 1, 1, width) + self.place.view(n, n, width))
        tokens = self.norm(tokens.reshape(-1, frames * n * n, width))
        read = self.linear(self.attention(tokens, tokens, tokens)).view(windows.shape)
        return x + read.permute(0, 3, 1, 4, 2, 5, 6).reshape(x.shape)


class CorrectionHead(nn.Module):
    """Tells whether a pass without memory sees another object (the conditional memory encoder).

    Attributes:
        is_trained: false until a clip has been long enough for its loss. It must not switch before.
    """

    def __init__(self, params: Parameters) -> None:
        super().__init__()
        width = params.d_model
        self.token, self.head = nn.Embedding(1, width), nn.Linear(width, 2)
        self.layer = nn.TransformerEncoderLayer(
            width, params.num_heads, params.ffn_dim, params.dropout, batch_first=True
        )
        self.is_trained = nn.Buffer(torch.tensor(False))

    def forward(self, tracked: Tensor, fresh: Tensor) -> Tensor:
        """Compare the two passes' tokens, [E, 256] each -> logits of (same, other), [E, 2]."""
        tokens = torch.stack([self.token.weight.expand_as(tracked), tracked, fresh], 1)
        return self.head(self.layer(tokens)[:, 0]).float()
