"""The masks of two runs on the same samples, at the frames' full size, for `losh report`."""

from collections.abc import Mapping
from typing import Any

import numpy as np
import pandas as pd

from losh.core.media.masks import areas_of, iou
from losh.core.media.resizing import resize_frame
from losh.core.media.stores import FrameStore
from losh.evaluate.bootstrap import SAMPLE
from losh.evaluate.mask_files import MaskFiles, MaskNames
from losh.evaluate.overlays import TINT, draw_masks, encode_jpeg, enlarged, grey
from losh.report.charts import jpeg_uri
from losh.report.dataset import Case

EXTREMES = 3
"""Samples of each run's largest lead that are shown where none is chosen."""
FRAMES = 3
"""Most frames shown of an expression that is chosen without a frame."""

Shown = tuple[Any, int]
"""A row of the table of samples, and the index of a frame."""


class SideBySide:
    """Chooses and draws samples of one dataset, given both runs' tables of them (`read_table`)."""

    def __init__(self, store: FrameStore, ours: pd.DataFrame, theirs: pd.DataFrame) -> None:
        self.store, self.names = store, MaskNames(store.index)
        keys = [*SAMPLE, "instance", "text"]
        ours, theirs = (
            table[keys].assign(quality=table["j_and_f"].fillna(table["iou"])).dropna()
            for table in (ours, theirs)
        )
        self.rows = list(ours.merge(theirs, on=keys, suffixes=("", "_other")).itertuples())

    def named(self, name: str) -> list[Shown]:
        """Return what VIDEO, VIDEO/EXPRESSION or VIDEO/EXPRESSION/FRAME means; empty if nothing."""
        beginning = name.removesuffix(".png").rstrip("/").removeprefix(self.names.folder) + "/"
        found: dict[str, list[Shown]] = {}
        for row in self.rows:
            for t in self._frames(row) if beginning.startswith(f"{row.video}/") else ():
                if f"{self.name_of((row, t))}/".startswith(beginning):
                    found.setdefault(self.names.expression(row), []).append((row, t))
        return [
            frames[i]
            for frames in found.values()
            for i in np.unique(np.linspace(0, len(frames) - 1, FRAMES).round().astype(int))
        ]

    def extremes(self) -> list[Shown]:
        """Return the samples on which each run leads most, each of another video."""
        chosen = []
        for sign in (1, -1):
            leads = [(sign * (row.quality - row.quality_other), row) for row in self.rows]
            by_video: dict[str, Any] = {}
            for lead, row in sorted(leads, key=lambda pair: -pair[0]):
                if lead > 0:
                    by_video.setdefault(row.video, row)
            chosen += [*by_video.values()][:EXTREMES]
        return [self.middle_of(row) for row in chosen]

    def middle_of(self, row: Any) -> Shown:
        """Return a row with the middle one of its scored frames."""
        frames = self._frames(row)
        return row, frames[len(frames) // 2]

    def name_of(self, shown: Shown) -> str:
        """Return VIDEO/EXPRESSION/FRAME."""
        return self.names.mask(*shown).removesuffix(".png")

    def draw(self, shown: Shown, runs: Mapping[str, MaskFiles]) -> Case:
        """Draw the frame with the true outline, and the mask of each run by its label."""
        row, t = shown
        annotation = self.store.annotation(row.video, t)
        truth, counted = annotation.mask(row.instance), ~annotation.void()
        frame = enlarged(resize_frame(self.store.frame(row.video, t), annotation.size))
        pictures = [draw_masks(frame, None, truth)]
        tiles: list[dict[str, Any]] = [{"label": "truth"}]
        for label, files in runs.items():
            mask = files.mask(self.names.mask(row, t), annotation.size)
            overlap = float(iou(*areas_of(mask & counted, truth & counted)))
            pictures.append(draw_masks(grey(frame), mask, truth, TINT))
            tiles.append({"label": label, "iou": overlap})
        uris = (jpeg_uri(encode_jpeg(picture, 92)) for picture in pictures)
        about = {"name": self.name_of(shown), "text": row.text}
        return Case(about, [*zip(tiles, uris, strict=True)])

    def _frames(self, row: Any) -> list[int]:
        return [int(row.frame)] if row.frame else self.store.videos[row.video]["annotated"]
