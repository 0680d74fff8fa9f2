"""Read a user's frames, masks and flow, and refuse those whose meaning is not certain."""

from typing import Any

import numpy as np
import torch

from losh.errors import UserError


def as_frames(frames: Any) -> np.ndarray:
    """Return RGB frames as uint8 [T, H, W, 3]; their channels may come first."""
    advice = "Give RGB from 0 to 255, as uint8 [T, H, W, 3] or [T, 3, H, W]"
    array = _as_array(frames, "frames", advice)
    if array.dtype != np.uint8 or array.ndim != 4 or array.shape[1::2].count(3) != 1:
        raise UserError(f"frames are {_described(array)}", advice)
    return np.ascontiguousarray(array if array.shape[3] == 3 else array.transpose(0, 2, 3, 1))


def as_masks(masks: Any, shape: tuple[int, ...]) -> np.ndarray:
    """Return masks as bool of `shape`, which is [E, K, H, W]. Axes of length 1 may be absent."""
    advice = (
        f"Give bool {list(shape)}: sentences, annotated frames, and the frames' height and width. "
        "If only some frames have masks, name them by annotated="
    )
    array = _as_array(masks, "masks", advice)
    if [n for n in array.shape if n != 1] != [n for n in shape if n != 1] or (
        array.ndim == len(shape) and array.shape != shape and shape[0] > 1
    ):
        raise UserError(f"masks are {_described(array)}", advice)
    inside = array != 0
    values = [] if array.dtype == bool else np.unique(array[inside]).tolist()
    if values not in ([], [1], [255]):
        raise UserError(
            f"masks hold {len(values)} value(s) besides 0, such as {values[:3]}",
            f"Give bool {list(shape)}, or 0 and 1, or 0 and 255. Of a label image, take "
            "`labels == id`",
        )
    return inside.reshape(shape)


def as_flow(field: Any, size: tuple[int, int]) -> np.ndarray:
    """Return a flow field as float32 [2, H, W]; its channels may come last."""
    advice = f"Give finite floats {[2, *size]} or {[*size, 2]}: right and down, in pixels"
    array = _as_array(field, "flow fields", advice)
    if array.shape == (*size, 2):
        array = array.transpose(2, 0, 1)
    if array.shape != (2, *size) or array.dtype.kind != "f" or not np.isfinite(array).all():
        raise UserError(f"a flow field is {_described(array)}", advice)
    return np.ascontiguousarray(array, np.float32)


def _as_array(value: Any, what: str, advice: str) -> np.ndarray:
    """Convert an array, a tensor, a PIL image, or nested lists of these."""
    if isinstance(value, torch.Tensor):
        return (value.float() if value.is_floating_point() else value).numpy(force=True)
    if not (isinstance(value, list | tuple) and value):
        return np.asarray(value)
    parts = [_as_array(one, what, advice) for one in value]
    if other := next((one.shape for one in parts if one.shape != parts[0].shape), None):
        sizes = f"{list(parts[0].shape)} and {list(other)}"
        raise UserError(f"{what} differ in size: {sizes}", f"Resize them to one. {advice}")
    return np.stack(parts)


def _described(array: np.ndarray) -> str:
    return f"{array.dtype} {list(array.shape)}"
