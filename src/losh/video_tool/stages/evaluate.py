"""Stage evaluate for the tool's models."""

from losh.core.runtime.machine import pick_device
from losh.evaluate.evaluation import score_model
from losh.evaluate.request import Request, Scored
from losh.evaluate.setup import Result, Setup


def score_chooser(data: Setup, request: Request) -> Scored:
    """Score a chooser: on pictures by the boxes that it picks among cached detections."""
    if data.protocol != "refcoco":
        return score_model(data, request)
    from losh.video_tool.evaluate.boxes import evaluate_boxes  # imports the detectors

    if not data.processes.is_main:  # one process needs only seconds
        return data, Result()
    if data.params.write_masks:
        print(f"note: this model is scored on {data.name} by boxes, so no masks are written")
    rule, device = data.params.rule, data.processes.device or pick_device()
    return data, evaluate_boxes(request.job.model.path, data.name, data.root, rule, device)


def score_own_clips(data: Setup, request: Request) -> Scored:
    """Score a model of `train.fallback` and, if asked, the untrained model alone."""
    from losh.video_tool.evaluate.subjects import score_with_fallback  # imports the chooser

    return score_with_fallback(data, request)
