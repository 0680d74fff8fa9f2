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
from losh.core.reuse.dvc_files import project_params, resolved_entry, written_entry
from losh.core.reuse.loaded_files import listen
from losh.core.reuse.run_record import edited_entries, other_command
from losh.core.reuse.watching import recording_reads
from losh.core.runtime.hashes import fingerprint
from losh.core.runtime.ranks import Rank
from losh.errors import UserError
from losh.evaluate.given_masks import GivenMasks
from losh.evaluate.learnt import learnt_videos, without_videos
from losh.evaluate.main_scores import NOT_AS_RUN, ONLY_LEARNT
from losh.evaluate.request import Request
from losh.evaluate.setup import Setup
from losh.experiments.score.commits import Commit
from losh.experiments.score.datasets import Dataset
from losh.experiments.score.models import Candidate
from losh.inference.job import OF_NEITHER, Job
from losh.networks.losh.header import CHOOSES_FOR, FALLBACK, GIVEN_MASKS, SHORT_TEXT_MODE

Prepare = Callable[[FramesParams, ShortTextParams, Commit | None], Path]


@dataclass(kw_only=True)
class Plan(Request):
    """The request for one row of the table: a model on a dataset."""

    model: Candidate
    data: Setup
    marks: dict[str, str] = field(default_factory=dict)
    """Further `MARKS` of its scores."""


def plan_for(
    model: Candidate, dataset: Dataset, params: Params, prepare: Prepare, code: StartingCode | None
) -> Plan:
    """Prepare a model's data. A run has its own settings, and all other models today's."""
    config, run = model.file.config, model.run
    frames, texts = dataset.frames, params.short_text
    section, zero_shot = params.evaluate.model_copy(update={"epoch": None}), params.zero_shot
    if run:
        frames = frames if dataset.folder else run.section("frames", frames)
        texts, zero_shot = run.section("short_text", texts), run.section("zero_shot", zero_shot)
        of_scores = {key: getattr(section, key) for key in OF_NEITHER - {"epoch"}}
        section = run.section("evaluate", section).model_copy(update=of_scores)
    elif model.name in MODELS or FALLBACK in config:
        # The stages read a null otherwise than `losh predict`, whose masks these two are known by.
        zero_shot = zero_shot.for_own_video()
        if FALLBACK in config and not params.fallback_model:  # it picks its own scale
            frames = frames.model_copy(update={"short_side": None})
    if "window" in config and CHOOSES_FOR not in config and dataset.has_windows:
        frames = frames.model_copy(update={"window": config["window"]})
    texts = texts.model_copy(update={"mode": config.get(SHORT_TEXT_MODE, texts.mode)})
    root = prepare(frames, texts, run if run and {*run.own_steps} - {"masks"} else None)

    store, sections = FrameStore(root / "frames" / dataset.name), _sections_of(config)
    section = section.model_copy(update={"untrained": False})
    job = Job(model.file, section, store, root, None, zero_shot, dataset.scratch, sections, code)
    plan = Plan(job, keeps=True, model=model, data=Setup(store, root, section, Rank(), root))
    if run and "masks" in run.own_steps:
        plan.predict, plan.name = run.predict, run.masks_name
    elif not plan.masks and skipped_by_score(dataset.name):
        plan.name = lambda job: fingerprint(job.name(), "without the edits of the stage")
    if model.commit and not run and "digest" not in (given := config[GIVEN_MASKS]):
        plan.marks[NOT_AS_RUN] = f"they are of today's files in {given['path']}"
    return plan


def skipped_by_score(dataset: str) -> list[str]:
    """Name the edits of the stage evaluate that only it runs, and that keep its masks apart."""
    command = other_command(f"evaluate@{dataset}", written_entry("evaluate", "").cmd)
    return [*command, *edited_entries("masks")]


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
        what = f"the labels of {first.name} changed meanwhile, or a run's code stores other ones"
        raise UserError(what, "Run the command again; then score that run alone")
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
    first = replace(first, only=frozenset(videos))
    learnt = {x.model.name: learnt_videos(first, x.model.file.config) for x in plans}
    first, marks = without_videos(first, set[str]().union(*learnt.values()))
    who = " or ".join(filter(learnt.get, learnt))
    if ONLY_LEARNT in marks:
        what = f"{who} was trained on {marks[ONLY_LEARNT]}"
        raise UserError(what, "Score it on videos that it has not seen")
    if marks and plans[1:]:  # a paper's table names no file
        print(f"note: the videos that are left out are those on which {who} was trained")
    # One table needs one protocol, and the stage scores a model of my_videos by J and F.
    configs = [one.model.file.config for one in plans]
    whole = any(FALLBACK in x or x.get(GIVEN_MASKS, {}).get("whole_videos") for x in configs)
    for plan in plans:
        plan.data, plan.marks = replace(plan.data, only=first.only), plan.marks | marks
        plan.has_others, plan.whole_videos = has_others, whole
    return True


def _labels_of(store: FrameStore) -> tuple[tuple[str, str], ...]:
    return tuple((video, store.masks_digest(video)) for video in sorted(store.videos))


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
