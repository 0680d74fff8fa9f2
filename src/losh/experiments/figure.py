"""Draw a sentence's masks of several models as one figure, as wide as a paper's column."""

import io
from dataclasses import dataclass
from itertools import batched
from textwrap import wrap

import numpy as np

from losh.core.media.fonts import lettering

_WIDTH, _GAP, _LINE, _LETTER = 3.3, 0.03, 0.13, 0.06
"""Inches: of a column, between two tiles, of a line of text, and of a wide letter."""
_DPI, _MOST_LINES = 300, 6
_CORNER = {"ha": "right", "va": "bottom", "color": "white", "size": 5.5}
_DARK = {"color": "black", "alpha": 0.6, "pad": 0.8, "linewidth": 0}
_UNDATED = {"png": {"Software": None}, "pdf": {"CreationDate": None}}

type Tile = tuple[np.ndarray, str]
"""A frame with its masks, uint8 [h, w, 3] RGB, and the text in its corner."""


@dataclass(frozen=True)
class Picture:
    """One sentence in a few frames."""

    name: str
    """VIDEO/EXPRESSION, and the frame if there is only one."""
    sentence: str
    rows: list[tuple[str, list[Tile]]]
    """The truth and each model: its label, and a tile for each frame."""

    def encoded(self, form: str) -> bytes:
        """Return the figure as a file's bytes: png, pdf or jpeg."""
        from matplotlib.figure import Figure

        frames, (high, wide, _) = len(self.rows[0][1]), self.rows[0][1][0][0].shape
        # Of a single frame, the models share a line.
        beside = 1 if frames > 1 else 2 if len(self.rows) in (2, 4) else 3
        step = (_WIDTH + _GAP) / (beside * frames)
        size = step - _GAP, (step - _GAP) * high / wide
        # Places are in inches from the top left.
        texts, tiles = [(0.0, 0.0, _wrapped(f"“{self.sentence}”", _WIDTH))], []
        height = _LINE * len(texts[0][2]) + _GAP
        for line in batched(self.rows, beside, strict=False):
            labels = [_wrapped(label, step * frames - _GAP) for label, _ in line]
            texts += [(i * step, height, label) for i, label in enumerate(labels)]
            height += _LINE * max(map(len, labels)) + size[1] + _GAP
            own = enumerate(tile for _, some in line for tile in some)
            tiles += [(i * step, height - _GAP, *tile) for i, tile in own]
        with lettering([*(x for *_, lines in texts for x in lines), *(x[-1] for x in tiles)], 7):
            figure, file = Figure((_WIDTH, height)), io.BytesIO()
            for i, (left, top, lines) in enumerate(texts):
                place = left / _WIDTH, 1 - (top + _GAP / 2) / height
                figure.text(*place, "\n".join(lines), va="top", style="normal" if i else "italic")
            for left, bottom, pixels, corner in tiles:
                place = left / _WIDTH, 1 - bottom / height
                axis = figure.add_axes((*place, size[0] / _WIDTH, size[1] / height))
                axis.imshow(pixels)
                axis.set_axis_off()
                axis.text(0.98, 0.03, corner, _CORNER, transform=axis.transAxes, bbox=_DARK)
            figure.savefig(file, format=form, dpi=_DPI, metadata=_UNDATED.get(form))
        return file.getvalue()


def _wrapped(text: str, inches: float) -> list[str]:
    return wrap(text, int(inches / _LETTER), max_lines=_MOST_LINES, placeholder=" ...")
