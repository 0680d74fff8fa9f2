"""Read params.yaml: the sections of `losh.core.params` with those of the base pipelines."""

import copy
import pkgutil
import re
import sys
from contextlib import suppress
from functools import cache, lru_cache
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from pydantic import ValidationError
from pydantic_core import to_jsonable_python
from ruamel.yaml import YAML, YAMLError, events

from losh.core.params import Params, PipelineParams
from losh.core.params.model import TransformerParams
from losh.core.params.section import Section, refusal
from losh.core.params.start import Start
from losh.core.runtime import limits
from losh.core.runtime.files import exists
from losh.core.runtime.notes import follows_check
from losh.core.runtime.user_files import read_limited
from losh.errors import UserError, first_line, reason
from losh.migrations.parameters import translate

_BASES = "losh.bases"
"""The package in which base pipelines are plugged in, one folder each."""


def base_names() -> list[str]:
    """Return the names that `model.base` takes."""
    folders = (
        one.name for one in pkgutil.iter_modules(import_module(_BASES).__path__) if one.ispkg
    )
    return sorted(name for name in folders if find_spec(f"{_BASES}.{name}.parameters"))


def parameters_class(name: str) -> type[PipelineParams]:
    """Return the class of a base pipeline's section of params.yaml; imports no network."""
    return import_module(f"{_BASES}.{name}.parameters").Parameters


def parse_yaml(text: str) -> Any:
    """Parse YAML 1.2, as DVC does: `1e-4` is a number, and a key given twice is an error.

    Raises:
        YAMLError: it is not YAML, or is beyond the limits of `check_yaml`.
    """
    return copy.deepcopy(shared_yaml(text))


@lru_cache(maxsize=128)  # a stage reads params.yaml several times, and `losh recipe` every recipe
def shared_yaml(text: str) -> Any:
    """Return what `parse_yaml` does, but no copy: callers must not change it."""
    try:
        check_yaml(text, "it")
        return YAML(typ="safe").load(text)
    except UserError as error:
        raise YAMLError(error.what) from error
    except (ValueError, TypeError, LookupError, AssertionError, AttributeError) as error:
        raise YAMLError(first_line(error)) from None  # of a value, such as the date 2024-13-01


def check_yaml(text: str, name: object) -> None:
    """Check YAML against the limits of size and nesting, with its aliases as if written out.

    No value is built, so this is quick for any text. Faults of syntax are left to the parser.

    Raises:
        UserError: it is beyond a limit; the line begins with `name`.
    """
    values = letters = 0
    opened: list[list[Any]] = [[None, 0, 0, 0]]
    """Of the text and each open collection: its anchor, both counts before it, its height."""
    anchors: dict[str | None, tuple[int, int, int]] = {}
    with suppress(YAMLError):
        for event in YAML(typ="safe").parse(text):
            height = 0
            if isinstance(event, events.ScalarEvent):
                anchors[event.anchor] = 1, len(event.value), 0
                values, letters = values + 1, letters + len(event.value)
            elif isinstance(event, events.AliasEvent):
                more_values, more_letters, height = anchors.get(event.anchor, (0, 0, 0))
                values, letters = values + more_values, letters + more_letters
            elif isinstance(event, events.CollectionStartEvent):
                anchors[event.anchor] = 0, 0, limits.MAX_NESTING  # within itself it has no end
                opened.append([event.anchor, values, letters, 0])
                values += 1
            elif isinstance(event, events.CollectionEndEvent):
                anchor, values_before, letters_before, inner = opened.pop()
                height = inner + 1
                anchors[anchor] = values - values_before, letters - letters_before, height
            opened[-1][3] = max(opened[-1][3], height)
            if len(opened) - 1 + height > limits.MAX_NESTING:
                raise limits.too_deep(name)
            if values > limits.MAX_YAML_VALUES or letters > limits.MAX_YAML_BYTES:
                raise UserError(
                    f"{name} is above the limit of {limits.MAX_YAML_VALUES:,} values and "
                    f"{limits.MAX_YAML_BYTES // 10**6} MB, with its aliases written out",
                    "Check that it is the right file",
                )


def load_params(path: Path = Path("params.yaml")) -> Params:
    """Read and check params.yaml.

    Raises:
        UserError: a missing file, bad YAML, or the first wrong key, type or value, named with what
            it takes.
    """
    return check_params(read_yaml(path), str(path))


def read_text(path: Path) -> str:
    """Read a YAML file's text, which DVC takes in UTF-8 only.

    Raises:
        UserError: it is missing or too large, or has another encoding.
    """
    try:
        return re.sub("\r\n?", "\n", read_limited(path, limits.MAX_YAML_BYTES).decode("utf-8-sig"))
    except FileNotFoundError:
        raise UserError(f"{path} is missing", "Run from the repository's root") from None
    except OSError as error:
        raise UserError(f"{path} cannot be read ({reason(error)})") from None
    except UnicodeDecodeError:
        raise UserError(f"{path} is not UTF-8 text", "Save it as UTF-8") from None


def read_yaml(path: Path) -> Any:
    """Read a YAML file's values, unchecked.

    Raises:
        UserError: a missing file, one beyond a limit, or bad YAML, with its line.
    """
    text = read_text(path)
    if re.search("^<{7} ", text, re.MULTILINE):
        raise UserError(f"{path} has the marks of a merge conflict", "Resolve it first")
    try:
        return parse_yaml(text)
    except YAMLError as error:
        if isinstance(error.__cause__, UserError):
            check_yaml(text, path)  # again, for the file's name
        mark = getattr(error, "problem_mark", None)
        where = f"{path}:{mark.line + 1}" if mark else str(path)
        # Of a key given twice the message goes on with both values.
        why = str(getattr(error, "problem", error)).partition(" with value ")[0]
        why = why.partition("\n")[0][:200]
        raise UserError(f"{where} is not valid YAML ({why})", "Fix that line") from None


def check_params(raw: Any, where: str = "params.yaml") -> Params:
    """Check parameters that are already parsed; `where` names their origin in the error.

    Keys of earlier formats are translated, with a note.
    """
    raw, changes = translate(raw)
    if changes:
        _note_once(f"{where} has an earlier format ({'; '.join(changes)}). Run `losh upgrade`")
    params = _validated(Params, _sections(raw, where) if isinstance(raw, dict) else raw, where)
    return _shortened(params) if params.trial and params.train.epochs else params


def _sections(raw: dict[str, Any], where: str) -> dict[str, Any]:
    """Return what `Params` takes: the bases' sections checked, and no null in train.epochs."""
    if "pipelines" in raw:
        raise UserError(f"{where}: pipelines is not a parameter", "Remove it")
    others = users_sections(raw)
    sections = {name: values for name, values in raw.items() if name not in others}
    sections["pipelines"] = pipelines = {
        name: _validated(parameters_class(name), sections.pop(name), where, name)
        for name in base_names()
        if name in raw
    }
    base = raw["model"].get("base") if isinstance(raw.get("model"), dict) else None
    if base is not None and not (isinstance(base, str) and base in pipelines):
        raise _no_pipeline(base, where)
    train = raw.get("train")
    if base is not None and isinstance(train, dict) and train.get("epochs", 0) is None:
        start = Start(str(train.get("start_from")))
        epochs = 0 if start.zero_shot or start.masks else pipelines[base].epochs
        if epochs is None:
            what = f"{where}: train.epochs is null, and so is {base}.epochs"
            raise UserError(what, "Set one of them")
        sections["train"] = train | {"epochs": epochs}
    return sections


def _validated[S: Section](schema: type[S], values: Any, where: str, section: str = "") -> S:
    try:
        return schema.model_validate(values)
    except ValidationError as error:
        raise refusal(error, where, section) from None


def _shortened(params: Params) -> Params:
    """Return a trial's parameters: one epoch of a few steps, without a start that is missing."""
    changes: dict[str, Any] = {"epochs": 1, "steps_per_epoch": params.trial}
    if (start := params.train.start.source) and not exists(start):
        changes |= {"start_from": None, "start_without": []}
    return params.model_copy(update={"train": params.train.model_copy(update=changes)})


def without_trial() -> Params:
    """Read the parameters of the whole run for which a params.yaml holds a trial."""
    return check_params(read_yaml(Path("params.yaml")) | {"trial": None}, "params.yaml")


def print_notes(params: Params) -> None:
    """Say which allowed values may not do what their user expects."""
    train = params.train
    if params.trial:
        print(f"note: this is a trial on {params.trial} videos of each split, not the whole run")
        if (start := without_trial().train.start.name) != train.start.name:
            print(f"note: the trial trains without {start}, which the whole run needs")
        return
    if params.flow_datasets and params.frames.window == 1:
        print("note: no effect of train.losses.consistency here: frames.window is 1")
    late = [epoch for epoch in train.milestones if epoch > train.epochs > 0]
    if late and train.schedule == "milestones":
        print(f"note: train.epochs is {train.epochs}, so train.milestones {late} are not reached")


def users_sections(values: dict[str, Any], graph: Path = Path("dvc.yaml")) -> list[str]:
    """Return the sections of a params.yaml that are not ours, and that a stage of dvc.yaml names.

    A stage names them under `params` or in `${...}`. Any other is most likely misspelt.
    """
    ours = {*Params.model_fields, *base_names()}
    others = [name for name in values if name not in ours]
    if not others or not graph.is_file():
        return []
    keys = re.findall(r"\$\{\s*([^}\s]+)", read_text(graph))
    for stage in read_yaml(graph).get("stages", {}).values():
        for item in stage.get("do", stage).get("params", []):
            keys += [item] if isinstance(item, str) else item.get("params.yaml") or []
    named = {re.split(r"[.\[]", key)[0] for key in keys}
    return [name for name in others if name in named]


def _no_pipeline(base: Any, where: str) -> UserError:
    """Make the error where `model.base` names no pipeline, or one without its section."""
    known = base_names()
    if base in known:
        return UserError(
            f"{where}: model.base is {base}, but there is no section {base}",
            "Add that of the shipped params.yaml with `losh upgrade`, or write your own base's",
        )
    return UserError(
        f"{where}: model.base: {base!r} is not a base pipeline",
        f"Take one of {', '.join(known)}. For your own, clone LoSh's repository, and add "
        f"src/losh/bases/{base} with __init__.py, parameters.py and network.py. A project of "
        "`losh init` cannot have one (docs/design.md#add-a-base-pipeline)",
    )


def add_defaults(values: dict[str, Any]) -> None:
    """Add in place the keys that the values of a params.yaml leave to the schema's defaults.

    Entries of `datasets` stay as they are, and so do absent sections of base pipelines.
    """
    _add_defaults(values, Params)
    for name in base_names():
        _add_defaults(values.get(name), parameters_class(name))


def _add_defaults(values: Any, section: type[Section]) -> None:
    for name, field in section.model_fields.items() if isinstance(values, dict) else ():
        if issubclass(section, PipelineParams) and name in TransformerParams.__annotations__:
            continue  # a base that leaves such a size out would get a key without effect
        if name not in values and not field.is_required():
            values[name] = to_jsonable_python(field.get_default(call_default_factory=True))
        elif isinstance(field.annotation, type) and issubclass(field.annotation, Section):
            _add_defaults(values.get(name), field.annotation)


@cache
def _note_once(text: str) -> None:
    if not follows_check():
        print(f"note: {text}", file=sys.stderr)
