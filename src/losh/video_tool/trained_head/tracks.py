"""Associate the head's objects from frame to frame, so that each keeps its identity (ours).

The head sees every frame, so optical flow has one step to bridge and SAM 2 is not needed.
"""

from dataclasses import dataclass

import cv2
import numpy as np
from scipy.optimize import linear_sum_assignment
from scipy.spatial import KDTree

from losh.core.media.masks import Rle, encode, union
from losh.core.media.patches import patches_of
from losh.video_tool.candidates.candidate import Candidate
from losh.video_tool.candidates.measures import Measures, pixels_of
from losh.video_tool.tracking.image_operations import dis_flow
from losh.video_tool.tracking.thresholds import DISTRACTOR_SHARE, MAX_DISTANCE
from losh.video_tool.trained_head.instances import nearest_label

FLOW_SIDE = 192
"""Pixels of both sides at which flow is estimated, in a frame that is read whole."""
MAX_AGE = 15
"""Frames for which a lost object is waited for."""
MIN_HITS = 3
"""Frames in which objects must have been seen apart before a merger of them is cut."""


class Flow:
    """The optical flow from each frame that is added to the next.

    Args:
        zoom: how many times larger the head sees a frame in its tiles than it would as a whole.
    """

    def __init__(self, zoom: float = 1.0) -> None:
        self._side = round(FLOW_SIDE * zoom)
        self._last: np.ndarray | None = None

    def add(self, image: np.ndarray) -> np.ndarray:
        """Take a frame, uint8 [H, W, 3]; return the way down and right in its pixels, [h, w, 2]."""
        grey = cv2.cvtColor(image, cv2.COLOR_RGB2GRAY)
        grey = cv2.resize(grey, (self._side, self._side), interpolation=cv2.INTER_AREA)
        last, self._last = self._last, grey
        flow = np.zeros((*grey.shape, 2)) if last is None else dis_flow(last, grey)[..., ::-1]
        return flow * image.shape[:2] / self._side


@dataclass
class _Track:
    candidate: Candidate
    pixels: np.ndarray
    """float [n, 2]: the rows and columns of its last mask, as flow has carried them."""
    largest: int = 0
    """Its greatest area so far."""
    missed: int = 0
    apart: int = 0
    """Frames in which the head saw it by itself, less those in which it was merged or lost."""


class Tracks:
    """The objects of one mask through a video of `count` frames."""

    def __init__(self, count: int) -> None:
        self.count = count
        self.candidates: list[Candidate] = []
        self._live: list[_Track] = []

    def add(self, t: int, labels: np.ndarray, probability: np.ndarray, flow: np.ndarray) -> None:
        """Take frame `t`.

        Args:
            labels: of `split_instances`, [H, W]; they are changed where a merger is cut.
            probability: the head's, [H, W].
            flow: of `Flow.add`.
        """
        size = np.array(labels.shape)
        for one in self._live:
            cells = (one.pixels * flow.shape[:2] // size).astype(int)
            moved = one.pixels + np.median(flow[cells[:, 0], cells[:, 1]], 0)
            one.pixels, one.missed = moved.clip(0, size - 1), one.missed + 1
        self._cut_mergers(labels)
        patches = [*patches_of(labels).values()]
        objects = [np.argwhere(x.pixels) + [side.start for side in x.box] for x in patches]
        tracks = self._matched(labels, objects)
        for i, (patch, pixels) in enumerate(zip(patches, objects, strict=True)):
            if i not in tracks:
                self.candidates.append(empty_track(self.count))
                self._live.append(tracks.setdefault(i, _Track(self.candidates[-1], pixels)))
            one = tracks[i]
            one.pixels, one.missed, one.apart = pixels, 0, one.apart + 1
            one.largest = max(one.largest, len(pixels))
            _add(one.candidate, t, patch.encode(labels.shape), probability[patch.box][patch.pixels])
        for one in self._live:
            if one.missed:
                one.apart = max(one.apart - 1, 0)
        self._live = [one for one in self._live if one.missed < MAX_AGE]

    def finish(self) -> None:
        """Give each fragment back to its object.

        A fragment always touches that object, and is split off in at most half of its frames. One
        that stays apart until the end is kept: the object may have divided.
        """
        if all(all(one.masks) for one in self.candidates):
            return
        measures, parents = Measures(self.candidates), {}
        for i, own in enumerate(measures.frames):
            if (j := measures.merged_into(i)) is None:
                continue
            other = measures.frames[j]
            if 2 * len(own) > len(other) or not {*own} <= {*other} or own == other[-len(own) :]:
                continue
            if all(_touch(measures.mask(i, t), measures.mask(j, t)) for t in own):
                parents[i] = j
        for i in sorted(parents, key=lambda i: len(measures.frames[i])):  # parents may be nested
            for t in measures.frames[i]:
                both = [measures.mask(i, t), measures.mask(parents[i], t)]
                self.candidates[parents[i]].masks[t] = union(both)
        self.candidates = [one for i, one in enumerate(self.candidates) if i not in parents]

    def _cut_mergers(self, labels: np.ndarray) -> None:
        """Share out an object that covers several, which were apart more often than not."""
        within: dict[int, list[_Track]] = {}
        for one in (one for one in self._live if one.missed == 1 and one.apart >= MIN_HITS):
            shares = _shares(labels, one)
            if (number := int(shares.argmax())) and shares[number] > DISTRACTOR_SHARE:
                within.setdefault(number, []).append(one)
        mergers = {number: tracks for number, tracks in within.items() if len(tracks) > 1}
        patches, free = patches_of(labels) if mergers else {}, labels.max() + 1
        for number, tracks in mergers.items():
            merger, seeds = patches[number], [one.pixels.round().astype(int) for one in tracks]
            pixels = np.argwhere(merger.pixels) + [side.start for side in merger.box]
            around = np.concatenate([pixels, *seeds])
            corner, numbered = around.min(0), np.full(np.ptp(around, 0) + 1, -1)
            for i in reversed(range(len(tracks))):
                numbered[*(seeds[i] - corner).T] = i
                tracks[i].apart -= 2
            labels[*pixels.T] = free + nearest_label(numbered)[*(pixels - corner).T]
            free += len(tracks)

    def _matched(self, labels: np.ndarray, objects: list[np.ndarray]) -> dict[int, _Track]:
        """Pair objects and tracks by their overlap, or else by nearness and like size."""
        if not (objects and self._live):
            return {}
        numbers = np.array([labels[*pixels[0]] for pixels in objects])
        areas, centres = np.array([*map(len, objects)]), np.array([x.mean(0) for x in objects])
        gains = []
        for one in self._live:
            shared = _shares(labels, one, numbers.max() + 1)[numbers] * len(one.pixels)
            smaller, larger = (f(areas, len(one.pixels)) for f in (np.minimum, np.maximum))
            away = np.linalg.norm(centres - one.pixels.mean(0), axis=1) / (
                MAX_DISTANCE * smaller**0.5
            )
            near = (1 - away).clip(0) * smaller / larger / one.missed
            if one.missed > 1:  # what was lost does not return elsewhere and far larger
                near[areas > 2 * one.largest] = 0
            gains.append(shared / np.maximum(smaller + larger - shared, larger) + near / 4)
        pairs = zip(*linear_sum_assignment(gains, maximize=True), strict=True)
        return {j: self._live[i] for i, j in pairs if gains[i][j] > 0}


def _touch(mask: Rle, other: Rle) -> bool:
    return KDTree(pixels_of(mask)).query(pixels_of(other), distance_upper_bound=3)[0].min() < 3


def _shares(labels: np.ndarray, track: _Track, count: int = 0) -> np.ndarray:
    """Return the share of a track's pixels that lie on each label, for at least `count` labels."""
    under = labels[*track.pixels.round().astype(int).T]
    return np.bincount(under, minlength=count) / len(under)


def empty_track(count: int) -> Candidate:
    """Return an object that none of `count` frames shows yet."""
    return Candidate(0.0, [None] * count, confidences=dict.fromkeys(range(count), 0.0))


def add_mask(candidate: Candidate, t: int, mask: np.ndarray, probability: np.ndarray) -> None:
    """Set an object's mask in frame `t`. Its score is the highest of its mean probabilities."""
    if code := encode(mask):
        _add(candidate, t, code, probability[mask])


def _add(candidate: Candidate, t: int, mask: Rle, probabilities: np.ndarray) -> None:
    candidate.masks[t], candidate.confidences[t] = mask, float(probabilities.mean())
    candidate.score = max(candidate.score, candidate.confidences[t])
