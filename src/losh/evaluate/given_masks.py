"""Another method's masks, scored in place of a model's (`train.start_from`)."""

from collections.abc import Callable, Generator, Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from losh.core.media.stores import FrameStore
from losh.core.media.videos import Size, StoredVideo, Video
from losh.data.clips.samples import read_expressions
from losh.errors import UserError
from losh.evaluate.mask_files import LAYOUT, MaskFiles, MaskNames
from losh.evaluate.mask_layout import MaskLayout, expression_key
from losh.inference.segmenter import (
    Predictions,
    SamplePrediction,
    SampleSet,
    Segmenter,
    frame_of,
)

MOST_PROPOSALS = 20
"""Labels that DAVIS's unsupervised scorer takes in a label map."""
_DAVIS_LAYOUTS = (
    "VIDEO/N/FRAME.png with N = 4 x (object - 1) + set, if each holds one sentence's mask, or to "
    "SET/VIDEO/FRAME.png with SET anno_0 to anno_3, if they are label maps"
)
_NAMED = 3


@dataclass(frozen=True)
class _GivenObject:
    """A `TrackedObject` that is read at its annotation's size."""

    pixels: np.ndarray
    score: float = 1.0

    def mask(self, size: Size) -> np.ndarray:
        return self.pixels

    def stream_masks(self, size: Size) -> np.ndarray:
        return self.pixels[None]


class GivenMasks(Segmenter):
    """Reads the masks of one dataset. They belong to expressions' ids, and have no confidences.

    Args:
        skips: a mask that is missing or cannot be read counts as empty; else it is an error.

    Attributes:
        has_label_maps: whether DAVIS's label maps are given; set by `expect_videos`.
    """

    def __init__(self, path: Path, store: FrameStore, skips: bool) -> None:
        super().__init__(self, f"the masks of {path}", reads_short=False)
        self.store, self.skips = store, skips
        self.files, self.names = MaskFiles(path, store.index["name"]), MaskNames(store.index)
        self.has_label_maps, self._has_masks = False, True
        self._gaps: dict[tuple[str, str, str], set[int]] = {}

    @cached_property
    def layout(self) -> MaskLayout:
        """How the files are named."""
        table = self.store.root.parents[1] / "short_text" / f"{self.store.root.name}.csv"
        return MaskLayout(self.files, self.store.index, read_expressions(table))

    def gaps(self, row: Any) -> set[int]:
        """Return the frames read so far in which an expression's mask counted as empty."""
        return self._gaps.get(expression_key(row), set())

    def scores_zero(self, video: str) -> bool:
        """Whether J and F are 0 even without the object: MeViS's rule for a missing video."""
        is_given = self.files.subfolders(video) or self.files.stems(video)
        return self.store.index["kind"] == "mevis" and not is_given

    def _or_empty(
        self, read: Callable[[], np.ndarray], rows: list[Any], t: int, size: Size
    ) -> np.ndarray:
        try:
            return read()
        except UserError as error:
            if not self.skips:
                raise
            if sum(map(len, self._gaps.values())) < _NAMED:
                print(f"counts as empty: {error.what}")
            for row in rows:
                self._gaps.setdefault(expression_key(row), set()).add(t)
            return np.zeros(size, bool)

    def _mask(self, row: Any, t: int, size: Size) -> np.ndarray:
        name = self.layout.mask(row, t)
        return self._or_empty(lambda: self.files.mask(name, size), [row], t, size)

    def start(self, video: Video, sentences: Sequence[tuple[str, str]]) -> Generator:
        """Refuse: sentences do not identify masks, since two expressions may have the same."""
        raise UserError(f"{self.description} cannot answer a sentence", "Name a model")

    def annotated_frames(self, wanted: SampleSet) -> Predictions:
        """See Segmenter."""
        self._refuse_gaps(self.layout.mask(one, frame_of(one)) for one in wanted.samples)
        for sample in (sample for video in wanted.by_video() for sample in video):
            mask = self._mask(sample, frame_of(sample), wanted.size(sample))[None]
            yield sample, SamplePrediction(np.ones(1), mask, 0, mask)

    def expect_videos(self, expressions: pd.DataFrame, is_davis: bool) -> None:
        """Find which kinds of files are given for these expressions, and refuse gaps in them."""
        videos = self.store.videos
        pairs = [(x, t) for x in expressions.itertuples() for t in videos[x.video]["annotated"]]
        masks = [self.layout.mask(row, t) for row, t in pairs]
        if is_davis:
            maps = dict.fromkeys(self.layout.label_map(row, t) for row, t in pairs)
            self._has_masks = any(map(self.files.find, masks))
            self.has_label_maps = not self._has_masks or any(map(self.files.find, maps))
            if self.has_label_maps:
                self._refuse_gaps(maps, _DAVIS_LAYOUTS)
        if self._has_masks:
            self._refuse_gaps(masks)

    def objects(self, video: StoredVideo, rows: list[Any]) -> Generator:
        """As `Tracker.start`, for rows of one expression set and annotated frames only."""
        for t in video.indices:
            size = self.store.annotation(video.name, t).size
            if self._has_masks:
                masks = [self._mask(row, t, size) for row in rows]
            else:
                labels, order = self.labels(rows, t, size), sorted(int(x.instance) for x in rows)
                masks = [labels == order.index(int(row.instance)) + 1 for row in rows]
            yield None, [_GivenObject(mask) for mask in masks]

    def labels(self, rows: list[Any], t: int, size: Size) -> np.ndarray:
        """Read the label map of a video's rows of one expression set: uint8 [H, W].

        Raises:
            UserError: it cannot be read, or has more labels than DAVIS's scorer takes.
        """
        name = self.layout.label_map(rows[0], t)

        def read() -> np.ndarray:
            labels = self.files.pixels(name, size)
            if labels.ndim != 2 or labels.max() > MOST_PROPOSALS:
                raise UserError(
                    f"{self.files.path}: {name} is not a label map of {MOST_PROPOSALS} "
                    "objects or fewer",
                    "Save an indexed or grey PNG: 0 for the background, 1, 2, ... for the objects",
                )
            return labels

        return self._or_empty(read, rows, t, size).astype(np.uint8)

    def _refuse_gaps(self, names: Iterable[str], layout: str = LAYOUT) -> None:
        wanted = list(names)
        missing = [name for name in wanted if not self.files.find(name)]
        if not missing or (self.skips and self.layout.finds_any):
            return
        advice = (
            "Add them, also empty ones, or set evaluate.on_error to skip to count them as empty"
        )
        if not self.layout.finds_any:
            advice = f"It has names like {self.files.names[0]}. Rename them to {layout}"
        more = ", ..." if len(missing) > _NAMED else ""
        raise UserError(
            f"{self.files.path} lacks {len(missing)} of {len(wanted)} masks of "
            f"{self.store.index['name']} ({', '.join(missing[:_NAMED])}{more})",
            advice,
        )
