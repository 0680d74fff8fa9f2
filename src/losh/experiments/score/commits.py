"""The run of an experiment or commit: its settings, and its code where that is not today's."""

import json
import os
import sys
import tarfile
from collections.abc import Collection
from functools import cached_property
from pathlib import Path
from typing import Any

import pandas as pd
from pydantic import TypeAdapter, ValidationError

from losh.core.params import Section
from losh.core.params.section import explain
from losh.core.reuse.ast_digest import program_text
from losh.core.reuse.cache_key import LIBRARIES, library_versions
from losh.core.runtime.children import run_with_children
from losh.core.runtime.files import is_file
from losh.core.runtime.git import git, text_at
from losh.core.runtime.hashes import fingerprint
from losh.core.runtime.layout import PARAMS, SOURCE
from losh.core.runtime.ranks import Rank
from losh.errors import UserError
from losh.inference.finished_parts import FinishedParts
from losh.inference.job import Job
from losh.inference.masks import Form, Predicted
from losh.migrations.parameters import translate
from losh.report.provenance import values_at

_STEP = "losh.experiments.score.step"


class Commit:
    """What a run has recorded in git.

    Args:
        name: as the user gave it.
        rev: the commit's hash.
        folder: takes a copy of its files, if its code is run.
    """

    def __init__(self, name: str, rev: str, folder: Path) -> None:
        self.name, self.rev, self._folder = name, rev, folder
        self.values: dict[str, Any] = translate(values_at(rev, str(PARAMS), Path()))[0]
        self.has_step = text_at(rev, f"src/{_STEP.replace('.', '/')}.py") is not None
        """Whether its code can predict for another commit. That of 0.19.0 and earlier cannot."""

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
            if self.has_step:  # its code checks them
                return today.model_copy(update=known)
            what = f"{self.name} has a value that today's code refuses ({explain(error, name)})"
            raise UserError(what, "Check that commit out, and score it there") from None

    def changes(self, names: Collection[str]) -> list[str]:
        """Return those of these files of the project that differ from the run's, comments aside.

        A source file that only the run has counts too.
        """
        paths = {name.rstrip("/") for name in names if not os.path.isabs(name)}
        diff = "--literal-pathspecs", "diff", "--name-only", "--no-renames", "--relative", "-z"
        outside = (name for name in paths if not name.startswith("src/"))
        listed = git(Path(), *diff, self.rev, "--", "src", *outside) or ""
        changed = []
        for name in filter(None, listed.split("\0")):
            if not is_file(Path(name)):
                changed.append(name)
            elif not paths.isdisjoint([name, *map(str, Path(name).parents)]):
                then, now = (text_at(rev, name) or "" for rev in (self.rev, None))
                is_same = name.endswith(".py") and _code(then) == _code(now)
                changed += [] if is_same else [name]
        return [name.removeprefix(f"{SOURCE}/") for name in changed]

    def masks_name(self, job: Job) -> str:
        """Take the place of `Job.name`: the commit holds the code and the settings."""
        return fingerprint(self.rev, library_versions(*LIBRARIES), *job.inputs())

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

    def parse_text(self, expressions: Path, out: Path) -> None:
        """Call the run's own `parse_text`."""
        self._ask("texts", {"expressions": expressions, "out": out})

    def _ask(self, step: str, places: dict[str, Path], **others: Any) -> dict[str, Any]:
        asked = {key: str(path.absolute()) for key, path in places.items()} | others
        file, copy = self._folder / "step.json", self._copy
        file.write_text(json.dumps(asked | {"step": step, "params": self.values}, default=str))
        command, path = [sys.executable, "-m", _STEP, str(file)], {"PYTHONPATH": str(copy / "src")}
        if run_with_children(command, cwd=copy, env=os.environ | path):
            raise UserError(f"the code of {self.name} failed", "See above")
        if "error" in (answer := json.loads(file.read_bytes())):
            raise UserError(f"{self.name}, with its own code: {answer['error']}")
        return answer

    @cached_property
    def _copy(self) -> Path:
        """The commit's files, beside links to those that git does not track, such as weights."""
        copy, archive = self._folder / "project", self._folder / "project.tar"
        copy.mkdir(parents=True)
        if git(Path(), "archive", "-o", str(archive), self.rev) is None:
            raise UserError(f"git cannot give the files of {self.name}", "Run `git fetch`")
        with tarfile.open(archive) as files:
            files.extractall(copy, filter="tar")
        listed = git(Path(), "ls-files", "--others", "--directory", "-z") or ""
        for path in map(Path, filter(None, listed.split("\0"))):
            if path.name != "__pycache__" and not os.path.lexists(link := copy / path):
                link.parent.mkdir(parents=True, exist_ok=True)
                link.symlink_to(path.absolute())
        return copy


def _code(text: str) -> str:
    return program_text(text.encode())
