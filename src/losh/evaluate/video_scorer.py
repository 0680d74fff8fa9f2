"""Score expressions over whole videos, frame by frame, by J and F."""

import os
import zipfile
from dataclasses import dataclass, field, replace
from itertools import starmap
from statistics import fmean
from typing import Any

import numpy as np
import pandas as pd

from losh.core.media.j_and_f import (
    JF,
    Outlined,
    outlined,
    outlined_areas,
    outlined_code,
    outlined_j_and_f,
)
from losh.core.media.masks import Areas, Rle, area, decode, encode_mask
from losh.core.media.stores import FrameStore
from losh.core.runtime.files import add_to_zip
from losh.core.runtime.machine import core_count, worker_count
from losh.core.runtime.threads import mapped
from losh.errors import NotFinite, UserError
from losh.evaluate.davis import UnsupervisedVideo, mean_scores
from losh.evaluate.diagnostics import is_right_object
from losh.evaluate.instances import Counts, count_objects
from losh.evaluate.mask_files import MaskNames, label_png, mask_png
from losh.evaluate.mask_metrics import MASK_METRICS, mean_metrics, measure_mask
from losh.evaluate.oracles import trivial_objects
from losh.evaluate.outcomes import outcome, outline_ious
from losh.evaluate.setup import ExpressionRow, Result, Setup, ShownMask
from losh.inference.finished_parts import Part
from losh.inference.masks import FrameMask, by_video

THREADS = 8
"""The most that score a video's frames. More would only wait for Python's lock."""


class _Annotation:
    """The stored masks of an annotated frame; each one's boundary is found once."""

    def __init__(self, store: FrameStore, video: str, t: int) -> None:
        self.stored = store.annotation(video, t)
        self.mask, self.void = self.stored.mask, self.stored.void()
        self.areas = {name: area(code) for name, code in self.stored.codes.items()}
        self._outlines: dict[str, Outlined] = {}
        self._compared: dict[tuple[str, ...], tuple[JF, list[Areas]]] = {}

    def outline(self, instance: str) -> Outlined:
        if instance not in self._outlines:
            code = self.stored.codes.get(instance)
            self._outlines[instance] = (
                outlined_code(code, self.void) if code else outlined(self.mask(instance))
            )
        return self._outlines[instance]

    def compare(self, choices: list[str], instance: str) -> tuple[JF, list[Areas]]:
        """Score true objects as predictions of another: their mean J and F, and their areas."""
        if (key := (instance, *choices)) not in self._compared:
            pairs = [(self.outline(one), self.outline(instance)) for one in choices]
            j, f = map(fmean, zip(*starmap(outlined_j_and_f, pairs), strict=True))
            self._compared[key] = (j, f), [*starmap(outlined_areas, pairs)]
        return self._compared[key]


@dataclass
class _Frame:
    """An expression's scores in one annotated frame."""

    shown: ShownMask
    jf: JF
    is_visible: bool
    is_predicted: bool
    is_gap: bool
    metrics: dict[str, float]
    middle: ShownMask | None = None
    """In the frame that the report shows: the masks with those of the streams."""
    first_iou: float | None = None
    best_iou: float | None = None
    """See `outline_ious`."""
    areas: Areas | None = None
    is_right: bool | None = None
    """Both of a user's video, where the object is visible; see `is_right_object`."""
    counts: Counts | None = None
    trivial: dict[str, tuple[JF, list[Areas]]] = field(default_factory=dict)
    """Predictor -> see `_Annotation.compare`."""


@dataclass
class VideoScores:
    """The scores of a video's expressions, and what a protocol pools over all videos."""

    rows: list[ExpressionRow] = field(default_factory=list)
    areas: dict[str, Areas] = field(default_factory=dict)
    """Of a user's video: each expression in each frame that shows its object."""
    counts: list[Counts] = field(default_factory=list)
    """Of each plural sentence in each frame, if the model keeps its objects apart."""
    objects: list[JF] = field(default_factory=list)
    """Of DAVIS's objects, from the label maps."""


@dataclass
class VideoScorer:
    """Scores expressions over whole videos by J and F, with what a protocol adds to them."""

    setup: Setup
    submission: zipfile.ZipFile | None = None
    """Gets the masks of every frame for the expressions that are `submitted`."""
    label_maps: bool = False
    """Whether DAVIS's label maps are scored too."""
    explains: bool = False
    """Whether rows get their video's number of objects, and their `outcome`."""
    own_data: bool = False
    """Whether frames get their IoU, their right object and the trivial predictors' scores."""
    plurals: frozenset[str] = frozenset()
    """The sentences whose objects are counted one by one."""

    def score(self, expressions: pd.DataFrame) -> tuple[Result, list[VideoScores]]:
        """Score this process's videos, each once per expression set, unless their scores are kept.

        Returns:
            Of all processes: a row per expression, without the dataset's scores; and the videos.

        Raises:
            UserError: a video's stored frames or masks cannot be read. With on_error `skip`, its
                expressions are listed in `skipped` instead, and neither scored nor submitted.
        """
        setup, videos, skipped = self.setup, list[VideoScores](), list[str]()
        objects = expressions.groupby("video")["instance"].nunique() if self.explains else {}
        share = by_video(setup.store, expressions)[setup.processes.share]
        with setup.progress("video", len(share)) as bar:
            for name, video, asked in share:
                try:
                    scores = self._kept_or_scored(name, video, asked)
                except UserError as error:
                    if setup.params.on_error != "skip" or isinstance(error, NotFinite):
                        raise
                    ids = [row.expression_id for row in asked]
                    skipped += [f"{video}, expression {name} {one}: {error}" for one in ids]
                else:
                    rows = [  # the sets may have changed since the scores were kept
                        replace(row, expression_set=own.expression_set, objects=objects.get(video))
                        for row, own in zip(scores.rows, asked, strict=True)
                    ]
                    videos.append(replace(scores, rows=rows))
                bar.update()
        shares = setup.processes.gather((videos, skipped))
        videos = [video for some, _ in shares for video in some]
        rows = [row for video in videos for row in video.rows]
        return Result({}, rows, [why for _, some in shares for why in some]), videos

    def _kept_or_scored(self, expression_set: str, video: str, rows: list[Any]) -> VideoScores:
        """Return a video's scores, and add its masks to the submission."""
        unread = dict.fromkeys(("expression_set", "made_by", "recording"), "")
        asked = [row._asdict() | unread for row in rows]
        key: list[Any] = [self.setup.identity(video), expression_set, asked]
        key += [row.text in self.plurals for row in rows]  # other videos decide that too
        if (part := self.setup.finished.read(key, VideoScores)) is None:
            self.setup.finished.write(key, part := self._score_video(video, rows))
        if self.submission is not None:
            names = MaskNames(self.setup.store.index)
            folders = {names.folder + names.expression(row) for row in rows if row.submitted}
            for name, data in part.masks.items():
                if name.rpartition("/")[0] in folders:
                    add_to_zip(self.submission, name, data)
        return part.values

    def _score_video(self, video: str, rows: list[Any]) -> Part:
        """Score all of a video's rows together; the true masks of a frame are read once."""
        setup = self.setup
        masks = setup.masks.of_video(video, rows, self.label_maps)
        names, annotated = MaskNames(setup.store.index), {*setup.store.videos[video]["annotated"]}
        scores, pngs, tracks = VideoScores(), dict[str, bytes](), [list[_Frame]() for _ in rows]

        def work(t: int) -> list[tuple[bytes | None, _Frame | None]]:
            truth = _Annotation(setup.store, video, t) if t in annotated else None
            return [
                (
                    mask_png(decode(found.mask)) if is_written else None,
                    self._score_frame(row, t, found, truth) if truth and row.instance else None,
                )
                for row, found, is_written in zip(rows, masks.frames[t], written, strict=True)
            ]

        written = [setup.params.write_masks or (self.submission and x.submitted) for x in rows]
        done = mapped(work, masks.frames, _threads())
        for t, of_frame in zip(masks.frames, done, strict=True):
            for row, (png, frame), track in zip(rows, of_frame, tracks, strict=True):
                if png:
                    pngs[names.folder + names.mask(row, t)] = png
                if frame:
                    track.append(frame)
                    scores.counts += [frame.counts] if frame.counts else []
                    if frame.areas:
                        scores.areas[f"{video}/{row.expression_id}/{t}"] = frame.areas
        for number, (row, track) in enumerate(zip(rows, tracks, strict=True)):
            summary = _row_of(row, [of_frame[number] for of_frame in masks.frames.values()], track)
            if masks.scores_zero:
                summary = replace(summary, j=0.0, f=0.0, j_and_f=0.0, t_iou=0.0, v_iou=0.0)
            scores.rows.append(replace(_with_outcome(summary, track), **vars(masks.cost)))
        if masks.labels:
            scores.objects = self._score_labels(rows[0], masks.labels, masks.most_labels, pngs)
        return Part(scores, pngs)

    def _score_labels(
        self, row: Any, maps: dict[int, dict[int, Rle]], most: int, pngs: dict[str, bytes]
    ) -> list[JF]:
        """Score DAVIS's label maps of a row's set; add them to `pngs` if masks are wanted."""
        store, video = self.setup.store, row.video
        first = store.benchmark_annotation(video, min(maps))
        davis = UnsupervisedVideo(most, [name for name, mask in first.items() if mask.any()])

        def work(t: int) -> tuple[bytes | None, tuple[np.ndarray, int]]:
            truth = store.benchmark_annotation(video, t)
            labels = np.zeros(truth.size, np.uint8)
            for label, code in maps[t].items():
                labels[decode(code)] = label
            png = label_png(labels) if self.setup.params.write_masks else None
            truths = np.stack([*map(truth.mask, davis.instances)])
            return png, davis.measure(labels, truths, truth.void())

        for t, (png, measured) in zip(maps, mapped(work, maps, _threads()), strict=True):
            if png:
                pngs[MaskNames(store.index).label_map(row.expression_set, video, t)] = png
            davis.add(*measured)
        return davis.scores()

    def _score_frame(self, row: Any, t: int, found: FrameMask, truth: _Annotation) -> _Frame:
        index = self.setup.store.videos[row.video]
        annotated, unions = index["annotated"], index.get("unions", {})
        predicted, true, void = decode(found.mask), truth.mask(row.instance), truth.void
        scored = predicted & ~void
        pair = outlined(scored), truth.outline(row.instance)
        where = f"video {row.video}, expression {row.expression_id}, frame {t}"
        frame = _Frame(
            ShownMask(t, found.mask, {}),
            outlined_j_and_f(*pair),
            is_visible=bool(true.any()),
            is_predicted=bool(predicted.any()),
            is_gap=found.is_gap,
            metrics=measure_mask(predicted, true, void, where),
        )
        if t == annotated[len(annotated) // 2]:
            frame.middle = replace(frame.shown, streams=self.setup.named_streams(found.streams))
        if self.explains and found.outlines is not None:
            frame.first_iou, frame.best_iou = outline_ious(found, true, void)
        if row.text in self.plurals and found.objects is not None:
            meant = unions.get(row.instance, [row.instance])
            frame.counts = count_objects(found.objects, truth.stored, meant)
        if self.own_data and frame.is_visible:
            frame.areas = outlined_areas(*pair)
            frame.is_right = is_right_object(encode_mask(scored), truth.stored.codes, row.instance)
        if self.own_data and self.setup.params.trivial:
            chosen = trivial_objects(truth.areas, unions)
            frame.trivial = {name: truth.compare(x, row.instance) for name, x in chosen.items()}
        return frame


def _threads() -> int:
    """Count the threads that score frames. A user's metrics need not bear any, and so get one."""
    processes = int(os.environ.get("LOCAL_WORLD_SIZE", "1"))
    return 1 if MASK_METRICS else worker_count(min(THREADS, core_count() // processes))


def _row_of(row: Any, found: list[FrameMask], frames: list[_Frame]) -> ExpressionRow:
    """Sum up an expression, given all its masks and the scores of its annotated frames."""
    means = mean_scores(one.jf for one in frames) if frames else {}
    confidences = [one.score for one in found if one.score is not None]
    either = sum(one.is_visible or one.is_predicted for one in frames)
    both = [one.jf[0] for one in frames if one.is_visible and one.is_predicted]
    ious = [one.jf[0] for one in frames if one.areas]
    choices = [one.is_right for one in frames if one.is_right is not None]
    blank = [not one.is_predicted for one in frames if one.is_visible and not one.is_gap]
    blank = blank if frames else [not area(one.mask) for one in found]
    return ExpressionRow(
        row.video,
        row.expression_set,
        row.expression_id,
        row.instance,
        None,
        len(frames),
        row.text,
        row.short_text,
        float(np.mean(confidences)) if confidences else None,
        j=means.get("j"),
        f=means.get("f"),
        j_and_f=means.get("j_and_f"),
        split=row.split,
        right_object=fmean(choices) if choices else None,
        visible_frames=len(ious) or None,
        visible_iou=fmean(ious) if ious else None,
        missing_masks=sum(one.is_gap for one in found) or None,
        refused=next((one.refusal for one in found if one.refusal), None),
        found=any(one.is_predicted for one in frames),
        empty=(sum(blank), len(blank)),
        t_iou=len(both) / either if either else 1.0,
        v_iou=sum(both) / either if either else 1.0,
        metrics=mean_metrics([one.metrics for one in frames]),
        shown=next((one.middle for one in frames if one.middle), None),
        first=frames[0].shown if frames else None,
        worst=min(frames, key=lambda one: one.jf).shown if frames else None,
        over_time=[(one.shown.frame, one.jf[0], one.is_visible) for one in frames],
        trivial={
            name: {
                "scores": mean_scores(one.trivial[name][0] for one in frames),
                "areas": [one.trivial[name][1] for one in frames if one.is_visible],
            }
            for name in (frames[0].trivial if frames else ())
        },
    )


def _with_outcome(row: ExpressionRow, frames: list[_Frame]) -> ExpressionRow:
    """Add what became of the sentence, if its model has candidates."""
    if not (bests := [one.best_iou for one in frames if one.best_iou is not None]):
        return row
    starts = [(one.first_iou, one.shown) for one in frames if one.first_iou is not None]
    first_iou, start = starts[-1] if starts else (0.0, row.worst)
    kind = outcome(row.quality, first_iou, max(bests))
    shown = row.worst if kind in ("good", "lost") else start
    return replace(row, kind=kind, first_iou=first_iou, best_iou=max(bests), of_outcome=shown)
