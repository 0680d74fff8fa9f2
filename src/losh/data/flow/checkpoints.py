"""Import ptlflow, and give one of its networks the weights that `flow.checkpoint` names."""

import io
import warnings
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any

from losh.core.params.flow import is_checkpoint_name
from losh.core.runtime.files import is_file, resolve_in_repo
from losh.core.runtime.hashes import sha256_of
from losh.core.runtime.state_dicts import CONVERSION, read_checkpoint, state_dict_in
from losh.core.runtime.tensor_files import UNREADABLE, reason_of
from losh.errors import Settings, UserError

if TYPE_CHECKING:
    from ptlflow.models.base_model.base_model import BaseModel


@contextmanager
def quietly() -> Iterator[None]:
    """Hide ptlflow's notes on optional CUDA extensions and old names in timm and torch."""
    with warnings.catch_warnings(), redirect_stdout(io.StringIO()), redirect_stderr(io.StringIO()):
        warnings.simplefilter("ignore")
        yield


def import_ptlflow() -> ModuleType:
    """Return the module ptlflow, whose import takes 8 s."""
    import loguru  # noqa: F401  (it keeps the stderr of its import, which must be the real one)

    with quietly():
        import ptlflow
    return ptlflow


def load_weights(network: "BaseModel", model: str, checkpoint: str, *fixes: Settings) -> None:
    """Load weights into ptlflow's network `model`, with the settings that ptlflow stores with them.

    ptlflow's own loader reads no safetensors, and takes a folder such as kitti/ for the checkpoint.

    Args:
        checkpoint: a name that ptlflow publishes for the model, or a path (.safetensors, or a torch
            file that holds a state dict, see `state_dict_in`); a path has a
            slash or a suffix.
        fixes: of the error for another network's weights.

    Raises:
        UserError: the checkpoint cannot be read, or is for another network.
    """
    import torch  # not above: see raft.py

    source = _local_path(checkpoint) or network.pretrained_checkpoints[checkpoint]
    try:
        if isinstance(source, Path):
            stored = read_checkpoint(source)
        else:
            stored = torch.hub.load_state_dict_from_url(
                source, map_location="cpu", check_hash=True, weights_only=True
            )
    except UNREADABLE as error:
        raise UserError(
            f"flow.checkpoint: {source} cannot be read as weights ({reason_of(error)})",
            CONVERSION,
        ) from None
    state = state_dict_in(stored, network.state_dict())
    try:
        # Before the weights: MatchFlow builds its encoder anew for a training size.
        settings = stored.get("hyper_parameters") or {}
        for name in ("train_size", "train_avg_length"):
            if value := settings.get(name):
                setattr(network, name, value)
        for name, value in (settings.get("extra_params") or {}).items():
            network.add_extra_param(name, value)
        # safetensors stores a tensor that has several names under only one of them.
        own = network.state_dict(keep_vars=True)
        given = {id(own[key]): x for key, x in state.items() if key in own}
        state = {key: given[id(x)] for key, x in own.items() if id(x) in given} | state
        network.load_state_dict(state)
    except (RuntimeError, AttributeError) as error:
        why = _misfits(state, network.state_dict()) or reason_of(error)
        raise UserError(
            f"flow.checkpoint: {source} does not hold the weights of ptlflow's {model} ({why})",
            "Give a file of ptlflow or of RAFT's authors, with the flow.model that it was made "
            "for. torchvision's layout is not read",
            *fixes,
        ) from None


def _misfits(state: dict[str, Any], own: dict[str, Any]) -> str:
    """Count the keys in which a file's tensors differ from a network's, and name the first."""
    kinds = {
        "missing": [key for key in own if key not in state],
        "unknown": [key for key in state if key not in own],
        "of another shape": [
            key for key in own if key in state and getattr(state[key], "shape", 0) != own[key].shape
        ],
    }
    return "; ".join(
        f"{len(keys)} {kind}: {', '.join(keys[:2])}{', ...' if keys[2:] else ''}"
        for kind, keys in kinds.items()
        if keys
    )


def checkpoint_digest(checkpoint: str) -> str:
    """Return what identifies the weights: a file's SHA-256, or their name in ptlflow.

    Raises:
        UserError: a path without a file.
    """
    path = _local_path(checkpoint)
    return f"ptlflow:{checkpoint}" if path is None else sha256_of(path)


def _local_path(checkpoint: str) -> Path | None:
    """Return the file that `checkpoint` names, or None if it is a name in ptlflow."""
    if is_checkpoint_name(checkpoint):
        return None
    path = resolve_in_repo(Path(checkpoint))
    if not is_file(path):
        raise UserError(
            f"flow.checkpoint: the file {checkpoint} does not exist",
            "Give embedded, a ptlflow checkpoint's name or a path",
        )
    return path
