"""A model file as a command finds it: configuration, digest and description, without torch."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

from losh.core.params.zero_shot_models import MODELS
from losh.core.runtime.files import is_file
from losh.core.runtime.hashes import content_digest
from losh.migrations.model_headers import translate_config
from losh.networks.losh.header import (
    CHOOSES_FOR,
    TEXT_CONFIG,
    config_of,
)


@dataclass(frozen=True)
class ModelFile:
    """A model file as it was found, or the name of a zero-shot model."""

    path: Path
    config: dict[str, Any]
    digest: str

    @classmethod
    def of(cls, path: Path) -> ModelFile:
        """Read a file's configuration and digest; a name or a missing file has neither.

        Raises:
            UserError: it is no model file.
        """
        if str(path) in MODELS or not is_file(path):
            return cls(path, {}, str(path))
        digest = content_digest(path)
        if not (config := config_of(path)):
            from losh.networks.losh.checkpoint import read_model_file  # slow, and says the cause

            config = read_model_file(path, weights=False)[0]
        return cls(path, translate_config(config), digest)


def describe_training(config: dict[str, Any]) -> str:
    """Return one line about what the weights were trained on, from a model file's configuration.

    Older files and released checkpoints do not name their datasets. Among these, the embedded text
    encoder implies MovingShapes.
    """
    model = config["model"]
    kinds = config.get("datasets") or {}
    if {*kinds.values()} == {"moving_shapes"} or (
        not kinds and model["text_encoder"] == "embedded"
    ):
        return (
            "trained on MovingShapes, generated clips of coloured moving shapes: it knows no "
            "people, animals or everyday objects, and on real video it guesses"
        )
    if CHOOSES_FOR in config:
        return f"chooses the object for {config[CHOOSES_FOR]}; trained on {', '.join(kinds)}"
    size = f"{config['window']} frames of {config['short_side']} px"
    parts = f"{model['base']}, {model['backbone']['name']}, {model['text_encoder'].split('@')[0]}"
    if config.get(TEXT_CONFIG, {}) is None:  # the base has its own encoders
        parts = model["base"]
    data = f"trained on {', '.join(kinds)}" if kinds else "the file does not name its training data"
    return f"{parts}, windows of {size}; {data}"
