"""The part of the stage check that tells DVC whether a dataset's files have changed."""

import json
import os
import time
from contextlib import suppress
from pathlib import Path

from losh.data.datasets.sources import HUB, SOURCES, open_reader, variable_of
from losh.data.download.prepare import require_faultless
from losh.data.download.versions import (
    SEEN,
    Version,
    WithFiles,
    can_be_fetched,
    lacking_parts,
    version_of,
)
from losh.errors import UserError

READERS = {"download": "raw", "extract_frames": "frames"}
"""The stages that read a dataset's own files -> their folders in data/."""


def version_for_dvc(name: str, params: WithFiles, data: Path) -> Version:
    """Return what data/inputs/sources/<name>.json holds: it changes if download must run.

    Files that download has fetched or unpacked are no change, and neither are missing ones: the
    outputs stay, with a note.

    Raises:
        UserError: files are missing, and DVC would delete outputs that are made of them.
    """
    now = version_of(name, params)
    seen = _seen(data / "raw" / name / SEEN, may_pull=not now)
    checked, read = seen.get("checked", {}), seen.get("read", {})
    if not now:
        if stage := _about_to_run(name, data):
            if can_be_fetched(name, params):
                return _anew(now)
            raise UserError(
                f"{_missing(name, params)}, and {stage} needs them to run again",
                f"{_remedy(name, params)}, or undo the change that `dvc status` names; "
                "nothing was deleted",
            )
        if seen:
            stay = "so its outputs stay unless you force a run"
            print(f"note: {_missing(name, params)}, {stay}. {_remedy(name, params)}")
        return checked
    if now.items() <= read.items():
        is_packed = "unpacked" in read.keys() - now.keys()
        return _anew(now) if is_packed and _about_to_run(name, data) else checked
    if read and (lacking := lacking_parts(name, params)) and not can_be_fetched(name, params):
        raise UserError(
            f"{_place(name, params)} lacks {', '.join(lacking)}, which {name} had before",
            f"{_remedy(name, params)}; nothing was deleted",
        )
    if read:
        if params.kind == "folder":
            _check_losses(data / "raw" / name)
        print(f"note: the files of {name} have changed")
    is_repacked = "unpacked" in now and now.get("given") != read.get("given")
    return _anew(now) if seen and (is_repacked or now == checked) else now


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
    """Return what the last download wrote; empty if there was none, or one of an earlier release.

    Args:
        may_pull: from DVC's cache or remote, as `dvc repro --pull` will after `check`.
    """
    with suppress(OSError, ValueError):
        return json.loads(path.read_bytes())
    lock = Path("dvc.lock")
    if may_pull and lock.is_file() and f"{path.parent}\n" in lock.read_text(encoding="utf-8"):
        import dvc.api

        with suppress(Exception):  # each kind of remote has errors of its own
            return json.loads(dvc.api.read(str(path)))
    return {}


def _about_to_run(name: str, data: Path) -> str | None:
    """Return a stage of READERS that has outputs, and that DVC will run again."""
    made = [f"{stage}@{name}" for stage, out in READERS.items() if (data / out / name).exists()]
    if not made or not Path("dvc.lock").is_file():
        return None
    from dvc.repo import Repo  # takes a second

    version, raw = f"{data}/inputs/sources/{name}.json", data / "raw" / name
    own = {version} if raw.exists() else {version, str(raw)}  # `dvc repro --pull` brings it
    with Repo() as repo:
        for stage in (one for one in repo.index.stages if one.addressing in made):
            # An output counts as changed too where DVC's cache lacks it.
            files = [*(dep for dep in stage.deps if dep.def_path not in own), *stage.outs]
            if not stage.frozen and (stage.changed_stage() or any(one.status() for one in files)):
                return stage.addressing
    return None


def _place(name: str, params: WithFiles) -> Path:
    given = os.environ.get(variable_of(name)) or params.source
    return Path(given) if given and not given.startswith(HUB) else SOURCES / name


def _missing(name: str, params: WithFiles) -> str:
    return f"the files of {name} are not in {_place(name, params)}"


def _remedy(name: str, params: WithFiles) -> str:
    if Path(f"{_place(name, params)}.dvc").is_file():
        return "`dvc pull` fetches them"
    return f"Put them there or name their folder in {variable_of(name)}"
