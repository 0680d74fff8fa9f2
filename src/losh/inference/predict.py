"""Turn a model, videos and sentences into kept masks: the first step of an evaluation.

No true mask is read here but for its size, and no model is loaded while all masks are kept.
"""

from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from itertools import groupby
from typing import Any

import pandas as pd

from losh.core.media.videos import StoredVideo
from losh.core.reuse.items import read_item, row_of, write_item
from losh.core.runtime.prefetch import read_ahead
from losh.core.runtime.progress import Progress
from losh.core.runtime.ranks import Rank
from losh.core.runtime.threads import WorkBehind
from losh.data.clips.samples import Sample, build_samples
from losh.errors import NotFinite, UserError
from losh.inference.encoding import sample_masks, track_video
from losh.inference.finished_parts import FinishedParts, Part, read_masks
from losh.inference.job import Job, StageOutputs
from losh.inference.masks import (
    Cost,
    Form,
    FrameMask,
    KeptPart,
    Predicted,
    SampleMasks,
    VideoMasks,
    by_video,
    name_of,
)
from losh.inference.segmenter import SamplePrediction, SampleSet, frame_of
from losh.networks.losh.header import require_window

BEHIND = 256
"""Frames or samples whose masks may wait for the thread that encodes and writes them."""


def predict(
    job: Job, expressions: pd.DataFrame, form: Form, kept: FinishedParts, process: Rank
) -> Predicted:
    """Predict those masks of this process's videos or batches that are not `kept` yet.

    Args:
        expressions: rows of the dataset's table, none of them for training.
        kept: the model's folder.

    Raises:
        UserError: the model cannot be run, or is of windows of another length; or, unless
            on_error is `skip`, frames cannot be read.
    """
    step = _Step(job, kept, process)
    if form != "samples":
        return step.videos(expressions, label_maps=form == "label_maps")
    if job.has_network and job.store.index["protocol"] == "a2d":
        require_window(job.model.config, job.store.index["window"])
    samples = build_samples(job.store, expressions, train=False)[0]
    skipped = list[str]() if step.skips else None
    return step.samples(SampleSet(samples, job.store, job.root, process.share, skipped))


def predict_streams(job: Job, sample: Sample, kept: FinishedParts) -> SampleMasks | None:
    """Return a sample's masks with the stream that the rule leaves unused, if there is one."""
    has_two = job.has_network and job.model.config["model"].get("short_stream", True)
    if not has_two or job.params.rule != "long":
        return None
    step, wanted = _Step(job, kept, Rank()), SampleSet([sample], job.store, job.root)
    key = "both streams", step.question(wanted, sample)
    if not step.find(key, [sample]):
        both = job.segmenter.with_both_streams()
        found = [sample_masks(x) for _, x in both.annotated_frames(wanted)] if both else []
        step.keep(Predicted(), key, [sample], found, Cost())
    return next(iter(read_masks(kept.item(key), list[SampleMasks])), None)


class _Step:
    """Finds kept masks, and runs the model for the others."""

    def __init__(self, job: Job, kept: FinishedParts, process: Rank) -> None:
        self.job, self.store, self.kept, self.process = job, job.store, kept, process
        self.skips = job.params.on_error == "skip"
        self.outputs = StageOutputs(job.root, job.store.root.name)

    def videos(self, expressions: pd.DataFrame, label_maps: bool) -> Predicted:
        """Predict whole videos. Where few frames are stored, a network reads each one's window."""
        found, missing = Predicted(), list[tuple[str, list[Any], Any]]()
        for _, video, rows in by_video(self.store, expressions)[self.process.share]:
            key = None
            with suppress(UserError):  # the prediction stops at it, or skips it
                key = self._asked(video, rows, label_maps)
            if key and (part := self.find(key, rows)):
                found.parts.append(part)
            else:
                missing.append((video, rows, key))
        if not missing:
            return found
        model = self.job.segmenter  # a fault of the model skips no video
        videos = (StoredVideo(self.store, video) for video, *_ in missing)
        if model.threads and not self._reads_windows:
            videos = read_ahead(map(model.load, videos), 1)
        with (
            self._progress("video", len(missing)) as bar,
            self._behind() as behind,
            closing(videos),
        ):
            for stored, (video, rows, key) in zip(videos, missing, strict=True):
                try:
                    key = key or self._asked(video, rows, label_maps)
                    masks = self._video(stored, rows, key, behind)
                except UserError as error:
                    if not self.skips or isinstance(error, NotFinite):
                        raise
                    found.failures |= dict.fromkeys(map(name_of, rows), str(error))
                else:
                    behind.add(self.keep, found, key, rows, masks, masks.cost)
                bar.update()
        return found

    def _behind(self) -> WorkBehind:
        return WorkBehind(BEHIND if self.job.segmenter.threads else 0)

    def _asked(self, video: str, rows: list[Any], label_maps: bool) -> tuple[Any, ...]:
        """Return the sentences, the annotations' sizes, the labels' order, and the frames."""
        sentences = [(row.text, row.short_text) for row in rows]
        annotated = self.store.videos[video]["annotated"]
        sizes = [(t, self.store.annotation(video, t).size) for t in annotated]
        numbers = [int(row.instance) for row in rows] if label_maps else []
        order = sorted(range(len(numbers)), key=numbers.__getitem__)
        window = self.store.index["window"] if self._reads_windows else None
        return sentences, sizes, order, video, self.store.frames_digest(video), window

    @property
    def _reads_windows(self) -> bool:
        return self.job.has_network and self.store.index["protocol"] == "a2d"

    def _video(
        self, video: StoredVideo, rows: list[Any], key: Any, behind: WorkBehind
    ) -> VideoMasks:
        """Return a video's masks, which are complete for the next job `behind`."""
        from losh.inference.shorter_chunks import within_memory

        if self._reads_windows:
            return self._by_windows(pd.DataFrame(rows))
        sentences, sizes, order, *_ = key
        track = partial(track_video, video, sentences, dict(sizes), order, behind)
        masks, chunk = within_memory(track, self.job.segmenter.tracker, video.count)
        if chunk:
            print(
                f"note: memory ran out for {video.name}, so its {video.count} frames are read "
                f"{chunk} at a time. That can change its scores; evaluate.chunk sets one length "
                "for all videos"
            )
        masks.cost = Cost(chunk)
        return masks

    def _by_windows(self, expressions: pd.DataFrame) -> VideoMasks:
        samples = build_samples(self.store, expressions, train=False)[0]
        found: dict[str, SampleMasks] = {}
        wanted = SampleSet(samples, self.store, self.job.root)
        for part in self.samples(wanted, shows_progress=False).parts:
            assert self.kept.folder is not None
            batch = read_masks(self.kept.folder / part.file, list[SampleMasks])
            found |= dict(zip(part.names, batch, strict=True))
        masks = VideoMasks({})
        for sample in samples:
            one = found[name_of(sample)]
            mask = FrameMask(one.masks[one.best], one.scores[one.best] if one.scores else None)
            masks.frames.setdefault(frame_of(sample), []).append(mask)
            masks.cost = one.cost
        return masks

    def samples(self, wanted: SampleSet, shows_progress: bool = True) -> Predicted:
        """Predict annotated frames. Batches stay whole, since a clip's padding depends on them."""
        questions = {sample: self.question(wanted, sample) for sample in wanted.samples}
        batches, found = self._batches(wanted, questions), Predicted()

        def key(batch: list[Sample]) -> Any:
            return wanted.texts_digest, [questions[one] for one in batch]

        parts = [self.find(key(batch), batch) for batch in batches]
        found.parts += filter(None, parts)
        count = sum(len(batch) for batch, part in zip(batches, parts, strict=True) if not part)
        first, step = wanted.share.start or 0, wanted.share.step or 1
        batch_of = {sample: batch for batch in batches for sample in batch}
        waiting = dict[Sample, SampleMasks]()

        def keep(batch: list[Sample], cost: Cost) -> None:
            masks = [replace(waiting.pop(one), cost=cost) for one in batch]
            self.keep(found, key(batch), batch, masks, cost)
            bar.update(len(batch))

        def encode(sample: Sample, one: SamplePrediction, cost: Cost) -> None:
            waiting[sample] = sample_masks(one)
            if all(other in waiting for other in batch_of[sample]):
                keep(batch_of[sample], cost)

        with self._progress("sample", count * shows_progress) as bar:
            runs = groupby(range(len(batches)), lambda i: not parts[i])
            for run in [[*consecutive] for is_missing, consecutive in runs if is_missing]:
                share = slice(first + step * run[0], first + step * (run[-1] + 1), step)
                with self._behind() as behind:
                    for pair in self.job.segmenter.annotated_frames(replace(wanted, share=share)):
                        behind.add(encode, *pair, Cost(min(wanted.halved, default=None)))
                for i in run:  # of a batch with skipped samples, the others
                    if rest := [one for one in batches[i] if one in waiting]:
                        keep(rest, Cost(min(wanted.halved, default=None)))
        for sample in {one for batch in batches for one in batch} if wanted.skipped else ():
            if lines := [x for x in wanted.skipped or () if x.startswith(f"{sample.sample_id}: ")]:
                found.failures[name_of(sample)] = lines[0]
        return found

    def question(self, wanted: SampleSet, sample: Sample) -> list[Any]:
        """Return all of a sample that a model sees."""
        video, size = sample.video, None
        with suppress(UserError):  # the prediction stops at it, or skips it
            size = wanted.size(sample)
        frames = video, self.store.frames_digest(video), sample.window, sample.annotated
        return [frames, size, sample.long, sample.short]

    def _batches(self, wanted: SampleSet, questions: dict[Sample, Any]) -> list[list[Sample]]:
        """Return this process's batches. They are kept too, since only the model can tell them."""
        asked = [(sample.expression_id, one) for sample, one in questions.items()]
        item = row_of(self.kept.item(("batches", asked)))
        if (numbers := read_item(item)) is None:
            number = {sample: i for i, sample in enumerate(wanted.samples)}
            batches = (
                self.job.segmenter.batches(replace(wanted, share=slice(None))) if asked else []
            )
            numbers = write_item(item, [[number[one] for one in batch] for batch in batches])
        return [[wanted.samples[i] for i in batch] for batch in numbers[wanted.share]]

    def find(self, key: Any, asked: list[Any]) -> KeptPart | None:
        """Return kept masks. Without features or candidates, those made from exact ones will do."""
        now = [self.outputs.digest(one.video) for one in asked]

        def fits(values: dict[str, Any]) -> bool:
            return values["made_from"] == now or (values["is_exact"] and not any(now))

        part = self.kept.read(key, Any, fits)
        return self._entry(key, asked, part.values["made_from"]) if part else None

    def keep(self, found: Predicted, key: Any, asked: list[Any], masks: Any, cost: Cost) -> None:
        """Write the masks of these rows or samples, and add their file to `found`."""
        made_from = [self.outputs.digest(one.video) for one in asked]
        values = {"masks": masks, "made_from": made_from, "is_exact": self.outputs.are_exact}
        self.kept.write(key, Part(values, is_lowered=bool(cost.lowered_to)))
        found.parts.append(self._entry(key, asked, made_from))

    def _entry(self, key: Any, asked: list[Any], made_from: list[str]) -> KeptPart:
        return KeptPart(self.kept.item(key).name, [*map(name_of, asked)], sorted({*made_from}))

    def _progress(self, unit: str, total: int) -> Progress:
        title, is_hidden = (
            f"predict {self.store.index['name']}",
            not (total and self.process.is_main),
        )
        return Progress(desc=title, total=total, unit=unit, disable=is_hidden)
