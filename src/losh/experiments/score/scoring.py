"""Score the models of `losh score` on one dataset, by the two steps of the stage evaluate."""

from contextlib import nullcontext
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import pandas as pd

from losh.core.dotted import flat
from losh.core.params import Params
from losh.core.reuse.cache_key import StartingCode
from losh.core.reuse.run_record import INSTALLED
from losh.core.runtime.layout import is_repository
from losh.core.runtime.plugin import has_tool
from losh.core.runtime.progress import Progress
from losh.errors import UserError, some_of
from losh.evaluate.bootstrap import read_table
from losh.evaluate.empty_masks import note_empty_masks
from losh.evaluate.evaluation import score_model
from losh.evaluate.main_scores import NOT_AS_RUN, SCORED, main_score
from losh.evaluate.result_files import scores_of, write_rows
from losh.evaluate.setup import DIGITS, Setup
from losh.evaluate.untrained import without_outputs
from losh.experiments.model_use import how_to_use
from losh.experiments.score.commits import OWN, Commit
from losh.experiments.score.datasets import Dataset
from losh.experiments.score.models import Candidate
from losh.experiments.score.plan import (
    Plan,
    choose_videos,
    plan_for,
    skipped_by_score,
    watching_reads,
)
from losh.model_kinds import kind_of
from losh.networks.losh.header import GIVEN_MASKS
from losh.report.provenance import scores_file, values_at


@dataclass(frozen=True)
class Scored:
    """One model's result on a dataset."""

    plan: Plan
    setup: Setup
    scores: dict[str, Any]
    """As metrics/eval/D.json, not rounded."""
    samples: pd.DataFrame


def score_dataset(
    dataset: Dataset,
    models: list[Candidate],
    params: Params,
    code: StartingCode,
    split: str | None,
    allow_missing: bool,
    has_others: bool,
) -> list[Scored]:
    """Prepare the data of all models, score all given masks, and only then run any model."""
    skipping = params.evaluate.model_copy(update={"on_error": "skip"} if allow_missing else {})
    of_masks, prepare = params.model_copy(update={"evaluate": skipping}), cache(dataset.prepare)
    runs = [one.run for one in models if one.run and one.run.own_steps]
    if names := [run.name for run in runs]:  # before any of that code runs
        who = " and ".join(names) + (" are each" if names[1:] else " is")
        changed = (run.in_words(run.changes[step]) for run in runs for step in run.own_steps)
        differs = some_of(sorted(set[str]().union(*changed)))
        print(f"note: {who} run with its own code, which differs in {differs}", flush=True)
    has_files = any(not x.commit and GIVEN_MASKS not in x.file.config for x in models)
    if has_files and (edits := skipped_by_score(dataset.name)):
        print(f"note: models are run without your edit of {some_of(edits)}, unlike in the stage")
    plans = [
        plan_for(
            one, dataset, of_masks if GIVEN_MASKS in one.file.config else params, prepare, code
        )
        for one in models
    ]
    if not choose_videos(plans, split, has_others):
        return []
    done = dict[str, Scored]()
    with Progress(total=len(plans), unit="model") as bar:
        for plan in sorted(plans, key=lambda plan: not plan.masks):
            bar.set_description_str(name := plan.model.name)
            try:
                done[name] = _run(plan, dataset)
            except UserError as error:  # which may name only a copy of the model's file
                raise error if name in str(error) else UserError(f"{name}: {error}") from None
            bar.update()
    code.require_unedited()
    return [one for plan in plans if (one := done[plan.model.name]).scores["samples"]]


def _run(plan: Plan, dataset: Dataset) -> Scored:
    job, run = plan.job, plan.model.run
    is_watched = is_repository(Path()) and not (plan.masks or (run and "masks" in run.own_steps))
    with (
        without_outputs(plan.data) as data,
        watching_reads(job) if is_watched else nullcontext(),
    ):
        setup, result = kind_of(job.model.path).part("scorer", score_model)(data, plan)
        note_empty_masks(result.rows, f"of {plan.model.name} on {data.name}")
        write_rows(table := data.out / "expressions.csv", result.rows)
        scores, samples = scores_of(setup, result), read_table(table)
    if run and (why := _unlike_its_record(run, dataset, scores)):
        plan.marks[NOT_AS_RUN] = why
    return Scored(plan, setup, scores | plan.marks, samples)


def _unlike_its_record(run: Commit, dataset: Dataset, scores: dict[str, Any]) -> str:
    """Say why a row may not be the run's own. On the same samples, its stored score decides."""
    is_stored = not dataset.folder and dataset.name in run.scored
    stored = values_at(run.rev, scores_file(dataset.name), Path()) if is_stored else {}
    pairs = []
    for split, samples in scores[SCORED].items():
        then, now = (flat(one.get(split, one)) for one in (stored, scores))
        is_same = stored.get(SCORED, {}).get(split) == samples
        if is_same and (key := main_score(now)) == main_score(then) and key:
            pairs.append((then[key], now[key]))
    other = [f"it recorded {then}" for then, now in pairs if abs(then - now) > 0.6 * 10**-DIGITS]
    if len(pairs) == len(scores[SCORED]) and not other:
        return ""
    steps = [*OWN, INSTALLED, *["dataset"] * is_stored]
    names = sorted(run.in_words(name for step in steps for name in run.not_restored(step)))
    return "; ".join([*other[:1], *[f"{some_of(names)} cannot be restored"] * bool(names)])


def way_to_use(label: str, plan: Plan) -> str:
    """Return a line that says how to mask a video as this row was scored, if a command can."""
    if plan.model.run and plan.model.run.own_steps:
        return f"To use {label}, check out its code."
    if plan.masks or NOT_AS_RUN in plan.marks or not has_tool():
        return ""
    values = {f"evaluate.{key}": value for key, value in plan.job.params}
    return how_to_use(label, plan.model.file_name, values, plan.model.first_step)
