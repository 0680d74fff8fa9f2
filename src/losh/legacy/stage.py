"""Names that `losh.runtime.stage` had in earlier releases."""

import sys
from collections.abc import Callable, Collection, Iterable
from pathlib import Path
from typing import Any

from losh.core.dotted import ABSENT, value_at
from losh.core.params import Params
from losh.core.reuse.cache_key import StageCode, cache_key
from losh.core.reuse.code import TOOL, Imports
from losh.core.reuse.dvc_files import written_entry
from losh.core.runtime.files import fingerprint
from losh.core.runtime.stage import dataset_stage, running_stage

CODE = ("stages/", "src/")


def stage_files(stage: str, **sections: Any) -> dict[str, str]:
    """Return `CacheKey.files` of a stage, for these sections of params.yaml."""
    return cache_key(stage, "", sections, [TOOL] if stage == "evaluate" else []).files


def stage_digest(stage: str, **sections: Any) -> str:
    """Digest the `stage_files`."""
    return fingerprint(stage_files(stage, **sections))


def watched_digest(stage: str, **sections: Any) -> str:
    """Return the digest by which DVC watches a stage's code."""
    return fingerprint(StageCode(stage, sections, [TOOL] if stage == "evaluate" else []).for_dvc())


def unnamed_code(stage: str, params: Params, other_bases: Iterable[str] = ()) -> str | None:
    """Digest the code that a stage runs and dvc.yaml does not list; None if there is none."""
    code = StageCode(stage, params.by_section(), other_bases)
    unlisted = code.for_dvc().items() - code.digests(code.code_deps()).items()
    return fingerprint(dict(unlisted)) if unlisted else None


def stage_params(stage: str, **sections: Any) -> dict[str, Any]:
    """Return the parameters that a stage depends on, by their dotted names in dvc.yaml."""
    keys = written_entry(stage, sections.get("model", {}).get("base", "")).params
    return {key: value for key in keys if (value := value_at(sections, key)) is not ABSENT}


def warn_if_changed(digest: str, stage: str, **sections: Any) -> None:
    """Warn if the code was edited while the stage ran; for scripts that do not use `run_stage`.

    Args:
        digest: `stage_digest` when the stage began.
        stage, sections: as for `stage_digest`.
    """
    if stage_digest(stage, **sections) != digest:
        print(
            "warning: the code changed while this stage ran, and DVC records the new code as if "
            "it had been used. Run the stage again with `dvc repro -f` to be sure.",
            file=sys.stderr,
        )


def run_stage(work: Callable[[Params], object]) -> None:
    """Run a stage without arguments, with the parameters of params.yaml."""
    with running_stage() as params:
        work(params)


def run_dataset_stage(work: Callable[[Params, str], object]) -> None:
    """Run a stage whose only argument is the name of a dataset in params.yaml."""
    with dataset_stage() as (params, name):
        work(params, name)


def stage_code(script: Path, base_names: Collection[str], without: Iterable[str] = ()) -> set[str]:
    """Return the package's code that a stage's script runs with these base pipelines."""
    return Imports(without).follow_stage(script, base_names).in_package()
