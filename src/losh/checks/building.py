"""The part of the stage check that builds the networks, by the code that the later stages use.

That imports torch and takes seconds, so scratch/ remembers what was built before.
"""

from collections.abc import Callable, Collection
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from losh.core.params import Params
from losh.core.params.flow import FLOW_CHECKPOINTS, is_checkpoint_name
from losh.core.reuse.cache_key import LIBRARIES, StageCode, library_versions
from losh.core.reuse.items import keep_note, read_item
from losh.core.runtime.files import resolve_in_repo
from losh.core.runtime.hashes import fingerprint
from losh.core.runtime.layout import SCRATCH
from losh.core.stage.recovery_hints import uncommitted_values
from losh.errors import UserError

if TYPE_CHECKING:
    from losh.networks.losh.losh import LoSh


def build_networks(params: Params, codes: dict[str, StageCode], weights: Any) -> list[str]:
    """Build the model with its start, and the network of the flow; return the notes on the start.

    Args:
        weights: JSON values that change with the files and hub models that parameters name.

    Raises:
        UserError: what compute_flow or train would raise in building them.
    """
    if params.flow_datasets and params.flow.has_weights:
        flow, code = params.flow, codes["compute_flow"]
        if flow.model not in FLOW_CHECKPOINTS:
            _once(partial(_try_flow, params), code, flow.model_dump(), weights)
        elif not is_checkpoint_name(flow.checkpoint):
            _once(partial(_load_flow, params), code, flow.model, weights)
    if not (params.train.epochs and params.pipeline.reads_frames):
        return []
    start = params.train.model_dump(
        include={"start_from", "start_without", "backbone_frozen_stages"}
    )
    start |= {key: bool(rate) for key, rate in params.train if key.endswith("learning_rate")}
    if params.model.has_own_base and params.train.losses.consistency:
        start["levels"] = params.train.consistency.levels
    changed = list(uncommitted_values("HEAD")) if params.model.has_own_base else []
    changed = [key for key in changed if key.startswith(("model.backbone", "model.text_encoder"))]
    sections = params.model.model_dump(), params.pipeline.model_dump(), start, changed
    return _once(partial(_build_model, params, changed), codes["train"], sections, weights)


def _once(build: Callable[[], list[str]], code: StageCode, *inputs: Any) -> list[str]:
    name = fingerprint(code.for_dvc(), library_versions(*LIBRARIES), inputs)
    path = resolve_in_repo(SCRATCH / "check") / f"{name}.json"
    if (notes := read_item(path)) is None:
        keep_note(path, notes := build())
    return notes


def _load_flow(params: Params) -> list[str]:
    from losh.data.flow.raft import load_network

    load_network(params.flow.model, params.flow.checkpoint, params.flow.iterations)
    return []


def _try_flow(params: Params) -> list[str]:
    """Run a network of ptlflow once. `fetch_from_libraries` loads published weights."""
    from losh.core.runtime.compute import Compute
    from losh.data.flow.names import method_named
    from losh.data.flow.networks import PtlflowNetwork

    if method_named(params.flow.model) is PtlflowNetwork:
        is_file = not is_checkpoint_name(params.flow.checkpoint)
        PtlflowNetwork(params.flow, Compute.choose().device, trained=is_file).require_running()
    return []


def _build_model(params: Params, changed: Collection[str] = ()) -> list[str]:
    from losh.networks.backbones.weights import NAMED_BACKBONES
    from losh.networks.losh.checkpoint import build_model, without_backbone_weights
    from losh.train.building import is_early, model_config, prepare_network
    from losh.train.own_base import own_encoder_notes, reloaded

    sections, weights = params.model, params.model.backbone.checkpoint
    if weights in ("torchvision", "timm"):  # see `fetch_from_libraries`
        sections = without_backbone_weights(sections)
    model = build_model(sections, params.pipeline)
    if sections != params.model and isinstance(model.base.backbone, NAMED_BACKBONES):
        model.base.backbone.origin = weights
    notes = [*filter(is_early, prepare_network(model, params))]  # `train` prints the others
    if sections.has_own_base:  # train also runs it: its layers may need a GPU
        config = model_config(params, params.frames.window)
        reloaded(model, config, resolve_in_repo(SCRATCH / "check"))
        notes += own_encoder_notes(model, sections.base, changed)
        notes += _frozen_maps_warning(model, params)
    if model.text_encoder.origin:  # SigLIP has none, and pads every sentence to one length
        model.text_encoder.require_masked_padding()
    if sections.text_encoder != "embedded" and (files := model.text_encoder.tokenizer_files):
        try:
            model.text_encoder.restore_tokenizer(files)
        except UserError:
            raise UserError(
                f"model.text_encoder: a model file could not restore the tokenizer of "
                f"{sections.text_encoder}",
                "Write the encoder and its tokenizer to a folder by save_pretrained, and name that",
            ) from None
    return notes


def _frozen_maps_warning(model: "LoSh", params: Params) -> list[str]:
    """Warn of a consistency loss that may train nothing, before its flow is computed.

    A backbone may run under no_grad, or call trained layers that it does not list, so this takes a
    pass. It may also thaw later, so this refuses nothing. The network is of no use afterwards.
    """
    import torch

    from losh.data.clips.batches import pad_frames
    from losh.train.optimizers import make_optimizer

    options, base = params.train, model.train().base
    if not options.losses.consistency:
        return []
    side = max(options.short_side, base.min_side)
    clip = torch.zeros(2, side, side, 3, dtype=torch.uint8)
    padding = base.padded(base.input_format(training=True))
    frames, pad = pad_frames([clip], torch.device("cpu"), padding)
    with suppress(Exception):  # its layers may need a GPU; `train` judges it there
        make_optimizer(model, options)  # freezes the groups without a rate
        with torch.autograd.graph.saved_tensors_hooks(lambda _: None, lambda x: x):  # keeps none
            levels = base.encode_video(frames, pad).levels
        if not any(levels[i].requires_grad for i in options.consistency.levels):
            return [
                "warning: train.losses.consistency is above 0, but all that it trains is frozen in "
                f"the code of {params.model.base}. Set it to 0, unless those layers thaw later"
            ]
    return []
