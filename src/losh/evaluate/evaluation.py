"""Stage evaluate: score the trained model on one dataset by its published protocol.

`score_masks` joins the two steps. The stage, the scores before training, given masks and
`losh score` all go through it.
"""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pandas as pd

from losh.core.media.stores import FrameStore
from losh.core.params import EvaluateParams, Params, ZeroShotParams
from losh.core.reuse.cache_key import say_reused
from losh.core.runtime.distributed import require_shared_folder, stop
from losh.core.runtime.distributed import start as start_processes
from losh.core.runtime.hashes import fingerprint
from losh.core.runtime.hub import model_file
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.precision import tf32_products
from losh.core.stage.entry import scratch_of
from losh.errors import UserError
from losh.evaluate.given_masks import GivenMasks
from losh.evaluate.main_scores import GIVEN
from losh.evaluate.mask_files import MASKS_ZIP, merge_submissions
from losh.evaluate.masks import MaskSource
from losh.evaluate.predicting import ModelMasks
from losh.evaluate.protocols import protocol_of
from losh.evaluate.request import Request, Scored
from losh.evaluate.result_files import write_result
from losh.evaluate.score_cache import FinishedParts, finished_parts
from losh.evaluate.setup import DatasetSetup, ModelSetup, Result
from losh.evaluate.subset import mark_trial
from losh.evaluate.untrained import Untrained, without_outputs
from losh.inference.cached_features import open_features
from losh.inference.segmenter import Segmenter
from losh.model_kinds import kind_of
from losh.networks.losh.checkpoint import read_model_file
from losh.networks.losh.header import FINE_TUNED, GIVEN_MASKS


def run_stage(params: Params, name: str) -> None:
    """Run the stage in one of its processes."""
    scores = evaluate(
        name,
        params.evaluate,
        zero_shot=params.zero_shot,
        start=params.train.start.file,
        scratch=scratch_of(params),
        has_others=len(params.datasets) > 1,
        keeps=True,
    )
    mark_trial(scores, name, params.trial)


def evaluate(
    name: str,
    params: EvaluateParams,
    root: Path = Path("data"),
    metrics: Path = Path("metrics"),
    model: Path | None = None,
    zero_shot: ZeroShotParams | None = None,
    start: Path | None = None,
    scratch: Path = SCRATCH,
    has_others: bool = False,
    keeps: bool = False,
) -> dict[str, Any]:
    """Score data/model/model.safetensors (or `model`) on dataset `name`.

    Writes metrics/eval/<name>.json, its main scores to metrics/main/, metrics/plots/<name>/ (for
    `dvc plots`) and data/evaluate/<name>/: the table of samples, each score's interval, pictures,
    strips for the report, a submission, and the masks if they are wanted. An interrupted
    evaluation resumes.

    Args:
        name: of the dataset.
        params: the section `evaluate`.
        root: the folder data/.
        metrics: the folder metrics/.
        model: another model file.
        zero_shot: the video tool's section; None: its defaults.
        start: the file of `train.start_from`, for `params.untrained`.
        scratch: keeps each model's masks and scores.
        has_others: whether there are other datasets. Another method's masks may then omit this one.
        keeps: keep these for later evaluations. A user's program cannot, since it may change the
            code in memory.
    """
    processes = start_processes()
    try:
        out = root / "evaluate" / name
        require_shared_folder(out, processes)
        data = DatasetSetup(FrameStore(root / "frames" / name), root, params, processes, out)
        path = model_file(Path(model or root / "model" / "model.safetensors"))
        config = read_model_file(path, weights=False)[0] if path.is_file() else {}
        if not (given := config.get(GIVEN_MASKS, {})):
            path = _file_of_epoch(path, params.epoch)
        zero_shot, whole = zero_shot or ZeroShotParams(), given.get("whole_videos", False)
        request = Request(path, config, zero_shot, start, scratch, has_others, keeps, whole)
        setup, result = kind_of(path).part("scorer", score_model)(data, request)
        return write_result(setup, result, metrics) if processes.is_main else {}
    finally:
        stop()


def score_model(data: DatasetSetup, request: Request) -> Scored:
    """Score a model or given masks and, if asked, the weights before training."""
    if request.masks:
        return _score_given(replace(data, submits=False), request, request.masks)
    setup, result = score_masks(data, request, model := request.segmenter(data))
    if data.params.untrained and request.start and model.network and request.config.get(FINE_TUNED):
        # For the windows that the training gave them.
        config = read_model_file(request.start, weights=False)[0]
        config["window"] = request.config["window"]
        of_start = replace(request, model=request.start, config=config)
        if start := _load_start(data, of_start):
            score_untrained(data, of_start, start).add_to(result)
    return setup, result


def score_masks(
    data: DatasetSetup,
    request: Request,
    source: Segmenter | MaskSource,
    expressions: pd.DataFrame | None = None,
    title: str = "",
) -> tuple[ModelSetup, Result]:
    """Get the masks of a dataset's expressions, and score them; both only as far as none are kept.

    Args:
        source: the request's model, or given masks.
        expressions: None: all.
        title: follows the dataset's name in messages.
    """
    processes, protocol = data.processes, protocol_of(data.store.index, request.whole_videos)
    name = fingerprint(request.identity(data), request.keeps) if processes.is_main else ""
    out = data.root / "evaluate" / data.name
    with finished_parts(request.scratch, name, processes, out, request.keeps) as scores:
        masks = FinishedParts(scores.folder, out)
        if isinstance(source, Segmenter):
            source = ModelMasks(source, data.store, data.root, masks)
        setup = data.with_masks(source, scores)
        table = data.expressions() if expressions is None else expressions
        with tf32_products(data.params.tf32):
            result = protocol.score_dataset(setup, table, f"{data.name} {title}".strip())
        shares = processes.gather((scores.files, scores.reused, masks.reused))
        if processes.is_main:
            files, *counts = zip(*shares, strict=True)
            _write_masks(setup, parts := [file for some in files for file in some])
            _say_reused(data.name, title, len(parts), *map(sum, counts))
    return setup, result


def score_untrained(
    data: DatasetSetup, request: Request, model: Segmenter, expressions: pd.DataFrame | None = None
) -> Untrained:
    """Score a training's start or `request.part`, without outputs; experiments share the work."""
    title = f"by {request.part} alone" if request.part else "before training"
    with without_outputs(data) as plain:
        return Untrained(score_masks(plain, request, model, expressions, title)[1])


def _score_given(data: DatasetSetup, request: Request, path: Path) -> Scored:
    masks = GivenMasks(path, data)
    if request.has_others and not masks.files.mentions(data.store.videos):
        setup, result = data.with_masks(masks, FinishedParts()), Result()
        notes = [f"it has no video of {data.name}, which gets no scores"]
    else:
        notes = masks.layout.notes
        setup, result = score_masks(data, request, masks)
    for note in notes if data.processes.is_main else ():
        print(f"note: {path}: {note}")
    result.metrics[GIVEN] = request.config[GIVEN_MASKS]["path"]
    return setup, result


def _load_start(data: DatasetSetup, request: Request) -> Segmenter | None:
    """Return None if it has other layers or frozen encoders, as `train.start_without` allows."""
    try:
        segmenter = request.segmenter(data)
        if segmenter.network:
            segmenter.network.config["window"] = request.config["window"]
            predictor = segmenter.network.predictor
            open_features(predictor.model, predictor.input_size, data.root, [data.name])
    except UserError as error:
        if data.processes.is_main:
            print(f"note: there are no scores before training, since {error.what}")
        return None
    return segmenter


def _write_masks(setup: DatasetSetup, parts: list[Path]) -> None:
    """Join the masks of all processes' scored batches and videos in masks.zip, if asked."""
    (setup.out / MASKS_ZIP).unlink(missing_ok=True)  # DVC removes it, torchrun does not
    if setup.params.write_masks and parts:
        merge_submissions([x for x in parts if x.suffix == ".zip"], setup.out / MASKS_ZIP)


def _say_reused(name: str, title: str, total: int, scores: int, masks: int) -> None:
    if scores or masks:
        what = f"the scores of {scores} of {total} videos or batches {title}".strip()
        say_reused(f"evaluate@{name}", what + f", and the masks of {masks} more" * bool(masks))


def _file_of_epoch(best: Path, epoch: int | str | None) -> Path:
    """Return the model file that `evaluate.epoch` names."""
    if epoch is None:
        return best
    path = best.with_name("last.safetensors" if epoch == "last" else f"epoch_{epoch}.safetensors")
    if not path.is_file():
        kept = [file.stem.removeprefix("epoch_") for file in best.parent.glob("epoch_*")]
        choices = ", ".join(["null", "last", *sorted(kept, key=lambda k: (len(k), k))])
        raise UserError(
            f"evaluate.epoch is {epoch}, but there is no {path}",
            f"Take one of {choices}. train.keep_every keeps more epochs of a training",
        )
    return path
