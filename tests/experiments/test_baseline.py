"""`losh compare` in a project whose commit has no scores, and after a kill."""

import subprocess

import pytest
from dvc.repo import Repo
from workflow.project import environment

from losh.experiments.compare import COMMIT_BASELINE, RUN_BASELINE, compare
from losh.experiments.runs import RWLOCK

pytestmark = pytest.mark.integration

GRAPH = """
stages:
  evaluate:
    cmd: >-
      mkdir -p metrics/eval && echo '{"mean_iou": 0.${seed}}' > metrics/eval/a.json
    params: [datasets]
    metrics: [metrics/eval/a.json: {cache: false}]
"""


def test_compare_names_the_command_that_makes_a_baseline(tmp_path, monkeypatch, capsys):
    def said():
        capsys.readouterr()
        compare()
        return capsys.readouterr().out

    def shell(command):
        subprocess.run(command, shell=True, check=True, env=environment())

    monkeypatch.chdir(tmp_path)
    shell("git init -q && git config user.name t && git config user.email t@example.invalid")
    (tmp_path / "dvc.yaml").write_text(GRAPH)
    (tmp_path / "params.yaml").write_text("seed: 111\ndatasets: {a: 1}\n")
    with Repo.init() as repo:
        shell("git add -A && git commit -qm first")
        repo.reproduce()
    RWLOCK.write_text("")
    assert COMMIT_BASELINE in said()
    shell("dvc exp run -S seed=222")
    assert RUN_BASELINE in said()
    shell(RUN_BASELINE)
    table = said()
    assert "0.111" in table and "0.222" in table and "no scores" not in table
