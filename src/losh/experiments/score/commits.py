"""The run of an experiment or commit: its record, and its own code where today's will not do."""

import json
import os
import sys
from collections.abc import Iterable
from functools import cached_property
from pathlib import Path
from typing import Any

import pandas as pd
from pydantic import TypeAdapter, ValidationError

from losh.core.params import Section
from losh.core.params.section import explain
from losh.core.reuse.cache_key import LIBRARIES, library_versions
from losh.core.reuse.run_record import CODE_OF, Differences, RunRecord, edited_entries
from losh.core.runtime.children import run_with_children
from losh.core.runtime.commit_copy import copy_of_commit
from losh.core.runtime.git import git, text_at
from losh.core.runtime.hashes import fingerprint
from losh.core.runtime.layout import PARAMS, SOURCE
from losh.core.runtime.ranks import Rank
from losh.errors import UserError
from losh.inference.finished_parts import FinishedParts
from losh.inference.job import Job
from losh.inference.masks import Form, Predicted
from losh.migrations.parameters import translate
from losh.report.provenance import Provenance, changed_code, values_at

_STEP = "losh.experiments.score.step"
_UNRECORDED = "inputs that it has not recorded"
OWN = ("frames", "texts", "masks")
"""The steps that a commit can take with its own files."""


class Commit:
    """What a run has recorded in git.

    Args:
        name: as the user gave it.
        rev: the commit's hash.
        folder: takes a copy of its files, if its code is run.

    Attributes:
        scored: the datasets whose stored scores are those of its parameters.
    """

    def __init__(self, name: str, rev: str, folder: Path) -> None:
        self.name, self.rev, self._folder = name, rev, folder
        self.values: dict[str, Any] = translate(values_at(rev, str(PARAMS), Path()))[0]
        lock, datasets = Provenance(rev), self.values.get("datasets") or ()
        self.scored = [x for x in datasets if lock.result(x) and not lock.outdated(x)]
        self._record = RunRecord.of(lock.stages, self.scored, self.values)
        self._has_source = bool(git(Path(), "ls-tree", rev, "--", str(SOURCE)))
        self._is_a_run = bool(lock.stages) or self._has_source

    def section[S: Section](self, name: str, today: S) -> S:
        """Return a section of the run's parameters, without the keys that only its code knows.

        Raises:
            UserError: it has a value that today's code refuses, and its own cannot be run.
        """
        given = self.values.get(name) or {}
        if not (known := {key: x for key, x in given.items() if key in type(today).model_fields}):
            return today
        try:
            return today.model_validate(known)
        except ValidationError as error:
            if "masks" in self._known_steps:  # its code checks them
                return today.model_copy(update=known)
            what = f"{self.name} has a value that today's code refuses ({explain(error, name)})"
            raise UserError(what, "Check that commit out, and score it there") from None

    @cached_property
    def changes(self) -> Differences:
        """Those of today's inputs. Without a record, any of them may differ."""
        if self._is_a_run and not self._record.stages:
            return {step: {_UNRECORDED: ""} for step in OWN}
        return self._record.differences()

    @cached_property
    def own_steps(self) -> list[str]:
        """The steps that it takes with its own files, since today's differ."""
        return [step for step in OWN if step in self.changes and step in self._known_steps]

    def in_words(self, inputs: Iterable[str]) -> set[str]:
        """Name some of `changes` for a user. Of a digest of code, only git can tell the files."""
        names = {*inputs}
        listed = {name for name in names if not name.startswith((CODE_OF, _UNRECORDED))}
        return names if listed == names else listed | {*changed_code(self.rev)} or names

    def not_restored(self, step: str) -> dict[str, str]:
        """Return what a step still has otherwise than the run had, with digests."""
        if step in self.own_steps:
            return self._record.other_commands(step) | self._of_copy.get(step, {})
        return self._record.other_commands(step) | self.changes.get(step, {}) | edited_entries(step)

    def masks_name(self, job: Job, is_checked: bool = True) -> str:
        """Take the place of `Job.name`: the commit holds the code and the settings.

        Args:
            is_checked: False runs none of its code, and names the masks of restored inputs.
        """
        others = self._of_copy.get("masks", {}) if is_checked else {}
        return fingerprint(self.rev, others, library_versions(*LIBRARIES), *job.inputs())

    def predict(
        self, job: Job, expressions: pd.DataFrame, form: Form, kept: FinishedParts, _: Rank
    ) -> Predicted:
        """Call the run's own `predict`."""
        assert kept.folder is not None
        places = {"model": job.model.path, "root": job.root, "scratch": job.scratch}
        answer = self._ask(
            "masks",
            places | {"folder": kept.folder},
            dataset=job.store.root.name,
            expressions=expressions.to_dict("list"),
            form=form,
        )
        return TypeAdapter(Predicted).validate_python(answer)

    def extract_frames(self, raw: Path, out: Path, scratch: Path, section: Section) -> None:
        """Call the run's own `extract_frames`, for frames of the size and window of `section`."""
        changed = {key: x for key, x in section if key in ("short_side", "window")}
        self._ask("frames", {"raw": raw, "out": out, "scratch": scratch}, changed=changed)

    def parse_text(self, expressions: Path, out: Path) -> None:
        """Call the run's own `parse_text`."""
        self._ask("texts", {"expressions": expressions, "out": out})

    @cached_property
    def _known_steps(self) -> list[str]:
        """What its code does for another commit, or the installed package with its other files."""
        steps, names = ["record", *OWN], (x for one in self.changes.values() for x in one)
        if self._has_source:
            text = text_at(self.rev, f"src/{_STEP.replace('.', '/')}.py") or ""
            return [step for step in steps if f'"{step}": _{step}' in text]
        is_upgrade = all(x.startswith(CODE_OF) for x in names) and not changed_code(self.rev)
        return [] if is_upgrade else steps

    @cached_property
    def _of_copy(self) -> Differences:
        """Those that remain in its copy, such as of a file that git does not track."""
        is_known = "record" in self._known_steps
        return self._ask("record", {}, stages=self._record.stages) if is_known else {}

    def _ask(self, step: str, places: dict[str, Path], **others: Any) -> dict[str, Any]:
        asked = {key: str(path.absolute()) for key, path in places.items()} | others
        file, copy = self._folder / "step.json", self._copy
        file.write_text(json.dumps(asked | {"step": step, "params": self.values}, default=str))
        path = os.pathsep.join(filter(None, [str(copy / "src"), os.environ.get("PYTHONPATH")]))
        command = [sys.executable, "-m", _STEP, str(file)]
        if run_with_children(command, cwd=copy, env=os.environ | {"PYTHONPATH": path}):
            raise UserError(f"the code of {self.name} failed", "See above")
        if "error" in (answer := json.loads(file.read_bytes())):
            raise UserError(f"{self.name}, with its own code: {answer['error']}")
        return answer

    @cached_property
    def _copy(self) -> Path:
        return copy_of_commit(
            self.rev, self._folder / "files" / "losh-copy", self._record.cached_deps()
        )
