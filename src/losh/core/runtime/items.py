"""A stage's finished videos in scratch/, which a project shares with its experiments' copies."""

import json
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from losh.core.params import Section
from losh.core.runtime.files import (
    copy_file,
    link,
    project_folder,
    resolve_in_repo,
    sha256_of,
    write_json,
)
from losh.core.runtime.stage import fingerprint, locked, prune, stage_digest


@contextmanager
def shared_items(folder: Path) -> Iterator[Path]:
    """Make a folder of items and yield it; in an experiment's copy, the project's.

    Runs take turns in it: a later one finds the work done, and none removes what another needs.
    """
    folder = resolve_in_repo(folder)
    with locked(folder, wait=True):
        folder.mkdir(exist_ok=True)
        yield folder


def prune_items(folder: Path, keep: set[str]) -> None:
    """As `prune`, but an experiment's copy removes nothing: the project may need the others."""
    if project_folder() == Path.cwd():
        prune(folder, keep)
        write_json(_own_list(folder), sorted(keep))


def _own_list(folder: Path) -> Path:
    """Return the file that names the items of the project's own last run."""
    return folder.with_name(f".{folder.name}.own")


def release_items(folder: Path) -> None:
    """Remove the items of experiments whose outputs `dvc gc` has removed, unless a run is there.

    DVC makes a file read-only when it links it into its cache. So a read-only item without another
    link was there, and one of a stopped run is still writable.
    """
    with suppress(OSError, ValueError), locked(folder) as is_free:
        # The project's own stay: a copy of its folder may have lost the links.
        listed = _own_list(folder)
        own = set(json.loads(listed.read_bytes()) if listed.exists() else ())
        for path in [*folder.iterdir()] if is_free else ():
            if path.name not in own and path.suffix != ".json":
                status = path.stat()
                if status.st_nlink == 1 and not status.st_mode & 0o222:
                    path.unlink()
                    path.with_suffix(".json").unlink(missing_ok=True)


def link_item(item: Path, target: Path) -> None:
    """Make an item a stage's output without copying it: from another disk, by a symbolic link.

    When the stage ends, DVC takes the item into its cache and points the output there.
    """
    target.parent.mkdir(parents=True, exist_ok=True)
    if item.stat().st_dev != target.parent.stat().st_dev:
        target.unlink(missing_ok=True)
        with suppress(OSError):  # no symbolic links there
            target.symlink_to(item.resolve())
    link(item, target)


def gather_output(out: Path, items: Path) -> None:
    """If the items are on another disk, move an output's other files there, and link to them.

    After one file that DVC cannot link into its cache, it copies all the rest.
    """
    if items.stat().st_dev != out.stat().st_dev:
        for path in [path for path in out.iterdir() if path.is_file() and not path.is_symlink()]:
            copy_file(path, moved := items / f"{sha256_of(path)[:16]}.output")
            link_item(moved, path)


def settings_mark(stage: str, section: Section) -> str:
    """Digest the code and the settings that all items of a stage share.

    It is part of their names, so that `check` can count the finished ones.
    """
    # Flow's weights count by their contents, in the rest of the name.
    settings = section.model_dump(exclude={"on_error", "batch_size", "checkpoint"})
    return fingerprint(stage_digest(stage), settings)
