"""What the pixels of a given picture mean: background, objects, or probabilities."""

import numpy as np
from PIL import Image

from losh.core.media.soft_edges import NOISE, has_soft_edges
from losh.errors import UserError

COLOUR = 2**40
"""Is added to a colour's 24 bits, so that it is taken for no id."""
THRESHOLD = "Threshold it, and save 0 for the background and 255 for the object"


def values_of(image: Image.Image, name: str, by_index: bool) -> np.ndarray:
    """Return one whole number for each pixel, [H, W]: 0 where it is black or transparent.

    Args:
        name: for the error.
        by_index: take an indexed picture's indices, whatever its palette says.

    Raises:
        UserError: colours and alpha could each be the mask.
    """
    if image.mode == "P" and not by_index:
        colours = image.convert("RGBA")
        values, is_first = np.asarray(colours), np.asarray(image) == 0
        is_blank = (values[..., 3] == 0) | ~values[..., :3].any(axis=2)
        # Tools that reduce colours may give the object the index 0, and black another.
        is_swapped = is_blank.any() and not is_blank[is_first].any()
        if (is_swapped and any(image.getpalette() or ())) or not values[~is_first, 3].all():
            image = colours
    pixels = np.asarray(image).reshape(image.height, image.width, -1)
    if pixels.shape[2] in (2, 4):
        pixels = _without_alpha(pixels, name)
    if pixels.shape[2] == 1 or (pixels == pixels[..., :1]).all():
        return pixels[..., 0]
    packed = pixels @ np.array([2**16, 2**8, 1])
    return np.where(packed, packed + COLOUR, 0)


def is_soft(values: np.ndarray) -> bool:
    """Whether values [H, W] are probabilities or blurred edges, and not ids."""
    most = int(values.max())
    if not (NOISE < most < 2**8 or 2**12 < most < 2**16):  # of 8 or 16 bits
        return False
    return has_soft_edges((values.clip(0).astype(np.int64) * 255 // most).astype(np.uint8))


def _without_alpha(pixels: np.ndarray, name: str) -> np.ndarray:
    """Return the channels of [H, W, colours + alpha] that hold the mask, 0 for the background.

    Raises:
        UserError: colours and alpha could each be the mask.
    """
    colour, alpha = pixels[..., :-1], pixels[..., -1:]
    visible, coloured = alpha[..., 0] > 0, colour.any(axis=2)
    shown = visible & coloured
    if visible.all() and _is_uniform(alpha[visible]):
        return colour
    if shown.any() and _is_uniform(colour[shown]):  # one colour, on black or on nothing
        return np.where(shown[..., None], alpha, 0)
    # A black object or a cut-out; or else a black or grey picture with a few transparent pixels.
    hides_a_mask = not shown.any() and coloured.any() and not _is_uniform(colour[~visible])
    if visible.mean() <= 0.5 and not hides_a_mask:
        return alpha
    raise UserError(
        f"{name} has colours and an alpha channel that give different masks",
        "Save it without alpha: 0 for the background and 255 for the object",
    )


def _is_uniform(values: np.ndarray) -> bool:
    return bool((values == values[:1]).all())
