"""The workflow without src/: what a project of `losh init` holds, and its stage installed_code.

Its graph is derived from our dvc.yaml. A stage depends on no file of src/losh here, only on their
digest, data/code/<stage>.json, which installed_code writes before each run. So an
upgrade of the package reruns the stages whose code changed, and no others.
"""

import hashlib
import json
from pathlib import Path
from typing import Any

import yaml

from losh.checks.models import code_of_stages
from losh.core.configuration import load_params, read_yaml
from losh.core.reuse.ast_digest import summary_of
from losh.core.reuse.cache_key import CODE_DIGESTS
from losh.core.reuse.dvc_files import STAGES
from losh.core.runtime.files import write_json
from losh.core.runtime.layout import PACKAGE, ROOT, SOURCE
from losh.core.stage.recovery_hints import recovery_hints
from losh.core.stage.startup import prepare_process
from losh.errors import UserError, friendly

COPIED = (
    *(".dvc/.gitignore", ".dvc/config", ".dvc/plots_page.html", ".dvcignore", ".gitignore"),
    *("examples", "recipes", "scripts/slurm", "stages", "metrics/live/plots/.dvcignore"),
)
RECORD = ".losh.json"
"""Digests of the files as `losh init` wrote them: they tell an upgrade from the user's edits."""
HEADER = "# Written by `losh init`. data/code/ holds the digest of each stage's installed code.\n"
UPGRADE = "`losh upgrade`, or `losh init . --update`, which leaves params.yaml alone"


def project_files() -> dict[str, bytes]:
    """Return the files of a new project by their paths, without params.yaml."""
    paths = [path for name in COPIED for path in (ROOT / name, *sorted((ROOT / name).rglob("*")))]
    files = {
        path.relative_to(ROOT).as_posix(): path.read_bytes()
        for path in paths
        if path.is_file() and path.suffix != ".pyc"
    }
    graph = HEADER + yaml.safe_dump(project_graph(), sort_keys=False, width=100)
    return files | {"dvc.yaml": graph.encode()}


def project_graph() -> dict[str, Any]:
    """Return our dvc.yaml with digests in place of src/losh, and the stage that writes them."""
    graph = read_yaml(ROOT / "dvc.yaml")  # a user may have added stages to a clone's
    graph["stages"] = {name: entry for name, entry in graph["stages"].items() if name in STAGES}
    for name, entry in graph["stages"].items():
        stage = entry.get("do", entry)
        others = [dep for dep in stage["deps"] if not Path(dep).is_relative_to(SOURCE)]
        stage["deps"] = list(dict.fromkeys([*others, _digest_file(name)]))
        stage["outs"] = [out for out in stage["outs"] if out != {CODE_DIGESTS: {"persist": True}}]
    first = {
        "desc": "Write the digest of each stage's code in the installed package",
        "cmd": "python -m losh.commands.project",
        "always_changed": True,
        "outs": [{_digest_file(name): {"persist": True}} for name in graph["stages"]],
    }
    return graph | {"stages": {"installed_code": first, **graph["stages"]}}


def output_paths() -> set[str]:
    """Return the files and folders in which DVC deletes what it finds before a stage runs."""
    stages = [entry.get("do", entry) for entry in project_graph()["stages"].values()]
    outs = [out for s in stages for kind in ("outs", "metrics", "plots") for out in s.get(kind, [])]
    names = [out if isinstance(out, str) else next(iter(out)) for out in outs]
    return {name.partition("/${")[0] for name in names}


def digests(files: dict[str, bytes]) -> dict[str, str]:
    """Return each file's SHA-256."""
    return {name: hashlib.sha256(content).hexdigest() for name, content in files.items()}


def read_record(folder: Path) -> dict[str, str]:
    """Return the digests of a project's files as `losh init` wrote them.

    Raises:
        UserError: the record is missing or damaged.
    """
    try:
        return dict(json.loads((folder / RECORD).read_bytes()))
    except PermissionError:
        raise
    except OSError, ValueError, TypeError:
        raise UserError(
            f"{folder / RECORD} is missing or damaged",
            "Name a project that `losh init` made, or restore the file with git",
        ) from None


def write_code_digests() -> None:
    """Write data/code/<stage>.json for each stage of the project in the working folder.

    Raises:
        UserError: its scripts are another version's, or its graph lacks what this version's has.
    """
    before, now = read_record(Path()), digests(project_files())
    changed = [name for name in now if name.startswith("stages/") and before.get(name) != now[name]]
    if before.get("dvc.yaml") != now["dvc.yaml"]:
        if lacking := _links(project_graph()) - _links(read_yaml(Path("dvc.yaml"))):
            raise UserError(
                f"dvc.yaml is of another version of losh, and lacks {min(lacking)}",
                f"Run {UPGRADE}",
            )
        if not changed:
            print(f"note: this project is of another version of losh. Run {UPGRADE}")
    if changed:  # it may import or call what this version lacks
        raise UserError(f"{changed[0]} is of another version of losh", f"Run {UPGRADE}")
    for script in sorted(Path("stages").glob("*.py")):
        _require_imports(script)
    write_json(Path(_digest_file("check")), {})  # which always runs
    for code in code_of_stages(load_params()).values():
        code.write_digest()


def _require_imports(script: Path) -> None:
    """Refuse a user's script that imports a module which this version of the package lacks."""
    for module, *_ in summary_of(script).imports:
        if module.startswith("losh."):
            path = PACKAGE.joinpath(*module.split(".")[1:])
            if not (path.with_suffix(".py").is_file() or any(path.glob("*.py"))):
                raise UserError(
                    f"{script} imports {module}, which this version of losh lacks",
                    "Run `losh upgrade`; in a script of your own, change the import "
                    "(docs/reference/upgrading.md)",
                )


def _links(graph: dict[str, Any]) -> set[str]:
    """Return what each stage reads and writes."""
    found = set()
    for name, entry in graph["stages"].items():
        for kind in ("params", "deps", "outs", "metrics", "plots"):
            for item in entry.get("do", entry).get(kind, []):
                paths = [item] if isinstance(item, str) else item
                found |= {f"{path} in the {kind} of {name}" for path in paths}
    return found


def _digest_file(stage: str) -> str:
    return f"{CODE_DIGESTS}/{stage}.json"


if __name__ == "__main__":
    prepare_process()
    friendly(recovery_hints("installed_code")(write_code_digests))()
