"""The code that a stage runs: the files that its imports reach, and the data that they name.

Cache keys are made of this, so a new import counts at once. `loaded_files` finds at run time what
the source does not show.
"""

import inspect
import os
import re
from collections.abc import Collection, Iterable, Iterator
from functools import cache
from os.path import dirname, isfile
from pathlib import Path
from typing import Any, get_args

from pydantic import BaseModel

from losh.core.params import Params
from losh.core.reuse.ast_digest import code_digest, summary_of
from losh.core.runtime.files import project_folder
from losh.core.runtime.layout import PACKAGE, SOURCE
from losh.core.runtime.plugin import MANIFEST, TOOL_FOLDER, plugin
from losh.core.runtime.unrecorded import unrecorded

_SCHEMA = ("core/configuration.py", "core/params/__init__.py", "core/params/section.py")
"""They gather all sections. The data stages get only checked values from them, and must not depend
on every section; for the stages `OF_A_BASE` their code counts."""
NOT_DIGESTED = {
    *(f"core/reuse/{name}" for name in os.listdir(dirname(__file__))),
    *(f"core/runtime/{name}.py" for name in ("git", "locks", "plugin", "progress", "timing")),
    *("core/runtime/limits.py", "core/runtime/user_files.py", "core/stage/recovery_hints.py"),
    *("errors.py", "core/dotted.py", "core/runtime/notes.py"),
    *_SCHEMA,
}
"""They track, lock, report or list names. What one only passes on counts where it is defined."""
OF_A_BASE = ("train", "evaluate")
"""The stages that import a base pipeline by its name."""
_OF_EACH_BASE = ("__init__.py", "parameters.py", "network.py", "task.py")
TOOL = "tool"
"""Among the bases, this name says that a stage may run the video tool."""
EVALUATE = "evaluate/launching.py"
ONLY_SCORING = tuple(
    f"evaluate/{name}.py"
    for name in (
        *("cases", "given_masks", "learnt", "main_scores", "mask_files", "masks", "metric_names"),
        *("protocols", "result_files", "scored_folders", "setup", "subset", "untrained"),
    )
)
"""What the evaluation imports and hands no model before its masks are made. They, and all that only
they import, are left out of the masks' key."""
READER = "data/datasets/reader.py"
"""It imports the other readers by their names."""
_STRAY = re.compile(
    r"__pycache__|\.git|\.ipynb_checkpoints|#.*#|\.#.*|.*(~|\.(bak|orig|rej|sw[op]))"
)
"""Names of bytecode and of editors' copies, which count only among a stage's deps."""
_Walk = Iterator[tuple[str, list[str], list[str]]]


class Imports:
    """Follows imports through the package and through the project's own modules.

    Args:
        without: beginnings of paths in the package that are neither counted nor followed.

    Attributes:
        found: the absolute paths of the modules so far, and of their data files and folders.
        tried: all paths that they name, also the missing ones.
    """

    def __init__(self, without: Iterable[str] = ()) -> None:
        self.found, self.tried = set[str](), set[str]()
        self._without, self._package = tuple(without), f"{PACKAGE}/"
        self._summary, self._files = cache(summary_of), cache(self._files_of)
        self._module, self._names = cache(self._module_at), cache(_names_in)

    def follow_stage(self, script: Path, base_names: Collection[str]) -> "Imports":
        """Add the code that a stage's script runs with these base pipelines."""
        # Every stage loads the second, if only through code that is `NOT_DIGESTED`.
        self.follow([PACKAGE / "__init__.py", PACKAGE / "core/runtime/hashes.py"])
        if TOOL in base_names and (of_tool := TOOL_FOLDER / "stages" / script.name).is_file():
            self._follow_tool(of_tool)
        if script.stem not in OF_A_BASE:
            return self.follow([script])
        if TOOL in base_names and script.stem == "evaluate":
            self.follow_loaders()
        return self.follow_bases(base_names).follow([script])

    def follow_loaders(self, *others: str) -> None:
        """Add the code by which the video tool loads and runs its models, and these other parts."""
        kinds, names = plugin().kinds.values(), ("segmenter", *others)
        places = (parts[name] for parts in kinds for name in names if name in parts)
        files = {file for x in places for file in self._files(x.partition(":")[0], "")}
        if files:
            self._follow_tool(*map(Path, files))

    def follow_bases(self, base_names: Collection[str]) -> "Imports":
        """Add these base pipelines, and the schema by which their files are read."""
        for name in filter(None, base_names):
            self.follow(PACKAGE / "bases" / name / file for file in _OF_EACH_BASE)
            if place := plugin().trainings.get(name):
                self._follow_tool(*map(Path, self._files(place.partition(":")[0], "")))
        self.found |= {f"{PACKAGE}/{name}" for name in _SCHEMA}
        return self.follow(self._helpers_of_schema())

    def _follow_tool(self, *files: Path) -> None:
        """Add modules that the workflow imports by the names in the tool's `MANIFEST`."""
        self.follow(files).found.add(str(MANIFEST))

    def follow_sections(self, keys: Iterable[str]) -> "Imports":
        """Add the modules that define the sections of these dotted keys.

        Code gets their defaults and properties through `Params`, without importing them.
        """
        files = set[str]()
        for section in {key.partition(".")[0] for key in keys}:
            if field := Params.model_fields.get(section):
                files |= _modules_of(field.annotation)
            elif isfile(of_base := f"{PACKAGE}/bases/{section}/parameters.py"):
                files.add(of_base)
        self.follow(map(Path, files - self.found))
        self.found |= files  # also a file of `_SCHEMA`, if the class is written there
        return self

    def _helpers_of_schema(self) -> list[Path]:
        """Return what `_SCHEMA` imports, apart from the sections."""
        files = {
            other
            for file in filter(isfile, (f"{PACKAGE}/{name}" for name in _SCHEMA))
            for module, member, _ in self._summary(file).imports
            for other in self._imported_by(file, module, member)
        }
        return [Path(file) for file in files - _modules_of(Params)]

    def follow(self, files: Iterable[Path]) -> "Imports":
        """Add these modules and all that their imports reach."""
        waiting = [(os.path.abspath(file), "") for file in files if file.is_file()]
        seen = set[tuple[str, str]]()
        while waiting:
            file, wanted = waiting.pop()
            name = file.removeprefix(self._package)
            is_left_out = name in NOT_DIGESTED
            if (step := (file, wanted if is_left_out else "")) in seen:
                continue
            seen.add(step)
            if name.startswith(self._without):
                continue
            for module, member, alias in self._summary(file).imports:
                if not is_left_out or alias == wanted:
                    waiting += [(one, member) for one in self._imported_by(file, module, member)]
            if name == READER:
                folders = Path(file).parent, Path(file).with_name("published")
                readers = (one for folder in folders for one in folder.glob("*.py"))
                waiting += [(str(one), "") for one in readers if one.stem.isidentifier()]
            if not is_left_out and has_code(Path(file)):
                self.found.update([file], self._data_of(file))
        return self

    def in_package(self) -> set[str]:
        """Return the package's share of `found`, by the paths below src/losh."""
        return {f.removeprefix(self._package) for f in self.found if f.startswith(self._package)}

    def _data_of(self, file: str) -> Iterator[str]:
        """Yield what a module names in quotes: from its own folder, or as a data file of src/."""
        if (folder := dirname(file)) == os.getcwd():  # "data" or "metrics" would count whole
            return
        beside = self._names(folder)
        for text in self._summary(file).paths:
            self.tried.add(path := f"{folder}/{text}")
            is_there = text.partition("/")[0] in beside and os.path.exists(path)
            if is_there and not isfile(f"{path}/__init__.py"):
                yield path
            elif text.startswith("src/") and not text.endswith(".py") and isfile(text):
                yield os.path.abspath(text)

    def _imported_by(self, file: str, module: str, member: str) -> list[str]:
        """Return the files that `from module import member` runs in `file`."""
        if f"{module}.".startswith("losh."):
            return self._files(module, member)
        name, folders = module.lstrip("."), [os.path.abspath("src"), os.getcwd()]
        if level := len(module) - len(name):
            folders = [str(Path(file).parents[:level][-1])]
        elif not file.startswith(self._package):
            folders.append(dirname(file))
        return [one for folder in folders for one in self._along(folder, f"{name}.{member}")]

    def _files_of(self, module: str, member: str) -> list[str]:
        """As `_imported_by`, for a module of the package."""
        files = self._along(str(PACKAGE), f"{module.removeprefix('losh')}.{member}")
        return files or ([f"{PACKAGE}/__init__.py"] if module == "losh" else [])

    def _along(self, folder: str, module: str) -> list[str]:
        """Return the files of a module and of the packages above it, as far as they exist."""
        parts = module.strip(".").split(".")
        files = (self._module(folder, ".".join(parts[: end + 1])) for end in range(len(parts)))
        return list(filter(None, files))

    def _module_at(self, folder: str, module: str) -> str | None:
        path = os.path.join(folder, *module.split("."))
        self.tried.update(files := (os.path.join(path, "__init__.py"), f"{path}.py"))
        return next(filter(isfile, files), None)


def _names_in(folder: str) -> set[str]:
    return {name for name in os.listdir(folder) if not _STRAY.fullmatch(name)}


def _modules_of(annotation: Any) -> set[str]:
    """Return the files that define the classes of parameters in a type, and in their fields."""
    waiting, classes = [annotation], set[type[BaseModel]]()
    while waiting:
        waiting += get_args(kind := waiting.pop())
        if isinstance(kind, type) and issubclass(kind, BaseModel) and kind not in classes:
            classes.add(kind)
            waiting += [field.annotation for field in kind.model_fields.values()]
    return {os.path.abspath(inspect.getfile(kind)) for kind in classes}


@unrecorded()  # the folders that it lists are no input of the stage
def prediction_code(base_names: Collection[str]) -> set[str]:
    """Return the package's code that holds or runs models of these bases, as `in_package`."""
    imports = Imports(ONLY_SCORING).follow([PACKAGE / "__init__.py", PACKAGE / EVALUATE])
    if TOOL in base_names:
        imports.follow_loaders("scorer")
    return imports.follow_bases(base_names).in_package()


def imported_code(files: Iterable[Path], without: Iterable[str] = ()) -> set[str]:
    """Return the package's code that these files run, by the paths below src/losh."""
    return Imports(without).follow(files).in_package()


def has_code(file: Path) -> bool:
    """Whether a module holds more than a docstring."""
    return file.name != "__init__.py" or summary_of(file).has_code


def watched_files(name: str, path: Path) -> Iterator[tuple[str, Path]]:
    """Yield the name and path of a file that code names, or of those in such a folder."""
    return _files_in(name, path, _walk(name, path))


def listed_files(dep: str, path: Path, named: Collection[str] = ()) -> dict[str, Path]:
    """Return the files of a dep that DVC does not ignore, by their names; no bytecode.

    Args:
        named: files that count in any case. If all others are our modules, DVC is not asked.
    """
    if dep.startswith(SOURCE) or any(name.startswith(f"{dep}/") for name in named):
        files = dict(_files_in(dep, path, os.walk(path)))
        if all(name in named or re.fullmatch(rf"{SOURCE}[\w/]+\.py", name) for name in files):
            return files
    return dict(_files_in(dep, path, _walk_as_dvc(path)))


def _files_in(name: str, path: Path, walk: _Walk) -> Iterator[tuple[str, Path]]:
    if path.is_file():
        yield name, path
    for folder, below, files in walk:
        below[:] = [one for one in below if one != "__pycache__"]
        for file in files:
            yield f"{name.rstrip('/')}{folder.removeprefix(str(path))}/{file}", Path(folder, file)


def version_of(name: str, path: Path) -> Any:
    """Return a file's `code_digest`; for a name with a final slash, that of each of its entries.

    All files of a folder count, since a C library may open those that the code has found there.
    """
    if not name.endswith("/"):
        return code_digest(path)
    _, folders, files = next(_walk(name, path), ("", [], []))
    return dict.fromkeys(folders, "") | {file: code_digest(path / file) for file in files}


def _walk(name: str, path: Path) -> _Walk:
    """As `os.walk`, without `_STRAY` and what DVC ignores; in our package, without hidden files."""
    hidden = (".",) if name.startswith(SOURCE) else ()
    for folder, below, files in os.walk(path) if hidden else _walk_as_dvc(path):
        for names in (below, files):
            names[:] = [n for n in names if not (n.startswith(hidden) or _STRAY.fullmatch(n))]
        yield folder, below, files


def _walk_as_dvc(path: Path) -> _Walk:
    if not path.is_dir():
        return iter(())
    from dvc.fs import localfs  # slow, and the shipped stages do not need it
    from dvc.ignore import DvcIgnoreFilter

    root = Path.cwd() if path.absolute().is_relative_to(Path.cwd()) else project_folder()
    if (ignore := DvcIgnoreFilter(localfs, str(root))).is_ignored_dir(str(path.absolute())):
        return os.walk(path)
    return ignore.walk(localfs, str(path))
