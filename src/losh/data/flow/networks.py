"""Any network of ptlflow by its name, with ptlflow's settings and through its `forward`."""

import difflib
import importlib.metadata
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import numpy as np

from losh.core.params import FlowParams
from losh.core.params.flow import WITHOUT_WEIGHTS, is_checkpoint_name
from losh.data.flow.checkpoints import checkpoint_digest, import_ptlflow, load_weights, quietly
from losh.data.flow.method import FlowMethod
from losh.errors import UserError, first_line, is_out_of_memory

if TYPE_CHECKING:
    import torch  # functions import it: see raft.py

_TRIED_SIDES = (128, 192, 256)
"""Short sides in px. Networks with a pyramid fail below one of them."""
_FRAMES_NEEDED = {"memfof": 3, "streamflow": 4}
"""Networks that take no pair. Their own errors speak only of the sizes of tensors."""


class PtlflowNetwork(FlowMethod):
    """The network `flow.model` of ptlflow, with the weights `flow.checkpoint`.

    Args:
        trained: if false, nothing is loaded and the weights are random.

    Raises:
        UserError: see `require_names` and `load_weights`; or the network cannot be built here.
    """

    uses_torch = True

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

    @staticmethod
    def identity(params: FlowParams) -> dict[str, Any]:
        weights = checkpoint_digest(params.checkpoint)
        return {"weights": weights, "ptlflow": importlib.metadata.version("ptlflow")}

    def estimate(self, first: np.ndarray, second: np.ndarray) -> np.ndarray:
        """See `FlowMethod.estimate`. Pairs run one by one: some networks fix their batch's size.

        Raises:
            UserError: the network fails on this device or at this size.
        """
        return np.stack([self._between(np.stack(pair)) for pair in zip(first, second, strict=True)])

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
        pair = np.random.default_rng(0).integers(256, size=(2, side, side * 4 // 3, 3))
        try:
            if np.isfinite(self._between(pair.astype(np.uint8))).all():
                return None
        except UserError as error:
            return error
        return UserError(
            f"flow.model: {self.params.model} gives a flow that is not finite",
            "Take another flow.checkpoint or flow.model",
        )

    def _between(self, pair: np.ndarray) -> np.ndarray:
        """uint8 [2, H, W, 3] RGB -> float32 [2, H, W]."""
        import torch

        network, device = self.network, torch.device(self.device)
        height, width = pair.shape[1:3]
        # ptlflow takes BGR in 0 to 1.
        images = torch.from_numpy(pair).to(device).permute(0, 3, 1, 2).flip(1).contiguous() / 255
        if hasattr(network, "use_tile_input") and network.train_size:
            # Tiles have the size of the training, and ptlflow fails if one is wider than the frame.
            rows, columns = network.train_size
            network.use_tile_input = columns <= width and rows <= max(height, network.tile_height)
        failure = (
            f"{self.params.model} fails on two frames of {width} x {height} px on the device "
            f"{device.type}"
        )
        # Every pair starts anew: DIP draws random numbers, and MemFlow has a memory.
        with _seeded_run(failure, device), torch.no_grad():
            flows = network({"images": images[None], "meta": {"is_seq_start": True}})["flows"]
            return flows.reshape(2, height, width).float().cpu().numpy()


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
