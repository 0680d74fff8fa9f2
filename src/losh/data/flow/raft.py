"""RAFT through ptlflow: load a checkpoint and estimate flow.

torch and ptlflow take seconds to import, so the functions do that: a process that only starts the
workers needs no more than `FlowEstimator.identity`.
"""

import importlib.metadata
from collections.abc import Sequence
from itertools import batched
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from losh.core.params import FlowParams
from losh.data.flow.checkpoints import checkpoint_digest, import_ptlflow, load_weights
from losh.data.flow.method import FlowMethod

if TYPE_CHECKING:
    import torch
    from ptlflow.models.base_model.base_model import BaseModel
    from torch import Tensor

EMBEDDED = {"raft_small": Path(__file__).parent / "weights" / "raft_small" / "model.safetensors"}
SMALLEST_SIDE = 128  # px: 4 pyramid levels of 1/8 cells, and the sampler divides by (cells - 1)
STRIDE = 8
_MOST_CELLS = 2**16 - 1
"""Of a batch: ptlflow gives grid_sample a row per cell, and cuDNN takes no more (pytorch#88380)."""


def new_network(model: str, iterations: int) -> "BaseModel":
    """Build ptlflow's `model` (raft_small or raft), untrained, with `iterations` refinements."""
    return import_ptlflow().get_model_reference(model)(iters=iterations)


def load_network(model: str, checkpoint: str, iterations: int) -> "BaseModel":
    """Return the network with the weights that `flow.checkpoint` names, in eval mode.

    Args:
        model: raft_small or raft.
        checkpoint: `embedded`, or what `load_weights` takes.
        iterations: refinement steps.

    Raises:
        UserError: the checkpoint is unknown, cannot be read, or is for another network.
    """
    network = new_network(model, iterations)
    other = {"flow.model": "raft" if model == "raft_small" else "raft_small"}
    load_weights(network, model, _resolved(model, checkpoint), other)
    return network.eval()


def _resolved(model: str, checkpoint: str) -> str:
    return str(EMBEDDED[model]) if checkpoint == "embedded" and model in EMBEDDED else checkpoint


def pad_images(images: "Tensor") -> "tuple[Tensor, tuple[int, int, int, int]]":
    """Repeat the border until both sides are multiples of 8 and at least 128 pixels.

    Args:
        images: [B, 3, H, W].

    Returns:
        [B, 3, H', W'] and the padding (left, right, top, bottom). RAFT's sampler gives NaN for
        smaller images.
    """
    from torch.nn import functional

    rows, columns = (
        max(SMALLEST_SIDE, -(-side // STRIDE) * STRIDE) - side for side in images.shape[-2:]
    )
    padding = (columns // 2, columns - columns // 2, rows // 2, rows - rows // 2)
    return functional.pad(images, padding, mode="replicate"), padding


def run_network(network: "BaseModel", first: "Tensor", second: "Tensor") -> "list[Tensor]":
    """Flow from first to second.

    Args:
        first, second: RGB in 0 to 1, [B, 3, H, W].

    Returns:
        Fields [B, 2, H, W] in pixels: of every refinement in train mode, of the last in eval mode.
    """
    import torch

    images, padding = pad_images(torch.cat([first, second]))
    images = images.flip(1)  # ptlflow's convention is OpenCV's: BGR
    outputs = network({"images": torch.stack(images.chunk(2), dim=1).contiguous()})
    fields = outputs["flow_preds"] if network.training else [outputs["flows"][:, 0]]
    left, _, top, _ = padding
    height, width = first.shape[-2:]
    return [field[..., top : top + height, left : left + width] for field in fields]


class _Encoded(NamedTuple):
    """What RAFT's two encoders make of B frames, each [B, C, H / 8, W / 8]."""

    features: "Tensor"
    context: "Tensor"


class FlowEstimator(FlowMethod):
    """RAFT (Teed and Deng, ECCV 2020) with the weights that params.yaml names.

    It gives the flow of ptlflow's `forward` from the same modules, but encodes each frame once and
    upsamples only the last iteration. Building one imports ptlflow, which takes 8 s.

    Raises:
        UserError: see `load_network`.
    """

    uses_torch = True
    device: "torch.device"

    def __init__(self, params: FlowParams, device: "torch.device | str" = "cpu") -> None:
        import torch

        super().__init__(params, torch.device(device))
        network = load_network(params.model, params.checkpoint, params.iterations)
        self.network = network.to(self.device)
        self._last: tuple[np.ndarray, _Encoded] | None = None

    @staticmethod
    def identity(params: FlowParams) -> dict[str, Any]:
        return {
            "iterations": params.iterations,
            "weights": checkpoint_digest(_resolved(params.model, params.checkpoint)),
            "ptlflow": importlib.metadata.version("ptlflow"),
        }

    def estimate(self, first: np.ndarray, second: np.ndarray) -> np.ndarray:
        pairs = [(i, len(first) + i) for i in range(len(first))]
        return self._flow(np.concatenate([first, second]), pairs)

    def estimate_both(
        self, frames: np.ndarray, pairs: Sequence[tuple[int, int]]
    ) -> tuple[np.ndarray, np.ndarray]:
        both = self._flow(frames, [way for a, b in pairs for way in ((a, b), (b, a))])
        return both[::2], both[1::2]

    def _flow(self, frames: np.ndarray, pairs: Sequence[tuple[int, int]]) -> np.ndarray:
        """Return the flow [P, 2, H, W] of P pairs (source, target) of indices in `frames`."""
        import torch

        with torch.inference_mode():
            encoded = {
                t: self._encode(frames[t]) for t in sorted({t for pair in pairs for t in pair})
            }
            rows, columns = encoded[pairs[0][0]].features.shape[-2:]
            height, width = frames.shape[1:3]
            top, left = (STRIDE * rows - height) // 2, (STRIDE * columns - width) // 2
            # On a CPU a larger batch is slower, and its size would change a pair's last bits.
            size = 2 if self.device.type == "cpu" else max(1, _MOST_CELLS // (rows * columns))
            fields = []
            for batch in batched(pairs, size, strict=False):
                flow = self._refine(
                    torch.cat([encoded[a].features for a, _ in batch]),
                    torch.cat([encoded[b].features for _, b in batch]),
                    torch.cat([encoded[a].context for a, _ in batch]),
                )
                fields.append(flow[..., top : top + height, left : left + width])
            return torch.cat(fields).cpu().numpy()

    def _encode(self, frame: np.ndarray) -> _Encoded:
        """Encode a uint8 [H, W, 3] frame. The last one is kept: the next batch begins with it."""
        import torch

        if self._last is None or not np.array_equal(frame, self._last[0]):
            pixels = torch.from_numpy(np.ascontiguousarray(frame[None])).to(self.device)
            # Channels-last rounds differently, and the iterations amplify that at occlusions.
            image = 2 * pad_images(pixels.permute(0, 3, 1, 2).float() / 255)[0].contiguous() - 1
            self._last = frame.copy(), _Encoded(self.network.fnet(image), self.network.cnet(image))
        return self._last[1]

    def _refine(self, source: "Tensor", target: "Tensor", context: "Tensor") -> "Tensor":
        """Run RAFT's iterations (section 3.3) on [B, C, h, w] each -> flow [B, 2, 8 h, 8 w]."""
        import torch
        from ptlflow.models.raft.corr import CorrBlock
        from ptlflow.models.raft.utils import coords_grid, upflow8

        network, update = self.network, self.network.update_block
        look_up = CorrBlock(source, target, network.corr_levels, network.corr_radius)
        state = context[:, : network.hidden_dim].tanh()
        context = context[:, network.hidden_dim :].relu()
        cells = matches = coords_grid(len(source), *source.shape[2:], source.dtype, source.device)
        for _ in range(network.iters - 1):
            # The update block without its head for the weights of upsampling.
            motion = update.encoder(matches - cells, look_up(matches))
            state = update.gru(state, torch.cat([context, motion], 1))
            matches = matches + update.flow_head(state)
        _, weights, step = update(state, context, look_up(matches), matches - cells)
        flow = matches + step - cells
        if weights is None:  # RAFT-small interpolates
            return upflow8(flow)
        return network.upsample_flow(flow, weights)
