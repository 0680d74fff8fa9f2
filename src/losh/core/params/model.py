"""The section model, and what the sections of base pipelines share."""

from math import gcd, lcm, prod
from typing import Annotated, ClassVar, Literal, Self

from pydantic import Field, field_validator, model_validator

from losh.core.params.section import Conflict, Epochs, Fraction, NotNegative, Section, Side

Heads = Annotated[int, Field(ge=1, le=256)]
Blocks = Annotated[int, Field(ge=1, le=256)]
_MOST_WINDOW_CELLS = 8192
"""Attention's memory grows with their square. Published windows have at most 1,152."""


SAM2 = {
    "sam2_t": "facebook/sam2-hiera-tiny",
    "sam2_b": "facebook/sam2-hiera-base-plus",
    "sam2_l": "facebook/sam2-hiera-large",
}
"""The backbones of SAMWISE, each with its published weights."""
SAM2_TINY = "facebook/sam2.1-hiera-tiny@de431c4043854a71d8101e17995dfe596bf101a5"
"""The weights that the video tool has fetched already."""


class BackboneParams(Section):
    """The visual encoder."""

    name: str = Field(
        pattern=r"^(video_swin(_[tsb])?|resnet50|resnet101|sam2_[tbl]|dinov2|siglip|timm/.+)$"
    )
    """video_swin (sizes below), video_swin_t/s/b, resnet50/101, sam2_t/b/l, timm/NAME, dinov2 or
    siglip. The last two are frozen, and sam2 is for samwise."""
    checkpoint: str | None
    """Initial weights: embedded, torchvision, timm, a path, or null (random). embedded is our
    video_swin; torchvision has ImageNet or Kinetics weights. dinov2, siglip and sam2 take a hub
    name@commit or a folder."""
    stages: int | None = Field(default=None, ge=2, le=4)
    """Most stages to keep (not video_swin); null: all that the base takes. MTTR takes 3,
    ReferFormer and SgMg 4. Those that no layer reads only take time."""
    embed_dim: int = Field(default=96, ge=1, le=4096)
    """Channels of the first stage (video_swin), or of the adapter (dinov2, siglip)."""
    depths: list[Blocks] = Field(default=[2, 2, 6], min_length=1, max_length=8)
    """Blocks per stage (video_swin)."""
    num_heads: list[Heads] = Field(default=[3, 6, 12])
    """Attention heads per stage, which divide its channels (video_swin)."""
    window_size: list[Blocks] = Field(default=[8, 7, 7], min_length=3, max_length=3)
    """Frames, rows and columns of an attention window (video_swin). Their product is at most 8192.
    """
    drop_path: Fraction = 0.1
    """Stochastic depth of the last block (any video_swin). Published: 0.1"""
    motion_channels: int = Field(default=0, ge=0, le=1024)
    """Channels of our 3-D convolutions at the finest level (any video_swin); 0: none. Published: 0
    """
    feature_dropout: Fraction = 0.0
    """Share of the frozen channels that training drops in each clip (dinov2, siglip)."""
    layers: list[Blocks] | None = Field(default=None, min_length=1, max_length=256)
    """Layers whose outputs are concatenated, counted from 1 (dinov2, siglip); null: the last. Each
    is normalised first."""
    aligned: str | None = None
    """With model.base light: the SigLIP model that gives text-aligned embeddings. A hub name@commit
    or a folder."""
    aligned_side: Side = 192
    """Short side in px of that model's input."""

    @property
    def is_frozen(self) -> bool:
        """Whether it is a frozen transformers encoder with a trained adapter."""
        return self.name in ("dinov2", "siglip")

    @property
    def own_weights(self) -> str:
        """The `checkpoint` that gives pretrained weights to a backbone that is not frozen."""
        if self.name == "video_swin":
            return "embedded"
        if self.name in SAM2:
            return SAM2[self.name]
        return "timm" if self.name.startswith("timm/") else "torchvision"

    @field_validator("window_size")
    @classmethod
    def _window_fits_memory(cls, size: list[int]) -> list[int]:
        if prod(size) > _MOST_WINDOW_CELLS:
            raise ValueError(
                f"{size} has {prod(size):,} cells; the limit is {_MOST_WINDOW_CELLS:,}"
            )
        return size

    @model_validator(mode="after")
    def stages_agree(self) -> Self:
        if self.name != "video_swin":
            return self
        if len(self.depths) != len(self.num_heads):
            raise Conflict(
                "depths and num_heads need one number per stage each",
                {"num_heads": _resized(self.num_heads, len(self.depths))},
                {"depths": _resized(self.depths, len(self.num_heads))},
            )
        if any(self.embed_dim * 2**stage % heads for stage, heads in enumerate(self.num_heads)):
            raise Conflict(
                "num_heads must divide the channels of each stage: embed_dim, twice that...",
                {
                    "num_heads": [
                        gcd(self.embed_dim * 2**i, n) for i, n in enumerate(self.num_heads)
                    ]
                },
                {"embed_dim": lcm(self.embed_dim, *self.num_heads)},
            )
        return self

    def levels(self, pipeline: PipelineParams | type[PipelineParams]) -> int:
        """Count the feature maps that `pipeline` gets, 0 the finest, without building it."""
        if self.name == "video_swin":
            return len(self.depths)
        return min(self.stages or pipeline.backbone_stages, pipeline.backbone_stages)


def _resized(values: list[int], length: int) -> list[int]:
    """Cut a list, or repeat its last value."""
    return (values + values[-1:] * length)[:length]


class ModelParams(Section):
    """The network and LoSh's parts in it."""

    base: str
    """Base pipeline that LoSh wraps, by its section: mttr, referformer, sgmg, samwise, light,
    objects."""
    backbone: BackboneParams
    """The visual encoder."""
    text_encoder: str
    """embedded (our small RoBERTa), a Hugging Face name, or a path. SigLIP's name needs @commit.
    Published: roberta-base"""
    short_stream: bool
    """Also run the short expression through the network. Published: true"""
    cross_attention: bool
    """Long-short cross-attention; needs short_stream. Published: in the paper, not in its code"""
    cross_attention_blocks: int = Field(ge=1, le=64)
    """Number of encoder layers that are followed by a cross-attention block (ours). At most the
    base's encoder_layers."""
    cross_attention_place: Literal["inside", "after"]
    """inside the encoder (the paper's figure), or once after it (ours)."""
    cross_attention_levels: list[Annotated[int, Field(ge=0, le=7)]] | None = Field(
        default=None, min_length=1
    )
    """Encoder levels that take part in cross-attention, 0 the finest (ours); null: all. Words
    always take part."""
    cross_attention_start: Literal["zero", "aligned"] = "zero"
    """Initial weights (ours): aligned (attend to similar tokens) or zero (no effect).
    Blocks that train.start_from holds keep their weights."""

    @property
    def has_own_base(self) -> bool:
        """Whether a user has added the base, which may ignore `backbone` and `text_encoder`."""
        return self.base not in ("mttr", "referformer", "sgmg", "samwise", "light", "objects")

    @property
    def blocks_inside(self) -> int:
        """Cross-attention blocks between encoder layers; 0 where they are off or after it."""
        crosses = self.short_stream and self.cross_attention
        inside = crosses and self.cross_attention_place == "inside"
        return self.cross_attention_blocks if inside else 0


class PipelineParams(Section):
    """What every base pipeline's own section of params.yaml has; each pipeline adds to it.

    The section has the pipeline's name, and its class is `Parameters` in
    losh/bases/<name>/parameters.py. Only the keys that LoSh's cross blocks need are required.
    """

    backbone_stages: ClassVar[int] = 3
    """How many stages of a published backbone the pipeline uses."""
    reads_frames: ClassVar[bool] = True
    """False if it chooses among the objects that frozen networks have found."""
    needs_sam2: ClassVar[bool] = False
    """True if its backbone is one of `SAM2`, which no other pipeline takes."""
    adapted_levels: ClassVar[tuple[int, ...]] = ()
    """Levels of `encode_video` that its own trained layers make, even on a frozen backbone."""

    d_model: int = Field(ge=4, le=8192, multiple_of=4)
    """Channels of the transformer, a multiple of num_heads. Published: 256"""
    num_heads: Heads
    """Attention heads. Published: 8"""
    ffn_dim: int = Field(default=2048, ge=1, le=65536)
    """Hidden channels of feed-forward layers, if the base reads it."""
    dropout: Fraction = 0.0
    """Dropout rate of the cross blocks, and of the base if it reads it."""
    encoder_layers: int = Field(ge=1, le=64)
    """Encoder layers, shared by both streams. Published: 3"""
    decoder_layers: int = Field(default=1, ge=1, le=64)
    """Decoder layers, if the base reads it."""
    num_queries: int = Field(default=1, ge=1, le=10000)
    """Object queries, if the base reads it."""
    epochs: Epochs | None = None
    """Number of epochs, used if train.epochs is null."""

    @property
    def needs_aligned(self) -> bool:
        """Whether it compares `model.backbone.aligned` with the text encoder's sentence."""
        return False

    @property
    def is_dense(self) -> bool:
        """Whether it learns from every annotated frame, also from those without the object."""
        return False

    @property
    def encoder_levels(self) -> int:
        """How many feature levels the encoder has."""
        return 1

    @property
    def min_side(self) -> int:
        """Smallest side of an input, in pixels."""
        return 1

    @model_validator(mode="after")
    def heads_fit(self) -> Self:
        if self.d_model % self.num_heads:
            raise Conflict(
                "d_model must be a multiple of num_heads",
                {"num_heads": gcd(self.d_model, self.num_heads)},
                {"d_model": self.d_model + -self.d_model % lcm(4, self.num_heads)},
            )
        return self


class TransformerParams(PipelineParams):
    """The section of a pipeline that reads all of these sizes, and so must have them."""

    ffn_dim: int = Field(ge=1, le=65536)
    """Hidden channels of feed-forward layers. Published: 2048"""
    dropout: Fraction
    """Dropout rate. Published: 0.1"""
    decoder_layers: int = Field(ge=1, le=64)
    """Decoder layers. Published: 3"""
    num_queries: int = Field(ge=1, le=10000)
    """Object queries. Published: 50"""


class OneObjectLosses(Section):
    """Weights of one stream's losses in pipelines that look for one object; 0 switches one off."""

    reference: NotNegative
    """Focal loss of "this query is the referred object". Published: 2.0"""
    box: NotNegative
    """L1 of centre, width and height. Published: 5.0"""
    giou: NotNegative
    """1 - generalised IoU of boxes. Published: 2.0"""
    focal: NotNegative
    """Focal loss of masks. Published: 2.0"""
    dice: NotNegative
    """Dice loss of masks. Published: 5.0"""
    encoder_reference: NotNegative = 0.0
    """Reference loss on the encoder's visual cells (ours). Published: 0"""
    encoder_reference_streams: Literal["long", "both"] = "long"
    """Streams that get this loss: long or both. With both, they share the long expression's
    target."""


class DeformableParams(TransformerParams):
    """What the sections of pipelines with a deformable encoder also have."""

    backbone_stages: ClassVar[int] = 4

    encoder_layers: int = Field(ge=1, le=64)
    """Deformable encoder layers, shared by both streams. Published: 4"""
    decoder_layers: int = Field(ge=1, le=64)
    """Deformable decoder layers. Published: 4"""
    num_queries: int = Field(ge=1, le=10000)
    """Object queries. Published: 5"""
    feature_levels: int = Field(ge=1, le=8)
    """Encoder levels from stride 8 on. Stride-2 convolutions make those that the backbone lacks.
    Published: 4"""
    points: int = Field(ge=1, le=64)
    """Points that a query samples per level and head. Published: 4"""
    losses: OneObjectLosses
    """Weights of one stream's losses; 0 switches a loss off."""

    @property
    def encoder_levels(self) -> int:
        """How many feature levels the encoder has."""
        return self.feature_levels
