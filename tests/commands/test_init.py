"""`losh init`: what it writes, what it refuses, and what it does after an upgrade."""

import os
import re
import subprocess
from contextlib import chdir
from pathlib import Path

import networkx
import pytest
import yaml
from dvc.repo import Repo

from losh.cli import main
from losh.commands import init, project
from losh.errors import UserError


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)


def git(*words):
    return subprocess.check_output(["git", *words], text=True)


def contents():
    return {path: path.is_file() and path.read_bytes() for path in Path().rglob("*")}


def test_a_project_is_committed_and_every_stage_waits_for_its_codes_digest(capsys):
    Path("mine.mp4").touch()
    main(["init", ".", "--recipe", "losh_a2d_sentences"])
    assert list(yaml.safe_load(Path("params.yaml").read_text())["datasets"]) == ["a2d_sentences"]
    assert git("status", "--porcelain") == "?? mine.mp4\n"
    assert "git add params.yaml dvc.lock metrics" in capsys.readouterr().out
    with Repo() as repo:
        graph = networkx.relabel_nodes(repo.index.graph, lambda stage: stage.name)
        deps = [dep.def_path for stage in repo.index.stages for dep in stage.deps]
    assert set(graph) - set(graph.predecessors("installed_code")) == {"installed_code"}
    assert all(dep.startswith(("data/", "metrics/")) or Path(dep).exists() for dep in deps)


def users_repository():
    """With a commit, a staged file and an untracked one; return its status."""
    git("init")
    git("config", "user.name", "t")
    git("config", "user.email", "t@example.invalid")
    git("commit", "--allow-empty", "-m", "first")
    for name in ("staged.txt", "mine.txt"):
        Path(name).touch()
    git("add", "staged.txt")
    return git("status", "--porcelain")


@pytest.mark.parametrize("folder", ["study", "."])
def test_in_a_repository_of_the_users_only_the_project_is_committed(folder, capsys):
    before = users_repository()
    main(["init", folder])
    assert git("status", "--porcelain") == before and not Path("study/.git").exists()
    assert git("rev-list", "--count", "HEAD") == "2\n" and "committed" in capsys.readouterr().out


@pytest.mark.integration
def test_in_a_repository_of_the_users_queueing_loses_no_params():
    users_repository()
    main(["init", "study"])
    before = Path("study/params.yaml").read_bytes()
    git("reset")  # as an experiment in the workspace does
    with chdir("study"), Repo() as repo:
        repo.experiments.run(queue=True, params=["train.seed=1"])
    assert Path("study/params.yaml").read_bytes() == before
    assert "?? mine.txt" in git("status", "--porcelain")


def test_a_commit_that_git_refuses_leaves_no_project():
    before = users_repository()
    Path(".git/hooks/pre-commit").write_text("#!/bin/sh\necho not on this branch; exit 1\n")
    Path(".git/hooks/pre-commit").chmod(0o755)
    with pytest.raises(UserError, match="not on this branch"):
        init.init_project(Path("study"))
    assert git("status", "--porcelain") == before and not Path("study").exists()


@pytest.mark.parametrize("name", ["p", "p/params.yaml", "p/stages", "p/data/frames/mine/0.png"])
def test_a_folder_with_files_in_the_way_is_refused_untouched(name):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text("mine")
    before = contents()
    with pytest.raises(UserError, match=f"in the way of a project: {name[:13]}"):
        init.init_project(Path("p"))
    assert contents() == before


def test_a_failure_leaves_nothing(monkeypatch):
    Path("scripts").mkdir()
    Path("scripts/mine.py").touch()
    before = contents()
    with pytest.raises(UserError, match="Did you mean moving_shapes"):
        init.init_project(Path("new"), "moving_shape")
    monkeypatch.setattr(init, "_commit", lambda *_: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        init.init_project(Path())
    assert contents() == before


@pytest.mark.integration
def test_a_new_graph_asks_for_an_update_which_loses_no_edit(monkeypatch, capsys):
    main(["init", "."])
    for name in ("stages/train.py", "stages/report.py"):
        Path(name).write_text("mine")
    new_graph = Path("dvc.yaml").read_bytes() + b"# new\n"
    later = project.project_files() | {"dvc.yaml": new_graph}
    for module in (project, init):
        monkeypatch.setattr(module, "project_files", lambda: later)
    project.write_code_digests()  # its stages still read and write the same
    assert "--update" in capsys.readouterr().out
    later["stages/train.py"] = b"new"
    with pytest.raises(UserError, match=r"stages/train.py is of another version.*losh upgrade"):
        project.write_code_digests()
    graph = project.project_graph()
    graph["stages"]["train"]["params"].append("flow")
    monkeypatch.setattr(project, "project_graph", lambda: graph)
    with pytest.raises(UserError, match=r"lacks flow in the params of train.*--update"):
        project.write_code_digests()
    before = contents()
    main(["init", ".", "--update"])
    changed = {str(path): content for path, content in contents().items() - before.items()}
    del changed[project.RECORD]
    assert changed == {
        "dvc.yaml": new_graph,
        "stages/train.py": b"new",
        "stages/train.py.previous": b"mine",
    }
    project.write_code_digests()
    assert Path("data/code/train.json").is_file()


def test_a_project_whose_recipes_lie_in_one_folder_keeps_them_there(monkeypatch):
    files = project.project_files()
    flat = {re.sub(r"^recipes/\w+/", "recipes/", name): files[name] for name in files}
    with monkeypatch.context() as earlier:
        earlier.setattr(
            init, "project_files", lambda: flat | {"recipes/sgmg_a2d_to_jhmdb.yaml": b""}
        )
        init.init_project(Path())
    Path("recipes/my_clips.yaml").write_text("mine")
    assert init.update_files(Path()) == ["recipes/sgmg_a2d_to_jhmdb.yaml"]
    assert init.update_files(Path()) == []
    assert Path("recipes/my_clips.yaml").read_text() == "mine"
    assert not list(Path("recipes").glob("*/*"))
