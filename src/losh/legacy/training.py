"""A training's inputs, as programs of earlier releases ask for them."""

from pathlib import Path
from typing import Any

from losh.core.params import Params
from losh.core.reuse.cache_key import cache_key
from losh.core.runtime.files import fingerprint
from losh.networks.losh.checkpoint import build_model, without_backbone_weights
from losh.train.run_folder import run_inputs
from losh.train.start_weights import start_file, start_from


def training_inputs(params: Params, root: Path, code: str) -> dict[str, Any]:
    """Return all that decides a training's result, with `code` as the digest of its files."""
    return run_inputs(params, root, cache_key("train", sections=params.by_section())) | {
        "code": code
    }


def training_fingerprint(params: Params, root: Path, code: str) -> str:
    """Return 16 hex digits of `training_inputs`."""
    return fingerprint(training_inputs(params, root, code))


def check_start(params: Params) -> None:
    """Raise the UserError that `start_from` would raise in train."""
    if start_file(params) and params.train.epochs and params.pipeline.reads_frames:
        start_from(build_model(without_backbone_weights(params.model), params.pipeline), params)


require_fitting_start = check_start
