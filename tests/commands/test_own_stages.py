"""A user's own stages and parameters pass the checks, and outlast `losh upgrade`."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml
from dvc.repo import Repo
from fixtures.dataset_fixtures import one_line_error
from fixtures.tiny_training import ROOT

from losh.checks.check import require_watched_params
from losh.cli import main
from losh.commands import project
from losh.commands.merging import merged
from losh.core.configuration import load_params
from losh.core.reuse.dvc_files import STAGES, written_entry

MINE = """\
  # For the paper
  second_file:
    cmd: [echo a, echo b]
    params:
      - other.yaml: [rate]
      - whole.yaml:
      - params.yaml: [export.size]
  elsewhere:
    wdir: tools
    cmd: echo
    params: [depth]
  by_index:
    cmd: echo ${figures.width}
    params: [train.datasets.0]
  each:
    foreach: [a, b]
    do: {cmd: 'echo ${item}', outs: ['data/mine/${item}']}
  grid:
    matrix: {size: [1, 2]}
    cmd: echo ${item.size}
    frozen: true
"""
NAMES = set(yaml.safe_load(MINE))
SECTIONS = "\nexport: {size: 3}\nfigures: {width: 5}\n"


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)


def append(name, text):
    with Path(name).open("a") as file:
        file.write(text)


def stages_of_dvc():
    Path("tools").mkdir(exist_ok=True)
    with Repo() as repo:
        assert repo.index.graph
        return {one.name.partition("@")[0]: one for one in repo.index.stages}


def test_in_a_clone_they_pass_the_checks_and_stay_out_of_new_projects(tmp_path, monkeypatch):
    shutil.copy(ROOT / "params.yaml", ".")
    Path("dvc.yaml").write_text((ROOT / "dvc.yaml").read_text() + MINE)
    assert set(STAGES) == set(yaml.safe_load((ROOT / "dvc.yaml").read_text())["stages"])
    expected, params = project.project_graph(), load_params()
    monkeypatch.setattr(project, "ROOT", tmp_path)
    require_watched_params()
    assert project.project_graph() == expected
    append("params.yaml", SECTIONS)
    assert load_params() == params
    assert list(written_entry("second_file", "").params) == ["export.size"]
    append("params.yaml", "evalute: {rule: mean}\n")
    with one_line_error("evalute"):
        load_params()


@pytest.mark.integration
def test_upgrade_mends_an_earlier_project_and_keeps_what_its_user_added(capsys):
    main(["init", "."])
    files = json.loads((ROOT / "tests/fixtures/releases/project_0.3.0.json").read_text())
    for name, text in files.items():
        Path(name).write_text(text)
    Path(".gitignore").write_text("/checkpoints/\n/data/*\n!/data/README.md\n/paper.pdf\n")
    append("dvc.yaml", f"{MINE}metrics: [mine.json]\n")
    append("params.yaml", SECTIONS)
    with one_line_error("losh upgrade"):
        project.write_code_digests()
    main(["upgrade"])
    graph = yaml.safe_load(Path("dvc.yaml").read_text())
    assert graph["stages"] == project.project_graph()["stages"] | yaml.safe_load(MINE)
    assert graph["metrics"] == ["mine.json"] and graph["plots"] == project.project_graph()["plots"]
    assert "# For the paper" in Path("dvc.yaml").read_text() and stages_of_dvc().keys() > NAMES
    assert Path("params.yaml").read_text().count("export: {size: 3}") == 1
    paths = ["paper.pdf", "data/raw", "data/sources/my_clips.dvc", "checkpoints/model.pth.dvc"]
    ignored = subprocess.check_output(["git", "check-ignore", *paths], text=True)
    assert ignored.split() == paths[:2]
    capsys.readouterr()
    project.write_code_digests()
    main(["upgrade"])
    assert capsys.readouterr().out == "params.yaml is up to date\n"


def test_an_own_script_that_imports_a_missing_module_is_named():
    main(["init", "."])
    Path("stages/mine.py").write_text("from losh.media.stores import FrameStore\n")
    with one_line_error("stages/mine.py imports losh.media.stores"):
        project.write_code_digests()


@pytest.mark.parametrize("recipe", ["my_clips", "my_videos", "fine_tune_my_clips"])
def test_a_project_for_own_data_first_asks_for_the_clips(recipe, capsys):
    main(["init", "study", "--recipe", recipe])
    said = capsys.readouterr().out
    steps = ["study/data/sources/my_clips", "losh check-data data/sources/my_clips", "dvc repro"]
    assert sorted(steps, key=said.index) == steps


def test_upgrade_keeps_what_the_user_has_added_to_our_stages():
    ours, theirs = project.project_files()["dvc.yaml"], project.project_graph()
    theirs["stages"]["train"]["params"].append("mine")
    theirs["stages"]["evaluate"]["do"]["deps"].append("configs/${key}.txt")
    assert yaml.safe_load(merged("dvc.yaml", yaml.safe_dump(theirs).encode(), ours)[0]) == theirs
