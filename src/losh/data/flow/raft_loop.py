"""RAFT's iterations (Teed and Deng, ECCV 2020, section 3.3), arranged for a CUDA device.

They give the flow of ptlflow's modules up to rounding, with a third of the operators. Maps stay
channels-last, as tensor cores take them, and what no iteration changes is computed once.
"""

from typing import Any, NamedTuple

import torch
from torch import Tensor, nn
from torch.nn import functional


class _Correlation:
    """The pyramid of all correlations of two maps [B, C, h, w], and the look-up in it."""

    def __init__(self, source: Tensor, target: Tensor, levels: int, radius: int) -> None:
        queries = source.flatten(2).transpose(1, 2) * source.shape[1] ** -0.5
        steps = torch.arange(-radius, radius + 1, dtype=source.dtype, device=source.device)
        window = torch.stack(torch.meshgrid(steps, steps, indexing="ij"), -1)
        self.volumes, scales, offsets = list[Tensor](), [], []
        for level in range(levels):
            # Pooling is linear, and the features are far smaller than their correlations.
            target = functional.avg_pool2d(target, 2) if level else target
            height, width = target.shape[2:]
            self.volumes.append(queries.bmm(target.flatten(2)).view(-1, 1, height, width))
            cell = torch.stack([steps.new_full((), 2 / side) for side in (width, height)])
            scales.append(cell / 2**level)
            offsets.append((window + 0.5) * cell - 1)
        self.scales = torch.stack(scales)[:, None, None, None]
        self.offsets = torch.stack(offsets)[:, None]

    def __call__(self, matches: Tensor) -> Tensor:
        """Sample a window of each level around `matches` [B, 2, h, w] -> [B, windows, h, w]."""
        count, _, height, width = matches.shape
        centres = matches.permute(0, 2, 3, 1).reshape(-1, 1, 1, 2)
        grids = torch.addcmul(self.offsets, centres, self.scales)
        # With aligned corners cuDNN would sample, and it takes only 65,535 cells (pytorch#88380).
        windows = [
            functional.grid_sample(volume, grid, align_corners=False).view(count, height, width, -1)
            for volume, grid in zip(self.volumes, grids, strict=True)
        ]
        return torch.cat(windows, -1).permute(0, 3, 1, 2)


class _Gate(NamedTuple):
    """Convolutions of the GRU side by side, without the channels of the constant context."""

    weight: Tensor
    padding: Any
    constant: Tensor
    """What the context and the biases add."""

    @classmethod
    def of(cls, layers: list[nn.Conv2d], hidden: int, context: Tensor) -> "_Gate":
        weight, padding = torch.cat([layer.weight for layer in layers]), layers[0].padding
        bias = torch.cat([layer.bias for layer in layers if layer.bias is not None])
        of_state, of_context, of_motion = weight.tensor_split(
            [hidden, hidden + context.shape[1]], 1
        )
        constant = functional.conv2d(context, _channels_last(of_context), bias, padding=padding)
        return cls(_channels_last(torch.cat([of_state, of_motion], 1)), padding, constant)

    def __call__(self, inputs: Tensor) -> Tensor:
        return functional.conv2d(inputs, self.weight, padding=self.padding).add_(self.constant)


def iterate(
    network: Any, source: Tensor, target: Tensor, state: Tensor, context: Tensor, cells: Tensor
) -> tuple[Tensor, Tensor]:
    """Run all iterations of ptlflow's `raft` or `raft_small`; return the last state and flow.

    Args:
        source, target: the features of the two frames, [B, C, h, w] like all others.
        state, context: the GRU's first state, and its constant input.
        cells: each cell's own (x, y).
    """
    update, hidden = network.update_block, state.shape[1]
    encoder, gru = update.encoder, update.gru
    look_up = _Correlation(source, target, network.corr_levels, network.corr_radius)
    state, context, cells = map(_channels_last, (state, context, cells))
    passes = [  # RAFT's GRU runs along rows and then along columns, RAFT-small's once
        [
            _Gate.of([getattr(gru, f"conv{gate}{end}") for gate in gates], hidden, context)
            for gates in ("zr", "q")
        ]
        for end in (("",) if hasattr(gru, "convz") else ("1", "2"))
    ]
    of_windows = [layer for name, layer in encoder.named_children() if name.startswith("convc")]
    # Two empty channels are the flow's place, and bring RAFT's 126 to a number for tensor cores.
    weight = _channels_last(functional.pad(encoder.conv.weight, (0, 0, 0, 0, 0, 0, 0, 2)))
    bias, flow = functional.pad(encoder.conv.bias, (0, 2)), torch.zeros_like(cells)
    for _ in range(network.iters):
        windows = look_up(cells + flow)
        for layer in of_windows:
            windows = layer(windows).relu_()
        both = torch.cat([windows, encoder.convf2(encoder.convf1(flow).relu_()).relu_()], 1)
        motion = functional.conv2d(both, weight, bias, padding=encoder.conv.padding).relu_()
        inputs = torch.cat([state, motion], 1)
        inputs[:, -2:] = flow
        for i, (of_gates, of_candidate) in enumerate(passes):
            if i:
                inputs[:, :hidden] = state
            renewed, kept = of_gates(inputs).sigmoid_().chunk(2, 1)
            inputs[:, :hidden].mul_(kept)
            state = state.lerp(of_candidate(inputs).tanh_(), renewed)
        flow = flow + update.flow_head(state)
    return state, flow


def _channels_last(maps: Tensor) -> Tensor:
    return maps.contiguous(memory_format=torch.channels_last)
