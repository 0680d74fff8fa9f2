"""What `losh score --model` names: a model, an experiment, a commit, a checkpoint or masks."""

import shlex
from dataclasses import dataclass, replace
from pathlib import Path

from losh.bases.released.sizes import is_as_released, sides_on
from losh.core.given_files import files_digest
from losh.core.params import Params
from losh.core.params.start import Start, is_released
from losh.core.params.zero_shot_models import MODELS
from losh.core.runtime.files import is_dir, is_file, resolve_in_repo
from losh.core.runtime.hashes import fingerprint
from losh.core.runtime.hub import PREFIX, model_file
from losh.core.runtime.layout import DEFAULT_MODEL
from losh.errors import UserError
from losh.evaluate.evaluation import epoch_file
from losh.evaluate.mask_files import MaskFiles
from losh.experiments.model_file import (
    model_of,
    note_hidden_experiment,
    revision_model,
    run_named,
)
from losh.experiments.score.commits import Commit
from losh.networks.found_file import ModelFile
from losh.networks.losh.header import GIVEN_MASKS

_COPY = "model.safetensors"
_FOLDERS = ("data", "docs", "examples", "metrics", "recipes", "scratch", "src", "stages", "tests")
"""A project's own, which hide no run."""


@dataclass(frozen=True)
class Candidate:
    """One of the models that are compared."""

    name: str
    """As the user gave it."""
    file: ModelFile
    """A model file, a released checkpoint, masks, or the name of a zero-shot model."""
    first_step: str = ""
    """The command that writes it as model.safetensors, if `losh predict` does not take its name."""
    commit: Commit | None = None
    """The run that the name means, if any."""

    @property
    def run(self) -> Commit | None:
        """The `commit`, unless that only scored given masks."""
        return None if GIVEN_MASKS in self.file.config else self.commit

    @property
    def file_name(self) -> str:
        """What `losh predict --model` takes, after `first_step`."""
        return _COPY if self.first_step else self.name

    def on(self, kind: str, params: Params, folder: Path) -> Candidate:
        """Return it ready for a kind of dataset: a released checkpoint is converted into `folder`.

        Raises:
            UserError: see `import_for_scoring`.
        """
        if is_as_released(self.file.config):
            own = self.commit.section("evaluate", params.evaluate) if self.commit else None
            sides_on(self.file.config, kind, own or params.evaluate)
        if self.file.config or not is_released(self.file.path):
            return self
        from losh.bases.released.convert import import_for_scoring  # slow, and seldom needed

        import_for_scoring(self.file.path, kind, file := folder / fingerprint(self.name), params)
        return replace(self, file=ModelFile.of(file))


def find_candidate(name: str, folder: Path, here: Path) -> Candidate:
    """Find what a name means. A commit's files are written into `folder`.

    Args:
        here: the folder in which the user has typed the name.

    Raises:
        UserError: there is no such thing, or two, or it is no model file.
    """
    path = Path(name) if name in MODELS or name.startswith(PREFIX) else here / name
    if name in MODELS or is_file(path):
        note_hidden_experiment(name)
    if name in MODELS:
        return Candidate(name, ModelFile.of(path))
    if is_file(path) and is_released(path):
        convert = shlex.join(["losh", "import-checkpoint", name, "-o", _COPY])
        return Candidate(name, ModelFile(path, {}, ""), convert)
    if is_file(path / DEFAULT_MODEL.name):
        inside = Path(name, DEFAULT_MODEL.name)
        raise UserError(f"{name} is a folder", f"Name its model file, {inside}")
    if is_file(path) and Start(str(path)).masks:
        return _masks(name, path)
    if is_file(path) or name.startswith(PREFIX):
        return Candidate(name, ModelFile.of(model_file(path)))
    run, own = run_named(name), folder / fingerprint(name)
    if is_dir(path) and not run:
        return _masks(name, path)
    if run and is_dir(path) and name not in _FOLDERS:
        advice = f"Name the folder ./{name}, or the run {run.commit[:8]}"
        raise UserError(f"{name} is both a folder and a run", advice)
    if run:
        file = DEFAULT_MODEL.with_name(_scored_file(commit := Commit(name, run.commit, own)))
        if run.start:
            return _of_run(commit, model_of(run, file.name))
        if found := revision_model(commit.rev, own.with_suffix(".safetensors"), file.name):
            get = shlex.join(["dvc", "get", ".", str(file), "--rev", name, "-o", _COPY])
            return _of_run(commit, found, get)
    raise UserError(
        f"{name} is no file or folder, and no experiment or commit whose model is in DVC's cache",
        f"Give a model file, a released checkpoint, masks, or one of {', '.join(MODELS)}",
    )


def _scored_file(commit: Commit) -> str:
    epoch = (commit.values.get("evaluate") or {}).get("epoch")
    start = Start((commit.values.get("train") or {}).get("start_from"))
    return epoch_file(epoch) if epoch and not start.masks else DEFAULT_MODEL.name


def _of_run(commit: Commit, path: Path, first_step: str = "") -> Candidate:
    """Return a run's model; refuse given masks that are no longer those which it scored."""
    given = (file := ModelFile.of(path)).config.get(GIVEN_MASKS, {})
    if "digest" in given and files_digest(resolve_in_repo(Path(given["path"]))) != given["digest"]:
        raise UserError(
            f"{commit.name} scored the masks of {given['path']}, which have changed since",
            "Restore them, or give their path to score today's",
        )
    return Candidate(commit.name, file, first_step, commit)


def _masks(name: str, path: Path) -> Candidate:
    MaskFiles(path)  # refuses what holds no masks, before any data are prepared
    config = {GIVEN_MASKS: {"path": str(path), "whole_videos": False}}
    return Candidate(name, ModelFile(path, config, ""))
