"""Stage evaluate: score the trained model on one dataset by its published protocol.

`protocols` chooses the samples. `annotated_frames` (IoU, mAP) or `videos` (J and F) scores the
masks, which `losh.inference` predicts.
"""

from functools import partial
from pathlib import Path
from typing import Any

from losh.core.media.stores import FrameStore
from losh.core.params import EvaluateParams, Params, ZeroShotParams
from losh.core.runtime.distributed import require_shared_folder, stop
from losh.core.runtime.distributed import start as start_processes
from losh.core.runtime.files import content_digest
from losh.core.runtime.hub import model_file
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.precision import tf32_products
from losh.core.stage.entry import scratch_of
from losh.errors import UserError
from losh.evaluate.given_masks import GivenMasks
from losh.evaluate.main_scores import GIVEN, LOWERED
from losh.evaluate.mask_files import MASKS_ZIP, merge_submissions
from losh.evaluate.protocols import protocol_of
from losh.evaluate.request import Request, Scored
from losh.evaluate.result_files import has_own_files, write_result
from losh.evaluate.setup import DatasetSetup, Result
from losh.evaluate.shards import resumable
from losh.evaluate.subset import mark_trial
from losh.evaluate.untrained import score_untrained
from losh.inference.cached_features import open_features
from losh.inference.segmenter import Segmenter
from losh.model_kinds import kind_of
from losh.networks.losh.checkpoint import read_model_file
from losh.networks.losh.header import FINE_TUNED, GIVEN_MASKS


def evaluate_dataset(params: Params, name: str) -> None:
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
        scratch: keeps the finished videos, and the scores before training.
        has_others: whether there are other datasets. Another method's masks may then omit this one.
        keeps: keep the scored videos for later evaluations. Only a stage can: it sees all the code
            that runs, and a program may change that code in memory.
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
        runs_tool = any(kind_of(file, params).runs_tool for file in (path, start) if file)
        settings = zero_shot if runs_tool else None
        request = Request(name, path, config, settings, start, scratch, has_others)

        # Prediction and scores.
        with resumable(data, path, request.masks, settings, scratch, keeps) as data:
            setup, result = kind_of(path).part("scorer", score_network)(data, request)
            _write_masks(setup)
            scores = write_result(setup, result, name, metrics) if processes.is_main else {}
            data.finished.stays &= LOWERED not in scores and not has_own_files(out)
            return scores
    finally:
        stop()


def score_network(data: DatasetSetup, request: Request) -> Scored:
    """Score a model by the dataset's protocol and, if asked, the weights before training."""
    setup = data.with_model(request.segmenter(data))
    protocol, expressions = protocol_of(data.store.index), request.expressions(data)
    is_fine_tuned = setup.model.network and request.config.get(FINE_TUNED)
    with tf32_products(data.params.tf32):
        result = protocol.evaluate(setup, expressions, request.name)
        if data.params.untrained and request.start and is_fine_tuned:
            make = partial(_start_segmenter, data, request, request.start)
            settings = request.settings.model_dump() if request.settings else None
            identity = content_digest(request.start), settings
            try:
                before = score_untrained(
                    setup, protocol, expressions, make, identity, request.scratch
                )
                before.add_to(result)
            except _UnfitStart as error:
                if data.processes.is_main:
                    print(f"note: there are no scores before training, since {error}")
    return setup, result


def score_given_masks(data: DatasetSetup, request: Request) -> Scored:
    """Score another method's masks."""
    assert request.masks is not None
    masks = GivenMasks(request.masks, data.store, skips=data.params.on_error == "skip")
    setup, given = data.with_model(masks), request.config[GIVEN_MASKS]
    if request.has_others and not masks.files.mentions(data.store.videos):
        result, notes = Result(), [f"it has no video of {request.name}, which gets no scores"]
    else:
        protocol, notes = protocol_of(data.store.index, given["whole_videos"]), masks.layout.notes
        result = protocol.evaluate(setup, request.expressions(data), request.name)
    for note in notes if data.processes.is_main else ():
        print(f"note: {request.masks}: {note}")
    result.metrics[GIVEN] = given["path"]
    return setup, result


class _UnfitStart(Exception):
    """The start has other layers or frozen encoders, as `train.start_without` allows."""


def _start_segmenter(data: DatasetSetup, request: Request, file: Path) -> Segmenter:
    """Load the weights before training, for the windows that the training gave them."""
    try:
        segmenter = request.segmenter(data, file)
        if segmenter.network:
            segmenter.network.config["window"] = request.config["window"]
            predictor = segmenter.network.predictor
            open_features(predictor.model, predictor.input_size, data.root, [request.name])
    except UserError as error:
        raise _UnfitStart(error.what) from None
    return segmenter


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
