"""Stage check: refuse what is wrong, and write down the data, files and models that are named.

It runs first, before any output is touched.
"""

import os
import shutil
import time
from collections.abc import Iterable, Iterator
from contextlib import nullcontext
from pathlib import Path
from typing import Any

from losh.checks.building import build_networks
from losh.checks.disk import check_disk
from losh.checks.dvc_add import BASELINE, require_stored
from losh.checks.models import (
    NamedFile,
    checks_of,
    code_of_stages,
    fetch_from_libraries,
    loaded_models,
    warned,
)
from losh.checks.named_files import (
    STAGES,
    files_by_stage,
    import_released,
    named_digests,
    named_files,
    require_file,
)
from losh.checks.stage_needs import require_scored_model, require_settings
from losh.core.configuration import print_notes, read_yaml
from losh.core.dotted import edits
from losh.core.params import MovingShapesParams, Params
from losh.core.params.no_effect import unread_keys, unread_notes
from losh.core.params.risks import risk_notes
from losh.core.recipes import shipped_values
from losh.core.reuse.cache_key import CODE_DIGESTS, StageCode
from losh.core.reuse.cache_users import note_checkout, note_experiment, require_writable_cache
from losh.core.reuse.dvc_files import cached_file, locked_stages, missing_params, project_params
from losh.core.reuse.outdated import outdated_makers
from losh.core.reuse.run_cache import enter_equal_runs
from losh.core.reuse.watching import NAMED_FILES, OUTPUTS
from losh.core.runtime.files import is_file, project_folder, read_json, write_json
from losh.core.runtime.git import require_tracked
from losh.core.runtime.hashes import fingerprint
from losh.core.runtime.hub import PREFIX, fetch_model, model_identity
from losh.core.runtime.locks import prune
from losh.core.runtime.machine import check_device, check_numbers, opencv_problem
from losh.core.runtime.tagger import NoTagger, tagger_digest
from losh.core.stage.entry import TRIAL
from losh.core.stage.recovery_hints import uncommitted_values
from losh.errors import DISKS, UserError
from losh.evaluate.metric_names import require_free_names
from losh.train.features.check import check_features
from losh.train.features.plan import recipes


def check_inputs(params: Params, out: Path = Path("data/inputs")) -> None:
    """Check every file that the parameters name; write `out`/<stage>.json for each stage.

    A stage's file holds what DVC cannot see: `files` (parameter -> SHA-256 of the file or folder),
    and, if there are any, `models` (parameter -> owner/name@commit).
    compute_flow's also says whether a loss reads flow, compute_features's what decides its items,
    and each has its `ModelChecks.inputs`. The digests of the stages' code go to data/code/.

    Models are fetched now, so that a wrong name or a missing network is found before any work.

    Raises:
        UserError: a file is missing, a model cannot be fetched, an environment variable is not a
            number, OpenCV cannot be imported, a folder of outputs is a link out of the
            repository, edits of a file under `dvc add` are not stored, a disk is too small, an
            own metric's name is taken, or the networks cannot be built with their weights.
    """
    require_watched_params()
    shutil.rmtree(TRIAL, ignore_errors=True)  # the last trial would make the next look fast
    print_notes(params)
    require_free_names()
    check_numbers()
    check_device()
    problem = opencv_problem()
    if problem:
        raise UserError(f"OpenCV {problem}")
    refuse_links(out.parent)
    require_writable_cache()
    named, digest_of, models, codes = _checked_run(params, out.parent)
    _note_changes(params)
    for stage in STAGES:
        content: dict[str, Any] = {
            "files": {file.key: digest_of[file.key] for file in named if stage in file.stages}
        }
        if stage in models:
            content["models"] = models[stage]
        if f"{CODE_DIGESTS}/{stage}.json" not in codes[stage].entry.deps:  # a stored dvc.yaml
            content["code"] = fingerprint(codes[stage].for_dvc())
        if stage == "compute_flow":
            content["datasets"] = params.flow_datasets
        if stage == "compute_features":
            content["recipes"] = recipes(params)
        content |= checks_of(params).inputs(stage)
        if params.trial:  # each trial runs all stages, to time them here and now
            content["trial"] = time.time_ns()
        write_json(out / f"{stage}.json", content)
    for code in codes.values():
        code.write_digest(out.with_name("code"))
    _note_other_libraries(codes)
    watch_sources(params, out)  # after the digests, by which it asks DVC what will run
    watched = files_by_stage(params, named) | {"datasets": list(_dataset_folders(params))}
    require_stored([*dict.fromkeys(path for paths in watched.values() for path in paths)])
    write_json(
        NAMED_FILES,
        {k: [str(p) for path in v for p in (path, path.resolve())] for k, v in watched.items()},
    )
    for code in codes.values():
        # What it read of other stages' outputs may be about to change. Its cache key will tell.
        if outdated_makers(code.unlisted(code.entry.deps)):
            code.write_digest(out.with_name("code"), must_run=True)
    check_disk(params, out.parent)
    enter_equal_runs(codes.values())
    note_checkout()
    note_experiment()


def require_runnable(params: Params) -> None:
    """Raise the UserError by which these parameters cannot run here; write no output."""
    _checked_run(params, Path("data"), must_fetch=True)


def _checked_run(
    params: Params, data: Path, must_fetch: bool = False
) -> tuple[list[NamedFile], dict[str, str], dict[str, dict[str, str]], dict[str, StageCode]]:
    """Refuse what cannot run; return the named files, their digests, the models and the code."""
    checks_of(params).require_settings()
    named = list(named_files(params))
    for file in named:
        require_file(file, data / "model")
    require_settings(params)
    import_released(params)
    require_scored_model(params)
    check_features(params)
    fetch_from_libraries(params, must_fetch)
    models = fetch_models(params)
    codes = code_of_stages(params)
    _require_tracked_code(codes.values())
    digest_of = named_digests(params, named, data)
    for note in build_networks(params, codes, (digest_of, models)):
        print(note)
    return named, digest_of, models, codes


def _note_changes(params: Params) -> None:
    """Warn of settings that may ruin the training, and name the changed keys without effect."""
    for note in risk_notes(params):
        print(f"warning: {note}")
    changed = {*uncommitted_values("HEAD")}
    unread = unread_keys(project_params()) if changed else {}

    def among(keys: set[str]) -> list[str]:
        return [key for key in unread if f"{key}.".startswith(tuple(f"{x}." for x in keys))]

    if among(changed):  # else no recipe needs to be read
        for note in unread_notes(among(_own_changes(changed)), unread):
            print(f"note: {note}")


def _own_changes(changed: set[str]) -> set[str]:
    """Return the uncommitted keys, without those that `losh recipe` took from a shipped recipe.

    params.yaml does not name its recipe, so that is the nearest one, if the commit is not nearer.
    """
    values = project_params()
    others = ({key for key, _, _ in edits("", recipe, values)} for recipe in shipped_values())
    return changed & min((changed, *others), key=len)


def _note_other_libraries(codes: dict[str, StageCode]) -> None:
    """Name the stages that run again for a library's version, which `dvc status` does not show."""
    changes, stages = set[str](), []
    for name, run in locked_stages().items():
        digest = f"{CODE_DIGESTS}/{(stage := name.partition('@')[0])}.json"
        md5 = next((dep.get("md5") for dep in run.get("deps", ()) if dep["path"] == digest), None)
        if stage in codes and md5 and is_file(cached_file(md5)):
            then, now = (
                read_json(file, "dvc repro check").get("libraries", {})
                for file in (cached_file(md5), Path(digest))
            )
            others = [x for x in then if now.get(x, then[x]) != then[x]]
            changes.update(f"{x} {then[x]} is now {now[x]}" for x in others)
            stages += [name] * bool(others)
    if stages:
        print(
            f"note: {', '.join(sorted(changes))}, so stages run again. To keep their results, stop "
            f"now and run `dvc checkout && dvc commit -f {' '.join(stages)}`"
        )


def _require_tracked_code(stages: Iterable[StageCode]) -> None:
    """Refuse an experiment that would lack a new file of its code.

    DVC adds untracked files only if they are deps, and only in the workspace.
    """
    if BASELINE not in os.environ:
        return
    used, listed = set[str](), set[str]()
    for code in stages:
        used |= {*code.for_dvc()}
        listed |= code.digests(code.code_deps()).keys()
        if project_folder() != Path.cwd():
            missing = (path for path in code.imports.tried if not os.path.exists(path))
            used |= set(map(code.name_of, missing))
    require_tracked(name for name in used if not (name in listed and os.path.exists(name)))


def _dataset_folders(params: Params) -> Iterator[Path]:
    """Yield the folders or archives of the datasets' own files."""
    for name, dataset in params.datasets.items():
        if not isinstance(dataset, MovingShapesParams):
            from losh.data.download.versions import place_of  # imports OpenCV

            yield from filter(None, [place_of(name, dataset)])


def watch_sources(params: Params, out: Path) -> None:
    """Write `out`/sources/<name>.json, the version of each dataset's files.

    Raises:
        UserError: files are missing that a stage with outputs must read again.
    """
    for name, dataset in params.datasets.items():
        version = {}
        if not isinstance(dataset, MovingShapesParams):
            from losh.checks.sources import version_for_dvc  # imports OpenCV
            from losh.data.download.scope import needed_scope

            version = version_for_dvc(name, dataset, out.parent, needed_scope(name, params))
        write_json(out / "sources" / f"{name}.json", version)
    prune(out / "sources", {f"{name}.json" for name in params.datasets})


def fetch_models(params: Params) -> dict[str, dict[str, str]]:
    """Fetch spaCy's model and those of the hub; return stage -> parameter -> what they are now.

    Raises:
        UserError: one cannot be fetched.
    """
    found = {"parse_text": {"spacy": _tagger_version(params)}}
    for model in loaded_models(params):
        if not model.is_on_hub:
            continue
        # A converted checkpoint may name a tokenizer that its user has yet to supply.
        with nullcontext() if model.with_network else warned(model.stage):
            if not model.name.startswith(PREFIX):
                fetch_model(model.name, model.with_network)
            identity = model_identity(model.name)
            found.setdefault(model.stage, {})[model.key] = identity
    return found


def _tagger_version(params: Params) -> str:
    """Return the digest of spaCy's model; "none" if generated datasets must do without it."""
    try:
        return tagger_digest()
    except NoTagger:
        if all(isinstance(one, MovingShapesParams) for one in params.datasets.values()):
            return "none"  # parse_text says so, and runs again when this changes
        raise


def require_watched_params(path: Path = Path("params.yaml")) -> None:
    """Refuse a params.yaml without a key that dvc.yaml names: DVC knows no defaults.

    Raises:
        UserError: names the keys and the command that adds them.
    """
    missing = missing_params(read_yaml(path)) if path.is_file() else []
    if missing:
        raise UserError(
            f"{path} lacks {', '.join(missing)}, which DVC needs",
            "Run `losh upgrade`; your values and comments stay",
        )


def refuse_links(data: Path) -> None:
    """Refuse an output folder that is a link out of the repository, which DVC does not accept.

    DVC would fail only after a stage has done its work. data/sources may be a link.

    Raises:
        UserError: names the link.
    """
    for folder in (data / name for name in ("", *OUTPUTS)):
        outside = not folder.resolve().is_relative_to(data.parent.resolve())
        if folder.is_symlink() and outside:
            raise UserError(
                f"{folder} is a symbolic link out of the repository, where DVC keeps no outputs",
                f"Put the whole repository on that disk, or scratch/ and DVC's cache ({DISKS})",
            )
