"""Load the tool's models, each as a `Segmenter`. A function imports only the model that it runs."""

from dataclasses import replace
from pathlib import Path

import torch

from losh.core.params.zero_shot_models import MODELS
from losh.core.runtime.files import is_file, resolve_in_repo
from losh.errors import UserError
from losh.inference.cached_features import open_features
from losh.inference.factory import load_segmenter
from losh.inference.interface import PretrainedTracker
from losh.inference.network import NetworkSegmenter
from losh.inference.options import Options
from losh.inference.segmenter import Segmenter
from losh.networks.losh.checkpoint import read_model_file
from losh.networks.losh.header import CHOOSES_FOR, FALLBACK, config_of, zero_shot_name


def load_refined(path: Path, device: torch.device, options: Options) -> Segmenter:
    """Load a trained network, whose masks SAM 2 refines if `options` ask for it."""
    _refuse_scale(path, options)
    return refined(load_segmenter(path, device, options), device, options)


def load_zero_shot(path: Path, device: torch.device, options: Options) -> Segmenter:
    """Load a zero-shot model by its name, by a file that holds the name, or by a chooser's file."""
    from losh.video_tool.zero_shot.find import make_model

    _refuse_scale(path, options)
    config = {} if str(path) in MODELS else read_model_file(path, weights=False)[0]
    own = {"chooser": str(path.absolute())} if CHOOSES_FOR in config else {}
    name = zero_shot_name(config) or str(path)
    ready = make_model(name, options.zero_shot().model_copy(update=own), device)
    tracker: PretrainedTracker = ready  # so that mypy checks what `Segmenter` relies on
    return refined(Segmenter(tracker, ready.description, ready.reads_short), device, options)


def load_stored(path: Path, device: torch.device, options: Options) -> Segmenter:
    """Choose among a dataset's candidates: those of the stage find_candidates, or else new ones."""
    from losh.video_tool.zero_shot.find import Searches, stored_candidates

    assert options.stored is not None
    if (stored := stored_candidates(options.stored, options.candidates)) is None:
        model = zero_shot_name(config_of(path)) or str(path)
        stored = Searches(model, options.zero_shot(), options.scratch).tracker(options.candidates)
    if options.chooser:
        chooser = load_head(resolve_in_repo(Path(options.chooser)), device, options)
        stored = replace(stored, chooser=chooser.tracker)
    return refined(Segmenter(stored), device, options)


def load_own_clips(path: Path, device: torch.device, options: Options) -> Segmenter:
    """Load a head with its fallback."""
    from losh.video_tool.trained_head.model import CHUNK, HeadWithFallback
    from losh.video_tool.trained_head.subjects import UNTRAINED
    from losh.video_tool.trained_head.tiled_tracker import TiledTracker

    network = load_head(path, device, options)
    predictor, stored, features = network.predictor, options.stored, None
    if stored and is_file(stored / UNTRAINED):  # the stages have seen this dataset's videos
        root, size = stored.parents[1], predictor.input_size
        features = open_features(predictor.model, size, root, [stored.name]).get(stored.name)
    tracker = TiledTracker(predictor, options.protocol, CHUNK, features, options.scale)
    model = HeadWithFallback(
        options.zero_shot(),
        device,
        network=tracker,
        record=network.config[FALLBACK],
        stored=stored,
        scratch=options.scratch,
    )
    return refined(Segmenter(model, model.description), device, options)


def load_head(path: Path, device: torch.device, options: Options) -> NetworkSegmenter:
    """Load a trained network. One of `train.fallback` has its own scales, and no other size."""
    if FALLBACK in config_of(path):
        options = replace(options, short_side=None, long_side=None)
    return load_segmenter(path, device, options)


def refined(segmenter: Segmenter, device: torch.device, options: Options) -> Segmenter:
    """Add the refinement that `options` ask for, unless SAM 2 makes the masks already."""
    tracker = segmenter.tracker
    has_sam2 = isinstance(tracker, PretrainedTracker) and "sam2" in tracker.weights
    if options.refine is None or has_sam2:
        return segmenter
    from losh.video_tool.refined import RefinedSegmenter

    return RefinedSegmenter(segmenter, options.zero_shot(), device)


def _refuse_scale(path: Path, options: Options) -> None:
    if options.scale:
        what = f"{path} cannot read frames at a scale; only models of the recipe my_videos can"
        raise UserError(what, "Leave the scale out")
