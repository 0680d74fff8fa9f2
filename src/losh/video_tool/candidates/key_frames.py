"""The frames in which objects are looked for, with their motion relative to the camera."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import islice, pairwise

import cv2
import numpy as np
from scipy.ndimage import median_filter
from torch import Tensor

from losh.core.media.resizing import resize_frame, warp
from losh.core.media.videos import Video
from losh.video_tool.tracking.image_operations import dis_flow
from losh.video_tool.tracking.shot_boundaries import NEW, Change, measure_changes

GAP, QUIET_GAP = 15, 250
"""Frames from one key frame to the next while something moves, and while nothing does."""
STILL = 0.002
"""Share of the pixels that may change in a picture at rest."""
ARRIVAL = 0.08
"""Share of the picture that must be new, beyond what is usual there, to earn a key frame."""
MOST, ROOM = 32, 1 << 30
"""A video gets as many key frames as fit in ROOM bytes with their features, but at least MOST."""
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
    back: np.ndarray | None = field(default=None, repr=False)
    """float32 [h, w, 3]: the way from each pixel to the key frame before, along the flow of all
    frames between them, and how often it shows something else on that way. None at the start of a
    shot."""
    has_rested: bool = False
    """Whether everything stood still for a while since the key frame before."""


KeyFrames = dict[int, KeyFrame]
"""By their numbers in the video."""


def key_frame_numbers(changes: Sequence[Change], least: int, most: int) -> list[int]:
    """Return the first frame, the last, and more between them where more changes (ours)."""
    moved, new = np.array([(one.moved, one.new) for one in changes]).reshape(-1, 2).T
    sudden = new - 2 * median_filter(new, 2 * GAP + 1, mode="reflect")
    need = np.where(moved > STILL, 1 / GAP, 1 / QUIET_GAP) + np.clip(sudden / ARRIVAL, 0, 0.5)
    count = min(max(least, min(round(need.sum()), most)), len(changes) + 1)
    marks = np.linspace(0, need.sum(), count)
    places = np.interp(marks, np.cumsum([0, *need]), np.arange(len(changes) + 1)).round()
    # Frames that are taken twice give way to their neighbours.
    steps = np.arange(count)
    free = np.minimum(np.maximum.accumulate(places - steps), len(changes) + 1 - count)
    return (free + steps).astype(int).tolist()


def read_key_frames(
    video: Video, least: int, shots: Sequence[range] = (), changes: Sequence[Change] | None = None
) -> KeyFrames:
    """Return the frames of `key_frame_numbers` by their number.

    Args:
        shots: the frames between cuts. The longest MOST of those that are passed over add their
            middle frame, and no motion is measured across a cut.
        changes: the video's, if they have been measured.
    """
    size, changes = video.size, changes or measure_changes(video)
    most = max(MOST, ROOM // (3 * size[0] * size[1] + (6 << 20)))
    numbers = key_frame_numbers(changes, least, most)
    missed = [shot for shot in shots if not any(t in shot for t in numbers)]
    numbers += [shot[len(shot) // 2] for shot in sorted(missed, key=len, reverse=True)[:MOST]]
    beside = {
        t: t + 1 if t + 1 in shot else max(t - 1, shot.start)
        for shot in shots or [range(video.count)]
        for t in sorted(numbers)
        if t in shot
    }
    starts, images, small = {shot.start for shot in shots}, {}, {}
    ways: dict[int, np.ndarray | None] = {}
    back, before = None, np.empty(0)
    fine = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_FAST)
    fine.setFinestScale(0)  # small patches, not smoothed: a far figure keeps its own motion
    fine.setVariationalRefinementIterations(0)
    for t, frame in enumerate(islice(video.frames(), max(beside) + 2)):
        grey = cv2.cvtColor(frame.image, cv2.COLOR_RGB2GRAY)
        grey = cv2.resize(grey, FLOW_SIZE, interpolation=cv2.INTER_AREA)
        if t in starts:
            back = None
        elif back is not None and changes[t - 1].moved:
            flow = fine.calc(grey, before, np.zeros((*grey.shape, 2), np.float32))
            back = np.dstack([flow, cv2.absdiff(warp(before, flow), grey) > NEW]) + warp(back, flow)
        if t in beside:
            images[t], ways[t] = resize_frame(frame.image, size).copy(), back
            back = np.zeros((*grey.shape, 3), np.float32)
        if t in beside or t in beside.values():
            small[t] = grey
        before = grey
    rests = [max(one.moved, other.moved) <= STILL for one, other in pairwise(changes)]
    return {
        t: KeyFrame(
            images[t],
            own_motion(small[t], small[beside[t]]) * (beside[t] - t),
            back=ways[t],
            has_rested=any(rests[before : max(t - 1, 0)]),
        )
        for before, t in pairwise([0, *beside])
    }


def own_motion(first: np.ndarray, second: np.ndarray) -> np.ndarray:
    """Return the optical flow between grey pictures, less the camera's: float32 [h, w, 2].

    The camera's is the affine motion that most of the picture shares.
    """
    flow = dis_flow(first, second)
    grid = np.dstack(list(np.indices(first.shape, np.float32)[::-1]))
    before, after = (points[::8, ::8].reshape(-1, 2) for points in (grid, grid + flow))
    camera, _ = cv2.estimateAffine2D(before, after, method=cv2.LMEDS)
    return flow if camera is None else grid + flow - cv2.transform(grid, camera)
