"""One process's share of an evaluation: sharding, resuming, and skipping unreadable data.

A shard asks for the masks of what is not scored yet, and collects the results of all processes.
"""

from collections.abc import Callable, Collection, Iterator
from dataclasses import replace
from functools import cache
from typing import Any

import pandas as pd

from losh.core.media.masks import decode
from losh.core.runtime.hashes import fingerprint
from losh.core.runtime.progress import Progress
from losh.data.clips.samples import Sample
from losh.errors import NotFinite, UserError
from losh.evaluate.identity import OF_SCORES, truth_identity
from losh.evaluate.mask_files import MaskNames, mask_png
from losh.evaluate.masks import SampleMasks
from losh.evaluate.score_cache import Part
from losh.evaluate.setup import ExpressionRow, ModelSetup, Result, ScoredSample
from losh.inference.segmenter import SampleSet


class SampleShard:
    """This process's batches of samples, for protocols that score annotated frames."""

    def __init__(self, setup: ModelSetup, samples: list[Sample]) -> None:
        self._setup, self._skipped = setup, list[str]()
        share = slice(setup.processes.rank, None, setup.processes.world)
        skipped = self._skipped if setup.params.on_error == "skip" else None
        self.wanted = SampleSet(samples, setup.store, setup.root, share, skipped)
        self._batches = setup.masks.batches(self.wanted)
        self._batch_of = {_key(sample): batch for batch in self._batches for sample in batch}
        self._scored = dict[tuple[str, str], ScoredSample]()
        self._of_video = cache(lambda video: _identity(setup, video))
        # Unless `Predictor.by_video`, sentences are encoded together, which decides last bits.
        texts = sorted({text for sample in samples for text in (sample.long, sample.short)})
        self._texts = "" if setup.store.traits.is_edited else fingerprint(texts)
        for batch in self._batches:
            if part := setup.finished.read(self._identity(batch)):
                for sample, values in zip(batch, part.values, strict=True):
                    self._scored[_key(sample)] = ScoredSample.from_json(values, sample)

    def score(self, score: Callable[[Sample, SampleMasks], ScoredSample]) -> None:
        """Score the masks of the unfinished batches, and save each once it is complete."""
        batches, scored = self._batches, self._scored
        left = [number for number, batch in enumerate(batches) if _key(batch[0]) not in scored]
        with _progress(self._setup, "sample", sum(map(len, batches)), len(scored)) as bar:
            for sample, masks in self._setup.masks.of_samples(self.wanted, left):
                scored[_key(sample)], batch = score(sample, masks), self._batch_of[_key(sample)]
                if all(_key(one) in scored for one in batch):
                    self._save(batch)
                bar.update()

    def gather(self) -> tuple[list[ScoredSample], list[str]]:
        """Return the scored samples of all processes, and a line for each skipped sample."""
        for batch in self._batches if self._skipped else ():
            # Saved for masks.zip. The key names fewer samples, so no later run resumes from it.
            if 0 < len(rest := [one for one in batch if _key(one) in self._scored]) < len(batch):
                self._save(rest)
        shards = self._setup.processes.gather((self._scored, self._skipped))
        scored = {key: one for part, _ in shards for key, one in part.items()}
        # The order decides between equal scores of different samples in mAP.
        return [scored[key] for key in sorted(scored)], [why for _, part in shards for why in part]

    def _save(self, batch: list[Sample]) -> None:
        keys, names = [*map(_key, batch)], MaskNames(self._setup.store.index)
        part = Part([self._scored[key].as_json() for key in keys])
        if self._setup.params.write_masks:
            for row in (self._scored[key].row for key in keys):
                assert row.shown is not None
                part.masks[names.mask(row, row.shown.frame)] = mask_png(decode(row.shown.scored))
        self._setup.finished.write(self._identity(batch), part)

    def _identity(self, batch: list[Sample]) -> list[Any]:
        samples = (vars(replace(sample, expression_set="")) for sample in batch)
        return [self._texts, [(sample, self._of_video(sample["video"])) for sample in samples]]


class VideoShard:
    """This process's videos, each once per expression set, for protocols of whole videos."""

    def __init__(self, setup: ModelSetup, expressions: pd.DataFrame) -> None:
        self._setup, self._skipped = setup, list[str]()
        # A folder's sets only group the scores. A model may weigh a video's sentences together.
        is_folder = setup.store.traits.has_own_labels
        sets = pd.Series("", expressions.index) if is_folder else expressions["expression_set"]
        groups = list(expressions.groupby([sets, "video"]))
        self._groups = groups[setup.processes.rank :: setup.processes.world]

    def scored(
        self, score: Callable[[str, pd.DataFrame], Part], counted: Collection[str] = ()
    ) -> Iterator[tuple[list[Any], Part]]:
        """Yield each video's expressions with their result, which an earlier run may have saved.

        Args:
            score: gets a video's name and its rows of the expressions.
            counted: `InstanceCounts.sentences`, which other videos decide too.

        Raises:
            UserError: a video's frames or masks cannot be read, unless `on_error` is `skip`.
        """
        finished = self._setup.finished
        with _progress(self._setup, "video", len(self._groups)) as bar:
            for (expression_set, video), table in self._groups:
                rows = list(table.itertuples())
                asked = table.drop(columns=["expression_set", "made_by"], errors="ignore")
                key = [_identity(self._setup, video), expression_set, asked.to_dict("records")]
                key += [row.text in counted for row in rows]
                try:
                    if (part := finished.read(key)) is None:
                        finished.write(key, part := score(video, table))
                except UserError as error:
                    if self._setup.params.on_error != "skip" or isinstance(error, NotFinite):
                        raise
                    self._skipped += [
                        f"{video}, expression {expression_set} {row.expression_id}: {error}"
                        for row in rows
                    ]
                else:
                    yield rows, part
                bar.update()

    def gather(self, rows: list[ExpressionRow]) -> Result:
        """Join this process's scored rows and skipped expressions with those of the others."""
        return Result.joined(self._setup.processes.gather(Result({}, rows, self._skipped)))


def _identity(setup: ModelSetup, video: str) -> str:
    """Digest what decides a video's scores, besides its sentences and the model's folder."""
    # `out`: an edited metric may write files there, which the scores of another place would lack.
    settings = setup.params.model_dump(include=OF_SCORES), setup.finished.out
    return fingerprint(truth_identity(setup.store, video), setup.masks.identity(video), settings)


def _key(sample: Sample) -> tuple[str, str]:
    return sample.sample_id, sample.expression_set


def _progress(setup: ModelSetup, unit: str, total: int, done: int = 0) -> Progress:
    title, hidden = f"evaluate {setup.store.index['name']}", not setup.processes.is_main
    return Progress(desc=title, total=total, initial=done, unit=unit, disable=hidden)
