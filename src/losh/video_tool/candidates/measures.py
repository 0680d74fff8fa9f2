"""Positions, sizes, shapes and motion of objects, read from their run lengths (ours).

Shape letters: N objects, T frames, P pixels. Lengths are in pixels, and points are x, y.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import cached_property
from typing import NamedTuple

import cv2
import numpy as np
from pycocotools import mask as coco_mask
from scipy.ndimage import uniform_filter1d
from scipy.special import logit

from losh.core.media.masks import Rle, area, decode, runs_of, share_within, union
from losh.core.media.resizing import resize_frame
from losh.video_tool.candidates.candidate import Candidate

Pictures = Callable[[], Iterable[tuple[int, np.ndarray]]]
"""Yields all frames or some, in order: the number, and uint8 [H, W, 3] RGB or float32 [H, W].
The latter are grey levels that are not clipped to 0 to 255."""
MIN_SHIFT, MIN_GROWTH = 0.15, 0.05
"""Shares of its own side by which an object must move, or its side must change, for that to count.
It must also be two pixels, or half a pixel, and JITTERS times the noise of its track."""
JITTERS = 4
LOW_CONFIDENCE, SHORT_TRACK = 0.8, 0.25
"""Shares of the usual confidence, and of the usual number of frames, below which an object is
doubtful."""
TINY, SMALL, TRUNCATED = 0.02, 0.1, 0.15
"""Shares of the usual area. An object is doubtful if it is TINY, SMALL with a low confidence, or
below TRUNCATED and always cut by the frame's border."""
_ODDS, _ODDS_AT_BORDER = 4.0, 2.0
"""Factors by which an object's odds may be below the usual ones, allowing for its size."""
_BORDER = 0.03
"""Share of the frame's sides within which an object is at the border."""
_CERTAIN = 0.985
"""Higher confidences do not differ."""
_JUMP = 0.1
"""Change of a side's logarithm, beyond the track's usual rate, that a gap in it may hide."""
CAMERA_SIDE = 320
"""Pixels of the longer side at which the camera's motion is estimated."""


class Change(NamedTuple):
    """How objects change over the clip; [N] each, but for `shift`.

    At a moment: how they would, if they kept that moment's rate throughout.
    """

    shift: np.ndarray
    """[N, 2]: from the first position to the last, against the background."""
    reach: np.ndarray
    """The diagonal of the box around all positions."""
    travel: np.ndarray
    speed: np.ndarray
    least_shift: np.ndarray
    growth: np.ndarray
    """Logarithm of the last side over the first."""
    least_growth: np.ndarray


def pixels_of(mask: Rle) -> np.ndarray:
    """Return the pixels of a mask, int [P, 2], in time that does not grow with the frame."""
    runs = runs_of(mask["counts"])
    lengths = runs[1::2]
    flat = np.repeat(runs.cumsum()[1::2] - lengths.cumsum(), lengths) + np.arange(lengths.sum())
    return np.stack(np.divmod(flat, mask["size"][0]), 1)


class Measures:
    """The measures of one or more objects, each with a mask in some frame; computed on demand.

    Args:
        fixed_camera: measure motion in the frame, even if the background moves.
    """

    def __init__(
        self,
        objects: Sequence[Candidate],
        pictures: Pictures | None = None,
        fixed_camera: bool = False,
    ) -> None:
        self.objects, self.pictures, self.fixed_camera = objects, pictures, fixed_camera
        self.moment: int | None = None
        """The frame at which all is measured; None: the whole clip."""
        self.indices = [*range(len(objects))]
        """Of the objects among those of the whole clip."""
        self._clip, self._is_tracked = self, not any(one.prompts for one in objects)
        self.boxes = np.full((len(objects), len(objects[0].masks), 4), np.nan)
        """[N, T, 4]: left, top, width and height; NaN where the object is not seen."""
        self.areas = np.full(self.boxes.shape[:2], np.nan)
        self.frames = [[t for t, mask in enumerate(one.masks) if mask] for one in objects]
        for i, frames in enumerate(self.frames):
            masks = [self.mask(i, t) for t in frames]
            self.boxes[i, frames] = coco_mask.toBbox(masks)
            self.areas[i, frames] = [*map(area, masks)]
        self.frame = np.array(masks[0]["size"][::-1], float)
        """Width and height."""
        self.side = np.sqrt(np.nanmean(self.areas, 1))
        self.has_camera_moved = False

    @cached_property
    def ends(self) -> tuple[int, int]:
        """The clip's first and last frame; of objects that are not tracked yet, key frame."""
        if not self._is_tracked:
            return min(own[0] for own in self.frames), max(own[-1] for own in self.frames)
        return 0, self.areas.shape[1] - 1

    @property
    def period(self) -> slice:
        """The frames that count: all, or that of the moment."""
        return slice(None) if self.moment is None else slice(self.moment, self.moment + 1)

    def at_moment(self, when: str) -> Measures | None:
        """Return the measures of the objects at the clip's "start" or "end"; None without any."""
        t = self.ends[when == "end"]
        if not (present := np.flatnonzero(self.areas[:, t] > 0).tolist()):
            return None
        found = Measures([self.objects[i] for i in present], self.pictures, self.fixed_camera)
        found.moment, found.indices, found._clip = t, present, self
        return found

    def mask(self, i: int, t: int) -> Rle:
        """Return an object's mask in one of its `frames`."""
        mask = self.objects[i].masks[t]
        assert mask
        return mask

    def at(self, values: np.ndarray, when: str) -> np.ndarray:
        """Reduce [N, T, ...] to each object's first value ("start"), last ("end") or mean."""
        if not when:
            return np.nanmean(values, 1)
        return values[range(len(values)), [own[-(when == "end")] for own in self.frames]]

    @cached_property
    def typical(self) -> list[int]:
        """The frame of each object's median area, or the moment."""
        if self.moment is not None:
            return [self.moment] * len(self.objects)
        return [
            own[np.argsort(self.areas[i, own])[len(own) // 2]] for i, own in enumerate(self.frames)
        ]

    @cached_property
    def centres(self) -> np.ndarray:
        """[N, T, 2]: centres of mass. They keep the place in the box that the typical mask has."""
        middles = self.boxes[..., :2] + self.boxes[..., 2:] / 2
        masses = [pixels_of(self.mask(i, t)).mean(0) + 0.5 for i, t in enumerate(self.typical)]
        return middles + (masses - middles[range(len(middles)), self.typical])[:, None]

    def outline(self, i: int, when: str) -> np.ndarray:
        """Return the pixels of an object's typical mask, moved to its position: [P, 2]."""
        own, t = self.frames[i], self.typical[i]
        position = self.centres[i, own[-(when == "end")]] if when else self.centres[i, own].mean(0)
        return pixels_of(self.mask(i, t)) + 0.5 + position - self.centres[i, t]

    @cached_property
    def shapes(self) -> dict[str, np.ndarray]:
        """The `length`, `thickness` and `roundness` of the typical masks. A disc's roundness is 1.

        That of an ellipse is its short axis over its long one; corners and holes lower it too.
        """
        found = []
        for i, t in enumerate(self.typical):
            pixels = pixels_of(self.mask(i, t))
            pixels = pixels - pixels.min(0) + 1
            crop = np.zeros(pixels.max(0) + 2, np.uint8)
            crop[*pixels.T] = 1
            thickness = 2 * cv2.distanceTransform(crop, cv2.DIST_L2, 5).max() - 1
            spreads, axes = np.linalg.eigh(np.cov(pixels.T, bias=True) + np.eye(2) / 12)
            length = max(np.ptp(pixels @ axes[:, 1]) + 1, len(pixels) / (thickness + 1))
            found.append((length, thickness, len(pixels) / (4 * np.pi * spreads[1])))
        return dict(zip(("length", "thickness", "roundness"), np.array(found).T, strict=True))

    @cached_property
    def brightness(self) -> np.ndarray | None:
        """The mean grey value in about five frames, or at the moment; None without pictures."""
        greys: list[list[float]] = [[] for _ in self.objects]
        step = -(-self.areas.shape[1] // 5)
        for t, grey in self._greys():
            for i in np.flatnonzero(self.areas[:, t] > 0).tolist():
                if self.moment in (None, t) and (t % step == 0 or not greys[i]):
                    greys[i].append(grey.T[*pixels_of(self.mask(i, t)).T].mean())
        if not any(greys):
            return None
        usual = np.median([np.mean(own) for own in greys if own])
        return np.array([np.mean(own) if own else usual for own in greys])

    @cached_property
    def is_sure(self) -> np.ndarray:
        """[N]: False for what may be a false detection, or a fragment of another object."""
        is_false = self._clip._is_weak[self.indices]
        if self.moment is not None:  # what has just arrived is brief, and counts
            return ~is_false
        lengths = np.array([*map(len, self.frames)])
        lasting = lengths / np.quantile(lengths, 0.75)
        for i in np.flatnonzero(lasting <= 0.5).tolist():
            own = self.frames[i]
            vanishes = own[-1] < self.ends[1] and not self.is_cut[i, own[-1]].any()
            is_false[i] |= (
                lasting[i] <= SHORT_TRACK
                or (vanishes and self._is_tracked)
                or self.merged_into(i) is not None
            )
        return ~is_false

    @cached_property
    def _is_weak(self) -> np.ndarray:
        """[N]: whether an object is far less confident or large than is usual."""
        pairs = zip(self.objects, self.frames, strict=True)
        confidence = np.array(
            [np.mean([one.confidences.get(t, one.score) for t in own]) for one, own in pairs]
        )
        usual = max(np.quantile(confidence, 0.75), 1e-9)
        size = self.side**2 / np.quantile(self.side**2, 0.75)
        cut = self.is_cut.max((2, 3)).sum(1) / [*map(len, self.frames)]
        is_weak = (size < TINY) | ((size < SMALL) & (confidence < 0.95 * usual))
        is_weak |= ((size < TRUNCATED) & (cut == 1)) | (confidence < LOW_CONFIDENCE * usual)
        if not self._is_tracked:  # a detector's scores are no means over pixels
            return is_weak
        # The object of the median pixel is real, even if most objects are small or false.
        order = confidence.argsort()
        pixels = np.nansum(self.areas, 1)[order].cumsum()
        usual = max(usual, confidence[order[pixels.searchsorted(pixels[-1] / 2)]])
        near, far = self.boxes[..., :2], self.frame - self.boxes[..., :2] - self.boxes[..., 2:]
        is_outer = np.nanmedian((np.minimum(near, far) / self.frame).min(2), 1) < _BORDER
        odds = logit(np.clip([usual, *confidence], 1e-3, _CERTAIN))
        # A real object is uncertain only along its outline, whose share grows as its side shrinks.
        # Most false detections lie at the border, where the head sees less context.
        side = np.sqrt(size.clip(max=1))
        allowed = np.where(is_outer, _ODDS_AT_BORDER / side**0.25, _ODDS / side)
        return is_weak | (odds[0] - odds[1:] > np.log(allowed))

    def merged_into(self, i: int) -> int | None:
        """Return the object whose mask covers this one's in a frame just before or after it."""
        own, count = {*self.frames[i]}, self.areas.shape[1]
        for t, near in ((t, t + step) for t in self.frames[i] for step in (-1, 1)):
            if near in own or not 0 <= near < count:
                continue
            offsets = self.boxes[i, t, :2] + self.boxes[i, t, 2:] / 2 - self.boxes[:, near, :2]
            is_around = ((offsets >= 0) & (offsets <= self.boxes[:, near, 2:])).all(1)
            # One that only hides it, or takes its place, gains no area.
            gains = self.areas[:, near] - self.areas[:, t] > self.areas[i, t] / 2
            for j in np.flatnonzero(is_around & gains).tolist():
                if share_within(self.mask(i, t), self.mask(j, near)) > 0.5:
                    return j
        return None

    @cached_property
    def is_cut(self) -> np.ndarray:
        """[N, T, 2, 2]: whether a mask reaches the near and the far border, along x and y."""
        near, far = self.boxes[..., :2], self.boxes[..., :2] + self.boxes[..., 2:]
        return np.stack([near <= 1, far >= self.frame - 1], 2)

    @cached_property
    def change(self) -> Change:
        """See Change."""
        camera = self._clip._camera()
        paths = np.einsum("tij,ntj->nti", camera[:, :, :2], self.centres) + camera[:, :, 2]
        self.has_camera_moved = bool(
            np.nanmax(abs(paths - self.centres)) > MIN_SHIFT * self.side.min()
        )
        is_whole, found = ~self.is_cut.max((2, 3)), []
        for i, own in enumerate(self.frames):
            side = self.side[i]
            path = _without_jumps(paths[i, own], own, side, np.inf)
            path, noise = _smoothed(path, own, max(2, MIN_SHIFT * side), side)
            least = max(2, MIN_SHIFT * side, noise)
            path, least, span = self._during(path, own, least, max(2, noise))
            travel = _travel(path, least)
            # What enters the frame does not grow.
            whole = [t for t in own if is_whole[i, t]]
            whole = whole if len(whole) > 1 else own
            sides, min_growth = np.log(self.areas[i, whole, None]) / 2, max(MIN_GROWTH, 0.5 / side)
            sides = _without_jumps(sides, whole, _JUMP, 2 * _JUMP)
            sides, noise = _smoothed(sides, whole, min_growth, np.inf)
            sides, min_growth, _ = self._during(
                sides, whole, max(min_growth, noise), max(0.5 / side, noise)
            )
            reach, growth = np.hypot(*np.ptp(path, axis=0)), sides[-1, 0] - sides[0, 0]
            found.append(
                (path[-1] - path[0], reach, travel, travel / span, least, growth, min_growth)
            )
        return Change(*map(np.array, zip(*found, strict=True)))

    def _during(
        self, values: np.ndarray, frames: list[int], least: float, noise: float
    ) -> tuple[np.ndarray, float, int]:
        """Return a track's [T, C] values that count, their least change, and the frames spanned.

        At a moment these are its nearest frames: as few as the object needs, at its mean rate, to
        change by three times the `noise`. They are scaled to the clip's length, to be comparable.
        """
        span = max(frames[-1] - frames[0], 1)
        if self.moment is None or np.linalg.norm(np.ptp(values, axis=0)) <= least:
            return values, least, span
        steps = int(np.ceil(3 * noise * (len(frames) - 1) / max(_travel(values, least), least)))
        steps = max(steps, 2 if len(frames) > 4 else 1)  # a video may repeat a frame
        near = slice(steps + 1) if self.moment <= frames[0] else slice(-steps - 1, None)
        span = self.areas.shape[1] - 1
        scale = span / (frames[near][-1] - frames[near][0])
        return values[near] * scale, noise * scale, span

    def _greys(self) -> Iterable[tuple[int, np.ndarray]]:
        size = int(self.frame[1]), int(self.frame[0])
        for t, image in self.pictures() if self.pictures else ():
            if image.ndim == 2:
                yield t, cv2.resize(image, size[::-1])
            else:
                yield t, cv2.cvtColor(resize_frame(image, size), cv2.COLOR_RGB2GRAY)

    def _camera(self) -> np.ndarray:
        """Return the map from each frame's background to the first one's, [T, 2, 3]."""
        scale = min(CAMERA_SIDE / self.frame.max(), 1)
        size = np.maximum(self.frame * scale, 1).astype(int).tolist()
        maps, before, total = {}, None, np.eye(3)
        for t, grey in () if self.fixed_camera else self._greys():
            grey = cv2.resize(
                grey.clip(0, 255).astype(np.uint8), size, interpolation=cv2.INTER_AREA
            )
            taken: np.ndarray = np.zeros(grey.shape, np.uint8)
            if masks := [mask for one in self.objects if (mask := one.masks[t])]:
                whole = decode(union(masks)).astype(np.uint8) * 255
                taken = cv2.resize(whole, size, interpolation=cv2.INTER_AREA)
            if before is not None:
                free = cv2.dilate(taken | before[1], np.ones((15, 15), np.uint8)) == 0
                step = _background_step(grey, before[0], free)
                step[:2, 2] /= scale
                total = total @ step
            maps[t], before = total[:2].ravel(), (grey, taken)
        maps = maps or {0: total[:2].ravel()}
        frames = range(self.areas.shape[1])
        entries = [np.interp(frames, [*maps], entry) for entry in np.transpose([*maps.values()])]
        return np.transpose(entries).reshape(-1, 2, 3)


def _travel(path: np.ndarray, least: float) -> float:
    """Return the length of a [T, C] path in steps above `least`, so that noise does not add up."""
    travel, anchor = 0.0, path[0]
    for point in path:
        if (step := float(np.linalg.norm(point - anchor))) > least:
            travel, anchor = travel + step, point
    return travel + float(np.linalg.norm(path[-1] - anchor))


def _background_step(grey: np.ndarray, before: np.ndarray, free: np.ndarray) -> np.ndarray:
    """Return the map to the frame before, [3, 3], if most corners all over `free` agree on one."""
    points = cv2.goodFeaturesToTrack(grey, 200, 0.01, 8, mask=free.astype(np.uint8))
    if points is None or len(points) < 20:
        return np.eye(3)
    earlier = cv2.calcOpticalFlowPyrLK(grey, before, points, points.copy(), winSize=(13, 13))[0]
    step, agree = cv2.estimateAffinePartial2D(points, earlier, ransacReprojThreshold=0.7)
    if step is None or agree.mean() < 0.5:
        return np.eye(3)
    kept = points[agree[:, 0] > 0]
    is_spread = (kept[:, 0].std(0) > 0.12 * np.array(grey.shape[::-1])).all()
    has_moved = abs(cv2.transform(kept, step) - kept).mean() > 0.1
    return np.vstack([step, [0, 0, 1]]) if is_spread and has_moved else np.eye(3)


def _smoothed(
    values: np.ndarray, frames: list[int], least: float, most: float
) -> tuple[np.ndarray, float]:
    """Return a track's [T, C] values with less noise, and the change that exceeds the noise."""
    noise = min(JITTERS * _jitter(values, frames), most)
    values = _without_spikes(values, max(least, noise))
    if noise > least:
        values = uniform_filter1d(values, min(5, len(values) // 2), 0)
    return values, noise


def _jitter(values: np.ndarray, frames: list[int]) -> float:
    """Return the usual distance of [T, C] values from the line between their neighbours."""
    if len(values) < 4:
        return 0.0
    steps = np.diff(frames)[:, None]
    bends = np.diff(np.diff(values, axis=0) / steps, axis=0) * np.minimum(steps[1:], steps[:-1]) / 2
    # Between key frames, a bend is a change of course.
    return float(np.median(np.linalg.norm(bends, axis=1))) * (np.median(steps) <= 2)


def _without_jumps(
    values: np.ndarray, frames: list[int], over_gap: float, elsewhere: float
) -> np.ndarray:
    """Give a track's [T, C] values their median rate where it jumps to another object, or merges.

    A jump differs from that rate, and from the rates before and after it, by more than `over_gap`
    where frames are missing, and else by more than `elsewhere`.
    """
    if len(values) < 4:
        return values
    steps, spans = np.diff(values, axis=0), np.diff(frames)[:, None]
    rates = steps / spans
    usual = np.median(rates, 0)
    others = usual, np.vstack([usual, rates[:-1]]), np.vstack([rates[1:], usual])
    excess = np.min([np.linalg.norm(steps - x * spans, axis=1, keepdims=True) for x in others], 0)
    steps = np.where(
        excess > np.where(spans > spans.min(), over_gap, elsewhere), usual * spans, steps
    )
    return np.vstack([values[:1], steps]).cumsum(0)


def _without_spikes(values: np.ndarray, least: float) -> np.ndarray:
    """Replace single outliers of [T, C] values, as where two objects merge for a frame."""
    if len(values) < 5:
        return values
    padded = np.vstack([2 * values[1] - values[2], values, 2 * values[-2] - values[-3]])
    smooth = np.median([padded[:-2], padded[1:-1], padded[2:]], 0)
    steps = np.median(np.linalg.norm(np.diff(values, axis=0), axis=1))
    is_spike = np.linalg.norm(values - smooth, axis=1) > max(least / 2, 2 * steps)
    return np.where(is_spike[:, None], smooth, values)
