"""Read what trainings with `train.fallback` recorded in earlier releases."""

from collections.abc import Sequence
from statistics import fmean
from typing import Any

FORMAT_5_MARGIN = 0.02
"""The lead in J&F that a head needed up to release 0.5.0."""


def translate_subject(entry: dict[str, Any]) -> dict[str, Any]:
    """Return a model file's subject with its release's choice of a model in `trusted`."""
    if entry.get("paired_clips") is not None or entry["trained"] is None:
        return entry
    return entry | {"trusted": entry["trained"] > entry["untrained"] + FORMAT_5_MARGIN}


def scores_by_clip(
    scores: Sequence[float], compared: Sequence[str] | None, held_out: Sequence[str]
) -> dict[str, float]:
    """Return a subject's J&F by video from an untrained.json that has no `clips`.

    Each held-out video that was compared gets the mean of the scores. Without any, they are of
    training frames, whose video is called "".
    """
    videos = [video for video in held_out if video in (compared or held_out)] or [""]
    return dict.fromkeys(videos, fmean(scores)) if scores else {}
