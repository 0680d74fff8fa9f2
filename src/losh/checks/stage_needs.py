"""What train and evaluate would refuse of the data and the scoring, for check to refuse first."""

import math
from itertools import product

from losh.bases.released.sizes import is_as_released, sides_on
from losh.checks.models import scored_files
from losh.core.params import DatasetParams, MovingShapesParams, Params
from losh.core.params.risks import require_text_rate
from losh.errors import UserError
from losh.networks.losh.header import CHOOSES_FOR, FALLBACK, require_base, require_window
from losh.train.features.check import JHMDB_SIZE


def require_settings(params: Params) -> None:
    """Refuse all that the parameters alone tell. A plain loop runs these checks too."""
    require_text_rate(params)
    require_scoring(params)
    require_long_sides(params)
    require_training_data(params)
    _require_one_side_of_jhmdb(params)


def require_scored_model(params: Params) -> None:
    """Refuse, by a UserError, a model to score whose base or window differs, or size is unknown."""
    config = scored_files(params).get("train.start_from", {})
    if config:
        require_base(params.train.start.file, config, params.model.base)
    for dataset in params.datasets.values() if is_as_released(config) else ():
        sides_on(config, dataset.kind, params.evaluate)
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
    least = params.pipeline.min_side
    if train.epochs and (scoring.short_side or least) < least:
        raise UserError(
            f"params.yaml: evaluate.short_side is {scoring.short_side} px, but "
            f"{params.model.base} needs at least {least}",
            "Raise it",
            {"evaluate.short_side": least},
        )


def require_training_data(params: Params) -> None:
    """Refuse datasets that cannot give what the training draws."""
    clips = params.train.augmentation.clips
    is_sparse = clips != "windows" and not params.pipeline.is_dense
    for name in params.train.datasets if params.train.epochs else ():
        dataset = params.datasets[name]
        if is_sparse and params.frames.keep != "all" and _has_windows(name, params):
            raise UserError(
                f"params.yaml: train.augmentation.clips is {clips}, but frames.keep stores only "
                f"the frames of {name} that are near an annotation",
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
        if params.model.base == "objects" and not _has_boxes(dataset.kind):
            raise UserError(
                f"params.yaml: model.base objects trains on boxes and classes, and {name} has none",
                "See `losh recipe losh_objects`",
            )


def _require_one_side_of_jhmdb(params: Params) -> None:
    """Refuse halves that are swapped in one dataset only: it would score the training's clips."""
    splits = {
        name: getattr(one, "split", "")
        for name, one in params.datasets.items()
        if one.kind in ("jhmdb_sentences", "jhmdb_pairs")
    }
    trained = [name for name in params.train.datasets if name in splits and params.train.epochs]
    for source, (name, split) in product(trained, splits.items()):
        if (split == "swapped") != (splits[source] == "swapped"):
            raise UserError(
                f"params.yaml: {name} has the split {split}, and {source} has {splits[source]}, so "
                "clips of the training would be scored",
                "Set both to swapped, or neither",
                {f"datasets.{one}.split": "swapped" for one in splits},
            )


def require_long_sides(params: Params) -> None:
    """Refuse a limit of the long side that would shrink the short one below what the base takes."""
    train, changes = params.train, params.train.augmentation
    scored = max(map(_aspect, params.datasets.values()))
    trained = max(_aspect(params.datasets[name]) for name in train.datasets)
    if changes.pairs.probability:
        _require_wide_pairs(params)
        trained = 2 * min(changes.pairs.aspect or trained, trained)
    limits = {
        "train.long_side": (train.long_side, max(trained, scored)),
        "train.augmentation.long_side": (changes.long_side, trained),
        "evaluate.long_side": (params.evaluate.long_side, scored),
    }
    if (crop := changes.crop).probability:
        widest = crop.sides[1] / crop.sides[0]
        limits["train.augmentation.crop.final_long_side"] = crop.final_long_side, widest
    for key, (limit, aspect) in limits.items() if train.epochs else ():
        if limit and limit < (needed := math.ceil(params.pipeline.min_side * aspect)):
            raise UserError(
                f"params.yaml: {key} is {limit} px, which leaves these frames a short side below "
                f"the {params.pipeline.min_side} px that {params.model.base} needs",
                "Raise it",
                {key: needed},
            )


def _require_wide_pairs(params: Params) -> None:
    changes, least = params.train.augmentation, params.pipeline.min_side
    height = min(changes.short_sides or [params.train.short_side])
    cells = math.ceil(least / 8)  # each of the two clips is cut to whole cells of 4 px
    if (
        (aspect := changes.pairs.aspect)
        and params.train.epochs
        and round(aspect * height / 4) < cells
    ):
        raise UserError(
            f"params.yaml: train.augmentation.pairs.aspect is {aspect}, which makes a pair "
            f"narrower than the {least} px that {params.model.base} needs",
            "Raise it",
            {"train.augmentation.pairs.aspect": None},
            {"train.short_side": math.ceil(4 * cells / aspect)},
        )


def _aspect(dataset: DatasetParams) -> float:
    """Return the long side of a dataset's frames over the short one; 1 if only its files tell."""
    if isinstance(dataset, MovingShapesParams):
        return max(dataset.width / dataset.height, dataset.height / dataset.width)
    single = JHMDB_SIZE[1] / JHMDB_SIZE[0]
    return {"jhmdb_sentences": single, "jhmdb_pairs": 2 * single}.get(dataset.kind, 1)


def _has_boxes(kind: str) -> bool:
    from losh.data.datasets.reader import DatasetReader, reader_class  # imports OpenCV

    return reader_class(kind).boxes is not DatasetReader.boxes


def _has_windows(name: str, params: Params) -> bool:
    from losh.checks.sizes import has_windows  # imports OpenCV

    return has_windows(name, params)
