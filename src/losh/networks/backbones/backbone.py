"""The interface of a visual backbone, torchvision's ResNets, any of timm, and our motion branch."""

import difflib
from contextlib import ExitStack
from functools import partial
from typing import Any, cast

import torch
import torch.nn.functional as F
from torch import Tensor, nn
from torchvision.models import resnet50, resnet101
from torchvision.ops import FrozenBatchNorm2d

from losh.errors import UserError, first_line
from losh.networks.losh.layers import recompute
from losh.networks.losh.structures import IMAGENET


class Backbone(nn.Module):
    """Compute a pyramid of features of every frame."""

    channels: list[int]
    """Channels of each level, finest first."""
    strides: list[int]
    """Pixels that a cell of each level covers: 4, 8, 16, ..."""
    origin: str | None = None
    """`checkpoint_identity` of the pretrained weights that it had before any training of ours."""
    runs_by_level: bool = False
    """True if `forward` calls `level` for each level."""

    def forward(self, frames: Tensor) -> list[Tensor]:
        """Compute all levels of normalised frames [B, T, 3, H, W], of any size.

        Level i is [B, T, C_i, ceil(H / s_i), ceil(W / s_i)], not always contiguous.
        """
        levels = [frames]
        for index in range(len(self.channels)):
            levels.append(self.level(index, levels[-1]))
        return levels[1:]

    def level(self, index: int, x: Tensor) -> Tensor:
        """Compute one level [B, T, C, h, w] from the level before it; level 0 from the frames."""
        raise NotImplementedError

    def stage_modules(self) -> list[list[nn.Module]]:
        """Return the modules of each stage; the first one includes the stem. By default one."""
        return [[self]]

    def repeated_blocks(self) -> list[nn.Module]:
        """Return the blocks that can be compiled or recomputed one by one; by default none."""
        return []

    def checkpoint_blocks(self) -> None:
        """Make all blocks run again in the backward pass, see `recompute`."""
        recompute(self.repeated_blocks())

    def freeze_stages(self, count: int) -> None:
        """Stop training the first `count` stages, so that no gradient is computed in them.

        They still run as in training: batch norms are frozen anyway, drop path stays on.

        Raises:
            UserError: the backbone has fewer stages.
        """
        stages, levels = self.stage_modules(), len(self.strides)
        if count > levels:
            raise UserError(
                f"train.backbone_frozen_stages is {count}, and this backbone has {levels}",
                f"Take 0 to {levels}",
                {"train.backbone_frozen_stages": 0},
            )
        if 0 < count < levels != len(stages):
            raise UserError(
                f"train.backbone_frozen_stages is {count}, but this backbone cannot be cut",
                f"Take 0 or {levels}",
                {"train.backbone_frozen_stages": 0},
            )
        for stage in stages[:count]:
            for module in stage:
                module.requires_grad_(False)


RESNETS = {"resnet50": resnet50, "resnet101": resnet101}


class ResNet(Backbone):
    """The first stages of a ResNet, run on every frame by itself, batch norm frozen (DETR)."""

    runs_by_level = True

    def __init__(self, name: str, stages: int = 3) -> None:
        """Draw random weights; `name` is resnet50 or resnet101, `stages` 1 to 4."""
        super().__init__()
        net = RESNETS[name](weights=None, norm_layer=FrozenBatchNorm2d)
        self.stages = [f"layer{i + 1}" for i in range(stages)]
        blocks = [block for stage in self.stages for block in getattr(net, stage)]
        for block in blocks:
            # Frozen norms do not tame random weights: the residual sum would double a block, to
            # thousands in ResNet-101 (ours).
            block.bn3.weight.fill_(len(blocks) ** -0.5)
        self.conv1, self.bn1, self.relu, self.maxpool = net.conv1, net.bn1, net.relu, net.maxpool
        for stage in self.stages:
            setattr(self, stage, getattr(net, stage))
        self.channels = [256, 512, 1024, 2048][:stages]
        self.strides = [4, 8, 16, 32][:stages]

    def level(self, index: int, x: Tensor) -> Tensor:
        maps = x.flatten(0, 1)  # [B, T, C, h, w] -> [B * T, C, h, w]
        if index == 0:
            maps = self.maxpool(self.relu(self.bn1(self.conv1(maps))))
        return getattr(self, self.stages[index])(maps).unflatten(0, x.shape[:2])

    def repeated_blocks(self) -> list[nn.Module]:
        return [block for stage in self.stages for block in getattr(self, stage)]

    def stage_modules(self) -> list[list[nn.Module]]:
        stages = [[getattr(self, stage)] for stage in self.stages]
        stages[0] = [self.conv1, self.bn1, *stages[0]]
        return stages


UNUSABLE = (RuntimeError, OSError, ValueError, AttributeError, TypeError, AssertionError)
"""Errors of timm for a model that gives no feature maps, or only of frames of one size."""


class TimmBackbone(Backbone):
    """The first `stages` levels of a timm model that have a stride of at least 4.

    It runs on every frame by itself, batch norm frozen.
    """

    scale: Tensor
    shift: Tensor

    def __init__(self, name: str, stages: int = 3, pretrained: bool = False) -> None:
        """Build the model; `name` is timm's, with or without the tag of its weights.

        Raises:
            UserError: timm has no such model or weights, it gives no feature maps, or its weights
                cannot be downloaded.
        """
        import timm  # slow to import
        from timm.layers import freeze_batch_norm_2d
        from timm.models import FeatureListNet

        super().__init__()
        architecture = name.partition(".")[0]
        if not timm.is_model(architecture):
            close = difflib.get_close_matches(architecture, timm.list_models(), n=3)
            raise UserError(
                f"model.backbone.name: timm has no model {architecture}",
                f"Did you mean {' or '.join(close)}?" if close else "See timm.list_models()",
            )
        # A Swin has one input size, unless it computes its windows' masks in each call.
        # swinv2_cr would crop odd sides, where the others pad them.
        is_swin = architecture.startswith("swin") and "_cr_" not in architecture
        self.options: dict[str, Any] = {"strict_img_size": False} if is_swin else {}
        build = partial(timm.create_model, name, features_only=True, **self.options)
        # Where the levels of stride 4 begin is known only of a built model.
        try:
            net: Any = build()
            strides = net.feature_info.reduction()
            levels = [i for i, stride in enumerate(strides) if stride >= 4][:stages]
            try:
                net = build(pretrained=pretrained, out_indices=levels)
            except UNUSABLE as error:
                if not pretrained:
                    raise
                raise UserError(
                    f"model.backbone.checkpoint: timm cannot fetch {name} ({first_line(error)})",
                    "Download its weights elsewhere and give that file's path, or set it to null",
                ) from None
            with torch.no_grad():
                net.eval()(torch.zeros(1, 3, 64, 96))  # some take frames of one size alone
            net.train()
        except UNUSABLE as error:
            raise UserError(
                f"model.backbone.name: timm cannot use {name} here ({first_line(error)})",
                "Take one that gives feature maps of frames of any size, like a ResNet, ConvNeXt "
                "or Swin. For a ViT take dinov2, or wrap yours in an OwnBackbone "
                "(docs/design.md#add-a-base-pipeline)",
            ) from None
        info = net.feature_info
        self.channels, self.strides = list(info.channels()), list(info.reduction())
        self.ends = [module.replace(".", "_") for module in info.module_name()]
        self.channels_last = getattr(net, "output_fmt", "NCHW") == "NHWC"
        if not (pretrained or next(net.parameters()).is_meta):
            _calibrate_norms(net)
        self.net: Any = freeze_batch_norm_2d(net)
        # Such a model runs its children one after the other.
        is_chain = isinstance(net, FeatureListNet) and not self.channels_last
        self.runs_by_level = is_chain and len(self.stage_modules()) == len(self.channels)
        # Frames come normalised for ImageNet; some weights take another mean and deviation.
        given = torch.tensor([IMAGENET.mean, IMAGENET.std]).view(2, 3, 1, 1)
        taken = torch.tensor([net.pretrained_cfg[key] for key in ("mean", "std")]).view(2, 3, 1, 1)
        self.register_buffer("scale", given[1] / taken[1], persistent=False)
        self.register_buffer("shift", (given[0] - taken[0]) / taken[1], persistent=False)

    def forward(self, frames: Tensor) -> list[Tensor]:
        if self.runs_by_level:
            return super().forward(frames)
        images = frames.flatten(0, 1) * self.scale + self.shift
        if self.options:  # a Swin takes only whole patches
            below, right = (-side % self.strides[0] for side in images.shape[2:])
            images = F.pad(images, (0, right, 0, below))
        levels = self.net(images)
        if self.channels_last:
            levels = [level.permute(0, 3, 1, 2) for level in levels]
        return [level.unflatten(0, frames.shape[:2]) for level in levels]

    def level(self, index: int, x: Tensor) -> Tensor:
        maps = x.flatten(0, 1)
        if index == 0:
            maps = maps * self.scale + self.shift
        for module in self.stage_modules()[index]:
            # In the usual memory format, a CPU reorders the input and output of every convolution.
            # But not the frames: oneDNN corrupts memory in the gradient of a strided 1 x 1
            # convolution of few channels-last channels (its issue 6035).
            is_frames = maps.shape[1] == 3
            layout = torch.contiguous_format if is_frames else torch.channels_last
            maps = module(maps.contiguous(memory_format=layout))
        return maps.unflatten(0, x.shape[:2])

    def checkpoint_blocks(self) -> None:
        """See Backbone; nothing changes where timm does not offer it."""
        if self.runs_by_level:
            # Not single layers: an activation may overwrite the input that it would need again.
            recompute(module for module in self.net.children() if [*module.children()])
        elif hasattr(self.net, "set_grad_checkpointing"):
            self.net.set_grad_checkpointing()

    def stage_modules(self) -> list[list[nn.Module]]:
        """See Backbone; one stage where timm does not cut the model at its levels."""
        children = dict(self.net.named_children())
        if "blocks" in children and "blocks" not in self.ends:  # EfficientNet and MobileNet
            children |= {f"blocks_{i}": one for i, one in enumerate(children.pop("blocks"))}
        if not children.keys() >= set(self.ends):
            return [[self.net]]
        stages: list[list[nn.Module]] = [[]]
        for name, module in children.items():
            stages[-1].append(module)
            if name in self.ends:
                stages.append([])
        return stages[:-1]


@torch.no_grad()
def _calibrate_norms(net: nn.Module) -> None:
    """Prepare the batch norms of random weights for being frozen (ours).

    A scale that timm starts at zero would stay there, and cut its block off from the gradient.
    Without statistics, the features of a depthwise network would vanish within a few blocks.
    """
    norms = [module for module in net.modules() if isinstance(module, nn.BatchNorm2d)]
    closed = [norm for norm in norms if norm.affine and not norm.weight.any()]
    for norm in closed:
        norm.weight.fill_(len(closed) ** -0.5)

    def to_unit_scale(norm: Any, inputs: tuple[Tensor, ...]) -> None:
        # One factor for all channels: centring them one by one makes gradients explode with depth.
        norm.running_var.fill_(inputs[0].square().mean())

    # Flat areas with edges, and more contrast than frames have: gates amplify any excess.
    blocks = torch.randn(4, 3, 4, 4, generator=torch.Generator().manual_seed(0))
    with ExitStack() as hooks:
        for norm in norms:
            hooks.enter_context(norm.register_forward_pre_hook(to_unit_scale))
        net.eval()(F.interpolate(2 * blocks, scale_factor=16))
    net.train()


DILATIONS = (1, 2, 2)
"""Temporal dilation of each convolution of the motion branch. Together they see five frames to
either side."""


class MotionBranch(nn.Module):
    """Three 3 x 3 x 3 convolutions, added to the patch embedding, which sees one frame (ours).

    Attention in windows hardly learns from small data which pixels of two frames belong together.
    The last layer is zero at the start: published weights give the same features until trained.
    """

    def __init__(self, channels: int, width: int) -> None:
        super().__init__()
        self.convs = nn.ModuleList()
        for i, step in enumerate(DILATIONS):
            size = (width if i else channels, width, 3)
            conv = nn.Conv3d(*size, padding=(step, 1, 1), dilation=(step, 1, 1))
            nn.init.kaiming_normal_(conv.weight, nonlinearity="relu")
            nn.init.zeros_(cast(Tensor, conv.bias))
            self.convs.append(conv)
        self.out = nn.Linear(width, channels)
        nn.init.zeros_(self.out.weight)
        nn.init.zeros_(self.out.bias)

    def forward(self, x: Tensor) -> Tensor:
        """[B, T, H, W, C] -> the same shape."""
        features = x.permute(0, 4, 1, 2, 3)  # [B, C, T, H, W], its memory channels-last
        for conv in self.convs:
            features = F.relu(conv(features))
        return x + self.out(features.permute(0, 2, 3, 4, 1))
