"""DVC records no result of outdated data, and none of other libraries counts as current."""

import re
import shutil

import pytest
import yaml
from fixtures.own_folder_fixture import make_own_folder
from fixtures.project_commands import environment
from fixtures.tiny_training import tiny_raw
from project import Project, clone

pytestmark = pytest.mark.integration

STAGE, BEFORE = "parse_text@mine", "download@mine"


class SmallProject(Project):
    """A clone that has run its real stages up to the short texts of an own folder."""

    def __init__(self, root):
        self.root, self.environment = clone(root), environment(forked=True)
        (root / "dvc.lock").unlink()
        make_own_folder(root / "data/sources/mine")
        values = tiny_raw({"mine": {"kind": "folder"}}, train__datasets=["mine"])
        (root / "params.yaml").write_text(yaml.safe_dump(values))
        self.add("src/losh/checks/building.py", "def build_networks(*_):\n    return []\n")
        self.dvc("repro", STAGE)

    def add(self, name, text):
        with (self.root / name).open("a") as file:
            file.write(text)

    def locked(self, stage=STAGE):
        return yaml.safe_load((self.root / "dvc.lock").read_text())["stages"][stage]

    def ran(self, *words):
        return re.findall(r"Running stage '(.+?)'", self.dvc("repro", *words))


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    return SmallProject(tmp_path_factory.mktemp("old") / "clone")


@pytest.mark.parametrize(
    ("file", "edit"),
    [
        ("src/losh/data/download/check_folder.py", "EDITED = 1\n"),
        ("data/sources/mine/expressions.csv", "walk,the same square,1,train,\n"),
    ],
)
def test_a_single_stage_waits_for_those_before_it(project, file, edit):
    before = project.locked()
    project.add(file, edit)
    said = project.dvc("repro", "-f", "-s", STAGE, fails=True)
    assert f"out of date: {BEFORE}" in said and project.locked() == before
    project.dvc("checkout", "--with-deps", STAGE)  # as the message advises
    assert BEFORE in project.ran(STAGE)


def test_a_single_stage_runs_after_a_comment_its_own_edit_and_a_partial_pull(project):
    project.add("src/losh/data/download/check_folder.py", "# A remark.\n")
    project.add("stages/parse_text.py", "EDITED = 1\n")
    shutil.rmtree(project.root / ".dvc/cache/files")
    assert project.ran("-s", STAGE) == [STAGE]
    project.dvc("repro", STAGE)


def test_a_stage_that_read_an_outdated_output_is_not_recorded(project):
    def write_graph():
        (project.root / "dvc.yaml").write_text(yaml.safe_dump(graph, sort_keys=False))

    graph = yaml.safe_load((project.root / "dvc.yaml").read_text())
    graph["stages"]["table"] = {"cmd": "echo 1 > data/table.txt", "outs": ["data/table.txt"]}
    write_graph()
    project.dvc("repro", "table")
    graph["stages"]["table"]["cmd"] = "echo 2 > data/table.txt"
    write_graph()
    script = project.root / "stages/parse_text.py"
    line = re.search(r"    with dataset_stage.*\n", script.read_text())[0]
    reading = "        print('table:', open('data/table.txt').read())\n"
    script.write_text(script.read_text().replace(line, line + reading))
    before = project.locked()
    for has_worked in (True, False):  # the second time, the file is known before the work
        said = project.dvc("repro", STAGE, fails=True)
        assert "`- data/table.txt`" in said and ("table: 1" in said) == has_worked
        assert project.locked() == before
    graph["stages"]["parse_text"]["do"]["deps"].append("data/table.txt")
    write_graph()
    assert "table: 2" in project.dvc("repro", STAGE)
    graph["stages"]["table"]["always_changed"] = True  # it is never up to date, and stops nothing
    write_graph()
    assert project.ran("-f", "-s", STAGE) == [STAGE]
    del graph["stages"]["table"]["always_changed"]
    write_graph()


def test_another_version_of_a_library_runs_the_stages_that_it_serves(project, tmp_path):
    (info := tmp_path / "spacy-99.dist-info").mkdir()
    (info / "METADATA").write_text("Name: spacy\nVersion: 99\n")
    script = project.root / "src/losh/core/stage/startup.py"  # a fork keeps its server's path
    project.add(script, f"sys.path.insert(1, {str(tmp_path / 'site')!r})\n")
    project.dvc("repro", STAGE)
    (tmp_path / "site").mkdir()
    shutil.move(info, tmp_path / "site" / info.name)
    said = project.dvc("repro", STAGE)
    assert re.findall(r"Running stage '(.+?)'", said) == ["check", STAGE]
    assert re.search(rf"note: .*spacy .*99.*dvc commit -f {STAGE}", said)
