"""The section train."""

from typing import Annotated, Literal, Self

from pydantic import Field, model_validator

from losh.core.params.section import (
    TF32,
    BatchSize,
    Conflict,
    Epochs,
    Fraction,
    NotNegative,
    OnError,
    Positive,
    Precision,
    Scale,
    Section,
    Seed,
    Side,
)
from losh.core.params.start import Start

TEXT_RATE = "text_encoder_learning_rate"
EMBEDDED_TEXT_RATE, PRETRAINED_TEXT_RATE = 1e-3, 1e-5
"""At the first, roberta-base gives all words one vector after 24 steps. The second is that of
ReferFormer."""


def usual_text_rate(text_encoder: object) -> float:
    """Return the `text_encoder_learning_rate` that null stands for, by `model.text_encoder`."""
    return EMBEDDED_TEXT_RATE if text_encoder == "embedded" else PRETRAINED_TEXT_RATE


class LossParams(Section):
    """LoSh's own losses; those of one stream are in the base pipeline's section."""

    intersection: NotNegative
    """Long-short intersection; needs model.short_stream. Published: 0.8"""
    intersection_form: Literal["hard", "soft"]
    """hard ignores probabilities up to 0.5; soft does not (ours). Published: hard"""
    ambiguous_short: Literal["released", "union", "skip"] = "released"
    """If a short text fits several objects, target all (union), one (released) or skip it. released
    takes the long text's object; the paper's figure suggests union. With skip,
    train.augmentation.short_text leaves such a sentence as it is."""
    consistency: NotNegative
    """Forward-backward visual consistency; we do not know the paper's weight."""
    auxiliary: bool
    """Losses on every decoder layer, not only the last. Published: true"""


class ConsistencyParams(Section):
    """How the consistency loss is computed."""

    levels: list[Annotated[int, Field(ge=0, le=3)]] = Field(min_length=1)
    """Backbone levels, 0 the finest."""
    distance: Literal["cosine", "l1", "l2"]
    """Distance between features: cosine, l1 or l2. Over the channels, l1 is the mean absolute
    difference and l2 the root mean square."""
    occlusion: bool
    """Count only pixels that the forward-backward check finds visible."""
    stop_gradient: Literal["none", "target", "neighbour"]
    """Which frame's features get no gradient: none, target (the annotated one) or neighbour."""


class ColourParams(Section):
    """Photometric distortion."""

    probability: Fraction = 0.0
    """Probability of each change: brightness, contrast, saturation and hue. Published: 0.5"""
    brightness: float = Field(default=32.0, ge=0, le=255)
    """Largest value added or subtracted, of 255. Published: 32"""
    contrast: Fraction = 0.5
    """Largest relative change of contrast. Published: 0.5 (ReferFormer), 0.2 (SgMg)"""
    saturation: Fraction = 0.5
    """Largest relative change of saturation. Published: 0.5 (ReferFormer), 0.2 (SgMg)"""
    hue: float = Field(default=18.0, ge=0, le=180)
    """Largest change in degrees. Published: 18 (ReferFormer), 0 (SgMg)"""
    drawn_for: Literal["frame", "clip"] = "frame"
    """Draw a change per frame or per clip. The consistency loss needs clip (ours). Published:
    frame"""
    permutation: Fraction = 0.0
    """Probability that the channels are permuted. Published: 0.5 (ReferFormer), 0.2 (SgMg)"""
    clip: Literal["never", "after_brightness", "always"] = "never"
    """When to clamp pixels to 0 to 255. With never they wrap around. Published: never
    (ReferFormer), after_brightness (SgMg)"""
    when: Literal["before_resizing", "after_resizing"] = "before_resizing"
    """When to distort. after_resizing is faster, and is what SgMg does on Refer-YouTube-VOS.
    Published: before_resizing"""

    @property
    def is_on(self) -> bool:
        """Whether a frame may change."""
        return self.probability > 0 or self.permutation > 0


class CropParams(Section):
    """A resize, a crop and another resize, drawn for each clip."""

    probability: Fraction = 0.0
    """Probability that a clip is cropped. Published: 0.5"""
    short_sides: list[Side] = Field(default=[400, 500, 600], min_length=1)
    """Short sides in px to draw from before the crop. The long side has no limit. Published: [400,
    500, 600]"""
    sides: list[Side] = Field(default=[384, 600], min_length=2, max_length=2)
    """Smallest and largest side of the crop, in px. Published: [384, 600]"""
    keeps: Literal["some", "whole"] = "some"
    """How much of the object a crop must keep: some or whole. some replaces a clip whose crop
    misses the object; whole keeps its box if possible (ours). Published: some"""
    final_short_sides: list[Side] = Field(default=[])
    """Short sides in px to draw from after the crop. []: train.augmentation.short_sides."""
    final_long_side: Side | None = None
    """Largest long side in px after the crop; null: train.augmentation.long_side."""

    @model_validator(mode="after")
    def crops_fit(self) -> Self:
        if self.sides[0] > self.sides[1]:
            raise Conflict(
                f"sides is the smallest and the largest side, not {self.sides}",
                {"sides": sorted(self.sides)},
            )
        if self.sides[0] > min(self.short_sides):
            raise Conflict(
                f"a crop has sides of at least {self.sides[0]} px, which is larger than a frame "
                f"with a short side of {min(self.short_sides)}. Lower sides or raise short_sides",
                {"sides": [min(self.short_sides), self.sides[1]]},
                {"short_sides": sorted({max(side, self.sides[0]) for side in self.short_sides})},
            )
        return self


class PairingParams(Section):
    """Two clips of JHMDB-Sentences, joined as they are loaded."""

    probability: Fraction = 0.0
    """Probability that a clip gets a second one beside it."""
    same_action: Fraction = 0.5
    """Probability that the second clip shows the same action, if such a clip looks different."""
    aspect: float | None = Field(default=None, ge=0.25, le=4)
    """Each clip is cut to this width over height around its person, which saves time; null: not."""


class AugmentationParams(Section):
    """What training changes in a clip besides `flip`; all off unless switched on."""

    clips: Literal["windows", "sparse", "local"] = "windows"
    """windows (consecutive frames), sparse or local. sparse takes an anchor, two neighbours and
    distant frames; local draws around an anchor (SAMWISE). Published: sparse"""
    reach: int = Field(default=3, ge=1, le=64)
    """Largest distance in frames from that anchor to its neighbours. The consistency loss needs 1
    (ours). Published: 3"""
    reverse: Fraction = 0.0
    """Probability that a clip runs backwards. Published: 0.3 (SgMg on Refer-YouTube-VOS)"""
    short_sides: list[Side] = Field(default=[])
    """Short sides in px to draw from. []: train.short_side. Published: [288, 320, 352, 392, 416,
    448, 480, 512]"""
    long_side: Side | None = None
    """Largest long side in px where short_sides is used; null: train.long_side. Published: 640"""
    mirror: Literal["before_resizing", "after_resizing"] = "after_resizing"
    """When train.flip mirrors a clip. This moves a mask by up to a pixel. SgMg on Refer-YouTube-VOS
    has after_resizing. Published: before_resizing"""
    boxes: Literal["of_masks", "transformed"] = "of_masks"
    """Recompute boxes after augmentation (of_masks), or transform them. Published: transformed"""
    short_text: Fraction = 0.0
    """Probability that a sentence is replaced by its short text (ours). It needs no short stream.
    If that text fits several objects, train.losses.ambiguous_short decides."""
    crop: CropParams = CropParams()
    """A resize, a crop and a resize, drawn once per clip."""
    colour: ColourParams = ColourParams()
    """Photometric distortion."""
    pairs: PairingParams = PairingParams()
    """JHMDB-Sentences: two clips side by side, so that the sentence decides (ours)."""

    @model_validator(mode="after")
    def _pairs_share_their_annotated_frame(self) -> Self:
        if self.pairs.probability and (self.clips != "windows" or self.reverse):
            raise Conflict(
                "pairs joins clips frame by frame. Set clips to windows and reverse to 0",
                {"clips": "windows", "reverse": 0.0},
                {"pairs.probability": 0.0},
            )
        return self

    @model_validator(mode="after")
    def sides_agree(self) -> Self:
        crop = self.crop
        for name, limit, sides in (
            ("long_side", self.long_side, self.short_sides),
            ("crop.final_long_side", crop.final_long_side, crop.final_short_sides),
        ):
            if limit is not None and limit < max(sides, default=0):
                raise Conflict(
                    f"{name} is {limit}, less than a short side of {max(sides)}", {name: max(sides)}
                )
        return self


class TrainParams(Section):
    """The training."""

    start_from: str | None = None
    """Initial weights, or what to score. A model file or checkpoint; embedded or
    embedded_three_colours: our small SgMg, if the model has its sizes; null: none. A zero-shot
    name (losh_sam2, grounded_sam2, sam3, clipseg) skips training, and so do another method's
    masks. Published: a pretraining (ReferFormer, SgMg)"""
    start_without: list[str] = Field(default=[])
    """Layers that take no weights from start_from. Give prefixes of their names. Published:
    [base.class_heads] (ReferFormer, SgMg)"""
    fallback: Literal["losh_sam2"] | None = None
    """Own clips: zero-shot model that answers for classes where the trained one is worse (ours).
    Needs light.head dense; null: the trained network answers every sentence."""
    fallback_clips: int | None = Field(default=None, ge=1, le=1_000_000)
    """Held-out clips per subject and split in which the fallback is scored; null: all."""
    datasets: list[str] = Field(min_length=1)
    """Datasets to train on, by their names above."""
    sampling_weights: list[Positive] | None
    """One sampling weight per training dataset; null: in proportion to their sizes."""
    epochs: int = Field(ge=0, le=100_000)
    """Number of epochs; null: the base's, such as sgmg.epochs; 0: score start_from without
    training."""
    steps_per_epoch: int | None = Field(default=None, ge=1, le=10_000_000)
    """Steps of an epoch, however much data there is (ours); null: one pass over the data."""
    min_steps_per_epoch: int | None = Field(default=None, ge=1, le=10_000_000)
    """Fewest steps of an epoch, which repeats a small dataset (ours); null: one pass."""
    batch_size: BatchSize
    """Windows per step over all devices. Published: 12 (LoSh on A2D), 6 (MTTR)"""
    micro_batch: BatchSize | None = None
    """Clips that are padded and computed together; null: as many as fit. Padding changes the loss,
    so a run that must take fewer says so. Published: 3 (A2D)"""
    last_batch: Literal["keep", "drop"]
    """Keep or drop an incomplete last batch. Published: keep (MTTR, LoSh), drop (ReferFormer,
    SgMg)"""
    expressions_per_window: int = Field(ge=1, le=1024)
    """Expressions of a window that share its visual features in a step (ours). Published: 1"""
    short_side: Side
    """Short side in px of the network's input. Published: 320"""
    long_side: Side
    """Largest long side in px; at least short_side. Published: 576"""
    scale: Scale | None = None
    """Own clips: resize frames by this factor and tile them, if they would otherwise be smaller
    (ours). auto: by the size of the labelled objects; null: whole frames. Needs train.fallback."""
    resize_filter: Literal["area", "pil_bilinear"]
    """How frames are resized in training and evaluation. area is faster (ours). Published:
    pil_bilinear"""
    flip: Fraction
    """Probability of a horizontal flip. Published: 0.5"""
    augmentation: AugmentationParams = AugmentationParams()
    """Off in MTTR and LoSh; the published values below are those of ReferFormer and SgMg."""
    learning_rate: Positive
    """Peak learning rate of all but the backbone and the text encoder. Published: 1.0e-4"""
    muon_learning_rate: Positive | None = None
    """Peak learning rate of Muon for wide linear layers (ours); null: AdamW trains all. The
    backbone and the text encoder always use AdamW."""
    backbone_learning_rate: NotNegative
    """Peak learning rate of the backbone; 0 freezes it. Published: 1.0e-5"""
    backbone_frozen_stages: int = Field(ge=0)
    """Number of first backbone stages that are frozen (ours). A stage without any pretrained
    weight is trained. Published: 0"""
    text_encoder_learning_rate: NotNegative
    """Its peak rate; 0 freezes it; null: 1e-3 for ours, else 1e-5.
    Published: 0"""
    weight_decay: NotNegative
    """Decoupled weight decay. Published: 1.0e-4"""
    clip_norm: Positive
    """Largest norm of the gradient. Published: 0.1"""
    warmup_steps: int = Field(ge=0)
    """Steps in which the learning rates rise from 0 (ours). If that exceeds half of the training, a
    quarter of the training is used. Published: 0"""
    schedule: Literal["milestones", "steps", "cosine"]
    """Decay of the learning rates: milestones, steps or cosine (ours). With steps, the milestones
    count steps (SAMWISE). Published: milestones"""
    milestones: list[Epochs]
    """Epochs after which the rates are multiplied by gamma."""
    gamma: float = Field(gt=0, le=1)
    """Factor at each milestone. Published: 0.4"""
    precision: Precision
    """auto: on CUDA bf16 if the GPU has it, else fp16; fp32 elsewhere. Published: fp16"""
    tf32: TF32 = False
    """Where NVIDIA GPUs may use TF32. false: nowhere; convolutions: only there, as PyTorch does by
    default; true: also in matrix products. Published: true; convolutions (ReferFormer)
    """
    cache_features: bool = True
    """Compute the features of dinov2 or siglip once; false allows augmentation."""
    cache_precision: Literal["fp32", "bf16", "auto"] = "fp32"
    """Precision of cached features and detections. auto: bf16 on a GPU that has it, else fp32."""
    checkpoint_blocks: bool = False
    """Gradient checkpointing in backbone and encoder: less memory, more time, same result."""
    compile: bool = False
    """On a GPU, compile the repeated blocks and the mask losses. Dropout then draws
    otherwise; `losh doctor --gpu` shows whether it pays."""
    cuda_graphs: bool = False
    """On a GPU, replay the network as CUDA graphs, which is faster. Its Python code then runs once
    per input size, so it must not branch on counters or random numbers."""
    seed: Seed
    """Seed of weights, order, augmentation and dropout."""
    validation_fraction: float = Field(ge=0, le=0.5)
    """Approximate share of training videos held out to choose the best epoch. If your own folder
    has a split valid, that is used instead. 0: keep the last epoch. Published: 0"""
    validation_every: Epochs
    """Epochs between validations; the last epoch always has one."""
    keep_every: Epochs | None = None
    """Keep the model of every Nth epoch; null: only the best and the last. They are
    data/model/epoch_N.safetensors."""
    on_error: OnError
    """Stop at a non-finite loss, or skip the step. Training fails if it skips a whole epoch, or
    most of all steps."""
    losses: LossParams
    """Weights of LoSh's losses; 0 switches a loss off."""
    consistency: ConsistencyParams
    """How the consistency loss is computed (our choices)."""

    @model_validator(mode="after")
    def parts_agree(self) -> Self:
        if self.long_side < self.short_side:
            raise Conflict(
                "long_side must be at least short_side",
                {"long_side": self.short_side},
                {"short_side": self.long_side},
            )
        twice = [name for name in self.datasets if self.datasets.count(name) > 1]
        if twice:
            raise ValueError(
                f"datasets names {twice[0]} twice. Name it once; sampling_weights gives it a "
                "larger share"
            )
        if self.epochs > 0 and (self.start.zero_shot or self.start.masks):
            raise Conflict(
                f"start_from is {self.start_from}, which is not trained here. Set epochs to null",
                {"epochs": None},
            )
        if self.epochs == 0 and self.start_from is None:
            raise ValueError(
                "epochs is 0, but start_from names no model to take. Name a model file"
            )
        if self.start_without and self.start_from is None:
            raise Conflict(
                "start_without needs start_from. Name a model file, or give []",
                {"start_without": []},
            )
        if self.sampling_weights is not None and len(self.sampling_weights) != len(self.datasets):
            raise Conflict(
                "sampling_weights needs one number for each of train.datasets",
                {"sampling_weights": None},
            )
        return self

    @property
    def start(self) -> Start:
        """What `start_from` means."""
        return Start(self.start_from)

    @property
    def has_text_rate(self) -> bool:
        """Whether `text_encoder_learning_rate` was given, and does not stand for null."""
        return TEXT_RATE in self.model_fields_set

    @property
    def kept_epochs(self) -> range:
        """The epochs whose models `keep_every` asks for, counted from 1."""
        every = self.keep_every
        return range(every, self.epochs + 1, every) if every else range(0)

    @property
    def consistency_has_weights(self) -> bool:
        """Whether any weights that the consistency loss reaches are trained."""
        trained = max(self.consistency.levels) >= self.backbone_frozen_stages
        return self.backbone_learning_rate > 0 and trained
