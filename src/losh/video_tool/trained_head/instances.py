"""From a dense head's logits to instances: smooth over time, filter, threshold, and split."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any

import cv2
import numpy as np
import torch
from scipy.ndimage import distance_transform_edt, find_objects
from scipy.special import logit

from losh.core.media.resizing import warp
from losh.core.media.videos import Picture
from losh.inference.predicted_object import PredictedObject
from losh.video_tool.tracking.image_operations import dis_flow

MOMENTUM = 0.6
"""Weight of the logits from the frame before, where optical flow explains the change."""
UNEXPLAINED = 12.0
"""Grey levels left after warping at which that weight has fallen to a third."""
FLAT = 1e-3
"""Variance of grey values, which run from 0 to 1, below which a neighbourhood has no edge."""
SEED_THRESHOLD = 5.3
"""The logit that a connected component must reach somewhere: a probability of 0.995."""
RELATIVE_THRESHOLD, MIN_THRESHOLD = 0.6, 2.2
"""In a frame of low logits this share of the highest is enough, but none below that logit (0.9)."""
THIN = 30
"""A thin object's area is this many times the square of its half width."""
NECK, NECK_PROBABILITY = 0.4, 0.95
"""A core is cut where it has less than this share of its width, and less than this probability."""
MIN_CORE = 0.05
"""A core with less than this share of the largest one in its component is no object of its own."""
_LARGE = 0.25
"""A component with this share of the largest one's area could be another object."""


def smoothed_over_time(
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
            flow, cells = dis_flow(grey, before[0]), objects[0].logits[0].shape[:0:-1]
            left = cv2.blur(cv2.absdiff(warp(before[0], flow), grey).astype(np.float32), (7, 7))
            weight = cv2.resize(MOMENTUM * np.exp(-((left / UNEXPLAINED) ** 2)), cells)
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


def guided_filter(probability: np.ndarray, image: np.ndarray, radius: int) -> np.ndarray:
    """Move the edges of probabilities [H, W] to those of a frame, uint8 [H, W, 3] RGB.

    This is the guided filter (He, Sun and Tang, ECCV 2010) with a `radius` in pixels.
    """
    grey = cv2.cvtColor(image, cv2.COLOR_RGB2GRAY).astype(np.float32) / 255

    def mean(x: np.ndarray) -> np.ndarray:
        return cv2.blur(x, (2 * radius + 1, 2 * radius + 1))

    level, average = mean(grey), mean(probability)
    slope = (mean(grey * probability) - level * average) / (mean(grey * grey) - level**2 + FLAT)
    return mean(slope) * grey + mean(average - slope * level)


def hysteresis(mask: np.ndarray, probability: np.ndarray) -> np.ndarray:
    """Drop a mask's components that reach no high threshold, and fill such holes; both [H, W].

    This is hysteresis, as in Canny's edge detector. Size plays no part, so small objects stay.
    """
    logits = logit(probability.clip(1e-7, 1 - 1e-7))
    threshold = np.clip(RELATIVE_THRESHOLD * logits.max(), MIN_THRESHOLD, SEED_THRESHOLD)
    components = _touching(mask, logits > threshold)
    return ~_touching(~components, logits < -threshold) if components.any() else components


def _touching(mask: np.ndarray, seeds: np.ndarray) -> np.ndarray:
    count, labels = cv2.connectedComponents(mask.astype(np.uint8))
    return mask & (np.bincount(labels[seeds], minlength=count) > 0)[labels.astype(np.intp)]


def count_large_components(mask: np.ndarray) -> int:
    """Count the components of a mask, bool [H, W], that are not far below the largest."""
    areas = cv2.connectedComponentsWithStats(mask.astype(np.uint8))[2][1:, cv2.CC_STAT_AREA]
    return int((areas >= _LARGE * areas.max(initial=0)).sum())


def split_instances(
    mask: np.ndarray, cores: np.ndarray, kind: np.ndarray | None, gap: int
) -> np.ndarray:
    """Return the objects of a mask, numbered from 1: int32 [H, W], 0 outside.

    Each connected core is an object, and the other pixels of its component go to the nearest. A
    component without a core is an object too.

    Args:
        cores: [H, W], the probability of an object less its rim.
        kind: the mask of all objects of the kind. One may occlude another, whose fragments are
            then joined across up to twice `gap` pixels.
    """
    reach = mask
    if kind is not None:
        near = cv2.dilate(mask.view(np.uint8), np.ones((2 * gap + 1,) * 2, np.uint8)).view(bool)
        reach = mask | (near & kind)
    _, seeds = cv2.connectedComponents(_without_necks(reach * cores), connectivity=4)
    sizes = np.bincount(seeds[mask], minlength=int(seeds.max()) + 1)
    _, components = cv2.connectedComponents(reach.view(np.uint8))
    labels, count = np.zeros(mask.shape, np.int32), 0
    for number, box in enumerate(find_objects(components), 1):
        inside = (components[box] == number) & mask[box]
        own = np.setdiff1d(seeds[box][inside], [0])
        own = own[sizes[own] >= MIN_CORE * sizes[own].max(initial=0)]
        places: Any = 0
        if len(own) > 1:
            numbered = np.where(np.isin(seeds[box], own), np.searchsorted(own, seeds[box]), -1)
            places = nearest_label(numbered)[inside]
        labels[box][inside] = count + 1 + places
        count += max(len(own), 1)
    return labels


def _without_necks(cores: np.ndarray) -> np.ndarray:
    """Return the cores, uint8 [H, W], less what is both narrow and unsure in a thick one."""
    kept = (cores > 0.5).view(np.uint8)
    _, labels = cv2.connectedComponents(kept, connectivity=4)
    depths = cv2.distanceTransform(kept, cv2.DIST_L2, 3)
    for number, box in enumerate(find_objects(labels), 1):
        own = labels[box] == number
        if not is_thin(depth := depths[box] * own):
            kept[box][own & (depth < NECK * depth.max()) & (cores[box] < NECK_PROBABILITY)] = 0
    return kept


def is_thin(depth: np.ndarray) -> bool:
    """Whether an object is long and thin, from each pixel's distance to its outline."""
    return bool(np.count_nonzero(depth) > THIN * depth.max() ** 2)


def nearest_label(numbered: np.ndarray) -> np.ndarray:
    """Give each pixel of [H, W] that is below 0 the value of the nearest that is not."""
    return numbered[tuple(distance_transform_edt(numbered < 0, None, False, True))]
