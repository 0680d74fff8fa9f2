"""Masks as COCO run lengths in one JSON file, as Sa2VA's results.json has them."""

import json
import re
from pathlib import Path
from typing import Any

import numpy as np

from losh.core.media.masks import mask_of_code
from losh.core.runtime.user_files import read_limited_json
from losh.errors import UserError

_FORM = '{VIDEO: {EXPRESSION: {"frames": [NAME, ...], "prediction_masks": [RLE, ...]}}}'


def read_run_lengths(path: Path) -> dict[str, Any]:
    """Return each mask's code by the name that its PNG file would have; a null one is missing.

    Raises:
        UserError: the file has another form.
    """
    codes, where = {}, ""
    try:
        for video, expressions in read_limited_json(path).items():
            for expression, entry in expressions.items():
                where = f" at {video:.200}/{expression:.200}"
                stems = [re.sub(r"\.(jpe?g|png)$", "", str(name)) for name in entry["frames"]]
                masks = entry["prediction_masks"] or [None] * len(stems)
                # Strict, so that a frame named twice fails too.
                for stem, code in zip(dict.fromkeys(stems), masks, strict=True):
                    if code is not None:
                        codes[f"{video}/{expression}/{stem}.png"] = code
    except json.JSONDecodeError as error:
        raise UserError(f"{path} is not valid JSON ({error})", "Write it with json.dump") from None
    except OSError, ValueError, TypeError, KeyError, AttributeError:
        codes = {}
    if not codes:
        raise UserError(
            f"{path} does not give a mask for each frame{where}", f"Write it as {_FORM}"
        )
    return codes


def decode_run_lengths(code: Any, size: tuple[int, int], name: str) -> np.ndarray:
    """Decode compressed or plain run lengths to bool [H, W].

    Raises:
        UserError: they are damaged, or not of `size` (H, W); the message begins with `name`.
    """
    try:
        (height, width), counts = code["size"], code["counts"]
        if (height, width) != tuple(size):
            raise UserError(
                f"{name} is {width!r:.20} x {height!r:.20} px, but its annotation is "
                f"{size[1]} x {size[0]}",
                "Save the masks at the annotation's size",
            )
        return mask_of_code({"size": [*map(int, size)], "counts": counts})
    except ValueError, TypeError, KeyError:
        raise UserError(
            f"{name} has run lengths that do not fill its frame", "Encode it with pycocotools"
        ) from None
