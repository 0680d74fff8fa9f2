"""The contract of a base pipeline: all that LoSh, criterion, inference and trainer use.

A base has three parts: the network (`RVOSPipeline`), its targets and losses (`Objective`), and the
way from mask logits to masks of the original size (`MaskRule`; both published rules are here). LoSh
doubles the batch between `project` and `fuse` (long stream first) and runs the layers of the
encoder, with its own between them. Only `fuse` and `decode` have no default; examples/own_base
wraps an existing network.
"""

import math
from abc import ABC, abstractmethod
from dataclasses import replace
from typing import Any, ClassVar, Self, cast

import torch.nn.functional as F
from torch import Tensor, nn

from losh.core.params import ModelParams, PipelineParams
from losh.networks.backbones.backbone import Backbone
from losh.networks.backbones.frozen import FrozenBackbone
from losh.networks.backbones.weights import build_backbone
from losh.networks.losh.frozen_text import FrozenText
from losh.networks.losh.layers import recompute
from losh.networks.losh.losses import resized
from losh.networks.losh.objective import Objective as Objective
from losh.networks.losh.own_encoders import OwnBackbone
from losh.networks.losh.structures import (
    IMAGENET,
    FrameSizes,
    InputFormat,
    LayerPred,
    TextFeats,
    Tokens,
    VideoFeats,
    resize_pad,
)
from losh.networks.losh.text_encoder import TextEncoder
from losh.networks.pretrained.frozen.weights import text_weights
from losh.networks.products import with_fast_products


class RVOSPipeline(nn.Module, ABC):
    """A base pipeline for referring video object segmentation. `B` below may be a doubled batch.

    It builds and owns its backbone and text encoder. Buffers that change in training must be
    persistent: a resumed training restores exactly those in `state_dict`.

    Args:
        params: the pipeline's section of params.yaml, of its class `Parameters`.
        model: the section `model`.
        text_encoder: used as it is; None: `make_text_encoder` of `model`.
        backbone: used as it is; None: `make_backbone` of `model`.

    Raises:
        UserError: weights that are named but cannot be found or do not fit.
    """

    uses_sentence: ClassVar[bool] = False
    """True if it reads the text encoder's pooled sentence vector."""
    stable_queries: ClassVar[bool] = True
    """True if a query follows the same object in separate chunks of a video."""
    batches_sentences: ClassVar[bool] = False
    """True if padded words change no mask, so that a video's sentences may run as one batch."""
    chunk: int | None = None
    """Set by a base that remembers earlier frames: a video reaches `track` in chunks of exactly
    this length, but for the last."""
    min_side: int = 1
    """The smallest side of an input that it takes, in pixels. Narrower frames are padded."""
    recomputed_attributes: tuple[str, ...] = ()
    """Attributes of its layers or loss that no checkpoint needs, such as a stored input size."""

    def __init__(
        self,
        params: PipelineParams,
        model: ModelParams,
        text_encoder: TextEncoder | None = None,
        backbone: Backbone | None = None,
    ) -> None:
        super().__init__()
        self.params = params
        self.d_model = params.d_model
        self.text_encoder = text_encoder or self.make_text_encoder(model)
        self.backbone = backbone or self.make_backbone(model)

    def train(self, mode: bool = True) -> Self:
        """Set the mode. A frozen text encoder stays in eval mode, even inside a wrapped network."""
        super().train(mode)
        if getattr(self.text_encoder, "frozen", False):
            self.text_encoder.eval()
        return self

    @classmethod
    def variant(cls, params: Any) -> type[RVOSPipeline]:
        """Return the class that a section of params.yaml asks for, where a base has several."""
        return cls

    @classmethod
    def make_text_encoder(
        cls, model: ModelParams, config: dict[str, Any] | None = None
    ) -> TextEncoder:
        """Make the text encoder that `model.text_encoder` names, with its weights.

        With a model file's `config` (Hugging Face's): one of random weights, without a tokenizer.
        A file has an empty one for SigLIP, whose weights it does not hold.
        """
        if not config and (weights := text_weights(model.text_encoder)):
            return FrozenText(weights)
        return TextEncoder(model.text_encoder if config is None else config, cls.uses_sentence)

    def make_backbone(self, model: ModelParams) -> Backbone:
        """Make the visual backbone with its pretrained weights."""
        backbone = build_backbone(model.backbone, model.backbone.levels(self.params))
        return with_fast_products(backbone)

    def checkpoint_blocks(self) -> None:
        """Make what needs most memory run again in the backward pass, see `recompute`."""
        self.backbone.checkpoint_blocks()
        recompute(self.encoder_layers)

    def parameter_groups(self) -> dict[str, list[nn.Parameter]]:
        """Return all parameters by group; each group has its learning rate.

        `backbone` and `text_encoder` have rates of their own in params.yaml, every other name has
        `train.learning_rate`.
        """
        groups: dict[str, list[nn.Parameter]] = {"main": [], "backbone": [], "text_encoder": []}
        # By identity: a wrapped network has the same weights under other names.
        parts = {id(x): "text_encoder" for x in self.text_encoder.parameters()}
        parts |= {id(x): "backbone" for x in self.backbone.parameters()}
        for parameter in self.parameters():
            groups[parts.get(id(parameter), "main")].append(parameter)
        return groups

    @staticmethod
    def input_format(training: bool) -> InputFormat:
        """Return how frames are normalised and padded."""
        return IMAGENET

    def window_format(self) -> InputFormat:
        """Return the same for windows that are scored in batches; by default that of inference."""
        return self.input_format(training=False)

    def padded(self, input_format: InputFormat) -> InputFormat:
        """Return one of its formats, with the padding that narrow frames and an own backbone need.

        A map that drops or overhangs part of a cell would stretch the masks.
        """
        strides = self.backbone.strides if isinstance(self.backbone, OwnBackbone) else []
        multiple = math.lcm(input_format.multiple, max([1, *map(int, strides)]))
        return replace(input_format, multiple=multiple, min_side=self.min_side)

    @staticmethod
    def folds_text(protocol: str, training: bool) -> bool:
        """Return True if sentences are lower-cased and their white space folded.

        Args:
            protocol: a2d, youtube_vos, davis, refcoco or mevis.
        """
        return True

    def encode_video(
        self, frames: Tensor, pad: Tensor, features: tuple[Tensor, ...] = ()
    ) -> VideoFeats:
        """Encode frames [B, T, 3, H, W] with pad [B, T, H, W] -> all levels of all T frames.

        The backbone does not mask padding (released behaviour).

        Args:
            features: those of a frozen backbone, if they are cached; see `Clips.features`.
        """
        if isinstance(self.backbone, FrozenBackbone):
            return self.adapt(features or self.backbone.frozen_features(frames, pad), frames, pad)
        return self._video_feats(self.backbone(frames), pad)

    def adapt(self, features: tuple[Tensor, ...], frames: Tensor, pad: Tensor) -> VideoFeats:
        """Finish `encode_video` from a frozen backbone's features, see `Clips.features`."""
        return self._video_feats(self.backbone(frames, features), pad)

    def _video_feats(self, levels: list[Tensor], pad: Tensor) -> VideoFeats:
        pads = [resize_pad(pad, x.shape[-2:]) for x in levels]
        return VideoFeats(levels, pads, list(self.backbone.strides), pad)

    def project(self, video: VideoFeats) -> VideoFeats:
        """Work on the annotated frames [B, K, ...] once, not per expression; nothing by default."""
        return video

    def encode_text(self, text: TextFeats) -> TextFeats:
        """Project the text encoder's features to the width d_model; nothing by default."""
        return text

    @abstractmethod
    def fuse(self, video: VideoFeats, text: TextFeats) -> Tokens:
        """Make the encoder's input, from K frames per expression."""

    @property
    def encoder_layers(self) -> nn.ModuleList:
        """The transformer encoder's layers, in order.

        Override this, or assign a ModuleList to it. By default they are identities, for a network
        without an encoder: cross-attention then acts on the result of `fuse`.
        """
        if "encoder_layers" in self._modules:
            return cast(nn.ModuleList, self._modules["encoder_layers"])
        return nn.ModuleList(nn.Identity() for _ in range(self.params.encoder_layers))

    def call_encoder_layer(self, layer: nn.Module, x: Tensor, tokens: Tokens) -> Tensor:
        """Run a layer on x [M, S, D], with the `Tokens` of `fuse`; the last gives the memory."""
        if type(layer).forward is nn.TransformerEncoderLayer.forward:
            if cast(Any, layer).self_attn.batch_first:
                return layer(x, src_key_padding_mask=tokens.pad)
            return layer(x.transpose(0, 1), src_key_padding_mask=tokens.pad).transpose(0, 1)
        return x if type(layer) is nn.Identity else layer(x, tokens)

    def encoder_outputs(self, memory: Tensor, tokens: Tokens, clips: int) -> tuple[Tensor, ...]:
        """Return the inputs of the objective's `encoder_losses`, each [B, ...] with B = `clips`."""
        return ()

    @abstractmethod
    def decode(
        self, memory: Tensor, tokens: Tokens, video: VideoFeats, text: TextFeats, last_only: bool
    ) -> list[LayerPred]:
        """Run object queries, heads and masks: one prediction per decoder layer.

        With `last_only` the caller reads the last layer alone; the others may be left out.
        """

    def track(
        self, memory: Tensor, tokens: Tokens, video: VideoFeats, text: TextFeats, past: dict
    ) -> LayerPred:
        """Decode a video's next chunk, if `chunk` is set; see `decode`.

        Args:
            past: empty at the video's start. The base keeps there what these rows remember.
        """
        raise NotImplementedError("a base with a `chunk` must define track")

    def cpu_seconds(self, size: tuple[int, int]) -> float:
        """Estimate one core's seconds for `track` per frame of (H, W) px and text; 0: unknown."""
        return 0.0

    def refine(self, pred: LayerPred, rows: Tensor, queries: Tensor, video: VideoFeats) -> Tensor:
        """Return the final mask logits of chosen queries; by default those of `pred`.

        Args:
            rows: [P] long, the expression of each.
            queries: [P] long.
            video: features of the K frames of each expression.

        Returns:
            [P, K, h, w].
        """
        return pred.masks[rows, :, queries]

    def referred_prob(self, pred: LayerPred) -> Tensor:
        """Return the probability that a query is the referred object, [B, K, N]."""
        if pred.scores.shape[3] != 1:
            raise NotImplementedError("with several classes, a base must define referred_prob")
        return pred.scores[..., 0].sigmoid()

    def objective(self) -> Objective:
        """Return the objective with the weights of the pipeline's section."""
        return Objective()

    def mask_rule(self, protocol: str) -> MaskRule:
        """Return the published mask rule of a protocol (see `folds_text`)."""
        return EnlargeAndCut()


class MaskRule(ABC):
    """A pipeline's published way from mask logits to a mask of the original frame's size.

    It has two steps, because the joint rules of inference combine the probabilities between them.
    """

    @abstractmethod
    def probabilities(self, logits: Tensor, sizes: FrameSizes) -> Tensor:
        """Turn refined logits [P, h, w] into probabilities [P, ., .] on the grid that decides."""

    def masks(self, probabilities: Tensor, sizes: FrameSizes, threshold: float) -> Tensor:
        """Threshold the result of `probabilities`: bool [P, H0, W0]."""
        return probabilities > threshold

    def at_original(self, probabilities: Tensor, sizes: FrameSizes) -> Tensor:
        """Resize probabilities to the original size [P, H0, W0], unless they have it already.

        For protocols that compare objects (Refer-DAVIS17).
        """
        return probabilities


class EnlargeAndCut(MaskRule):
    """Logits bilinear to the network's input, threshold, then nearest to the original size.

    MTTR on all datasets; ReferFormer on A2D-Sentences, JHMDB-Sentences and RefCOCO.

    Args:
        stride: pixels of the network input per mask cell; None: the mask spans the padded input.
    """

    def __init__(self, stride: int | None = None) -> None:
        self.stride = stride

    def probabilities(self, logits: Tensor, sizes: FrameSizes) -> Tensor:
        """See MaskRule: [P, h, w] -> the clip in the network's input, without padding."""
        (height, width), clip = sizes.padded, sizes.clip
        if self.stride is not None:
            height, width = (side * self.stride for side in logits.shape[-2:])
        return resized(logits[None], (height, width))[0].sigmoid()[:, : clip[0], : clip[1]]

    def masks(self, probabilities: Tensor, sizes: FrameSizes, threshold: float) -> Tensor:
        inside = (probabilities > threshold).float()[None]
        return F.interpolate(inside, size=sizes.original, mode="nearest")[0].bool()

    def at_original(self, probabilities: Tensor, sizes: FrameSizes) -> Tensor:
        """See MaskRule: bilinear (ours: no published protocol with this rule compares objects)."""
        return resized(probabilities[None], sizes.original)[0]


class StraightToOriginal(MaskRule):
    """Padding off, logits bilinear straight to the original size, then the threshold.

    SgMg on all datasets; ReferFormer on Refer-YouTube-VOS, Refer-DAVIS17 and MeViS.

    Args:
        stride: pixels of the network input per mask cell. Where a side of the clip is not a
            multiple of it, up to stride - 1 px more than the frame are stretched (released
            behaviour).
    """

    def __init__(self, stride: int) -> None:
        self.stride = stride

    def probabilities(self, logits: Tensor, sizes: FrameSizes) -> Tensor:
        """See MaskRule: [P, h, w] -> [P, H0, W0]."""
        height, width = (-(-side // self.stride) for side in sizes.clip)
        return resized(logits[None, :, :height, :width], sizes.original)[0].sigmoid()
