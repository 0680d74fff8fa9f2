"""Parameters that need no download: random weights of the sizes that a training would load."""

import shutil
from pathlib import Path
from typing import Any

from safetensors.torch import save_model

from losh.core.params import Params
from losh.core.runtime.hub import MODEL
from losh.errors import UserError
from losh.networks.losh.checkpoint import without_backbone_weights
from losh.networks.losh.text_encoder import EMBEDDED
from losh.networks.pretrained.weights import is_at_hand

_LARGE = {"hidden_size": 1024, "num_hidden_layers": 24, "num_attention_heads": 16}
_ROBERTA = {"model_type": "roberta", "vocab_size": 50265, "max_position_embeddings": 514}
_DINOV2 = {"model_type": "dinov2", "image_size": 518}
ENCODERS: dict[str, dict[str, Any]] = {
    "roberta-base": _ROBERTA,
    "roberta-large": _ROBERTA | _LARGE | {"intermediate_size": 4096},
    "bert-base-uncased": {"model_type": "bert"},
    "all-MiniLM-L6-v2": {
        **{"model_type": "bert", "hidden_size": 384},
        **{"num_hidden_layers": 6, "intermediate_size": 1536},
    },
    "dinov2-small": _DINOV2 | {"hidden_size": 384, "num_attention_heads": 6},
    "dinov2-base": _DINOV2,
    "siglip-base-patch16-224": {"model_type": "siglip"},
}
"""The usual models of the hub, without their owners -> what differs from transformers' defaults."""


def without_downloads(params: Params, folder: Path) -> Params:
    """Drop the weights that do not ship with LoSh, and stand in for encoders that are not here.

    Raises:
        UserError: an encoder is neither here nor one of `ENCODERS`.
    """
    model, train = params.model, params.train
    if model.backbone.checkpoint != "embedded":
        model = without_backbone_weights(model)
    if model.backbone.is_frozen:
        names = {key: getattr(model.backbone, key) for key in ("checkpoint", "aligned")}
        here = {k: _at_hand(x, f"model.backbone.{k}", folder) for k, x in names.items() if x}
        model = model.model_copy(update={"backbone": model.backbone.model_copy(update=here)})
    if model.text_encoder != "embedded":
        text = _at_hand(model.text_encoder, "model.text_encoder", folder)
        model = model.model_copy(update={"text_encoder": text})
    if not train.start.is_embedded:
        train = train.model_copy(update={"start_from": None, "start_without": []})
    return params.model_copy(update={"model": model, "train": train})


def _at_hand(name: str, key: str, folder: Path) -> str:
    """Return the name of an encoder that is here, or else the folder of its stand-in."""
    if is_at_hand(name):
        return name
    known = name.partition("@")[0].rpartition("/")[2]
    if known not in ENCODERS:
        raise UserError(
            f"{key}: {name} is not on this machine, and its sizes are unknown",
            "Fetch it by `dvc repro check`",
        )
    if not (target := folder / known).exists():
        from transformers import AutoConfig, AutoModel

        config = AutoConfig.for_model(**ENCODERS[known])
        config.save_pretrained(target)
        save_model(AutoModel.from_config(config), str(target / MODEL), {"format": "pt"})
        for path in EMBEDDED.glob("tokenizer*"):  # it has the made-up sentences' words
            shutil.copy(path, target)
    return str(target)
