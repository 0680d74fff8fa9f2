"""Turn Pillow's pictures upright by their EXIF orientation."""

import warnings
from pathlib import Path

from PIL import ExifTags, Image, ImageOps

from losh.core.media.images import QUARTER_TURNS

_PACKAGE = f"{Path(__file__).parents[2]}/"


def upright(picture: Image.Image) -> Image.Image:
    """Return a picture as `ImageOps.exif_transpose` does, unless it is sure to be turned already.

    Pillow keeps the tag through `rotate`. A quarter turn then shows in the size that cameras write
    into the EXIF. An opened file, which alone has a `format`, is never turned yet. Any other
    picture gets a warning, since nothing tells `rotate(180)` from `convert`.
    """
    exif = picture.getexif()
    orientation = exif.get(ExifTags.Base.Orientation)
    if orientation not in range(2, 9):
        return picture
    if orientation in QUARTER_TURNS and not picture.format:
        tags = exif.get_ifd(ExifTags.IFD.Exif)
        stored = tags.get(ExifTags.Base.ExifImageWidth), tags.get(ExifTags.Base.ExifImageHeight)
        if _is_scaled(picture.size, stored[::-1]) and not _is_scaled(picture.size, stored):
            return picture
    if not picture.format:
        warnings.warn(
            f"an edited picture still has the EXIF orientation {orientation}, so it and its masks "
            "are turned or mirrored. If you have set it upright yourself, that is wrong. Call "
            "ImageOps.exif_transpose right after Image.open, and do not turn it again",
            skip_file_prefixes=(_PACKAGE,),
        )
    return ImageOps.exif_transpose(picture)


def _is_scaled(size: tuple[int, int], other: tuple[object, ...]) -> bool:
    """Whether a size has the proportions of two tags' values, within a pixel."""
    width, height = other
    if not (isinstance(width, int) and isinstance(height, int)):
        return False
    return abs(size[0] * height - size[1] * width) <= max(width, height)
