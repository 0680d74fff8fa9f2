"""From a dense head's logits to masks: steady and sharpen them, then choose their pieces."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any

import cv2
import numpy as np
import torch
from scipy.special import logit

from losh.core.media.videos import Picture
from losh.masking.inference.tracker import PredictedObject
from losh.masking.tracking.pictures import quick_flow, warp

MEMORY = 0.6
"""Weight of the logits from the frame before, where optical flow explains the change."""
UNEXPLAINED = 12.0
"""Grey levels left after warping at which that weight has fallen to a third."""
FLAT = 1e-3
"""Variance of grey values, which run from 0 to 1, below which a neighbourhood has no edge."""
SURE, NEARLY, LEAST = 5.3, 0.6, 2.2
"""A piece needs a logit of SURE somewhere (a probability of 0.995). Where the network is less sure
of a whole frame, NEARLY times its highest logit is enough, but none below LEAST (0.9)."""
SIDES = {"left": (0, -1), "right": (0, 1), "top": (1, -1), "bottom": (1, 1)}
"""Place -> its axis (x, y) and direction."""
CRUMB = 0.1
"""A piece with less than this share of the largest one's area is not worth choosing."""


def steadied(
    frames: Iterable[tuple[Picture, Sequence[Any]]],
) -> Iterator[tuple[np.ndarray, list[PredictedObject]]]:
    """Blend each frame's logits with the earlier ones, carried along optical flow (ours).

    Masks then do not flicker. After a cut, or where something appears, the new frame decides alone.
    Takes what a tracker yields, and yields each picture with its objects.
    """
    before: tuple[np.ndarray, list[PredictedObject]] | None = None
    for frame, objects in frames:
        # Two pixels per cell, with the padding that the logits have.
        (height, width), padded = objects[0].clip, objects[0].padded
        grey = cv2.cvtColor(frame.image, cv2.COLOR_RGB2GRAY)
        grey = cv2.resize(grey, (width // 2 or 1, height // 2 or 1), interpolation=cv2.INTER_AREA)
        grey = np.pad(grey, [(0, p // 2 - n) for p, n in zip(padded, grey.shape, strict=True)])
        current = list(objects)
        if before is not None:
            flow, cells = quick_flow(grey, before[0]), objects[0].logits[0].shape[:0:-1]
            left = cv2.blur(cv2.absdiff(warp(before[0], flow), grey).astype(np.float32), (7, 7))
            weight = cv2.resize(MEMORY * np.exp(-((left / UNEXPLAINED) ** 2)), cells)
            flow = cv2.resize(flow, cells) * (cells[0] / grey.shape[1])
            current = [
                _blended(*pair, flow, weight) for pair in zip(objects, before[1], strict=True)
            ]
        before = grey, current
        yield frame.image, current


def _blended(
    now: PredictedObject, before: PredictedObject, flow: np.ndarray, weight: np.ndarray
) -> PredictedObject:
    logits = [
        torch.from_numpy(
            (1 - weight) * new[0].cpu().numpy() + weight * warp(old[0].cpu().numpy(), flow)
        )
        for new, old in zip(now.logits, before.logits, strict=True)
    ]
    return replace(now, logits=[x[None] for x in logits])


def sharpened(probability: np.ndarray, image: np.ndarray, radius: int) -> np.ndarray:
    """Move the edges of probabilities [H, W] to those of a frame, uint8 [H, W, 3] RGB.

    This is the guided filter (He, Sun and Tang, ECCV 2010) with a `radius` in pixels.
    """
    grey = cv2.cvtColor(image, cv2.COLOR_RGB2GRAY).astype(np.float32) / 255

    def mean(x: np.ndarray) -> np.ndarray:
        return cv2.blur(x, (2 * radius + 1, 2 * radius + 1))

    level, average = mean(grey), mean(probability)
    slope = (mean(grey * probability) - level * average) / (mean(grey * grey) - level**2 + FLAT)
    return mean(slope) * grey + mean(average - slope * level)


def confirmed(mask: np.ndarray, probability: np.ndarray) -> np.ndarray:
    """Drop the pieces of a mask that have no sure pixel, and fill such holes; both are [H, W].

    This is hysteresis, as in Canny's edge detector. Size plays no part, so small things stay.
    """
    logits = logit(probability.clip(1e-7, 1 - 1e-7))
    sure = np.clip(NEARLY * logits.max(), LEAST, SURE)
    pieces = _touching(mask, logits > sure)
    return ~_touching(~pieces, logits < -sure) if pieces.any() else pieces


def _touching(mask: np.ndarray, seeds: np.ndarray) -> np.ndarray:
    count, labels = cv2.connectedComponents(mask.astype(np.uint8))
    return mask & (np.bincount(labels[seeds], minlength=count) > 0)[labels]


def at_places(mask: np.ndarray, places: Sequence[str]) -> np.ndarray:
    """Keep the pieces of a mask, bool [H, W], that lie at the `SIDES` among `places`.

    Of several pieces, they are those on that side of the middle between the outer two. A single one
    stays unless all of it is in the frame's other half.
    """
    for axis, sign in (SIDES[place] for place in places if place in SIDES):
        if not mask.any():
            break
        _, labels, boxes, centres = cv2.connectedComponentsWithStats(mask.astype(np.uint8))
        areas = boxes[1:, cv2.CC_STAT_AREA]
        pieces = 1 + np.flatnonzero(areas >= CRUMB * areas.max())
        along = sign * centres[pieces, axis]
        if len(pieces) > 1:
            kept = pieces[along >= (along.min() + along.max()) / 2]
        else:
            start, length = boxes[pieces[0], [axis, axis + 2]]
            reach = sign * (start + length * (sign > 0) - mask.shape[1 - axis] / 2)
            kept = pieces if reach > 0 else pieces[:0]
        mask = np.isin(labels, kept)
    return mask
