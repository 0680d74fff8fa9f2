"""How good the stored flow is: warp error, the forward-backward check, and end-point error."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import cv2
import numpy as np

from losh.core.media.resizing import resize_flow, resize_frame, warp
from losh.core.media.stores import FlowStore, FrameStore
from losh.core.runtime.files import write_json
from losh.core.runtime.layout import DATA_METRICS
from losh.data.flow.truth import true_flow

_MOST_PAIRS, _SIDE = 64, 240
"""The sample, and the largest short side in px at which it is measured, whatever the flow's."""
_MOVED, _MOVING_SHARE = 8, 0.005
"""A pair is at rest unless this share of its smoothed pixels changes by so many grey levels."""


def write_flow_metrics(
    name: str, root: Path = Path("data"), out: Path = DATA_METRICS, dataset: object = None
) -> None:
    """Write `out`/<name>/flow.json, and warn if the flow is no better than none.

    Args:
        dataset: its entry of `datasets`. That of MovingShapes adds the end-point error.
    """
    frames, flows = FrameStore(root / "frames" / name), FlowStore(root / "flow" / name)
    found = _measure_flow(frames, flows, dataset)
    write_json(out / name / "flow.json", {"flow": {name: found}})
    if warning := flow_warning(name, found):
        print(f"warning: {warning}")


def flow_warning(name: str, found: dict[str, Any]) -> str:
    """Say that the flow fails in most frame pairs with motion, by its metrics; else ""."""
    if (share := found.get("better_than_zero_flow", 1)) > 0.5:
        return ""
    return (
        f"the flow of {name} warps frames better than zero flow in only {share:.0%} of the sampled "
        "pairs with motion. Raise flow.short_side or RAFT's flow.iterations, or take another "
        "flow.model or flow.checkpoint"
    )


def _measure_flow(frames: FrameStore, flows: FlowStore, dataset: object = None) -> dict[str, Any]:
    """Return the mean of each measure over the sampled pairs that have it."""
    rows = []
    for pair in _sample(frames, flows):
        rows.append(_measure_pair(frames, flows, *pair))
        if known := true_flow(dataset, frames, *pair):
            rows[-1] |= _endpoint_errors(flows.flow(*pair), *known)
    keys = {key for row in rows for key in row}
    found = {key: float(np.mean([row[key] for row in rows if key in row])) for key in keys}
    for part in ("", "_on_objects"):
        if zero := found.get(f"zero_flow_error{part}"):
            found[f"error_ratio{part}"] = found[f"warp_error{part}"] / zero
    return {"sampled_pairs": len(rows)} | {key: round(value, 4) for key, value in found.items()}


def _sample(frames: FrameStore, flows: FlowStore) -> Iterator[tuple[str, int, int]]:
    """Yield (video, annotated frame, neighbour) once for each of evenly spread videos."""
    videos = sorted(video for video, row in flows.videos.items() if row["pairs"])
    for video in videos[:: -(-len(videos) // _MOST_PAIRS) or 1]:
        annotated = frames.videos[video]["annotated"]
        # The frame before it is there for every window and number of neighbours.
        for step in (-1, 1):
            if found := [t for t in annotated if flows.has(video, t, t + step)]:
                yield video, (t := found[len(found) // 2]), t + step
                break


def _measure_pair(
    frames: FrameStore, flows: FlowStore, video: str, t: int, neighbour: int
) -> dict[str, float]:
    """Warp the neighbour into frame `t`; errors are mean absolute differences of grey levels."""
    here, there = (_grey(frames.frame(video, one)) for one in (t, neighbour))
    size = here.shape[::-1]
    there = cv2.resize(there, size)  # a video's frames may differ by a pixel
    forward = _resized_flow(flows.flow(video, t, neighbour), here)
    back = warp(_resized_flow(flows.flow(video, neighbour, t), here), forward)
    # The test of Sundaram et al. (ECCV 2010), as in the consistency loss.
    gap, lengths = np.square(forward + back).sum(-1), (forward**2 + back**2).sum(-1)
    errors = {
        "warp_error": abs(here - warp(there, forward)),
        "zero_flow_error": abs(here - there),
    }
    row = {key: error.mean() for key, error in errors.items()}
    row["forward_backward"] = (gap < 0.01 * lengths + 0.5).mean()
    if (abs(cv2.blur(here - there, (5, 5))) > _MOVED).mean() > _MOVING_SHARE:
        row["better_than_zero_flow"] = row["warp_error"] < row["zero_flow_error"]
    if masks := [*frames.masks(video, t).values()]:
        union = np.asarray(np.any(masks, axis=0), np.uint8)
        if (inside := cv2.resize(union, size, interpolation=cv2.INTER_NEAREST) > 0).any():
            row |= {f"{key}_on_objects": error[inside].mean() for key, error in errors.items()}
    return row


def _endpoint_errors(stored: np.ndarray, true: np.ndarray, objects: np.ndarray) -> dict[str, float]:
    """Return mean distances from the true flow [H, W, 2] in its px, of `stored` and of no flow."""
    flow = _resized_flow(stored, objects)
    row = {}
    for key, gap in {"endpoint_error": flow - true, "zero_flow_endpoint_error": true}.items():
        error = np.linalg.norm(gap, axis=-1)
        row[key] = error.mean()
        if objects.any():
            row[f"{key}_on_objects"] = error[objects].mean()
    return row


def _grey(frame: np.ndarray) -> np.ndarray:
    ratio = min(1, _SIDE / min(frame.shape[:2]))
    small = resize_frame(frame, (round(frame.shape[0] * ratio), round(frame.shape[1] * ratio)))
    return cv2.cvtColor(small, cv2.COLOR_RGB2GRAY).astype(np.float32)


def _resized_flow(flow: np.ndarray, like: np.ndarray) -> np.ndarray:
    """[2, h, w] in px of its grid -> [H, W, 2] in px of a picture [H, W]."""
    return np.moveaxis(resize_flow(flow, like.shape), 0, -1)
