"""Set users' text in a paper's figure: literally, in installed fonts that have its letters."""

import sys
import warnings
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import cache

from losh.errors import some_of

_USUAL = "DejaVu Sans"
_STYLE = {
    "text.parse_math": False,
    "text.usetex": False,
    "pdf.fonttype": 42,  # TrueType: publishers refuse Type 3
}


@contextmanager
def lettering(texts: Iterable[str], points: int) -> Iterator[None]:
    """Set matplotlib up for a figure with these texts; a note names letters that no font has."""
    from matplotlib import rc_context

    letters = {x for text in texts for x in text if x.isprintable() and not x.isascii()}
    fonts = {"font.family": [*_fonts("".join(sorted(letters)))], "font.size": points}
    with rc_context(_STYLE | fonts), warnings.catch_warnings():
        warnings.filterwarnings("ignore", "Glyph .* missing")
        yield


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
