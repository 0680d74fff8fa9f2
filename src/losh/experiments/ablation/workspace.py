"""Give back params.yaml, the branch and the index after `dvc exp run -S`, also after a signal.

What the user has typed or committed meanwhile is kept, and named.
"""

import fcntl
import os
import re
import shlex
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from typing import Any

from losh.core.configuration import read_yaml
from losh.core.dotted import ABSENT, edits, flat, with_values
from losh.core.runtime.files import atomic_write, read_json, write_json
from losh.core.runtime.git import git
from losh.errors import UserError

_PARAMS, _FOLDER = Path("params.yaml"), Path(".dvc/tmp/ablation")
_COPY, _ROW = _FOLDER / "params.yaml", _FOLDER / "row.json"
"""They exist while a row is started or runs: the user's file, and what DVC changes."""
_OF_DVC = ("params.yaml", "dvc.lock", "metrics/*/*", "metrics/train.json", ".dvc/tmp")
"""What DVC stages of a row."""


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
            if _is_edited():
                raise UserError(
                    "an ablation was killed with a row's values in params.yaml, which has changed "
                    "again since",
                    f"`cp {_COPY} params.yaml` restores yours from before; `rm {_COPY}` keeps it "
                    "as it is",
                )
            _restore(_OF_DVC)
            print("note: an earlier ablation was killed; your params.yaml is back", file=sys.stderr)
        yield


@contextmanager
def restoring(values: dict[str, Any], message: str) -> Iterator[None]:
    """Restore the workspace after DVC has set these values, for a commit with this message."""
    branch, commit = _said("symbolic-ref", "-q", "HEAD"), _said("rev-parse", "HEAD")
    row = {"values": values, "branch": branch, "commit": commit, "message": message}
    row["tips"] = _said("for-each-ref", "--format=%(objectname)", "refs/heads")
    write_json(_ROW, row | {"index": _said("write-tree"), "made": _made_commits()})
    with atomic_write(_COPY) as part:
        part.write_bytes(_PARAMS.read_bytes())
    is_main = threading.current_thread() is threading.main_thread()
    if hangs_up := is_main and signal.getsignal(signal.SIGHUP) == signal.SIG_DFL:  # not by nohup
        signal.signal(signal.SIGHUP, lambda number, _: sys.exit(128 + number))
    try:
        yield
    finally:
        if _is_edited():
            _keep_edited()
        _restore((":/",))  # DVC unstages the user's files too
        if hangs_up:
            signal.signal(signal.SIGHUP, signal.SIG_DFL)


def _is_edited() -> bool:
    """Whether params.yaml has a value or a comment that is neither the user's nor the row's."""
    if not _PARAMS.is_file():
        return False
    before, now = (file.read_bytes() for file in (_COPY, _PARAMS))
    if _comments(now) - _comments(before):
        return True
    values = read_json(_ROW, f"rm {_COPY}")["values"]
    try:
        own, found = read_yaml(_COPY), flat(read_yaml(_PARAMS) or {})
        of_row = flat(with_values(own, values))
    except (UserError, AttributeError):  # it is half typed, or no mapping
        return True
    return any(of_row.get(key, ABSENT) != value for key, _, value in edits("", flat(own), found))


def _comments(text: bytes) -> set[bytes]:
    return {comment.strip() for comment in re.findall(rb"#.*", text)}


def _keep_edited() -> None:
    files = (_FOLDER / f"params.edited-{number}.yaml" for number in count(1))
    with atomic_write(kept := next(file for file in files if not file.exists())) as part:
        part.write_bytes(_PARAMS.read_bytes())
    print(
        f"note: params.yaml was edited during a row. That version, which may have the row's values "
        f"too, is {kept}; params.yaml is again as before the row. If a stage reads what you "
        "changed, repeat the command for that row",
        file=sys.stderr,
    )


def _restore(staged: tuple[str, ...]) -> None:
    """Give back params.yaml, HEAD, and the `staged` paths of the index."""
    with atomic_write(_PARAMS) as part:
        part.write_bytes(_COPY.read_bytes())
    row = read_json(_ROW, f"rm {_COPY}")
    is_new = _said("rev-parse", "HEAD") not in row.get("tips", row["commit"])
    if is_new and _said("symbolic-ref", "-q", "HEAD") and _subject("HEAD") == row["message"]:
        git(Path(), "reset", "-q", "--soft", "HEAD~")  # DVC committed where the user had switched
    loose, head = _loose_commits(row), _said("rev-parse", "HEAD")
    is_of_row = head in (row["commit"], *loose) or _subject(head) == row["message"]
    if is_of_row and not _said("symbolic-ref", "-q", "HEAD"):
        if row["branch"]:
            git(Path(), "symbolic-ref", "HEAD", row["branch"])
        else:
            git(Path(), "update-ref", "--no-deref", "HEAD", row["commit"])
    if _said("rev-parse", "HEAD") == row["commit"] and row.get("index"):
        git(Path(), "reset", "-q", row["index"], "--", *staged)
    else:
        git(Path(), "reset", "-q", "--", *_OF_DVC)
    for commit in loose:
        if _subject(commit) != row["message"]:
            _name_commit(commit)
    _COPY.unlink()


def _made_commits() -> list[str]:
    """Return the commits that were made in this checkout, the oldest first."""
    lines = _said("log", "--walk-reflogs", "--format=%H %gs", "HEAD", "--").splitlines()
    moves = (line.partition(" ") for line in reversed(lines))
    return [commit for commit, _, how in moves if re.match("commit|merge|pull|revert|cherry", how)]


def _loose_commits(row: dict[str, Any]) -> list[str]:
    """Return the commits since a row's start that are on no branch, since DVC had detached HEAD."""
    made = _made_commits()
    earlier = {*row.get("made", made)}  # a row of 0.15.0 does not say
    new = dict.fromkeys(commit for commit in made if commit not in earlier)
    return [one for one in new if not _said("for-each-ref", "--contains", one, "refs/heads")]


def _name_commit(commit: str) -> None:
    """Say how to repeat a commit. Unlike git's cherry-pick, that leaves the row's files out."""
    others = (f":!{path}" for path in _OF_DVC)
    compared = "--name-only", "--no-renames", "--no-relative", "-z", f"{commit}~", commit
    changed = git(Path(), "diff", *compared, "--", ":/", *others) or ""
    files = [f":/{name}" for name in changed.split("\0") if name]
    short = _said("rev-parse", "--short", commit)
    stage = f"git restore --staged --source {short} -- {shlex.join(files)} && " if files else ""
    print(
        f"note: your commit {short} ({_subject(commit)}) was made during a row, and is on no "
        f"branch. Once the ablation has ended, `{stage}git commit --allow-empty -C {short}` "
        "repeats it, without params.yaml and the row's results",
        file=sys.stderr,
    )


def _subject(commit: str) -> str:
    return _said("log", "-1", "--format=%s", commit, "--")


def _said(*arguments: str) -> str:
    return (git(Path(), *arguments) or "").strip()
