"""What an evaluation is asked to score: where its masks come from, and what is left out."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pandas as pd

from losh.core.reuse.cache_key import cache_key
from losh.core.runtime.files import resolve_in_repo
from losh.core.runtime.hashes import fingerprint
from losh.core.runtime.ranks import Rank
from losh.evaluate.setup import Result, Setup
from losh.inference.finished_parts import FinishedParts
from losh.inference.job import Job, settings_digest
from losh.inference.masks import Form, Predicted
from losh.inference.predict import predict
from losh.networks.losh.header import GIVEN_MASKS

Scored = tuple[Setup, Result]
"""The setup with the masks that were scored, and their result."""


@dataclass
class Request:
    """A model to score; see the arguments of `evaluate`."""

    job: Job
    start: Path | None = None
    has_others: bool = False
    keeps: bool = False
    whole_videos: bool = False
    """Score a user's folder by J and F even if only some frames have masks."""
    predict: Callable[[Job, pd.DataFrame, Form, FinishedParts, Rank], Predicted] = predict
    name: Callable[[Job], str] = Job.name
    """Both can be replaced, to run another commit's code."""

    @property
    def masks(self) -> Path | None:
        """The path of another method's masks, if the model file names these instead of weights."""
        given = self.job.model.config.get(GIVEN_MASKS)
        return resolve_in_repo(Path(given["path"])) if given else None

    def folder_name(self) -> str:
        """Name the folder in scratch/ that holds the model's masks."""
        return fingerprint(self.name(self.job), self.keeps)

    def scoring_digest(self) -> str:
        """Digest the code and the settings that score. Raise as `StartingCode.require_same`."""
        job = self.job
        key = cache_key("evaluate", job.store.root.name, job.sections)
        if job.code:
            job.code.require_same(key)
        return settings_digest(key, job.params)
