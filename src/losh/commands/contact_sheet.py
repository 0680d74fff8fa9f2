"""`losh check-data --sheet`: each sentence above its masks, as the stages will read them."""

import textwrap
from collections import defaultdict
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

import matplotlib
import numpy as np
from PIL import Image, ImageDraw, ImageFont, ImageOps

from losh.core.media.drawing import outline, overlay
from losh.core.media.images import decode_image, open_image
from losh.core.media.masks import area, decode
from losh.core.runtime.files import atomic_write, is_file
from losh.data.datasets.folder import Reader
from losh.data.datasets.reader import Expression, Video
from losh.data.download.check_folder import Checked
from losh.errors import UserError, reason

COLUMNS, ROWS = 5, 40
"""Frames of an object, and objects on a page."""
TILE, GAP, LINE = 240, 6, 20
"""In px: a frame's longer side, the space between frames, a line of text."""
WIDTH = COLUMNS * (TILE + GAP) + GAP
FONT = Path(matplotlib.get_data_path(), "fonts/ttf/DejaVuSans.ttf")
"""Pillow's own has few letters beyond English."""


def require_picture(path: Path) -> None:
    """Raise a UserError unless a sheet can have this name."""
    if path.suffix.lower() not in (".png", ".jpg", ".jpeg"):
        raise UserError(f"{path} is not the name of a picture", "End it with .png or .jpg")


def write_sheets(root: Path, checked: Checked, path: Path) -> list[Path]:
    """Draw a folder's rows that have no fault; return the pages: NAME.png, NAME-2.png, ...

    Raises:
        UserError: a page cannot be written, or would replace a file that is no sheet.
    """
    reader = Reader(root.name, "folder", root, checked.record())
    texts: dict[str, dict[str, list[Expression]]] = defaultdict(dict)
    for one in checked.expressions:
        texts[one.video].setdefault(one.instance, []).append(one)
    videos = [video for video in reader.videos() if video.video in texts]
    strips = (strip for video in videos for strip in _strips(reader, video, texts[video.video]))
    count = -(-sum(map(len, texts.values())) // ROWS)
    pages = [path.with_stem(f"{path.stem}-{n + 1}") if n else path for n in range(count)]
    for page in pages:
        if is_file(page) and not _is_sheet(page):
            raise UserError(f"{page} exists, and is no sheet", "Name another picture, or remove it")
    for page in pages:
        some = list(islice(strips, ROWS))
        try:
            with atomic_write(page) as part:
                Image.fromarray(np.vstack(some)).save(part)
        except OSError as error:
            raise UserError(f"{path} cannot be written ({reason(error)})", "Name another") from None
    return pages


def _is_sheet(path: Path) -> bool:
    try:
        with open_image(path) as image:
            return image.width == WIDTH
    except OSError, SyntaxError, ValueError, UserError:
        return False


def _strips(
    reader: Reader, video: Video, texts: dict[str, list[Expression]]
) -> Iterator[np.ndarray]:
    """Yield a strip per instance, uint8 [h, WIDTH, 3]: frames from its first mask to its last."""
    visible = defaultdict(list)
    for t in video.annotated:
        for instance, code in reader.mask_codes(video, t).items():
            if area(code):
                visible[instance].append(t)
    shown = {}
    for instance in texts:
        times = visible[instance] or video.annotated
        shown[instance] = sorted({times[round(i)] for i in np.linspace(0, len(times) - 1, COLUMNS)})
    tiles = defaultdict(list)
    for t, (frame, name) in enumerate(reader.frames(video)):
        if wanting := [instance for instance in texts if t in shown[instance]]:
            picture = _tile(decode_image(frame, name) if isinstance(frame, bytes) else frame)
            masks = reader.mask_codes(video, t)
            for instance in wanting:
                tile = picture
                if instance in masks:
                    mask = _tile(decode(masks[instance]) * np.uint8(255)) > 0
                    tile = outline(overlay(picture, mask), mask, (255, 255, 255))
                tiles[instance].append(
                    (video.frame_names[t] if video.frame_names else str(t), tile)
                )
    for instance, expressions in texts.items():
        seen = f"in {len(visible[instance])} of {len(video.annotated)} annotated frames"
        title = f"{video.video} ({video.split}), object {instance[:60]}, {seen}"
        yield _strip(title, [one.text for one in expressions], tiles[instance])


def _tile(picture: np.ndarray) -> np.ndarray:
    return np.array(ImageOps.contain(Image.fromarray(picture), (TILE, TILE), Image.Resampling.BOX))


def _strip(title: str, sentences: list[str], tiles: list[tuple[str, np.ndarray]]) -> np.ndarray:
    lines = [title, *(line for text in sentences for line in textwrap.wrap(text, 140, max_lines=3))]
    top = GAP + LINE * len(lines)
    bottom = top + len(tiles[0][1])
    strip = Image.new("RGB", (WIDTH, bottom + LINE + GAP), "white")
    draw, font = ImageDraw.Draw(strip), ImageFont.truetype(FONT, 14)
    for number, line in enumerate(lines):
        draw.text((GAP, GAP + LINE * number), line, "black" if number else "dimgray", font)
    for column, (name, tile) in enumerate(tiles):
        left = GAP + column * (TILE + GAP)
        strip.paste(Image.fromarray(tile), (left, top))
        draw.text((left, bottom), name[-26:], "dimgray", font)
    return np.asarray(strip)
