"""The part of the stage check that tells DVC whether a dataset's files have changed."""

import json
import os
import time
from contextlib import suppress
from pathlib import Path

from losh.checks.dvc_add import way_to_restore
from losh.core.dataset_traits import traits_of
from losh.core.reuse.dvc_files import locked_outs, locked_stages, project_params
from losh.core.reuse.outdated import first_to_run
from losh.core.runtime.files import resolve_in_repo
from losh.data.datasets.discovery import Discovery
from losh.data.datasets.sources import HUB, SOURCES, open_reader, unpacked_folder, variable_of
from losh.data.download.access import require_readable, require_writable
from losh.data.download.assemble import leftovers, store_of
from losh.data.download.prepare import require_faultless
from losh.data.download.scope import SPLITS, Scope, covers, with_scope
from losh.data.download.versions import (
    SEEN,
    Version,
    WithFiles,
    can_be_fetched,
    survey_of,
    version_of,
)
from losh.errors import UserError

READERS = {"download": "raw", "extract_frames": "frames"}
"""The stages that read a dataset's own files -> their folders in data/."""


def version_for_dvc(name: str, params: WithFiles, data: Path, scope: Scope = "all") -> Version:
    """Return what data/inputs/sources/<name>.json holds: it changes if download must run.

    Files that download has fetched or unpacked are no change, and neither are missing ones: the
    outputs stay, with a note. So do stored frames of more splits than `scope`.

    Raises:
        UserError: files are missing, and DVC would delete outputs that are made of them; or the
            source has something that cannot be read.
    """
    now = version_of(name, params)
    seen = _seen(data / "raw" / name / SEEN, may_pull=not now)
    checked = seen.get("checked", {})
    if checked.get(SPLITS) == "none":  # it has read no file, and has nothing to lose
        if scope == "none":
            return checked
        seen = {}
    version = _version_of_files(name, params, data, now, seen)
    if seen and with_scope(version, "all") == with_scope(checked, "all") and covers(checked, scope):
        is_stored = (data / "frames" / name).exists()
        if scope == "all" or not now or (is_stored and not _about_to_run(name, data)):
            return checked
    return with_scope(version, scope)


def _version_of_files(
    name: str, params: WithFiles, data: Path, now: Version, seen: dict[str, Version]
) -> Version:
    """Return `version_for_dvc`, whatever the splits, given the files' and the last download's."""
    if (now or not seen) and (way := way_to_restore(_place(name, params))):
        print(f"note: files of {name} are missing. {way}")  # else `_without_files` says so
    checked, read = seen.get("checked", {}), seen.get("read", {})
    found, fault = None, None
    try:
        if found := survey_of(name, params):
            found.require_usable()
            _require_place_to_fetch(name, params, found)
    except UserError as error:
        fault = error
    if not now:
        return _without_files(name, params, data, seen, fault)
    if fault:
        raise fault
    if now.items() <= read.items():
        must_unpack = "unpacked" not in now and _is_packed(found, read)
        return _anew(now) if must_unpack and _about_to_run(name, data) else checked
    if found:
        skips = (project_params().get("frames") or {}).get("on_error") == "skip"
        require_readable(found, every_file=not skips)
        lacking = found.missing() if found.is_known else []
        if read and lacking and not can_be_fetched(name, params):
            kept = "".join(f"; {path} is not read any more" for path in _left_behind(name, found))
            raise UserError(
                f"{_place(name, params)} lacks {', '.join(lacking)}, which {name} had before. "
                f"{found.found()}{kept}",
                f"{_remedy(name, params)}; nothing was deleted",
            )
    if read:
        if traits_of(params.kind).is_edited and found and found.root:
            _check_losses(data / "raw" / name)
        print(f"note: the files of {name} have changed")
    # DVC's cache of runs would restore the outputs, but not the links in data/sources-unpacked.
    is_repacked = _is_packed(found, read | now) and now.get("given") != read.get("given")
    return _anew(now) if seen and (is_repacked or now == with_scope(checked, "all")) else now


def _is_packed(found: Discovery | None, version: Version) -> bool:
    """Whether a dataset is or was read from data/sources-unpacked."""
    return "unpacked" in version or (found is not None and found.root is None)


def _without_files(
    name: str, params: WithFiles, data: Path, seen: dict[str, Version], fault: UserError | None
) -> Version:
    """Return `version_for_dvc` of a dataset of which no file can be read; `fault` may say why."""
    missing = f"the files of {name} are not in {_place(name, params)}"
    remedy = _remedy(name, params)
    if fault:
        missing += f" ({fault.what})"
    if stage := _about_to_run(name, data):
        if can_be_fetched(name, params) and not fault:
            return _anew({})
        raise UserError(
            f"{missing}, and {stage} needs them to run again",
            f"{remedy}, or undo the change that `dvc status` names; nothing was deleted",
        )
    if seen:
        print(f"note: {missing}, so its outputs stay unless you force a run. {remedy}")
    elif fault and os.path.lexists(_place(name, params)):  # else other datasets can go on
        raise fault
    return seen.get("checked", {})


def _require_place_to_fetch(name: str, params: WithFiles, found: Discovery) -> None:
    """Refuse a read-only folder in data/sources, if download would fetch files into it."""
    is_ours = found.source.parent == resolve_in_repo(SOURCES)
    if is_ours and found.is_known and found.missing() and can_be_fetched(name, params):
        wanted = (f for f in found.reader.files if not {*f.parts} <= found.parts())
        require_writable(found.source, " and ".join(f.file for f in wanted if not f.optional))


def _left_behind(name: str, found: Discovery) -> list[Path]:
    """Return the folders that were unpacked from archives which the source no longer has."""
    folder = unpacked_folder(name)
    return leftovers(folder, [store_of(one.path, found.source, folder) for one in found.archives])


def _check_losses(raw: Path) -> None:
    """Check a user's folder now if it has lost a file: DVC deletes `raw` before download does.

    Raises:
        UserError: the folder has faults.
    """
    reader = open_reader(raw)
    if not all(path.exists() for video in reader.videos() for path in (video.media, *video.files)):
        require_faultless(reader.root)


def _anew(version: Version) -> Version:
    """Make download run, to fetch or unpack: DVC's cache has no run of this version."""
    return version | {"asked": str(time.time_ns())}


def _seen(path: Path, may_pull: bool) -> dict[str, Version]:
    """Return what the last download wrote; empty if that is not known.

    Args:
        may_pull: from DVC's cache or remote, as `dvc repro --pull` will after `check`.
    """
    with suppress(OSError, ValueError):
        return json.loads(path.read_bytes())
    if may_pull and str(path.parent) in locked_outs(locked_stages()):
        import dvc.api

        with suppress(Exception):  # each kind of remote has errors of its own
            return json.loads(dvc.api.read(str(path)))
    return {}


def _about_to_run(name: str, data: Path) -> str | None:
    """Return a stage of READERS that has outputs, and that DVC will run again."""
    made = [f"{stage}@{name}" for stage, out in READERS.items() if (data / out / name).exists()]
    version, raw = f"{data}/inputs/sources/{name}.json", data / "raw" / name
    own = {version} if raw.exists() else {version, str(raw)}  # `dvc repro --pull` brings it
    return first_to_run(made, own)


def _place(name: str, params: WithFiles) -> Path:
    given = os.environ.get(variable_of(name)) or params.source
    return Path(given) if given and not given.startswith(HUB) else SOURCES / name


def _remedy(name: str, params: WithFiles) -> str:
    otherwise = f"Put them there or name their folder in {variable_of(name)}"
    return way_to_restore(_place(name, params)) or otherwise
