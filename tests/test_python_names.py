"""docs/reference/python_names.md: its names exist, and the manual marks all others as internal."""

import ast
import inspect
import re
from functools import cache
from pathlib import Path
from pkgutil import resolve_name

import pytest

import losh

ROOT = Path(__file__).parents[1]
PACKAGE = ROOT / "src/losh"
LIST = ROOT / "docs/reference/python_names.md"
MANUAL = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]
PROMISED = {
    f"{module}.{name}": re.findall(r"\w+", members)
    for module, cell in re.findall(r"^\| `([\w.]+)` \| (.+) \|$", LIST.read_text("utf-8"), re.M)
    for name, members in re.findall(r"`(\w+)`(?: \((.*?)\))?", cell)
}
MODULES = {name.rpartition(".")[0] for name in PROMISED}
FOLDERS = set(re.findall(r"`src/losh/([\w/]+)`", LIST.read_text("utf-8")))
OTHER_MEANINGS = {"Pipeline", "Parameters", "Reader", "NAME", "DAVIS"}
"""Classes that the reader writes, a placeholder and a dataset's folder."""


def module_of(path):
    return ".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts).removesuffix(
        ".__init__"
    )


@cache
def sources():
    return sorted(PACKAGE.rglob("*.py"))


@cache
def inner_definitions():
    """Return the package's classes and constants that the list lacks."""
    nodes = [node for file in sources() for node in ast.parse(file.read_bytes()).body]
    names = {node.name for node in nodes if isinstance(node, ast.ClassDef)}
    targets = [getattr(node, "targets", [getattr(node, "target", None)])[0] for node in nodes]
    names |= {one.id for one in targets if isinstance(one, ast.Name) and one.id.isupper()}
    return names - {name.rpartition(".")[2] for name in PROMISED} - OTHER_MEANINGS


def is_inner_name(dotted):
    try:
        resolve_name(dotted)
    except ImportError, AttributeError:
        return False  # a file's name, or a module that the reader writes
    owner, _, member = dotted.rpartition(".")
    return dotted not in {*MODULES, *PROMISED} and member not in PROMISED.get(owner, ())


def is_inner_path(text):
    if text.startswith("src/losh/"):
        files = [] if text[9:] in FOLDERS else list(ROOT.glob(text))
    elif any((ROOT / "examples").rglob(text)):
        return False
    else:
        files = [file for file in sources() if file.as_posix().endswith(f"/{text}")]
    return bool(files) and not any(module_of(file) in MODULES for file in files)


def inner_mentions(line):
    dotted = re.findall(r"(?<![\w./])losh(?:\.\w+)+", line)
    for module, names in re.findall(r"from (losh[\w.]*) import (\w+(?:, \w+)*)", line):
        dotted += [f"{module}.{name}" for name in names.split(", ")]
    paths = re.findall(r"src/losh/[\w/.*]*[\w*]|(?<=`)[\w/]+\.py(?=`)", line)
    bare = re.findall(r"`([A-Z]\w+)[`.(]", line)
    found = [*filter(is_inner_name, dotted), *filter(is_inner_path, paths)]
    return found + [name for name in bare if name in inner_definitions()]


@pytest.mark.parametrize("name", PROMISED)
def test_a_listed_name_imports_and_has_its_members(name):
    found = resolve_name(name)
    ours = [one for one in getattr(found, "__mro__", ()) if one.__module__.startswith("losh")]
    code = "".join(map(inspect.getsource, ours))
    attributes = {*dir(found), *re.findall(r"self\.(\w+)", code)}
    attributes |= {field for one in ours for field in inspect.get_annotations(one)}
    assert set(PROMISED[name]) - attributes == set()


def test_the_list_has_all_that_import_losh_gives():
    assert {f"losh.{name}" for name in losh.__all__} - set(PROMISED) == {"losh.__version__"}


@pytest.mark.parametrize("page", MANUAL, ids=lambda page: str(page.relative_to(ROOT)))
def test_the_manual_marks_other_names_as_internal(page):
    lines = [
        line for line in page.read_text("utf-8").splitlines() if "internal" not in line.lower()
    ]
    assert [name for line in lines for name in inner_mentions(line)] == []


@pytest.mark.parametrize(
    "line",
    [
        "from losh.train.trainer import Trainer, update_weights",
        "call `losh.core.tables`",
        "see `src/losh/core/reuse/`",
        "see `reuse/code.py`",
        "edit `NOT_DIGESTED`",
    ],
)
def test_each_way_to_name_inner_code_is_found(line):
    assert len(inner_mentions(line)) == 1
