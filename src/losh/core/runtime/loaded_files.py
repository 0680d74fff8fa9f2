"""Record the project's files that a stage imports or opens, and that nothing watches yet.

An audit hook (PEP 578) sees them in the stage's own process and in its workers on this machine. It
does not see a file that only a C library opens. Each is recorded at once, so that the work of a
killed stage is covered too.
"""

import json
import os
import re
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import cache, lru_cache
from pathlib import Path
from typing import Any

_VARIABLE = "_LOSH_LOADED_FILES"
"""Hands the arguments of `recording` to worker processes."""
_OF_TOOLS = re.compile(
    r"(^|/)(\.(git|dvc|venv|cache|config|local)|__pycache__|site-packages|[^/]*\.egg-info)/"
    # Every stage checks the whole of params.yaml; a section counts where its class is imported.
    r"|^src/losh/(core/params/|legacy/|bases/\w+/parameters\.py)"
    r"|^src/losh/core/runtime/precision\.py"
)
_seen: dict[str, bool] = {}
"""Absolute path -> whether this process read it before it wrote it."""


def listen() -> None:
    """Note the files that this process loads from now on."""
    _seen.clear()
    if _VARIABLE in os.environ:  # a worker: `_record` must not import while another import runs
        import losh.core.runtime.code  # noqa: F401
    _add_hook()


@cache
def _add_hook() -> None:
    sys.addaudithook(_on_event)


def _on_event(event: str, arguments: tuple[Any, ...]) -> None:
    if event == "exec":
        path, is_read = getattr(arguments[0], "co_filename", "<"), True
    elif event == "open" and isinstance(arguments[0], str | os.PathLike):
        path, is_read = os.fsdecode(arguments[0]), not arguments[2] & os.O_CREAT
        if path.endswith((".py", ".pyc")) or _is_digested():  # a module counts when it runs
            return
    else:
        return
    with suppress(FileNotFoundError):  # the working folder is gone
        if not path.startswith("<") and (path := os.path.abspath(path)) not in _seen:
            _seen[path] = is_read
            if is_read and _VARIABLE in os.environ:
                _record(path)


def _is_digested() -> bool:
    """Whether the file is opened by `sha256_of`, which has no use for what it holds."""
    with suppress(ValueError):  # the stack is not so deep
        return sys._getframe(3).f_code.co_name == "sha256_of"  # above `_on_event` and `Path.open`
    return False


@contextmanager
def recording(record: Path, projects: Iterable[Path], known: Iterable[str]) -> Iterator[None]:
    """Add to `record` what was loaded since `listen`, and what is loaded during the block.

    Args:
        projects: the folders whose files count; the first that holds a file gives its name.
        known: files and folders that do not count, by those names or by absolute paths.
    """
    folders = [f"{folder}/" for folder in projects]
    names = {_name_in(folders, os.path.abspath(one)) for one in known} - {None}
    os.environ[_VARIABLE] = json.dumps([os.path.abspath(record), folders, [*names]])
    try:
        # A user's script may import before it calls `listen`.
        modules = (
            vars(one).get("__file__") for one in [*sys.modules.values()] if type(one) is type(sys)
        )
        for path in {*filter(_seen.get, [*_seen]), *filter(None, modules)}:
            _record(path)
        yield
    finally:
        os.environ.pop(_VARIABLE, None)


def _name_in(folders: list[str], path: str) -> str | None:
    return next((path.removeprefix(one) for one in folders if path.startswith(one)), None)


@lru_cache(maxsize=1)
def _settings(text: str) -> tuple[Path, list[str], tuple[str, ...]]:
    record, folders, known = json.loads(text)
    return Path(record), folders, tuple(f"{name}/" for name in known)


def _record(path: str) -> None:
    record, folders, known = _settings(os.environ[_VARIABLE])
    name = _name_in(folders, path)
    if not name or f"{name}/".startswith(known) or _OF_TOOLS.search(name):
        return
    from losh.core.runtime.code import has_code  # not at the top: `listen` comes before imports
    from losh.core.runtime.program import code_digest

    if os.path.isfile(path) and (has_code(Path(path)) or not name.startswith("src/losh/")):
        line = json.dumps([name, code_digest(Path(path))])
        record.parent.mkdir(parents=True, exist_ok=True)
        with record.open("a", encoding="ascii") as file:
            file.write(f"\n{line}")


def read_record(record: Path) -> dict[str, str]:
    """Return each recorded file's name, with its `code_digest` when it was first loaded."""
    first: dict[str, str] = {}
    for line in record.read_bytes().splitlines() if record.is_file() else ():
        with suppress(ValueError):  # cut off by a kill
            first.setdefault(*json.loads(line))
    return first
