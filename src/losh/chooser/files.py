"""The chooser's model file: our safetensors format, with the frozen encoders named in it."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from pydantic import ValidationError
from safetensors.torch import save_file

from losh.backbones.weights import misfits
from losh.chooser.network import Chooser
from losh.errors import UserError, first_line
from losh.model.checkpoint import FORMAT, FROZEN, METADATA, read_model_file, sections_of
from losh.runtime.files import atomic_write

CHOOSES_FOR = "chooses_for"
"""The key of a chooser's configuration that names the model whose candidates it reads."""
ADVICE = "Name a file that the recipe losh_objects has trained"


def save_chooser(path: Path, model: Chooser, config: dict[str, Any]) -> None:
    """Write the weights and the configuration.

    Args:
        config: `model` and `pipeline` (the sections of params.yaml), `frozen_encoders` (parameter
            -> version), and what it was trained on.
    """
    whole = config | {"format": FORMAT, CHOOSES_FOR: "losh_sam2"}
    state = {name: value.detach().cpu().contiguous() for name, value in model.state_dict().items()}
    with atomic_write(path) as part:
        save_file(state, part, {METADATA: json.dumps(whole, sort_keys=True)})


def load_chooser(path: Path) -> tuple[Chooser, dict[str, Any]]:
    """Rebuild a chooser on the CPU, in eval mode, with its configuration.

    Raises:
        UserError: the file is missing, or holds something else.
    """
    config, state = read_model_file(path)
    if CHOOSES_FOR not in config:
        raise UserError(f"{path} is a model that reads frames, not a chooser", ADVICE)
    try:
        widths = len(state["base.centre"]), state["base.probes"].shape[1]
        model = Chooser(*sections_of(config), *widths)
    except (KeyError, ValidationError) as error:
        raise UserError(f"{path} is not a chooser ({first_line(error)})", ADVICE) from None
    if faults := misfits(model.state_dict(), state):
        raise UserError(f"{path}: weights do not fit its configuration: {faults[0]}", ADVICE)
    model.load_state_dict(state)
    return model.eval(), config


def require_encoders(path: Path, config: dict[str, Any], versions: Mapping[str, str]) -> None:
    """Refuse, by a UserError, other frozen encoders than the chooser was trained with.

    Args:
        versions: parameter -> the commit or digest of the weights that it names now.
    """
    for key, version in versions.items():
        if (trained := config[FROZEN][key]) != version:
            raise UserError(
                f"{path} was trained with another {key} (version {trained}, not {version})",
                "Restore that encoder, train again, or set zero_shot.chooser to rules",
            )
