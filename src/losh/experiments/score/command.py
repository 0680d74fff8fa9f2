"""Score each model by the two steps of the stage evaluate, and show the comparison."""

import os
import sys
from collections.abc import Sequence
from contextlib import chdir, nullcontext, redirect_stdout
from dataclasses import replace
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

import pandas as pd

from losh.core.params import Params
from losh.core.reuse.cache_key import StartingCode
from losh.core.runtime.layout import PARAMS, is_repository
from losh.core.runtime.machine import keep_freed_memory
from losh.core.runtime.progress import without_status
from losh.errors import UserError, some_of
from losh.evaluate.bootstrap import read_table
from losh.evaluate.evaluation import score_model
from losh.evaluate.metric_names import require_free_names
from losh.evaluate.result_files import scores_of, write_rows
from losh.evaluate.untrained import without_outputs
from losh.experiments.score.comparison import Comparison, Run, compare
from losh.experiments.score.datasets import Dataset, find_datasets
from losh.experiments.score.models import Candidate, find_candidate
from losh.experiments.score.plan import Plan, choose_videos, plan_for, watching_reads
from losh.experiments.score.tables import require_outputs, screen, write_output
from losh.model_kinds import kind_of
from losh.networks.losh.header import GIVEN_MASKS


def score_models(
    folder: Path | None,
    names: Sequence[str],
    outputs: Sequence[Path],
    overwrite: bool,
    split: str | None,
    allow_missing: bool,
    code: StartingCode,
) -> None:
    """Run `losh score`: the tables go to stdout and to `outputs`, all else to stderr.

    Args:
        allow_missing: given masks that are missing count as empty.
        code: as it was before this module was imported.

    Raises:
        UserError: a model or the data cannot be used, they or the code change meanwhile, or an
            output would replace the user's work.
    """
    require_outputs(outputs, overwrite)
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
        params, datasets = find_datasets(folder and here / folder)
        models = [find_candidate(name, Path(copies), here) for name in dict.fromkeys(names)]
        for dataset in datasets:
            with dataset.opened(datasets) as has_masks:
                if has_masks:
                    ready = [one.on(dataset.given.kind, params, Path(copies)) for one in models]
                    asked = dataset, ready, params, code, split, allow_missing, len(datasets) > 1
                    try:
                        comparisons += _compare(*asked)
                    except UserError:
                        if not dataset.remove_damaged():
                            raise
                        comparisons += _compare(*asked)
                elif len(datasets) > 1:
                    print(f"note: {dataset.name} is left out, as it has no public test masks")
    if not comparisons:
        raise UserError(
            f"{', '.join(one.name for one in datasets)}: "
            + (f"no split {split} has masks" if split else "only training videos have masks"),
            "Put some videos into the split test. `dvc repro` writes a benchmark's submission",
        )
    print("\n\n".join(map(screen, comparisons)))
    require_outputs(outputs, overwrite)  # the user may have saved one meanwhile
    for path in outputs:
        write_output(path, comparisons)
        print(f"wrote {path}", file=sys.stderr)


def _compare(
    dataset: Dataset,
    models: list[Candidate],
    params: Params,
    code: StartingCode,
    split: str | None,
    allow_missing: bool,
    has_others: bool,
) -> list[Comparison]:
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
    for plan in (plan for plan in plans if plan.other_code):
        differs = some_of(plan.other_code)
        print(f"note: {plan.model.name} is run with its own code, which differs in {differs}")
    done = dict[int, Run]()
    for number, plan in sorted(enumerate(plans, 1), key=lambda one: not one[1].request.masks):
        print(f"{plan.model.name} (model {len(done) + 1} of {len(plans)})")
        done[number] = _run(plan)
    runs = [done[number] for number in sorted(done)]
    code.require_unedited()
    subjects = dataset.subjects(plans[0].data.expressions()["text"])
    return compare(dataset.name, runs, subjects)


def _run(plan: Plan) -> Run:
    request, job = plan.request, plan.request.job
    is_watched = is_repository(Path()) and not (request.masks or plan.other_code)
    with (
        without_outputs(plan.data) as data,
        watching_reads(job) if is_watched else nullcontext(),
    ):
        setup, result = kind_of(job.model.path).part("scorer", score_model)(data, request)
        write_rows(table := data.out / "expressions.csv", result.rows)
        run = Run(plan.model, scores_of(setup, result) | plan.marks, read_table(table), job.params)
    timed = {row.video: row for row in result.rows if row.seconds is not None}
    return replace(
        run,
        # The median, since the first video also loads the networks.
        seconds=pd.Series([row.seconds for row in timed.values()], dtype=float).median(),
        had_cache=any(row.had_cache for row in timed.values()),
        split={video: row["split"] for video, row in job.store.videos.items()},
        has_other_code=bool(plan.other_code),
    )
