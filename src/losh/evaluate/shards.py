"""One process's share of an evaluation: sharding, resuming, and skipping unreadable data.

The protocols predict and score; a shard says what is left to do, and collects the results.
"""

from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from dataclasses import replace
from itertools import groupby
from pathlib import Path
from typing import Any

import pandas as pd

from losh.core.media.masks import decode
from losh.core.params import ZeroShotParams
from losh.core.reuse.cache_key import say_reused
from losh.core.runtime.files import fingerprint
from losh.core.runtime.git import text_at
from losh.core.runtime.layout import PARAMS
from losh.core.runtime.progress import Progress
from losh.data.clips.samples import Sample
from losh.errors import NotFinite, UserError
from losh.evaluate.identity import VideoIdentities, code_identity, input_identity
from losh.evaluate.mask_files import MaskNames, mask_png
from losh.evaluate.score_cache import Part, finished_parts
from losh.evaluate.setup import DatasetSetup, ExpressionRow, ModelSetup, Result, ScoredSample
from losh.inference.segmenter import SampleSet


@contextmanager
def resumable(
    setup: DatasetSetup,
    model: Path,
    masks: Path | None,
    zero_shot: ZeroShotParams | None,
    scratch: Path,
    keeps: bool = False,
) -> Iterator[DatasetSetup]:
    """Yield `setup` with the folder of this model's finished batches and videos.

    Args:
        model: the model file.
        masks: another method's masks, if these are scored.
        keeps: the folder stays after a success too, unless the block resets `finished.stays`.
    """
    processes, key = setup.processes, ""
    if processes.is_main:
        code, values = code_identity(setup, model), text_at(None, str(PARAMS))
        of_tool = zero_shot.model_dump() if zero_shot else None
        key = fingerprint(code, input_identity(setup, model, masks), of_tool, keeps)
    with finished_parts(scratch, key, processes) as finished:
        finished.stays = keeps
        yield replace(setup, finished=finished)
        counts = processes.gather((finished.reused, len(finished.files)))
        if not processes.is_main:
            return
        reused, total = map(sum, zip(*counts, strict=True))
        if reused:
            what = f"the scores of {reused} of {total} videos or batches"
            say_reused(f"evaluate@{setup.store.root.name}", what)
        # After an edit during the run the stage fails, and undoing the edit must find the work.
        finished.stays |= code != code_identity(setup, model) or values != text_at(
            None, str(PARAMS)
        )


class SampleShard:
    """This process's batches of samples, for protocols that score annotated frames."""

    def __init__(self, setup: ModelSetup, samples: list[Sample]) -> None:
        self._setup, self._skipped = setup, list[str]()
        share = slice(setup.processes.rank, None, setup.processes.world)
        skipped = self._skipped if setup.params.on_error == "skip" else None
        self._samples = SampleSet(samples, setup.store, setup.root, share, skipped)
        self._batches = setup.model.batches(self._samples)
        self._batch_of = {_key(sample): batch for batch in self._batches for sample in batch}
        self._scored = dict[tuple[str, str], ScoredSample]()
        self._videos = VideoIdentities(setup)
        # Unless `Predictor.by_video`, sentences are encoded together, which decides last bits.
        texts = sorted({text for sample in samples for text in (sample.long, sample.short)})
        self._texts = "" if setup.store.index["kind"] == "folder" else fingerprint(texts)
        for batch in self._batches:
            if part := setup.finished.read(self._identity(batch)):
                for sample, values in zip(batch, part.scores, strict=True):
                    self._scored[_key(sample)] = ScoredSample.from_json(values, sample)
        self._bar = _progress(setup, "sample", sum(map(len, self._batches)), len(self._scored))

    def unfinished(self) -> Iterator[SampleSet]:
        """Yield the batches that are not scored yet; consecutive ones come as one set.

        A resumed evaluation keeps the same batches, since a clip's padding depends on its batch.
        """
        first, world = self._setup.processes.rank, self._setup.processes.world
        is_done = [_key(batch[0]) in self._scored for batch in self._batches]
        with self._bar:
            for done, run in groupby(is_done):
                end = first + world * len(list(run))
                if not done:
                    self._samples.share = slice(first, end, world)
                    yield self._samples
                first = end

    def add(self, sample: Sample, scored: ScoredSample) -> None:
        """Take a sample's scores, and save its batch once that is complete."""
        self._scored[_key(sample)] = scored
        if all(_key(one) in self._scored for one in self._batch_of[_key(sample)]):
            self._save(self._batch_of[_key(sample)])
        self._bar.update()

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
        return [self._texts, [(vars(sample), self._videos(sample.video)) for sample in batch]]


class VideoShard:
    """This process's videos, each once per expression set, for protocols of whole videos."""

    def __init__(self, setup: ModelSetup, expressions: pd.DataFrame) -> None:
        self._setup, self._skipped = setup, list[str]()
        # A folder's sets only group the scores. A model may weigh a video's sentences together.
        is_folder = setup.store.index["kind"] == "folder"
        sets = pd.Series("", expressions.index) if is_folder else expressions["expression_set"]
        groups = list(expressions.groupby([sets, "video"]))
        self._groups = groups[setup.processes.rank :: setup.processes.world]

    def scored(
        self, score: Callable[[str, list[Any]], Part], counted: Collection[str] = ()
    ) -> Iterator[tuple[list[Any], Part]]:
        """Yield each video's expressions with their result, which an earlier run may have saved.

        Args:
            score: predicts and scores a video, given its name and its rows of the expressions.
            counted: `InstanceCounts.sentences`, which other videos decide too.

        Raises:
            UserError: a video's frames or masks cannot be read, unless `on_error` is `skip`.
        """
        finished, videos = self._setup.finished, VideoIdentities(self._setup)
        with _progress(self._setup, "video", len(self._groups)) as bar:
            for (expression_set, video), table in self._groups:
                rows = list(table.itertuples())
                key = videos(video), table.to_dict("records"), [row.text in counted for row in rows]
                try:
                    if (part := finished.read(key)) is None:
                        finished.write(key, part := score(video, rows))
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


def _key(sample: Sample) -> tuple[str, str]:
    return sample.sample_id, sample.expression_set


def _progress(setup: ModelSetup, unit: str, total: int, done: int = 0) -> Progress:
    title, hidden = f"evaluate {setup.store.index['name']}", not setup.processes.is_main
    return Progress(desc=title, total=total, initial=done, unit=unit, disable=hidden)
