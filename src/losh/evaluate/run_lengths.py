"""Masks as COCO run lengths in JSON: of Sa2VA, of `losh predict --rle`, or of an own folder."""

import json
import re
from collections.abc import Collection, Iterator
from pathlib import Path, PurePosixPath
from typing import Any, Literal, NamedTuple

import numpy as np

from losh.core.media.masks import mask_of_code
from losh.core.runtime.user_files import parse_json, read_limited
from losh.errors import UserError, reason

OF_PREDICT = "Of `losh predict`, score the output of --masks or --rle"
_FORM = '{VIDEO: {EXPRESSION: {"frames": [NAME, ...], "prediction_masks": [RLE, ...]}}}'


class Coded(NamedTuple):
    """A frame's entry in a JSON file."""

    form: Literal["results", "predict", "objects"]
    code: Any
    """Not checked yet. Of the form `objects`: object -> its code."""
    sentence: str = ""
    """Of the form `results`, it may stand inside a prompt."""


def read_run_lengths(
    path: Path, data: bytes | None = None, videos: Collection[str] = ()
) -> dict[str, Coded]:
    """Return each entry by the name that its PNG file would have; a null one is missing.

    Args:
        data: the file's bytes, if they are read already.
        videos: the names that a file of one video may stand for.

    Raises:
        UserError: the file cannot be read, or has another form.
    """
    codes, where = dict[str, Coded](), ""
    try:
        content = parse_json(read_limited(path) if data is None else data, path)
        if isinstance(content.get("expressions"), list):
            codes = dict(_of_predict(content, path, videos))
        elif _has_objects(content, is_video=path.stem in videos):
            codes = {f"{path.stem}/{t}.png": Coded("objects", x) for t, x in content.items()}
        elif not isinstance(content.get("annotations"), list):
            for video, expressions in content.items():
                for expression, entry in expressions.items():
                    where = f" at {video:.200}/{expression:.200}"
                    codes |= _of_result(entry, f"{video}/{expression}")
    except json.JSONDecodeError as error:
        raise UserError(f"{path} is not valid JSON ({error})", "Write it with json.dump") from None
    except OSError as error:
        raise UserError(f"{path} cannot be read ({reason(error)})") from None
    except ValueError, TypeError, KeyError, AttributeError:
        codes = {}
    if not codes:
        what = f"{path} does not give a mask for each frame{where}"
        raise UserError(what, f"Write it as {_FORM}. {OF_PREDICT}")
    return codes


def _of_result(entry: dict[str, Any], folder: str) -> dict[str, Coded]:
    stems = [re.sub(r"\.(jpe?g|png)$", "", str(name)) for name in entry["frames"]]
    masks, prompt = entry["prediction_masks"] or [None] * len(stems), str(entry.get("exp") or "")
    # Strict, so that a frame named twice fails too.
    pairs = zip(dict.fromkeys(stems), masks, strict=True)
    return {f"{folder}/{t}.png": Coded("results", x, prompt) for t, x in pairs if x is not None}


def _of_predict(
    content: dict[str, Any], path: Path, videos: Collection[str]
) -> Iterator[tuple[str, Coded]]:
    clip = PurePosixPath(content.get("clip", ""))
    names = clip.name, clip.stem, path.stem, path.parent.name
    video = next((name for name in names if name in videos), path.stem)
    for row in content["frames"]:
        frame = row.get("image") or f"{row['frame']:05d}"
        for n, (one, code) in enumerate(zip(content["expressions"], row["masks"], strict=True), 1):
            yield f"{video}/{n}/{frame}.png", Coded("predict", code, str(one["sentence"]))


def _has_objects(content: dict[str, Any], is_video: bool) -> bool:
    """Whether it is {FRAME: {OBJECT: RLE}}; only its name tells that of a file without objects."""
    if not all(isinstance(frame, dict) for frame in content.values()):
        return False
    codes = [code for frame in content.values() for code in frame.values()]
    return all(isinstance(x, dict) and "counts" in x for x in codes) and (is_video or bool(codes))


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
