"""Build a training's network, samples and criterion from the parameters.

The stage `train` and the public interface, `losh.api`, both use these.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from typing import Any

from losh.core.media.resizing import InputSize
from losh.core.params import Params, TrainParams
from losh.data.clips.augmentation import AugmentedClips
from losh.data.clips.pairs import PairedClips
from losh.data.clips.samples import Sample, without_copies
from losh.networks.losh.checkpoint import build_model
from losh.networks.losh.header import FINE_TUNED, SHORT_TEXT_MODE
from losh.networks.losh.losh import LoSh
from losh.train.frozen_layers import freeze_loaded_stages, frozen_warnings
from losh.train.inputs import load_train_samples, load_validation, without_held_out
from losh.train.own_base import require_levels, require_separate_encoders
from losh.train.short_texts import with_filter
from losh.train.start_weights import load_start, start_file


@dataclass(frozen=True)
class TrainingSamples:
    """The samples of `train.datasets`."""

    every: list[Sample]
    """Of the split train, before any is held out."""
    trained: list[Sample]
    held_out: list[Sample]
    """For validation."""
    left_out: Counter
    """A reason -> the expressions that give no sample for it."""


def read_samples(params: Params, root: Path) -> TrainingSamples:
    """Read the samples in the folder data/, and hold some videos out."""
    names, is_dense = params.train.datasets, params.pipeline.is_dense
    every, left_out = load_train_samples(names, root, dense=is_dense)
    held_out = [without_copies(s) for s in load_validation(params, every, root)]
    drawn = every
    if params.train.augmentation.clips != "windows" and not is_dense:
        drawn, left_out = load_train_samples(names, root, sparse=True)
    trained = without_held_out(drawn, {(s.dataset, s.video) for s in held_out})
    if params.train.losses.ambiguous_short == "skip":
        trained = with_filter(trained, root)
    return TrainingSamples(every, trained, held_out, left_out)


def input_size(params: TrainParams) -> InputSize:
    """Return the size to which frames are resized."""
    return InputSize(params.short_side, params.long_side, params.resize_filter)


def clips_maker(params: TrainParams) -> Callable[..., AugmentedClips]:
    """Return what makes the dataset that loads and augments the clips."""
    kind = PairedClips if params.augmentation.pairs.probability else AugmentedClips
    return partial(kind, ambiguous_short=params.losses.ambiguous_short)


def initial_network(params: Params, keeps_fitting: bool = False) -> tuple[LoSh, list[str]]:
    """Return the network before its first step, and notes on the pretrained weights that it got."""
    network = build_model(params.model, params.pipeline)
    return network, prepare_network(network, params, keeps_fitting)


def prepare_network(network: LoSh, params: Params, keeps_fitting: bool = False) -> list[str]:
    """Do `load_start`, and freeze what does not train; return the notes and warnings."""
    notes, fresh = load_start(network, params, keeps_fitting)
    if params.model.has_own_base:
        require_levels(network, params)
        require_separate_encoders(network)
    if params.train.checkpoint_blocks:
        network.checkpoint_blocks()
    notes += freeze_loaded_stages(network, params, fresh)
    network.text_encoder.frozen = params.train.text_encoder_learning_rate == 0
    return notes + frozen_warnings(network, params, fresh)


def is_early(note: str) -> bool:
    """Whether a user may have to act on a note of `prepare_network`, so that `check` prints it."""
    return not note.startswith(("train: starts from", "train: from ", "train: newly"))


def model_config(params: Params, window: int) -> dict[str, Any]:
    """Return what a model file says of its network and of its input, which has `window` frames."""
    return {
        "model": params.model.model_dump(),
        "pipeline": params.pipeline.model_dump(),
        "window": window,
        "datasets": {name: params.datasets[name].kind for name in params.train.datasets},
        SHORT_TEXT_MODE: params.short_text.mode,
        **asdict(input_size(params.train)),
        **({FINE_TUNED: True} if start_file(params) else {}),
    }
