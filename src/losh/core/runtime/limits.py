"""The largest inputs that are read (docs/video_tool/limits.md), checked before the costly work."""

from losh.errors import UserError

MAX_PIXELS = 178_956_970
"""Of a frame or a mask: Pillow's limit for images. An 8K frame has 33 million."""
LONGEST_SIDE = 1 << 15
"""Pixels; a larger mask is a mistake that would fill the memory."""
MAX_CHARACTERS = 20_000
"""Of a sentence, and of a table's cell that is read; RoBERTa reads about a tenth of them."""
MAX_FILE_BYTES = 1_500_000_000
"""Of a file that is read whole: JSON, XML, a picture. COCO's largest JSON has a third of it."""
MAX_TEXT_BYTES = 200_000_000
"""Of a table or a plain text: two million rows of a hundred characters."""
MAX_LINES = 5_000_000
MAX_CELLS = 50_000_000
"""Of a table: its rows times its header's columns."""
MAX_YAML_BYTES = 20_000_000
MAX_YAML_VALUES = 1_000_000
"""Both count an alias as what it stands for. The shipped dvc.lock has a 400th of the values."""
MAX_NESTING = 100
"""Lists and mappings inside each other, in YAML and JSON."""
MAX_TIFF_FRAME_BYTES = 16 * 10**9
"""Of one frame with all its planes and channels, unpacked."""
MAX_UNPACKED_BYTES = 10**12
MAX_ARCHIVE_FILES = 10_000_000
MAX_TRACKED_FRAMES = 1_000_000
"""Of an export of CVAT's tracks, which lists only frames with shapes: 11 hours at 25 a second."""
MAX_OUTLINE = 5_000_000
"""Pixels along an imported shape's polygons; pycocotools takes 40 bytes for each."""


def check_pixels(name: object, height: int, width: int) -> None:
    """Raise a UserError that begins with `name` if a picture has more than MAX_PIXELS."""
    if height * width > MAX_PIXELS:
        raise UserError(
            f"{name} is {width} x {height}, above the limit of {MAX_PIXELS // 10**6} megapixels",
            "Shrink it first",
        )


def check_size(name: object, size: int, limit: int = MAX_FILE_BYTES) -> None:
    """Raise a UserError that begins with `name` if `size` bytes are more than `limit`."""
    if size > limit:
        raise UserError(
            f"{name} has {size / 1e6:,.1f} MB, above the limit of {limit // 10**6:,} MB",
            "Check that it is the right file, or split it",
        )


def too_deep(name: object) -> UserError:
    """Return the error of a file that is nested deeper than MAX_NESTING."""
    return UserError(
        f"{name} has lists or mappings nested above the limit of {MAX_NESTING} levels",
        "Check that it is the right file",
    )


def excerpt(text: str, length: int = 200) -> str:
    """Quote a user's text for a message; of a long one, only the beginning."""
    return repr(text) if len(text) <= length else f"{text[:length]!r}..."


def check_length(sentence: str) -> None:
    """Raise a UserError if a sentence has more than MAX_CHARACTERS."""
    if len(sentence) > MAX_CHARACTERS:
        raise UserError(
            f"the sentence that begins {sentence[:40]!r} has {len(sentence):,} characters, above "
            f"the limit of {MAX_CHARACTERS:,}",
            "Describe the object in a sentence or two",
        )
