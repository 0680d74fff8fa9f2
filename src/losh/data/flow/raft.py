"""RAFT through ptlflow: load a checkpoint and estimate flow.

ptlflow takes 8 s to import, so only `new_network` imports it.
"""

from __future__ import annotations

import contextlib
import io
import warnings
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np
import torch
from torch import Tensor
from torch.nn import functional

from losh.core.params import FlowParams
from losh.core.runtime.files import UNREADABLE, load_tensors, reason_of, resolve_in_repo, sha256_of
from losh.errors import UserError

if TYPE_CHECKING:
    from ptlflow.models.base_model.base_model import BaseModel

EMBEDDED = {"raft_small": Path(__file__).parent / "weights" / "raft_small" / "model.safetensors"}
SMALLEST_SIDE = 128  # px: 4 pyramid levels of 1/8 cells, and the sampler divides by (cells - 1)
STRIDE = 8


def new_network(model: str, iterations: int) -> BaseModel:
    """Build ptlflow's `model` (raft_small or raft), untrained, with `iterations` refinements."""
    import loguru  # noqa: F401  (it keeps the stderr of its import, which must be the real one)

    # ptlflow prints notes on optional CUDA extensions and old timm names, no use to our users.
    with (
        warnings.catch_warnings(),
        contextlib.redirect_stdout(io.StringIO()),
        contextlib.redirect_stderr(io.StringIO()),
    ):
        warnings.simplefilter("ignore")
        import ptlflow
    return ptlflow.get_model_reference(model)(iters=iterations)


def load_network(model: str, checkpoint: str, iterations: int) -> BaseModel:
    """Return the network with the weights that `flow.checkpoint` names, in eval mode.

    Args:
        model: raft_small or raft.
        checkpoint: `embedded`, a name that ptlflow publishes for the model, or a path
            (.safetensors, or a torch file that holds a state dict, alone or under `state_dict`); a
            path has a slash or a suffix.
        iterations: refinement steps.

    Raises:
        UserError: the checkpoint is unknown, cannot be read, or is for another network.
    """
    network = new_network(model, iterations)
    published = network.pretrained_checkpoints  # name -> link
    path = _local_path(model, checkpoint)
    try:
        if path is None:
            state = torch.hub.load_state_dict_from_url(
                published[checkpoint], map_location="cpu", check_hash=True, weights_only=True
            )
        else:
            state = load_tensors(path)
    except UNREADABLE as error:
        raise UserError(
            f"flow.checkpoint: {path or published[checkpoint]} cannot be read as weights "
            f"({reason_of(error)})",
            "Give the path of a .safetensors file or of a torch state dict",
        ) from None
    try:
        state = state.get("state_dict", state)
        network.load_state_dict({name: value.float() for name, value in state.items()})
    except (RuntimeError, AttributeError):
        raise UserError(
            f"flow.checkpoint: {path or checkpoint} does not hold the weights of ptlflow's {model}",
            "Choose flow.model to match it",
        ) from None
    return network.eval()


def _local_path(model: str, checkpoint: str) -> Path | None:
    """Return the file that `checkpoint` names, or None if it is a name in ptlflow."""
    if checkpoint == "embedded" and model in EMBEDDED:
        return EMBEDDED[model]
    path = Path(checkpoint)
    if not path.suffix and len(path.parts) == 1:
        return None  # a bare word is a name, even if a file has it too
    path = resolve_in_repo(path)
    if not path.is_file():
        raise UserError(
            f"flow.checkpoint: the file {checkpoint} does not exist",
            "Give embedded, a ptlflow checkpoint's name or a path",
        )
    return path


def weights_digest(model: str, checkpoint: str) -> str:
    """Return what identifies the weights: a file's SHA-256, or their name in ptlflow.

    Raises:
        UserError: a path without a file.
    """
    path = _local_path(model, checkpoint)
    return f"ptlflow:{checkpoint}" if path is None else sha256_of(path)


def pad_images(images: Tensor) -> tuple[Tensor, tuple[int, int, int, int]]:
    """Repeat the border until both sides are multiples of 8 and at least 128 pixels.

    Args:
        images: [B, 3, H, W].

    Returns:
        [B, 3, H', W'] and the padding (left, right, top, bottom). RAFT's sampler gives NaN for
        smaller images.
    """
    rows, columns = (
        max(SMALLEST_SIDE, -(-side // STRIDE) * STRIDE) - side for side in images.shape[-2:]
    )
    padding = (columns // 2, columns - columns // 2, rows // 2, rows - rows // 2)
    return functional.pad(images, padding, mode="replicate"), padding


def run_network(network: BaseModel, first: Tensor, second: Tensor) -> list[Tensor]:
    """Flow from first to second.

    Args:
        first, second: RGB in 0 to 1, [B, 3, H, W].

    Returns:
        Fields [B, 2, H, W] in pixels: of every refinement in train mode, of the last in eval mode.
    """
    images, padding = pad_images(torch.cat([first, second]))
    images = images.flip(1)  # ptlflow's convention is OpenCV's: BGR
    outputs = network({"images": torch.stack(images.chunk(2), dim=1).contiguous()})
    fields = outputs["flow_preds"] if network.training else [outputs["flows"][:, 0]]
    left, _, top, _ = padding
    height, width = first.shape[-2:]
    return [field[..., top : top + height, left : left + width] for field in fields]


class FlowEstimator:
    """RAFT (Teed and Deng, ECCV 2020) with the weights that params.yaml names.

    Building one imports ptlflow, which takes 8 s.

    Raises:
        UserError: see `load_network`.
    """

    def __init__(self, params: FlowParams, device: torch.device | str = "cpu") -> None:
        self.device = torch.device(device)
        network = load_network(params.model, params.checkpoint, params.iterations)
        self.network = network.to(self.device)

    @torch.inference_mode()
    def estimate(self, first: np.ndarray, second: np.ndarray) -> np.ndarray:
        """Flow from each frame of `first` to the frame at the same index of `second`.

        Args:
            first, second: uint8 [B, H, W, 3] RGB.

        Returns:
            float32 [B, 2, H, W]: u (right), v (down) in pixels. A network that diverges gives NaN
            or inf.
        """
        fields = run_network(self.network, self._tensor(first), self._tensor(second))
        return fields[-1].float().cpu().numpy()

    def estimate_both(
        self, frames: np.ndarray, pairs: Sequence[tuple[int, int]]
    ) -> tuple[np.ndarray, np.ndarray]:
        """Return the flow of P pairs of indices in `frames`, and the flow back.

        Both are float32 [P, 2, H, W], as in `estimate`; all run as one batch.
        """
        first, second = (frames[list(indices)] for indices in zip(*pairs, strict=True))
        both = self.estimate(np.concatenate([first, second]), np.concatenate([second, first]))
        return both[: len(pairs)], both[len(pairs) :]

    def _tensor(self, frames: np.ndarray) -> Tensor:
        """uint8 [B, H, W, 3] -> float [B, 3, H, W] in 0 to 1, on the device."""
        images = torch.from_numpy(np.ascontiguousarray(frames)).to(self.device)
        return images.permute(0, 3, 1, 2).float() / 255
