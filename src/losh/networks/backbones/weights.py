"""Build a backbone by its name, with pretrained weights: torchvision's, timm's, a file's or ours.

No key of a file is skipped silently: it is used, or belongs to a part that is left out by name (a
stage that the pipeline does not use, final norm, classifier, buffers), or is an error.
"""

import re
import textwrap
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import Any

from torch import Tensor, nn
from torchvision.models import ResNet50_Weights, ResNet101_Weights
from torchvision.models.video import Swin3D_B_Weights, Swin3D_S_Weights, Swin3D_T_Weights

from losh.core.params import BackboneParams
from losh.core.runtime.files import exists, is_file, resolve_in_repo
from losh.core.runtime.hashes import content_digest
from losh.core.runtime.state_dicts import CONVERSION, read_checkpoint, state_dict_in
from losh.core.runtime.tensor_files import UNREADABLE, reason_of
from losh.errors import UserError, some_of
from losh.networks.backbones.backbone import RESNETS, UNUSABLE, Backbone, ResNet, TimmBackbone
from losh.networks.backbones.frozen import FrozenBackbone
from losh.networks.backbones.video_swin import VideoSwin

Weights = Mapping[str, Tensor]

TORCHVISION = {
    "video_swin_t": Swin3D_T_Weights.KINETICS400_V1,
    "video_swin_s": Swin3D_S_Weights.KINETICS400_V1,
    "video_swin_b": Swin3D_B_Weights.KINETICS400_V1,
    "resnet50": ResNet50_Weights.IMAGENET1K_V1,
    "resnet101": ResNet101_Weights.IMAGENET1K_V1,
}
EMBEDDED = Path(__file__).parent / "embedded" / "model.safetensors"
"""Our small Video-Swin for MovingShapes, made by scripts/weights/train_backbone.py."""
NAMED_BACKBONES = ResNet, TimmBackbone, VideoSwin
"""Those that load `model.backbone.checkpoint`."""

RENAMES: list[tuple[str, str | Callable[[re.Match], str]]] = [
    (r"^backbone\.", ""),
    # torchvision's swin3d: its `features` alternate stages and mergings.
    (r"^features\.(\d*[02468])\.(\d+)\.", lambda m: f"layers.{int(m[1]) // 2}.blocks.{m[2]}."),
    (r"^features\.(\d*[13579])\.", lambda m: f"downsamples.{int(m[1]) // 2}."),
    (r"\.mlp\.0\.", ".mlp.fc1."),
    (r"\.mlp\.3\.", ".mlp.fc2."),
    # The original Video-Swin.
    (r"^layers\.(\d+)\.downsample\.", r"downsamples.\1."),
]
"""From the names of published files to ours; a ResNet's are the same."""
LEFT_OUT = re.compile(r"^(norm|head|cls_head|fc)\.|(relative_position_index|num_batches_tracked)$")
STAGE = re.compile(r"^(layers\.\d+|downsamples\.\d+|layer\d+)\.")
_RANDOM = {"model.backbone.checkpoint": None}
SHOWN = 6
"""Faults that an error lists."""


def build_backbone(params: BackboneParams, stages: int = 3) -> Backbone:
    """Build the backbone that `params` names, with its weights.

    Args:
        stages: how many stages of a published backbone to keep; one of your own sizes has those
            that `params` lists.

    Raises:
        UserError: the checkpoint cannot be downloaded or read, or does not fit.
    """
    if params.is_frozen:
        return FrozenBackbone(params, stages)
    name, checkpoint = params.name, params.checkpoint
    if checkpoint == "torchvision" and name not in TORCHVISION:
        raise UserError(
            f"model.backbone.checkpoint: torchvision has no weights for {name}",
            f"Set model.backbone.name to one of {', '.join(TORCHVISION)}",
        )
    if name.startswith("timm/"):
        model = TimmBackbone(name.removeprefix("timm/"), stages, pretrained=checkpoint == "timm")
        if checkpoint not in (None, "timm"):
            own = model.net.state_dict().keys()  # here the whole model's stem.0 is stem_0
            weights = read_weights(checkpoint, own | {re.sub(r"_(\d+\.)", r".\1", x) for x in own})
            load_timm(model, name.removeprefix("timm/"), weights, checkpoint)
        model.origin = checkpoint_identity(checkpoint)
        return model
    backbone = ResNet(name, stages) if name in RESNETS else VideoSwin(params, stages)
    if checkpoint == "torchvision":
        load_published(backbone, torchvision_weights(name))
    elif checkpoint == "embedded":
        _load_embedded(backbone)
    elif checkpoint is not None:
        load_published(backbone, read_weights(checkpoint, backbone.state_dict()), checkpoint)
    backbone.origin = checkpoint_identity(checkpoint)
    return backbone


def _load_embedded(backbone: VideoSwin | ResNet) -> None:
    weights = read_weights(EMBEDDED)
    try:
        load_published(backbone, weights)
    except UserError:  # its list of tensors would not help: the user has changed a size
        raise UserError(
            "model.backbone.checkpoint: the embedded weights fit only the default's sizes",
            "Set it to null for random weights",
            _RANDOM,
        ) from None


def checkpoint_identity(checkpoint: str | None) -> str | None:
    """Return the digest of the file or folder that `model.backbone.checkpoint` names, or a name."""
    if checkpoint is None or checkpoint in ("torchvision", "timm"):
        return checkpoint
    path = EMBEDDED if checkpoint == "embedded" else resolve_in_repo(Path(checkpoint))
    return content_digest(path) if exists(path) else checkpoint.partition("@")[0]


def torchvision_weights(name: str) -> Weights:
    """Return the published weights of a backbone, downloaded once by torchvision into its cache.

    Args:
        name: a key of `TORCHVISION`: Video-Swin's are of Kinetics-400, ResNet's of ImageNet.

    Raises:
        UserError: they cannot be downloaded.
    """
    entry = TORCHVISION[name]
    try:
        return entry.get_state_dict(progress=False, check_hash=True)
    except UNREADABLE as error:  # URLError is an OSError; a wrong hash is a RuntimeError
        raise UserError(
            f"The weights of {name} cannot be downloaded ({reason_of(error)})",
            f"Fetch {entry.url} elsewhere and set model.backbone.checkpoint to its path, or set "
            "it to null",
        ) from None


def read_weights(path: str | Path, wanted: Collection[str] = ()) -> Weights:
    """Read the state dict of a .safetensors file or a PyTorch file, see `state_dict_in`.

    Raises:
        UserError: the file is missing, is of another format, or holds no state dict.
    """
    path = resolve_in_repo(Path(path))
    if not is_file(path):
        raise UserError(
            f"model.backbone.checkpoint: {path} is not a file",
            'Give a file\'s path, "torchvision" or null',
        )
    try:
        weights = state_dict_in(read_checkpoint(path), wanted)
    except UNREADABLE as error:
        what = f"{path} cannot be read as weights ({reason_of(error)})"
        raise UserError(what, CONVERSION) from None
    if not weights:
        raise UserError(f"{path} does not hold a state dict", CONVERSION)
    return weights


def load_published(
    model: VideoSwin | ResNet, weights: Weights, source: str = "The checkpoint"
) -> None:
    """Load torchvision's weights, those of an original Video-Swin, or our own.

    A patch embedding's kernel is summed over its temporal axis (MTTR), because our patches are one
    frame long. Weights without a motion branch leave the model's as it is: zero.

    Args:
        source: names the weights in an error.

    Raises:
        UserError: keys that are missing, surplus or of another shape: they are named.
    """
    own = model.state_dict()
    stages = {match[0] for match in map(STAGE.match, own) if match}
    renamed = {}
    for name, value in weights.items():
        for pattern, new_name in RENAMES:
            name = re.sub(pattern, new_name, name)
        stage = STAGE.match(name)
        if LEFT_OUT.search(name) or (stage and stage[0] not in stages):
            continue
        if name == "patch_embed.proj.weight":
            if value.ndim == 4:
                raise UserError(
                    f"{source} is an image Swin, and only Video-Swin and ResNets are read",
                    "Set model.backbone.checkpoint to torchvision, which gives a Video-Swin the "
                    "weights of Kinetics. Or take an image Swin of timm, as timm/NAME",
                    {"model.backbone.checkpoint": "torchvision"},
                )
            value = value.sum(2, keepdim=True)  # [C, 3, t, 4, 4] -> [C, 3, 1, 4, 4]
        renamed[name] = value
    if not any(name.startswith("motion.") for name in renamed):
        renamed |= {name: value for name, value in own.items() if name.startswith("motion.")}
    load_strictly(model, renamed, source)


def load_timm(model: TimmBackbone, name: str, weights: Weights, source: str) -> None:
    """Load the weights of a whole timm model, with any classifier or none, or those of `model.net`.

    Args:
        name: timm's.
        source: names the weights in an error.

    Raises:
        UserError: they are of another model.
    """
    import timm

    own = model.net.state_dict()
    if weights.keys() == own.keys():
        load_strictly(model.net, weights, source)
        return
    config, overlay = timm.get_pretrained_cfg(name), {}
    if config and isinstance(config.classifier, str) and not config.label_offset:
        overlay["num_classes"] = len(weights.get(f"{config.classifier}.weight", ()))

    def build(**options: Any) -> nn.Module:
        given = {**overlay, "state_dict": dict(weights)}
        return timm.create_model(name, pretrained=True, pretrained_cfg_overlay=given, **options)

    try:
        build()  # checks every key, which timm does not for some feature extractors
        cut = build(features_only=True, out_indices=model.net.feature_info.out_indices)
    except (*UNUSABLE, KeyError) as error:
        raise UserError(
            f"{source} does not fit timm's {name} ({textwrap.shorten(str(error), 300)})",
            f"Its names begin with {next(iter(weights), 'nothing')}, and timm's with "
            f"{next(iter(own))}. Choose the model.backbone.name that it was made for, or save the "
            "backbone's weights alone, under timm's names",
            _RANDOM,
        ) from None
    load_strictly(model.net, {k: v for k, v in cut.state_dict().items() if k in own}, source)


def load_strictly(model: nn.Module, weights: Weights, source: str) -> None:
    """Copy weights into a model of exactly these keys and shapes.

    Raises:
        UserError: they do not fit; nothing has been copied.
    """
    faults = misfits(model.state_dict(), weights)
    if faults:
        raise UserError(
            f"{source} does not fit the backbone ({len(faults)} keys): {few_of(faults)}",
            "Set model.backbone.checkpoint to null, or choose the name and sizes it was made for",
            _RANDOM,
        )
    model.load_state_dict(weights)


def misfits(wanted: Weights, given: Weights) -> list[str]:
    """List the weights that are missing, surplus or of another shape, each with its name."""
    return [
        *(f"surplus {name}" for name in given if name not in wanted),
        *(f"missing {name}" for name in wanted if name not in given),
        *(
            f"{name} is {list(given[name].shape)}, not {list(value.shape)}"
            for name, value in wanted.items()
            if name in given and given[name].shape != value.shape
        ),
    ]


def few_of(faults: list[str]) -> str:
    """Name the first of the `misfits`, and count the others."""
    return some_of(faults, SHOWN, "; ")
