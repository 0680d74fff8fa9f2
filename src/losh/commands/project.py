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
from losh.core.reuse.cache_key import CODE_DIGESTS
from losh.core.reuse.dvc_files import STAGES
from losh.core.runtime.files import write_json
from losh.core.runtime.layout import ROOT, SOURCE
from losh.core.runtime.startup import prepare_process
from losh.core.runtime.way_back import way_back
from losh.errors import UserError, friendly

COPIED = (
    *(".dvc/.gitignore", ".dvc/config", ".dvc/plots_page.html", ".dvcignore", ".gitignore"),
    *("examples", "recipes", "scripts/slurm", "stages", "metrics/live/plots/.dvcignore"),
)
RECORD = ".losh.json"
"""Digests of the files as `losh init` wrote them: they tell an upgrade from the user's edits."""
HEADER = "# Written by `losh init`. data/code/ holds the digest of each stage's installed code.\n"
FOR_THE_RECORD = {
    "data/train_data.json in the deps of report",
    "data/inputs/evaluate.json in the deps of report",
    "zero_shot in the params of check",
    "metrics/data in the deps of report",
    "metrics/data/${key}/flow.json in the metrics of compute_flow",
    "metrics/data/${key}/short_text.json in the metrics of parse_text",
    "metrics/main/${key}.json in the metrics of evaluate",
    *(
        f"{section} in the params of train_data"
        for section in ("datasets", "frames", "flow", "short_text")
    ),
}
"""Without these DVC misses no change."""
DISPENSABLE = FOR_THE_RECORD | {
    "data/inputs/download.json in the deps of extract_frames",
    "data/inputs/sources in the outs of check",
    "data/inputs/sources/${key}.json in the deps of download",
    "data/candidates in the deps of train_data",
    "train.start_from in the params of evaluate",
    "train.validation_fraction in the params of train_data",
    "short_text.mode in the params of train",
}
"""An earlier project runs without these, as it did with its own version."""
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
    graph = _our_graph()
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
    except (OSError, ValueError, TypeError):
        raise UserError(
            f"{folder / RECORD} is missing or damaged",
            "Name a project that `losh init` made, or restore the file with git",
        ) from None


def write_code_digests() -> None:
    """Write data/code/<stage>.json for each stage of the project in the working folder.

    Raises:
        UserError: the project's graph lacks something that the installed version's has.
    """
    before, now = read_record(Path()), digests(project_files())
    if any(before.get(n) != now[n] for n in now if n.startswith(("dvc.yaml", "stages/"))):
        lacking = _links(project_graph()) - _links(read_yaml(Path("dvc.yaml")))
        if lacking - DISPENSABLE:
            raise UserError(
                f"dvc.yaml is of another version of losh, and lacks {min(lacking - DISPENSABLE)}",
                f"Run {UPGRADE}",
            )
        risk = ", and DVC may miss changes of your data" if lacking - FOR_THE_RECORD else ""
        print(f"note: this project is of another version of losh{risk}. Run {UPGRADE}")
    write_json(Path(_digest_file("check")), {})  # which always runs
    for code in code_of_stages(load_params()).values():
        code.write_digest()


def _links(graph: dict[str, Any]) -> set[str]:
    """Return what each stage reads and writes. Earlier scripts run, as all earlier imports do."""
    found = set()
    for name, entry in graph["stages"].items():
        for kind in ("params", "deps", "outs", "metrics", "plots"):
            for item in entry.get("do", entry).get(kind, []):
                paths = [item] if isinstance(item, str) else item
                found |= {f"{path} in the {kind} of {name}" for path in paths}
    return found


def _our_graph() -> dict[str, Any]:
    """Return the dvc.yaml of the code, without the stages that a user has added to a clone."""
    graph = read_yaml(ROOT / "dvc.yaml")
    return graph | {
        "stages": {name: one for name, one in graph["stages"].items() if name in STAGES}
    }


def _digest_file(stage: str) -> str:
    return f"{CODE_DIGESTS}/{stage}.json"


if __name__ == "__main__":
    prepare_process()
    friendly(way_back("installed_code")(write_code_digests))()
