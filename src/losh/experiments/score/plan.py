"""How each model is run on a dataset, and which of its videos all of them are scored on."""

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from losh.core.dotted import flat
from losh.core.media.stores import FrameStore
from losh.core.params import FramesParams, Params, ShortTextParams
from losh.core.params.zero_shot_models import MODELS
from losh.core.reuse.cache_key import StageCode, StartingCode
from losh.core.reuse.code import imported_code
from losh.core.reuse.dvc_files import project_params, resolved_entry
from losh.core.reuse.loaded_files import listen
from losh.core.reuse.watching import recording_reads
from losh.core.runtime.layout import PACKAGE, SOURCE
from losh.core.runtime.ranks import Rank
from losh.errors import UserError, some_of
from losh.evaluate.given_masks import GivenMasks
from losh.evaluate.main_scores import LEARNT_VIDEOS, NOT_AS_RUN
from losh.evaluate.request import Request
from losh.evaluate.setup import Setup
from losh.experiments.score.commits import Commit
from losh.experiments.score.datasets import Dataset
from losh.experiments.score.models import Candidate
from losh.inference.job import OF_NEITHER, Job
from losh.networks.losh.header import CHOOSES_FOR, FALLBACK, GIVEN_MASKS, LEARNT, SHORT_TEXT_MODE

_PARSER = "short_text/parse.py"
Prepare = Callable[[FramesParams, ShortTextParams | Commit], Path]


@dataclass(kw_only=True)
class Plan(Request):
    """The request for one row of the table: a model on a dataset."""

    model: Candidate
    data: Setup
    other_code: list[str] = field(default_factory=list)
    """The files in which its run's own code, which predicts for it, differs from today's."""
    marks: dict[str, str] = field(default_factory=dict)
    """Further `MARKS` of its scores."""


def plan_for(
    model: Candidate, dataset: Dataset, params: Params, prepare: Prepare, code: StartingCode | None
) -> Plan:
    """Prepare a model's data. A run has its own settings, and all other models today's."""
    config, run, changes = model.file.config, model.commit, list[str]()
    frames, texts = dataset.frames, params.short_text
    section, zero_shot = params.evaluate.model_copy(update={"epoch": None}), params.zero_shot
    if run and GIVEN_MASKS not in config:
        frames = frames if dataset.folder else run.section("frames", frames)
        texts, zero_shot = run.section("short_text", texts), run.section("zero_shot", zero_shot)
        of_scores = {key: getattr(section, key) for key in OF_NEITHER - {"epoch"}}
        section = run.section("evaluate", section).model_copy(update=of_scores)
        changes = run.changes([f"{SOURCE}/{x}" for x in imported_code([PACKAGE / _PARSER])])
    elif model.name in MODELS or FALLBACK in config:
        # The stages read a null otherwise than `losh predict`, whose masks these two are known by.
        zero_shot = zero_shot.for_own_video()
        if FALLBACK in config and not params.fallback_model:  # it picks its own scale
            frames = frames.model_copy(update={"short_side": None})
    if "window" in config and CHOOSES_FOR not in config and dataset.has_windows:
        frames = frames.model_copy(update={"window": config["window"]})
    texts = texts.model_copy(update={"mode": config.get(SHORT_TEXT_MODE, texts.mode)})
    root = prepare(frames, run if run and run.has_step and changes else texts)

    store, sections = FrameStore(root / "frames" / dataset.name), _sections_of(config)
    section = section.model_copy(update={"untrained": False})
    job = Job(model.file, section, store, root, None, zero_shot, dataset.scratch, sections, code)
    plan = Plan(job, keeps=True, model=model, data=Setup(store, root, section, Rank(), root))
    if run and GIVEN_MASKS in config:
        if "digest" not in (given := config[GIVEN_MASKS]):
            plan.marks[NOT_AS_RUN] = f"they are of today's files in {given['path']}"
    elif run:
        watched = StageCode("evaluate", project_params() | sections).for_dvc()
        others = (name for name in watched if not name.startswith((SOURCE, "stages/")))
        changes += run.changes([*(x for x in job.key.files if x.startswith(SOURCE)), *others])
        if changes and run.has_step:
            plan.other_code = sorted({*changes})
            plan.predict, plan.name = run.predict, run.masks_name
        elif changes:
            differs = some_of(sorted({*changes}))
            plan.marks[NOT_AS_RUN] = f"today's code has predicted, which differs in {differs}"
    return plan


def _sections_of(config: dict[str, Any]) -> dict[str, Any]:
    """Return the values under which the stage evaluate would run a model's code."""
    model, train = (project_params().get(name) for name in ("model", "train"))
    base = config.get("model", {}).get("base", "")
    return {
        "model": (model if isinstance(model, dict) else {}) | {"base": base},
        "train": (train if isinstance(train, dict) else {}) | {"fallback": FALLBACK in config},
    }


def choose_videos(plans: list[Plan], split: str | None, has_others: bool) -> bool:
    """Give all plans the same videos and protocol.

    These are the videos of `split`, or else of the splits that all given masks have. Those that any
    model has learnt from are left out.

    Args:
        has_others: whether other datasets are scored too.

    Returns:
        False if the dataset lacks `split`.

    Raises:
        UserError: the labels have changed meanwhile, no video is left, or see `GivenMasks.splits`.
    """
    first = plans[0].data
    if len(plans) > 1 and len({_labels_of(one.data.store) for one in plans}) > 1:
        raise UserError(f"the labels of {first.name} changed meanwhile", "Run the command again")
    table = first.expressions()
    if split and split not in {*table["split"]}:
        if has_others:
            return False
        splits = " or ".join(table["split"].unique())
        raise UserError(f"{first.name} has no scored split {split}", f"Take {splits}")
    given = [GivenMasks(x.masks, x.data).splits() for x in plans if x.masks]
    shared = {*table["split"]}.intersection(*filter(None, given))
    if not split and shared and (lacking := {*table["split"]} - shared):
        print(f"note: {' and '.join(sorted(lacking))} is left out, as some masks are not given")
    videos = {*table["video"][table["split"].isin([split] if split else shared or table["split"])]}
    marks = _leave_out_learnt(plans, videos)
    # One table needs one protocol, and the stage scores a model of my_videos by J and F.
    configs = [one.model.file.config for one in plans]
    whole = any(FALLBACK in x or x.get(GIVEN_MASKS, {}).get("whole_videos") for x in configs)
    for plan in plans:
        plan.data, plan.marks = replace(plan.data, only=frozenset(videos)), plan.marks | marks
        plan.has_others, plan.whole_videos = has_others, whole
    return True


def _labels_of(store: FrameStore) -> tuple[tuple[str, str], ...]:
    return tuple((video, store.masks_digest(video)) for video in sorted(store.videos))


def _leave_out_learnt(plans: list[Plan], videos: set[str]) -> dict[str, str]:
    """Remove from `videos` those that any model was trained on; return the scores' mark."""
    rows, learnt = plans[0].data.store.videos, dict[str, set[str]]()
    for plan in plans:
        digests = {*plan.model.file.config.get(LEARNT, ())}
        if own := {x for x in videos & rows.keys() if rows[x].get("footage") in digests}:
            learnt[plan.model.name] = own
    if not learnt:
        return {}
    count, left_out, who = len(videos), set[str]().union(*learnt.values()), " or ".join(learnt)
    videos -= left_out
    if not videos:
        what = f"{who} was trained on all {count} scored videos of {plans[0].data.name}"
        raise UserError(what, "Score it on videos that it has not seen")
    names = some_of(sorted(left_out))
    return {
        LEARNT_VIDEOS: f"{len(left_out)} of {count} videos, on which {who} was trained: {names}"
    }


@contextmanager
def watching_reads(job: Job) -> Iterator[None]:
    """Note the project's files that a model's code opens, since the stage may take its masks."""
    values = project_params() | (job.sections or {})
    code = StageCode("evaluate", values, job.bases)
    # What the model names counts by its contents, and what the command has imported is no input.
    named = flat({"file": job.model.config, "tool": dict(job.zero_shot), "own": dict(job.params)})
    paths = [x for x in named.values() if isinstance(x, str) and x and os.path.exists(x)]
    modules = (getattr(one, "__dict__", {}).get("__file__") for one in [*sys.modules.values()])
    others = [str(job.model.path), *paths, *filter(None, modules), *job.key.files]
    listen()
    with recording_reads(
        code, resolved_entry("evaluate", code.base, job.store.root.name), values, others
    ):
        yield
