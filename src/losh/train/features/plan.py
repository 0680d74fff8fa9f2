"""Which features a run caches, and the disk that they take; `check` reads it, too."""

from typing import Any

from losh.core.dataset_traits import traits_of
from losh.core.media.resizing import InputSize
from losh.core.media.windows import window_around
from losh.core.params import Params
from losh.model_kinds import kind_of
from losh.networks.losh.header import FALLBACK, config_of
from losh.networks.pretrained.frozen.recipe import VisionRecipe
from losh.networks.pretrained.frozen.weights import text_weights

Wanted = dict[int, bool]
"""Frame -> whether it is annotated. The others serve the consistency loss alone."""
MOST_SCORED_BYTES = 50e9
"""Of the features of a dataset's videos that are scored whole. Further videos are encoded by each
evaluation."""
MOST_VIDEO_BYTES = 1e9
"""The same for one such video, whose file is written at once."""


def input_size(params: Params) -> InputSize:
    """Return the size of the network's input."""
    return InputSize(params.train.short_side, params.train.long_side, params.train.resize_filter)


def caches_frames(params: Params) -> bool:
    """Whether frames are cached: for a training, or to score a stored model of the same encoder."""
    backbone, file = params.model.backbone, None if params.train.epochs else params.train.start.file
    if not (file and params.train.cache_features and backbone.is_frozen):
        return params.caches_frames
    config = config_of(file)
    is_same = config.get("model", {}).get("backbone") == backbone.model_dump(mode="json")
    is_network = params.pipeline.reads_frames and FALLBACK not in config
    return is_same and is_network and InputSize.from_config(config) == input_size(params)


def recipes(params: Params) -> dict[str, Any]:
    """Return all that decides the cached `frames`, `text` or `scenes`, by these keys.

    Raises:
        UserError: an encoder's name is neither a folder nor pinned.
    """
    return kind_of(params).part("recipes", _encoder_recipes)(params)


def _encoder_recipes(params: Params) -> dict[str, Any]:
    found: dict[str, Any] = {}
    if caches_frames(params):
        found["frames"] = VisionRecipe(params.model.backbone).as_json(input_size(params))
        if not params.train.epochs:
            found["training_videos"] = False
        if params.fallback_model:
            found["whole_videos"] = True
        if params.fallback_model and params.train.scale:
            neighbours = params.train.losses.consistency > 0
            found["tiles"] = {"scale": params.train.scale, "neighbours": neighbours}
        # Beside the recipe that a model asks for: a cache of either precision serves it.
        if params.train.cache_precision != "fp32":
            found["precision"] = params.train.cache_precision
    if params.train.epochs > 0 and (text := text_weights(params.model.text_encoder)):
        found["text"] = text.identity
    return found


def wanted_frames(index: dict[str, Any], params: Params) -> dict[str, Wanted]:
    """Return the frames to encode, by video, from the index of data/frames/<name>.

    Training videos get the neighbours of annotated frames whatever the losses are, so that a change
    of losses computes nothing. Videos that are scored whole get all their frames, as far as
    `MOST_SCORED_BYTES` and `MOST_VIDEO_BYTES` allow.
    """
    wanted, protocol, room = {}, index["protocol"], MOST_SCORED_BYTES
    recipe, size = VisionRecipe(params.model.backbone), input_size(params)
    for video, row in index["videos"].items():
        frames = annotated = set(row["annotated"])
        if row["split"] == "train":
            if not params.train.epochs:
                continue
            if protocol == "a2d":
                window = min(3, index["window"])
                frames = {t for a in frames for t in window_around(a, window, row["usable_frames"])}
        elif params.fallback_model:
            frames = set(row["stored"])
        elif protocol not in ("a2d", "refcoco"):
            frames = annotated = set(row["stored"])  # each is predicted, with or without a mask
            needed = len(frames) * sum(
                recipe.frame_bytes(*size.size_of(row["height"], row["width"]))
            )
            if not (row["split"] == "valid" and traits_of(index.get("kind")).validates_on_valid):
                if needed > min(room, MOST_VIDEO_BYTES):
                    continue
                room -= needed
        if frames:
            wanted[video] = {t: t in annotated for t in sorted(frames)}
    return wanted


def video_bytes(recipe: VisionRecipe, size: tuple[int, int], frames: Wanted) -> int:
    """Return the size of a video's features, for an input of (height, width) px."""
    parts = recipe.frame_bytes(*size)
    return sum(sum(parts) if annotated else parts[0] for annotated in frames.values())
