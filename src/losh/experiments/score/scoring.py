"""Score the models of `losh score` on one dataset, by the two steps of the stage evaluate."""

from contextlib import nullcontext
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import pandas as pd

from losh.core.params import Params
from losh.core.reuse.cache_key import StartingCode
from losh.core.runtime.layout import is_repository
from losh.core.runtime.plugin import has_tool
from losh.core.runtime.progress import Progress
from losh.errors import UserError, some_of
from losh.evaluate.bootstrap import read_table
from losh.evaluate.evaluation import score_model
from losh.evaluate.result_files import scores_of, write_rows
from losh.evaluate.setup import Setup
from losh.evaluate.untrained import without_outputs
from losh.experiments.model_use import how_to_use
from losh.experiments.score.datasets import Dataset
from losh.experiments.score.models import Candidate
from losh.experiments.score.plan import Plan, choose_videos, plan_for, watching_reads
from losh.model_kinds import kind_of
from losh.networks.losh.header import GIVEN_MASKS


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
    plans = [
        plan_for(
            one, dataset, of_masks if GIVEN_MASKS in one.file.config else params, prepare, code
        )
        for one in models
    ]
    if not choose_videos(plans, split, has_others):
        return []
    if names := [plan.model.name for plan in plans if plan.other_code]:
        who = " and ".join(names) + (" are each" if names[1:] else " is")
        differs = some_of(sorted({file for plan in plans for file in plan.other_code}))
        print(f"note: {who} run with its own code, which differs in {differs}")
    done = dict[str, Scored]()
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


def _run(plan: Plan) -> Scored:
    job = plan.job
    is_watched = is_repository(Path()) and not (plan.masks or plan.other_code)
    with (
        without_outputs(plan.data) as data,
        watching_reads(job) if is_watched else nullcontext(),
    ):
        setup, result = kind_of(job.model.path).part("scorer", score_model)(data, plan)
        write_rows(table := data.out / "expressions.csv", result.rows)
        return Scored(plan, setup, scores_of(setup, result) | plan.marks, read_table(table))


def way_to_use(label: str, plan: Plan) -> str:
    """Return a line that says how to mask a video as this row was scored, if a command can."""
    if plan.other_code:
        return f"To use {label}, check out its code."
    if plan.masks or not has_tool():
        return ""
    values = {f"evaluate.{key}": value for key, value in plan.job.params}
    return how_to_use(label, plan.model.file_name, values, plan.model.first_step)
