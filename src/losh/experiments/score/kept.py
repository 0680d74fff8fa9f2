"""Find the masks that the stage evaluate or `losh score` has kept of a run; no network is run."""

from functools import partial
from pathlib import Path
from typing import Any, NoReturn

import pandas as pd

from losh.core.media.stores import FrameStore
from losh.core.params import Params
from losh.core.runtime.layout import DEFAULT_MODEL
from losh.core.runtime.ranks import Rank
from losh.core.stage.entry import scratch_of
from losh.errors import UserError
from losh.evaluate.evaluation import epoch_file
from losh.evaluate.given_masks import GivenMasks
from losh.evaluate.masks import KeptMasks
from losh.evaluate.protocols import protocol_of
from losh.evaluate.request import Request
from losh.evaluate.scored_folders import scored_folder
from losh.evaluate.setup import Setup
from losh.experiments.score.commits import OWN
from losh.experiments.score.datasets import Dataset
from losh.experiments.score.models import find_candidate
from losh.experiments.score.plan import plan_for
from losh.experiments.shown_masks import scored_masks
from losh.experiments.side_by_side import Masks
from losh.inference.finished_parts import FinishedParts
from losh.inference.job import Job
from losh.inference.masks import Form, Predicted
from losh.inference.predict import Step
from losh.networks.found_file import ModelFile
from losh.report.earlier import ComparedRun

_DATA = Path("data")


class _OfTheStages(Dataset):
    """A dataset as the stages have prepared it."""

    @property
    def has_windows(self) -> bool:
        """See Dataset."""
        return FrameStore(_DATA / "frames" / self.name).index["protocol"] == "a2d"


def kept_masks(
    params: Params, run: ComparedRun | None, store: FrameStore, whole_videos: bool, folder: Path
) -> Masks:
    """Return a run's masks of the frames in data/; None is the workspace's run.

    Args:
        folder: takes a copy of a commit's model.

    Raises:
        UserError: they are not kept, or would be of other frames, short texts or code.
    """
    name, scratch = store.root.name, scratch_of(params)

    def lacking() -> NoReturn:
        raise UserError(f"the masks of {run.name if run else 'this run'} are not kept")

    def prepared(*asked: Any) -> Path:
        return _DATA if asked == (params.frames, params.short_text, None) else lacking()

    if run:
        dataset = _OfTheStages(name, params.datasets[name], params.frames, scratch)
        plan = plan_for(find_candidate(run.commit, folder, Path()), dataset, params, prepared, None)
        if (commit := plan.model.run) and commit.own_steps:  # the report runs none of its code
            plan.name = partial(commit.masks_name, is_checked=False)
        elif plan.marks or (commit and commit.changes.keys() & {*OWN}):
            lacking()
        else:  # the stage's, also with edits that `losh score` does not run
            plan.name = Job.name
        data = plan.data
        request: Request = plan
    else:
        epoch = None if params.train.start.masks else params.evaluate.epoch
        file = ModelFile.of(DEFAULT_MODEL.with_name(epoch_file(epoch)) if epoch else DEFAULT_MODEL)
        job = Job(file, params.evaluate, store, _DATA, None, params.zero_shot, scratch)
        data = Setup(store, _DATA, params.evaluate, Rank(), _DATA)
        request = Request(job, keeps=True)
    if request.masks:
        return scored_masks(GivenMasks(request.masks, data), data)
    if not (kept := scored_folder(scratch, request.folder_name())).is_dir():
        lacking()
    protocol = protocol_of(store.index, whole_videos)
    step = Step(request.job, FinishedParts(kept), Rank())
    parts = (protocol.wanted(data, rows) for rows in protocol.parts(data.expressions()).values())
    found = [read_kept(step, rows, protocol.form) or lacking() for rows in parts]
    return scored_masks(KeptMasks(kept, found), data)


def read_kept(step: Step, expressions: pd.DataFrame, form: Form) -> Predicted | None:
    """Find what the `predict` of any commit has kept; None if some masks are missing."""
    if form != "samples":
        found, missing = step.find_videos(expressions, label_maps=form == "label_maps")
        return None if missing else found
    if (batches := step.find_batches(wanted := step.sample_set(expressions))) is None:
        return None
    parts = [part for batch in batches if (part := step.find(step.key(wanted, batch), batch))]
    return Predicted(parts) if len(parts) == len(batches) else None
