"""Another method's masks, scored in place of a model's (`train.start_from`: a folder or zip)."""

from collections.abc import Generator, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from losh.core.media.stores import FrameStore
from losh.core.media.videos import Size, StoredVideo, Video
from losh.errors import UserError
from losh.evaluate.mask_files import LAYOUT, MaskFiles, MaskNames
from losh.masking.segmenters.segmenter import (
    Predictions,
    SamplePrediction,
    SampleSet,
    Segmenter,
    frame_of,
)

_RELEASED_SETS = {
    "annot1": "anno_0",
    "annot1_full_video": "anno_1",
    "annot2": "anno_2",
    "annot2_full_video": "anno_3",
}
"""DAVIS's expression sets -> the folders that ReferFormer's inference writes."""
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

    Attributes:
        has_label_maps: whether DAVIS's label maps are given; set by `expect_videos`.
    """

    def __init__(self, path: Path, store: FrameStore, skips: bool) -> None:
        super().__init__(self, f"the masks of {path}", reads_short=False)
        self.store, self.skips = store, skips
        self.files, self.names = MaskFiles(path, store.index["name"]), MaskNames(store.index)
        self.has_label_maps, self._has_masks = False, True

    def start(self, video: Video, sentences: Sequence[tuple[str, str]]) -> Generator:
        """Refuse: sentences do not identify masks, since two expressions may have the same."""
        raise UserError(f"{self.description} cannot answer a sentence", "Name a model")

    def annotated_frames(self, wanted: SampleSet) -> Predictions:
        """See Segmenter."""
        self._refuse_gaps(self.names.mask(one, frame_of(one)) for one in wanted.samples)
        for sample in (sample for video in wanted.by_video() for sample in video):
            try:
                name = self.names.mask(sample, frame_of(sample))
                mask = self.files.mask(name, wanted.size(sample))[None]
            except UserError as error:
                if wanted.skipped is None:
                    raise
                wanted.skipped.append(f"{sample.sample_id}: {error}")
            else:
                yield sample, SamplePrediction(np.ones(1), mask, 0, mask)

    def expect_videos(self, expressions: pd.DataFrame, is_davis: bool) -> None:
        """Find which kinds of files are given for these expressions, and refuse gaps in them."""
        videos = self.store.videos
        pairs = [(x, t) for x in expressions.itertuples() for t in videos[x.video]["annotated"]]
        masks = [self.names.mask(row, t) for row, t in pairs]
        if is_davis:
            maps = dict.fromkeys(self._label_name(row, t) for row, t in pairs)
            self._has_masks = any(map(self.files.find, masks))
            self.has_label_maps = not self._has_masks or any(map(self.files.find, maps))
            if self.has_label_maps:
                self._refuse_gaps(maps, "SET/VIDEO/FRAME.png")
        if self._has_masks:
            self._refuse_gaps(masks)

    def objects(self, video: StoredVideo, rows: list[Any]) -> Generator:
        """As `Tracker.start`, for rows of one expression set and annotated frames only."""
        for t in video.indices:
            size = self.store.annotation(video.name, t).size
            if self._has_masks:
                masks = [self.files.mask(self.names.mask(row, t), size) for row in rows]
            else:
                labels, order = self.labels(rows, t, size), sorted(int(x.instance) for x in rows)
                masks = [labels == order.index(int(row.instance)) + 1 for row in rows]
            yield None, [_GivenObject(mask) for mask in masks]

    def labels(self, rows: list[Any], t: int, size: Size) -> np.ndarray:
        """Read the label map of a video's rows of one expression set: uint8 [H, W].

        Raises:
            UserError: it cannot be read, or has other values than 0 and the objects' numbers.
        """
        name = self._label_name(rows[0], t)
        labels = self.files.pixels(name, size)
        if labels.ndim != 2 or labels.max() > len(rows):
            raise UserError(
                f"{self.files.path}: {name} is not a label map of {len(rows)} object(s)",
                "Save an indexed or grey PNG: 0 for the background, and 1, 2, ... for the objects",
            )
        return labels.astype(np.uint8)

    def _label_name(self, row: Any, t: int) -> str:
        ours = self.names.label_map(row.expression_set, row.video, t)
        released = self.names.label_map(_RELEASED_SETS.get(row.expression_set, ""), row.video, t)
        return released if not self.files.find(ours) and self.files.find(released) else ours

    def _refuse_gaps(self, names: Iterable[str], layout: str = LAYOUT) -> None:
        wanted = list(names)
        missing = [name for name in wanted if not self.files.find(name)]
        if not missing or self.skips:
            return
        advice = "Add them, also empty ones, or set evaluate.on_error to skip to score the rest"
        if len(missing) == len(wanted):
            advice = f"It has names like {self.files.names[0]}. Rename them to {layout}"
        more = ", ..." if len(missing) > _NAMED else ""
        raise UserError(
            f"{self.files.path} lacks {len(missing)} of {len(wanted)} masks of "
            f"{self.store.index['name']} ({', '.join(missing[:_NAMED])}{more})",
            advice,
        )
