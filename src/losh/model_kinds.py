"""The kinds of models: the workflow's two, and those that the video tool adds.

The stages are written for a trained network. Another kind replaces some of their parts. A part is
imported when it is asked for, so that no stage loads or watches the code of another stage.
"""

from dataclasses import dataclass, field
from pathlib import Path
from pkgutil import resolve_name
from typing import Literal, Protocol, cast, runtime_checkable

from losh.core.params import Params
from losh.core.params.zero_shot_models import MODELS
from losh.core.runtime.files import is_file, read_json
from losh.core.runtime.plugin import TOOL_FOLDER, plugin
from losh.errors import UserError
from losh.networks.losh.header import CHOOSES_FOR, FALLBACK, GIVEN_MASKS, config_of, zero_shot_name

Part = Literal[
    "checks",  # check: what is refused, and which files and models the run needs
    "candidates",  # find_candidates
    "recipes",  # compute_features: what decides its items
    "features",  # compute_features
    "subjects",  # train: the groups by which videos are held out
    "training",  # train: the task
    "segmenter",  # evaluate, and all other prediction
    "scorer",  # evaluate
    "subject_table",  # report, and `losh summary`
]


@dataclass(frozen=True)
class ModelKind:
    """The parts in which a kind differs from a trained network, each as `module:name`."""

    parts: dict[Part, str] = field(default_factory=dict)

    def part[T](self, name: Part, of_a_network: T) -> T:
        """Return this kind's function or class, which is called like that of a network."""
        return resolve_name(self.parts[name]) if name in self.parts else of_a_network

    @property
    def runs_tool(self) -> bool:
        """Whether the video tool's code and the section `zero_shot` can change the masks."""
        return self.parts.get("segmenter", "").startswith(f"losh.{TOOL_FOLDER.name}.")


KINDS = {
    "network": ModelKind(),
    "given_masks": ModelKind({"segmenter": "losh.inference.factory:refuse_given_masks"}),
    **{name: ModelKind(cast(dict[Part, str], parts)) for name, parts in plugin().kinds.items()},
}


class _Masking(Protocol):
    """The section `evaluate`, or the `Options` of a segmenter."""

    @property
    def refine(self) -> str | None: ...

    @property
    def chooser(self) -> str | None: ...


@runtime_checkable
class _OfSegmenter(_Masking, Protocol):
    """What only the `Options` have."""

    @property
    def stored(self) -> Path | None: ...

    @property
    def scale(self) -> float | str | None: ...


def kind_of(model: Params | Path, options: _Masking | None = None) -> ModelKind:
    """Pick the kind of a run's parameters, of a model file, or of a zero-shot model's name.

    A file that cannot be read counts as a network, whose loader says what is wrong with it.

    Args:
        options: how masks are made. The stages before `evaluate` must not depend on them.

    Raises:
        UserError: the kind is the video tool's, which is not installed.
    """
    name = _of_params(model) if isinstance(model, Params) else _of_file(model)
    stored = options.stored if isinstance(options, _OfSegmenter) else None
    if stored and (name == "zero_shot" or _has_candidates(stored)):
        name = "stored_candidates"
    if name == "network" and options and _asks_for_the_tool(model, options):
        name = "refined"
    if name not in KINDS:
        what = f"a model of the kind {name} needs the video tool"
        raise UserError(what, f"Restore the folder {TOOL_FOLDER}")
    return KINDS[name]


def _has_candidates(folder: Path) -> bool:
    index = folder / "index.json"
    return bool(is_file(index) and read_json(index, "dvc repro")["model"])


def _of_params(params: Params) -> str:
    if params.zero_shot_model:
        return "zero_shot"
    if params.caches_scenes:
        return "chooser"
    if params.fallback_model:
        return "own_clips"
    return "given_masks" if params.train.start.masks else "network"


def _of_file(path: Path) -> str:
    if str(path) in MODELS:
        return "zero_shot"
    config = config_of(path)
    marks = {GIVEN_MASKS: "given_masks", CHOOSES_FOR: "chooser", FALLBACK: "own_clips"}
    for key, name in marks.items():
        if key in config:
            return name
    return "zero_shot" if zero_shot_name(config) else "network"


def _asks_for_the_tool(model: Params | Path, options: _Masking) -> bool:
    start = model.train.start.file if isinstance(model, Params) else None  # it may be scored too
    if start and kind_of(start).runs_tool:
        return True
    scale = options.scale if isinstance(options, _OfSegmenter) else None
    return bool(options.refine or options.chooser or scale)
