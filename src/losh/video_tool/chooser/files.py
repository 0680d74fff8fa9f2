"""The chooser's model file: our safetensors format, with the frozen encoders named in it."""

import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from pydantic import ValidationError
from torch import Tensor

from losh.core.runtime.files import is_file
from losh.errors import UserError, first_line
from losh.networks.losh.files import FROZEN, read_stored, require_filled, sections_of, write_stored
from losh.networks.losh.header import CHOOSES_FOR
from losh.video_tool.chooser.inputs import VERSION
from losh.video_tool.chooser.network import ChooserNetwork

INPUTS = "inputs"
"""The key of `inputs.VERSION` at the time of training."""
ADVICE = "Give embedded, rules, or a model file of the recipe losh_objects"


def save_chooser(path: Path, model: ChooserNetwork, config: dict[str, Any]) -> None:
    """Write the weights and the configuration.

    Args:
        config: `model` and `pipeline` (the sections of params.yaml), `frozen_encoders` (parameter
            -> version), and what it was trained on.
    """
    write_stored(path, model, config | {CHOOSES_FOR: "losh_sam2", INPUTS: VERSION})


def read_chooser(path: Path, weights: bool = True) -> tuple[dict[str, Any], dict[str, Tensor]]:
    """As `read_stored`, but refuse, by a UserError, a file that holds no chooser."""
    if not is_file(path):
        raise UserError(f"the chooser {path} is missing", ADVICE)
    config, state = read_stored(path, weights)
    if CHOOSES_FOR not in config:
        raise UserError(f"{path} is a model that reads frames, not a chooser", ADVICE)
    return config, state


def load_chooser(path: Path) -> tuple[ChooserNetwork, dict[str, Any]]:
    """Rebuild a chooser on the CPU, in eval mode, with its configuration.

    A file that was trained on earlier inputs gets a note.

    Raises:
        UserError: the file is missing, holds something else, or needs later inputs.
    """
    config, state = read_chooser(path)
    version = config.get(INPUTS, 1)
    if version not in range(1, VERSION + 1):
        raise UserError(
            f"{path} reads its inputs as a later release does (version {version}, not {VERSION})",
            "Upgrade losh, or train the chooser again",
        )
    if version < VERSION:
        print(
            f"note: {path} was trained on version {version} of the chooser's inputs. It now gets "
            f"the corrected readings of version {VERSION}, so some answers may differ",
            file=sys.stderr,
        )
    with _whole(path):
        sections = sections_of(config)
        widths = len(state["base.centre"]), state["base.probes"].shape[1]
    # An error in the network's code keeps its traceback.
    require_filled(path, state, partial(ChooserNetwork, *sections, *widths))
    model = ChooserNetwork(*sections, *widths)
    with _whole(path):
        model.load_state_dict(state)
    return model.eval(), config


@contextmanager
def _whole(path: Path) -> Iterator[None]:
    try:
        yield
    except (KeyError, RuntimeError, ValidationError) as error:
        raise UserError(f"{path} is not a whole chooser ({first_line(error)})", ADVICE) from None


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
