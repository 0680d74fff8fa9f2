"""Stage evaluate: score the trained model on one dataset by its published protocol.

`predict_and_score` takes the two steps in turn. The stage, the scores before training and
`losh score` all go through it.
"""

from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pandas as pd

from losh.core.given_files import files_digest
from losh.core.media.stores import FrameStore
from losh.core.params import EvaluateParams, Params, ZeroShotParams
from losh.core.reuse.cache_key import Edited, StartingCode, say_reused
from losh.core.runtime.files import is_file
from losh.core.runtime.hashes import content_digest, fingerprint
from losh.core.runtime.hub import model_file
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.locks import prune
from losh.core.runtime.progress import without_status
from losh.core.runtime.ranks import require_shared_folder
from losh.core.stage.entry import scratch_of
from losh.errors import UserError
from losh.evaluate.cases import samples_of_strips
from losh.evaluate.given_masks import GivenMasks
from losh.evaluate.learnt import learnt_videos, without_videos
from losh.evaluate.main_scores import GIVEN, READ_AS
from losh.evaluate.mask_files import MASKS_ZIP, manifests_of, merge_submissions
from losh.evaluate.masks import KeptMasks
from losh.evaluate.metric_names import require_free_names
from losh.evaluate.protocols import Protocol, protocol_of
from losh.evaluate.request import Request, Scored
from losh.evaluate.result_files import write_result
from losh.evaluate.scored_folders import finished_parts
from losh.evaluate.setup import Result, Setup
from losh.evaluate.strip_streams import predict_streams
from losh.evaluate.subset import mark_trial
from losh.evaluate.untrained import Untrained, without_outputs
from losh.inference.finished_parts import FinishedParts, Part
from losh.inference.job import Job
from losh.model_kinds import kind_of
from losh.networks.found_file import ModelFile
from losh.networks.losh.header import FINE_TUNED, GIVEN_MASKS, config_of


def run_stage(params: Params, name: str, code: StartingCode) -> None:
    """Run the stage in one of its processes."""
    scores = evaluate(
        name,
        params.evaluate,
        zero_shot=params.zero_shot,
        start=params.train.start.file,
        scratch=scratch_of(params),
        has_others=len(params.datasets) > 1,
        keeps=True,
        code=code,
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
    code: StartingCode | None = None,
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
        code: see `Job`.
    """
    from losh.core.runtime import distributed  # imports torch, which `losh score` may do without

    processes = distributed.start()
    try:
        out = root / "evaluate" / name
        require_shared_folder(out, processes)
        data = Setup(FrameStore(root / "frames" / name), root, params, processes, out)
        path = model_file(Path(model or root / "model" / "model.safetensors"))
        if not (given := config_of(path).get(GIVEN_MASKS, {})):
            path = _file_of_epoch(path, params.epoch)
        file = ModelFile.of(path)
        data, marks = without_videos(data, learnt_videos(data, file.config))
        zero_shot = zero_shot or ZeroShotParams()
        job = Job(file, params, data.store, root, processes.device, zero_shot, scratch, code=code)
        request = Request(job, start, has_others, keeps, given.get("whole_videos", False))
        setup, result = kind_of(path).part("scorer", score_model)(data, request)
        result.metrics |= marks
        return write_result(setup, result, metrics) if processes.is_main else {}
    finally:
        distributed.stop()


def score_model(data: Setup, request: Request) -> Scored:
    """Score a model or given masks and, if asked, the weights before training."""
    if request.masks:
        return _score_given(replace(data, submits=False), request, request.masks)
    job, (setup, result) = request.job, predict_and_score(data, request)
    is_tuned = job.has_network and job.model.config.get(FINE_TUNED)
    if data.params.untrained and request.start and is_tuned:
        # For the windows that the training gave them.
        file, window = ModelFile.of(request.start), job.model.config["window"]
        start = replace(job, model=replace(file, config=file.config | {"window": window}))
        if _can_run(start, data):
            score_untrained(data, replace(request, job=start)).add_to(result)
    return setup, result


def predict_and_score(
    data: Setup, request: Request, expressions: pd.DataFrame | None = None, title: str = ""
) -> tuple[Setup, Result]:
    """Predict the masks of a dataset's expressions, and score them, as far as neither is kept.

    Args:
        expressions: None: all.
        title: follows the dataset's name in messages.
    """
    require_free_names()
    job, processes, out = request.job, data.processes, data.root / "evaluate" / data.name
    protocol = protocol_of(data.store.index, request.whole_videos)
    table = data.expressions() if expressions is None else expressions
    name, code = request.folder_name(), request.scoring_digest()
    with finished_parts(job.scratch, name, processes, out, request.keeps) as scores:
        kept = FinishedParts(scores.folder, out)
        masks = predict_dataset(data, request, protocol, table, kept)
        setup = replace(data, masks=masks, finished=scores, code=code, job=job, streams={})
        result = score(setup, protocol, table, title, kept.reused)
        for sample in samples_of_strips(data, result.rows) if processes.is_main else ():
            setup.streams[sample] = predict_streams(job, sample, kept)
    return setup, result


def predict_dataset(
    data: Setup,
    request: Request,
    protocol: Protocol,
    table: pd.DataFrame,
    kept: FinishedParts,
) -> KeptMasks:
    """Put the masks that a protocol needs into a model's folder, each process its share."""
    own = [
        request.predict(
            request.job, protocol.wanted(data, rows), protocol.form, kept, data.processes
        )
        for rows in protocol.parts(table).values()
    ]
    assert kept.folder is not None
    return KeptMasks(kept.folder, (one for some in data.processes.gather(own) for one in some))


def score(
    setup: Setup, protocol: Protocol, table: pd.DataFrame, title: str = "", kept_masks: int = 0
) -> Result:
    """Score the masks of a dataset's expressions, as far as their scores are not kept.

    Args:
        kept_masks: how many videos or batches this process did not predict, for the message.
    """
    result = protocol.score_dataset(setup, table, f"{setup.name} {title}".strip())
    if "recording" in table:  # not kept with the scores, since it only decides their intervals
        named = dict(zip(table["video"], map(quote, table["recording"]), strict=True))
        result.rows = [replace(row, sources=named[row.video] or None) for row in result.rows]
    shares = setup.processes.gather((setup.finished.files, setup.finished.reused, kept_masks))
    if setup.processes.is_main:
        files, scores, masks = zip(*shares, strict=True)
        _write_masks(setup, parts := [file for some in files for file in some])
        more = max(0, min(sum(masks), len(parts)) - sum(scores))
        _say_reused(setup.name, title, len(parts), sum(scores), more)
    return result


def score_untrained(
    data: Setup, request: Request, expressions: pd.DataFrame | None = None
) -> Untrained:
    """Score a training's start or a model's part, without outputs; experiments share the work."""
    title = f"by {request.job.part} alone" if request.job.part else "before training"
    with without_outputs(data) as plain, without_status():
        return Untrained(predict_and_score(plain, request, expressions, title)[1])


def _score_given(data: Setup, request: Request, path: Path) -> Scored:
    require_free_names()
    job, processes, table = request.job, data.processes, data.expressions()
    digest, masks = files_digest(path, job.scratch), GivenMasks(path, data)
    if request.has_others and not masks.files.mentions(data.store.videos):
        setup, result = replace(data, masks=masks), Result()
        if processes.is_main:
            print(f"note: {path}: it has no video of {data.name}, which gets no scores")
    else:
        # How the files are named is told from all videos and sentences together.
        asked = content_digest(data.store.root / "index.json"), table.to_csv()
        name = fingerprint(request.scoring_digest(), digest, asked, masks.skips, request.keeps)
        out = data.root / "evaluate" / data.name
        with finished_parts(job.scratch, name, processes, out, request.keeps) as scores:
            setup = replace(data, masks=masks, finished=scores)
            try:
                notes = _check_once(masks, table, FinishedParts(scores.folder))
                result = score(setup, protocol_of(data.store.index, request.whole_videos), table)
            finally:  # also after Ctrl-C
                if scores.folder and files_digest(path, job.scratch) != digest:
                    prune(scores.folder, keep=set())
                    raise UserError(f"{path} changed while it was scored", "Run the command again")
        read_as = "; ".join(dict.fromkeys(notes + masks.notes))
        result.metrics |= {READ_AS: read_as} if read_as else {}
    result.metrics[GIVEN] = job.model.config[GIVEN_MASKS]["path"]
    return setup, result


def _check_once(masks: GivenMasks, table: pd.DataFrame, kept: FinishedParts) -> list[str]:
    """Check given masks, unless the same have passed on the same labels; return their notes."""
    if (part := kept.read("checked", list[str])) is None:
        masks.check(table)
        part = Part(masks.notes)
        if masks.data.processes.is_main:
            kept.write("checked", part)
    return part.values


def _can_run(start: Job, data: Setup) -> bool:
    """Return False if it has other layers or frozen encoders, as `train.start_without` allows."""
    from losh.inference.cached_features import open_features

    try:
        if network := start.segmenter.network:
            predictor = network.predictor
            open_features(predictor.model, predictor.input_size, data.root, [data.name])
    except Edited:
        raise
    except UserError as error:
        if data.processes.is_main:
            print(f"note: there are no scores before training, since {error.what}")
        return False
    return True


def _write_masks(setup: Setup, parts: list[Path]) -> None:
    """Join the masks of all processes' scored batches and videos in masks.zip, if asked."""
    (setup.out / MASKS_ZIP).unlink(missing_ok=True)  # DVC removes it, torchrun does not
    if setup.params.write_masks and parts:
        manifests = manifests_of(setup.store.index, setup.expressions())
        merge_submissions(
            [x for x in parts if x.suffix == ".zip"], setup.out / MASKS_ZIP, manifests
        )


def _say_reused(name: str, title: str, total: int, scores: int, masks: int) -> None:
    if scores or masks:
        what = f"the scores of {scores} of {total} videos or batches {title}".strip()
        say_reused(f"evaluate@{name}", what + f", and the masks of {masks} more" * bool(masks))


def epoch_file(epoch: int | str) -> str:
    """Return the name of the file in data/model that `evaluate.epoch` names."""
    return "last.safetensors" if epoch == "last" else f"epoch_{epoch}.safetensors"


def _file_of_epoch(best: Path, epoch: int | str | None) -> Path:
    """Return the model file that `evaluate.epoch` names."""
    if epoch is None:
        return best
    path = best.with_name(epoch_file(epoch))
    if not is_file(path):
        kept = [file.stem.removeprefix("epoch_") for file in best.parent.glob("epoch_*")]
        choices = ", ".join(["null", "last", *sorted(kept, key=lambda k: (len(k), k))])
        raise UserError(
            f"evaluate.epoch is {epoch}, but there is no {path}",
            f"Take one of {choices}. train.keep_every keeps more epochs of a training",
        )
    return path
