"""RAFT through ptlflow: load a checkpoint and estimate flow.

torch and ptlflow take seconds to import, so the functions do that: a process that only starts the
workers needs no more than `FlowEstimator.identity`.
"""

import importlib.metadata
from itertools import batched
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from losh.core.params import FlowParams
from losh.data.flow.checkpoints import checkpoint_digest, import_ptlflow, load_weights
from losh.data.flow.torch_method import Pairs, TorchMethod

if TYPE_CHECKING:
    import torch
    from ptlflow.models.base_model.base_model import BaseModel
    from torch import Tensor

EMBEDDED = {"raft_small": Path(__file__).parent / "weights" / "raft_small" / "model.safetensors"}
SMALLEST_SIDE = 128  # px: 4 pyramid levels of 1/8 cells, and the sampler divides by (cells - 1)
STRIDE = 8
_FILLING_CELLS = 2**17
"""Of a GPU's batch. By an estimate, an iteration then takes far longer than its launches."""
_CELL_BYTES = 40_000
"""What the encoders or the iterations need for a cell, besides its correlations."""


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
    """What RAFT's two encoders make of a frame, each [C, H / 8, W / 8]."""

    features: "Tensor"
    context: "Tensor"


class FlowEstimator(TorchMethod):
    """RAFT (Teed and Deng, ECCV 2020) with the weights that params.yaml names.

    It gives the flow of ptlflow's `forward` from the same weights, but encodes each frame once and
    upsamples only the last iteration. Building one imports ptlflow, which takes 8 s.

    Raises:
        UserError: see `load_network`.
    """

    def __init__(self, params: FlowParams, device: "torch.device | str" = "cpu") -> None:
        import torch

        super().__init__(params, device)
        network = load_network(params.model, params.checkpoint, params.iterations)
        self.network = network.to(self.device)
        if self.device.type == "cuda":  # not the features' encoder: instance norm would undo it
            network.cnet.to(memory_format=torch.channels_last)
            network.update_block.to(memory_format=torch.channels_last)
        self._last: tuple[np.ndarray, _Encoded] | None = None

    @staticmethod
    def identity(params: FlowParams) -> dict[str, Any]:
        return {
            "iterations": params.iterations,
            "weights": checkpoint_digest(_resolved(params.model, params.checkpoint)),
            "ptlflow": importlib.metadata.version("ptlflow"),
        }

    def filling_pairs(self, height: int, width: int) -> int:
        return self._at_once(height, width) // 2

    def flow(self, frames: np.ndarray, pairs: Pairs) -> "Tensor":
        import torch

        height, width = frames.shape[1:3]
        # On a CPU a larger batch is slower, and its size would change a pair's last bits.
        size, is_cpu = self._at_once(height, width), self.device.type == "cpu"
        with torch.inference_mode():
            used = sorted({t for pair in pairs for t in pair})
            encoded = dict(
                zip(used, self._encode(frames[used], 1 if is_cpu else size), strict=True)
            )
            fields = []
            for batch in batched(pairs, size, strict=False):
                flow = self._refine(
                    torch.stack([encoded[a].features for a, _ in batch]),
                    torch.stack([encoded[b].features for _, b in batch]),
                    torch.stack([encoded[a].context for a, _ in batch]),
                )
                top, left = (flow.shape[2] - height) // 2, (flow.shape[3] - width) // 2
                fields.append(flow[..., top : top + height, left : left + width])
            return torch.cat(fields)

    def _at_once(self, height: int, width: int) -> int:
        """Return how many fields are refined together: enough to fill a GPU, within its budget."""
        if self.device.type == "cpu":
            return 2
        rows, columns = (-(-max(side, SMALLEST_SIDE) // STRIDE) for side in (height, width))
        cells = rows * columns
        needed = cells * (_CELL_BYTES + 4 * cells * 4 // 3)  # the pyramid adds a third
        return max(1, min(_FILLING_CELLS // cells, self.compute.budget // needed))

    def _encode(self, frames: np.ndarray, size: int) -> list[_Encoded]:
        """Encode uint8 [N, H, W, 3], `size` at once. The last is kept: it begins the next batch."""
        found = [self._last[1]] if self._last and np.array_equal(frames[0], self._last[0]) else []
        for first in range(len(found), len(frames), size):
            pixels = self.uploaded(frames[first : first + size])
            # Channels-last rounds differently, and the iterations amplify that at occlusions.
            images = 2 * pad_images(pixels.float() / 255)[0].contiguous() - 1
            found += map(
                _Encoded, self.network.fnet(images), self.network.cnet(images), strict=True
            )
        self._last = frames[-1].copy(), found[-1]
        return found

    def _refine(self, source: "Tensor", target: "Tensor", context: "Tensor") -> "Tensor":
        """Run RAFT's iterations (section 3.3) on [B, C, h, w] each -> flow [B, 2, 8 h, 8 w]."""
        import torch
        from ptlflow.models.raft.corr import CorrBlock
        from ptlflow.models.raft.utils import coords_grid, upflow8

        from losh.data.flow.raft_loop import iterate

        network, update = self.network, self.network.update_block
        state = context[:, : network.hidden_dim].tanh()
        context = context[:, network.hidden_dim :].relu()
        cells = matches = coords_grid(len(source), *source.shape[2:], source.dtype, source.device)
        if self.device.type == "cuda":
            state, flow = iterate(network, source, target, state, context, cells)
        else:  # ptlflow's modules, whose bits stored flow has
            look_up = CorrBlock(source, target, network.corr_levels, network.corr_radius)
            for _ in range(network.iters):
                motion = update.encoder(matches - cells, look_up(matches))
                state = update.gru(state, torch.cat([context, motion], 1))
                matches = matches + update.flow_head(state)
            flow = matches - cells
        if not hasattr(update, "mask"):  # RAFT-small interpolates
            return upflow8(flow.contiguous())
        # ptlflow scales the weights so, and takes views that need these strides.
        return network.upsample_flow(flow.contiguous(), 0.25 * update.mask(state).contiguous())
