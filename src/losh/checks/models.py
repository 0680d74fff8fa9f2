"""The pretrained models that a run loads, for `check` to fetch and to write down."""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from safetensors import SafetensorError, safe_open

from losh.core.params import FlowParams, Params
from losh.core.params.flow import FLOW_CHECKPOINTS, is_checkpoint_name
from losh.core.params.zero_shot_models import MODELS
from losh.core.reuse.cache_key import StageCode
from losh.core.reuse.code import TOOL
from losh.core.reuse.dvc_files import STAGES
from losh.core.runtime.files import resolve_in_repo
from losh.core.runtime.hub import PREFIX
from losh.errors import UserError
from losh.networks.losh.header import (
    CHOOSES_FOR,
    TOKENIZER,
    config_in,
    is_zero_shot_file,
)
from losh.train.features.plan import SCENE_NETWORKS


@dataclass(frozen=True)
class NamedModel:
    """A model that a stage loads by its name: the hub's, or a folder's."""

    key: str
    """The parameter that holds the name, or that names the file that does."""
    name: str
    stage: str
    with_network: bool = True
    """False: only its tokenizer is read."""

    @property
    def is_on_hub(self) -> bool:
        """Whether the name is neither a folder nor `embedded`."""
        is_here = self.name == "embedded" or resolve_in_repo(Path(self.name)).is_dir()
        return self.name.startswith(PREFIX) or not (is_here or is_path(self.name))


def is_path(name: str) -> bool:
    """Whether a text encoder's name can only be a path: the hub's are `name` or `owner/name`."""
    return name.startswith((".", "/", "~")) or name.partition("@")[0].count("/") > 1


def zero_shot_models(params: Params) -> Iterator[NamedModel]:
    """Yield the networks of the section zero_shot that the run loads."""
    keys = {
        "find_candidates": MODELS.get(params.zero_shot_model or params.fallback_model or "", ()),
        "compute_features": SCENE_NETWORKS if params.caches_scenes else (),
        "evaluate": ("sam2",) if params.evaluate.refine else (),
    }
    has_videos = any(not one.kind.startswith("refcoco") for one in params.datasets.values())
    if params.caches_scenes and has_videos:  # there the trained chooser runs in losh_sam2
        keys["evaluate"] = MODELS["losh_sam2"]
    for stage, of_stage in keys.items():
        for key in of_stage:
            yield NamedModel(f"zero_shot.{key}", getattr(params.zero_shot, key), stage)


def loaded_models(params: Params) -> Iterator[NamedModel]:
    """Yield the models that the run loads by name, also by a name inside a model file.

    Raises:
        UserError: a chooser on the hub cannot be fetched.
    """
    yield from zero_shot_models(params)
    if params.train.epochs > 0:
        yield NamedModel("model.text_encoder", params.model.text_encoder, "train")
        if params.model.backbone.checkpoint == "timm" and (name := _timm_name(params)):
            yield NamedModel("model.backbone.name", name, "train")
    if chooser := trained_chooser(params):
        from losh.video_tool.candidates.trained import chooser_file  # imports the networks

        if chooser.startswith(PREFIX):
            yield NamedModel("zero_shot.chooser", chooser, "find_candidates")
        config = _config_of(chooser_file(chooser))
        yield from _named_in(config, "zero_shot.chooser", "find_candidates")
    for key, config in scored_files(params).items():
        yield from _named_in(config, key, "evaluate")


def trained_chooser(params: Params) -> str | None:
    """Return `zero_shot.chooser` if find_candidates runs a trained one."""
    is_run = "losh_sam2" in (params.zero_shot_model, params.fallback_model)
    is_trained = is_run and params.zero_shot.chooser != "rules"
    return params.zero_shot.chooser if is_trained else None


def scored_files(params: Params) -> dict[str, dict[str, Any]]:
    """Return the configurations of the model files that evaluate loads and no stage trains."""
    paths = {}
    if params.train.epochs == 0 and (start := params.train.start.file):
        paths["train.start_from"] = start
    if params.evaluate.chooser is not None:
        paths["evaluate.chooser"] = resolve_in_repo(Path(params.evaluate.chooser))
    return {key: config for key, path in paths.items() if "model" in (config := _config_of(path))}


def scored_bases(params: Params) -> list[str]:
    """Return the bases of `scored_files`, and `TOOL` if evaluate may meet candidates or SAM 2."""
    start = params.train.start
    proposes = start.zero_shot or (start.file and is_zero_shot_file(start.file))
    has_tool = bool(proposes or params.evaluate.refine or not params.pipeline.reads_frames)
    bases = [config["model"].get("base", "") for config in scored_files(params).values()]
    return bases + [TOOL] * has_tool


def code_of_stages(params: Params) -> dict[str, StageCode]:
    """Return the code that each stage after check runs with these parameters and model files."""
    sections, others = params.by_section(), {"evaluate": scored_bases(params)}
    return {name: StageCode(name, sections, others.get(name, ())) for name in STAGES[1:]}


def _config_of(path: Path) -> dict[str, Any]:
    """Return a model file's configuration. What is wrong with it is left for loading to say."""
    with suppress(OSError, SafetensorError, KeyError, ValueError), safe_open(path, "np") as file:
        return config_in(file)
    return {}


def _named_in(config: dict[str, Any], key: str, stage: str) -> Iterator[NamedModel]:
    frozen = {k: name for k, name in config.get("frozen_encoders", {}).items() if "@" in name}
    for inner, name in frozen.items():
        yield NamedModel(f"{key}: {inner}", name, stage)
    name = config.get("model", {}).get("text_encoder")
    if name and name not in frozen.values() and TOKENIZER not in config:
        yield NamedModel(f"{key}: model.text_encoder", name, stage, CHOOSES_FOR in config)


def _timm_name(params: Params) -> str | None:
    """Return the hub's name of a backbone of timm, which alone knows the tag that is left out."""
    name = params.model.backbone.name
    if "." in name:
        return name
    import timm  # slow to import

    config = timm.get_pretrained_cfg(name.removeprefix("timm/"))
    found = config and config.hf_hub_id
    return found if found and found.startswith("timm/") else None


def fetch_from_libraries(params: Params, must: bool = False) -> None:
    """Let torchvision, timm and ptlflow download the weights that the run takes from them.

    Their hosts may be closed to a machine that only prepares data, so a failure is a warning;
    with `must` it is a UserError.
    """
    if params.train.epochs == 0 or os.environ.get("HF_HUB_OFFLINE") == "1":
        return
    backbone, flow = params.model.backbone, params.flow
    if params.pipeline.reads_frames and backbone.checkpoint in ("torchvision", "timm"):
        from losh.networks.backbones.weights import build_backbone

        with nullcontext() if must else warned("train"):
            build_backbone(backbone)
    is_published = flow.checkpoint != "embedded" and not is_flow_file(flow.checkpoint)
    if params.flow_datasets and flow.has_weights and is_published:
        _fetch_flow(flow, must)


def _fetch_flow(flow: FlowParams, must: bool) -> None:
    from losh.data.flow.names import method_named
    from losh.data.flow.networks import PtlflowNetwork, require_names
    from losh.data.flow.raft import load_network

    if flow.model in FLOW_CHECKPOINTS:
        with nullcontext() if must else warned("compute_flow"):
            load_network(flow.model, flow.checkpoint, flow.iterations)
    elif method_named(flow.model) is PtlflowNetwork:
        require_names(flow)
        with nullcontext() if must else warned("compute_flow"):
            PtlflowNetwork(flow)


def is_flow_file(checkpoint: str) -> bool:
    """Whether `flow.checkpoint` is a path, and no bare word."""
    return not is_checkpoint_name(checkpoint)


@contextmanager
def warned(stage: str) -> Iterator[None]:
    """Turn a UserError of the block into a warning that a stage lacks a model."""
    try:
        yield
    except UserError as error:
        print(f"warning: {stage} will need a network or another name. {error}", file=sys.stderr)
