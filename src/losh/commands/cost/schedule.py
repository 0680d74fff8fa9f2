"""How many clips an epoch has: counted in the prepared data, or else from published counts."""

from collections import Counter
from contextlib import suppress
from pathlib import Path

from losh.core.media.stores import FrameStore
from losh.core.params import PairsParams, Params, PublishedParams
from losh.data.clips.samples import group_samples
from losh.data.datasets.reader import reader_class
from losh.errors import UserError
from losh.train.building import read_samples
from losh.train.features.check import JHMDB_CLIPS

_A2D_SAMPLES = 15_747
_YOUTUBE_EXPRESSIONS, _YOUTUBE_FRAMES = 12_913, 27
"""Of the split train (Seo et al., ECCV 2020), and the frames of its mean video."""


def epoch_sources(params: Params, data: Path) -> tuple[list[str], str]:
    """Return the dataset of each clip of an epoch, and whence that is known; none if it is not."""
    options = params.train
    with suppress(UserError):  # not prepared, or for other parameters
        indices = (FrameStore(data / "frames" / name).index for name in options.datasets)
        if all(index["window"] == params.frames.window for index in indices):
            trained = read_samples(params, data).trained
            groups = group_samples(trained, options.expressions_per_window)
            return [group[0].dataset for group in groups], "the prepared data"
    share = 1 - options.validation_fraction
    counts = {name: round(share * _published_clips(name, params)) for name in options.datasets}
    return [*Counter(counts).elements()] if all(counts.values()) else [], "published counts"


def _published_clips(name: str, params: Params) -> float:
    """Estimate the training clips of a dataset; 0 if they are unknown."""
    dataset, together = params.datasets[name], params.train.expressions_per_window
    if isinstance(dataset, PairsParams):
        return dataset.train_pairs * dataset.frames * (2 if together == 1 else 1)
    if not isinstance(dataset, PublishedParams):
        return 0
    if dataset.kind == "jhmdb_sentences":  # a video has one sentence
        return JHMDB_CLIPS[dataset.split][0] * dataset.train_frames
    if together > 1:  # nobody has published how many sentences share a window
        return 0
    if dataset.kind == "a2d_sentences":
        return _A2D_SAMPLES
    if dataset.kind == "refer_youtube_vos":
        window = 1 if params.pipeline.is_dense else params.frames.window
        return _YOUTUBE_EXPRESSIONS * (_YOUTUBE_FRAMES + (window - 1) / 2) / window  # rounded up
    if dataset.kind.startswith("refcoco"):
        return reader_class(dataset.kind)(name, dataset.kind, Path()).counts["train expressions"]
    return 0
