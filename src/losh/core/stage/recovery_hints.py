"""After a stage's error: say what DVC has changed before it, and how to take that back."""

import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from ruamel.yaml import YAMLError

from losh.core.configuration import parse_yaml
from losh.core.dotted import as_edit, edits
from losh.core.runtime.files import project_folder
from losh.core.runtime.git import text_at, untracked_files
from losh.errors import UserError, some_of

RESTORE = "`dvc checkout` restores the previous outputs, `git checkout FILE` one of metrics/"
"""DVC removes a stage's outputs before it runs the stage; its cache or git still has them."""
PERSISTENT = ("check", "installed_code")
"""The stages whose outputs DVC leaves."""
NAMED = 3
"""Most changed keys that a message names."""


@contextmanager
def recovery_hints(stage: str) -> Iterator[None]:
    """Add the way back to a UserError of the block. An experiment's copy leaves nothing to undo.

    Args:
        stage: its name in DVC, such as `evaluate@moving_shapes`.
    """
    try:
        yield
    except (ImportError, FileNotFoundError) as error:
        if explained := _lacks_new_code(error):
            raise explained from None
        raise
    except UserError as error:
        if project_folder() != Path.cwd():
            raise _lacks_new_code(error) or error from None
        had_run = f"\n  {stage}:\n" in (text_at(None, "dvc.lock") or "")
        advice = [_kept_values(error.what), RESTORE if had_run and stage not in PERSISTENT else ""]
        raise UserError(str(error), ". ".join(filter(None, advice))) from None


def _lacks_new_code(error: Exception) -> UserError | None:
    """Explain an error in an experiment's copy that names an untracked file or its package."""
    words = set(re.findall(r"\w+", str(error)))
    new = [Path(name) for name in untracked_files() if not Path(name).exists()]
    named = [
        str(path)
        for path in new
        if path.stem in words or (path.parent.name in words and not path.parent.exists())
    ]
    if not named or "`git add" in str(error):
        return None
    return UserError(
        str(error), f"An experiment has only tracked files: `git add {shlex.join(named)}`"
    )


def uncommitted_values(commit: str) -> dict[str, Any]:
    """Return each changed key of params.yaml -> its value in a commit, which may be ABSENT."""
    return {key: old for key, old, _ in _changes(commit)}


def _changes(commit: str) -> list[tuple[str, Any, Any]]:
    try:
        before, now = (parse_yaml(text_at(where, "params.yaml") or "") for where in (commit, None))
    except YAMLError:  # -S writes no such file
        return []
    return (
        list(edits("", before, now)) if isinstance(before, dict) and isinstance(now, dict) else []
    )


def _kept_values(fault: str) -> str:
    """Name the uncommitted values of params.yaml that a message is about; "" if there are none."""
    changed = _changes("")
    words = {word.rstrip(".") for word in re.findall(r"[\w./-]+", fault)}
    meant = [(key, old, new) for key, old, new in changed if {key, str(new)} & words]
    meant = meant or (changed if "params.yaml" in words else [])
    if not meant:
        return ""
    listed = some_of([as_edit(key, old) for key, old, _ in meant], NAMED)
    undone = "it" if len(changed) == 1 else f"all {len(changed)} uncommitted changes"
    return (
        f"The change of {listed} stays in params.yaml, also one of `-S`: edit it there, or "
        f"undo {undone} with `git checkout params.yaml`"
    )
