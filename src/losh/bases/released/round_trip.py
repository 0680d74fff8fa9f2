"""Refuse an export whose import would be another network: a released file holds no options."""

import re
from typing import Any

from transformers import AutoConfig, PretrainedConfig

from losh.core.dotted import flat
from losh.core.params.no_effect import rules_of_backbone
from losh.errors import UserError, some_of
from losh.networks.losh.files import sections_of
from losh.networks.losh.header import TEXT_CONFIG

_FREE = re.compile(
    r"dropout|\.losses\.|\.(epochs|drop_path|checkpoint|initializer_range|use_cache|[be]os_token_id)$"
    r"|^model\.(backbone\.name|cross_attention.*|short_stream|text_encoder)$"
)
"""Options that may differ: first those that change no prediction, then those that the file shows
otherwise. Any other, also a new one, must come back."""


def require_same_options(exported: dict[str, Any], imported: dict[str, Any]) -> None:
    """Compare the configurations of a model file, and of the import of its export.

    Raises:
        UserError: names each option that would not come back, with both values.
    """
    ours, theirs = _options(exported), _options(imported)
    lost = [
        f"{key} is {ours[key]}, not {value}"
        for key, value in theirs.items()
        if ours.get(key, value) != value and not _FREE.search(key)
    ]
    if lost:
        raise UserError(
            "the released format holds no options, so another network would be read from it: "
            + some_of(lost, 8, "; "),
            "Keep our model file, or export a model with the latter values",
        )


def _options(config: dict[str, Any]) -> dict[str, Any]:
    """Return the options that the network and its text encoder read, by their dotted keys."""
    model, pipeline = sections_of(config)
    found = flat({"model": model.model_dump(), model.base: pipeline.model_dump()})
    unread = {key for keys, _ in rules_of_backbone(model.backbone) for key in keys}
    found = {key: value for key, value in found.items() if key not in unread}
    text, common = AutoConfig.for_model(**config[TEXT_CONFIG]), PretrainedConfig().to_dict()
    own = {key: value for key, value in text.to_dict().items() if key not in common}
    return found | {
        "model.backbone.stages": model.backbone.levels(pipeline),
        **flat({"model.text_encoder": {"model_type": text.model_type} | own}),
    }
