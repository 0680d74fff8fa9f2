"""Find footage that is in two splits: a copy, also re-encoded, resized, brightened or cut.

Some frames of each video are looked for among all frames of the other splits, as thumbnails, in
each way to mirror and turn them. A copy that was cropped or recoloured is not found.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import islice

import cv2
import numpy as np
from numpy.lib.stride_tricks import sliding_window_view

SIDE = 16
"""Of a thumbnail. Its cells average away the noise of compression."""
CONTRAST, LOW_CONTRAST = 40, 30
"""Deviations of brightness: a usual thumbnail's, and the least that is stretched to it (ours)."""
PROBES = 12
"""Frames of a video that are looked for, evenly spaced. Two must be found."""
ALIKE = 16
"""Levels of 255 by which no cell of a frame's copy differs (ours)."""
SAME = 4
"""The same for a clip in which little moves; also the deviation within a blank frame."""
ALL_PAIRS = 64
"""Videos of the other splits up to which each is compared with every video of a split."""
LIKELY = 16
"""Videos of a split that one of more is compared with, so that time grows linearly."""
_FOLLOWED = 48
"""Frames of a video, evenly spaced, whose motion is compared."""
_OFF_IF_WHOLE, _OFF_IF_PART = 1 / 4, 1 / 6
"""The share of a change by which that of a sure copy is off, if all or some frames are found.

JHMDB's clips of one athlete who repeats a swing were off by 0.18 or more.
"""
TURNS = range(8)
"""The ways to mirror a picture and to turn it by right angles; 0 leaves it as it is."""
Pair = tuple[str, str]


def thumbnail(frame: np.ndarray) -> np.ndarray:
    """Shrink uint8 [H, W, 3] RGB to uint8 [SIDE * SIDE * 3] YCrCb."""
    small = cv2.resize(frame, (SIDE, SIDE), interpolation=cv2.INTER_AREA)
    small = cv2.cvtColor(small, cv2.COLOR_RGB2YCrCb)
    return (small / (1, 2, 2)).astype(np.uint8).ravel()  # codecs keep colours far less exactly


def turned(frames: np.ndarray, turn: int) -> np.ndarray:
    """Return a view of frames [..., H, W, 3] in one of the `TURNS`."""
    return np.rot90(frames[..., ::-1, :] if turn % 2 else frames, turn // 2, axes=(-3, -2))


def _turns_of(thumbnails: np.ndarray) -> list[np.ndarray]:
    squares = thumbnails.reshape(-1, SIDE, SIDE, 3)
    return [turned(squares, turn).reshape(thumbnails.shape) for turn in TURNS]


def _levelled(frames: np.ndarray) -> np.ndarray:
    """Remove each thumbnail's gain and offset; uint8 [T, cells]."""
    colours = frames.reshape(len(frames), -1, 3) - np.array([0, 64, 64], np.float32)
    light = colours[..., :1]
    light -= light.mean(axis=1, keepdims=True)
    colours *= CONTRAST / np.maximum(light.std(axis=1, keepdims=True), LOW_CONTRAST)
    levelled = colours + np.array([128, 64, 64], np.float32)
    return levelled.round().clip(0, 255).astype(np.uint8).reshape(frames.shape)


def possible_leaks(thumbnails: Mapping[str, np.ndarray], splits: Mapping[str, str]) -> list[Pair]:
    """Return the pairs of videos of different splits that may share footage, sorted.

    Args:
        thumbnails: video -> the `thumbnail` of each of its frames, [T, cells].
        splits: video -> its split.
    """
    if len({*splits.values()}) < 2:
        return []
    pairs = set()
    thumbnails = {video: _levelled(frames) for video, frames in thumbnails.items()}
    sought = {video: frames[_probe_times(frames)] for video, frames in thumbnails.items()}
    for split in {*splits.values()}:
        own = [video for video in thumbnails if splits[video] == split]
        others = {v: sought[v] for v in thumbnails if splits[v] != split and len(sought[v])}
        for video, likely in _likely(thumbnails, own, others):
            probes = [some for _, some in likely]
            errors = _nearest(np.concatenate(probes), thumbnails[video])[1]
            parts = np.split(errors, np.cumsum([len(some) for some in probes[:-1]], dtype=int))
            for (other, some), part in zip(likely, parts, strict=True):
                if part.min() <= ALIKE and _may_be_copy(some, part):
                    pairs.add((min(video, other), max(video, other)))
    return sorted(pairs)


def _probe_times(frames: np.ndarray) -> np.ndarray:
    """Choose frames to look for; blank ones, as of a fade, are alike in all videos."""
    shown = np.flatnonzero(frames.reshape(len(frames), -1, 3).std(axis=1).max(axis=1) > SAME)
    return shown[_evenly(len(shown), PROBES)]


def _evenly(length: int, count: int) -> np.ndarray:
    return np.linspace(0, length - 1, min(count, length)).round().astype(int)


def _likely(
    thumbnails: Mapping[str, np.ndarray], own: list[str], others: Mapping[str, np.ndarray]
) -> Iterator[tuple[str, list[tuple[str, np.ndarray]]]]:
    """Yield each of `own` videos with those of `others` to look for in it, and their turned probes.

    Many are narrowed down by an approximate search for each probe's nearest frames.

    Args:
        others: video -> its probes.
    """
    if len(others) <= ALL_PAIRS or len(own) <= LIKELY:
        every = [(other, some) for other in others for some in _turns_of(others[other])]
        yield from ((video, every) for video in own if every)
        return
    ends = np.cumsum([len(thumbnails[video]) for video in own])
    points = np.empty((ends[-1], _coarse(thumbnails[own[0]][:1]).size), np.float32)
    for video, part in zip(own, np.split(points, ends[:-1]), strict=True):
        part[:] = _coarse(thumbnails[video])
    cv2.setRNGSeed(0)  # the trees are random
    index = cv2.flann.Index(points, {"algorithm": 1, "trees": 4})
    likely = defaultdict(list)
    for other, probes in others.items():
        for some in _turns_of(probes):
            coarse = _coarse(some)
            found = index.knnSearch(coarse, LIKELY, params={"checks": 128})[0].T.astype(int)
            nearest_first = found[np.abs(points[found] - coarse).max(axis=2) <= ALIKE]
            for n in islice(dict.fromkeys(np.searchsorted(ends, nearest_first, "right")), LIKELY):
                likely[own[n]].append((other, some))
    yield from likely.items()


def _coarse(frames: np.ndarray) -> np.ndarray:
    """Return thumbnails with half the side, and a quarter for the colours: float32 [T, 96]."""
    tall = frames.reshape(-1, SIDE, 3).astype(np.float32)
    half, quarter = (
        cv2.resize(tall, (SIDE // n, len(tall) // n), interpolation=cv2.INTER_AREA) for n in (2, 4)
    )
    return np.hstack([part.reshape(len(frames), -1) for part in (half[..., 0], quarter[..., 1:])])


def _nearest(sought: np.ndarray, frames: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
    """Return each sought thumbnail's nearest frame, and their largest difference in a cell."""
    times, errors = np.zeros(len(sought), int), np.full(len(sought), np.inf)
    for start in range(0, len(frames), 1024):
        part = frames[start : start + 1024].astype(np.float32)
        part -= (mean := part.mean(axis=0))  # float32 must tell neighbouring frames apart
        for first in range(0, len(sought), 1024):
            some = slice(first, first + 1024)
            centred = sought[some] - mean
            nearest = ((part**2).sum(axis=1) - 2 * centred @ part.T).argmin(axis=1)
            off = np.abs(centred - part[nearest]).max(axis=1)
            times[some] = np.where(off < errors[some], start + nearest, times[some])
            errors[some] = np.minimum(off, errors[some])
    return times, errors


def _may_be_copy(probes: np.ndarray, errors: np.ndarray) -> bool:
    """Whether the other video seems to show this one's frames, and not only its scene.

    Clips of one fixed camera resemble each other as much as their own frames do. So two probes must
    be found that differ from each other far more than from what was found.
    """
    motion = np.abs(probes[:, None].astype(np.int16) - probes).max(axis=2)
    if motion.max() <= ALIKE and errors.max() <= SAME:
        return True
    worse = np.maximum.outer(errors, errors)
    return bool(((worse <= ALIKE) & (motion > 3 * worse + SAME)).any())


def has_same_motion(one: np.ndarray, other: np.ndarray) -> bool:
    """Whether two videos' thumbnails [T, cells] surely share footage."""
    return any(_follows(one, copy) or _follows(copy, one) for copy in _turns_of(other))


def _follows(video: np.ndarray, other: np.ndarray) -> bool:
    """Whether the other video has two of this one's changes: in a row, at a steady speed."""
    times = _evenly(len(video), _FOLLOWED)
    light = video[times, ::3].mean(axis=1)
    frames, other = _levelled(video[times]).astype(np.int16), _levelled(other)
    found, errors = _nearest(frames, other)
    if errors.min() > ALIKE:
        return False
    residues = frames - other[found]  # their differences are free of a shift in colour
    share = _OFF_IF_WHOLE if errors.max() <= ALIKE else _OFF_IF_PART
    for gap in (gap for gap in (1, 2, 4, 8, 16) if 2 * gap < len(times)):
        early, late = frames[:-gap], frames[gap:]
        change = np.minimum(_unlit_change(early, late), _unlit_change(late, early))
        # Where light clips, no curve explains all that it changes.
        moves = change > SAME + np.abs(light[gap:] - light[:-gap])
        off = np.abs(residues[gap:] - residues[:-gap]).max(axis=1)
        here, there = (x[gap:] - x[:-gap] for x in (times, found))
        is_found = sliding_window_view(errors <= ALIKE, gap + 1).all(axis=1)
        fits = is_found & moves & (off <= share * change) & (there > 0)
        drift = np.abs(there[gap:] * here[:-gap] - there[:-gap] * here[gap:])
        if (fits[gap:] & fits[:-gap] & (drift <= np.maximum(here[gap:], here[:-gap]))).any():
            return True
    return False


def _unlit_change(before: np.ndarray, after: np.ndarray) -> np.ndarray:
    """Return the largest change of a cell that no change of light explains: [T, cells] -> [T].

    Separate clips may share a fade or a settling exposure, which maps all cells by one curve.
    """
    colours, wanted = (x.reshape(len(x), -1, 3) / 255 for x in (before, after))
    terms = np.concatenate([colours, colours[..., :1] ** np.array([0, 2, 3])], axis=2)
    return 255 * np.abs(wanted - terms @ (np.linalg.pinv(terms) @ wanted)).max(axis=(1, 2))


def equal_videos(digests: Mapping[str, str], splits: Mapping[str, str]) -> Iterator[Pair]:
    """Pair each video with the first equal one of every other split; an empty digest has none."""
    first: dict[str, dict[str, str]] = defaultdict(dict)
    for video, digest in digests.items():
        first[digest].setdefault(splits[video], video)
    for video, digest in digests.items():
        for split, other in first[digest].items() if digest else ():
            if split != splits[video]:
                yield min(video, other), max(video, other)


def kept_together(
    copies: Iterable[Pair], splits: Mapping[str, str], drawn: Collection[str]
) -> dict[str, str]:
    """Return the splits with each group of copies in one, as far as `drawn` videos allow.

    A group goes where the user has put one of its videos. Else it goes to train, unless the split
    test would then be empty.
    """
    groups: dict[str, set[str]] = {}
    for pair in copies:
        small, large = sorted((groups.setdefault(video, {video}) for video in pair), key=len)
        if small is not large:
            large |= small
            groups |= dict.fromkeys(small, large)
    moved = dict(splits)
    alone = {split for video, split in splits.items() if video not in groups}
    for group in sorted({id(one): one for one in groups.values()}.values(), key=min):
        free = {video for video in group if video in drawn}
        side = "test" if "train" in alone and "test" not in alone else "train"
        side = min((splits[video] for video in group - free), default=side)
        moved |= dict.fromkeys(free, side)
        alone.add(side)
    return moved
