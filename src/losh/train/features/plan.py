"""Which features a run caches, and the disk that they take; `check` reads it, too."""

from typing import Any

from losh.core.media.resizing import InputSize
from losh.core.media.windows import window_around
from losh.core.params import Params, ZeroShotParams
from losh.core.runtime.hub import model_identity
from losh.networks.pretrained.frozen.recipe import VisionRecipe
from losh.networks.pretrained.frozen.weights import text_weights
from losh.networks.pretrained.weights import find_weights

SCENE_NETWORKS = ("class_detector", "sam2", "matcher")
NOT_OF_PICTURES = {
    *("prompt", "clipseg", "detector", "sam3", "sampled_frames", "phrase_detector", "matcher"),
    *("chooser", "key_frames", "absent_below", "track_all", "aliases", "fixed_camera"),
    *("cuts", "sam2_track_side", "sam2_memory", "sam2_step"),
}
"""Keys of zero_shot that the search in a picture is not given. All others count in its recipe."""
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


def scene_settings(params: Params) -> tuple[ZeroShotParams, ZeroShotParams]:
    """Return all that the search for objects is told, and all that SigLIP is told."""
    precision = {"precision": params.train.cache_precision}
    search = params.zero_shot.model_dump(exclude=NOT_OF_PICTURES)
    matching = params.zero_shot.model_dump(include={"matcher"})
    return ZeroShotParams(**search | precision), ZeroShotParams(**matching | precision)


def _scenes_recipe(params: Params) -> dict[str, Any]:
    """Return what decides the `detections`, `looks` and `captions`, and which are wanted."""
    own: Any = params.pipeline
    search, matching = (one.model_dump(exclude_defaults=True) for one in scene_settings(params))
    for key in SCENE_NETWORKS:
        recipe = matching if key == "matcher" else search
        recipe[key] = model_identity(getattr(params.zero_shot, key))
    # Other detectors give boxes just as well; the chooser's weights fit only these two.
    encoders = {
        "zero_shot.matcher": params.zero_shot.matcher,
        "model.text_encoder": params.model.text_encoder,
    }
    return {
        "detections": search,
        "looks": matching | {"side": own.crop_side},
        "captions": matching,
        "pictures": own.pictures,
        "encoders": {key: find_weights(name, key).version for key, name in encoders.items()},
    }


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
