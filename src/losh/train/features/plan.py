"""Which features a run caches, and the disk that they take; `check` reads it, too."""

from typing import Any

from losh.core.media.resizing import InputSize
from losh.core.media.windows import window_around
from losh.core.params import Params
from losh.networks.pretrained.frozen.recipe import VisionRecipe
from losh.networks.pretrained.frozen.weights import text_weights
from losh.networks.pretrained.weights import find_weights

SCENE_NETWORKS = ("class_detector", "sam2", "matcher")
SCENE_SETTINGS = {
    *("threshold", "max_objects", "detection_side"),
    *("least_prominence", "close_ups", "sam2_side"),
}
"""The keys of the section zero_shot that decide which objects a picture has."""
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
    found: dict[str, Any] = {}
    if params.caches_scenes:
        return {"scenes": _scenes_recipe(params)}
    if params.caches_frames:
        found["frames"] = VisionRecipe(params.model.backbone).as_json(input_size(params))
        # Beside the recipe that a model asks for: a cache of either precision serves it.
        if params.train.cache_precision != "fp32":
            found["precision"] = params.train.cache_precision
    if params.train.epochs > 0 and (text := text_weights(params.model.text_encoder)):
        found["text"] = text.identity
    return found


def _scenes_recipe(params: Params) -> dict[str, Any]:
    """Return what decides the `detections`, `looks` and `captions`, and which are wanted."""
    own: Any = params.pipeline
    named = {f"zero_shot.{key}": getattr(params.zero_shot, key) for key in SCENE_NETWORKS}
    versions = {key: find_weights(name, key).version for key, name in named.items()}
    settings = params.zero_shot.model_dump(include=SCENE_SETTINGS)
    precision = {"precision": params.train.cache_precision}
    # Other detectors give boxes just as well; the chooser's weights fit only these two.
    encoders = {"zero_shot.matcher": versions.pop("zero_shot.matcher")}
    captions = encoders | precision
    encoders["model.text_encoder"] = find_weights(params.model.text_encoder).version
    return {
        "detections": settings | versions | precision,
        "looks": captions | {"side": own.crop_side},
        "captions": captions,
        "pictures": own.pictures,
        "encoders": encoders,
    }


def wanted_frames(index: dict[str, Any]) -> dict[str, Wanted]:
    """Return the frames to encode, by video, from the index of data/frames/<name>.

    Training videos get the neighbours of annotated frames whatever the losses are, so that a change
    of losses computes nothing. Videos that are scored whole are encoded while they are tracked.
    """
    wanted, protocol = {}, index["protocol"]
    for video, row in index["videos"].items():
        frames = set(row["annotated"])
        if row["split"] == "train" and protocol == "a2d":
            window = min(3, index["window"])
            frames = {t for a in frames for t in window_around(a, window, row["usable_frames"])}
        elif row["split"] != "train" and protocol not in ("a2d", "refcoco"):
            continue
        if frames:
            wanted[video] = {t: t in row["annotated"] for t in sorted(frames)}
    return wanted


def video_bytes(recipe: VisionRecipe, size: tuple[int, int], frames: Wanted) -> int:
    """Return the size of a video's features, for an input of (height, width) px."""
    parts = recipe.frame_bytes(*size)
    return sum(sum(parts) if annotated else parts[0] for annotated in frames.values())
