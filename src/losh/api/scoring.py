"""A network's final masks and scores from memory, by the code of the stage evaluate."""

import random
import tempfile
from collections.abc import Iterable, Iterator, Sized
from contextlib import contextmanager
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any, cast

import numpy as np
import torch
from torch import nn
from torch.utils.data import Dataset

from losh.api.items import Item, checked, with_short_texts
from losh.api.networks import config_of_network, unwrapped
from losh.api.prepared import TrainingClips
from losh.core.media.masks import areas_of
from losh.core.media.overlap import a2d_scores
from losh.core.media.stores import FrameStore
from losh.core.params import Params
from losh.core.runtime.distributed import Processes
from losh.data.clips.dataset import LoadedClip
from losh.data.clips.samples import read_expressions
from losh.errors import UserError
from losh.evaluate.evaluation import predict_dataset
from losh.evaluate.metric_names import require_free_names
from losh.evaluate.protocols import protocol_of
from losh.evaluate.request import Request
from losh.evaluate.setup import Setup
from losh.inference.factory import network_segmenter
from losh.inference.finished_parts import FinishedParts
from losh.inference.job import Job
from losh.inference.network import NetworkSegmenter
from losh.inference.options import Options
from losh.inference.predictor import Predictor
from losh.inference.uncached_size import UncachedSize
from losh.networks.found_file import ModelFile
from losh.train.clip_training import validate


def predict_masks(params: Params, network: nn.Module, clip: LoadedClip) -> np.ndarray:
    """Return the final masks of a clip's sentences, by the section `evaluate`.

    The network's mode and the random state stay as they were.

    Returns:
        bool [E, K, H, W], at the size of the original frames or of their annotation.

    Raises:
        UserError: the clip is augmented, or is no item of `ClipMaker` or `TrainingClips`.
    """
    with _evaluating(params, network) as segmenter:
        return _masks(segmenter.predictor, _scorable(clip))


def score(
    params: Params, network: nn.Module, clips: Dataset | Iterable[LoadedClip]
) -> dict[str, Any]:
    """Score a network in this process alone. Its mode and the random state stay as they were.

    Returns:
        For `TrainingClips` of the split test, the stage evaluate's scores by the dataset's
        protocol. Otherwise `mean_iou`, `overall_iou` and `precision_at_50` to `precision_at_90`,
        over each sentence's annotated frames that show its object.

    Raises:
        UserError: as `predict_masks`, or there is no true mask.
    """
    # The stages' own code reads data/, and so would go past a subclass that changes the items.
    is_stored = getattr(type(clips), "__getitem__", None) is TrainingClips.__getitem__
    stored = clips if is_stored and isinstance(clips, TrainingClips) else None
    if stored is not None and stored.split == "test":
        return _score_dataset(params, network, stored.root, stored.names[0])
    with _evaluating(params, network) as segmenter:
        predictor = segmenter.predictor
        if stored is not None and stored.split == "validation":
            alone = Processes(0, 1, predictor.texts.device)
            return validate(predictor, stored.samples, stored.root, alone)
        return _score_items(predictor, clips)


def _score_items(predictor: Predictor, clips: Any) -> dict[str, float]:
    if not isinstance(clips, Iterable | Sized):
        what = f"the clips to score are a single {type(clips).__name__}"
        raise UserError(what, "Give a list of clips, such as [clip], or a Dataset")
    items = (
        clips if isinstance(clips, Iterable) else (cast(Any, clips)[i] for i in range(len(clips)))
    )
    areas = []
    for item in map(_scorable, items):
        if item.truths is None:
            raise UserError("a clip to score has no masks", "Give them to the ClipMaker")
        shown = item.truths.any((2, 3))
        areas += [*map(areas_of, _masks(predictor, item)[shown], item.truths[shown], strict=True)]
    if not areas:
        raise UserError("there is nothing to score", "Give clips whose masks show an object")
    return a2d_scores(areas)


def _score_dataset(params: Params, network: nn.Module, root: Path, name: str) -> dict[str, Any]:
    store = FrameStore(root / "frames" / name)
    protocol = protocol_of(store.index)
    require_free_names()
    table = read_expressions(root / "short_text" / f"{name}.csv")
    # A user's loop logs each score as a number, and the baselines of a folder are a section.
    trivial = params.evaluate.trivial and not protocol.own_data
    quiet = params.evaluate.model_copy(
        update={"pictures": 0, "write_masks": False, "trivial": trivial}
    )
    rules = {"protocol": store.index["protocol"], "own_text": protocol.own_data}
    rules["features"] = root / "features" / name if params.caches_frames else None
    with _evaluating(params, network, **rules) as model, tempfile.TemporaryDirectory() as out:
        alone = Processes(0, 1, model.predictor.texts.device)
        data = Setup(store, root, quiet, alone, Path(out))
        job = Job(ModelFile(Path(), model.config, ""), quiet, store, root, load=lambda: model)
        masks = predict_dataset(data, Request(job), protocol, table, FinishedParts(Path(out)))
        result = protocol.score_dataset(replace(data, masks=masks), table, name)
    scored = sum(row.overlap is not None for row in result.rows)
    return result.metrics | {"samples": scored, "skipped": len(result.skipped)}


def _scorable(clip: LoadedClip) -> Item:
    item = checked(clip)
    if not isinstance(item, Item) or item.size is None:
        raise UserError(
            "this clip is augmented, so its masks do not fit the original frames",
            'Make it with split="validation" or split="test"',
        )
    return item


def _masks(predictor: Predictor, item: Item) -> np.ndarray:
    assert item.size is not None
    clip = with_short_texts(item) if predictor.model.reads_short(predictor.rule) else item
    batch, predictions = predictor.predict(predictor.padded([clip]), best_only=True)
    sizes, frames = batch.sizes(clip, item.size), range(item.masks.shape[1])
    return np.array(
        [[predictor.masks(one, k, sizes, item.protocol)[0] for k in frames] for one in predictions]
    )


@contextmanager
def _evaluating(params: Params, network: nn.Module, **rules: Any) -> Iterator[NetworkSegmenter]:
    """Yield the network as the stage evaluate runs it; then restore modes and generators."""
    if params.evaluate.refine:
        raise UserError("evaluate.refine needs the stage evaluate", "Set it to null")
    network = unwrapped(network)
    device, options = next(network.parameters()).device, Options.of(params.evaluate, **rules)
    segmenter = network_segmenter(network, config_of_network(network), device, options)
    if not params.caches_frames:
        size = UncachedSize(**asdict(segmenter.predictor.input_size))
        segmenter.predictor = replace(segmenter.predictor, input_size=size)
    modes = {module: module.training for module in network.modules()}
    states = random.getstate(), np.random.get_state()  # a user's Dataset may draw from these
    try:
        with (
            torch.random.fork_rng(devices=[device] if device.type == "cuda" else []),
            torch.autocast(device.type, enabled=False),
            torch.no_grad(),
        ):
            network.eval()
            yield segmenter
    finally:
        for module, mode in modes.items():
            module.training = mode
        random.setstate(states[0])
        np.random.set_state(states[1])
