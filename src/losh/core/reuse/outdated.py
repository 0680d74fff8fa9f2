"""Ask DVC which stages have yet to run, before a stage that it cannot put after them."""

import os
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Any

from losh.core.reuse.cache_key import CODE_DIGESTS, StageCode, held
from losh.core.reuse.dvc_files import STAGES, locked_outs, locked_stages, project_params
from losh.core.reuse.loaded_files import forgetting
from losh.core.runtime.files import read_json
from losh.core.stage.recovery_hints import PERSISTENT


def outdated_makers(files: Collection[str]) -> list[str]:
    """Return the stages that are out of date, of those that make these files or come before."""
    outs = [(name, out) for out, (name, _) in locked_outs(locked_stages() if files else {}).items()]
    makers = {name for name, out in outs if held(out, files) or any(held(f, [out]) for f in files)}
    return _outdated(makers) if makers else []


def outdated_before(stage: str) -> list[str]:
    """Return the stages before this one that are out of date; `stage` is its name in DVC."""
    return _outdated([stage], but=stage) if Path("dvc.lock").is_file() else []


def first_to_run(names: Collection[str], ignored: Collection[str]) -> str | None:
    """Return the first of these stages that DVC will run, whatever becomes of `ignored` deps."""
    if not names or not Path("dvc.lock").is_file():
        return None
    from dvc.repo import Repo  # takes a second

    with Repo() as repo:
        for stage in (one for one in repo.index.stages if one.addressing in names):
            deps = [dep for dep in stage.deps if dep.def_path not in ignored]
            # An output counts as changed too where DVC's cache lacks it.
            states = (one.status() for one in [*deps, *stage.outs])
            if not stage.frozen and (stage.changed_stage() or any(states)):
                return stage.addressing
    return None


@forgetting()  # DVC hashes files in threads
def _outdated(names: Collection[str], but: str = "") -> list[str]:
    from dvc.exceptions import DvcException
    from dvc.repo import Repo

    with suppress(DvcException, OSError), Repo() as repo:  # `dvc repro` says what is wrong
        graph = repo.index.graph  # its edges lead to the earlier stages
        stages = [stage for stage in graph if stage.addressing in names]
        for stage in stages:
            stages += [one for one in graph[stage] if one not in stages and not stage.frozen]
        asked = (one for one in reversed(stages) if one.addressing not in (but, *PERSISTENT))
        # An always changed stage of the deps has run as recently as it can.
        asked = (one for one in asked if not (but and one.always_changed))
        return [one.addressing for one in asked if _has_changed(one)]
    return []


def _has_changed(stage: Any) -> bool:
    """As `dvc status` after the stage check, so that a comment is no change and a helper is."""
    if stage.frozen:
        return False
    watched, name = [*stage.deps, *stage.outs], stage.addressing.partition("@")[0]
    digest = f"{CODE_DIGESTS}/{name}.json"
    if name in STAGES and Path(digest).is_file():
        code = StageCode.as_checked(name, project_params())
        if read_json(Path(digest), "dvc repro check") != code.digest_for_dvc():
            return True
        watched = [one for one in watched if str(one) not in code.code_deps()]
    if "SLURM_JOB_ID" in os.environ:  # DVC would hash all frames again on each node
        watched = [one for one in watched if str(one) == digest or not held(str(one), ["data"])]
    # What a clone has not pulled is not old.
    states = (state for one in watched for state in one.workspace_status().values())
    return stage.always_changed or stage.changed_stage() or any(x != "deleted" for x in states)
