"""Another method's masks, scored in place of a model's (`train.start_from`)."""

from collections.abc import Callable, Iterable, Iterator
from functools import cached_property
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from losh.core.media.masks import Rle, encode_mask
from losh.core.media.patches import encode_labels
from losh.core.media.videos import Size
from losh.data.clips.samples import Sample
from losh.errors import UserError
from losh.evaluate.mask_files import LAYOUT, Closed, MaskFiles
from losh.evaluate.mask_folders import expression_key
from losh.evaluate.mask_layout import MaskLayout
from losh.evaluate.masks import MaskSource
from losh.evaluate.own_masks import OwnMasks
from losh.evaluate.setup import Setup
from losh.inference.masks import FrameMask, SampleMasks, VideoMasks
from losh.inference.segmenter import SampleSet, frame_of

MOST_PROPOSALS = 20
"""Labels that DAVIS's unsupervised scorer takes in a label map."""
_DAVIS_LAYOUTS = (
    "VIDEO/N/FRAME.png with N = 4 x (object - 1) + set, if each holds one sentence's mask, or to "
    "SET/VIDEO/FRAME.png with SET anno_0 to anno_3, if they are label maps"
)
_OWN_LAYOUTS = (
    "VIDEO/SENTENCE/FRAME.png, or give label maps with your objects' ids as VIDEO/FRAME.png"
)
_NAMED = 3
_Wanted = list[tuple[Any, int]]
"""Rows or samples, each with a frame."""


class GivenMasks(MaskSource):
    """Reads the masks of one dataset. They have no confidences.

    With on_error `skip`, a mask that is missing or cannot be read counts as empty.
    """

    def __init__(self, path: Path, data: Setup) -> None:
        self.data, self.store, self.skips = data, data.store, data.params.on_error == "skip"
        self.files, self._has_masks = MaskFiles(path, self.store.index), True
        self._gaps: set[tuple[Any, int]] = set()
        self._layouts: dict[str, MaskLayout] = {}
        """Of each video that has been judged."""
        self._own: dict[MaskLayout, OwnMasks] = {}

    @cached_property
    def _table(self) -> pd.DataFrame:
        """The expressions of all videos that are scored."""
        table, videos = self.data.expressions(), self.store.videos
        scored = {*table.loc[table["split"] != "train", "video"]}
        return table[table["video"].isin({x for x in scored if videos.get(x, {}).get("annotated")})]

    @property
    def notes(self) -> list[str]:
        """How the files of the videos that were checked or scored are read, each said once."""
        layouts = dict.fromkeys(self._layouts.values())
        return [*dict.fromkeys(note for layout in layouts for note in layout.notes)]

    def splits(self) -> list[str]:
        """Return the scored splits for which there is any mask, in the order of the table.

        Raises:
            UserError: a split has none, and a folder or JSON file cannot be read.
        """
        rows = self._table[self._table["split"] != "train"]
        given = rows["split"].isin(rows.loc[[*map(self.files.has, rows["video"])], "split"])
        if not given.all():
            self.files.refuse_unreadable(rows.loc[~given, "video"])
        return [*rows.loc[given, "split"].unique()]

    def check(self, expressions: pd.DataFrame) -> None:
        """Judge the files of these expressions' videos, and of no others, without scoring.

        Rows that are never scored are left out. Of a user's videos all masks are read, and of a
        benchmark one of each video.

        Raises:
            UserError: the files could be misread, rows seem to have moved, or, unless on_error is
                `skip`, masks are missing or damaged.
        """
        is_scored = expressions["video"].isin(self._table["video"])
        rows = expressions[is_scored & (expressions["split"] != "train")]
        rows = rows[rows["instance"] != ""]
        if rows.empty:
            return
        self._judge(rows["video"])
        wanted, protocol = self._frames_of(rows), self.store.index["protocol"]
        if protocol in ("a2d", "refcoco") and not self.store.traits.may_be_absent:
            videos = self.store.videos
            wanted = [
                (x, t) for x, t in wanted if x.instance in videos[x.video]["instances"][str(t)]
            ]
        label_maps = self._prepare(wanted, label_maps=protocol == "davis")
        for row, t in wanted if self.store.traits.has_own_labels else ():
            self._own_masks(row.video)  # its refusals hold with `skip` too
            if not self.skips:
                self._own_mask(row, t)
        for row, t in () if self.skips else {row.video: (row, t) for row, t in wanted}.values():
            size = self.store.annotation(row.video, t).size
            if label_maps:
                self._labels([row], t, size)
            if self._has_masks:
                self._mask(row, t, size)

    def _judge(self, videos: Iterable[str]) -> MaskLayout:
        table = self._table[self._table["video"].isin({*videos})]
        self.files.require_open(table["video"])  # or the other folders might fit another naming
        layout = MaskLayout(self.files, self.store.index, table)
        self._layouts |= dict.fromkeys(table["video"], layout)
        return layout

    def _frames_of(self, expressions: pd.DataFrame) -> _Wanted:
        videos = self.store.videos
        return [(x, t) for x in expressions.itertuples() for t in videos[x.video]["annotated"]]

    def _prepare(self, wanted: _Wanted, label_maps: bool) -> bool:
        """Find which kinds of files are given, and refuse their faults; see `expect`."""
        videos = dict.fromkeys(row.video for row, _ in wanted)
        if not videos.keys() <= self._layouts.keys():
            self._judge(videos)
        masks = [name for row, t in wanted for name in self._layouts[row.video].masks(row, t)]
        if label_maps:
            maps = [self._layouts[row.video].label_map(row, t) for row, t in wanted]
            self._has_masks = any(map(self.files.find, masks))
            if label_maps := not self._has_masks or any(map(self.files.find, maps)):
                self._refuse_gaps(maps, [*videos], _DAVIS_LAYOUTS)
        is_own = self.store.traits.has_own_labels
        if self._has_masks:
            self._refuse_gaps(masks, [*videos], _OWN_LAYOUTS if is_own else LAYOUT)
        return label_maps

    def _is_gap(self, row: Any, t: int) -> bool:
        return (expression_key(row), t) in self._gaps

    def _or_gap[T](self, read: Callable[[], T], rows: list[Any], t: int) -> T | None:
        try:
            return read()
        except UserError as error:
            if not self.skips or isinstance(error, Closed):
                raise
            if len(self._gaps) < _NAMED:
                print(f"counts as empty: {error.what}")
            self._gaps |= {(expression_key(row), t) for row in rows}
            return None

    def _own_masks(self, video: str) -> OwnMasks:
        """Read the masks of all of a user's videos that were judged with this one, once."""
        if (layout := self._layouts[video]) not in self._own:
            self._own[layout] = OwnMasks(self.files, self.store, layout)
            layout.notes += self._own[layout].notes
        return self._own[layout]

    def _own_mask(self, row: Any, t: int) -> Rle:
        found = self._own_masks(row.video).tracks[expression_key(row)][t]
        if isinstance(found, UserError):
            raise found
        return found

    def _mask(self, row: Any, t: int, size: Size) -> Rle:
        def read() -> Rle:
            if self.store.traits.has_own_labels:
                return self._own_mask(row, t)
            (name,) = self._layouts[row.video].masks(row, t)
            return encode_mask(self.files.mask(name, size))

        return self._or_gap(read, [row], t) or encode_mask(np.zeros(size, bool))

    def of_samples(
        self, wanted: SampleSet, numbers: list[int]
    ) -> Iterator[tuple[Sample, SampleMasks]]:
        """See MaskSource."""
        self._prepare([(one, frame_of(one)) for one in wanted.samples], label_maps=False)
        batches = self.batches(wanted)
        for sample in (sample for number in numbers for sample in batches[number]):
            mask = self._mask(sample, t := frame_of(sample), wanted.size(sample))
            yield sample, SampleMasks([mask], is_gap=self._is_gap(sample, t))

    def expect(self, expressions: pd.DataFrame, label_maps: bool) -> bool:
        """See MaskSource. It finds which kinds of files are given, and refuses their faults."""
        return self._prepare(self._frames_of(expressions), label_maps)

    def of_video(self, video: str, rows: list[Any], label_maps: bool) -> VideoMasks:
        """See MaskSource. Only the annotated frames are read."""
        frames, maps = {}, {}
        for t in self.store.videos[video]["annotated"]:
            size = self.store.annotation(video, t).size
            if label_maps:
                maps[t] = encode_labels(labels := self._labels(rows, t, size))
            if self._has_masks:
                masks = [self._mask(row, t, size) for row in rows]
            else:
                order = sorted(int(row.instance) for row in rows)
                masks = [encode_mask(labels == order.index(int(x.instance)) + 1) for x in rows]
            frames[t] = [
                FrameMask(mask, is_gap=self._is_gap(row, t))
                for row, mask in zip(rows, masks, strict=True)
            ]
        is_zero = self.store.index["kind"] == "mevis" and not self.files.has(video)
        return VideoMasks(frames, maps or None, MOST_PROPOSALS, is_zero)

    def _labels(self, rows: list[Any], t: int, size: Size) -> np.ndarray:
        """Read the label map of a video's rows of one expression set: uint8 [H, W].

        Raises:
            UserError: it cannot be read, or has more labels than DAVIS's scorer takes.
        """
        name = self._layouts[rows[0].video].label_map(rows[0], t)

        def read() -> np.ndarray:
            labels = self.files.pixels(name, size)
            if labels.ndim != 2 or labels.max() > MOST_PROPOSALS:
                raise UserError(
                    f"{self.files.path}: {name} is not a label map of {MOST_PROPOSALS} "
                    "objects or fewer",
                    "Save an indexed or grey PNG: 0 for the background, 1, 2, ... for the objects",
                )
            return labels

        labels = self._or_gap(read, rows, t)
        return np.zeros(size, np.uint8) if labels is None else labels.astype(np.uint8)

    def _refuse_gaps(self, names: Iterable[str], videos: list[str], form: str) -> None:
        wanted = dict.fromkeys(names)
        if not (missing := [name for name in wanted if not self.files.find(name)]):
            return
        self.files.refuse_unreadable(videos)
        layouts = dict.fromkeys(self._layouts[video] for video in videos)
        unread = [name for layout in layouts for name in layout.folders.unread]
        # With no file of these videos, those of another split show that the names are right.
        is_read = any(layout.finds_any for layout in layouts)
        is_read = is_read or (not any(map(self.files.has, videos)) and bool(self.splits()))
        if self.skips and is_read:
            return
        advice = (
            "Add them, also empty ones, or count them as empty: `losh score --allow-missing`, or "
            "evaluate.on_error: skip"
        )
        if doubted := sorted(x for layout in layouts for x in layout.folders.doubted):
            advice += f". If you added rows to {doubted[0]}, name its folders by their sentences"
        if not is_read:
            advice = f"It has names like {self.files.names[0]}. Rename them to {form}"
            if any(layout.folders.named for layout in layouts):
                advice = "Make masks for the sentences as they are now"
        more = ", ..." if len(missing) > _NAMED else ""
        other = f", and no sentence fits {unread[0]}" if unread else ""
        raise UserError(
            f"{self.files.path} lacks {len(missing)} of {len(wanted)} masks of "
            f"{self.store.index['name']} ({', '.join(missing[:_NAMED])}{more}){other}",
            advice,
        )
