"""Stage evaluate for the tool's models."""

from collections.abc import Generator
from dataclasses import replace
from pathlib import Path

import torch

from losh.core.media.videos import StoredVideo
from losh.core.runtime.files import resolve_in_repo
from losh.core.runtime.precision import tf32_products
from losh.evaluate.evaluation import score_network
from losh.evaluate.request import Request, Scored
from losh.evaluate.setup import DatasetSetup, Result
from losh.inference.options import Options
from losh.inference.segmenter import Segmenter
from losh.video_tool.candidates.stored import CandidateTracker
from losh.video_tool.evaluate.outcomes import FirstOutlines
from losh.video_tool.segmenters import load_head, refined
from losh.video_tool.zero_shot.find import stored_candidates


class _StoredSegmenter(Segmenter):
    tracker: CandidateTracker

    def explain(
        self, video: StoredVideo, sentences: list[tuple[str, str]]
    ) -> tuple[list[FirstOutlines], Generator]:
        choices = self.tracker.choices(video, sentences)
        return [*map(FirstOutlines, choices)], self.tracker.replay(video, choices)


def load_stored(path: Path, device: torch.device, options: Options) -> Segmenter:
    """Choose among the candidates that the stage find_candidates has stored."""
    stored = stored_candidates(options.stored, options.candidates) if options.stored else None
    assert stored is not None
    if options.chooser:
        chooser = load_head(resolve_in_repo(Path(options.chooser)), device, options)
        stored = replace(stored, chooser=chooser.tracker)
    return refined(_StoredSegmenter(stored), device, options)


def score_chooser(data: DatasetSetup, request: Request) -> Scored:
    """Score a chooser: on pictures by the boxes that it picks among cached detections."""
    if data.protocol != "refcoco":
        return score_network(data, request)
    from losh.video_tool.evaluate.boxes import evaluate_boxes  # imports the detectors

    if not data.processes.is_main:  # one process needs only seconds
        return data, Result()
    if data.params.write_masks:
        print(f"note: this model is scored on {request.name} by boxes, so no masks are written")
    rule, device = data.params.rule, data.processes.device
    return data, evaluate_boxes(request.model, request.name, data.root, rule, device)


def score_own_clips(data: DatasetSetup, request: Request) -> Scored:
    """Score a model of `train.fallback` and, if asked, the untrained model alone."""
    from losh.video_tool.evaluate.subjects import evaluate_with_fallback  # imports the chooser

    setup, expressions = data.with_model(request.segmenter(data)), request.expressions(data)
    with tf32_products(data.params.tf32):
        return setup, evaluate_with_fallback(setup, expressions, request.name, request.scratch)
