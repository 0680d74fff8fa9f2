"""Load a model as a `Segmenter`, which makes its masks."""

from pathlib import Path
from typing import Any, NoReturn

import torch

from losh.core.runtime.compute import Compute
from losh.core.runtime.hub import model_file
from losh.errors import UserError
from losh.inference.cached_features import open_features
from losh.inference.network import NetworkSegmenter
from losh.inference.options import Options
from losh.inference.predictor import Predictor
from losh.inference.segmenter import Segmenter
from losh.inference.text_cache import TextCache
from losh.model_kinds import kind_of
from losh.networks.losh.checkpoint import load_model, read_model_file
from losh.networks.losh.header import GIVEN_MASKS, SCALES
from losh.networks.losh.losh import LoSh


def make_segmenter(model: str | Path, device: torch.device, options: Options) -> Segmenter:
    """Load a model onto a device.

    Args:
        model: a model file, hf://owner/name, or a name that `kind_of` knows.

    Raises:
        UserError: the file is missing, or is not a model file.
    """
    path = model_file(Path(model))
    return kind_of(path, options).part("segmenter", load_segmenter)(path, device, options)


def load_segmenter(path: Path, device: torch.device, options: Options) -> NetworkSegmenter:
    """Load the trained network of a model file; a UserError if this code computes another."""
    network, config = load_model(path, same_code=True)
    return network_segmenter(network.to(device), config, device, options)


def network_segmenter(
    network: LoSh, config: dict[str, Any], device: torch.device, options: Options
) -> NetworkSegmenter:
    """Wrap a network that is on `device`; `config` is that of its model file."""
    fold = network.base.folds_text(options.protocol, training=options.own_text)
    predictor = Predictor(
        network,
        TextCache(network.text_encoder, device, fold=fold),
        options.input_size(config),
        Compute.choose(options.precision, options.tf32, device),
        options.rule,
        options.threshold,
        options.batch_size,
        options.order == "window",
        tuple(map(tuple, config.get(SCALES, ()))),
    )
    features = None
    # Of other datasets only the annotated frames are cached, and a tracker reads all.
    if (folder := options.features) and options.protocol not in ("a2d", "refcoco"):
        stores = open_features(network, predictor.input_size, folder.parents[1], [folder.name])
        features = stores.get(folder.name)
    return NetworkSegmenter(predictor, config, options.protocol, options.chunk, features)


def refuse_given_masks(path: Path, device: torch.device, options: Options) -> NoReturn:
    """Refuse to predict by a model file that only names another method's masks."""
    masks = read_model_file(path, weights=False)[0][GIVEN_MASKS]["path"]
    raise UserError(
        f"{path} holds no weights: the last run scored the masks of {masks}",
        "Name another model, or set train.start_from back and run `dvc repro`",
    )
