"""Go on from the state of another training: a shorter one, or one stopped before an edit.

The new training links the files of the other, which stays as it is: each file is replaced whole.
"""

import os
from contextlib import suppress
from typing import Any

from losh.core.dotted import edits, value_at
from losh.core.params import TrainParams
from losh.core.reuse.dvc_files import locked_params, locked_stages, project_params
from losh.core.reuse.watching import RESUME
from losh.core.runtime.files import link
from losh.core.runtime.tensor_files import UNREADABLE, load_tensors
from losh.errors import UserError, some_of
from losh.networks.backbones.weights import few_of
from losh.train.saved_runs import (
    BEST,
    MICRO_BATCH,
    NAMED_EDITS,
    SCHEDULE,
    STATE,
    Run,
    note_start,
    recently_stopped,
)
from losh.train.trainer import rate_factor, warmup_steps


def continue_earlier(run: Run, params: TrainParams, steps: int) -> None:
    """Take the most advanced state that this training may go on from; else say why it does not.

    Args:
        steps: of an epoch.

    Raises:
        UserError: LOSH_RESUME is set, but not to the edit that makes this training start over.
    """
    if run.is_finished:
        return
    similar, own = run.similar(), _steps_done(run, steps)
    done = {one.folder: _steps_done(one, steps) for one in similar}
    ahead = [one for one in similar if done[one.folder] > own]
    ahead.sort(key=lambda one: done[one.folder], reverse=True)
    why_not = {one.folder: _obstacle(run, one, done[one.folder], params, steps) for one in ahead}
    usable = [one for one in ahead if not why_not[one.folder]]
    if other := next(filter(run.may_follow, usable), None):
        _take_state(run, other, done[other.folder])
        return
    recent = recently_stopped(similar)
    if other := next((one for one in usable if one in recent), None):
        what = (
            f"{_edit(run, other)} since step {done[other.folder]} of the training in {other.folder}"
        )
        way = f"To go on from that state, run `{run.resume_setting(other)} dvc repro`"
        if os.environ.get(RESUME) and not own:
            raise UserError(
                f"{RESUME} does not name this edit: {what}", f"{way}. To start over, unset it"
            )
        print(
            f"train: {'has started' if own else 'starts'} over, because {what}. {way}", flush=True
        )
    elif not own and (other := next(filter(run.may_follow, ahead), None)):
        print(
            f"train: starts over instead of continuing {other.folder}, "
            f"because {why_not[other.folder]}",
            flush=True,
        )
    elif not (own or recently_stopped(run.others())) and similar and run.edited_since(similar[0]):
        what = f"{_edit(run, similar[0])} since the training in {similar[0].folder}"
        if os.environ.get(RESUME):
            raise UserError(
                f"{RESUME} does not name this edit of a stopped training: {what}",
                "A finished one cannot go on with an edit. To start over, unset it",
            )
        print(f"train: starts over, because {what}", flush=True)
    else:
        note_start(run)
        if not own:
            _note_missing_checkpoint(run)


def _edit(run: Run, other: Run) -> str:
    keys, edited = ", ".join(run.new_keys(other)), some_of(run.edited_since(other), NAMED_EDITS)
    return f"{edited} changed{f' (new: {keys})' if keys else ''}"


def _note_missing_checkpoint(run: Run) -> None:
    """Say why the epochs of the model in dvc.lock are repeated, if only its length differs."""
    then, now = locked_params(locked_stages().get("train", {})), project_params()
    changed = [key for key, _, _ in edits("", then, {key: value_at(now, key) for key in then})]
    if changed and all(map(run.is_schedule, changed)):
        print(
            f"train: starts over for the new {' and '.join(changed)}, because {run.folder.parent} "
            "has no checkpoint to continue: DVC stores a model, but not the optimiser's state",
            flush=True,
        )


def _progress(run: Run) -> dict[str, Any]:
    with suppress(*UNREADABLE):
        return load_tensors(run.folder / STATE, mmap=True)["progress"]
    return {}


def _steps_done(run: Run, steps: int) -> int:
    progress = _progress(run)
    return progress.get("epoch", 0) * steps + progress.get("step", 0)


def _obstacle(run: Run, other: Run, done: int, new: TrainParams, steps: int) -> str:
    """Say why a similar training's `done` steps are not the first of `new`; "" if they are."""
    is_at_end = done >= new.epochs * steps
    if run.edited_since(other) and (other.is_finished or is_at_end):
        return "all its steps ran before the edit"
    for key in run.changed_schedule(other):
        if files := run.readers.get(key.rpartition(".")[2]):
            return f"new code in {', '.join(files)} may read {key}"
    values = other.inputs["parameters"]["train"]
    old = new.model_copy(
        update={k: v for k, v in values.items() if SCHEDULE.fullmatch(f"train.{k}")}
    )
    if old.epochs != new.epochs:
        if is_at_end:
            return f"that training has already reached the end of epoch {new.epochs}"
        if new.schedule == "cosine":
            return f"under train.schedule {new.schedule} every rate depends on train.epochs"
        if unsaved := _progress(other).get("unsaved"):
            return f"its checkpoint lacks {few_of(unsaved)}, which changed during that training"
    elif other.is_finished and set(new.kept_epochs) - set(old.kept_epochs):
        return "it did not keep the epochs of train.keep_every"
    before, now = (max(1, warmup_steps(one.epochs * steps, one)) for one in (old, new))
    if before != now:
        return f"its warm-up took {before} step(s), and this one takes {now}"
    for step in range(done):
        epoch = step // steps
        if len({rate_factor(step, epoch, one.epochs * steps, one) for one in (old, new)}) > 1:
            return f"train.milestones or train.gamma give epoch {epoch + 1} another learning rate"
    return ""


def _take_state(run: Run, other: Run, done: int) -> None:
    # The state goes first and comes last: without it, the other files count for nothing.
    (run.folder / STATE).unlink(missing_ok=True)
    for pattern in (BEST, "epoch_*.safetensors", MICRO_BATCH):
        for file in list(run.folder.glob(pattern)):
            file.unlink()
        for file in other.folder.glob(pattern):
            link(file, run.folder / file.name)
    run.code_changes = list(other.code_changes)
    if edited := run.edited_since(other):
        keys = {"keys": new} if (new := run.new_keys(other)) else {}
        run.code_changes.append({"step": done, "files": edited} | keys)
    run.write()
    link(other.folder / STATE, run.folder / STATE)
    print(f"train: continues the training in {other.folder}, which has done {done} step(s)")
