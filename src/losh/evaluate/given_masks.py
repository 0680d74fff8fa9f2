"""Another method's masks, scored in place of a model's (`train.start_from`)."""

from collections.abc import Callable, Iterable, Iterator
from functools import cached_property
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from losh.core.media.masks import encode_mask
from losh.core.media.patches import encode_labels
from losh.core.media.videos import Size
from losh.data.clips.samples import Sample
from losh.errors import UserError
from losh.evaluate.mask_files import LAYOUT, MaskFiles
from losh.evaluate.mask_layout import MaskLayout, expression_key
from losh.evaluate.masks import FrameMask, MaskSource, SampleMasks, VideoMasks
from losh.evaluate.setup import DatasetSetup
from losh.inference.segmenter import SampleSet, frame_of

MOST_PROPOSALS = 20
"""Labels that DAVIS's unsupervised scorer takes in a label map."""
_DAVIS_LAYOUTS = (
    "VIDEO/N/FRAME.png with N = 4 x (object - 1) + set, if each holds one sentence's mask, or to "
    "SET/VIDEO/FRAME.png with SET anno_0 to anno_3, if they are label maps"
)
_NAMED = 3


class GivenMasks(MaskSource):
    """Reads the masks of one dataset. They belong to expressions' ids, and have no confidences.

    With on_error `skip`, a mask that is missing or cannot be read counts as empty.
    """

    def __init__(self, path: Path, data: DatasetSetup) -> None:
        self.data, self.store, self.skips = data, data.store, data.params.on_error == "skip"
        self.files, self._has_masks = MaskFiles(path, self.store.index["name"]), True
        self._gaps: set[tuple[Any, int]] = set()

    @cached_property
    def layout(self) -> MaskLayout:
        """How the files are named."""
        return MaskLayout(self.files, self.store.index, self.data.expressions())

    def _is_gap(self, row: Any, t: int) -> bool:
        return (expression_key(row), t) in self._gaps

    def _or_empty(
        self, read: Callable[[], np.ndarray], rows: list[Any], t: int, size: Size
    ) -> np.ndarray:
        try:
            return read()
        except UserError as error:
            if not self.skips:
                raise
            if len(self._gaps) < _NAMED:
                print(f"counts as empty: {error.what}")
            self._gaps |= {(expression_key(row), t) for row in rows}
            return np.zeros(size, bool)

    def _mask(self, row: Any, t: int, size: Size) -> np.ndarray:
        name = self.layout.mask(row, t)
        return self._or_empty(lambda: self.files.mask(name, size), [row], t, size)

    def of_samples(
        self, wanted: SampleSet, numbers: list[int]
    ) -> Iterator[tuple[Sample, SampleMasks]]:
        """See MaskSource."""
        self._refuse_gaps(self.layout.mask(one, frame_of(one)) for one in wanted.samples)
        batches = self.batches(wanted)
        for sample in (sample for number in numbers for sample in batches[number]):
            mask = encode_mask(self._mask(sample, t := frame_of(sample), wanted.size(sample)))
            yield sample, SampleMasks([mask], is_gap=self._is_gap(sample, t))

    def expect(self, expressions: pd.DataFrame, label_maps: bool) -> bool:
        """See MaskSource. It finds which kinds of files are given, and refuses gaps in them."""
        videos = self.store.videos
        pairs = [(x, t) for x in expressions.itertuples() for t in videos[x.video]["annotated"]]
        masks = [self.layout.mask(row, t) for row, t in pairs]
        if label_maps:
            maps = dict.fromkeys(self.layout.label_map(row, t) for row, t in pairs)
            self._has_masks = any(map(self.files.find, masks))
            if label_maps := not self._has_masks or any(map(self.files.find, maps)):
                self._refuse_gaps(maps, _DAVIS_LAYOUTS)
        if self._has_masks:
            self._refuse_gaps(masks)
        return label_maps

    def of_video(self, video: str, expressions: pd.DataFrame, label_maps: bool) -> VideoMasks:
        """See MaskSource. Only the annotated frames are read."""
        rows, frames, maps = [*expressions.itertuples()], {}, {}
        for t in self.store.videos[video]["annotated"]:
            size = self.store.annotation(video, t).size
            if label_maps:
                maps[t] = encode_labels(labels := self._labels(rows, t, size))
            if self._has_masks:
                masks = [self._mask(row, t, size) for row in rows]
            else:
                order = sorted(int(row.instance) for row in rows)
                masks = [labels == order.index(int(row.instance)) + 1 for row in rows]
            frames[t] = [
                FrameMask(encode_mask(mask), is_gap=self._is_gap(row, t))
                for row, mask in zip(rows, masks, strict=True)
            ]
        is_given = self.files.subfolders(video) or self.files.stems(video)
        is_zero = self.store.index["kind"] == "mevis" and not is_given
        return VideoMasks(frames, maps or None, MOST_PROPOSALS, is_zero)

    def _labels(self, rows: list[Any], t: int, size: Size) -> np.ndarray:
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
