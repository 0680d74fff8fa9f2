"""Draw a sentence's masks of several models as one figure, as wide as a paper's column."""

import io
import warnings
from dataclasses import dataclass
from itertools import batched
from textwrap import wrap
from typing import Any

import numpy as np

_WIDTH, _GAP, _LINE, _LETTER = 3.3, 0.03, 0.13, 0.06
"""Inches: of a column, between two tiles, of a line of text, and of a wide letter."""
_DPI, _MOST_LINES = 400, 4
_STYLE = {
    "text.parse_math": False,  # users write the sentences and the labels
    "text.usetex": False,
    "pdf.fonttype": 42,  # TrueType: publishers refuse Type 3
    "font.size": 7,
}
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
        from matplotlib import rc_context
        from matplotlib.figure import Figure

        frames, first = len(self.rows[0][1]), self.rows[0][1][0][0]
        # Of a single frame, the models share a line.
        beside = 1 if frames > 1 else 2 if len(self.rows) in (2, 4) else 3
        step = (_WIDTH + _GAP) / (beside * frames)
        size = step - _GAP, (step - _GAP) * first.shape[0] / first.shape[1]
        with rc_context(_STYLE), warnings.catch_warnings():
            warnings.filterwarnings("ignore", "Glyph .* missing")  # it shows as a box
            figure, file = Figure(), io.BytesIO()

            def write(text: str, left: float, top: float, room: float, style: str) -> float:
                lines = wrap(text, int(room / _LETTER), max_lines=_MOST_LINES, placeholder=" ...")
                where = {"va": "top", "transform": figure.dpi_scale_trans}
                figure.text(left, top, "\n".join(lines), where, style=style)
                return top - _LINE * len(lines)

            # The height has room for the longest texts. Saving crops it to what is drawn.
            lines = [*batched(self.rows, beside, strict=False)]
            height = (len(lines) + 1) * (size[1] + _LINE * _MOST_LINES + _GAP)
            figure.set_size_inches(_WIDTH, height)
            top = write(f"“{self.sentence}”", 0, height, _WIDTH, "italic") - _GAP
            for line in lines:
                room = step * frames - _GAP
                top = min(write(x, i * step, top, room, "normal") for i, (x, _) in enumerate(line))
                for i, (pixels, corner) in enumerate(x for _, tiles in line for x in tiles):
                    box = i * step / _WIDTH, (top - size[1]) / height
                    axis = figure.add_axes((*box, size[0] / _WIDTH, size[1] / height))
                    axis.imshow(pixels)
                    axis.set_axis_off()
                    dark = {"color": "black", "alpha": 0.6, "pad": 1, "linewidth": 0}
                    place = {"ha": "right", "va": "bottom", "transform": axis.transAxes}
                    axis.text(0.98, 0.03, corner, place, color="white", size=6, bbox=dark)
                top -= size[1] + _GAP
            options: dict[str, Any] = {"bbox_inches": "tight", "pad_inches": 0.01, "dpi": _DPI}
            figure.savefig(file, format=form, metadata=_UNDATED.get(form), **options)
        return file.getvalue()
