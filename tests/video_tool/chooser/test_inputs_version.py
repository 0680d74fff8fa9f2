"""A chooser's file records the version of its inputs."""

import ast
import hashlib
import json
from pathlib import Path

import pytest
from fixtures.dataset_fixtures import one_line_error

import losh
from losh.networks.losh.files import write_stored
from losh.video_tool.candidates.trained import EMBEDDED
from losh.video_tool.chooser.files import load_chooser, save_chooser
from losh.video_tool.chooser.inputs import VERSION

READERS = {
    "short_text": "attachment colours negation openings questions shorten sides subject tags words",
    "video_tool/words": "classes noun_phrases scope wording",
    "video_tool/chooser": "appearance geometry inputs kinds words",
}
DIGESTS = {
    2: "9f60c72f23e9",
    3: "97d7dd13fa2b",
    4: "e5e2079ceaa0",
    5: "8b5aa0efe8ef",
    6: "246432a84c4f",
    7: "1900f55a4e00",
    8: "47e0c87ea1f2",
}


def literals(source):
    """Return the strings and numbers of each statement in their order, but for docstrings."""
    found = []
    for statement in ast.parse(source).body:
        nodes = list(ast.walk(statement))
        docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
        constants = {node for node in nodes if isinstance(node, ast.Constant)} - docstrings
        ordered = sorted(
            constants, key=lambda node: (node.lineno, node.col_offset, str(node.value))
        )
        found.append([str(node.value).split() for node in ordered])
    return [statement for statement in found if statement]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("A = {'red', 'tan'}; B = {'big'}", "A = {'red'}; B = {'tan', 'big'}"),
        ("A = {'x': 'red tan', 'y': 'big'}", "A = {'x': 'red', 'y': 'tan big'}"),
        ("def f(x): return 0.2 < x < 0.8", "def f(x): return 0.8 < x < 0.2"),
    ],
)
def test_a_moved_word_and_swapped_thresholds_count_and_a_docstring_does_not(before, after):
    assert literals(after) != literals(before) == literals(f"'Words.'\n{before}")


def test_no_word_list_or_threshold_changes_unnoticed():
    package = Path(losh.__file__).parent
    paths = [package / folder / f"{n}.py" for folder in READERS for n in READERS[folder].split()]
    paths.sort(key=lambda path: (path.parent.name == "chooser", path.name))  # the digests' order
    found = [literals(path.read_text(encoding="utf-8")) for path in paths]
    digest = hashlib.sha256(json.dumps(found).encode()).hexdigest()[:12]
    assert DIGESTS.get(VERSION) == digest, (
        "stored choosers may get other inputs. If so, raise inputs.VERSION and score the shipped "
        "chooser again. Then record the digest here"
    )


@pytest.fixture
def stored(tmp_path):
    model, config = load_chooser(EMBEDDED)
    del config["inputs"]

    def write(**more):
        write_stored(tmp_path / "mine.safetensors", model, config | more)
        return tmp_path / "mine.safetensors"

    return write


def test_a_new_file_has_todays_version_and_the_shipped_one_needs_no_note(tmp_path, capsys):
    save_chooser(tmp_path / "new.safetensors", *load_chooser(EMBEDDED))
    assert load_chooser(tmp_path / "new.safetensors")[1]["inputs"] == VERSION
    assert capsys.readouterr().err == ""


def test_a_file_without_a_version_loads_with_a_note(stored, capsys):
    model, _ = load_chooser(stored())
    assert model.base.centre.equal(load_chooser(EMBEDDED)[0].base.centre)
    (note,) = capsys.readouterr().err.splitlines()
    assert "mine.safetensors" in note and "version 1 " in note


def test_a_later_version_is_refused(stored):
    with one_line_error("later release", "Upgrade"):
        load_chooser(stored(inputs=VERSION + 1))
