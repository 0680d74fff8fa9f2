"""Score each model by the two steps of the stage evaluate, and show the comparison."""

import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import chdir, nullcontext, redirect_stdout
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pandas as pd

from losh.core.dotted import flat
from losh.core.params import Params
from losh.core.reuse.cache_key import StartingCode
from losh.core.runtime.layout import PARAMS, is_repository
from losh.core.runtime.machine import keep_freed_memory
from losh.core.runtime.manifests import require_replaceable
from losh.core.runtime.plugin import has_tool
from losh.core.runtime.progress import Progress, without_status
from losh.errors import UserError, some_of
from losh.evaluate.bootstrap import read_table
from losh.evaluate.evaluation import score_model
from losh.evaluate.main_scores import GIVEN, MARKS
from losh.evaluate.masks import NO_MASKS
from losh.evaluate.metric_names import require_free_names
from losh.evaluate.result_files import scores_of, write_rows
from losh.evaluate.setup import Setup
from losh.evaluate.untrained import without_outputs
from losh.experiments.model_use import how_to_use
from losh.experiments.score.datasets import Dataset, find_datasets
from losh.experiments.score.models import Candidate, find_candidate
from losh.experiments.score.pictures import Pictures
from losh.experiments.score.plan import Plan, choose_videos, plan_for, watching_reads
from losh.experiments.shown_masks import scored_masks
from losh.experiments.side_by_side import require_known
from losh.experiments.table.comparison import (
    Comparison,
    Run,
    compare_runs,
    deciding_first,
    labels_for,
    of_split,
)
from losh.experiments.table.files import require_outputs, write_output
from losh.experiments.table.layout import screen
from losh.model_kinds import kind_of
from losh.networks.losh.header import GIVEN_MASKS
from losh.report.scores import splits_of


@dataclass(frozen=True)
class Asked:
    """The arguments of `losh score`."""

    folder: Path | None
    names: Sequence[str]
    labels: Sequence[str]
    outputs: Sequence[Path]
    pictures: Path | None
    show: Sequence[str]
    split: str | None
    allow_missing: bool
    overwrite: bool


@dataclass(frozen=True)
class _Scored:
    plan: Plan
    setup: Setup
    scores: dict[str, Any]
    """As metrics/eval/D.json, not rounded."""
    samples: pd.DataFrame


def score_models(asked: Asked, code: StartingCode) -> None:
    """Run `losh score`: the table goes to stdout and to the outputs, all else to stderr.

    Args:
        code: as it was before this module was imported.

    Raises:
        UserError: a model or the data cannot be used, they or the code change meanwhile, or an
            output would replace the user's work.
    """
    require_outputs(asked.outputs, asked.overwrite)
    labels, pictures = labels_for(asked.names, asked.labels), Pictures(asked.pictures, asked.show)
    require_free_names()
    keep_freed_memory()
    above = () if PARAMS.exists() else Path.cwd().parents
    project = next(filter(is_repository, above), Path.cwd())
    here, comparisons = Path(os.path.relpath(Path.cwd(), project)), list[Comparison]()
    with (
        chdir(project),
        TemporaryDirectory(prefix="losh-") as copies,
        redirect_stdout(sys.stderr),
        without_status(),
    ):
        params, datasets = find_datasets(asked.folder and here / asked.folder)
        models = [find_candidate(name, Path(copies), here) for name in labels]
        for dataset in datasets:
            with dataset.opened(datasets) as has_masks:
                if has_masks:
                    ready = [one.on(dataset.given.kind, params, Path(copies)) for one in models]
                    given = dataset, ready, params, code, asked, len(datasets) > 1
                    try:
                        scored = _score(*given)
                    except UserError:
                        if not dataset.remove_damaged():
                            raise
                        scored = _score(*given)
                    has_details = any(x.suffix.lower() != ".tex" for x in asked.outputs)
                    comparisons += _compare(dataset, scored, labels, pictures, has_details)
                elif len(datasets) > 1:
                    print(f"note: {dataset.name} is left out, as it has no public test masks")
    if not comparisons:
        lack = f"no split {asked.split} has" if asked.split else "only training videos have"
        raise UserError(
            f"{', '.join(one.name for one in datasets)}: {lack} masks",
            "Put some videos into the split test. `dvc repro` writes a benchmark's submission",
        )
    print(screen(comparisons), flush=True)
    require_known(asked.show, pictures.datasets)
    for path in () if asked.overwrite else (*asked.outputs, *pictures.files):
        require_replaceable(path)  # the user may have saved one meanwhile
    for path in asked.outputs:
        write_output(path, comparisons)
    pictures.write()
    figures = [f"{len(pictures.files) // 2} figure(s) in {asked.pictures}"] * bool(asked.pictures)
    written = ", ".join([*map(str, asked.outputs), *figures])
    hint = "`-o FILE.md` has the scores by subject and sentence, and `--pictures DIR` the masks."
    print(f"wrote {written}" if written else hint, file=sys.stderr)


def _score(
    dataset: Dataset,
    models: list[Candidate],
    params: Params,
    code: StartingCode,
    asked: Asked,
    has_others: bool,
) -> list[_Scored]:
    """Prepare the data of all models, score all given masks, and only then run any model."""
    skipping = params.evaluate.model_copy(
        update={"on_error": "skip"} if asked.allow_missing else {}
    )
    of_masks, prepare = params.model_copy(update={"evaluate": skipping}), cache(dataset.prepare)
    plans = [
        plan_for(
            one, dataset, of_masks if GIVEN_MASKS in one.file.config else params, prepare, code
        )
        for one in models
    ]
    if not choose_videos(plans, asked.split, has_others):
        return []
    if names := [plan.model.name for plan in plans if plan.other_code]:
        who = " and ".join(names) + (" are each" if names[1:] else " is")
        differs = some_of(sorted({file for plan in plans for file in plan.other_code}))
        print(f"note: {who} run with its own code, which differs in {differs}")
    done = dict[str, _Scored]()
    with Progress(total=len(plans), unit="model") as bar:
        for plan in sorted(plans, key=lambda plan: not plan.masks):
            bar.set_description_str(name := plan.model.name)
            try:
                done[name] = _run(plan)
            except UserError as error:  # which may name only a copy of the model's file
                raise error if name in str(error) else UserError(f"{name}: {error}") from None
            bar.update()
    code.require_unedited()
    return [one for plan in plans if (one := done[plan.model.name]).scores["samples"]]


def _run(plan: Plan) -> _Scored:
    job = plan.job
    is_watched = is_repository(Path()) and not (plan.masks or plan.other_code)
    with (
        without_outputs(plan.data) as data,
        watching_reads(job) if is_watched else nullcontext(),
    ):
        setup, result = kind_of(job.model.path).part("scorer", score_model)(data, plan)
        write_rows(table := data.out / "expressions.csv", result.rows)
        return _Scored(plan, setup, scores_of(setup, result) | plan.marks, read_table(table))


def _compare(
    dataset: Dataset,
    scored: list[_Scored],
    labels: dict[str, str],
    pictures: Pictures,
    has_details: bool,
) -> Iterator[Comparison]:
    """Yield a comparison of each split, against the first model, and draw its pictures."""
    if not scored:
        return
    data, by_label = scored[0].plan.data, {labels[x.plan.model.name]: x for x in scored}
    subjects = dataset.subjects(data.expressions()["text"]) if has_details else {}
    setups = {label: x.setup for label, x in by_label.items() if x.setup.masks is not NO_MASKS}
    for split, decides in deciding_first([*splits_of(scored[0].scores)] or [""]).items():
        runs = list[Run]()
        for label, x in by_label.items():
            values = flat(x.scores[split] if split else x.scores)
            marks = {key: x.scores[key] for key in MARKS if key in x.scores and key != GIVEN}
            run = Run(x.plan.model.name, label, values, of_split(x.samples, split), marks)
            runs.append(replace(run, start=runs[0] if runs else None))
        one = compare_runs(dataset.name, split, runs)
        sole = sorted({data.store.videos[video]["split"] for video in scored[0].samples["video"]})
        one = replace(one, split=split or " and ".join(sole), decides=decides, subjects=subjects)
        one.advice = "" if one.obstacle else _way_to_use(one.best, by_label[one.best].plan)
        if len(setups) == len(scored):  # a chooser is scored on pictures by boxes, without masks
            pictures.add(one, data.store, {k: scored_masks(x.masks, x) for k, x in setups.items()})
        yield one


def _way_to_use(label: str, plan: Plan) -> str:
    if plan.other_code:
        return f"To use {label}, check out its code."
    if plan.masks or not has_tool():
        return ""
    values = {f"evaluate.{key}": value for key, value in plan.job.params}
    return how_to_use(label, plan.model.file_name, values, plan.model.first_step)
