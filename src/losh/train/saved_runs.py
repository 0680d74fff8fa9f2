"""The trainings in scratch/train: what each was made of, and how it differs from a new one."""

import json
import os
import re
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from losh.core.dotted import ABSENT, edits
from losh.core.reuse.cache_key import changed_files, may_reuse
from losh.core.reuse.watching import RESUME, resume_value
from losh.core.runtime.files import write_json
from losh.core.runtime.locks import locked
from losh.core.runtime.machine import is_restarted
from losh.errors import UserError, some_of

STATE = "state.pt"
BEST = "best.safetensors"
LAST = "last.safetensors"
"""A training that has it is finished."""
INPUTS = "inputs.json"
MICRO_BATCH = "micro_batch.json"
_RECORD = "run.json"
_ABANDONED = "abandoned"
"""An empty file in a stopped training's folder, from the time when a similar one finished."""
SHOWN = 5
"""Differences that a note names."""
NAMED_EDITS = 12
"""Edited files that a note names; an upgrade changes about a hundred."""
_LIBRARIES = "versions of libraries"
SCHEDULE = re.compile(r"train\.(epochs|milestones|gamma|keep_every)")
"""With the base's epochs, the parameters that may leave the first steps as they are."""


@dataclass
class Run:
    """A training's folder and its records."""

    folder: Path
    inputs: dict[str, Any]
    """Its `run_inputs`."""
    files: dict[str, str] = field(default_factory=dict)
    """Its `CacheKey.files`."""
    job: str | None = None
    """The Slurm job that ran it last."""
    code_changes: list[dict[str, Any]] = field(default_factory=list)
    """Each `step` after which the user went on with other `files`, and new `keys` if any."""
    readers: dict[str, list[str]] = field(default_factory=dict)
    """Its `CacheKey.readers`; not stored."""

    @classmethod
    def read(cls, folder: Path) -> "Run":
        """Read a folder's records; one that is missing or damaged is empty."""
        return cls(folder, _read(folder / INPUTS), **_read(folder / _RECORD))

    def write(self) -> None:
        """Write the records."""
        write_json(self.folder / INPUTS, self.inputs)
        record = {"files": self.files, "job": self.job, "code_changes": self.code_changes}
        write_json(self.folder / _RECORD, record)

    @property
    def saved(self) -> float:
        """The time at which its state was saved; 0 without one."""
        return _modified(self.folder / STATE)

    @property
    def is_finished(self) -> bool:
        """Whether all its epochs are done."""
        return (self.folder / LAST).exists()

    def others(self) -> list["Run"]:
        """Return the other trainings that have a state, the newest first."""
        folders = {state.parent for state in self.folder.parent.glob(f"*/{STATE}")} - {self.folder}
        return sorted(map(Run.read, folders), key=lambda run: run.saved, reverse=True)

    def similar(self) -> list["Run"]:
        """Return those `others` that differ only in code, libraries, length and milestones."""
        return [run for run in self.others() if self._is_similar(run)]

    def mark_abandoned(self) -> None:
        """Mark the similar trainings that were stopped before this finished one.

        Otherwise they would count as recent again, once this one's folder is removed.
        """
        for other in self.similar():
            if not other.is_finished and other.saved < self.saved:
                with suppress(OSError):
                    (other.folder / _ABANDONED).touch()

    def _is_similar(self, other: "Run") -> bool:
        if not other.inputs or self._changed_parts(other):
            return False
        is_edited = bool(self.edited_since(other))  # an edit may add or remove a parameter
        return all(
            self.is_schedule(key) or (is_edited and ABSENT in values)
            for key, *values in self._changed_values(other, "parameters")
        )

    def is_schedule(self, key: str) -> bool:
        """Whether a dotted key is in `SCHEDULE`, or the epochs of this training's base."""
        base = self.inputs["parameters"].get("model", {}).get("base")
        return bool(SCHEDULE.fullmatch(key)) or key == f"{base}.epochs"

    def changed_schedule(self, other: "Run") -> list[str]:
        """Return the keys of `is_schedule` that have another value in another training."""
        changes = self._changed_values(other, "parameters")
        return [key for key, *values in changes if self.is_schedule(key) and ABSENT not in values]

    def edited_since(self, other: "Run") -> list[str]:
        """Name the source files and libraries that differ from those of another training."""
        names = [name for name, _, _ in self._changed_values(other, _LIBRARIES)]
        if other.inputs.get("code") == self.inputs["code"]:
            return names
        files = changed_files(other.files, self.files) if other.files and self.files else []
        return [*(files or ["the code"]), *names]

    def new_keys(self, other: "Run") -> dict[str, Any]:
        """Return the parameters that another training did not have, with their values."""
        changes = self._changed_values(other, "parameters")
        exempt = {f"train.{key}" for key in self.readers}  # left out while no new code reads them
        return {key: new for key, old, new in changes if old is ABSENT and key not in exempt}

    def differences(self, other: "Run") -> list[str]:
        """Describe what differs. A key that one side lacks follows from another change."""
        if not other.inputs:
            return ["the code changed"]
        found = [
            f"{key} was {json.dumps(old)} and is {json.dumps(new)}"
            for key, old, new in self._changed_values(other, "parameters")
            if ABSENT not in (old, new)
        ]
        found += [f"the {part} changed" for part in self._changed_parts(other)]
        if edited := self.edited_since(other):
            found.append(f"{some_of(edited, NAMED_EDITS)} changed")
        return found

    def _changed_values(self, other: "Run", part: str) -> list[tuple[str, Any, Any]]:
        return list(edits("", other.inputs.get(part, {}), self.inputs.get(part, {})))

    def _changed_parts(self, other: "Run") -> list[str]:
        parts = (part for part in self.inputs if part not in ("parameters", "code", _LIBRARIES))
        return [part for part in parts if other.inputs.get(part) != self.inputs[part]]

    def resume_setting(self, other: "Run") -> str:
        """Return the variable and value by which a user goes on from another training's state."""
        return f"{RESUME}={resume_value(other.inputs['code'], self.inputs['code'])}"

    def may_follow(self, other: "Run") -> bool:
        """Whether a similar training has this code, or is stopped and its edits are accepted."""
        is_accepted = f"{RESUME}={os.environ.get(RESUME, '').strip()}" == self.resume_setting(other)
        return (is_accepted and not other.is_finished) or not self.edited_since(other)


def _read(path: Path) -> dict[str, Any]:
    with suppress(OSError, ValueError):
        return json.loads(path.read_bytes())
    return {}


def _modified(path: Path) -> float:
    with suppress(OSError):
        return path.stat().st_mtime
    return 0.0


def recently_stopped(runs: list[Run]) -> list[Run]:
    """Return those that were stopped since the last of them finished, and not abandoned."""
    finished = max((run.saved for run in runs if run.is_finished), default=0.0)
    recent = (run for run in runs if run.saved > max(finished, _modified(run.folder / _ABANDONED)))
    return [run for run in recent if _is_free(run.folder)]


def _is_free(folder: Path) -> bool:
    with locked(folder) as is_free:
        return is_free


def refuse_unattended_start(run: Run) -> None:
    """Refuse to start over where nobody reads a note: in a Slurm job, or after a restart.

    Raises:
        UserError: names what changed, and the ways to go on.
    """
    before = Run.read(run.folder)
    if not (run.job or is_restarted()) or (before.files and before.job == run.job):
        return
    similar, left = run.similar(), []
    if any(run.edited_since(one) and run.may_follow(one) for one in similar):
        return
    if is_restarted():
        edited = [one for one in similar if run.edited_since(one)]
        of_job = (one for one in run.others() if one.job == run.job)
        left = [one for one in of_job if not one.is_finished or one in edited]
    if may_reuse() and not (left or run.saved):
        left = [one for one in recently_stopped(similar)[:1] if run.edited_since(one)]
    if not left:
        return
    other = left[0]
    ways = "Undo that to resume it, or start the job again to train with the change"
    if other in similar and run.edited_since(other) and not other.is_finished:
        ways = (
            f"Start the job again with {run.resume_setting(other)} to go on from the saved state, "
            "or with LOSH_REUSE=0 to start over"
        )
    raise UserError(
        f"this job does not start over unattended: {_listed(run.differences(other))} since the "
        f"training in {other.folder} was saved",
        ways,
    )


def note_start(run: Run) -> None:
    """Say what differs, if a training starts over after a stop.

    Of the trainings that were stopped since the last one finished, the most alike is named.
    """
    if not run.saved and (stopped := recently_stopped(run.others())):
        other = min(stopped, key=lambda one: len(run.differences(one)))
        print(
            "train: starts over, because a stopped training differs: "
            f"{_listed(run.differences(other))}. It is kept in {other.folder}, and resumes if "
            "that is undone"
        )


def _listed(differences: list[str]) -> str:
    return some_of(differences, SHOWN, "; ")
