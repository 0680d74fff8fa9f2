"""Prepare data/raw/<name>: generate, find, fetch or unpack a dataset, then check it."""

import json
import os
import shlex
import shutil
from collections.abc import Sequence
from contextlib import AbstractContextManager
from dataclasses import fields, replace
from functools import partial
from itertools import filterfalse
from pathlib import Path
from typing import Any, NamedTuple, cast

from losh.core.media.tiffs import TIFFS
from losh.core.params import (
    DatasetParams,
    FolderParams,
    MovingShapesParams,
    PairsParams,
    PublishedParams,
)
from losh.core.runtime.files import (
    atomic_write,
    exists,
    is_file,
    read_json,
    resolve_in_repo,
    write_csv,
    write_json,
)
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.locks import locked
from losh.core.runtime.progress import say_status
from losh.data.datasets.archives import form_of, unusable
from losh.data.datasets.discovery import Discovery, dead_link, discover
from losh.data.datasets.folder import CLASS, MASKS, VIDEOS
from losh.data.datasets.folder import Reader as FolderReader
from losh.data.datasets.reader import DatasetReader, Expression, PublishedFile, Video, reader_class
from losh.data.datasets.sources import (
    HUB,
    MISSING,
    SOURCES,
    downloaded_videos,
    given_source,
    is_assembled,
    list_files,
    open_reader,
    unpacked_folder,
    variable_of,
    video_versions,
)
from losh.data.download.access import require_readable, require_writable
from losh.data.download.assemble import assemble
from losh.data.download.check_folder import MADE_BY, RECORDING, Checked, check_folder
from losh.data.download.fetch import fetch, fetch_repository, unpacked_in
from losh.data.download.folder_media import visible
from losh.data.download.mirrors import MIRRORS, fetch_mirrors, prefers_mirrors
from losh.data.download.scope import (
    SPLITS,
    Scope,
    covers,
    is_of_training,
    with_scope,
    without_packed_training,
)
from losh.data.download.trial import Trial
from losh.data.download.validate import SHOWN, missing_by_split, validate
from losh.data.download.versions import SEEN, Version, WithFiles, files_of, version_of
from losh.errors import UserError, first_line

_IF_FILLED = (MADE_BY, RECORDING)
COLUMNS = tuple(field.name for field in fields(Expression) if field.name not in _IF_FILLED)
"""Of expressions.csv. Each of `_IF_FILLED` follows where a row has it."""


class _Taken(NamedTuple):
    """A dataset that has been checked."""

    reader: DatasetReader
    videos: Sequence[Video]
    """Those that exist."""
    dataset: dict[str, Any]
    """For dataset.json."""
    report: str


def download(
    name: str,
    params: DatasetParams,
    out: Path,
    for_training: bool = False,
    watched: Path | None = None,
    trial: Trial | None = None,
    scope: Scope = "all",
) -> dict[str, Any]:
    """Prepare `out`, data/raw/<name>, and return the contents of dataset.json.

    The dataset is generated, or found, unpacked and checked; a user's files stay where they are.
    `for_training`: it must have training videos.
    `watched` is the file in which `check` has written the version of the dataset's files.
    With `trial`, all files are checked, but later stages get only a few videos.
    `scope`: the splits to prepare, unless `watched` names more.

    Raises:
        UserError: files are still to be fetched by hand (which, from where, to where), an archive
            is unsafe, a table is not as published, or training videos are missing.
    """
    # The mark of a complete folder: an unfinished run must not leave an old one.
    (out / "dataset.json").unlink(missing_ok=True)
    if isinstance(params, MovingShapesParams):
        return _write(out, _generate(name, params, out), trial, scope)
    version = version_of(name, params)
    checked = _checked(version, watched, scope)
    if (scope := cast(Scope, checked.get(SPLITS, "all"))) == "none":
        taken = _leave_out(name, params.kind, out)
    elif isinstance(params, FolderParams):
        taken = _take_folder(name, params, scope)
    else:
        taken = _take_published(name, params, for_training, scope)
        list_files(out, taken.reader.root, taken.videos)
    dataset = _write(out, taken, trial, scope)
    if params.kind != "folder" or is_assembled(unpacked_folder(name)):
        version = version_of(name, params)
    write_json(out / SEEN, {"checked": checked, "read": version})
    return dataset


def _checked(version: Version, watched: Path | None, scope: Scope) -> Version:
    """Return the version by which DVC will know this run.

    `dvc repro -s` leaves `check` out, whose file may then be of earlier data. DVC reads it again
    when the stage ends, so it is corrected here.
    """
    if watched is None or not watched.is_file():
        return with_scope(version, scope)
    checked = read_json(watched, "dvc repro check")
    is_current = all(checked.get(place, digest) == digest for place, digest in version.items())
    if not (is_current and covers(checked, scope)):
        write_json(watched, checked := with_scope(version, scope))
    return checked


def _leave_out(name: str, kind: str, out: Path) -> _Taken:
    """Return a dataset without videos, which later stages pass through."""
    print(f"note: {name} gets no scores: its scored videos are not here, and nothing is trained")
    dataset = {"media": "embedded", "complete": False, "expected": {}, "found": {}, "faults": {}}
    return _Taken(reader_class(kind)(name, kind, out), [], dataset, "")


def _take_published(
    name: str, params: PublishedParams | PairsParams, for_training: bool, scope: Scope
) -> _Taken:
    """Fetch, unpack and check a published dataset."""
    owner, files = files_of(name, params)
    with _locked(owner):
        if (files.source or "").startswith(HUB) and not os.environ.get(variable_of(owner)):
            ours = resolve_in_repo(SOURCES / owner)
            require_writable(ours, str(files.source))
            fetch_repository(str(files.source).removeprefix(HUB), ours)
        source, found = _find(owner, files, scope)
    reader = reader_class(params.kind)(name, params.kind, source)
    reader = replace(reader, record=reader.choose(params))
    report = validate(reader, files.verify, scored_only=scope == "scored")
    for archive in found.spare if found and report.faults["missing"] else ():
        print(
            f"note: {archive.path} is not read, since its folders are there unpacked. If it has "
            "the missing videos, unpack it over them"
        )
    if for_training and not any(video.split == "train" for video in report.videos):
        raise UserError(
            f"{name} has no training video in {found.source if found else source}, but train."
            f"datasets names it{f'. {found.found()}' if found else ''}",
            f"Put its train split there, or take {name} out of train.datasets",
        )
    say_status(report.text().rstrip())
    media = {"media": "linked"} | ({} if owner == name else {"files_of": owner})
    return _Taken(reader, report.videos, media | report.as_json(), report.text())


def _locked(name: str) -> AbstractContextManager[bool]:
    """Lock a dataset's files: experiments that run at once share the repository's."""
    folder = unpacked_folder(name)
    if fault := dead_link(folder):
        raise fault
    return locked(folder, wait=True)


def _gather(name: str, params: WithFiles, scope: Scope) -> tuple[Path, Discovery | None]:
    """Return the folder with what the user's source has; without a source, what was unpacked."""
    source, folder = given_source(name, params.source), unpacked_folder(name)
    if source is None:
        if is_assembled(folder):
            print(f"note: {name} has no source any more, so it is read from {folder}")
        return folder, None
    found = discover(source, params.kind)
    if source.is_file() and not (found.archives or form_of(source) or unusable(source)):
        raise UserError(
            f"{source} is neither a folder nor a zip or tar archive",
            "Name the folder or the archive of the dataset",
        )
    found.require_usable()
    require_readable(found, every_file=False)
    if scope == "scored":
        found = without_packed_training(found, folder)
    return assemble(found, folder)


def _find(name: str, params: PublishedParams, scope: Scope) -> tuple[Path, Discovery | None]:
    """Return the folder with the published layout, and what the source has.

    The folder is the user's, or is unpacked from the user's archives or from those that we fetch.

    Raises:
        UserError: something is missing that only a person can fetch, or that could not be fetched.
    """
    reader, ours = reader_class(params.kind), resolve_in_repo(SOURCES / name)
    folder, found = _gather(name, params, scope)
    source = found.source if found else None
    existing = found.parts() if found else set(reader.layout.locate(folder))
    layout = reader.layout
    if scope == "scored":
        layout = replace(layout, groups=tuple(filterfalse(is_of_training, layout.groups)))
    missing = layout.lacking(existing)
    if not missing:
        for remark in found.remarks() if found else ():
            print(f"note: {remark}")
        return folder, found
    wanted = [file for file in reader.files if not set(file.parts) <= existing]
    wanted = [file for file in wanted if scope == "all" or not is_of_training(file.parts)]
    listed = "".join(
        f"  {file.file}{' (optional)' if file.optional else ''}\n    from {file.url or file.page}\n"
        for file in wanted
    )
    manual = (
        f"{name} lacks {', '.join(missing)}. {f'{found.found()}. ' if found else ''}"
        f"Put these files, packed or unpacked, into {source or ours}, or name the folder that has "
        f"them in {variable_of(name)}:\n{listed}"
        f"docs/reference/datasets.md#{reader.page.replace('_', '-')} says more."
    )
    required = [file for file in wanted if not file.optional]
    # We write into our own folder only, start no long transfer while a file is still to be fetched
    # by hand, and do not fetch again what we have.
    direct = required and all(file.url and not exists(ours / file.file) for file in required)
    if source not in (None, ours) or not direct:
        raise UserError(manual)
    require_writable(ours, " and ".join(file.file for file in required))
    if found:
        print(f"note: {name} lacks {', '.join(missing)}, which is fetched. {found.found()}")
    # The optional files come first: once the required ones are there, nothing is fetched any more.
    optional = [file for file in wanted if file.optional]
    fetch_or_explain = partial(_fetch_or_explain, manual)
    take_copies = partial(fetch_mirrors, params.kind, folder=ours, fetch=fetch_or_explain)
    if params.kind in MIRRORS:
        try:
            take_copies(part for file in optional for part in file.parts)
        except UserError as error:
            if params.require_sample_list:
                raise
            cause = first_line(error)
            print(f"{name}: going on without the published list of scored frames ({cause})")
    else:
        for file in (file for file in optional if file.url):
            _take_parts(file, [layout.parts[part][0] for part in file.parts], ours, manual)
    for file in required:
        if params.kind not in MIRRORS:
            fetch_or_explain(file.url, ours / file.file, file.md5)
            continue
        if prefers_mirrors(params):
            try:
                take_copies(file.parts)
                continue
            except UserError as error:
                print(f"{name}: {first_line(error)}. Trying the official files, which are larger")
        try:
            fetch(file.url, ours / file.file, file.md5)
        except UserError as error:
            print(f"{name}: {error.what}")
            take_copies(file.parts)
    return _find(name, params, scope)


def _take_parts(file: PublishedFile, paths: Sequence[str], folder: Path, manual: str) -> None:
    """Fetch an archive, and keep only these paths of it: its other files would rival those read."""
    archive = folder / ".parts" / file.file
    _fetch_or_explain(manual, file.url, archive, file.md5)
    with unpacked_in(archive, archive.with_name("unpacked")) as unpacked:
        if lacking := [path for path in paths if not (unpacked / path).exists()]:
            archive.unlink()
            raise UserError(f"{file.url} has no {lacking[0]}.\nBy hand: {manual}")
        for path in paths:
            (folder / path).parent.mkdir(parents=True, exist_ok=True)
            os.replace(unpacked / path, folder / path)
    shutil.rmtree(archive.parent)


def _fetch_or_explain(manual: str, url: str, target: Path, md5: str) -> None:
    try:
        fetch(url, target, md5)
    except UserError as error:
        raise UserError(f"{error}\nOr by hand: {manual}") from None


def _generate(name: str, params: MovingShapesParams, out: Path) -> _Taken:
    """Generate MovingShapes, whose media lie in the raw folder itself."""
    from losh.data.moving_shapes.generate import generate  # other datasets need no generator

    generate(params, out)
    reader = reader_class("moving_shapes")(name, "moving_shapes", out)
    report = validate(reader, "names")
    report.expected = {"train videos": params.train_videos, "test videos": params.test_videos}
    say_status(
        f"download: generated {params.train_videos} training and {params.test_videos} test clips"
    )
    return _Taken(reader, report.videos, {"media": "embedded"} | report.as_json(), report.text())


def require_faultless(source: Path, kept: Path | None = None) -> Checked:
    """Check a user's folder, as `check_folder` does.

    Raises:
        UserError: it has faults, which are printed first.
    """
    checked = check_folder(source, kept)
    if checked.faults:
        for fault in checked.faults[:SHOWN]:
            print(fault.text(str(source)))
        raise UserError(
            f"{source} has {len(checked.faults)} fault(s), the first: {checked.faults[0].text()}",
            f"`losh check-data {shlex.quote(str(source))}` lists them all",
        )
    return checked


def _take_folder(name: str, params: FolderParams, scope: Scope) -> _Taken:
    """Check a user's folder as `losh check-data` does.

    Raises:
        UserError: the folder is missing, or has faults, which are printed first.
    """
    with _locked(name):
        source, found = _gather(name, params, scope)
    if not (found or is_assembled(source)):
        raise UserError(
            f"the folder of {name} is missing",
            f"Put it at {SOURCES / name}, or name it in datasets.{name}.source or "
            f"{variable_of(name)}; docs/reference/own_data.md says what it holds",
        )
    if found and found.missing():
        what = f"{name} lacks {', '.join(found.missing())}. {found.found()}"
        if VIDEOS not in found.parts():
            raise UserError(what, "docs/reference/own_data.md says what the folder holds")
        print(f"note: {what}")  # the check of the folder has the advice
    checked = require_faultless(source, SCRATCH / "download" / name)
    reader = FolderReader(name, "folder", source, checked.record())
    text = "\n".join(checked.lines()) + "\n"
    say_status(f"{name}: {text.rstrip()}", [f"note: {one.text()}" for one in checked.cautions])
    dataset = {
        "media": "linked",
        "complete": True,
        "expected": {},
        "found": {"videos": len(checked.videos), "expressions": len(checked.expressions)},
        "faults": {},
    }
    if counts := _without_footage(source, len(checked.videos)):
        dataset |= {"complete": False, MISSING: counts}
    return _Taken(reader, reader.videos(), dataset, text)


def missing_videos(raw: Path) -> dict[str, dict[str, Any]]:
    """Return the entry MISSING for a data/raw/<name> of a release that did not write it.

    Raises:
        UserError: the dataset's own files are not there.
    """
    reader, there = open_reader(raw), {video.video for video in downloaded_videos(raw)}
    if reader.kind == "folder":
        return _without_footage(reader.root, len(there))
    return missing_by_split(reader, reader.videos(), there, reader.expressions())


def _without_footage(folder: Path, videos: int) -> dict[str, dict[str, int]]:
    """Count the masks that have no video, where no table says which videos there should be."""
    if not is_file(folder / CLASS):
        return {}
    ends = (".png", ".json", *TIFFS)
    masks = [one for one in visible(folder / MASKS) if one.is_dir() or one.suffix.lower() in ends]
    annotated, there = (
        {path.name if path.is_dir() else path.stem for path in paths}
        for paths in (masks, visible(folder / VIDEOS))
    )
    lost = len(annotated - there)
    return {"annotated": {"missing": lost, "listed": lost + videos}} if lost else {}


def _write(out: Path, taken: _Taken, trial: Trial | None, scope: Scope) -> dict[str, Any]:
    """Write report.txt, record.json, videos.csv, expressions.csv, boxes.json, then dataset.json.

    videos.csv has the digest of each video's files.
    """
    reader, videos, dataset, report = taken
    videos = [video for video in videos if scope == "all" or video.split != "train"]
    with atomic_write(out / "report.txt") as part:
        part.write_text(report, encoding="utf-8")
    (out / "record.json").unlink(missing_ok=True)
    if reader.record is not None:
        write_json(out / "record.json", reader.record)
    expressions = reader.expressions() if videos else []
    if trial:
        videos, dataset = trial.take(videos, expressions, out), dataset | {"complete": False}
    versions = video_versions(reader.root, videos)
    rows = [(v.split, v.video, versions[v.video], len(list(v.files))) for v in videos]
    write_csv(out / "videos.csv", rows, ("split", "video", "version", "files"))
    names = {video.video for video in videos}
    expressions = [e for e in expressions if e.video in names or reader.keeps_missing]
    columns = (*COLUMNS, *(x for x in _IF_FILLED if any(getattr(e, x) for e in expressions)))
    write_csv(
        out / "expressions.csv",
        ([getattr(expression, column) for column in columns] for expression in expressions),
        columns,
    )
    if videos and (boxes := reader.boxes()) is not None:
        with atomic_write(out / "boxes.json") as part:
            part.write_text(json.dumps(boxes, separators=(",", ":")), encoding="utf-8")
    about = {"name": reader.name, "kind": reader.kind, "protocol": reader.protocol}
    write_json(out / "dataset.json", about | dataset)
    return dataset
