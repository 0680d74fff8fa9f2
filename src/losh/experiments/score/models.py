"""What `losh score --model` names: a model, an experiment, a commit, a checkpoint or masks."""

import shlex
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from losh.bases.released.sizes import is_as_released, sides_on
from losh.core.params import Params
from losh.core.params.start import Start, is_released
from losh.core.params.zero_shot_models import MODELS
from losh.core.runtime.hashes import fingerprint
from losh.core.runtime.hub import PREFIX, model_file
from losh.core.runtime.layout import DEFAULT_MODEL
from losh.errors import UserError
from losh.evaluate.mask_files import MaskFiles
from losh.experiments.model_file import experiment_model, note_hidden_experiment, revision_model
from losh.networks.losh.checkpoint import read_model_file
from losh.networks.losh.header import GIVEN_MASKS

_COPY = "model.safetensors"


@dataclass(frozen=True)
class Candidate:
    """One of the models that are compared."""

    name: str
    """As the user gave it."""
    path: Path
    """A model file, a released checkpoint, masks, or the name of a zero-shot model."""
    config: dict[str, Any]
    """A model file's configuration."""
    first_step: str = ""
    """The command that writes it as model.safetensors, if `losh predict` does not take its name."""

    @property
    def file_name(self) -> str:
        """What `losh predict --model` takes, after `first_step`."""
        return _COPY if self.first_step else self.name

    def on(self, kind: str, params: Params, folder: Path) -> "Candidate":
        """Return it ready for a kind of dataset: a released checkpoint is converted into `folder`.

        Raises:
            UserError: see `import_for_scoring`.
        """
        if is_as_released(self.config):
            sides_on(self.config, kind, params.evaluate)
        if self.config or not is_released(self.path):
            return self
        from losh.bases.released.convert import import_for_scoring  # slow, and seldom needed

        import_for_scoring(self.path, kind, file := folder / fingerprint(self.name), params)
        return Candidate(self.name, file, _config_of(file), self.first_step)


def find_candidate(name: str, folder: Path) -> Candidate:
    """Find what a name means. A commit's model is written into `folder`.

    Raises:
        UserError: there is no such thing, or it is no model file.
    """
    path = Path(name)
    if name in MODELS or path.is_file():
        note_hidden_experiment(name)
    if name in MODELS:
        return Candidate(name, path, {})
    if path.is_file() and is_released(path):
        return Candidate(
            name, path, {}, shlex.join(["losh", "import-checkpoint", name, "-o", _COPY])
        )
    if (path / DEFAULT_MODEL.name).is_file():
        raise UserError(f"{name} is a folder", f"Name its model file, {path / DEFAULT_MODEL.name}")
    if path.is_file() and Start(name).masks:
        return _masks(name)
    if path.is_file() or name.startswith(PREFIX):
        return Candidate(name, file := model_file(path), _config_of(file))
    if found := experiment_model(name):
        return Candidate(name, found, _config_of(found))
    if path.is_dir():
        return _masks(name)
    get = shlex.join(["dvc", "get", ".", str(DEFAULT_MODEL), "--rev", name, "-o", _COPY])
    if found := revision_model(name, folder / fingerprint(name)):
        return Candidate(name, found, _config_of(found), get)
    raise UserError(
        f"{name} is no file or folder, and no experiment or commit whose model is in DVC's cache",
        f"Give a model file, a released checkpoint, masks, or one of {', '.join(MODELS)}",
    )


def _masks(name: str) -> Candidate:
    MaskFiles(Path(name))  # refuses what holds no masks, before any other model runs
    return Candidate(name, Path(name), {GIVEN_MASKS: {"path": name, "whole_videos": False}})


def _config_of(file: Path) -> dict[str, Any]:
    return read_model_file(file, weights=False)[0]
