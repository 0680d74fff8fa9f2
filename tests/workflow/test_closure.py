"""dvc.yaml tells the truth: each stage's `deps` cover its imports, and its `params` exist."""

import ast
from functools import cache
from pathlib import Path

import pytest
import yaml

from losh import bases
from losh.core.params import Params
from losh.data.datasets import published

ROOT = Path(__file__).parents[2]
PIPELINE = yaml.safe_load((ROOT / "dvc.yaml").read_text())["stages"]
BASE = "sgmg"
"""The default's. With MTTR bases/deformable is idle: DVC cannot name it for two of three bases."""
# Every stage imports these; test_watched_logic.py says which of them decide a stage's result.
UNWATCHED = (
    *("__init__.py", "errors.py", "core/params/", "core/runtime/"),
    *("core/configuration.py", "legacy/imports.py", "legacy/parameters.py"),
)

EMBEDDED = {
    "train": {
        "src/losh/networks/losh/embedded_text_encoder/tokenizer.json",
        "src/losh/networks/losh/embedded_text_encoder/model.safetensors",
        "src/losh/networks/backbones/embedded/model.safetensors",
    },
    "compute_flow": {"src/losh/data/flow/weights/raft_small/model.safetensors"},
}
"""Weights that lie beside the code."""


def stage(name: str) -> dict:
    return PIPELINE[name].get("do", PIPELINE[name])


def filled(dep: str, base: str = BASE) -> str:
    """The dependency with a base pipeline in its place."""
    return dep.replace("${model.base}", base)


def entry_of(base: str) -> Path:
    """The module of a base that is imported by name."""
    module = "network.py" if bases.parameters_class(base).reads_frames else "task.py"
    return ROOT / "src" / "losh" / "bases" / base / module


def module_file(name: str) -> Path | None:
    base = ROOT / "src" / Path(*name.split("."))
    files = base / "__init__.py", base.with_suffix(".py")
    return next((file for file in files if file.exists()), None)


@cache
def imported_modules(path: Path) -> set[str]:
    found = set()
    tree = ast.parse(path.read_text())
    for node in ast.walk(tree):
        if isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING":
            node.body = []  # for type checkers alone
    if path.match("networks/losh/checkpoint.py"):
        found.add(f"losh.bases.{BASE}.network")  # by name, at run time: the default's
    if path.match("data/datasets/reader.py"):  # by name, at run time: every kind
        found |= {"losh.data.datasets.folder", "losh.data.datasets.jhmdb_pairs"}
        found |= {f"losh.data.datasets.published.{kind}" for kind in published.kinds()}
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            found |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom) and node.module:
            # `from losh.core.media import stores` may name a module or something in one.
            found |= {node.module} | {f"{node.module}.{alias.name}" for alias in node.names}
    return {name for name in found if name.split(".")[0] == "losh"}


def closure(script: Path) -> set[str]:
    """Files of src/losh, relative to it, that importing the script's modules can reach (imports
    inside functions too).
    """
    waiting, seen = [script], set()
    while waiting:
        for name in imported_modules(waiting.pop()):
            parents = [".".join(name.split(".")[: i + 1]) for i in range(1, name.count(".") + 1)]
            for module in [*parents, name]:
                file = module_file(module)
                if file and file not in seen:
                    seen.add(file)
                    waiting.append(file)
    return {str(file.relative_to(ROOT / "src" / "losh")) for file in seen}


def unnamed(script: Path, name: str, base: str = BASE) -> list[str]:
    """Files that a script's imports reach and the deps of the stage `name` do not cover.

    A package's __init__ only names what lies beside it; where a single file is a dep, its package's
    __init__ is not the point.
    """
    deps = [filled(dep, base).removeprefix("src/losh/") for dep in stage(name)["deps"]]
    reached = [file for file in closure(script) if not file.startswith(UNWATCHED)]
    return sorted(
        file
        for file in reached
        if not file.endswith("__init__.py")
        and not any(file == dep or file.startswith(dep + "/") for dep in deps)
    )


@pytest.mark.parametrize(
    "name", [name for name in PIPELINE if not stage(name).get("always_changed")]
)
def test_deps_cover_the_imports(name):
    assert unnamed(ROOT / "stages" / f"{name}.py", name) == []


@pytest.mark.parametrize("base", bases.names())
@pytest.mark.parametrize("name", ["train", "evaluate"])
def test_deps_cover_every_base_pipeline(name, base):
    """A base pipeline imports from its own folder and from what all may share."""
    if name == "train" or bases.parameters_class(base).reads_frames:
        assert unnamed(entry_of(base), name, base) == []


@pytest.mark.parametrize("name", list(PIPELINE))
def test_a_stage_watches_no_file_that_it_does_not_import(name):
    """So a harmless edit elsewhere never runs it again."""
    reached = closure(ROOT / "stages" / f"{name}.py")
    if name == "train":  # DVC cannot name what only another base imports
        reached |= closure(entry_of("objects"))
    package = ROOT / "src" / "losh"
    for dep in stage(name)["deps"]:
        if not dep.startswith("src/losh/"):
            continue
        path = ROOT / filled(dep)
        assert path.exists(), dep
        files = path.rglob("*.py") if path.is_dir() else [path]
        idle = {str(file.relative_to(package)) for file in files if file.name != "__init__.py"}
        idle -= reached
        assert not idle, f"{name} watches {sorted(idle)} through {dep}, and imports none of it"


@pytest.mark.parametrize("name", list(PIPELINE))
def test_params_are_sections_of_the_schema(name):
    for key in stage(name).get("params", []):
        section, *rest = filled(key).split(".")
        assert section in {*Params.model_fields, *bases.names()}
        if rest and section != "datasets":
            assert rest[0] in Params.model_fields[section].annotation.model_fields


@pytest.mark.parametrize("name", list(PIPELINE))
def test_a_stage_is_a_thin_script_of_its_name(name):
    assert stage(name)["cmd"].split()[:2] == ["python", f"stages/{name}.py"]
    assert stage(name)["deps"][0] == f"stages/{name}.py"
    assert stage(name)["desc"]
    body = ast.parse((ROOT / "stages" / f"{name}.py").read_text()).body
    assert not any(isinstance(node, ast.FunctionDef | ast.ClassDef) for node in body), (
        "a stage's script holds no logic"
    )
