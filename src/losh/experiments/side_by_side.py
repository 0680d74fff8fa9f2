"""Choose sentences, and draw the truth and several runs' masks on their frames."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain, zip_longest
from typing import Any

import numpy as np
import pandas as pd

from losh.core.media.masks import areas_of, iou
from losh.core.media.resizing import resize_frame
from losh.core.media.stores import FrameStore
from losh.errors import UserError
from losh.evaluate.bootstrap import SAMPLE
from losh.evaluate.mask_files import MaskNames
from losh.evaluate.overlays import spotlight
from losh.experiments.figure import Picture, Tile

EXTREMES, FRAMES, LONG_SIDE = 3, 3, 480
"""Sentences of each kind that are shown where none is chosen; most frames of each; their pixels."""
APART = 0.05
"""Runs whose scores of a sentence are closer than this agree on it."""
_SEARCHED = 32
"""Most frames of a video whose masks are in memory at once."""
_SENTENCE = [*SAMPLE[:-1], "instance", "text"]


@dataclass(frozen=True)
class Shown:
    """A sentence in some frames."""

    row: Any
    """One of its rows in the table of samples."""
    frames: list[int]


type Masks = Callable[[Shown], list[np.ndarray]]
"""Gives a run's mask in each frame, bool [H, W] at the annotation's size."""


class SideBySide:
    """Chooses and draws sentences of one dataset, given each run's samples (`read_table`)."""

    def __init__(self, store: FrameStore, tables: Sequence[pd.DataFrame]) -> None:
        self.store, self.names = store, MaskNames(store.index)
        indexed = (table.set_index([*_SENTENCE, "split", "frame"]) for table in tables)
        qualities = (one["j_and_f"].fillna(one["iou"]) for one in indexed)
        self._scores = pd.concat(qualities, axis="columns", ignore_index=True).dropna()
        self._rows = [*self._scores.index.to_frame(index=False).itertuples()]

    def named(self, name: str) -> list[Shown]:
        """Return what VIDEO, VIDEO/EXPRESSION or VIDEO/EXPRESSION/FRAME means; empty if nothing."""
        beginning = name.removesuffix(".png").rstrip("/").removeprefix(self.names.folder) + "/"
        found: dict[str, Shown] = {}
        for row in self._rows:
            for t in self._frames(row) if beginning.startswith(f"{row.video}/") else ():
                if f"{self._name(Shown(row, [t]))}/".startswith(beginning):
                    found.setdefault(self.names.expression(row), Shown(row, [])).frames.append(t)
        return [Shown(one.row, _spread_out(sorted(one.frames))) for one in found.values()]

    def differing(self) -> list[Shown]:
        """Return the sentences on which the runs differ most; each run's largest lead in turn."""
        spread = self._scores.max(axis=1) - self._scores.min(axis=1)
        means = self._scores.groupby(_SENTENCE).transform("mean")
        lead = (means.max(axis=1) - means.min(axis=1)).sort_values(ascending=False, kind="stable")
        lead = lead[lead >= APART]
        by_leader = lead.groupby(means.idxmax(axis=1)[lead.index], sort=False)
        firsts = ([*own.groupby("video").head(1).index] for _, own in by_leader)
        return self._chosen([*filter(None, chain(*zip_longest(*firsts)))], spread)

    def where_apart(self, shown: Shown, runs: Mapping[str, Masks]) -> Shown | None:
        """Return a sentence in frames where the runs' IoUs differ; None if it has no such frame.

        Of a whole video, these are the frames that differ most in each of its parts.
        """
        frames = shown.frames if shown.row.frame else self._frames(shown.row)
        frames = frames[:: 1 + len(frames) // _SEARCHED]
        masks = zip(*(read(Shown(shown.row, frames)) for read in runs.values()), strict=True)
        spread = [np.ptp(self._ious(shown.row, t, x)) for t, x in zip(frames, masks, strict=True)]
        parts = np.array_split(np.arange(len(frames)), min(FRAMES, len(frames)))
        chosen = [frames[max(part, key=spread.__getitem__)] for part in parts]
        return Shown(shown.row, chosen) if max(spread) >= APART else None

    def worst(self) -> list[Shown]:
        """Return the sentences with the lowest mean score of all runs."""
        errors = -self._scores.mean(axis=1)
        means = errors.groupby(_SENTENCE).transform("mean")
        return self._chosen([*means.sort_values(ascending=False, kind="stable").index], errors)

    def example(self) -> str:
        """Return a name that `named` knows; empty if the runs share no sample."""
        return "".join(self._name(Shown(row, self._frames(row)[:1])) for row in self._rows[:1])

    def draw(self, shown: Shown, runs: Mapping[str, Masks]) -> Picture:
        """Draw the frames with the true outline, and each run's masks under its label."""
        row, masks = shown.row, {label: read(shown) for label, read in runs.items()}
        rows: list[tuple[str, list[Tile]]] = [(label, []) for label in ("truth", *runs)]
        for i, t in enumerate(shown.frames):
            truth = self.store.annotation(row.video, t).mask(row.instance)
            height, width = (max(1, x * LONG_SIDE // max(truth.shape)) for x in truth.shape)
            frame = resize_frame(self.store.frame(row.video, t), (height, width))
            rows[0][1].append((spotlight(frame, None, truth), self.names.frame(row.video, t)))
            ious = self._ious(row, t, (own[i] for own in masks.values()))
            for (label, tiles), overlap in zip(rows[1:], ious, strict=True):
                tiles.append((spotlight(frame, masks[label][i], truth), f"IoU {overlap:.2f}"))
        return Picture(self._name(shown), row.text, rows)

    def _ious(self, row: Any, t: int, masks: Iterable[np.ndarray]) -> list[float]:
        annotation = self.store.annotation(row.video, t)
        truth, counted = annotation.mask(row.instance), ~annotation.void()
        return [float(iou(*areas_of(mask & counted, truth & counted))) for mask in masks]

    def _chosen(self, samples: list[tuple[str, ...]], interest: pd.Series) -> list[Shown]:
        """Return the sentences of the first samples, each of another video.

        Of frames that are scored one by one, those of the highest `interest` are shown.
        """
        by_video: dict[str, tuple[str, ...]] = {}
        for sample in samples:
            by_video.setdefault(sample[0], sample[:-1])
        chosen = []
        for sentence in [*by_video.values()][:EXTREMES]:
            rows = [row for row in self._rows if row[1:-1] == sentence]
            rows = sorted(rows, key=lambda row: -interest.iloc[row.Index])[:FRAMES]
            frames = sorted(t for row in rows for t in self._frames(row))
            chosen.append(Shown(rows[0], _spread_out(frames)))
        return chosen

    def _name(self, shown: Shown) -> str:
        if shown.frames[1:]:
            return self.names.expression(shown.row)
        return self.names.mask(shown.row, shown.frames[0]).removesuffix(".png")

    def _frames(self, row: Any) -> list[int]:
        return [int(row.frame)] if row.frame else self.store.videos[row.video]["annotated"]


def require_known(show: Sequence[str], datasets: Sequence[SideBySide]) -> None:
    """Refuse, by a UserError, a name of `--show` that means nothing in any dataset."""
    for name in show:
        if not any(one.named(name) for one in datasets):
            example = next(filter(None, (one.example() for one in datasets)), "")
            raise UserError(
                f"--show: the runs share no scored sample {name}",
                "Give VIDEO, VIDEO/EXPRESSION or VIDEO/EXPRESSION/FRAME"
                + f", such as {example}" * bool(example),
            )


def _spread_out(frames: list[int]) -> list[int]:
    return [frames[i] for i in np.unique(np.linspace(0, len(frames) - 1, FRAMES).astype(int))]
