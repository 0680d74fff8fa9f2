"""Read the masks that a picture shows: those that were scored, or those of a run's masks.zip."""

from functools import partial

import numpy as np

from losh.core.media.masks import decode
from losh.core.media.stores import FrameStore
from losh.data.clips.samples import build_samples
from losh.evaluate.mask_files import MaskFiles, MaskNames
from losh.evaluate.masks import MaskSource
from losh.evaluate.protocols import protocol_of
from losh.evaluate.setup import Setup
from losh.experiments.side_by_side import Masks, Shown
from losh.inference.masks import by_video, name_of
from losh.inference.segmenter import SampleSet, frame_of


def written_masks(files: MaskFiles, store: FrameStore) -> Masks:
    """Return those that `evaluate.write_masks` has written."""
    names = MaskNames(store.index)
    return lambda shown: [
        files.mask(names.mask(shown.row, t), store.annotation(shown.row.video, t).size)
        for t in shown.frames
    ]


def scored_masks(source: MaskSource, data: Setup) -> Masks:
    """Return a model's kept masks, or given ones, as scoring reads them."""
    return partial(_read, source, data)


def _read(source: MaskSource, data: Setup, shown: Shown) -> list[np.ndarray]:
    row, name, table = shown.row, name_of(shown.row), data.expressions()
    is_scored = table["split"].eq(row.split) if row.split else table["split"].ne("train")
    table = table[is_scored & table["video"].eq(row.video) & table["instance"].ne("")]
    if row.frame:
        samples = build_samples(data.store, table, train=False)[0]
        own = [x for x in samples if name_of(x).startswith(name) and frame_of(x) in shown.frames]
        wanted = SampleSet(own, data.store, data.root)
        found = source.of_samples(wanted, [*range(len(source.batches(wanted)))])
        codes = {frame_of(sample): one.masks[one.best] for sample, one in found}
    else:  # a label map can be read only with all sentences of its set
        rows = next(x for *_, x in by_video(data.store, table) if name in map(name_of, x))
        label_maps = source.expect(table, protocol_of(data.store.index).form == "label_maps")
        frames = source.of_video(row.video, rows, label_maps).frames
        codes = {t: masks[[*map(name_of, rows)].index(name)].mask for t, masks in frames.items()}
    return [decode(codes[t]) for t in shown.frames]
