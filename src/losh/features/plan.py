"""Which features a run caches, and the disk that they take; `check` reads it, too."""

from typing import Any

from losh.frozen.recipe import VisionRecipe
from losh.frozen.weights import text_weights
from losh.media.resizing import InputSize
from losh.media.windows import window_around
from losh.params import Params

Wanted = dict[int, bool]
"""Frame -> whether it is annotated. The others serve the consistency loss alone."""


def input_size(params: Params) -> InputSize:
    """Return the size of the network's input."""
    return InputSize(params.train.short_side, params.train.long_side, params.train.resize_filter)


def recipes(params: Params) -> dict[str, Any]:
    """Return all that decides the features of `frames` and `text`; no key for what is not cached.

    Raises:
        UserError: an encoder's name is neither a folder nor pinned.
    """
    found: dict[str, Any] = {}
    if params.caches_frames:
        found["frames"] = VisionRecipe(params.model.backbone).as_json(input_size(params))
    if params.train.epochs > 0 and (text := text_weights(params.model.text_encoder)):
        found["text"] = text.identity
    return found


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
