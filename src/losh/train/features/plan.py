"""Which features a run caches, and the disk that they take; `check` reads it, too."""

from typing import Any

from losh.core.media.resizing import InputSize
from losh.core.media.windows import window_around
from losh.core.params import Params
from losh.model_kinds import kind_of
from losh.networks.pretrained.frozen.recipe import VisionRecipe
from losh.networks.pretrained.frozen.weights import text_weights

Wanted = dict[int, bool]
"""Frame -> whether it is annotated. The others serve the consistency loss alone."""


def input_size(params: Params) -> InputSize:
    """Return the size of the network's input."""
    return InputSize(params.train.short_side, params.train.long_side, params.train.resize_filter)


def recipes(params: Params) -> dict[str, Any]:
    """Return all that decides the cached `frames`, `text` or `scenes`, by these keys.

    Raises:
        UserError: an encoder's name is neither a folder nor pinned.
    """
    return kind_of(params).part("recipes", _encoder_recipes)(params)


def _encoder_recipes(params: Params) -> dict[str, Any]:
    found: dict[str, Any] = {}
    if params.caches_frames:
        found["frames"] = VisionRecipe(params.model.backbone).as_json(input_size(params))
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


def wanted_frames(index: dict[str, Any], whole_videos: bool = False) -> dict[str, Wanted]:
    """Return the frames to encode, by video, from the index of data/frames/<name>.

    Training videos get the neighbours of annotated frames whatever the losses are, so that a change
    of losses computes nothing. Videos that are scored whole are encoded while they are tracked,
    unless `whole_videos` is set.
    """
    wanted, protocol = {}, index["protocol"]
    in_training = ("train", "valid") if index.get("kind") == "folder" else ("train",)
    for video, row in index["videos"].items():
        frames = set(row["annotated"])
        if row["split"] == "train" and protocol == "a2d":
            window = min(3, index["window"])
            frames = {t for a in frames for t in window_around(a, window, row["usable_frames"])}
        elif row["split"] != "train" and whole_videos:
            frames = set(row["stored"])
        elif row["split"] not in in_training and protocol not in ("a2d", "refcoco"):
            continue
        if frames:
            wanted[video] = {t: t in row["annotated"] for t in sorted(frames)}
    return wanted


def video_bytes(recipe: VisionRecipe, size: tuple[int, int], frames: Wanted) -> int:
    """Return the size of a video's features, for an input of (height, width) px."""
    parts = recipe.frame_bytes(*size)
    return sum(sum(parts) if annotated else parts[0] for annotated in frames.values())
