"""The frames in which objects are looked for, with their motion relative to the camera."""

from collections.abc import Sequence
from dataclasses import dataclass, field

import cv2
import numpy as np
from torch import Tensor

from losh.core.media.resizing import resize_frame
from losh.core.media.videos import Video
from losh.masking.tracking.pictures import quick_flow

GAP, MOST = 25, 32
"""A long video gets a key frame every GAP frames, up to MOST."""
FLOW_SIZE = (320, 192)
"""Width and height at which motion is measured."""


@dataclass(frozen=True)
class KeyFrame:
    """A frame and what moves in it."""

    image: np.ndarray
    """uint8 [H, W, 3] RGB."""
    motion: np.ndarray
    """float32 [h, w, 2]: to the right and down, in pixels of `FLOW_SIZE` per frame."""
    embeddings: dict[tuple[object, str], Tensor] = field(default_factory=dict, repr=False)
    """Of its regions, by matcher and run lengths; see `regions.embed`."""


KeyFrames = dict[int, KeyFrame]
"""By their numbers in the video."""


def read_key_frames(video: Video, least: int, shots: Sequence[range] = ()) -> KeyFrames:
    """Return evenly spaced frames by their number, the first and the last among them.

    Args:
        shots: the frames between cuts. The longest MOST of those that are passed over add their
            middle frame, and no motion is measured across a cut.
    """
    last, size = video.count - 1, video.size
    count = max(least, min(video.count // GAP, MOST))
    numbers = np.linspace(0, last, count).round().astype(int).tolist()
    missed = [shot for shot in shots if not any(t in shot for t in numbers)]
    numbers += [shot[len(shot) // 2] for shot in sorted(missed, key=len, reverse=True)[:MOST]]
    beside = {
        t: t + 1 if t + 1 in shot else max(t - 1, shot.start)
        for shot in shots or [range(video.count)]
        for t in sorted(numbers)
        if t in shot
    }
    images, small = {}, {}
    for t, frame in enumerate(video.frames()):
        if t in beside:
            images[t] = resize_frame(frame.image, size).copy()
        if t in beside or t in beside.values():
            grey = cv2.cvtColor(frame.image, cv2.COLOR_RGB2GRAY)
            small[t] = cv2.resize(grey, FLOW_SIZE, interpolation=cv2.INTER_AREA)
    return {
        t: KeyFrame(images[t], own_motion(small[t], small[other]) * (other - t))
        for t, other in beside.items()
    }


def own_motion(first: np.ndarray, second: np.ndarray) -> np.ndarray:
    """Return the optical flow between grey pictures, less the camera's: float32 [h, w, 2].

    The camera's is the affine motion that most of the picture shares.
    """
    flow = quick_flow(first, second)
    grid = np.dstack(list(np.indices(first.shape, np.float32)[::-1]))
    before, after = (points[::8, ::8].reshape(-1, 2) for points in (grid, grid + flow))
    camera, _ = cv2.estimateAffine2D(before, after, method=cv2.LMEDS)
    return flow if camera is None else grid + flow - cv2.transform(grid, camera)
