"""Where scoring gets its masks: from the files of `predict`, or from those of another method."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pandas as pd

from losh.data.clips.samples import Sample
from losh.errors import UserError
from losh.inference.finished_parts import read_masks
from losh.inference.masks import Predicted, SampleMasks, VideoMasks, name_of
from losh.inference.segmenter import SampleSet


class MaskSource(ABC):
    """Gives the masks of one dataset."""

    def expect(self, expressions: pd.DataFrame, label_maps: bool) -> bool:
        """Get ready for these expressions' whole videos; return whether label maps will come."""
        return label_maps

    @abstractmethod
    def of_video(self, video: str, rows: list[Any], label_maps: bool) -> VideoMasks:
        """Return the masks of a video's rows of the table of expressions, in their order.

        Raises:
            UserError: its frames or masks cannot be read.
        """

    def batches(self, wanted: SampleSet) -> list[list[Sample]]:
        """Return this process's samples, in the groups whose scores are kept together."""
        return wanted.by_video()

    @abstractmethod
    def of_samples(
        self, wanted: SampleSet, numbers: list[int]
    ) -> Iterator[tuple[Sample, SampleMasks]]:
        """Yield the masks of those of `batches` that have these numbers, in any order."""

    def identity(self, video: str) -> Any:
        """Return JSON values of a video's data, besides its frames, that decide its masks."""
        return None


class KeptMasks(MaskSource):
    """Reads what `predict` has left in a model's folder, in all processes."""

    def __init__(self, folder: Path, predicted: Iterable[Predicted]) -> None:
        self.folder, self._failures = folder, dict[str, str]()
        self._places: dict[str, tuple[str, int]] = {}
        self._identities: dict[str, set[tuple[str, ...]]] = {}
        for one in predicted:
            self._failures |= one.failures
            for part in one.parts:
                for place, name in enumerate(part.names):
                    self._places[name] = part.file, place
                    of_video = self._identities.setdefault(name.partition("/")[0], set())
                    of_video.add((part.file, *part.made_from))

    def identity(self, video: str) -> Any:
        """See MaskSource."""
        return sorted(self._identities.get(video.partition("/")[0], ()))

    def of_video(self, video: str, rows: list[Any], label_maps: bool) -> VideoMasks:
        """See MaskSource."""
        names = [*map(name_of, rows)]
        if names[0] in self._failures:
            raise UserError(self._failures[names[0]])
        files, places = zip(*map(self._places.__getitem__, names), strict=True)
        masks = read_masks(self.folder / files[0], VideoMasks)
        frames = {t: [found[i] for i in places] for t, found in masks.frames.items()}
        return replace(masks, frames=frames)

    def batches(self, wanted: SampleSet) -> list[list[Sample]]:
        """See MaskSource. Samples that could not be predicted enter `wanted.skipped`."""
        groups: dict[str, list[Sample]] = {}
        for sample in wanted.samples:
            if (name := name_of(sample)) not in self._failures:
                groups.setdefault(self._places[name][0], []).append(sample)
        if wanted.skipped is not None:
            names = map(name_of, wanted.samples[wanted.share])
            wanted.skipped[:] = filter(None, map(self._failures.get, names))
        return [*groups.values()][wanted.share]

    def of_samples(
        self, wanted: SampleSet, numbers: list[int]
    ) -> Iterator[tuple[Sample, SampleMasks]]:
        """See MaskSource."""
        for batch in map(self.batches(wanted).__getitem__, numbers):
            places = [self._places[name_of(sample)] for sample in batch]
            masks = read_masks(self.folder / places[0][0], list[SampleMasks])
            yield from zip(batch, (masks[place] for _, place in places), strict=True)


NO_MASKS = KeptMasks(Path(), ())
"""Before a prediction, and of a model that is scored by boxes."""
