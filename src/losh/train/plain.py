"""The pieces of a training for a loop of your own, which `import losh` offers.

docs/reference/python.md is their reference. The stage `train` is made of the same pieces.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import torch
from torch.utils.data import Dataset

from losh.core.configuration import check_params, read_yaml
from losh.core.dotted import with_values
from losh.core.params import Params
from losh.core.recipes import RECIPES, recipe_values
from losh.core.runtime.layout import PARAMS, ROOT
from losh.data.clips.batches import make_batch
from losh.data.clips.dataset import ClipRequest, LoadedClip, readable
from losh.data.clips.samples import group_samples
from losh.errors import UserError
from losh.inference.cached import open_features
from losh.inference.text_cache import TextCache
from losh.networks.losh.checkpoint import load_model, save_model
from losh.networks.losh.frozen_text import FrozenText
from losh.networks.losh.losh import LoSh
from losh.train.building import clips_class, initial_network, input_size, model_config, read_samples
from losh.train.criterion import Criterion
from losh.train.inputs import folds_text
from losh.train.step import TrainingBatch

_CPU = torch.device("cpu")


def load_params(
    path: str | Path = PARAMS,
    *,
    recipe: str | None = None,
    overrides: Mapping[str, Any] | None = None,
) -> Params:
    """Read and check params.yaml, or a recipe; write nothing.

    Args:
        recipe: its name, as for `losh recipe`. `path` is then not read.
        overrides: values by their dotted keys, as for `dvc exp run -S`.

    Raises:
        UserError: names the wrong file, key or value.
    """
    if recipe is None:
        values, where = read_yaml(Path(path)), str(path)
    else:
        folder = RECIPES if RECIPES.is_dir() else ROOT / RECIPES
        values, where = recipe_values(recipe, folder), f"recipe {recipe}"
    return check_params(with_values(values, overrides) if overrides else values, where)


def build_network(params: Params) -> LoSh:
    """Build the network on the CPU, in training mode, with the weights of `train.start_from`.

    New layers are drawn from torch's global generator.

    Raises:
        UserError: the parameters name no network that reads frames, or weights that do not fit.
    """
    if not params.pipeline.reads_frames or params.zero_shot_model or params.fallback_model:
        raise UserError(
            "these parameters name a model of the video tool, which only the stages train",
            "Run `dvc repro`, or take a recipe such as moving_shapes_losh",
        )
    network, notes = initial_network(params)
    for note in notes:
        print(note)
    network.config = model_config(params, params.frames.window)
    return network.train()


def build_criterion(params: Params, network: LoSh) -> Criterion:
    """Build the matching and the losses. A base's losses have the weights of the network's."""
    return Criterion(network.base, params.train.losses, params.train.consistency)


class TrainingClips(Dataset):
    """The training clips that the data stages have prepared, without those held out for validation.

    An item is a `LoadedClip`: a window of frames with its expressions, masks and flow.

    Args:
        network: decides how clips are padded and sentences are tokenised.
        root: the folder data/.
        augment: draw `train.flip` and `train.augmentation` from torch's generator.

    Raises:
        UserError: the data are missing, or were prepared for another `frames.window`.
    """

    def __init__(
        self, params: Params, network: LoSh, root: str | Path = "data", augment: bool = True
    ) -> None:
        root, options, size = Path(root), params.train, input_size(params.train)
        trained = read_samples(params, root).trained
        if (window := len(trained[0].window)) != params.frames.window:
            raise UserError(
                f"frames.window is {params.frames.window}, but {root} has windows of {window}",
                "Write the value into params.yaml, and run `dvc repro train_data`",
            )
        groups = group_samples(trained, options.expressions_per_window)
        has_flow = options.losses.consistency > 0
        cached = open_features(network, size, root, options.datasets)
        self._clips = clips_class(options)(
            root, groups, size, options.flip, options.augmentation, has_flow, cached
        )
        self._augment, self._format = augment, network.base.input_format(training=True)
        # Tokens, so that a loader's workers never run the network. SigLIP's tower is no part of it.
        encoder, folds = network.text_encoder, folds_text(network, options.datasets, root)
        self._texts = TextCache(encoder, _CPU, isinstance(encoder, FrozenText), folds)

    def __len__(self) -> int:
        return len(self._clips)

    def __getitem__(self, index: int | ClipRequest) -> LoadedClip:
        """Load a clip; a `ClipRequest` brings the seed of its augmentation."""
        if self._augment and not isinstance(index, ClipRequest):
            index = ClipRequest(index, (int(torch.randint(2**62, ())),))
        return readable([self._clips[index]])[0]

    def collate(self, clips: list[LoadedClip]) -> TrainingBatch:
        """Pad clips to one size on the CPU: the `collate_fn` of a DataLoader.

        Raises:
            UserError: the clips have different numbers of annotated frames.
        """
        if len({clip.masks.shape[1] for clip in clips}) > 1:
            raise UserError(
                "the clips of this batch have different numbers of annotated frames",
                "Take batch_size=1, or one DataLoader for each dataset",
            )
        return TrainingBatch.of(make_batch(clips, _CPU, self._format), self._texts)


def save_network(network: LoSh, path: str | Path) -> None:
    """Write a model file, which `load_network`, `losh.load` and `train.start_from` take.

    Raises:
        ValueError: the network is not of `build_network` or `load_network`.
    """
    if network.config is None:
        raise ValueError("save_network takes a network of build_network or load_network")
    save_model(Path(path), network, network.config)


def load_network(path: str | Path) -> LoSh:
    """Load the network of a model file, on the CPU and in eval mode.

    Raises:
        UserError: the file is missing, or holds no network that reads frames.
    """
    network, config = load_model(Path(path))
    network.config = config
    return network
