"""What train and evaluate would refuse of the data and the scoring, for check to refuse first."""

from losh.commands.models import scored_files
from losh.core.params import Params
from losh.errors import UserError
from losh.networks.losh.header import CHOOSES_FOR, FALLBACK, require_base, require_window


def require_scored_model(params: Params) -> None:
    """Refuse, by a UserError, a base or a window that is not that of a model to score."""
    config = scored_files(params).get("train.start_from", {})
    if config:
        require_base(params.train.start.file, config, params.model.base)
    if config.get("window") in (None, params.frames.window) or {CHOOSES_FOR, FALLBACK} & {*config}:
        return
    if any(_has_windows(name, params) for name in params.datasets):
        require_window(config, params.frames.window)


def require_scoring(params: Params) -> None:
    """Refuse before the training an epoch or an input size that evaluate could not score."""
    scoring, train = params.evaluate, params.train
    if train.start.masks:
        return
    if isinstance(scoring.epoch, int) and scoring.epoch not in train.kept_epochs:
        raise UserError(
            f"params.yaml: evaluate.epoch is {scoring.epoch}, but train.keep_every keeps no such "
            f"epoch (kept: {', '.join(map(str, train.kept_epochs[:20])) or 'none'})",
            "Name a kept one, last, or null for the best",
            {"train.keep_every": 1},
            {"evaluate.epoch": None},
        )
    for key in ("short_side", "long_side") if train.epochs else ():
        if (side := getattr(scoring, key)) and side < params.pipeline.min_side:
            raise UserError(
                f"params.yaml: evaluate.{key} is {side} px, but {params.model.base} needs at "
                f"least {params.pipeline.min_side}",
                "Raise it",
                {f"evaluate.{key}": params.pipeline.min_side},
            )


def require_training_data(params: Params) -> None:
    """Refuse datasets that cannot give what the training draws."""
    is_sparse = params.train.augmentation.clips == "sparse" and not params.pipeline.is_dense
    for name in params.train.datasets if params.train.epochs else ():
        dataset = params.datasets[name]
        if is_sparse and params.frames.keep != "all" and _has_windows(name, params):
            raise UserError(
                "params.yaml: train.augmentation.clips is sparse, but frames.keep stores only the "
                f"frames of {name} that are near an annotation",
                "Set frames.keep to all",
                {"frames.keep": "all"},
                {"train.augmentation.clips": "windows"},
            )
        if dataset.kind == "jhmdb_sentences" and getattr(dataset, "split", "") == "published":
            raise UserError(
                f"params.yaml: train.datasets names {name}, whose published split has only tests",
                f"Set datasets.{name}.split to halves",
                {f"datasets.{name}.split": "halves"},
            )
        if params.model.base == "objects" and not dataset.kind.startswith("refcoco"):
            raise UserError(
                f"params.yaml: model.base objects trains on boxes and classes, and {name} has none",
                "See `losh recipe losh_objects`",
            )


def _has_windows(name: str, params: Params) -> bool:
    from losh.commands.sizes import has_windows  # imports OpenCV

    return has_windows(name, params)
