"""A new key or an edited validator changes the digests of those stages that read its section."""

import inspect
import re
from pathlib import Path

import pytest
from fixtures.tiny_training import shipped

from losh.core import params
from losh.core.configuration import base_names, parameters_class
from losh.core.reuse import ast_digest, cache_key
from losh.core.reuse.code import TOOL
from losh.core.reuse.dvc_files import STAGES

NETWORK = {"train", "evaluate"}
READERS = {
    "datasets": {"download"},
    "frames": {"extract_frames"},
    "flow": {"compute_flow"},
    "short_text": {"parse_text"},
    "model": {"compute_features", *NETWORK},  # features are those of its backbone
    "train": NETWORK,  # evaluate scores train.start_from
    "zero_shot": {"compute_features", "evaluate"},
    "evaluate": {"evaluate"},
    **{base: NETWORK if base == shipped()["model"]["base"] else set() for base in base_names()},
}
EDITS = (
    "    mine: bool = False\n",
    "    @model_validator(mode='after')\n    def _mine(self):\n        return self\n",
)


def classes_of(section):
    """Return the classes of a section and of all its parts."""
    if section in base_names():
        return {parameters_class(section)}
    waiting, found = [params.Params.model_fields[section].annotation], set()
    while waiting:
        if inspect.isclass(kind := waiting.pop()) and issubclass(kind, params.Section):
            found.add(kind)
            waiting += [field.annotation for field in kind.model_fields.values()]
        waiting += getattr(kind, "__args__", ())
    return found


@pytest.fixture(scope="module")
def codes():
    return {stage: cache_key.StageCode(stage, shipped()) for stage in STAGES[1:-1]}


def test_find_candidates_watches_its_sections_where_it_runs_the_tool():
    watched = cache_key.StageCode("find_candidates", shipped(), [TOOL]).imports.in_package()
    assert {"core/params/model.py", "core/params/zero_shot.py"} <= watched


def test_every_section_is_tried():
    assert {*params.Params.model_fields} - {*READERS} == {"pipelines", "trial"}


@pytest.mark.parametrize("section", READERS)
def test_an_edit_reaches_only_the_readers_of_its_section(section, codes, monkeypatch, tmp_path):
    before = {stage: code.for_dvc() for stage, code in codes.items()}
    files = {Path(inspect.getfile(kind)): kind for kind in classes_of(section)}
    assert files
    for file, kind in files.items():
        for lines in EDITS:
            head = re.search(rf"^class {kind.__name__}\(.*\n", text := file.read_text(), re.M)[0]
            (edited := tmp_path / file.name).write_text(text.replace(head, head + lines))
            copies = {file: edited}
            monkeypatch.setattr(
                cache_key, "code_digest", lambda p, c=copies: ast_digest.code_digest(c.get(p, p))
            )
            changed = {stage for stage, code in codes.items() if code.for_dvc() != before[stage]}
            assert changed == READERS[section], kind
