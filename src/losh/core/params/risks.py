"""Settings that run without an error, and are likely to ruin a training."""

from collections.abc import Iterator

from losh.core.dotted import as_options
from losh.core.params import Params
from losh.core.params.flow import FLOW_CHECKPOINTS
from losh.core.params.training import EMBEDDED_TEXT_RATE, PRETRAINED_TEXT_RATE
from losh.errors import Settings, UserError

_HIGHEST_TEXT_RATE = 1e-4
_FEWEST_ITERATIONS, _USUAL_ITERATIONS = 4, 20
"""Of RAFT with published weights: in our recipes for a CPU, and in the published ones."""


def risks(params: Params) -> Iterator[tuple[str, Settings]]:
    """Yield each risk in words, with the settings that avoid it."""
    model, train = params.model, params.train
    if not (train.epochs and params.pipeline.reads_frames):
        return
    rate = train.text_encoder_learning_rate
    if model.text_encoder != "embedded" and rate > _HIGHEST_TEXT_RATE:
        yield (
            f"train.text_encoder_learning_rate is {rate:g}, which can destroy what "
            f"{model.text_encoder} has learnt",
            {"train.text_encoder_learning_rate": PRETRAINED_TEXT_RATE},
        )
    if params.flow_datasets:
        yield from _risks_of_augmentation(params)
        flow = params.flow
        is_other_raft = flow.model in FLOW_CHECKPOINTS and flow.checkpoint != "embedded"
        if is_other_raft and flow.iterations < _FEWEST_ITERATIONS:
            yield (
                f"flow.iterations is {flow.iterations}, which suits the embedded weights, but is "
                "too few for RAFT's published ones",
                {"flow.iterations": _USUAL_ITERATIONS},
            )
    if params.pipeline.needs_sam2 and (side := getattr(params.pipeline, "side", None)):
        yield from _risks_of_side(params, side)
    has_start = train.start.file and not train.start.is_embedded
    if model.has_own_base or (has_start and "base.backbone" not in train.start_without):
        return
    is_published = not (model.backbone.is_frozen or model.backbone.own_weights == "embedded")
    if has_start and is_published and model.backbone.checkpoint is None:
        yield (
            f"train.start_without leaves the start's backbone out, so {model.backbone.name} begins "
            "with random weights",
            {"model.backbone.checkpoint": model.backbone.own_weights},
        )
    if model.backbone.checkpoint is None or model.backbone.is_frozen:
        part = "backbone's adapter" if model.backbone.is_frozen else "backbone"
        if train.backbone_learning_rate == 0:
            what = f"train.backbone_learning_rate 0 freezes the {part} at random weights"
            yield what, {"train.backbone_learning_rate": train.learning_rate}


def require_text_rate(params: Params) -> None:
    """Refuse, by a UserError, to train another text encoder at the rate of the embedded one."""
    name, key = params.model.text_encoder, "train.text_encoder_learning_rate"
    is_trained = params.train.epochs and params.pipeline.reads_frames
    is_inherited = params.train.text_encoder_learning_rate == EMBEDDED_TEXT_RATE
    if is_trained and is_inherited and name != "embedded":
        raise UserError(
            f"{key} is {EMBEDDED_TEXT_RATE:g}, which suits only the embedded text encoder, and "
            f"would destroy what {name} has learnt",
            f"Set it to null for {PRETRAINED_TEXT_RATE:g}, to 0, or to any other rate",
            {key: None},
        )


def _risks_of_side(params: Params, side: int) -> Iterator[tuple[str, Settings]]:
    """Yield a square of SAMWISE that the frames do not fill, or exceed."""
    changes = params.train.augmentation
    key = "train.augmentation.long_side" if changes.long_side else "train.long_side"
    longest = changes.long_side or params.train.long_side
    if (fitting := -(-longest // 64) * 64) < side:
        what = f"{key} is {longest}, but frames are padded to samwise.side {side}"
        yield f"{what}, which takes the time of that size", {"samwise.side": fitting}
    sides = {key: longest, "train.short_side": params.train.short_side}
    sides |= {
        f"evaluate.{x}": getattr(params.evaluate, x) or 0 for x in ("long_side", "short_side")
    }
    if larger := [name for name, value in sides.items() if value > side]:
        what = f"samwise.side {side} only pads, and {larger[0]} allows {sides[larger[0]]} px"
        yield what, dict.fromkeys(larger, side)


def _risks_of_augmentation(params: Params) -> Iterator[tuple[str, Settings]]:
    """Yield what takes pairs of frames from the consistency loss, or spoils them."""
    changes, neighbours = params.train.augmentation, params.flow.neighbours
    if changes.clips == "sparse" and changes.reach >= 2 * neighbours:
        yield (
            f"a sparse clip's neighbours are up to {changes.reach} frames away, but flow reaches "
            f"{neighbours}: the consistency loss gets only about {neighbours / changes.reach:.0%} "
            "of its pairs",
            {"train.augmentation.reach": neighbours},
        )
    if changes.colour.is_on and changes.colour.drawn_for == "frame":
        yield (
            "each frame gets other colours, which the consistency loss takes for errors",
            {"train.augmentation.colour.drawn_for": "clip"},
        )


def risk_notes(params: Params) -> list[str]:
    """Return a line for each of the `risks`, with the option that avoids it."""
    return [f"{what}. Use `{as_options(fix)}`" for what, fix in risks(params)]
