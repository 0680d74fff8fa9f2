"""Turn a model, videos and sentences into kept masks: the first step of an evaluation.

No true mask is read here but for its size, and no model is loaded while all masks are kept.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from itertools import groupby
from typing import Any

import numpy as np
import pandas as pd

from losh.core.media.masks import Rle, encode_mask
from losh.core.media.patches import encode_labels
from losh.core.media.videos import Size, StoredVideo
from losh.core.reuse.items import read_item, row_of, write_item
from losh.core.runtime.progress import Progress
from losh.core.runtime.ranks import Rank
from losh.data.clips.samples import Sample, build_samples
from losh.errors import NotFinite, UserError
from losh.inference.finished_parts import FinishedParts, Part, read_masks
from losh.inference.interface import CandidateObject, TrackedObject, Tracker, refusal_of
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
        found = [_sample_masks(x) for _, x in both.annotated_frames(wanted)] if both else []
        step.keep(key, [sample], found, Cost())
    return next(iter(read_masks(kept.item(key), list[SampleMasks])), None)


class _Step:
    """Finds kept masks, and runs the model for the others."""

    def __init__(self, job: Job, kept: FinishedParts, process: Rank) -> None:
        self.job, self.store, self.kept, self.process = job, job.store, kept, process
        self.skips = job.params.on_error == "skip"
        self.outputs = StageOutputs(job.root, job.store.root.name)

    def videos(self, expressions: pd.DataFrame, label_maps: bool) -> Predicted:
        """Predict whole videos. Where few frames are stored, a network reads each one's window."""
        found, missing = Predicted(), list[tuple[list[Any], Callable[[], KeptPart]]]()
        for _, video, rows in by_video(self.store, expressions)[self.process.share]:
            key = None
            with suppress(UserError):  # the prediction stops at it, or skips it
                key = self._asked(video, rows, label_maps)
            if key and (part := self.find(key, rows)):
                found.parts.append(part)
            else:
                missing.append((rows, partial(self._video, video, rows, label_maps)))
        if missing:
            _ = self.job.segmenter  # a fault of the model skips no video
        with self._progress("video", len(missing)) as bar:
            for rows, run in missing:
                try:
                    found.parts.append(run())
                except UserError as error:
                    if not self.skips or isinstance(error, NotFinite):
                        raise
                    found.failures |= dict.fromkeys(map(name_of, rows), str(error))
                bar.update()
        return found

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

    def _video(self, video: str, rows: list[Any], label_maps: bool) -> KeptPart:
        from losh.inference.shorter_chunks import within_memory

        key = sentences, sizes, order, *_ = self._asked(video, rows, label_maps)
        if self._reads_windows:
            return self.keep(key, rows, masks := self._by_windows(pd.DataFrame(rows)), masks.cost)
        stored = StoredVideo(self.store, video)
        track = partial(_track, stored, sentences, dict(sizes), order)
        masks, chunk = within_memory(track, self.job.segmenter.tracker, stored.count)
        if chunk:
            print(
                f"note: memory ran out for {video}, so its {stored.count} frames are read {chunk} "
                "at a time. That can change its scores; evaluate.chunk sets one length for all "
                "videos"
            )
        masks.cost = Cost(chunk)
        return self.keep(key, rows, masks, masks.cost)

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
        with self._progress("sample", count * shows_progress) as bar:
            for is_missing, consecutive in groupby(range(len(batches)), lambda i: not parts[i]):
                run = [*consecutive]
                share = slice(first + step * run[0], first + step * (run[-1] + 1), step)
                predicted = self._predict(
                    replace(wanted, share=share), batches[run[0] : run[-1] + 1]
                )
                for batch, masks in predicted if is_missing else ():
                    found.parts.append(self.keep(key(batch), batch, masks, masks[0].cost))
                    bar.update(len(batch))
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

    def _predict(
        self, wanted: SampleSet, batches: list[list[Sample]]
    ) -> Iterator[tuple[list[Sample], list[SampleMasks]]]:
        """Yield each batch with its masks; of one with skipped samples, the others."""
        batch_of = {sample: batch for batch in batches for sample in batch}
        model, waiting = self.job.segmenter, dict[Sample, SampleMasks]()

        def finished(batch: list[Sample]) -> tuple[list[Sample], list[SampleMasks]]:
            cost = Cost(min(wanted.halved, default=None))
            return batch, [replace(waiting.pop(one), cost=cost) for one in batch]

        for sample, one in model.annotated_frames(wanted):
            waiting[sample] = _sample_masks(one)
            if all(other in waiting for other in batch_of[sample]):
                yield finished(batch_of[sample])
        for batch in batches:
            if rest := [one for one in batch if one in waiting]:
                yield finished(rest)

    def find(self, key: Any, asked: list[Any]) -> KeptPart | None:
        """Return kept masks. Without features or candidates, those made from exact ones will do."""
        now = [self.outputs.digest(one.video) for one in asked]

        def fits(values: dict[str, Any]) -> bool:
            return values["made_from"] == now or (values["is_exact"] and not any(now))

        part = self.kept.read(key, Any, fits)
        return self._entry(key, asked, part.values["made_from"]) if part else None

    def keep(self, key: Any, asked: list[Any], masks: Any, cost: Cost) -> KeptPart:
        """Write the masks of these rows or samples."""
        made_from = [self.outputs.digest(one.video) for one in asked]
        values = {"masks": masks, "made_from": made_from, "is_exact": self.outputs.are_exact}
        self.kept.write(key, Part(values, is_lowered=bool(cost.lowered_to)))
        return self._entry(key, asked, made_from)

    def _entry(self, key: Any, asked: list[Any], made_from: list[str]) -> KeptPart:
        return KeptPart(self.kept.item(key).name, [*map(name_of, asked)], sorted({*made_from}))

    def _progress(self, unit: str, total: int) -> Progress:
        title, is_hidden = (
            f"predict {self.store.index['name']}",
            not (total and self.process.is_main),
        )
        return Progress(desc=title, total=total, unit=unit, disable=is_hidden)


def _sample_masks(found: SamplePrediction) -> SampleMasks:
    masks = [*map(encode_mask, found.masks)]
    return SampleMasks(masks, found.scores.tolist(), found.best, _streams(found.streams))


def _track(
    video: StoredVideo,
    sentences: list[tuple[str, str]],
    sizes: dict[int, Size],
    order: list[int],
    tracker: Tracker,
) -> VideoMasks:
    """Mask every frame of a video.

    Args:
        sizes: of the annotations, by frame.
        order: the sentences' indices in the order of their labels; empty: no label maps.
    """
    row, frames, labels = video.store.videos[video.name], {}, {}
    shown = [*sizes][len(sizes) // 2] if sizes else None
    with closing(tracker.start(video, sentences)) as tracked:
        for t, (_, found) in zip(video.indices, tracked, strict=False):
            size = sizes.get(t, (row["height"], row["width"]))
            frames[t] = [_frame_mask(one, size, with_streams=t == shown) for one in found]
            if order and t in sizes:
                probabilities = np.stack([found[i].probability(size) for i in order])
                labels[t] = encode_labels(label_map(probabilities))
    return VideoMasks(frames, labels if order else None, len(order))


def label_map(probabilities: np.ndarray) -> np.ndarray:
    """Put all objects into one label map.

    As published, probabilities under 0.5 are no object's, and each pixel takes the largest.

    Args:
        probabilities: float `[P, H, W]`, of P objects, in the order of their labels.

    Returns:
        uint8 `[H, W]`: 0 background, p + 1 for object p; of equal probabilities the first object's.
    """
    labels = (probabilities.argmax(axis=0) + 1).astype(np.uint8)
    labels[probabilities.max(axis=0) < 0.5] = 0
    return labels


def _frame_mask(found: TrackedObject, size: Size, with_streams: bool = False) -> FrameMask:
    """Encode a tracked object at a size."""
    mask = FrameMask(encode_mask(found.mask(size)), float(found.score), refusal=refusal_of(found))
    if with_streams:
        mask.streams = _streams(found.stream_masks(size))
    if isinstance(found, CandidateObject):
        mask.objects, mask.outlines = found.objects(size), found.first_outlines(size)
        mask.is_start = found.is_start
    return mask


def _streams(masks: Sequence[np.ndarray] | np.ndarray) -> list[Rle]:
    return [*map(encode_mask, masks)] if len(masks) > 1 else []
