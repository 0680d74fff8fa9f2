"""No import runs upwards: a package imports only from its own layer and from those below."""

import ast
import subprocess
import sys
import tomllib
from importlib import import_module
from pathlib import Path

import pytest

PACKAGE = Path(__file__).parents[1] / "src" / "losh"
LAYERS = [
    *("errors", "core", "short_text", "networks", "data", "bases", "masking"),
    *("train", "evaluate", "predict", "commands", "cli"),
]
"""From the ground up, as in docs/design.md. `legacy` adapts all of them, and is in none."""
LEVELS = {name: level for level, name in enumerate(LAYERS)}
NAMES_ONLY = {
    "masking/zero_shot/__init__.py",
    "bases/__init__.py",
    "data/datasets/published/__init__.py",
}
"""They list what parameters may name and import no network, so any layer may read them."""
FILES = {path.relative_to(PACKAGE).as_posix(): path for path in PACKAGE.rglob("*.py")}


def room(file):
    return file.partition("/")[0].removesuffix(".py")


def file_of(module):
    stem = module.removeprefix("losh.").replace(".", "/")
    return next((file for file in (f"{stem}.py", f"{stem}/__init__.py") if file in FILES), None)


def imports(file, for_types=False):
    """Yield what a file imports of the package, also in functions: (module, its file or None)."""
    for node in ast.walk(ast.parse(FILES[file].read_text())):
        if isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING":
            node.body = node.body if for_types else []
        elif isinstance(node, ast.Import):
            yield from ((a.name, file_of(a.name)) for a in node.names if a.name.startswith("losh."))
        elif isinstance(node, ast.ImportFrom) and (node.module or "").split(".")[0] == "losh":
            for alias in node.names:
                found = file_of(f"{node.module}.{alias.name}") or file_of(node.module)
                if found or node.module != "losh":
                    yield node.module, found


def test_every_package_has_a_layer():
    assert {*map(room, FILES)} - {*LEVELS} == {"__init__", "legacy"}


def test_no_import_runs_upwards():
    upward = {
        (file, other)
        for file in FILES
        for _, other in imports(file)
        if other and other not in NAMES_ONLY
        if LEVELS.get(room(other), 0) > LEVELS.get(room(file), len(LAYERS))
        or (room(file) == "predict" and room(other) in ("train", "evaluate"))
    }
    assert not upward


@pytest.mark.parametrize("start", ["masking/segmenters/segmenter.py", "predict/inverse.py"])
def test_no_import_leads_back_even_for_a_type(start):
    reached, waiting = set(), [start]
    while waiting:
        found = {other for _, other in imports(waiting.pop(), for_types=True) if other}
        waiting += found - reached
        reached |= found
    assert start not in reached


def test_only_the_schema_reads_start_from():
    """All others ask `params.train.start` what it means."""
    readers = {
        file
        for file, path in FILES.items()
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Attribute) and node.attr in ("start_from", "start_file")
    }
    assert readers == {"core/params/training.py"}


def test_an_earlier_path_gives_the_same_module_and_runs():
    for old, new in tomllib.loads((PACKAGE / "legacy/packages.toml").read_text()).items():
        assert import_module(f"losh.{old}") is import_module(f"losh.{new}")
    assert import_module("losh.media.masks") is import_module("losh.core.media.masks")
    code = "import runpy; runpy.run_module('losh.project')['write_code_digests']"
    assert subprocess.run([sys.executable, "-c", code]).returncode == 0


def test_no_code_imports_a_module_that_has_moved():
    assert not {(file, name) for file in FILES for name, other in imports(file) if not other}


@pytest.mark.parametrize("module", ["losh.predict.predict", "losh.masking.zero_shot.find"])
def test_what_may_end_early_imports_no_network_library(module):
    code = f"import sys, {module}; sys.exit('torch' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code]).returncode == 0
