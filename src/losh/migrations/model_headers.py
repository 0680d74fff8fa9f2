"""Read the configuration in a model file of format 1."""

from typing import Any

from losh.migrations.parameters import MTTR_SIZES

UNRECORDED_LOSSES = {
    "reference": 5.0,
    "focal": 2.0,
    "dice": 10.0,
    "no_object": 0.1,
    "encoder_reference": 50.0,
    "mask_stride": 2,
}
"""Format 1's defaults. Its files hold no loss weights, and no prediction depends on them."""


def translate_config(config: dict[str, Any]) -> dict[str, Any]:
    """Return a model file's configuration in the current layout: format 1 has no `pipeline`."""
    model = config.get("model")
    if "pipeline" in config or not isinstance(model, dict):
        return config
    sizes = {key: value for key, value in model.items() if key in MTTR_SIZES}
    rest = {key: value for key, value in model.items() if key not in MTTR_SIZES}
    return config | {"model": rest, "pipeline": sizes | {"losses": dict(UNRECORDED_LOSSES)}}
