"""Give back params.yaml and the branch after `dvc exp run -S`, also if a signal ended it."""

import fcntl
import os
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from losh.core.configuration import read_yaml
from losh.core.dotted import edits, flat
from losh.core.runtime.files import atomic_write, read_json, write_json
from losh.core.runtime.git import git
from losh.errors import UserError

_PARAMS, _FOLDER = Path("params.yaml"), Path(".dvc/tmp/ablation")
_COPY, _ROW = _FOLDER / "params.yaml", _FOLDER / "row.json"
"""They exist while a row is started or runs: the user's file, and what DVC changes."""


@contextmanager
def own_workspace() -> Iterator[None]:
    """Keep other ablations out of the workspace, and first undo what a killed one has left.

    Raises:
        UserError: another one runs; or params.yaml was edited after one was killed.
    """
    _FOLDER.mkdir(parents=True, exist_ok=True)
    with (_FOLDER / "lock").open("a") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            what = "a row of the ablation still runs in this workspace"
            raise UserError(what, "Wait for it, or stop its `dvc exp run`") from None
        except OSError:  # the file system has no locks
            pass
        os.set_inheritable(lock.fileno(), True)  # DVC may outlive this process
        if _COPY.exists():
            _require_only_the_rows_changes()
            _restore()
            print("note: an earlier ablation was killed; your params.yaml is back", file=sys.stderr)
        yield


@contextmanager
def restoring(values: dict[str, Any], message: str) -> Iterator[None]:
    """Restore the workspace after DVC has set these values, for a commit with this message."""
    branch, commit = _said("symbolic-ref", "-q", "HEAD"), _said("rev-parse", "HEAD")
    write_json(_ROW, {"values": values, "branch": branch, "commit": commit, "message": message})
    with atomic_write(_COPY) as part:
        part.write_bytes(_PARAMS.read_bytes())
    is_main = threading.current_thread() is threading.main_thread()
    if hangs_up := is_main and signal.getsignal(signal.SIGHUP) == signal.SIG_DFL:  # not by nohup
        signal.signal(signal.SIGHUP, lambda number, _: sys.exit(128 + number))
    try:
        yield
    finally:
        _restore()
        if hangs_up:
            signal.signal(signal.SIGHUP, signal.SIG_DFL)


def _require_only_the_rows_changes() -> None:
    values = read_json(_ROW, f"rm {_COPY}")["values"]
    with suppress(UserError):  # it was cut short
        changes = edits("", flat(read_yaml(_COPY)), flat(read_yaml(_PARAMS) or {}))
        if all(values.get(key, ...) == now for key, _, now in changes):
            return
    raise UserError(
        "an ablation was killed with a row's values in params.yaml, which has changed again since",
        f"`cp {_COPY} params.yaml` restores yours from before; `rm {_COPY}` keeps it as it is",
    )


def _restore() -> None:
    with atomic_write(_PARAMS) as part:
        part.write_bytes(_COPY.read_bytes())
    row = read_json(_ROW, f"rm {_COPY}")
    # DVC detaches HEAD, and commits there. A commit of the user's own must not be left behind.
    is_dvcs = _said("rev-parse", "HEAD") == row["commit"]
    is_dvcs = is_dvcs or _said("log", "-1", "--format=%s") == row["message"]
    if is_dvcs and row["branch"] and not _said("symbolic-ref", "-q", "HEAD"):
        git(Path(), "symbolic-ref", "HEAD", row["branch"])
    _COPY.unlink()


def _said(*arguments: str) -> str:
    return (git(Path(), *arguments) or "").strip()
