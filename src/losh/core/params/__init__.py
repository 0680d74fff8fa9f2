"""The typed schema of params.yaml: every key, its type and its range, checked before any work."""

from collections.abc import Callable
from pathlib import Path
from typing import Any, Self

from pydantic import Field, SerializeAsAny, field_validator, model_validator

from losh.core.params.datasets import (
    DATASET_NAME,
    DatasetParams,
    FolderParams,
    MovingShapesParams,
    PairsParams,
    PublishedParams,
)
from losh.core.params.evaluate import EvaluateParams
from losh.core.params.flow import FlowParams
from losh.core.params.frames import FramesParams
from losh.core.params.model import (
    SAM2,
    SAM2_TINY,
    BackboneParams,
    DeformableParams,
    ModelParams,
    OneObjectLosses,
    PipelineParams,
)
from losh.core.params.section import Conflict, Fraction, NotNegative, Section, explain
from losh.core.params.short_text import ShortTextParams
from losh.core.params.start import EMBEDDED_START, RELEASED
from losh.core.params.training import (
    TEXT_RATE,
    AugmentationParams,
    ColourParams,
    ConsistencyParams,
    CropParams,
    LossParams,
    TrainParams,
    usual_text_rate,
)
from losh.core.params.zero_shot import ZeroShotParams

_TRIALS = 3, 1000
"""The least and the most of `trial`."""
_BACKBONE_OF = {"embedded": "video_swin", "torchvision": "video_swin_t", "timm": "timm/resnet18"}
"""Each source of pretrained weights, with a backbone that it has."""


class Params(Section):
    """The whole of params.yaml."""

    datasets: dict[str, DatasetParams]
    """One entry per dataset, each with its own stages."""
    frames: FramesParams
    """Stage extract_frames: how videos are stored."""
    flow: FlowParams
    """Stage compute_flow: optical flow."""
    short_text: ShortTextParams
    """Stage parse_text: the short expression of each long one."""
    model: ModelParams
    """Stages train and evaluate: the network and LoSh's parts in it."""
    pipelines: dict[str, SerializeAsAny[PipelineParams]]
    """The sections that have a base pipeline's name, by that name."""
    train: TrainParams
    """Stage train."""
    zero_shot: ZeroShotParams = ZeroShotParams()
    """Stage find_candidates: zero-shot models, if train.start_from or train.fallback names one."""
    evaluate: EvaluateParams
    """Stage evaluate."""
    trial: int | None = Field(default=None, ge=_TRIALS[0], le=_TRIALS[1])
    """N: try N videos per split and N steps, and estimate the full run's time; null: the full run.
    Use it as `dvc exp run --temp -S trial=8`."""

    @model_validator(mode="before")
    @classmethod
    def _trial_fits(cls, values: Any) -> Any:
        # Else check advises the committed null, which starts the whole training.
        trial = values.get("trial") if isinstance(values, dict) else None
        if isinstance(trial, int | float) and not _TRIALS[0] <= trial <= _TRIALS[1]:
            what = "trial is {}, and takes {} to {}".format(trial, *_TRIALS)
            raise Conflict(what, {"trial": _TRIALS[trial > _TRIALS[1]]})
        return values

    @property
    def pipeline(self) -> PipelineParams:
        """The section of the base pipeline that `model.base` names."""
        return self.pipelines[self.model.base]

    @property
    def flow_datasets(self) -> list[str]:
        """The datasets whose optical flow a loss of the training reads."""
        trains = self.train.epochs > 0 and self.pipeline.reads_frames
        reads = trains and self.train.losses.consistency > 0
        return self.train.datasets if reads else []

    @property
    def caches_frames(self) -> bool:
        """Whether compute_features runs a frozen backbone."""
        trains = self.train.epochs > 0 and self.pipeline.reads_frames
        return trains and self.train.cache_features and self.model.backbone.is_frozen

    @property
    def caches_scenes(self) -> bool:
        """Whether compute_features detects objects for a base that chooses among them."""
        return not (self.pipeline.reads_frames or self.zero_shot_model or self.train.start.masks)

    @property
    def zero_shot_model(self) -> str | None:
        """The zero-shot model that runs, of `zero_shot_models.MODELS`, or None."""
        return self.train.start.zero_shot

    @property
    def fallback_model(self) -> str | None:
        """The zero-shot model that a training is compared with, or None."""
        if self.zero_shot_model or not self.train.fallback:
            return None
        return self.train.fallback if self.train.epochs > 0 else None

    def by_section(self) -> dict[str, Any]:
        """Return all values as in params.yaml: section -> key -> value."""
        values = self.model_dump()
        if self.model.has_own_base and not self.train.has_text_rate:  # its network decides
            values["train"][TEXT_RATE] = None
        return values | values.pop("pipelines")

    @model_validator(mode="wrap")
    @classmethod
    def _text_rate_suits_the_encoder(cls, values: Any, build: Callable[[Any], Self]) -> Self:
        match values:
            case {"model": {"text_encoder": name}, "train": {"text_encoder_learning_rate": None}}:
                train = {**values["train"], TEXT_RATE: usual_text_rate(name)}
                params = build({**values, "train": train})
                params.train.model_fields_set.discard(TEXT_RATE)
                return params
        return build(values)

    @field_validator("datasets", mode="before")
    @classmethod
    def names_are_safe(cls, datasets: object) -> object:
        for name in datasets if isinstance(datasets, dict) else ():
            if not (isinstance(name, str) and DATASET_NAME.fullmatch(name)):
                raise ValueError(
                    f"{name!r} cannot be a dataset's name, because it names DVC's stages and "
                    "folders. Take letters, digits, _ and -, with a letter first"
                )
        return datasets

    @model_validator(mode="after")
    def names_are_known(self) -> Self:
        if not self.datasets:
            raise ValueError(
                "datasets is empty. Name at least one, or start from a recipe (`losh recipe`)"
            )
        for name in self.train.datasets:
            if name not in self.datasets:
                raise Conflict(
                    f"train.datasets names {name!r}, which `datasets` does not have "
                    f"({', '.join(self.datasets)})",
                    {"train.datasets": [*self.datasets][:1]},
                )
        if self.train.augmentation.clips == "sparse" and self.frames.window == 2:
            raise Conflict(
                "train.augmentation.clips is sparse, and frames.window is 2: a sparse clip has a "
                "frame, one before and one after it. Set frames.window to 3 or more, or to 1",
                {"frames.window": 3},
                {"train.augmentation.clips": "windows"},
            )
        return self

    @model_validator(mode="after")
    def _clips_hold_the_neighbours(self) -> Self:
        count, clips = self.flow.neighbours, self.train.augmentation
        if count == 1 or not self.flow_datasets:
            return self
        if self.frames.window < 2 * count:
            raise Conflict(
                f"flow.neighbours is {count}, but frames.window {self.frames.window} has no frame "
                f"so far from its middle. Set frames.window to {2 * count + 1}",
                {"frames.window": 2 * count + 1},
                {"flow.neighbours": max(1, self.frames.window // 2)},
            )
        if clips.clips == "sparse" and clips.reach < count:
            raise Conflict(
                f"flow.neighbours is {count}, but a sparse clip's neighbours are at most "
                f"{clips.reach} frame(s) away. Set train.augmentation.reach to {count}",
                {"train.augmentation.reach": count},
                {"flow.neighbours": clips.reach},
            )
        return self

    @model_validator(mode="after")
    def _clips_can_be_paired(self) -> Self:
        if not (self.train.augmentation.pairs.probability and self.train.epochs):
            return self
        kinds = {self.datasets[name].kind for name in self.train.datasets}
        if "jhmdb_sentences" not in kinds or self.pipeline.is_dense:
            raise Conflict(
                "train.augmentation.pairs needs a training dataset of the kind jhmdb_sentences, "
                "and a head that is not dense. Set its probability to 0",
                {"train.augmentation.pairs.probability": 0.0},
            )
        return self

    @model_validator(mode="after")
    def _sam2_fits_the_base(self) -> Self:
        name, needs = self.model.backbone.name, self.pipeline.needs_sam2
        if not (self.train.epochs and self.pipeline.reads_frames) or needs == (name in SAM2):
            return self
        if not needs:
            what = f"model.backbone.name is {name}, which only model.base samwise takes"
            raise Conflict(what, {"model.base": "samwise"}, {"model.backbone.name": "video_swin"})
        raise Conflict(
            f"model.base {self.model.base} needs a backbone of SAM 2, not {name}. See `losh "
            "recipe losh_jhmdb_samwise`",
            {
                "model.backbone.name": "sam2_t",
                "model.backbone.checkpoint": SAM2_TINY,
                "train.backbone_learning_rate": 0.0,
                "train.backbone_frozen_stages": 0,
            },
        )

    @model_validator(mode="after")
    def weights_fit_the_backbone(self) -> Self:
        name, checkpoint = self.model.backbone.name, self.model.backbone.checkpoint
        backbone = self.model.backbone
        is_aligned = backbone.is_frozen and backbone.aligned == self.model.text_encoder
        if self.pipeline.needs_aligned and not is_aligned and self.train.epochs > 0:
            raise ValueError(
                f"model.base {self.model.base} needs the backbone dinov2 or siglip, and one SigLIP "
                "as model.backbone.aligned and model.text_encoder. See `losh recipe losh_jhmdb`"
            )
        if self.fallback_model and not self.pipeline.is_dense:
            raise Conflict(
                "train.fallback needs model.base light with light.head dense. Set it to null, or "
                "see `losh recipe my_videos`",
                {"train.fallback": None},
            )
        if backbone.is_frozen:
            return self
        if self.pipeline.is_dense and self.train.epochs > 0:
            raise ValueError(
                f"{self.model.base}.head dense needs the backbone dinov2 or siglip. See `losh "
                "recipe my_videos`"
            )
        own, is_built = backbone.own_weights, self.train.epochs > 0 and self.pipeline.reads_frames
        if is_built and checkpoint in _BACKBONE_OF and checkpoint != own:
            raise Conflict(
                f"model.backbone.checkpoint: there are no {checkpoint} weights of {name}. Set it "
                f"to {own}, a file's path or null",
                {"model.backbone.checkpoint": own},
                {"model.backbone.checkpoint": None},
                {"model.backbone.name": _BACKBONE_OF[checkpoint]},
            )
        return self

    @model_validator(mode="after")
    def sizes_fit_the_base(self) -> Self:
        base, pipeline = self.model.base, self.pipeline
        if self.model.blocks_inside > pipeline.encoder_layers:
            raise Conflict(
                "model.cross_attention_blocks is at most "
                f"{base}.encoder_layers ({pipeline.encoder_layers})",
                {"model.cross_attention_blocks": pipeline.encoder_layers},
                {f"{base}.encoder_layers": self.model.blocks_inside},
            )
        highest = max(self.model.cross_attention_levels or [0])
        if highest >= pipeline.encoder_levels:
            raise Conflict(
                f"model.cross_attention_levels names {highest}, but the encoder of {base} has "
                f"levels 0 to {pipeline.encoder_levels - 1}. Take these, or null",
                {"model.cross_attention_levels": None},
                {f"{base}.feature_levels": highest + 1},
            )
        changes = self.train.augmentation
        for key, sides in {
            "short_side": [self.train.short_side],
            "augmentation.short_sides": changes.short_sides,
            "augmentation.crop.final_short_sides": changes.crop.final_short_sides,
        }.items():
            if min(sides, default=pipeline.min_side) < pipeline.min_side:
                raised = sorted({max(side, pipeline.min_side) for side in sides})
                raise Conflict(
                    f"train.{key} is {min(sides)} px, but {base} needs at least "
                    f"{pipeline.min_side}. Raise it",
                    {f"train.{key}": raised[0] if key == "short_side" else raised},
                )
        return self

    @model_validator(mode="after")
    def something_is_learnt(self) -> Self:
        of_the_base = getattr(self.pipeline, "losses", None)
        weights = {
            key: value
            for losses in (self.train.losses, of_the_base)
            if isinstance(losses, Section)
            for key, value in losses.model_dump().items()
            if isinstance(value, float) and key != "no_object"
        }
        if not self.model.short_stream:
            weights.pop("intersection", None)
        if isinstance(of_the_base, Section) and not any(weights.values()):
            raise ValueError(f"all losses have weight 0 ({', '.join(weights)}). Give one a weight")
        return self

    @model_validator(mode="after")
    def levels_exist(self) -> Self:
        levels = self.model.backbone.levels(self.pipeline)
        if self.model.has_own_base:  # only its built backbone can tell
            levels = max(*self.train.consistency.levels, self.train.backbone_frozen_stages) + 1
        for level in self.train.consistency.levels:
            if level >= levels:
                raise Conflict(
                    f"train.consistency.levels names {level}, but {self.model.backbone.name} has "
                    f"levels 0 to {levels - 1}",
                    {"train.consistency.levels": [levels - 1]},
                    {"model.backbone.stages": None},
                )
        if self.train.backbone_frozen_stages > levels:
            is_whole = self.pipeline.needs_sam2  # it cannot be cut
            raise Conflict(
                f"train.backbone_frozen_stages is {self.train.backbone_frozen_stages}, but "
                f"{self.model.backbone.name} has {levels} stages. "
                f"Take 0 {'or' if is_whole else 'to'} {levels}",
                *({"train.backbone_frozen_stages": n} for n in (levels - 1 + is_whole, 0)),
            )
        adapted = self.pipeline.adapted_levels
        is_adapted = any(level in adapted for level in self.train.consistency.levels)
        if self.flow_datasets and not (self.train.consistency_has_weights or is_adapted):
            raise Conflict(
                "train.losses.consistency is above 0, but all that it trains is frozen. "
                "Set it to 0",
                {"train.consistency.levels": [*adapted] or [self.train.backbone_frozen_stages]},
                {"train.backbone_frozen_stages": max(self.train.consistency.levels)},
                {"train.losses.consistency": 0.0},
            )
        return self
