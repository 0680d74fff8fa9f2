"""A chooser's file records the version of its inputs."""

import ast
import hashlib
from pathlib import Path

import pytest
from fixtures.dataset_fixtures import one_line_error

import losh
from losh.bases.objects.files import load_chooser, save_chooser
from losh.bases.objects.inputs import VERSION
from losh.masking.candidates.trained import EMBEDDED
from losh.networks.losh.files import write_stored

READERS = {
    "short_text": "colours negation openings shorten sides subject tags things wording words",
    "bases/objects": "appearance geometry inputs words",
}
DIGESTS = {2: "cdef5a280263"}


def test_no_word_list_or_threshold_changes_unnoticed():
    """Count each word and number in the code that makes the inputs, but for its docstrings."""
    literals = []
    for folder, names in READERS.items():
        for name in names.split():
            source = Path(losh.__file__).parent / folder / f"{name}.py"
            nodes = list(ast.walk(ast.parse(source.read_text(encoding="utf-8"))))
            docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
            constants = {node for node in nodes if isinstance(node, ast.Constant)} - docstrings
            literals += [word for node in constants for word in str(node.value).split()]
    digest = hashlib.sha256(" ".join(sorted(literals)).encode()).hexdigest()[:12]
    assert DIGESTS.get(VERSION) == digest, (
        "stored choosers may get other inputs. If so, raise inputs.VERSION and score the shipped "
        "chooser again. Then record the digest here"
    )


@pytest.fixture
def stored(tmp_path):
    model, config = load_chooser(EMBEDDED)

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
