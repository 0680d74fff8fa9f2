"""Stage evaluate: score the trained model on one dataset by its published protocol.

`protocols` chooses the samples. `annotated_frames` (IoU, mAP) or `videos` (J and F) scores the
masks, which `losh.inference` predicts.
"""

from collections.abc import Callable
from dataclasses import dataclass, fields
from functools import partial
from pathlib import Path
from typing import Any

import pandas as pd

from losh.core.media.stores import FrameStore
from losh.core.params import EvaluateParams, Params, ZeroShotParams
from losh.core.runtime.distributed import require_shared_folder, stop
from losh.core.runtime.distributed import start as start_processes
from losh.core.runtime.files import content_digest, resolve_in_repo
from losh.core.runtime.hub import model_file
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.precision import tf32_products
from losh.core.runtime.stage import scratch_of
from losh.data.clips.samples import read_expressions
from losh.errors import UserError
from losh.evaluate.given_masks import GivenMasks
from losh.evaluate.main_scores import GIVEN
from losh.evaluate.mask_files import MASKS_ZIP, merge_submissions
from losh.evaluate.protocols import protocol_of
from losh.evaluate.result_files import rounded as rounded
from losh.evaluate.result_files import write_result
from losh.evaluate.setup import DatasetSetup, Result
from losh.evaluate.shards import resumable
from losh.evaluate.subset import mark_trial
from losh.evaluate.untrained import score_untrained
from losh.inference.factory import Options, make_segmenter
from losh.inference.segmenter import Segmenter
from losh.networks.losh.checkpoint import read_model_file
from losh.networks.losh.header import CHOOSES_FOR, FALLBACK, FINE_TUNED, GIVEN_MASKS

_Scored = tuple[DatasetSetup, Result]
"""The setup with the model that was scored, and its result."""


@dataclass(frozen=True)
class _Request:
    """The dataset's name and the model to score; see the arguments of `evaluate`."""

    name: str
    model: Path
    config: dict[str, Any]
    """The model file's configuration."""
    zero_shot: ZeroShotParams
    start: Path | None
    scratch: Path
    has_others: bool

    @property
    def masks(self) -> Path | None:
        """The path of another method's masks, if the model file names these instead of weights."""
        given = self.config.get(GIVEN_MASKS)
        return resolve_in_repo(Path(given["path"])) if given else None


def evaluate_dataset(params: Params, name: str) -> None:
    """Run the stage in one of its processes."""
    scores = evaluate(
        name,
        params.evaluate,
        zero_shot=params.zero_shot,
        start=params.train.start.file,
        scratch=scratch_of(params),
        has_others=len(params.datasets) > 1,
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
        zero_shot: the section that sets up SAM 2 for `params.refine`; None: its defaults.
        start: the file of `train.start_from`, for `params.untrained`.
        scratch: keeps the finished videos, and the scores before training.
        has_others: whether there are other datasets. Another method's masks may then omit this one.
    """
    processes = start_processes()
    try:
        # The dataset's frames and the model file.
        out = root / "evaluate" / name
        require_shared_folder(out, processes)
        store = FrameStore(root / "frames" / name)
        data = DatasetSetup(store, root, params, processes, out)
        path = model_file(Path(model or root / "model" / "model.safetensors"))
        config = read_model_file(path, weights=False)[0] if path.is_file() else {}
        if GIVEN_MASKS not in config:
            path = _file_of_epoch(path, params.epoch)
        zero_shot = zero_shot or ZeroShotParams()
        request = _Request(name, path, config, zero_shot, start, scratch, has_others)

        with resumable(data, path, request.masks, zero_shot, scratch) as data:
            # Prediction and scores: `_score_network`, except for given masks and the tool's models.
            score = _kind_of_evaluation(config, data.protocol)
            setup, result = score(data, request)

            _write_masks(setup)
            return write_result(setup, result, name, metrics) if processes.is_main else {}
    finally:
        stop()


def _score_network(data: DatasetSetup, request: _Request) -> _Scored:
    """Score a network or a zero-shot model and, if asked, the weights before training."""
    setup = data.with_model(_segmenter(data, request, request.model))
    protocol, expressions = protocol_of(data.store.index), _expressions(data, request)
    is_fine_tuned = setup.model.network and request.config.get(FINE_TUNED)
    with tf32_products(data.params.tf32):
        result = protocol.evaluate(setup, expressions, request.name)
        if data.params.untrained and request.start and is_fine_tuned:
            make = partial(_start_segmenter, data, request, request.start)
            identity = content_digest(request.start), request.zero_shot.model_dump()
            before = score_untrained(setup, protocol, expressions, make, identity, request.scratch)
            before.add_to(result)
    return setup, result


def _kind_of_evaluation(
    config: dict[str, Any], protocol: str
) -> Callable[[DatasetSetup, _Request], _Scored]:
    """Choose how to score, by the model file's configuration and the dataset's protocol."""
    if GIVEN_MASKS in config:
        return _score_given_masks
    if CHOOSES_FOR in config and protocol == "refcoco":
        return _score_boxes
    if FALLBACK in config:
        return _score_with_fallback
    return _score_network


def _score_given_masks(data: DatasetSetup, request: _Request) -> _Scored:
    """Score another method's masks."""
    assert request.masks is not None
    masks = GivenMasks(request.masks, data.store, skips=data.params.on_error == "skip")
    setup, given = data.with_model(masks), request.config[GIVEN_MASKS]
    if request.has_others and not masks.files.mentions(data.store.videos):
        result, notes = Result(), [f"it has no video of {request.name}, which gets no scores"]
    else:
        protocol, notes = protocol_of(data.store.index, given["whole_videos"]), masks.layout.notes
        result = protocol.evaluate(setup, _expressions(data, request), request.name)
    for note in notes if data.processes.is_main else ():
        print(f"note: {request.masks}: {note}")
    result.metrics[GIVEN] = given["path"]
    return setup, result


def _score_boxes(data: DatasetSetup, request: _Request) -> _Scored:
    """Score a chooser by the boxes that it picks among cached detections."""
    from losh.video_tool.evaluate.boxes import evaluate_boxes  # imports the detectors

    if not data.processes.is_main:  # one process needs only seconds
        return data, Result()
    if data.params.write_masks:
        print(f"note: this model is scored on {request.name} by boxes, so no masks are written")
    rule, device = data.params.rule, data.processes.device
    return data, evaluate_boxes(request.model, request.name, data.root, rule, device)


def _score_with_fallback(data: DatasetSetup, request: _Request) -> _Scored:
    """Score a model of `train.fallback` and, if asked, the untrained model alone."""
    from losh.video_tool.evaluate.subjects import evaluate_with_fallback  # imports the chooser

    setup = data.with_model(_segmenter(data, request, request.model))
    expressions = _expressions(data, request)
    with tf32_products(data.params.tf32):
        return setup, evaluate_with_fallback(setup, expressions, request.name, request.scratch)


def _segmenter(data: DatasetSetup, request: _Request, file: Path) -> Segmenter:
    """Load a model file with the settings of the section `evaluate`."""
    options = Options(
        data.protocol,
        protocol_of(data.store.index).own_data,
        stored=data.root / "candidates" / request.name,
        zero_shot=lambda: request.zero_shot,
        **data.params.model_dump(include={option.name for option in fields(Options)}),
    )
    return make_segmenter(file, data.processes.device, options)


def _start_segmenter(data: DatasetSetup, request: _Request, file: Path) -> Segmenter:
    """Load the weights before training, for the windows that the training gave them."""
    segmenter = _segmenter(data, request, file)
    if segmenter.network:
        segmenter.network.config["window"] = request.config["window"]
    return segmenter


def _expressions(data: DatasetSetup, request: _Request) -> pd.DataFrame:
    return read_expressions(data.root / "short_text" / f"{request.name}.csv")


def _write_masks(setup: DatasetSetup) -> None:
    """Join the masks of all processes' finished batches and videos in masks.zip, if asked."""
    parts = [file for files in setup.processes.gather(setup.finished.files) for file in files]
    if setup.processes.is_main:
        (setup.out / MASKS_ZIP).unlink(missing_ok=True)  # DVC removes it, torchrun does not
        if setup.params.write_masks and parts:
            merge_submissions(parts, setup.out / MASKS_ZIP)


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
