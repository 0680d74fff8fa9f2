"""Stage evaluate: score the trained model on one dataset by its published protocol."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import fields
from functools import partial
from pathlib import Path
from typing import Any

from losh.core.media.stores import FrameStore
from losh.core.params import EvaluateParams, Params, ZeroShotParams
from losh.core.runtime.distributed import require_shared_folder, stop
from losh.core.runtime.distributed import start as start_processes
from losh.core.runtime.files import content_digest, resolve_in_repo
from losh.core.runtime.git import text_at
from losh.core.runtime.hub import model_file
from losh.core.runtime.precision import tf32_products
from losh.core.runtime.stage import (
    PARAMS,
    SCRATCH,
    fingerprint,
    keep_newest,
    scratch_of,
)
from losh.data.clips.samples import read_expressions
from losh.errors import UserError
from losh.evaluate.finished import finished_parts
from losh.evaluate.given_masks import GivenMasks
from losh.evaluate.identity import code_identity, input_identity
from losh.evaluate.main_scores import GIVEN
from losh.evaluate.mask_files import MASKS_ZIP, merge_submissions
from losh.evaluate.protocols import WHOLE_VIDEOS as WHOLE_VIDEOS
from losh.evaluate.protocols import protocol_of
from losh.evaluate.result_files import rounded as rounded
from losh.evaluate.result_files import write_plots as write_plots
from losh.evaluate.result_files import write_result
from losh.evaluate.result_files import write_rows as write_rows
from losh.evaluate.setup import DIGITS as DIGITS
from losh.evaluate.setup import EvaluationSetup, Result
from losh.evaluate.subset import marked
from losh.evaluate.untrained import score_untrained
from losh.masking.segmenters.factory import Options, make_segmenter
from losh.networks.losh.checkpoint import read_model_file
from losh.networks.losh.header import FINE_TUNED, GIVEN_MASKS
from losh.networks.pretrained.frozen.store import SCENES


def evaluate_dataset(params: Params, name: str) -> None:
    """Run the stage in one of its processes."""
    work = partial(
        evaluate,
        name,
        params.evaluate,
        zero_shot=params.zero_shot,
        start=params.train.start.file,
        scratch=scratch_of(params),
        has_others=len(params.datasets) > 1,
    )
    marked(work, name, params.trial)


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
    strips for the report, a submission, and the masks if they are wanted. A stopped evaluation
    resumes.

    Args:
        name: of the dataset.
        params: the section `evaluate`.
        root: the folder data/.
        metrics: the folder metrics/.
        model: another model file.
        zero_shot: the section that sets up SAM 2 for `params.refine`; None: its defaults.
        start: the file of `train.start_from`, for `params.untrained`.
        scratch: keeps the finished videos, and the scores before training.
        has_others: whether the run has further datasets. Given masks may then leave this one out.
    """
    processes = start_processes()
    try:
        out = root / "evaluate" / name
        require_shared_folder(out, processes)
        store = FrameStore(root / "frames" / name)
        setup = EvaluationSetup(None, store, root, params, processes, out)
        path = model_file(Path(model or root / "model" / "model.safetensors"))
        config = read_model_file(path, weights=False)[0] if path.is_file() else {}
        given, zero_shot = config.get(GIVEN_MASKS), zero_shot or ZeroShotParams()
        masks = resolve_in_repo(Path(given["path"])) if given else None
        path = path if given else _file_of_epoch(path, params.epoch)
        with _resumable(setup, path, masks, zero_shot, scratch):
            if given:
                result = _score_masks(setup, name, given, has_others)
            else:
                result = _score_model(setup, name, path, zero_shot, start, scratch)
            parts = [file for files in processes.gather(setup.finished.files) for file in files]
            if not processes.is_main:
                return {}
            (out / MASKS_ZIP).unlink(missing_ok=True)  # DVC removes it, torchrun does not
            if params.write_masks and parts:
                merge_submissions(parts, out / MASKS_ZIP)
            return write_result(setup, result, name, metrics)
    finally:
        stop()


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


@contextmanager
def _resumable(
    setup: EvaluationSetup,
    model: Path,
    masks: Path | None,
    zero_shot: ZeroShotParams,
    scratch: Path,
) -> Iterator[None]:
    """Keep the videos that the block finishes, until it has ended without an error."""
    processes, mark = setup.processes, ""
    if processes.is_main:
        code, values = code_identity(setup, model), text_at(None, str(PARAMS))
        mark = fingerprint(code, input_identity(setup, model, masks), zero_shot.model_dump())
    folder = resolve_in_repo(scratch / "evaluate") / "unfinished" / processes.gather(mark)[0]
    with finished_parts(folder, processes) as setup.finished:
        yield
        if not processes.is_main:
            return
        # After an edit meanwhile the stage fails, and undoing the edit must find the work.
        if code == code_identity(setup, model) and values == text_at(None, str(PARAMS)):
            keep_newest([folder], 0)


def _score_masks(
    setup: EvaluationSetup, name: str, given: dict[str, Any], has_others: bool
) -> Result:
    """Score the masks that a model file names under GIVEN_MASKS."""
    path, store = resolve_in_repo(Path(given["path"])), setup.store
    setup.model = masks = GivenMasks(path, store, skips=setup.params.on_error == "skip")
    if has_others and not masks.files.mentions(store.videos):
        result = Result()
        if setup.processes.is_main:
            print(f"note: {path} has no video of {name}, which therefore gets no scores")
    else:
        expressions = read_expressions(setup.root / "short_text" / f"{name}.csv")
        result = protocol_of(store.index, given["whole_videos"]).evaluate(setup, expressions, name)
    result.metrics[GIVEN] = given["path"]
    return result


def _score_model(
    setup: EvaluationSetup,
    name: str,
    path: Path,
    zero_shot: ZeroShotParams,
    start: Path | None,
    scratch: Path,
) -> Result:
    """Score a model file and, if that is asked, the start of its training."""
    root, params, device = setup.root, setup.params, setup.processes.device
    if (root / "features" / name / SCENES).is_file():
        from losh.evaluate.boxes import evaluate_boxes  # imports the detectors

        if not setup.processes.is_main:  # it takes seconds
            return Result()
        if params.write_masks:
            print(f"note: this model is scored on {name} by boxes, so no masks are written")
        return evaluate_boxes(path, name, root, params.rule, device)
    protocol = protocol_of(setup.store.index)
    options = Options(
        setup.protocol,
        protocol.own_data,
        stored=root / "candidates" / name,
        zero_shot=lambda: zero_shot,
        **params.model_dump(include={option.name for option in fields(Options)}),
    )
    setup.model = segmenter = make_segmenter(path, device, options)
    expressions = read_expressions(root / "short_text" / f"{name}.csv")
    is_fine_tuned = segmenter.network and segmenter.network.config.get(FINE_TUNED)
    with tf32_products(params.tf32):
        if hasattr(segmenter.tracker, "untrained"):
            from losh.evaluate.subjects import evaluate_with_fallback  # imports the chooser

            result = evaluate_with_fallback(setup, expressions, name, scratch)
        else:
            result = protocol.evaluate(setup, expressions, name)
        if params.untrained and start and is_fine_tuned:
            make = partial(make_segmenter, start, device, options)
            identity = content_digest(start), zero_shot.model_dump()
            score_untrained(setup, protocol, expressions, make, identity, scratch).add_to(result)
    return result
