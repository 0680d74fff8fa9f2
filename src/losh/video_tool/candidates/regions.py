"""Regions of key frames: their measures and their embeddings."""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import batched
from math import log

import cv2
import numpy as np
import torch
from torch import Tensor

from losh.core.media.masks import Box, Rle, box_of, decode
from losh.core.runtime.progress import Progress
from losh.video_tool.candidates.key_frames import FLOW_SIZE, KeyFrame, KeyFrames
from losh.video_tool.pretrained.siglip import Matcher
from losh.video_tool.tracking.image_operations import colour_histogram

BATCH = 8
"""Regions that SigLIP embeds at once."""
NOISE = 0.5
"""Speed that optical flow finds in objects at rest."""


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
    detected: Box | None = None
    """The class detector's box."""
    quality: float = 1.0
    """The IoU that SAM 2 expects of its mask."""
    purity: float = 1.0
    """0 to 1: lower if its mask does not fill that box, or spreads to a neighbour."""
    neighbours: tuple[Rle, ...] = ()
    distractors: tuple[tuple[int, Rle], ...] = ()
    """Both as those of a `DetectionPrompt`. Only an object's first region has distractors."""
    aliases: tuple[tuple[str, float], ...] = ()
    """Other labels under which it was detected, each with its confidence."""

    @property
    def box(self) -> Box:
        """The box around its mask."""
        return box_of(self.mask)

    @property
    def visibility(self) -> float:
        """High where the object is sure, large and whole; a logarithm."""
        return 2 * log(self.confidence) + 0.5 * log(self.area) - 0.5 * self.is_cut

    @property
    def fitness(self) -> float:
        """High where the mask is right, as a track's start needs it; a logarithm."""
        merit = self.confidence**2 * self.purity * self.quality**8 * self.area**0.2
        return log(merit + 1e-12) - 0.25 * self.is_cut

    def similarity(self, other: "Region") -> float:
        """Return the Bhattacharyya coefficient of the two regions' colours, 0 to 1."""
        return float(self.colours @ other.colours)


def downsampled_mask(pixels: np.ndarray) -> np.ndarray:
    """Shrink a mask, bool [H, W], to the share of each cell of the flow: float32 [h, w]."""
    return cv2.resize(pixels.astype(np.float32, order="C"), FLOW_SIZE, interpolation=cv2.INTER_AREA)


def region_of(t: int, frame: KeyFrame, mask: Rle, confidence: float, label: str = "") -> Region:
    """Measure a region of key frame `t`."""
    pixels = decode(mask)
    height, width = pixels.shape
    left, top, right, bottom = box_of(mask)
    weights = downsampled_mask(pixels) + 1e-9
    return Region(
        t,
        mask,
        confidence,
        area=float(pixels.mean()),
        centre=((left + right) / 2 / width, (top + bottom) / 2 / height),
        is_cut=min(left, top, width - right, height - bottom) < 0.01 * width,
        speed=float(np.average(np.linalg.norm(frame.motion, axis=2), weights=weights)),
        rightward=float(np.average(frame.motion[..., 0], weights=weights)),
        colours=colour_histogram(frame.image, mask),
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
    batches = [*batched(new, size, strict=False)]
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
