"""Load a `Segmenter` from a model file, or by the name of a zero-shot model.

The video tool's models are imported inside functions, so a trained network runs without the tool.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Literal

import torch

from losh.core.media.resizing import InputSize
from losh.core.params import ZeroShotParams
from losh.core.params.zero_shot import ChoiceRule
from losh.core.params.zero_shot_models import MODELS
from losh.core.runtime.files import read_json, resolve_in_repo
from losh.core.runtime.hub import model_file
from losh.core.runtime.precision import pick_precision
from losh.errors import UserError
from losh.inference.cached import UncachedSize, open_features
from losh.inference.network import NetworkSegmenter
from losh.inference.predictor import Predictor, Rule
from losh.inference.segmenter import Segmenter
from losh.inference.text_cache import TextCache
from losh.inference.tracker import WholeVideoTracker
from losh.networks.losh.checkpoint import load_model, read_model_file
from losh.networks.losh.header import CHOOSES_FOR, FALLBACK, GIVEN_MASKS, SCALES, zero_shot_name


@dataclass(frozen=True)
class Options:
    """How a model makes masks. The defaults are those for a user's own video.

    Fields without a description are those of the section `evaluate`.
    """

    protocol: str = "youtube_vos"
    """Selects the base pipeline's published mask rule and lower-casing."""
    own_text: bool = True
    """Lower-case sentences as in training: no publication has a rule for a user's own."""
    rule: Rule = "long"
    threshold: float = 0.5
    chunk: int | None = None
    precision: str = "auto"
    batch_size: int = 8
    order: str = "window"
    candidates: ChoiceRule = "long_short"
    chooser: str | None = None
    refine: str | None = None
    stored: Path | None = None
    """data/candidates/D. If a zero-shot model has stored candidates there, these are scored."""
    zero_shot: Callable[[], ZeroShotParams] = ZeroShotParams
    """Returns the section `zero_shot`; called only if the model needs it."""
    scale: float | Literal["whole"] | None = None
    """Of a model of `train.fallback`: see `WholeVideoTracker.scale`."""
    short_side: int | None = None
    long_side: int | None = None


def make_segmenter(model: str | Path, device: torch.device, options: Options) -> Segmenter:
    """Load a model onto a device.

    Args:
        model: a model file, hf://owner/name, or the name of a zero-shot model.

    Raises:
        UserError: the file is missing, or is not a model file.
    """
    segmenter = _unrefined(model, device, options)
    if options.scale and not hasattr(segmenter.tracker, "untrained"):
        what = f"{model} cannot read frames at a scale; only models of the recipe my_videos can"
        raise UserError(what, "Leave the scale out")
    if options.refine is None or "sam2" in getattr(segmenter.tracker, "weights", ()):
        return segmenter
    from losh.video_tool.refined import RefinedSegmenter

    return RefinedSegmenter(segmenter, options.zero_shot(), device)


def _unrefined(model: str | Path, device: torch.device, options: Options) -> Segmenter:
    if options.stored and (stored := _stored(options.stored, device, options)):
        return stored
    name, own = str(model), {}
    if name not in MODELS:
        path = model_file(Path(model))
        # With train.start_from naming a zero-shot model, the model file holds only that name.
        config = read_model_file(path, weights=False)[0]
        if GIVEN_MASKS in config:
            raise UserError(
                f"{path} holds no weights: the last run scored the masks of "
                f"{config[GIVEN_MASKS]['path']}",
                "Name another model, or set train.start_from back and run `dvc repro`",
            )
        name = zero_shot_name(config)
        if not name:
            network = _network(path, device, options)
            return _trained_first(network, device, options) if FALLBACK in config else network
        own = {"chooser": str(path.absolute())} if CHOOSES_FOR in config else {}
    from losh.video_tool.zero_shot.find import make_model

    ready = make_model(name, options.zero_shot().model_copy(update=own), device)
    return Segmenter(ready, ready.description, ready.reads_short)


def _stored(folder: Path, device: torch.device, options: Options) -> Segmenter | None:
    index = folder / "index.json"
    if not (index.is_file() and read_json(index, "dvc repro")["model"]):
        return None
    from losh.video_tool.zero_shot.find import stored_candidates

    stored = stored_candidates(folder, options.candidates)
    if stored and options.chooser:
        chooser = _network(resolve_in_repo(Path(options.chooser)), device, options)
        stored = replace(stored, chooser=chooser.tracker)
    return Segmenter(stored) if stored else None


def _trained_first(network: NetworkSegmenter, device: torch.device, options: Options) -> Segmenter:
    from losh.video_tool.trained_head.model import CHUNK, TrainedFirst
    from losh.video_tool.trained_head.subjects import UNTRAINED

    predictor, stored, features = network.predictor, options.stored, None
    if stored and (stored / UNTRAINED).is_file():  # the stages have seen this dataset's videos
        root, size = stored.parents[1], predictor.input_size
        features = open_features(predictor.model, size, root, [stored.name]).get(stored.name)
    else:
        stored = None
    tracker = WholeVideoTracker(predictor, options.protocol, CHUNK, features, options.scale)
    record = network.config[FALLBACK]
    model = TrainedFirst(options.zero_shot(), device, network=tracker, record=record, stored=stored)
    return Segmenter(model, model.description)


def _input_size(config: dict[str, Any], options: Options) -> InputSize:
    """Return the size that `options` ask for. A model of `train.fallback` has its own scales."""
    trained = InputSize.from_config(config)
    short = options.short_side or trained.short_side
    long = options.long_side or round(trained.long_side * short / trained.short_side)
    if FALLBACK in config or (short, long) == (trained.short_side, trained.long_side):
        return trained
    return UncachedSize(short, long, trained.resize_filter)


def _network(path: Path, device: torch.device, options: Options) -> NetworkSegmenter:
    network, config = load_model(path)
    network = network.to(device)
    fold = network.base.folds_text(options.protocol, training=options.own_text)
    predictor = Predictor(
        network,
        TextCache(network.text_encoder, device, fold=fold),
        _input_size(config, options),
        pick_precision(options.precision, device),
        options.rule,
        options.threshold,
        options.batch_size,
        options.order == "window",
        tuple(map(tuple, config.get(SCALES, ()))),
    )
    return NetworkSegmenter(predictor, config, options.protocol, options.chunk)
