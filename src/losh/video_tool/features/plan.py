"""What decides the cached scenes of a chooser's training; `check` reads it, too."""

from typing import Any

from losh.core.params import Params, ZeroShotParams
from losh.core.runtime.hub import model_identity
from losh.networks.pretrained.weights import find_weights

SCENE_NETWORKS = ("class_detector", "sam2", "matcher")
NOT_OF_PICTURES = {
    *("prompt", "clipseg", "detector", "sam3", "sampled_frames", "phrase_detector", "matcher"),
    *("chooser", "key_frames", "absent_below", "track_all", "aliases", "fixed_camera"),
    *("cuts", "sam2_track_side", "sam2_memory", "sam2_step"),
}
"""Keys of zero_shot that the search in a picture is not given. All others count in its recipe."""


def scene_settings(params: Params) -> tuple[ZeroShotParams, ZeroShotParams]:
    """Return all that the search for objects is told, and all that SigLIP is told."""
    precision: dict[str, Any] = {"precision": params.train.cache_precision}
    search = params.zero_shot.model_dump(exclude=NOT_OF_PICTURES)
    matching = params.zero_shot.model_dump(include={"matcher"})
    return ZeroShotParams(**search | precision), ZeroShotParams(**matching | precision)


def scene_recipes(params: Params) -> dict[str, Any]:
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
    scenes = {
        "detections": search,
        "looks": matching | {"side": own.crop_side},
        "captions": matching,
        "pictures": own.pictures,
        "encoders": {key: find_weights(name, key).version for key, name in encoders.items()},
    }
    return {"scenes": scenes}
