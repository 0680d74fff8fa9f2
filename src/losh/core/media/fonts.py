"""Find installed fonts for the letters of users' text in a figure."""

import sys
from contextlib import suppress
from functools import cache

from losh.errors import some_of

_USUAL = "DejaVu Sans"


def fonts_for(*texts: str) -> list[str]:
    """Return matplotlib's `font.family` for these texts; a note names letters that no font has."""
    letters = {x for text in texts for x in text if x.isprintable() and not x.isascii()}
    return [*_fonts("".join(sorted(letters)))]


@cache
def _fonts(letters: str) -> tuple[str, ...]:
    from matplotlib.font_manager import findSystemFonts, fontManager, get_font

    families, lacking = [_USUAL], {*map(ord, letters)}
    if lacking := lacking - get_font(fontManager.findfont(_USUAL)).get_charmap().keys():
        # matplotlib keeps its list from its first run, so it lacks fonts that were installed since.
        for path in sorted(findSystemFonts()):
            with suppress(OSError, RuntimeError):  # such as a font of bitmaps
                if found := lacking & (font := get_font(path)).get_charmap().keys():
                    fontManager.addfont(path)
                    families.append(font.family_name)
                    lacking -= found
    if lacking:
        boxes = some_of([*map(chr, sorted(lacking))], 8)
        print(f"note: a figure has boxes for {boxes}. Install a font with them", file=sys.stderr)
    return tuple(families)
