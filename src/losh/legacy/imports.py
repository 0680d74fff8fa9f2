"""Import paths of earlier releases.

A package of packages.toml is the very one at its new place. A module of moved.toml gives its
successors' names too.
"""

import sys
import tomllib
from collections.abc import Callable
from functools import cache
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import find_spec, spec_from_file_location
from pathlib import Path
from types import CodeType, ModuleType
from typing import Any, cast


@cache
def _table(name: str) -> dict[str, Any]:
    return tomllib.loads(Path(__file__).with_name(name).read_text(encoding="utf-8"))


@cache
def current_name(module: str) -> str:
    """Return today's name of a module whose package may have moved; both without `losh.`."""
    for old, new in _table("packages.toml").items():
        if f"{module}.".startswith(f"{old}."):
            return current_name(new + module.removeprefix(old))  # a part may have moved again
    return module


def left_behind(module: str) -> Path | None:
    """Return the file of a user's module that still lies in the folder of a moved package."""
    if (today := current_name(module)) == module:
        return None
    package = Path(__file__).parents[1]
    old, new = (package.joinpath(f"{name.replace('.', '/')}.py") for name in (module, today))
    return old if old.is_file() and not new.is_file() else None


@cache
def successors() -> dict[str, list[str]]:
    """Return module -> the modules that have its names now, all without `losh.`."""
    return {current_name(old): new for old, new in _table("moved.toml").items()}


def moved_names(module: str) -> Callable[[str], Any]:
    """Return a `__getattr__` for `module` that looks in its successors."""

    def find(name: str) -> Any:
        key = module.removeprefix("losh.")
        # `from package import module` asks for an attribute first.
        if not name.startswith("_") and f"{key}.{name}" not in successors():
            for successor in successors().get(key, ()):
                found = import_module(f"losh.{successor}")
                if hasattr(found, name):
                    return getattr(found, name)
        raise AttributeError(f"module {module!r} has no attribute {name!r}")

    return find


class MovedModules:
    """Finds and loads the modules of moved.toml, and the packages that held them."""

    def find_spec(self, fullname: str, path: Any = None, target: Any = None) -> ModuleSpec | None:
        if not fullname.startswith("losh."):
            return None
        if (new := "losh." + current_name(fullname.removeprefix("losh."))) != fullname:
            if left := left_behind(fullname.removeprefix("losh.")):
                return spec_from_file_location(fullname, left)
            found = find_spec(new)
            return found and ModuleSpec(fullname, cast(Any, _Alias(found)), origin=found.origin)
        moved = (*successors(), *_table("packages.toml"))
        if not any(f"losh.{old}.".startswith(f"{fullname}.") for old in moved):
            return None
        spec, loader = PathFinder.find_spec(fullname, path), cast(Any, self)
        if spec is None or spec.origin is None:  # a folder that only holds a stale __pycache__
            return ModuleSpec(fullname, loader, is_package=True)
        if fullname.removeprefix("losh.") in successors():
            spec.loader = _WithMovedNames(fullname, spec.origin)
        return spec

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        vars(module).setdefault("__getattr__", moved_names(module.__name__))


class _Alias:
    """Loads a module under its old name by giving the one of the new name."""

    def __init__(self, spec: ModuleSpec) -> None:
        self.spec = spec

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = import_module(self.spec.name)

    def get_code(self, fullname: str) -> CodeType:
        """Let `python -m` run it."""
        return cast(Any, self.spec.loader).get_code(self.spec.name)


class _WithMovedNames(SourceFileLoader):
    """Loads a module that still exists, and has lost some of its names."""

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        MovedModules().exec_module(module)


def keep_old_paths() -> None:
    """Add the finder; it never hides a module that exists."""
    sys.meta_path.insert(0, MovedModules())
