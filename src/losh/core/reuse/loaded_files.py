"""Record the project's files and folders that a stage reads, and that nothing watches yet.

An audit hook (PEP 578) sees them in the stage's own process and in its workers on this machine. It
does not see `exists()`, or a file that only a C library other than safetensors opens. Each is
recorded at once, so that the work of a killed stage is covered too. One that was missing counts
once it appears.
"""

import json
import os
import re
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import cache, lru_cache
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import Any

from losh.core.runtime.layout import PACKAGE
from losh.core.runtime.unrecorded import is_paused, unrecorded

MISSING = ""
"""The recorded version of a file or folder that was not there."""
_VARIABLE = "_LOSH_LOADED_FILES"
"""Tells worker processes the file that holds the arguments of `recording`."""
_NEVER_WATCHED = (
    *(".git/", ".dvc/", ".venv/", ".cache/", ".config/", ".local/"),
    *("__pycache__/", "site-packages/", "*.egg-info/", "matplotlibrc", "*.mplstyle"),
    # Every stage loads these to check params.yaml. They count where they are imported or listed.
    *("src/losh/core/params/*.py", "src/losh/bases/*/parameters.py"),
    *("src/losh/bases/__init__.py", "src/losh/migrations/"),
)
"""Files and folders at any depth. tests/core/reuse/test_left_out.py tries each."""
NO_INPUT = re.compile(
    "^(data|src)/$|"
    + "|".join(
        "(^|/)" + re.escape(name).replace(r"\*", "[^/]*") + ("" if name.endswith("/") else "$")
        for name in _NEVER_WATCHED
    )
)
_seen: dict[str, bool] = {}
"""Absolute path, of a folder with a final slash -> whether it was read before it was written."""


def listen() -> None:
    """Note the files that this process loads from now on."""
    _seen.clear()
    if _VARIABLE in os.environ:  # a worker: `_record` must not import while another import runs
        import losh.core.reuse.code  # noqa: F401
    _add_hook()


@contextmanager
def forgetting() -> Iterator[None]:
    """Forget what any thread loads in the block, which must lie outside of `recording`."""
    before = dict(_seen)
    try:
        yield
    finally:
        _seen.clear()
        _seen.update(before)


@cache
def _add_hook() -> None:
    sys.addaudithook(_on_event)
    _wrap_safetensors()


def _wrap_safetensors() -> None:
    """Note the files of `safe_open`, which is compiled, and which each `load_file` calls."""
    from safetensors import safe_open as compiled

    class Opener(type):  # a class, as the compiled one: code may test for it, or annotate with it
        def __call__(cls, filename: Any, *arguments: Any, **options: Any) -> Any:
            _note(filename)
            return compiled(filename, *arguments, **options)

        def __instancecheck__(cls, value: object) -> bool:
            return isinstance(value, compiled)

    wrapper = Opener("safe_open", (), {"__doc__": compiled.__doc__})
    for module in [*sys.modules.values()]:  # also those that have imported it by its name
        if type(module) is type(sys) and vars(module).get("safe_open") is compiled:
            vars(module)["safe_open"] = wrapper


def _on_event(event: str, arguments: tuple[Any, ...]) -> None:
    if event == "exec":
        _note(getattr(arguments[0], "co_filename", None))
    elif event == "open" and not str(arguments[0]).endswith(".pyc"):
        _note(arguments[0], is_read=not arguments[2] & os.O_CREAT)
    elif event == "os.rename":
        _note(arguments[1], is_read=False)
    elif event == "os.scandir" or (event == "os.listdir" and not _is_for_import(arguments[0])):
        _note(arguments[0], end="/")


def _is_for_import(folder: object) -> bool:
    """Whether Python's import system or `pkgutil` is likely to be the one that lists a folder."""
    name = str(folder)
    return name in sys.path_importer_cache or name in sys.path or name.startswith(str(PACKAGE))


def _note(file: object, is_read: bool = True, end: str = "") -> None:
    if isinstance(file, str | os.PathLike) and not is_paused.get():
        with suppress(FileNotFoundError):  # the working folder is gone
            path = os.path.abspath(os.fsdecode(file)) + end
            # A file that the stage misses and then makes, such as a cache, is its own output.
            if path not in _seen or (_seen[path] and not is_read and not os.path.lexists(path)):
                _seen[path] = is_read
                if _VARIABLE in os.environ:
                    _record(path, is_read)


@contextmanager
def recording(record: Path, projects: Iterable[Path], known: Iterable[str]) -> Iterator[None]:
    """Add to `record` what was loaded since `listen`, and what is loaded during the block.

    Args:
        projects: the folders whose files count; the first that holds a file gives its name.
        known: files and folders that do not count, by those names or by absolute paths.
    """
    folders = [f"{folder}/" for folder in projects]
    names = {_name_in(folders, os.path.abspath(one)) for one in known} - {None}
    # A user's script may import before it calls `listen`.
    modules = [
        vars(one).get("__file__") for one in [*sys.modules.values()] if type(one) is type(sys)
    ]
    with NamedTemporaryFile("w", prefix="losh-") as settings:
        print(json.dumps([os.path.abspath(record), folders, [*names]]), file=settings, flush=True)
        os.environ[_VARIABLE] = settings.name
        try:
            for path, is_read in (dict.fromkeys(filter(None, modules), True) | _seen).items():
                _record(path, is_read)
            yield
        finally:
            os.environ.pop(_VARIABLE, None)


def _name_in(folders: list[str], path: str) -> str | None:
    return next((path.removeprefix(one) for one in folders if path.startswith(one)), None)


@lru_cache(maxsize=1)
def _settings(file: str) -> tuple[Path, list[str], tuple[str, ...]]:
    record, folders, known = json.loads(Path(file).read_bytes())
    return Path(record), folders, tuple(f"{name}/" for name in known)


@unrecorded()
def _record(path: str, is_read: bool) -> None:
    record, folders, known = _settings(os.environ[_VARIABLE])
    name = _name_in(folders, path)
    if not name or f"{name}/".startswith(known) or NO_INPUT.search(name):
        return
    from losh.core.reuse.code import has_code, version_of  # `listen` comes before any import

    is_file = os.path.isfile(path) and (has_code(Path(path)) or not name.startswith("src/losh/"))
    if not is_read:
        version = None
    elif is_file or (name.endswith("/") and os.path.isdir(path)):
        version = version_of(name, Path(path))
    elif not (os.path.exists(path) or name.endswith((".py", ">"))):  # generated code has no file
        version = MISSING
    else:
        return
    record.parent.mkdir(parents=True, exist_ok=True)
    with record.open("a", encoding="ascii") as file:
        file.write(f"\n{json.dumps([name, version])}")


def read_record(record: Path) -> dict[str, Any]:
    """Return each recorded name with its first `version_of`; None if the stage first wrote it."""
    first: dict[str, Any] = {}
    for line in record.read_bytes().splitlines() if record.is_file() else ():
        with suppress(ValueError):  # cut off by a kill
            name, version = json.loads(line)
            if name not in first or (first[name] == MISSING and version is None):
                first[name] = version
    return first
