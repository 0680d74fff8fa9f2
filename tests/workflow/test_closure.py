"""dvc.yaml tells the truth: a stage's `deps` are the code that it runs, and its `params` exist."""

import ast
import json
import subprocess
from pathlib import Path

import pytest
import yaml
from fixtures import fork_server
from fixtures.tiny_training import shipped

from losh.core.configuration import base_names
from losh.core.params import Params
from losh.core.reuse import cache_key, code
from losh.core.runtime.hashes import fingerprint

ROOT = Path(__file__).parents[2]
PIPELINE = yaml.safe_load((ROOT / "dvc.yaml").read_text())["stages"]
BASE = shipped()["model"]["base"]
IMPORTS = """
import json, runpy, sys
found = {}
for script in sys.argv[1:]:
    for name in [name for name in sys.modules if name.split(".")[0] == "losh"]:
        del sys.modules[name]
    runpy.run_path(script)
    modules = (module for name, module in sys.modules.items() if name.split(".")[0] == "losh")
    found[script] = [module.__file__ for module in modules]
print(json.dumps(found))
"""


def stage(name: str) -> dict:
    return PIPELINE[name].get("do", PIPELINE[name])


def filled(dep: str) -> str:
    return dep.replace("${model.base}", BASE)


@pytest.mark.parametrize("name", [name for name in PIPELINE if name != "check"])
def test_a_stage_lists_the_digest_of_its_code_and_only_code_that_it_runs(name):
    watched = cache_key.StageCode(name, shipped())
    assert f"data/code/{name}.json" in stage(name)["deps"]
    assert all((ROOT / dep).exists() for dep in watched.entry.deps if dep.startswith("src/"))
    imported = watched.digests(map(watched.name_of, watched.imports.found)) | watched.reporting()
    exempt = {f"src/losh/{name}" for name in code.NOT_DIGESTED}  # imported, but in no digest
    assert not watched.digests(watched.code_deps()).keys() - imported.keys() - exempt


@pytest.mark.integration
def test_python_imports_nothing_else_than_a_stage_watches_or_the_harmless_files_need():
    scripts = [str(ROOT / "stages" / f"{name}.py") for name in PIPELINE if name != "check"]
    found = json.loads(subprocess.check_output([fork_server.python(), "-c", IMPORTS, *scripts]))
    # All stages read the whole of params.yaml.
    shared = ("core/params/",)
    shared += ("migrations/parameters.py", *code.NOT_DIGESTED)
    for script, files in found.items():
        names = {str(Path(f).relative_to(code.PACKAGE)) for f in files if code.has_code(Path(f))}
        unwatched = names - code.Imports().follow_stage(Path(script), [BASE]).in_package()
        assert not [name for name in unwatched if not name.startswith(shared)], script


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("def f():\n    import losh.a.one", {"a/one.py", "a/table.csv"}),
        ("from losh.a import one as other", {"a/one.py", "a/table.csv"}),
        ("from ..a.one import TABLE", {"a/one.py", "a/table.csv"}),
        ("from . import two", {"b/two.py"}),
        ("from losh.core.params import Mine", {"core/params/mine.py"}),
        ("from losh.core.media.stores import X", {"core/media/stores.py"}),
        ("if TYPE_CHECKING:\n    import losh.a.one\nelse:\n    import losh.b.two", {"b/two.py"}),
        ("import_module('losh.b.two')", {"b/two.py"}),
        ("import losh.a.one,", set()),
    ],
)
def test_every_form_of_import_is_followed(text, expected, tmp_path, monkeypatch):
    monkeypatch.setattr(code, "PACKAGE", tmp_path)
    files = dict.fromkeys(["a/table.csv", "a/other.csv", "b/two.py", "b/__init__.py"], "")
    files |= dict.fromkeys(["core/params/mine.py", "core/params/other.py"], "")
    files |= dict.fromkeys(["core/media/stores.py"], "X = 1")
    files |= {"a/one.py": 'TABLE = "table.csv"', "a/__init__.py": '"""A."""', "b/start.py": text}
    files["core/params/__init__.py"] = "from .mine import Mine\nfrom .other import Other"
    for name, content in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(content)
    assert code.imported_code([tmp_path / "b/start.py"]) == {"b/start.py", *expected}


@pytest.mark.parametrize(
    ("file", "readers"),
    [
        ("video_tool/chooser/geometry.py", {"objects"}),
        ("video_tool/words/noun_phrases.py", {"objects"}),
        ("bases/deformable/heads.py", {"referformer", "sgmg"}),
        ("core/params/zero_shot.py", set()),
        ("networks/losh/embedded_text_encoder/tokenizer.json", set(base_names())),
    ],
)
def test_an_edit_keeps_the_trainings_of_bases_that_do_not_run_it(file, readers, monkeypatch):
    """A finished one is reused, and a stopped one resumes."""

    def digests():
        keys = {n: cache_key.cache_key("train", "", {"model": {"base": n}}) for n in base_names()}
        return {(name, fingerprint(key.files)) for name, key in keys.items()}

    monkeypatch.setattr(cache_key, "code_digest", str)
    before, edited = digests(), code.PACKAGE / file
    assert edited.is_file()
    monkeypatch.setattr(cache_key, "code_digest", lambda p: str(p) * (1 + edited.is_relative_to(p)))
    assert {name for name, _ in digests() - before} == readers


@pytest.mark.parametrize("name", list(PIPELINE))
def test_params_are_sections_of_the_schema(name):
    for key in stage(name).get("params", []):
        section, *rest = filled(key).split(".")
        assert section in {*Params.model_fields, *base_names()}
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
