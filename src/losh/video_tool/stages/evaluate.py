"""Stage evaluate for the tool's models."""

from dataclasses import replace
from pathlib import Path

import torch

from losh.core.runtime.files import resolve_in_repo
from losh.evaluate.evaluation import score_model
from losh.evaluate.request import Request, Scored
from losh.evaluate.setup import DatasetSetup, Result
from losh.inference.options import Options
from losh.inference.segmenter import Segmenter
from losh.networks.losh.header import config_of, zero_shot_name
from losh.video_tool.segmenters import load_head, refined
from losh.video_tool.zero_shot.find import Searches, stored_candidates


def load_stored(path: Path, device: torch.device, options: Options) -> Segmenter:
    """Choose among a dataset's candidates: those of the stage find_candidates, or else new ones."""
    assert options.stored is not None
    if (stored := stored_candidates(options.stored, options.candidates)) is None:
        model = zero_shot_name(config_of(path)) or str(path)
        stored = Searches(model, options.zero_shot(), options.scratch).tracker(options.candidates)
    if options.chooser:
        chooser = load_head(resolve_in_repo(Path(options.chooser)), device, options)
        stored = replace(stored, chooser=chooser.tracker)
    return refined(Segmenter(stored), device, options)


def score_chooser(data: DatasetSetup, request: Request) -> Scored:
    """Score a chooser: on pictures by the boxes that it picks among cached detections."""
    if data.protocol != "refcoco":
        return score_model(data, request)
    from losh.video_tool.evaluate.boxes import evaluate_boxes  # imports the detectors

    if not data.processes.is_main:  # one process needs only seconds
        return data, Result()
    if data.params.write_masks:
        print(f"note: this model is scored on {data.name} by boxes, so no masks are written")
    rule, device = data.params.rule, data.processes.device
    return data, evaluate_boxes(request.model, data.name, data.root, rule, device)


def score_own_clips(data: DatasetSetup, request: Request) -> Scored:
    """Score a model of `train.fallback` and, if asked, the untrained model alone."""
    from losh.video_tool.evaluate.subjects import score_with_fallback  # imports the chooser

    return score_with_fallback(data, request)
