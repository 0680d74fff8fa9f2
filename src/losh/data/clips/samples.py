"""Samples: pairs of expressions with the windows of frames that they describe."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import batched
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote

from losh.core.media.stores import FrameStore
from losh.core.media.windows import consecutive_windows, window_around
from losh.core.runtime.spreadsheets import read_cells
from losh.errors import UserError

if TYPE_CHECKING:
    import numpy as np
    import pandas as pd


@dataclass(frozen=True)
class Sample:
    """One expression on one window."""

    sample_id: str
    dataset: str
    video: str
    expression_id: str
    expression_set: str
    instance: str
    long: str
    short: str
    window: tuple[int, ...]
    """Frame indices of the window, clamped to the video."""
    annotated: tuple[int, ...]
    """Positions in the window that have a target."""
    picture: bool = False
    """Whether all frames are made of one picture (`pseudo_clip`)."""
    alike: tuple[str, ...] = ()
    """Other instances that the short text fits too."""
    sources: tuple[str, ...] = ()
    """The recordings that its video was cut from, where videos share them."""
    dense: bool = False
    """Whether its frame may lack the instance, and void pixels count neither way."""
    make_target: "Callable[[Mapping[str, np.ndarray]], tuple[np.ndarray, np.ndarray]] | None" = None
    """Of a dense sample whose target is no stored instance: makes it from a frame's masks by
    instance, together with each pixel's weight."""
    tile: int = 0
    """Which tile of its frames `TiledClips` has drawn."""
    may_be_absent: bool = False
    """Whether its frames may lack the instance, as in a user's folder. The right mask is then
    empty."""


def fold_text(sentence: str) -> str:
    """Lower-case a sentence and collapse its white space, as published systems do for roberta."""
    return " ".join(sentence.lower().split())


def read_expressions(path: Path) -> "pd.DataFrame":
    """Read data/short_text/<name>.csv with every field as text."""
    try:
        table = read_cells(path)
        return table.assign(alike=table.get("alike", ""))  # formats 1 and 2 lack it
    except FileNotFoundError:
        raise UserError(
            f"{path} is missing", f"Make it with `dvc repro parse_text@{path.stem}`"
        ) from None


def protocol_of(index: Mapping[str, Any], split: str) -> str:
    """Return the protocol by which a training reads a split, from the index of the frames.

    It is not that of the scores if only videos that the training never reads lack masks.
    """
    return index.get("protocols", {}).get(split, index["protocol"])


def build_samples(
    store: FrameStore,
    expressions: "pd.DataFrame",
    train: bool,
    sparse: bool = False,
    dense: bool = False,
    protocol: str | None = None,
) -> tuple[list[Sample], Counter]:
    """Return the samples of the training split (or the other), and counts of unused expressions.

    Protocol a2d: one sample per expression and annotated frame in which the instance has a mask.
    refcoco: one per expression, a pseudo clip for training and the picture alone otherwise. Others:
    one per expression and window in which the instance appears; every frame is a target.

    With `sparse`, augmentation draws a window around the sample's first annotated frame. As
    published, the samples are then the same for a2d; for others each expression is combined with
    every T-th frame of its video, including those without the instance.

    With `dense`, there is one per expression and annotated frame, with or without the instance.
    A user's folder also has those samples of its protocol that lack the instance.

    `protocol` is by default that of the split train, or else that of the scores.
    """
    window, may_be_absent = store.index["window"], store.traits.may_be_absent
    protocol = protocol or protocol_of(store.index, "train" if train else "test")
    protocol = "a2d" if dense and protocol != "refcoco" else protocol
    left_out: Counter = Counter()
    samples: list[Sample] = []
    for row in expressions[(expressions["split"] == "train") == train].itertuples():
        video = store.videos.get(row.video)
        if video is None:
            left_out["video not extracted"] += 1
            continue
        # Sparse windows are drawn later: the instance may be anywhere in the video.
        visible = video["instances"]
        anywhere = sparse and protocol != "a2d" and any(row.instance in x for x in visible.values())
        anywhere |= dense or may_be_absent
        found = [
            Sample(
                _sample_id(protocol, row, start),
                store.index["name"],
                row.video,
                row.expression_id,
                row.expression_set,
                row.instance,
                row.text,
                row.short_text,
                tuple(frames),
                tuple(positions),
                protocol == "refcoco",
                tuple(map(unquote, row.alike.split())),
                tuple(video.get("sources", ())),
                dense,
                may_be_absent=may_be_absent,
            )
            for start, frames, positions in _windows(protocol, video, window, train, sparse)
            if anywhere or any(row.instance in visible.get(str(frames[p]), []) for p in positions)
        ]
        if not found:
            left_out["instance without a mask"] += 1
        samples += found
    return samples, left_out


def _windows(
    protocol: str, video: dict[str, Any], window: int, train: bool, sparse: bool
) -> Iterator[tuple[int, Sequence[int], Sequence[int]]]:
    """Yield the windows of a video: the frame that names each, its frames, positions of targets."""
    if protocol == "refcoco":
        count = window if train else 1
        yield 0, [0] * count, range(count)
    elif protocol == "a2d":
        for t in video["annotated"]:
            yield t, window_around(t, window, video["usable_frames"]), [window // 2]
    elif sparse:
        for t in range(0, video["num_frames"], window):
            frames = window_around(t + window // 2, window, video["num_frames"])
            yield t, frames, range(window)
    else:
        for frames in consecutive_windows(video["num_frames"], window):
            yield frames[0], frames, range(window)


def _sample_id(protocol: str, row: Any, start: int) -> str:
    """Return A2D's and JHMDB's published id, or ours; the expression's id makes it unique.

    Published: `v_<video>_f_<1-based frame>_i_<instance>`.
    """
    if protocol == "a2d":
        return f"v_{row.video}_f_{start + 1}_i_{row.instance}_e_{row.expression_id}"
    return f"v_{row.video}_f_{start}_{row.expression_set}_e_{row.expression_id}"


def without_copies(sample: Sample) -> Sample:
    """Return the sample as it is scored: a picture alone instead of its pseudo clip."""
    return replace(sample, window=(0,), annotated=(0,)) if sample.picture else sample


def group_samples(samples: list[Sample], most: int) -> list[list[Sample]]:
    """Group samples that share a window, at most `most` each.

    Its frames are then read and encoded once (our choice).
    """
    windows: dict[tuple, list[Sample]] = {}
    for sample in samples:
        key = sample.dataset, sample.video, sample.window, sample.annotated
        windows.setdefault(key, []).append(sample)
    return [[*part] for group in windows.values() for part in batched(group, most, strict=False)]
