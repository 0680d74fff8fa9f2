"""Each module that is named in a string exists. A stale name can drop code from a cache key."""

import ast
import re
from functools import cache
from pathlib import Path
from pkgutil import resolve_name

import pytest

from losh.core.reuse import code, loaded_files
from losh.core.reuse.cache_key import ONLY_REPORTING
from losh.core.reuse.exemptions import _checked_mentions
from losh.video_tool.stages.compute_features import SCENE_ITEMS

ROOT = Path(__file__).parents[1]
PACKAGE = ROOT / "src/losh"
NO_MODULES = {"losh.help_all", "losh.typed"}


@cache
def nodes():
    folders = ("src", "stages", "scripts", "examples")
    files = [file for folder in folders for file in (ROOT / folder).rglob("*.py")]
    return [(file, node) for file in files for node in ast.walk(ast.parse(file.read_bytes()))]


def strings(pattern):
    found = {
        (file, node.value)
        for file, node in nodes()
        if isinstance(node, ast.Constant) and isinstance(node.value, str)
        if re.fullmatch(pattern, node.value)
    }
    assert found
    return found


def exists(dotted):
    path = ROOT.joinpath("src", *dotted.split("."))
    if path.with_suffix(".py").is_file() or (path / "__init__.py").is_file():
        return True
    try:
        resolve_name(dotted)
    except ImportError, AttributeError:
        return False
    return True


def test_dotted_names():
    names = {text.rstrip(".") for _, text in strings(r"losh(\.\w+)+(\.|:\w+)?")}
    assert not [name for name in names - NO_MODULES if not exists(name)]


def test_imported_modules():
    """Also those that a function imports, or a script that no test runs."""
    names = {node.module or "" for _, node in nodes() if isinstance(node, ast.ImportFrom)}
    assert not [name for name in names if name.startswith("losh.") and not exists(name)]


def test_paths_of_files():
    assert not [
        (file, text)
        for file, text in strings(r"(\w+/)+\w+\.py")
        if not any((folder / text).is_file() for folder in (PACKAGE, ROOT, file.parent))
    ]


def test_paths_that_are_joined_to_the_package():
    joined = {
        "/".join(re.findall(r"'(.*?)'", text))
        for _, node in nodes()
        if isinstance(node, ast.BinOp)
        if re.fullmatch(r"PACKAGE( / '[\w./]+')+", text := ast.unparse(node))
    }
    assert {path for path in joined if not (PACKAGE / path).exists()} == {"workflow"}  # a wheel's


def test_the_code_of_cached_features():
    from losh.train.features.compute import _frozen_code
    from losh.video_tool.stages.compute_features import _code

    calls = [node for _, node in nodes() if isinstance(node, ast.Call)]
    encoders = {c.args[0].value for c in calls if getattr(c.func, "id", "") == "_frozen_code"}
    assert len(encoders) == 2
    for find, modules in ((_frozen_code, encoders), (_code, SCENE_ITEMS.values())):
        for module in modules:
            assert module in {Path(name).name for name in find(module)}
    left_out = [
        one.value
        for call in calls
        for keyword in call.keywords
        if keyword.arg == "without" and getattr(call.func, "id", "") == "imported_code"
        for one in keyword.value.elts
    ]
    assert left_out and all((PACKAGE / name).exists() for name in left_out)


def test_the_tables_of_change_tracking():
    exemptions = _checked_mentions()
    paths = {file for keys in exemptions.values() for files in keys.values() for file in files}
    paths |= {*code.NOT_DIGESTED, code.READER}
    paths |= {file for files in ONLY_REPORTING.values() for file in files}
    paths |= {one[len("src/losh/") :] for one in loaded_files._NEVER_WATCHED if "src/" in one}
    assert not [path for path in paths if not any(PACKAGE.glob(path))]


@pytest.mark.parametrize("name", ["dvc.yaml", "pyproject.toml", "Makefile"])
def test_paths_in_the_configuration(name):
    paths = re.findall(r"\b(?:src/losh|stages|scripts)(?:/[\w.*]+)+", (ROOT / name).read_text())
    assert not [path for path in paths if not any(ROOT.glob(path.rstrip(".")))]
