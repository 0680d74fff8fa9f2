"""Choose the scale of a training from the size of its labelled objects (ours)."""

from collections.abc import Iterator, Mapping
from statistics import median
from typing import Any

import cv2
import numpy as np

from losh.core.media.patches import Patch
from losh.core.media.resizing import InputSize
from losh.core.media.stores import FrameStore
from losh.core.media.tiles import Tiling, at_least, whole_scale

WANTED = 14
"""Pixels across that the smaller objects should have at the input: nearly a patch of DINOv2."""
LARGEST = 1.5
"""The largest scale that is chosen. Enlarging adds no detail, and time grows with its square."""
WIDTHS = 4
"""A thin object counts as no more than so many of its widths across."""
VIDEOS, FRAMES, OBJECTS = 64, 3, 64
"""How many are measured: of a dataset, of a video and of a frame."""


def object_side(store: FrameStore) -> float | None:
    """Return how many pixels across the smaller objects are; None without any for training.

    This is the lower quartile of a video's objects, and the median of that over the videos.
    """
    videos = [name for name, row in sorted(store.videos.items()) if row["split"] == "train"]
    measured = ([*_sides(store, video)] for video in _spread(videos, VIDEOS))
    quartiles = [float(np.quantile(sides, 0.25, method="lower")) for sides in measured if sides]
    return median(quartiles) if quartiles else None


def video_scales(
    store: FrameStore, usual: InputSize, asked: float | str | None
) -> dict[str, float]:
    """Return the scale of each video that is too large to be read whole; `asked` is train.scale."""
    scale = None if isinstance(asked, str) else asked
    if asked == "auto" and (side := object_side(store)):
        scale = float(f"{min(WANTED / side, LARGEST):.3g}")
    sizes = {video: (row["height"], row["width"]) for video, row in store.videos.items()}
    return {video: one for video, size in sizes.items() if (one := at_least(scale, size, usual))}


def scale_note(store: FrameStore, usual: InputSize, scales: Mapping[str, float]) -> str:
    """Say that frames are read in tiles, or that objects end up too small; else nothing."""
    name, side = store.index["name"], object_side(store)
    sizes = {v: (r["height"], r["width"]) for v, r in store.videos.items() if r["split"] == "train"}
    if not (side and sizes):
        return ""
    parts = [f"the smaller objects of {name} are {side:.0f} px across"]
    if tiled := sorted(sizes.keys() & scales.keys()):
        most = max(len(Tiling.of(sizes[video], usual, scales[video])) for video in tiled)
        parts.append(
            f"{len(tiled)} of its {len(sizes)} training videos are read at scale "
            f"{scales[tiled[0]]:g}, in up to {most} tiles (train.scale)"
        )
    used = median(scales.get(video) or whole_scale(size, usual) for video, size in sizes.items())
    if side * used < WANTED / 2:
        parts.append(
            f"that is only {side * used:.0f} px for the network, which may miss them. Set "
            f"train.scale to {min(WANTED / side, 8):.2g}"
        )
    return "; ".join(parts) if parts[1:] else ""


def _sides(store: FrameStore, video: str) -> Iterator[float]:
    """Yield each object's largest size in a few frames: in others it may be mostly hidden."""
    row, sides = store.videos[video], dict[str, float]()
    shown = [t for t in row["annotated"] if row["instances"][str(t)]]
    for t in _spread(shown, FRAMES):
        annotation = store.annotation(video, t)
        names = sorted({*row["instances"][str(t)]} - {*row.get("unions", ())})
        for name in _spread(names, OBJECTS):
            side = _side(Patch.decode(annotation.codes[name]).pixels)
            sides[name] = max(sides.get(name, 0), side * row["height"] / annotation.size[0])
    yield from sides.values()


def _side(mask: np.ndarray) -> float:
    """Return the root of the area of a typical piece: one mask may hold all cells of a frame."""
    pixels = np.pad(mask, 1).view(np.uint8)
    areas = np.sort(cv2.connectedComponentsWithStats(pixels)[2][1:, cv2.CC_STAT_AREA])
    typical = areas[np.searchsorted(np.cumsum(areas), areas.sum() / 2)]
    width = 2 * float(cv2.distanceTransform(pixels, cv2.DIST_L2, 3).max())
    return min(float(typical) ** 0.5, WIDTHS * width)


def _spread(items: list[Any], most: int) -> list[Any]:
    count = min(most, len(items))
    return [items[(2 * i + 1) * len(items) // (2 * count)] for i in range(count)]
