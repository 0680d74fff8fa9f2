"""Whole-video protocols: J and F of each expression, and what each benchmark adds to them.

Refer-YouTube-VOS and MeViS take a submission, Refer-DAVIS17 compares label maps, and for a user's
own videos the IoUs of all frames are computed too.
"""

from __future__ import annotations

import zipfile
from collections.abc import Generator, Iterable
from contextlib import closing
from dataclasses import dataclass, field, replace
from pathlib import Path
from statistics import fmean
from typing import TYPE_CHECKING, Any

import cv2
import numpy as np
import pandas as pd

from losh.core.media.decoding import NOTHING
from losh.core.media.stores import FrameStore
from losh.core.media.videos import StoredVideo
from losh.core.runtime.files import add_to_zip, atomic_write
from losh.core.runtime.progress import Progress
from losh.errors import UserError
from losh.evaluate.davis import JF, UnsupervisedVideo, j_and_f, label_map, mean_scores
from losh.evaluate.instances import InstanceCounts
from losh.evaluate.oracles import OUTCOMES
from losh.evaluate.setup import (
    EvaluationSetup,
    ExpressionRow,
    Result,
    ShownMask,
    encode,
)
from losh.masking.inference.interface import TrackedObject
from losh.masking.inference.overlap import Overlap
from losh.networks.losh.structures import size_of

if TYPE_CHECKING:
    from losh.evaluate.outcomes import FirstOutlines


@dataclass(frozen=True)
class Submission:
    """The zip that a benchmark's server takes: `<folder><video>/<expression>/<frame>.png`."""

    archive: zipfile.ZipFile
    folder: str
    """Above the videos, with its slash; empty where they lie at the top level."""

    def add(self, video: str, expression: str, frame: str, mask: np.ndarray) -> None:
        """Add the mask (bool `[H, W]`) of one frame as 8-bit grey PNG of 0 and 255."""
        # Run lengths suit masks: smaller than level 6's, and faster. Both are given, lest another
        # OpenCV's defaults change the bytes.
        options = [cv2.IMWRITE_PNG_COMPRESSION, 1, cv2.IMWRITE_PNG_STRATEGY]
        options.append(cv2.IMWRITE_PNG_STRATEGY_RLE)
        data = cv2.imencode(".png", mask.astype(np.uint8) * 255, options)[1].tobytes()
        add_to_zip(self.archive, f"{self.folder}{video}/{expression}/{frame}.png", data)


IN_TIME = ("t_iou", "v_iou")
"""Scores of when an object is found (Long-RVOS)."""
SERVERS = {"youtube_vos": ("Annotations/", None), "mevis": ("", "valid")}
"""Protocol -> the submission's folder, and the one split that its server scores (None: all)."""


def evaluate_youtube_vos(setup: EvaluationSetup, expressions: pd.DataFrame) -> Result:
    """Write the submission zip, and score locally every expression whose masks are public.

    No zip is written where nothing is for the server (MeViS without the split valid).
    """
    processes, (folder, split) = setup.processes, SERVERS[setup.protocol]
    parts = [setup.out / f"part{rank}.zip" for rank in range(processes.world)]
    with atomic_write(parts[processes.rank]) as part, zipfile.ZipFile(part, "w") as archive:
        submitted = expressions["split"].isin([split] if split else expressions["split"])
        scorer = VideoScorer(setup, Submission(archive, folder))
        result = scorer.score(expressions.assign(submitted=submitted))
    processes.wait()
    scored = [row for row in result.rows if row.j is not None]
    if processes.is_main:
        if submitted.any():
            merge_submissions(parts, setup.out / "submission.zip")
        for path in parts:
            path.unlink()
        if len(scored) < len(result.rows):
            print(
                f"{len(scored)} of {len(result.rows)} expressions have public masks and are scored "
                f"here; the submission holds {f'those of {split}' if split else 'all of them'}"
            )
    by_split = {
        split: _metrics([row for row in scored if row.split == split])
        for split in sorted({row.split for row in scored})
    }
    result.metrics = by_split if len(by_split) > 1 else next(iter(by_split.values()), {})
    return result


def _metrics(rows: list[ExpressionRow]) -> dict[str, float]:
    scores = mean_scores(jf for _, jf in _scores(rows)) | presence_accuracy(rows)
    return scores | {name: fmean(getattr(row, name) for row in rows) for name in IN_TIME}


def presence_accuracy(rows: list[ExpressionRow]) -> dict[str, float]:
    """Return the accuracy of "is there an object", if only some sentences have one.

    `n_acc` is of sentences without objects, `t_acc` of the others (MeViS, release of 2025).
    """
    present, absent = (
        [row.found for row in rows if (row.instance == NOTHING) == nothing]
        for nothing in (False, True)
    )
    if not (present and absent):
        return {}
    return {"n_acc": 1 - sum(absent) / len(absent), "t_acc": sum(present) / len(present)}


def merge_submissions(parts: Iterable[Path], path: Path) -> None:
    """Join the submissions of all processes into one, ordered by name, one entry at a time."""
    archives = [zipfile.ZipFile(part) for part in parts]
    names = {name: archive for archive in archives for name in archive.namelist()}
    with atomic_write(path) as whole, zipfile.ZipFile(whole, "w") as target:
        for name in sorted(names):
            add_to_zip(target, name, names[name].read(name))
    for archive in archives:
        archive.close()


def evaluate_davis(setup: EvaluationSetup, expressions: pd.DataFrame) -> Result:
    """Score the expression sets: two annotators x (first frame, full video).

    `davis_unsupervised` is as papers print it: the mean over the objects of all videos under the
    best assignment. `per_expression` scores each expression against its own object. Both have each
    set's `j`, `f`, `j_and_f`, and under `mean` their mean over the sets (the published number is
    `davis_unsupervised.mean.j_and_f`). `per_sentence` is the plain mean over the expressions of all
    sets, and apart over those of videos with one and with several objects.
    """
    objects: list[tuple[str, JF]] = []
    result = VideoScorer(setup, objects=objects, explains=True).score(expressions)
    objects = [one for part in setup.processes.gather(objects) for one in part]
    if objects:
        plain = _scores(result.rows)
        result.metrics = {
            "davis_unsupervised": scores_by_set(objects),
            "per_expression": scores_by_set(plain),
            "per_sentence": _counted(result.rows)
            | {
                "one_object": _counted([row for row in result.rows if row.objects == 1]),
                "several_objects": _counted([row for row in result.rows if row.objects != 1]),
            },
        } | _by_kind(result.rows)
    return result


def _counted(rows: list[ExpressionRow]) -> dict[str, Any]:
    """Return the number of scored rows, and their mean scores if there are any."""
    scores = [jf for _, jf in _scores(rows)]
    return {"samples": len(scores)} | (mean_scores(scores) if scores else {})


def _by_kind(rows: list[ExpressionRow]) -> dict[str, Any]:
    """Return the section `kinds`, if the rows have outcomes."""
    kinds = {kind: _counted([row for row in rows if row.kind == kind]) for kind in OUTCOMES}
    return {"kinds": kinds} if any(row.kind for row in rows) else {}


def evaluate_own_videos(setup: EvaluationSetup, expressions: pd.DataFrame) -> Result:
    """Score a user's own videos in the frames that have masks.

    J and F are means over expressions; the IoUs and precisions of A2D-Sentences are over all
    frames that show the object, of the same masks. Sentences that mean several objects are also
    scored object by object, if the model keeps them apart.
    """
    overlap, pooled = Overlap(), Overlap()
    instances = InstanceCounts.for_plurals(setup.store, expressions)
    scorer = VideoScorer(setup, overlap=overlap, explains=True, instances=instances)
    result = scorer.score(expressions)
    for part in setup.processes.gather(overlap):
        pooled.merge(part)
    if scored := _scores(result.rows):
        result.metrics = mean_scores(jf for _, jf in scored) | _by_kind(result.rows)
    if pooled.areas:
        result.metrics |= pooled.scores()
    result.metrics |= InstanceCounts.scores(setup.processes.gather(instances))
    return result


def _scores(rows: list[ExpressionRow]) -> list[tuple[str, JF]]:
    """Return J and F of every row that has them, with its expression set."""
    return [(r.expression_set, (r.j, r.f)) for r in rows if r.j is not None and r.f is not None]


def scores_by_set(scores: list[tuple[str, JF]]) -> dict[str, dict[str, float]]:
    """Return the mean scores of each expression set, and under `mean` their mean over the sets."""
    names = sorted({name for name, _ in scores})
    by_set = {
        name: mean_scores(jf for set_name, jf in scores if set_name == name) for name in names
    }
    return by_set | {"mean": pd.DataFrame(by_set).mean(axis=1).to_dict()}


class _Annotation:
    """The stored masks of an annotated frame."""

    def __init__(self, store: FrameStore, video: str, t: int) -> None:
        self.stored = store.annotation(video, t)
        self.mask, self.void = self.stored.mask, self.stored.void()


@dataclass
class _Track:
    """An expression and its scores in the frames so far."""

    row: Any
    """Of the table of expressions."""
    scores: list[float] = field(default_factory=list)
    """The model's, of every frame."""
    jfs: list[JF] = field(default_factory=list)
    """Of the annotated frames."""
    moments: list[tuple[bool, bool]] = field(default_factory=list)
    """Of these: (the object is visible, a mask is predicted)."""
    shown: ShownMask | None = None
    outlines: FirstOutlines | None = None
    first: ShownMask | None = None
    worst: ShownMask | None = None
    """With `outlines`: the masks where the track starts, and where J&F is lowest."""


@dataclass
class VideoScorer:
    """Scores expressions over whole videos by J and F, and collects what else is set."""

    setup: EvaluationSetup
    submission: Submission | None = None
    """Gets the masks of every frame for the expressions that are `submitted`."""
    overlap: Overlap | None = None
    """Gets each frame that shows the object."""
    objects: list[tuple[str, JF]] | None = None
    """Gets the scores of DAVIS's objects, each with its expression set."""
    explains: bool = False
    """Whether rows get their video's number of objects and, from stored candidates, their kind."""
    instances: InstanceCounts | None = None
    """Gets each annotated frame."""

    def score(self, expressions: pd.DataFrame) -> Result:
        """Score videos, shared out over the processes; without metrics yet.

        A video whose stored frames or masks cannot be read is an error. With on_error `skip` each
        of its expressions is counted in `skipped`, and neither scored nor submitted.
        """
        store, processes, result = self.setup.store, self.setup.processes, Result()
        skips = self.setup.params.on_error == "skip"
        groups = list(expressions.groupby(["expression_set", "video"]))
        mine = groups[processes.rank :: processes.world]
        objects = expressions.groupby("video")["instance"].nunique() if self.explains else {}
        title, hidden = f"evaluate {store.index['name']}", not processes.is_main
        for (_, video), table in Progress(mine, desc=title, unit="video", disable=hidden):
            rows = list(table.itertuples())
            try:
                if skips:  # find damage before anything of the video is scored
                    for t in store.videos[video]["annotated"]:
                        store.annotation(video, t)
                scored = self._score_video(video, rows)
                result.rows += [replace(row, objects=objects.get(video)) for row in scored]
            except UserError as error:
                if not skips:
                    raise
                result.skipped += [
                    f"{video}, expression {row.expression_set} {row.expression_id}: {error}"
                    for row in rows
                ]
        return Result.joined(processes.gather(result))

    def _score_video(self, video: str, rows: list[Any]) -> list[ExpressionRow]:
        """Score the expressions of one set on a video; the masks of a frame are read once."""
        store, tracks = self.setup.store, [_Track(row) for row in rows]
        annotated, davis = store.videos[video]["annotated"], None
        if self.objects is not None:
            first = store.masks(video, annotated[0])
            davis = UnsupervisedVideo(len(rows), [name for name, m in first.items() if m.any()])
        stored = StoredVideo(store, video)
        with closing(self._start(stored, tracks)) as tracked:
            for t, (_, found) in zip(stored.indices, tracked, strict=False):
                truth = _Annotation(store, video, t) if t in annotated else None
                for track, tracked_object in zip(tracks, found, strict=True):
                    self._score_frame(video, t, track, tracked_object, truth)
                if davis is not None and truth is not None:
                    size = truth.void.shape
                    pairs = sorted(zip(rows, found, strict=True), key=lambda p: int(p[0].instance))
                    labels = label_map(
                        np.stack([tracked_object.probability(size) for _, tracked_object in pairs])
                    )
                    truths = np.stack([truth.mask(name) for name in davis.instances])
                    davis.add(labels, truths, truth.void)
        if self.objects is not None and davis is not None:
            self.objects += [(rows[0].expression_set, jf) for jf in davis.scores()]
        return [_row_of(video, track) for track in tracks]

    def _start(self, video: StoredVideo, tracks: list[_Track]) -> Generator:
        """Start the tracker; one of stored candidates also tells the tracks what it chose among."""
        tracker: Any = self.setup.tracker
        sentences = [(track.row.text, track.row.short_text) for track in tracks]
        if not (self.explains and hasattr(tracker, "choices")):
            return tracker.start(video, sentences)
        from losh.evaluate.outcomes import FirstOutlines  # imports the candidates

        choices = tracker.choices(video, sentences)
        for track, choice in zip(tracks, choices, strict=True):
            track.outlines = FirstOutlines(choice)
        return tracker.replay(video, choices)

    def _score_frame(
        self, video: str, t: int, track: _Track, found: TrackedObject, truth: _Annotation | None
    ) -> None:
        row, index = track.row, self.setup.store.videos[video]
        track.scores.append(found.score)
        submission = self.submission if self.submission and row.submitted else None
        if truth is not None and row.instance:
            true, void, annotated = truth.mask(row.instance), truth.void, index["annotated"]
            predicted = found.mask(size_of(void.shape))
            track.jfs.append(j_and_f(predicted, true, void))
            track.moments.append((bool(true.any()), bool(predicted.any())))
            if self.instances is not None:
                members = index.get("unions", {}).get(row.instance, [row.instance])
                self.instances.add(row.text, found, truth.stored, members)
            if self.overlap is not None and true.any():
                name = f"{video}/{row.expression_id}/{t}"
                self.overlap.add(name, predicted & ~void, true & ~void)
            if t == annotated[len(annotated) // 2]:
                streams = self.setup.encoded_streams(found.stream_masks(size_of(void.shape)))
                track.shown = ShownMask(t, encode(predicted[None])[0], streams)
            if track.outlines is not None:
                track.outlines.add(t, true, void)
                if t == track.outlines.start:
                    track.first = ShownMask(t, encode(predicted[None])[0], {})
                if min(track.jfs, key=sum) is track.jfs[-1]:
                    track.worst = ShownMask(t, encode(predicted[None])[0], {})
        elif submission is not None:
            predicted = found.mask((index["height"], index["width"]))
        if submission is not None:
            names = index["frame_names"]
            name = names[t] if names else f"{t:05d}"
            submission.add(video, row.expression_id, name, predicted)


def _row_of(video: str, track: _Track) -> ExpressionRow:
    row, means = track.row, mean_scores(track.jfs) if track.jfs else {}
    either, overlaps = sum(map(any, track.moments)), zip(track.jfs, track.moments, strict=True)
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
        float(np.mean(track.scores)),
        j=means.get("j"),
        f=means.get("f"),
        j_and_f=means.get("j_and_f"),
        kind=kind,
        split=row.split,
        first_iou=outlines.first_iou if outlines else None,
        best_iou=outlines.best_iou if outlines else None,
        found=any(seen for _, seen in track.moments),
        t_iou=sum(map(all, track.moments)) / either if either else 1.0,
        v_iou=sum(j for (j, _), pair in overlaps if all(pair)) / either if either else 1.0,
        shown=track.shown,
        telling=track.worst if kind in ("good", "lost") else track.first or track.worst,
    )
