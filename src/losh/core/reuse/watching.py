"""Watch a running stage: record what it reads, and refuse a result that DVC must not record."""

import contextlib
import os
import re
import sys
import tempfile
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

from losh.core.configuration import read_yaml
from losh.core.dotted import as_edit, edits, value_at
from losh.core.params.start import Start
from losh.core.reuse import loaded_files
from losh.core.reuse.added_files import INDEXED
from losh.core.reuse.cache_key import (
    CODE_DIGESTS,
    CacheKey,
    StageCode,
    cache_key,
    changed_files,
    held,
)
from losh.core.reuse.cache_users import note_experiment
from losh.core.reuse.code import NOT_DIGESTED, OF_A_BASE
from losh.core.reuse.dvc_files import (
    STAGES,
    StageEntry,
    resolved_entry,
    stage_definitions,
    store_in_cache,
    written_entry,
)
from losh.core.reuse.outdated import outdated_before, outdated_makers
from losh.core.reuse.skipped_check import note_check, require_current_inputs
from losh.core.runtime.files import project_folder, read_json
from losh.core.runtime.git import require_tracked
from losh.core.runtime.layout import PARAMS, SCRATCH, SOURCE
from losh.core.runtime.unrecorded import unrecorded
from losh.errors import UserError

RESUME = "LOSH_RESUME"
"""Environment variable by which a user lets a training go on after an edit: `resume_value`."""
NAMED_FILES = SCRATCH / "watched_by_check.json"
"""The `datasets`, and each stage's files, that the stage check watches: parameters name them."""
OUTPUTS = (
    "inputs",
    "code",
    "raw",
    "frames",
    "flow",
    "features",
    "short_text",
    "candidates",
    "model",
    "evaluate",
)
"""Folders of data/ that our stages write."""
_IN_TRAIN_DATA = (*(f"data/{kind}/{{}}" for kind in INDEXED), "data/short_text/{}.csv")
"""What data/train_data.json stands for, of each dataset in `train.datasets`."""
_TOOLS_FOLDERS = re.compile(
    r"LOSH_SPACY_MODEL|(HF|TORCH|TRITON|CUDA|XDG)\w*_(HOME|CACHE|DIR)|MPLCONFIGDIR"
)
"""Variables that may put a library's model or cache into the project."""


@contextlib.contextmanager
def watched(values: dict[str, Any]) -> Iterator[None]:
    """Make DVC's record of the block true: it reads parameters and deps when a stage has ended.

    Args:
        values: of params.yaml, as the stage has read them.

    Raises:
        UserError: they, a file or a library changed meanwhile, the stage reads an outdated output
            of another, or an experiment would lose a file.
    """
    stage, dataset = Path(sys.argv[0]).stem, "".join(sys.argv[1:2])
    if stage not in stage_definitions():
        yield
        return
    outs = written_entry(stage, "", dataset).outs
    if stage == "check":
        yield
        note_check(outs)
        return
    note_experiment()
    is_main, own = os.environ.get("RANK", "0") == "0", f"{stage}@{dataset}" if dataset else stage
    if is_main and "DVC_STAGE" in os.environ:
        if stage != "download":  # it is the first, and looks at its files itself
            require_current_inputs(own, outs)
    elif is_main and (earlier := outdated_before(own)):  # by hand, so DVC records nothing
        print(
            f"warning: {own} may read old data, since earlier stages are out of date: "
            f"{', '.join(earlier)}. `dvc repro {own}` runs them first",
            flush=True,
        )
    code, environment = StageCode.as_checked(stage, values), dict(os.environ)
    before, reporting = _inputs_of(code, dataset, values), code.reporting()
    with unrecorded():
        entry = resolved_entry(stage, code.base, dataset)
    listed = [*entry.deps, *_own_deps_of_datasets(code, values)]
    is_recorded = is_main and not {"DVC_STAGE", "SLURM_JOB_ID"}.isdisjoint(os.environ)
    if is_recorded:  # an earlier run has shown what it reads
        _require_made(own, code.unlisted(listed))
    with recording_reads(code, entry, values):
        yield
    _require_unedited(stage, before, _inputs_of(code, dataset, read_yaml(PARAMS)))
    if code.reporting() != reporting:
        _draw_again(stage, environment)
    if not is_main:
        return
    if unlisted := code.unlisted(listed):
        if is_recorded:
            _require_made(own, unlisted)
        outer = _outermost(unlisted)
        print(
            f"note: {stage} read {len(outer)} file(s) or folder(s) that DVC cannot see in other "
            f"clones. Add to its deps in dvc.yaml: {_as_deps(outer)}"
        )
        require_tracked(unlisted)
    if (digest := f"{CODE_DIGESTS}/{stage}.json") in entry.deps:
        code.write_digest()  # with the files that it was seen to read
        store_in_cache(Path(digest))


def _own_deps_of_datasets(code: StageCode, values: dict[str, Any]) -> list[str]:
    """Return the user's deps for all datasets, which share one record of what the stage read."""
    entries = (written_entry(code.stage, code.base, name) for name in values["datasets"])
    ours = [f"data/{name}" for name in OUTPUTS]
    return [dep for entry in entries for dep in entry.deps if not held(dep, ours)]


def _require_made(stage: str, unlisted: list[str]) -> None:
    """Refuse files that a stage reads beyond its deps, if the stages that make them must run."""
    if late := [name for name in outdated_makers(unlisted) if name != stage]:
        raise UserError(
            f"{stage} reads old data, since DVC does not know to run {', '.join(late)} before it",
            f"Add to its deps in dvc.yaml: {_as_deps(_outermost(unlisted))}",
        )


def _outermost(names: list[str]) -> list[str]:
    folders = {Path(name) for name in names if name.endswith("/")}
    return [name for name in names if folders.isdisjoint(Path(name).parents)]


def _as_deps(names: list[str]) -> str:
    return ", ".join(f"`- {name.rstrip('/')}`" for name in names[:10])


def recording_reads(
    code: StageCode, entry: StageEntry, values: dict[str, Any], others: Iterable[str] = ()
) -> contextlib.AbstractContextManager[None]:
    """Record the project's files that a stage's code reads in the block, and that nothing watches.

    Args:
        others: further files and folders that do not count.
    """
    stage = code.stage
    projects = [Path.cwd(), project_folder()] if stage in STAGES and stage != "report" else []
    known = [name for name in code.for_dvc() if not name.endswith("/")]
    known += [*code.imports.found, *filter(code.counts_whole, entry.deps), *entry.others]
    known += [*entry.outs, *_no_inputs(stage, values), *others]
    return loaded_files.recording(code.record, projects, known)


def _no_inputs(stage: str, values: dict[str, Any]) -> list[str]:
    """Return the files and folders that are watched in another way, or decide no result.

    A digest must cover all of each, or docs/reference/reuse.md must name it:
    tests/core/reuse/test_left_out.py tries each.
    """
    named = read_json(NAMED_FILES, "dvc repro check") if NAMED_FILES.is_file() else {}
    sources = ["data/sources", "data/sources-unpacked", *named.get("datasets", [])]
    sources += [value for name, value in os.environ.items() if name.startswith("LOSH_")]
    # Also without `NAMED_FILES`, as in `dvc repro -s` after scratch/ was deleted.
    start = Start(values["train"].get("start_from")).file if stage in OF_A_BASE else None
    trained_on = values["train"]["datasets"] if stage == "train" else []
    return [
        *named.get(stage, []),
        *([str(start)] if start else []),
        *(sources if stage in ("download", "extract_frames") else []),
        *(path.format(name) for name in trained_on for path in _IN_TRAIN_DATA),
        *(["metrics/live", "metrics/train"] if stage == "train" else []),  # DVCLive lists its own
        CODE_DIGESTS,
        *(f"{SOURCE}/{name}" for name in NOT_DIGESTED),
        *(str(SCRATCH), str(PARAMS), "dvc.yaml", "dvc.lock", ".dvcignore", ".gitignore"),
        *(sys.prefix, tempfile.gettempdir()),
        *(value for name, value in os.environ.items() if _TOOLS_FOLDERS.fullmatch(name)),
    ]


def _inputs_of(code: StageCode, dataset: str, values: dict[str, Any]) -> CacheKey:
    """Return a stage's key with all its parameters, also those that it adds item by item."""
    key = cache_key(code.stage, dataset, values, code.other_bases)
    names = written_entry(code.stage, code.base, dataset).params
    return replace(key, params=key.params | {name: value_at(values, name) for name in names})


def _require_unedited(stage: str, before: CacheKey, now: CacheKey) -> None:
    edited = [as_edit(key, old) for key, old, _ in edits("", before.params, now.params)]
    edited += [name for name, one in before.libraries.items() if now.libraries.get(name) != one]
    advice = (
        "Undo that and run it again to take the finished work from scratch/, or run it again with "
        "the change"
    )
    if files := changed_files(before.files, now.files):
        if stage == "train" and not edited:
            advice += ". If no code reads what changed: `dvc repro check && dvc commit -f train`"
        edited.append(f"{', '.join(files)} of the code")
    if edited:
        raise UserError(
            f"{', '.join(edited)} changed while {stage} ran, so DVC must not record its result",
            advice,
        )


def _draw_again(stage: str, environment: dict[str, str]) -> None:
    """Replace this process by a new run of the stage, which reuses the work and draws it anew."""
    what = f"note: code that logs or draws changed while {stage} ran"
    if "RANK" not in environment:
        print(f"{what}, so its curves are drawn again", flush=True)
        os.execve(sys.executable, [sys.executable, *sys.argv], environment | {"LOSH_REUSE": "1"})
    elif environment["RANK"] == "0":  # torchrun's processes cannot meet a second time
        print(f"{what}. `dvc repro -f -s {stage}` draws its curves again, without training")


def resume_value(before: str, now: str) -> str:
    """Name one edit by the fingerprints of `CacheKey.files` before and after it.

    A variable that stays set, as in a requeued job, then accepts no later edit.
    """
    return f"{before[:8]}-{now[:8]}"
