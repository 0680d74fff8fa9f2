"""Parameters that have no effect in the shipped code, given the others.

These rules spare no stage a run, since edited code may read any key. Besides making notes, they
decide which changes leave prepared data, recorded scores and an ablation's rows valid.
"""

from collections.abc import Iterable, Iterator
from typing import Any

from losh.core.configuration import base_names, check_params
from losh.core.dotted import flat
from losh.core.params import BackboneParams, Params
from losh.core.params.flow import FLOW_CHECKPOINTS
from losh.core.params.model import SAM2
from losh.errors import UserError, some_of
from losh.migrations.parameters import translate

NAMED = 3
"""Most keys that a note names."""
WITHOUT_TRAINING = ("model.base", "train.start_from", "train.epochs", "train.datasets")
"""Of the sections model and train, these are read even then."""
_PUBLISHED = ("published_map", "published_j_and_f")
WITHOUT_A_MODEL = {"trivial", "pictures", "write_masks", *_PUBLISHED, "on_error"}
"""The keys of the section evaluate that are read where given masks are scored."""
_SINGLE_FRAMES = {"moving_shapes", "a2d_sentences", "jhmdb_sentences", "jhmdb_pairs"}
"""Kinds of datasets whose samples have one annotated frame."""
_Rule = tuple[tuple[str, ...], str]
"""Whole names of keys or of sections, and the setting that takes their effect away."""


def unread_keys(values: dict[str, Any]) -> dict[str, str]:
    """Return dotted key -> why it has no effect, and which key is read.

    Args:
        values: of a params.yaml; if they are not valid, nothing is returned.
    """
    current, model = translate(values)[0], values.get("model")
    others = {*base_names()} - {str(model.get("base")) if isinstance(model, dict) else ""}
    try:  # DVC does not rerun the report for other bases' sections, so they must not count
        params = check_params({name: part for name, part in current.items() if name not in others})
    except UserError:
        return {}
    given, base = flat(values), params.model.base
    rules, found = list(_rules(params, given)), {}
    for key in given:
        section, _, rest = key.partition(".")
        if section in others:
            found[key] = f"model.base is {base}"
            twin = f"{base}.{rest}"
            if rest == "epochs" and given.get("train.epochs") is not None:
                twin = "train.epochs"
            if twin in given and not _why(twin, rules):
                found[key] += f", which reads {twin}"
        elif why := _why(key, rules):
            found[key] = why
    return found


def unread_notes(changed: Iterable[str], unread: dict[str, str]) -> list[str]:
    """Say which of the changed keys are among `unread_keys`, in a line for each reason."""
    groups: dict[str, list[str]] = {}
    for key in changed:
        if key in unread:
            groups.setdefault(unread[key], []).append(key)
    if len(groups) > NAMED:  # another recipe: the twins of other bases' keys would fill the screen
        short = {key: why.partition(", which")[0] for key, why in unread.items()}
        if short != unread:
            return unread_notes([key for keys in groups.values() for key in keys], short)
    return [f"no effect of {some_of(keys)} here: {why}" for why, keys in groups.items()]


def _why(key: str, rules: list[_Rule]) -> str:
    if key in WITHOUT_TRAINING:
        return ""
    names = {key.rsplit(".", cut)[0] for cut in range(key.count(".") + 1)}
    return next((why for keys, why in rules if not names.isdisjoint(keys)), "")


def _keys(section: str, names: str) -> tuple[str, ...]:
    return tuple(f"{section}.{name}" for name in names.split())


def _rules(params: Params, given: dict[str, Any]) -> Iterator[_Rule]:
    """Yield the rules that hold for these parameters, the most general first."""
    model, train = params.model, params.train
    if train.start.masks:
        unused = type(params.evaluate).model_fields.keys() - WITHOUT_A_MODEL
        yield ("zero_shot", *(f"evaluate.{key}" for key in unused)), "train.start_from names masks"
    if params.zero_shot_model or params.fallback_model or params.caches_scenes:
        yield _keys("evaluate", "short_side long_side"), "this model chooses its own input sizes"
    if params.pipeline.needs_sam2 and not params.zero_shot_model:
        yield ("evaluate.chunk",), f"a model of {model.base} has its own chunk"
    if train.epochs == 0 and not params.caches_scenes and not train.start.masks:
        for key in ("short_side", "long_side"):
            yield (f"train.{key}",), f"nothing is trained; evaluate.{key} sets the size for scoring"
    if train.epochs == 0 and not params.caches_scenes:
        why = f"train.start_from ({train.start.name}) is scored without training"
        yield ("model", model.base, "train", "flow"), why
    if given.get("train.epochs") is not None:
        yield (f"{model.base}.epochs",), "train.epochs is set, and is read instead"
    yield from _of_datasets(params)
    yield from _of_losh(params)
    yield from _of_flow(params)
    yield from _of_training(params)
    yield from _of_augmentation(params)
    if train.epochs > 0 and params.pipeline.reads_frames:
        yield from _of_backbone(params)
        if not params.pipeline.is_dense:
            yield from _of_a_network(params)


def _of_datasets(params: Params) -> Iterator[_Rule]:
    for name, dataset in params.datasets.items():
        key = f"datasets.{name}"
        if dataset.kind == "a2d_sentences" or getattr(dataset, "require_sample_list", False):
            yield (f"{key}.seed",), "the scored frames are the published ones"
        if getattr(dataset, "train_pairs", None) == 0:
            yield (f"{key}.same_action",), f"{key}.train_pairs is 0"
    for key in _PUBLISHED:
        for name in (getattr(params.evaluate, key) or {}).keys() - params.datasets.keys():
            yield (f"evaluate.{key}.{name}",), f"datasets has no {name}"
    if all(one.kind.startswith("jhmdb") for one in params.datasets.values()):
        yield ("short_text.prefer_published",), "JHMDB has no published short texts"
        yield ("evaluate.trivial",), "no trivial predictor is scored on JHMDB"


def _of_losh(params: Params) -> Iterator[_Rule]:
    model, losses = params.model, params.train.losses
    if params.frames.window == 1:
        why = "frames.window is 1, so a frame has no neighbour"
        yield ("flow", "train.consistency", "train.losses.consistency"), why
    if losses.consistency == 0:
        yield ("flow", "train.consistency"), "train.losses.consistency is 0"
    crossing = tuple(f"model.cross_attention_{x}" for x in ("blocks", "place", "levels", "start"))
    streams = f"{model.base}.losses.encoder_reference_streams"
    if not model.short_stream:
        keys = _keys("train.losses", "intersection intersection_form")
        yield ("model.cross_attention", *crossing, *keys, streams), "model.short_stream is false"
        if not params.train.augmentation.short_text:
            yield ("train.losses.ambiguous_short",), "model.short_stream is false"
    if not model.cross_attention:
        yield crossing, "model.cross_attention is false"
    if model.cross_attention_place == "after":
        yield ("model.cross_attention_blocks",), "model.cross_attention_place is after"
    if params.pipeline.encoder_levels == 1:
        yield ("model.cross_attention_levels",), f"the encoder of {model.base} has one level"
    if losses.intersection == 0:
        yield ("train.losses.intersection_form",), "train.losses.intersection is 0"
    if getattr(getattr(params.pipeline, "losses", None), "encoder_reference", None) == 0:
        yield (streams,), f"{model.base}.losses.encoder_reference is 0"


def _of_flow(params: Params) -> Iterator[_Rule]:
    why = f"flow.model is {params.flow.model}"
    if params.flow.model not in FLOW_CHECKPOINTS:
        yield ("flow.iterations",), f"{why}, and only RAFT reads it"
    if not params.flow.has_weights:
        yield ("flow.checkpoint",), f"{why}, which has no weights"


def _of_training(params: Params) -> Iterator[_Rule]:
    train = params.train
    if train.fallback is None:
        yield _keys("train", "fallback_clips scale"), "train.fallback is null"
    if train.steps_per_epoch and not params.trial:
        yield ("train.min_steps_per_epoch",), "train.steps_per_epoch is set"
    if train.schedule == "cosine":
        yield _keys("train", "milestones gamma"), "train.schedule is cosine"
    if train.schedule == "milestones" and all(x >= train.epochs for x in train.milestones):
        yield ("train.gamma",), "the training passes none of train.milestones"
    if train.backbone_learning_rate == 0:
        yield ("train.backbone_frozen_stages",), "train.backbone_learning_rate is 0"


def _of_augmentation(params: Params) -> Iterator[_Rule]:
    changes, key = params.train.augmentation, "train.augmentation"
    if changes.clips != "sparse":
        yield (f"{key}.reach",), f"{key}.clips is {changes.clips}"
    if params.train.flip == 0:
        yield (f"{key}.mirror",), "train.flip is 0"
    if params.model.base in ("mttr", "samwise"):
        yield (f"{key}.boxes",), f"{params.model.base} predicts no boxes"
    if not params.pipeline.reads_frames:
        yield (f"{key}.short_text",), f"{params.model.base} trains on no clips"
    of_colour = "brightness contrast saturation hue"
    for part, names in {
        "crop": "short_sides sides keeps final_short_sides final_long_side",
        "colour": of_colour if changes.colour.is_on else f"{of_colour} drawn_for clip when",
        "pairs": "same_action aspect",
    }.items():
        if getattr(changes, part).probability == 0:
            yield _keys(f"{key}.{part}", names), f"{key}.{part}.probability is 0"


def rules_of_backbone(backbone: BackboneParams) -> Iterator[_Rule]:
    """Yield the rules that the section model.backbone decides alone."""
    key = "model.backbone"
    why = f"{key}.name is {backbone.name}"
    if backbone.name in SAM2:
        yield (f"{key}.stages",), why
    if backbone.name == "video_swin":
        yield (f"{key}.stages",), f"{why}, whose stages {key}.depths lists"
    else:
        yield _keys(key, "depths num_heads window_size"), why
        if not backbone.is_frozen:
            yield (f"{key}.embed_dim",), why
    if not backbone.name.startswith("video_swin"):
        yield _keys(key, "drop_path motion_channels"), why
    if not backbone.is_frozen:
        yield _keys(key, "feature_dropout layers aligned aligned_side"), why
        yield _keys("train", "cache_features cache_precision"), why
    if backbone.aligned is None:
        yield (f"{key}.aligned_side",), f"{key}.aligned is null"


def _of_backbone(params: Params) -> Iterator[_Rule]:
    yield from rules_of_backbone(backbone := params.model.backbone)
    is_random = backbone.checkpoint is None and params.train.start.name is None
    if is_random and not (backbone.is_frozen or params.model.has_own_base):
        why = "model.backbone.checkpoint is null, and only pretrained stages are frozen"
        yield ("train.backbone_frozen_stages",), why
    if not params.train.cache_features:
        yield ("train.cache_precision",), "train.cache_features is false"


def _of_a_network(params: Params) -> Iterator[_Rule]:
    """Yield the rules of a run that trains a network on frames, and scores it alone."""
    model, train = params.model, params.train
    why = "train.start_from names no zero-shot model"
    yield _keys("evaluate", "candidates chooser"), why
    if params.evaluate.refine is None:
        yield ("zero_shot",), why
    if train.start.name is None:
        yield ("evaluate.untrained",), "train.start_from is null"
    if not model.short_stream:
        yield ("evaluate.rule",), "model.short_stream is false"
    if not (model.short_stream or train.augmentation.short_text):
        yield _keys("short_text", "mode prefer_published overrides"), "model.short_stream is false"
    if params.pipeline.decoder_layers == 1 and not model.has_own_base:
        yield ("train.losses.auxiliary",), f"{model.base}.decoder_layers is 1"
    if train.validation_fraction == 0:
        yield ("train.validation_every",), "train.validation_fraction is 0"
        if train.keep_every is None:
            yield ("evaluate.epoch",), "train.validation_fraction is 0, so the best is the last"
    if {one.kind for one in params.datasets.values()} <= _SINGLE_FRAMES:
        if params.evaluate.refine is None:
            yield ("evaluate.chunk",), "no dataset is scored on whole videos"
        is_framewise = model.backbone.name.startswith(("timm/", "resnet"))
        if is_framewise and not train.losses.consistency and train.augmentation.clips == "windows":
            why = f"{model.backbone.name} sees single frames, and train.losses.consistency is 0"
            yield ("frames.window",), why
