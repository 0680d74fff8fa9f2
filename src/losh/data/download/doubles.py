"""Find footage that is in two splits: a copy of a clip, also re-encoded, resized or cut.

Some frames of each video are looked for among all frames of the other splits, as thumbnails. A
copy that was cropped, mirrored or recoloured is not found.
"""

from collections.abc import Iterator, Mapping

import cv2
import numpy as np

SIDE = 16
"""Of a thumbnail. Its cells average away the noise of compression."""
PROBES = 12
"""Frames of a video that are looked for, evenly spaced. Two must be found."""
ALIKE = 16
"""Levels of 255 by which no cell of a frame's copy differs (ours)."""
SAME = 4
"""The same for a clip in which little moves; also the deviation within a blank frame."""


def thumbnail(frame: np.ndarray) -> np.ndarray:
    """Shrink uint8 [H, W, 3] RGB to uint8 [SIDE * SIDE * 3] YCrCb."""
    small = cv2.resize(frame, (SIDE, SIDE), interpolation=cv2.INTER_AREA)
    small = cv2.cvtColor(small, cv2.COLOR_RGB2YCrCb)
    return (small / (1, 2, 2)).astype(np.uint8).ravel()  # codecs keep colours far less exactly


def doubles(
    thumbnails: Mapping[str, np.ndarray], splits: Mapping[str, str]
) -> list[tuple[str, str]]:
    """Return the pairs of videos of different splits that share footage, sorted.

    Args:
        thumbnails: video -> the `thumbnail` of each of its frames, [T, cells].
        splits: video -> its split.
    """
    pairs = set()
    probes = {video: _probes(frames) for video, frames in thumbnails.items()}
    for split in set(splits.values()):
        others = [video for video in probes if splits[video] != split and len(probes[video])]
        if not others:
            continue
        sought = np.concatenate([probes[video] for video in others]).astype(np.float32)
        owners = np.repeat(others, [len(probes[video]) for video in others])
        for video in (video for video in thumbnails if splits[video] == split):
            errors = _errors(sought, thumbnails[video])
            for other in set(owners[errors <= ALIKE].tolist()):
                if _is_copy(probes[other], errors[owners == other]):
                    pairs.add((min(video, other), max(video, other)))
    return sorted(pairs)


def _probes(frames: np.ndarray) -> np.ndarray:
    """Choose frames to look for; blank ones, as of a fade, are alike in all videos."""
    shown = frames[frames.reshape(len(frames), -1, 3).std(axis=1).max(axis=1) > SAME]
    return shown[np.linspace(0, len(shown) - 1, min(PROBES, len(shown))).round().astype(int)]


def _errors(sought: np.ndarray, frames: np.ndarray) -> np.ndarray:
    """Return the largest difference in a cell between each sought thumbnail and its nearest."""

    def of_parts() -> Iterator[np.ndarray]:
        for start in range(0, len(frames), 1024):
            part = frames[start : start + 1024].astype(np.float32)
            part -= (mean := part.mean(axis=0))  # float32 must tell neighbouring frames apart
            centred = sought - mean
            nearest = ((part**2).sum(axis=1) - 2 * centred @ part.T).argmin(axis=1)
            yield np.abs(centred - part[nearest]).max(axis=1)

    return np.min(list(of_parts()), axis=0)


def _is_copy(probes: np.ndarray, errors: np.ndarray) -> bool:
    """Whether the other video shows this one's motion, and not only its scene.

    Clips of one fixed camera resemble each other as much as their own frames do. So two probes must
    be found that differ from each other far more than from what was found.
    """
    motion = np.abs(probes[:, None].astype(np.int16) - probes).max(axis=2)
    if motion.max() <= ALIKE and errors.max() <= SAME:
        return True
    worse = np.maximum.outer(errors, errors)
    return bool(((worse <= ALIKE) & (motion > 3 * worse + SAME)).any())
