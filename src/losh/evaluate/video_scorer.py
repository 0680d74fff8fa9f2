"""Score expressions over whole videos, frame by frame, by J and F."""

from __future__ import annotations

import zipfile
from dataclasses import dataclass, field, replace
from itertools import compress
from statistics import fmean
from typing import Any

import numpy as np
import pandas as pd

from losh.core.media.j_and_f import JF, Outlined, outlined, outlined_areas, outlined_j_and_f
from losh.core.media.masks import Areas, Rle, area, decode, encode_mask, iou
from losh.core.media.overlap import Overlap
from losh.core.media.stores import FrameStore
from losh.core.runtime.files import add_to_zip
from losh.evaluate.davis import UnsupervisedVideo, mean_scores
from losh.evaluate.diagnostics import is_right_code
from losh.evaluate.instances import InstanceCounts
from losh.evaluate.mask_files import MaskNames, label_png, mask_png
from losh.evaluate.mask_metrics import mean_metrics, measure_mask
from losh.evaluate.masks import FrameMask, VideoMasks
from losh.evaluate.oracles import trivial_objects
from losh.evaluate.outcomes import FirstOutlines
from losh.evaluate.score_cache import Part
from losh.evaluate.setup import ExpressionRow, ModelSetup, Result, ShownMask
from losh.evaluate.shards import VideoShard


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
    gaps: int = 0
    refusal: str = ""
    shown: ShownMask | None = None
    outlines: FirstOutlines | None = None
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
    submission: zipfile.ZipFile | None = None
    """Gets the masks of every frame for the expressions that are `submitted`."""
    overlap: Overlap | None = None
    """Gets the intersection and union of each frame that shows the object."""
    objects: list[tuple[str, JF]] | None = None
    """Gets the scores of DAVIS's objects, each with its expression set."""
    explains: bool = False
    """Whether rows get their video's number of objects and, from `FirstOutlines`, their kind."""
    instances: InstanceCounts | None = None
    """Counts the matched, missed and false objects of each annotated frame."""

    def score(self, expressions: pd.DataFrame) -> Result:
        """Score each video; return a row per expression, without the dataset's scores.

        Raises:
            UserError: a video's stored frames or masks cannot be read. With on_error `skip`, its
                expressions are listed in `skipped` instead, and neither scored nor submitted.
        """
        objects = expressions.groupby("video")["instance"].nunique() if self.explains else {}
        shard, scored = VideoShard(self.setup, expressions), list[ExpressionRow]()
        counted = self.instances.sentences if self.instances else ()
        for rows, part in shard.scored(self._score_video, counted):
            scored += [replace(x, objects=objects.get(x.video)) for x in self._collect(part, rows)]
        return shard.gather(scored)

    def _score_video(self, video: str, expressions: pd.DataFrame) -> Part:
        masks = self.setup.masks.of_video(video, expressions, self.objects is not None)
        return _OneVideo(self, video, [*expressions.itertuples()]).score(masks)

    def _collect(self, part: Part, rows: list[Any]) -> list[ExpressionRow]:
        """Add a video's result to the collectors; return its scored rows."""
        if self.submission is not None:
            names = MaskNames(self.setup.store.index)
            submitted = {names.folder + names.expression(row) for row in rows if row.submitted}
            for name, data in part.masks.items():
                if name.rpartition("/")[0] in submitted:
                    add_to_zip(self.submission, name, data)
        if self.overlap is not None:
            self.overlap.merge(Overlap(part.values["areas"]))
        if self.objects is not None:
            self.objects += [(rows[0].expression_set, (j, f)) for j, f in part.values["objects"]]
        if self.instances is not None:
            self.instances.count(*part.values["instances"])
        return [  # a folder's sets only group the scores, so they may have changed since
            ExpressionRow.from_json(values | {"expression_set": row.expression_set})
            for row, values in zip(rows, part.values["rows"], strict=True)
        ]


class _OneVideo:
    """A video with its own collectors, so that one that is skipped changes no score."""

    def __init__(self, scorer: VideoScorer, video: str, rows: list[Any]) -> None:
        self.scorer, self.setup, self.video, self.rows = scorer, scorer.setup, video, rows
        self.names, self.masks = MaskNames(self.setup.store.index), dict[str, bytes]()
        self.overlap = Overlap()
        self.instances = InstanceCounts(
            scorer.instances.sentences if scorer.instances else frozenset()
        )

    def score(self, masks: VideoMasks) -> Part:
        """Score all rows together; the true masks of a frame are read once."""
        store, video, tracks = self.setup.store, self.video, [*map(_Track, self.rows)]
        annotated = {*store.videos[video]["annotated"]}
        for t, found in masks.frames.items():
            truth = _Annotation(store, video, t) if t in annotated else None
            for track, mask in zip(tracks, found, strict=True):
                self._score_frame(t, track, mask, truth)
        rows = [replace(_row_of(video, track), **vars(masks.cost)) for track in tracks]
        if masks.scores_zero:
            rows = [replace(row, j=0.0, f=0.0, j_and_f=0.0, t_iou=0.0, v_iou=0.0) for row in rows]
        scores = {
            "rows": [row.as_json() for row in rows],
            "areas": self.overlap.areas,
            "objects": self._score_labels(masks.labels, masks.most_labels) if masks.labels else [],
            "instances": [self.instances.matched, self.instances.missed, self.instances.false],
        }
        return Part(scores, self.masks)

    def _score_labels(self, maps: dict[int, dict[int, Rle]], most: int) -> list[JF]:
        """Score DAVIS's label maps, and keep their PNGs if masks are wanted."""
        store, video = self.setup.store, self.video
        first = store.benchmark_annotation(video, min(maps))
        davis = UnsupervisedVideo(most, [name for name, mask in first.items() if mask.any()])
        for t, codes in maps.items():
            truth = store.benchmark_annotation(video, t)
            labels = np.zeros(truth.size, np.uint8)
            for label, code in codes.items():
                labels[decode(code)] = label
            if self.setup.params.write_masks:
                name = self.names.label_map(self.rows[0].expression_set, video, t)
                self.masks[name] = label_png(labels)
            davis.add(labels, np.stack([*map(truth.mask, davis.instances)]), truth.void())
        return davis.scores()

    def _score_frame(
        self, t: int, track: _Track, found: FrameMask, truth: _Annotation | None
    ) -> None:
        row, index = track.row, self.setup.store.videos[self.video]
        track.scores += [] if found.score is None else [found.score]
        track.gaps, track.refusal = track.gaps + found.is_gap, found.refusal
        if self.setup.params.write_masks or (self.scorer.submission and row.submitted):
            self.masks[self.names.folder + self.names.mask(row, t)] = mask_png(decode(found.mask))
        if truth is not None and row.instance:
            true, void, annotated = truth.mask(row.instance), truth.void, index["annotated"]
            predicted, shown = decode(found.mask), ShownMask(t, found.mask, {})
            scored = predicted & ~void
            track.jfs.append(outlined_j_and_f(outlined(scored), truth.outline(row.instance)))
            track.frames.append(t)
            where = f"video {self.video}, expression {row.expression_id}, frame {t}"
            track.metrics.append(measure_mask(predicted, true, void, where))
            track.moments.append((bool(true.any()), bool(predicted.any())))
            members = index.get("unions", {}).get(row.instance, [row.instance])
            self.instances.add(row.text, found.objects, truth.stored, members)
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
                track.shown = replace(shown, streams=self.setup.named_streams(found.streams))
            track.first = track.first or shown
            if min(track.jfs) is track.jfs[-1]:
                track.worst = shown
            if self.scorer.explains and found.outlines is not None:
                track.outlines = track.outlines or FirstOutlines()
                track.outlines.add(found, true, void)
                track.start = shown if found.is_start else track.start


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
        missing_masks=track.gaps or None,
        refused=track.refusal or None,
        found=any(seen for _, seen in track.moments),
        t_iou=sum(map(all, track.moments)) / either if either else 1.0,
        v_iou=sum(j for (j, _), pair in overlaps if all(pair)) / either if either else 1.0,
        metrics=mean_metrics(track.metrics),
        shown=track.shown,
        of_outcome=track.worst if kind in ("good", "lost") else track.start or track.worst,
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
