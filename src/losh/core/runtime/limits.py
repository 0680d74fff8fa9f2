"""The largest inputs that are read (docs/video_tool/limits.md), checked before the costly work."""

from losh.errors import UserError

MAX_PIXELS = 178_956_970
"""Of a frame or a mask: Pillow's limit for images. An 8K frame has 33 million."""
MAX_CHARACTERS = 20_000
"""Of a sentence; RoBERTa reads about a tenth of them."""
MAX_UNPACKED_BYTES = 10**12
MAX_ARCHIVE_FILES = 10_000_000


def check_pixels(name: object, height: int, width: int) -> None:
    """Raise a UserError that begins with `name` if a picture has more than MAX_PIXELS."""
    if height * width > MAX_PIXELS:
        raise UserError(
            f"{name} is {width} x {height}, above the limit of {MAX_PIXELS // 10**6} megapixels",
            "Shrink it first",
        )


def check_length(sentence: str) -> None:
    """Raise a UserError if a sentence has more than MAX_CHARACTERS."""
    if len(sentence) > MAX_CHARACTERS:
        raise UserError(
            f"the sentence that begins {sentence[:40]!r} has {len(sentence):,} characters, above "
            f"the limit of {MAX_CHARACTERS:,}",
            "Describe the object in a sentence or two",
        )
