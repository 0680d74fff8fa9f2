"""No import runs upwards: a package imports only from its own layer and from those below."""

import ast
import subprocess
import sys
from functools import cache
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

PACKAGE = Path(__file__).parents[1] / "src" / "losh"
LAYERS = [
    *("nn", "errors", "migrations"),
    *("core", "short_text", "networks", "model_kinds", "data", "bases", "inference"),
    *(
        "train",
        "evaluate",
        "report",
        "checks",
        "api",
        "experiments",
        "commands",
        "video_tool",
        "cli",
    ),
]
"""From the ground up, as in docs/design.md."""
LEVELS = {name: level for level, name in enumerate(LAYERS)}
IN_STAGES = ("video_tool/evaluate/", "video_tool/features/", "video_tool/stages/")
"""The tool's parts of the stages. Its other files need neither `train` nor `evaluate`."""
FILES = {path.relative_to(PACKAGE).as_posix(): path for path in PACKAGE.rglob("*.py")}


def room(file):
    return file.partition("/")[0].removesuffix(".py")


@cache
def file_of(module):
    stem = module.removeprefix("losh.").replace(".", "/")
    return next((file for file in (f"{stem}.py", f"{stem}/__init__.py") if file in FILES), None)


@cache
def tree_of(file):
    return ast.parse(FILES[file].read_text())


@cache
def nodes_of(file):
    kinds = ast.Import, ast.ImportFrom, ast.Attribute
    return [node for node in ast.walk(tree_of(file)) if isinstance(node, kinds)]


def imports(file, at_once=False):
    """Yield what a file imports of the package: (module, its file or None).

    With `at_once`, imports in functions and for types are left out.
    """
    for node in tree_of(file).body if at_once else nodes_of(file):
        if isinstance(node, ast.Import):
            yield from ((a.name, file_of(a.name)) for a in node.names if a.name.startswith("losh."))
        elif isinstance(node, ast.ImportFrom) and (node.module or "").split(".")[0] == "losh":
            for alias in node.names:
                found = file_of(f"{node.module}.{alias.name}") or file_of(node.module)
                if found or node.module != "losh":
                    yield node.module, found


def test_every_package_has_a_layer():
    assert {*map(room, FILES)} - {*LEVELS} == {"__init__"}


def test_no_import_runs_upwards():
    upward = {
        (file, other)
        for file in FILES
        for _, other in imports(file)
        if other and LEVELS.get(room(other), 0) > LEVELS.get(room(file), len(LAYERS))
    }
    assert not upward


def test_only_the_hook_and_the_exports_name_the_tool():
    workflow = (path for end in ("py", "toml") for path in PACKAGE.rglob(f"*.{end}"))
    naming = {
        path.relative_to(PACKAGE).as_posix()
        for path in workflow
        if "video_tool" in path.read_text().replace("docs/video_tool/", "")
    }
    outside = {file for file in naming if room(file) != "video_tool"}
    assert outside == {"core/runtime/plugin.py", "__init__.py"}


def test_each_part_of_a_kind_exists_and_its_stage_watches_it():
    from losh.core.reuse.code import TOOL, Imports
    from losh.model_kinds import KINDS

    @cache
    def watched(stage, *bases):
        return Imports().follow_stage(PACKAGE.parents[1] / f"stages/{stage}.py", bases).in_package()

    stages = {"candidates": "find_candidates", "subjects": "train", "training": "train"}
    stages |= {"subject_table": "report"}
    stages |= dict.fromkeys(("recipes", "features"), "compute_features")
    stages |= dict.fromkeys(("segmenter", "scorer"), "evaluate")
    for kind in KINDS.values():
        for name, place in kind.parts.items():
            assert callable(kind.part(name, None))
            if name != "checks":  # that stage always runs
                files = watched(stages[name], TOOL if kind.runs_tool else "")
                assert file_of(place.partition(":")[0]) in files
    assert not [file for file in watched("train", TOOL) if "evaluate" in file.split("/")[:-1]]


def test_the_tool_masks_a_video_without_train_and_evaluate():
    assert not {
        (file, other)
        for file in FILES
        if room(file) == "video_tool" and not file.startswith(IN_STAGES)
        for _, other in imports(file)
        if other and (room(other) in ("train", "evaluate") or other.startswith(IN_STAGES))
    }


def test_no_import_leads_back_even_for_a_type():
    graph = {file: {other for _, other in imports(file) if other} - {file} for file in FILES}
    assert len([*TopologicalSorter(graph).static_order()]) == len(FILES)  # else a CycleError


def test_the_runtime_imports_neither_change_tracking_nor_a_stages_entry():
    runtime = (file for file in FILES if file.startswith("core/runtime/"))
    above = ("losh.core.reuse", "losh.core.stage")
    assert not {file for file in runtime for name, _ in imports(file) if name.startswith(above)}


def test_only_the_schema_reads_start_from():
    """All others ask `params.train.start` what it means."""
    readers = {
        file
        for file in FILES
        for node in nodes_of(file)
        if isinstance(node, ast.Attribute) and node.attr in ("start_from", "start_file")
    }
    assert readers == {"core/params/training.py"}


def test_no_code_imports_a_module_that_has_moved():
    assert not {(file, name) for file in FILES for name, other in imports(file) if not other}


@pytest.mark.parametrize(
    "module", ["losh.video_tool.predict.predict", "losh.video_tool.zero_shot.find"]
)
def test_what_may_end_early_imports_no_network_library(module):
    code = f"import sys, {module}; sys.exit('torch' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code]).returncode == 0


@pytest.mark.parametrize(
    "file",
    [
        "networks/losh/losh.py",
        "networks/losh/streams.py",
        "train/criterion.py",
        "train/consistency.py",
    ],
)
def test_the_method_imports_nothing_for_earlier_releases(file):
    assert not [name for name, _ in imports(file) if name.startswith("losh.migrations")]
