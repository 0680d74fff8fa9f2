"""Turn Pillow's pictures upright by their EXIF orientation, exactly once.

Pillow keeps the tag through `convert`, `resize` and `rotate`. So a derived picture, which has no
`format`, may be as it was stored, or upright already.
"""

import gc

from PIL import ExifTags, Image, ImageFile, ImageOps

from losh.core.media.images import QUARTER_TURNS
from losh.errors import UserError


def upright(picture: Image.Image) -> Image.Image:
    """Return a picture as viewers show its file.

    Raises:
        UserError: it is a derived one, and its proportions do not tell whether it was turned.
    """
    orientation = picture.getexif().get(ExifTags.Base.Orientation)
    if orientation not in range(2, 9):
        return picture
    if picture.format:
        return ImageOps.exif_transpose(picture)
    if orientation in QUARTER_TURNS and (stored := _stored_size(picture)):
        is_stored, is_turned = (_is_scaled(picture.size, size) for size in (stored, stored[::-1]))
        if is_stored != is_turned:
            return ImageOps.exif_transpose(picture) if is_stored else picture
    raise UserError(
        f"a picture has the EXIF orientation {orientation}, and may have been turned since it was "
        "opened",
        "Call ImageOps.exif_transpose right after Image.open, or give np.asarray(picture) to have "
        "it read as it is",
    )


def _stored_size(picture: Image.Image) -> tuple[int, int] | None:
    """Return the width and height of the photo from which a picture was derived, if they are known.

    Cameras write them into the EXIF. Else the opened photo tells, while the program still has it:
    the pictures that are derived from it share its very bytes of EXIF.
    """
    tags = picture.getexif().get_ifd(ExifTags.IFD.Exif)
    width, height = tags.get(ExifTags.Base.ExifImageWidth), tags.get(ExifTags.Base.ExifImageHeight)
    if isinstance(width, int) and isinstance(height, int) and min(width, height) > 0:
        return width, height
    exif = picture.info.get("exif")
    opened = (one for one in gc.get_objects() if issubclass(type(one), ImageFile.ImageFile))
    return next((one.size for one in opened if exif and one.info.get("exif") is exif), None)


def _is_scaled(size: tuple[int, int], other: tuple[int, int]) -> bool:
    """Whether a size has another's proportions, within a pixel."""
    return abs(size[0] * other[1] - size[1] * other[0]) <= max(other)
