"""The pretrained models that a run loads, for `check` to fetch and to write down."""

import os
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from losh.core.params import FlowParams, Params
from losh.core.params.flow import FLOW_CHECKPOINTS, is_checkpoint_name
from losh.core.params.start import RELEASED
from losh.core.reuse.cache_key import StageCode
from losh.core.reuse.code import TOOL
from losh.core.reuse.dvc_files import STAGES
from losh.core.runtime.files import is_dir, resolve_in_repo
from losh.core.runtime.hub import PREFIX
from losh.errors import UserError
from losh.model_kinds import kind_of
from losh.networks.losh.header import CHOOSES_FOR, TEXT_CONFIG, TOKENIZER, config_of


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
        if self.name.startswith(PREFIX):
            return True
        is_here = self.name == "embedded" or is_path(self.name)
        return not (is_here or is_dir(resolve_in_repo(Path(self.name))))


@dataclass(frozen=True)
class NamedFile:
    """A file or folder that a parameter names."""

    key: str
    """The parameter, such as `flow.checkpoint`."""
    path: Path
    """Its path."""
    stages: tuple[str, ...]
    """The stages that read it."""
    advice: str
    """What the parameter takes, for the error where the file is missing."""
    is_model: bool = False
    """Whether it is the folder of a model."""
    is_masks: bool = False
    """Whether it is a folder or zip of masks to score."""


@dataclass(frozen=True)
class ModelChecks:
    """What a kind of model adds to the stage check. A trained network adds nothing."""

    params: Params

    def require_settings(self) -> None:
        """Refuse, by a UserError, parameters with which this kind cannot run."""

    def files(self) -> Iterable[NamedFile]:
        """Return the further files that the parameters name."""
        return ()

    def models(self) -> Iterable[NamedModel]:
        """Return the further models that the run loads by name."""
        return ()

    def scored_files(self) -> dict[str, Path]:
        """Return the further model files that evaluate loads, by their parameters."""
        return {}

    def inputs(self, stage: str) -> dict[str, Any]:
        """Return what a stage reads for this kind alone; whole sections in `sections`."""
        return {}


def checks_of(params: Params) -> ModelChecks:
    """Return the checks of the kind of model that these parameters run."""
    return kind_of(params, params.evaluate).part("checks", ModelChecks)(params)


def is_path(name: str) -> bool:
    """Whether a model's name can only be a path: the hub's are `name` or `owner/name`."""
    if name.endswith((*RELEASED, ".bin", ".safetensors")):
        return True
    return name.startswith((".", "/", "~")) or name.partition("@")[0].count("/") > 1


def loaded_models(params: Params) -> Iterator[NamedModel]:
    """Yield the models that the run loads by name, also by a name inside a model file.

    Raises:
        UserError: a model file on the hub cannot be fetched.
    """
    yield from checks_of(params).models()
    if params.train.epochs > 0:
        yield NamedModel("model.text_encoder", params.model.text_encoder, "train")
        if params.model.backbone.checkpoint == "timm" and (name := _timm_name(params)):
            yield NamedModel("model.backbone.name", name, "train")
        if params.pipeline.needs_sam2 and (name := params.model.backbone.checkpoint):
            yield NamedModel("model.backbone.checkpoint", name, "train")
    for key, config in scored_files(params).items():
        yield from models_named_in(config, key, "evaluate")


def scored_files(params: Params) -> dict[str, dict[str, Any]]:
    """Return the configurations of the model files that evaluate loads and no stage trains."""
    paths = {}
    if params.train.epochs == 0 and (start := params.train.start.file):
        paths["train.start_from"] = start
    paths |= checks_of(params).scored_files()
    return {key: config for key, path in paths.items() if "model" in (config := config_of(path))}


def code_of_stages(params: Params) -> dict[str, StageCode]:
    """Return the code that each stage after check runs with these parameters and model files."""
    parts, scored = kind_of(params).parts, kind_of(params, params.evaluate)
    bases = [config["model"].get("base", "") for config in scored_files(params).values()]
    others = {
        "compute_features": [TOOL] * ("features" in parts),
        "find_candidates": [TOOL] * ("candidates" in parts),
        "evaluate": bases + [TOOL] * scored.runs_tool,
        "report": [TOOL] * scored.runs_tool,
    }
    sections = params.by_section()
    return {name: StageCode(name, sections, others.get(name, ())) for name in STAGES[1:]}


def models_named_in(config: dict[str, Any], key: str, stage: str) -> Iterator[NamedModel]:
    """Yield the models that a model file loads by name; the parameter `key` names the file."""
    frozen = {k: name for k, name in config.get("frozen_encoders", {}).items() if "@" in name}
    for inner, name in frozen.items():
        yield NamedModel(f"{key}: {inner}", name, stage)
    name = config.get("model", {}).get("text_encoder")
    is_own = config.get(TEXT_CONFIG, {}) is None
    if name and not is_own and name not in frozen.values() and TOKENIZER not in config:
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
    is_published = flow.checkpoint != "embedded" and is_checkpoint_name(flow.checkpoint)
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


@contextmanager
def warned(stage: str) -> Iterator[None]:
    """Turn a UserError of the block into a warning that a stage lacks a model."""
    try:
        yield
    except UserError as error:
        print(f"warning: {stage} will need a network or another name. {error}", file=sys.stderr)
