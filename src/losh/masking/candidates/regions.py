"""Regions of key frames: their measures, their embeddings, and which show the same object."""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from math import dist, log

import cv2
import numpy as np
import torch
from scipy.optimize import linear_sum_assignment
from torch import Tensor

from losh.core.media.masks import Box, Rle, box_of, decode
from losh.core.runtime.progress import Progress
from losh.masking.candidates.key_frames import FLOW_SIZE, KeyFrame, KeyFrames
from losh.networks.pretrained.siglip import Matcher

BATCH = 8
"""Regions that SigLIP embeds at once."""
LINKED = 0.5
"""Affinity from which two regions may show one object."""
ALIKE, RECOGNISED = 0.82, 0.92
"""Likeness that an object keeps from one key frame to the next, and that identifies it after an
absence."""


@dataclass(frozen=True, eq=False)
class Region:
    """A region of a key frame."""

    frame: int
    mask: Rle
    confidence: float
    """That it is of the subject's kind, above 0 and up to 1."""
    area: float
    """Share of the frame."""
    centre: tuple[float, float]
    """x and y, 0 to 1."""
    is_cut: bool
    """Whether it touches an edge of the frame."""
    speed: float
    """Mean over its pixels, in the units of `KeyFrame.motion`."""
    rightward: float
    colours: np.ndarray
    """Square root of its colour histogram: a unit vector."""
    label: str = ""
    """The detector's class or phrase; empty for a region that no detector found."""

    @property
    def box(self) -> Box:
        """The box around its mask."""
        return box_of(self.mask)

    @property
    def clarity(self) -> float:
        """High where the object is sure, large and whole; a logarithm."""
        return 2 * log(self.confidence) + 0.5 * log(self.area) - 0.5 * self.is_cut

    def likeness(self, other: "Region") -> float:
        """Return the Bhattacharyya coefficient of the two regions' colours, 0 to 1."""
        return float(self.colours @ other.colours)

    def recognises(self, other: "Region") -> bool:
        """Whether the two look so alike that they show one object, even after an absence."""
        return self.likeness(other) > RECOGNISED


def region_of(t: int, frame: KeyFrame, mask: Rle, confidence: float, label: str = "") -> Region:
    """Measure a region of key frame `t`."""
    pixels = decode(mask).astype(np.uint8, order="C")
    height, width = pixels.shape
    left, top, right, bottom = box_of(mask)
    weights = cv2.resize(pixels.astype(np.float32), FLOW_SIZE, interpolation=cv2.INTER_AREA) + 1e-9
    counts = cv2.calcHist([frame.image], [0, 1, 2], pixels, [8] * 3, [0, 256] * 3).ravel()
    return Region(
        t,
        mask,
        confidence,
        area=float(pixels.mean()),
        centre=((left + right) / 2 / width, (top + bottom) / 2 / height),
        is_cut=min(left, top, width - right, height - bottom) < 0.01 * width,
        speed=float(np.average(np.linalg.norm(frame.motion, axis=2), weights=weights)),
        rightward=float(np.average(frame.motion[..., 0], weights=weights)),
        colours=np.sqrt(counts / counts.sum()),
        label=label,
    )


def embed(
    regions: Sequence[Region],
    frames: KeyFrames,
    matcher: Matcher,
    side: int | None = None,
    view: str = "spotlight",
) -> list[Tensor]:
    """Return SigLIP's embedding [C] of each region. The key frames keep them for all sentences.

    Args:
        side: in px; regions are then embedded in batches, as unit vectors on the CPU. None: one by
            one at SigLIP's own side.
        view: of `siglip.VIEWS`; any but `spotlight` needs a side.
    """
    assert side or view == "spotlight"
    how = matcher, side, view
    kept = [(frames[r.frame].embeddings, (how, r.mask["counts"])) for r in regions]
    new, size = [i for i, (known, key) in enumerate(kept) if key not in known], BATCH if side else 1
    batches = [new[start : start + size] for start in range(0, len(new), size)]
    for batch in Progress(batches, "compare", unit="step", leave=False) if new else ():
        masked = [(frames[regions[i].frame].image, regions[i].mask) for i in batch]
        found = (
            torch.tensor(matcher.regions(masked, side, view))
            if side
            else [matcher.region(*masked[0])]
        )
        for i, vector in zip(batch, found, strict=True):
            known, key = kept[i]
            known[key] = vector
    return [known[key] for known, key in kept]


def link(regions: Sequence[Region], searched: Sequence[int]) -> list[list[Region]]:
    """Group regions into objects by colour, place and size; each object's clearest comes first.

    Args:
        searched: the frames in which regions were looked for, in order.
    """
    objects: list[list[Region]] = []
    for before, t in pairwise([None, *searched]):
        new = [region for region in regions if region.frame == t]
        gains = np.zeros((len(new), len(objects)))
        for i, j in np.ndindex(gains.shape):
            last = objects[j][-1]
            if new[i].likeness(last) > (ALIKE if last.frame == before else RECOGNISED):
                gains[i, j] = _gain(new[i], last)
        matched = dict(zip(*linear_sum_assignment(gains, maximize=True), strict=True))
        for i, region in enumerate(new):
            if i in matched and gains[i, matched[i]] > 0:
                objects[matched[i]].append(region)
            else:
                objects.append([region])
    return [sorted(seen, key=lambda region: -region.clarity) for seen in objects]


def _gain(region: Region, other: Region) -> float:
    """Return what a link is worth; a doubtful region must not take a sure one's partner."""
    change = 0.4 * dist(region.centre, other.centre) + 0.1 * abs(log(region.area / other.area))
    return max(region.likeness(other) - change - LINKED, 0) * region.confidence * other.confidence
