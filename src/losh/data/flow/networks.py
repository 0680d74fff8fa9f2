"""Any network of ptlflow by its name, with ptlflow's settings and through its `forward`."""

import difflib
import importlib.metadata
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import cv2
import numpy as np

from losh.core.params import FlowParams
from losh.core.params.flow import WITHOUT_WEIGHTS, is_checkpoint_name
from losh.data.flow.checkpoints import checkpoint_digest, import_ptlflow, load_weights, quietly
from losh.data.flow.torch_method import Pairs, TorchMethod
from losh.errors import UserError, first_line, is_out_of_memory

if TYPE_CHECKING:
    import torch  # functions import it: see raft.py
    from torch import Tensor

_TRIED_SIDES = (128, 192, 256)
"""Short sides in px. Networks with a pyramid fail below one of them."""
_FRAMES_NEEDED = {"memfof": 3, "streamflow": 4}
"""Networks that take no pair. Their own errors speak only of the sizes of tensors."""
_ROUNDING = 0.02
"""A batch may change a field by this share of its mean size, through other kernels and TF32."""


class PtlflowNetwork(TorchMethod):
    """The network `flow.model` of ptlflow, with the weights `flow.checkpoint`.

    Args:
        trained: if false, nothing is loaded and the weights are random.

    Raises:
        UserError: see `require_names` and `load_weights`; or the network cannot be built here.
    """

    def __init__(
        self, params: FlowParams, device: "torch.device | str" = "cpu", trained: bool = True
    ) -> None:
        super().__init__(params, device)
        require_names(params)
        # Seeded, so that `check` always tries the same network.
        with _seeded_run(f"ptlflow cannot build {params.model} here"):
            network = import_ptlflow().get_model(params.model)
        if trained:
            load_weights(network, params.model, params.checkpoint)
        self.network = network.to(device).eval()
        self._at_once: int | None = 1 if self.device.type == "cpu" else None
        """Fields per call; None: not yet tried. A CPU gains nothing, and its bits would change."""

    @staticmethod
    def identity(params: FlowParams) -> dict[str, Any]:
        weights = checkpoint_digest(params.checkpoint)
        return {"weights": weights, "ptlflow": importlib.metadata.version("ptlflow")}

    def flow(self, frames: np.ndarray, pairs: Pairs) -> "Tensor":
        """See `TorchMethod.flow`. On a GPU pairs run together, if the network takes batches.

        Raises:
            UserError: the network fails on this device or at this size.
        """
        import torch

        if self._at_once is None and len(pairs) > 1:
            self._at_once = sys.maxsize if self._takes_batches(*frames.shape[1:3]) else 1
        pixels, fields = self.uploaded(frames), list["Tensor"]()
        while batch := pairs[len(fields) :][: self._at_once]:
            try:
                fields += self._between(pixels, batch)
            except Exception as error:
                if len(batch) == 1 or not is_out_of_memory(error):
                    raise
                self._at_once = len(batch) // 2
        return torch.stack(fields)

    def _takes_batches(self, height: int, width: int) -> bool:
        """Whether two pairs get the same flow together as alone.

        Some networks fix their batch's size, draw random numbers, or take a mean over the batch.
        """
        import torch

        noise = np.random.default_rng(0).integers(256, size=(2, height // 8, width // 8, 3))
        light, dark = (cv2.resize(x.astype(np.uint8), (width, height)) for x in noise)
        frames = [light, np.roll(light, 2, 1), dark // 2, np.roll(dark // 2, 3, 0)]
        pixels, pairs = self.uploaded(np.stack(frames)), [(0, 1), (2, 3)]
        alone = torch.cat([self._between(pixels, [pair]) for pair in pairs])
        try:
            together = self._between(pixels, pairs)
        except Exception as error:
            if not (isinstance(error, UserError) or is_out_of_memory(error)):
                raise
            return False
        return bool((together - alone).abs().mean() <= _ROUNDING * alone.abs().mean())

    def require_running(self) -> None:
        """Run on a pair of noise at `flow.short_side`, or at 256 px if that is smaller.

        Raises:
            UserError: the network fails; with a larger `flow.short_side` as its fix, if one helps.
        """
        side = min(self.params.short_side, _TRIED_SIDES[-1])
        if (fault := self._fault_at(side)) is None:
            return
        for larger in _TRIED_SIDES:
            if larger > side and self._fault_at(larger) is None:
                raise UserError(
                    f"flow.short_side is {side}, which is too small for {self.params.model}",
                    f"It runs at {larger}",
                    {"flow.short_side": larger},
                )
        raise fault

    def _fault_at(self, side: int) -> UserError | None:
        pair = np.random.default_rng(0).integers(256, size=(2, 1, side, side * 4 // 3, 3))
        try:
            if np.isfinite(self.estimate(*pair.astype(np.uint8))).all():
                return None
        except UserError as error:
            return error
        return UserError(
            f"flow.model: {self.params.model} gives a flow that is not finite",
            "Take another flow.checkpoint or flow.model",
        )

    def _between(self, pixels: "Tensor", pairs: Pairs) -> "Tensor":
        """uint8 [N, 3, H, W] RGB -> float32 [P, 2, H, W], in one call."""
        import torch

        network, device, (height, width) = self.network, self.device, pixels.shape[2:]
        # ptlflow takes BGR in 0 to 1.
        images = torch.stack([pixels[t] for pair in pairs for t in pair]).flip(1).contiguous() / 255
        if hasattr(network, "use_tile_input") and network.train_size:
            # Tiles have the size of the training, and ptlflow fails if one is wider than the frame.
            rows, columns = network.train_size
            network.use_tile_input = columns <= width and rows <= max(height, network.tile_height)
        failure = (
            f"{self.params.model} fails on two frames of {width} x {height} px on the device "
            f"{device.type}"
        )
        # Every call starts anew: DIP draws random numbers, and MemFlow has a memory.
        with _seeded_run(failure, device):
            inputs = {"images": images.unflatten(0, (-1, 2)), "meta": {"is_seq_start": True}}
            return network(inputs)["flows"].reshape(len(pairs), 2, height, width).float()


def require_names(params: FlowParams) -> None:
    """Refuse a network that ptlflow lacks or that takes no pair, and an unknown checkpoint.

    Raises:
        UserError: it lists the nearest networks, or the network's checkpoints.
    """
    ptlflow, model, checkpoint = import_ptlflow(), params.model, params.checkpoint
    if model not in (names := ptlflow.get_model_names()):
        close = difflib.get_close_matches(model.lower(), [*WITHOUT_WEIGHTS, *names])
        hint = f" ({' or '.join(close)}?)" if close else ""
        raise UserError(
            f"flow.model is {model!r}, which is no method{hint}",
            f"Take {', '.join(WITHOUT_WEIGHTS)} or one of ptlflow.get_model_names()",
            *({"flow.model": name} for name in close[:1]),
        )
    if count := _FRAMES_NEEDED.get(model):
        raise UserError(
            f"flow.model: {model} needs {count} frames at once, and flow is computed for pairs",
            "Take another flow.model",
        )
    published = [*getattr(ptlflow.get_model_reference(model), "pretrained_checkpoints", ())]
    if is_checkpoint_name(checkpoint) and checkpoint not in published:
        advice = f"Take {', '.join(published)} or" if published else "ptlflow has none for it: give"
        # Weights of FlyingThings3D are the ones on which papers compare generalisation.
        best = ["things"] if "things" in published else published[:1]
        raise UserError(
            f"flow.checkpoint is {checkpoint}, which is no checkpoint of {model}",
            f"{advice} the path of a file",
            *({"flow.checkpoint": name} for name in best),
        )


@contextmanager
def _seeded_run(failure: str, device: "torch.device | None" = None) -> Iterator[None]:
    """Run ptlflow quietly from the seed 0; its errors become a UserError that says `failure`."""
    import torch

    gpus = [device] if device and device.type == "cuda" else []
    try:
        with quietly(), torch.random.fork_rng(gpus):
            torch.default_generator.manual_seed(0)  # torch.manual_seed would reset every GPU
            if gpus:
                with torch.cuda.device(device):
                    torch.cuda.manual_seed(0)
            yield
    except Exception as error:
        if is_out_of_memory(error):
            raise
        raise UserError(
            f"flow.model: {failure} ({_cause(error)})",
            "Take another flow.model; docs/reference/weights.md says what each one needs",
        ) from None


def _cause(error: BaseException) -> str:
    """Describe the first error of a chain: ptlflow's argument parser wraps a constructor's."""
    while error.__cause__:
        error = error.__cause__
    return f"{type(error).__name__}: {first_line(error)[:200]}"
