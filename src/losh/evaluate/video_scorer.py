"""Score expressions over whole videos, frame by frame, by J and F."""

from __future__ import annotations

from collections.abc import Generator
from contextlib import closing
from dataclasses import dataclass, field, replace
from itertools import compress
from statistics import fmean
from typing import Any, Protocol, runtime_checkable

import numpy as np
import pandas as pd

from losh.core.media.j_and_f import JF, Outlined, outlined, outlined_areas, outlined_j_and_f
from losh.core.media.masks import Areas, Rle, area, encode_mask, iou
from losh.core.media.overlap import Overlap
from losh.core.media.stores import FrameStore
from losh.core.media.videos import SomeFrames, StoredVideo
from losh.evaluate.davis import UnsupervisedVideo, label_map, mean_scores
from losh.evaluate.diagnostics import is_right_code
from losh.evaluate.given_masks import MOST_PROPOSALS
from losh.evaluate.instances import InstanceCounts
from losh.evaluate.mask_files import MaskNames, Submission, label_png, mask_png
from losh.evaluate.mask_metrics import mean_metrics, measure_mask
from losh.evaluate.oracles import trivial_objects
from losh.evaluate.score_cache import Part
from losh.evaluate.setup import (
    ExpressionRow,
    ModelSetup,
    Result,
    ShownMask,
)
from losh.evaluate.shards import VideoShard
from losh.inference.interface import TrackedObject, Tracker
from losh.inference.shorter_chunks import within_memory
from losh.networks.losh.structures import size_of


class Outlines(Protocol):
    """Tells from a track's first mask whether finding the object failed, or following it."""

    start: int | None
    first_iou: float
    best_iou: float

    def add(self, t: int, truth: np.ndarray, void: np.ndarray) -> None: ...

    def kind(self, j_and_f: float) -> str: ...


@runtime_checkable
class _Explaining(Protocol):
    """A segmenter that gives each sentence's `Outlines` with its tracker's frames."""

    def explain(
        self, video: StoredVideo, sentences: list[tuple[str, str]]
    ) -> tuple[list[Outlines], Generator]: ...


class _Annotation:
    """The stored masks of an annotated frame; each one's boundary is found once."""

    def __init__(self, store: FrameStore, video: str, t: int) -> None:
        self.stored = store.annotation(video, t)
        self.mask, self.void = self.stored.mask, self.stored.void()
        self.areas = {name: area(code) for name, code in self.stored.codes.items()}
        self._outlines: dict[str, Outlined] = {}
        self._pairs: dict[tuple[str, str], tuple[JF, Areas]] = {}

    def outline(self, instance: str) -> Outlined:
        if instance not in self._outlines:
            self._outlines[instance] = outlined(self.mask(instance) & ~self.void)
        return self._outlines[instance]

    def compare(self, chosen: str, instance: str) -> tuple[JF, Areas]:
        """Score one true object as the prediction of another."""
        if (chosen, instance) not in self._pairs:
            pair = self.outline(chosen), self.outline(instance)
            self._pairs[chosen, instance] = outlined_j_and_f(*pair), outlined_areas(*pair)
        return self._pairs[chosen, instance]


@dataclass
class _Track:
    """An expression and its scores in the frames so far."""

    row: Any
    """A row of the table of expressions."""
    scores: list[float] = field(default_factory=list)
    """The model's confidence in every frame."""
    jfs: list[JF] = field(default_factory=list)
    """J and F in each annotated frame."""
    moments: list[tuple[bool, bool]] = field(default_factory=list)
    """In each annotated frame: (the object is visible, a mask is predicted)."""
    metrics: list[dict[str, float]] = field(default_factory=list)
    shown: ShownMask | None = None
    outlines: Outlines | None = None
    start: ShownMask | None = None
    """With `outlines`: the mask where the track starts."""
    first: ShownMask | None = None
    worst: ShownMask | None = None
    frames: list[int] = field(default_factory=list)
    """The annotated ones."""
    ious: list[float] = field(default_factory=list)
    choices: list[bool] = field(default_factory=list)
    """With `overlap`: the IoU where the object is visible, and `is_right_object` where known."""
    trivial: dict[str, list[tuple[JF, Areas]]] = field(default_factory=dict)
    """With `overlap`: each trivial predictor's scores in each annotated frame."""


@dataclass
class VideoScorer:
    """Scores expressions over whole videos by J and F, and fills the collectors that are given."""

    setup: ModelSetup
    submission: Submission | None = None
    """Gets the masks of every frame for the expressions that are `submitted`."""
    overlap: Overlap | None = None
    """Gets the intersection and union of each frame that shows the object."""
    objects: list[tuple[str, JF]] | None = None
    """Gets the scores of DAVIS's objects, each with its expression set."""
    explains: bool = False
    """Whether rows get their video's number of objects and, from `Outlines`, their kind."""
    instances: InstanceCounts | None = None
    """Counts the matched, missed and false objects of each annotated frame."""

    def score(self, expressions: pd.DataFrame) -> Result:
        """Predict and score each video; return a row per expression, without the dataset's scores.

        Raises:
            UserError: a video's stored frames or masks cannot be read. With on_error `skip`, its
                expressions are listed in `skipped` instead, and neither scored nor submitted.
        """
        if given := self.setup.given:
            given.expect_videos(expressions, is_davis=self.objects is not None)
        objects = expressions.groupby("video")["instance"].nunique() if self.explains else {}
        shard, scored = VideoShard(self.setup, expressions), list[ExpressionRow]()
        counted = self.instances.sentences if self.instances else ()
        for rows, part in shard.scored(self._score_video, counted):
            scored += [replace(x, objects=objects.get(x.video)) for x in self._collect(part, rows)]
        return shard.gather(scored)

    def _score_video(self, video: str, rows: list[Any]) -> Part:
        """Score one set's expressions on a video, in shorter chunks if memory runs out."""
        frames = len(self.setup.store.videos[video]["stored"])
        part, chunk = within_memory(
            lambda tracker: _OneVideo(self, video, rows).score(tracker), self.setup.tracker, frames
        )
        if chunk:
            print(
                f"note: memory ran out for {video}, so its {frames} frames are read {chunk} at a "
                "time. That can change its scores; evaluate.chunk sets one length for all videos"
            )
            part.scores["rows"] = [row | {"lowered_to": chunk} for row in part.scores["rows"]]
        return part

    def _collect(self, part: Part, rows: list[Any]) -> list[ExpressionRow]:
        """Add a video's result to the collectors; return its scored rows."""
        if self.submission is not None:
            names = MaskNames(self.setup.store.index)
            submitted = {names.folder + names.expression(row) for row in rows if row.submitted}
            for name, data in part.masks.items():
                if name.rpartition("/")[0] in submitted:
                    self.submission.add_png(name.removeprefix(names.folder), data)
        if self.overlap is not None:
            self.overlap.merge(Overlap(part.scores["areas"]))
        if self.objects is not None:
            self.objects += [(rows[0].expression_set, (j, f)) for j, f in part.scores["objects"]]
        if self.instances is not None:
            self.instances.count(*part.scores["instances"])
        return [ExpressionRow.from_json(row) for row in part.scores["rows"]]


class _OneVideo:
    """One attempt at a video, with its own collectors: a failed attempt changes no score."""

    def __init__(self, scorer: VideoScorer, video: str, rows: list[Any]) -> None:
        self.scorer, self.setup, self.video, self.rows = scorer, scorer.setup, video, rows
        self.names, self.masks = MaskNames(self.setup.store.index), dict[str, bytes]()
        self.overlap = Overlap()
        self.instances = InstanceCounts(
            scorer.instances.sentences if scorer.instances else frozenset()
        )

    def score(self, tracker: Tracker) -> Part:
        """Track and score all rows together; the masks of a frame are read once."""
        store, video, given = self.setup.store, self.video, self.setup.given
        tracks = [_Track(row) for row in self.rows]
        annotated, davis = store.videos[video]["annotated"], None
        if self.scorer.objects is not None and (given is None or given.has_label_maps):
            first = store.benchmark_annotation(video, annotated[0])
            labels = MOST_PROPOSALS if given else len(tracks)
            davis = UnsupervisedVideo(labels, [name for name, m in first.items() if m.any()])
        stored = SomeFrames(store, video, annotated) if given else StoredVideo(store, video)
        with closing(self._start(tracker, stored, tracks)) as tracked:
            for t, (_, found) in zip(stored.indices, tracked, strict=False):
                truth = _Annotation(store, video, t) if t in annotated else None
                for track, tracked_object in zip(tracks, found, strict=True):
                    self._score_frame(t, track, tracked_object, truth)
                if davis is not None and truth is not None:
                    official = store.benchmark_annotation(video, t)
                    truths = np.stack([official.mask(name) for name in davis.instances])
                    davis.add(self._labels(t, found, official.size), truths, official.void())
        scores = {
            "rows": [self._row(track).as_json() for track in tracks],
            "areas": self.overlap.areas,
            "objects": davis.scores() if davis else [],
            "instances": [self.instances.matched, self.instances.missed, self.instances.false],
        }
        return Part(scores, self.masks)

    def _row(self, track: _Track) -> ExpressionRow:
        row, given = _row_of(self.video, track), self.setup.given
        if given is None:
            return row
        if given.scores_zero(self.video):
            row = replace(row, j=0.0, f=0.0, j_and_f=0.0, t_iou=0.0, v_iou=0.0)
        return replace(row, missing_masks=len(given.gaps(track.row)) or None)

    def _labels(self, t: int, found: list[TrackedObject], size: tuple[int, int]) -> np.ndarray:
        """Return DAVIS's label map of a frame, and keep the PNG if masks are wanted."""
        if given := self.setup.given:
            labels = given.labels(self.rows, t, size)
        else:
            pairs = sorted(zip(self.rows, found, strict=True), key=lambda p: int(p[0].instance))
            labels = label_map(np.stack([one.probability(size) for _, one in pairs]))
        if self.setup.params.write_masks:
            name = self.names.label_map(self.rows[0].expression_set, self.video, t)
            self.masks[name] = label_png(labels)
        return labels

    def _start(self, tracker: Any, video: StoredVideo, tracks: list[_Track]) -> Generator:
        """Start the prediction. If the model can, give each track its `outlines`."""
        if given := self.setup.given:
            return given.objects(video, self.rows)
        sentences = [(track.row.text, track.row.short_text) for track in tracks]
        if not (self.scorer.explains and isinstance(self.setup.model, _Explaining)):
            return tracker.start(video, sentences)
        outlines, frames = self.setup.model.explain(video, sentences)
        for track, of_track in zip(tracks, outlines, strict=True):
            track.outlines = of_track
        return frames

    def _score_frame(
        self, t: int, track: _Track, found: TrackedObject, truth: _Annotation | None
    ) -> None:
        row, index = track.row, self.setup.store.videos[self.video]
        if not self.setup.given:
            track.scores.append(found.score)
        is_written = self.setup.params.write_masks or (self.scorer.submission and row.submitted)
        if truth is not None and row.instance:
            true, void, annotated = truth.mask(row.instance), truth.void, index["annotated"]
            predicted = found.mask(size_of(void.shape))
            scored = predicted & ~void
            track.jfs.append(outlined_j_and_f(outlined(scored), truth.outline(row.instance)))
            track.frames.append(t)
            where = f"video {self.video}, expression {row.expression_id}, frame {t}"
            track.metrics.append(measure_mask(predicted, true, void, where))
            track.moments.append((bool(true.any()), bool(predicted.any())))
            members = index.get("unions", {}).get(row.instance, [row.instance])
            self.instances.add(row.text, found, truth.stored, members)
            if self.scorer.overlap is not None and true.any():
                name = f"{self.video}/{row.expression_id}/{t}"
                self.overlap.add(name, scored, true & ~void)
                track.ious.append(float(iou(*self.overlap.areas[name])))
                right = is_right_code(encode_mask(scored), truth.stored.codes, row.instance)
                track.choices += [] if right is None else [right]
            if self.scorer.overlap is not None and self.setup.params.trivial:
                chosen = trivial_objects(row.text, truth.areas, index.get("unions", {}))
                for predictor, taken in chosen.items():
                    track.trivial.setdefault(predictor, []).append(
                        truth.compare(taken, row.instance)
                    )
            if t == annotated[len(annotated) // 2]:
                streams = self.setup.encoded_streams(found.stream_masks(size_of(void.shape)))
                track.shown = _shown(t, predicted, streams)
            track.first = track.first or _shown(t, predicted)
            if min(track.jfs) is track.jfs[-1]:
                track.worst = _shown(t, predicted)
            if track.outlines is not None:
                track.outlines.add(t, true, void)
                if t == track.outlines.start:
                    track.start = _shown(t, predicted)
        elif is_written:
            predicted = found.mask((index["height"], index["width"]))
        if is_written:
            self.masks[self.names.folder + self.names.mask(row, t)] = mask_png(predicted)


def _shown(t: int, mask: np.ndarray, streams: dict[str, Rle] | None = None) -> ShownMask:
    return ShownMask(t, encode_mask(mask), streams or {})


def _row_of(video: str, track: _Track) -> ExpressionRow:
    row, means = track.row, mean_scores(track.jfs) if track.jfs else {}
    either, overlaps = sum(map(any, track.moments)), zip(track.jfs, track.moments, strict=True)
    visible = [is_visible for is_visible, _ in track.moments]
    outlines = track.outlines if means else None
    kind = outlines.kind(means["j_and_f"]) if outlines else ""
    return ExpressionRow(
        video,
        row.expression_set,
        row.expression_id,
        row.instance,
        None,
        len(track.jfs),
        row.text,
        row.short_text,
        float(np.mean(track.scores)) if track.scores else None,
        j=means.get("j"),
        f=means.get("f"),
        j_and_f=means.get("j_and_f"),
        kind=kind,
        split=row.split,
        right_object=fmean(track.choices) if track.choices else None,
        visible_frames=len(track.ious) or None,
        visible_iou=fmean(track.ious) if track.ious else None,
        first_iou=outlines.first_iou if outlines else None,
        best_iou=outlines.best_iou if outlines else None,
        found=any(seen for _, seen in track.moments),
        t_iou=sum(map(all, track.moments)) / either if either else 1.0,
        v_iou=sum(j for (j, _), pair in overlaps if all(pair)) / either if either else 1.0,
        metrics=mean_metrics(track.metrics),
        shown=track.shown,
        telling=track.worst if kind in ("good", "lost") else track.start or track.worst,
        first=track.first,
        worst=track.worst,
        over_time=[*zip(track.frames, (j for j, _ in track.jfs), visible, strict=True)],
        trivial={
            name: {
                "scores": mean_scores(jf for jf, _ in frames),
                "areas": [areas for _, areas in compress(frames, visible)],
            }
            for name, frames in track.trivial.items()
        },
    )
