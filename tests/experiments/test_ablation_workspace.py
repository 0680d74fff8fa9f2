"""`losh ablation queue --now` leaves the workspace to its user, who may work on meanwhile."""

import shutil
import signal
import subprocess
import time

import psutil
import pytest
import yaml
from fixtures.ablation_lab import Lab
from workflow.project import environment

from losh.commands.upgrade_data import upgrade_data

pytestmark = pytest.mark.integration


def test_an_edit_of_the_parameters_during_a_row_stays_and_changes_no_row(lab):
    typed = "s/  batch_size: 4/  batch_size: 5/; /^  tf32:/d; $a mine: {depth: 2} # try 8 next"
    lab.meanwhile(f"sed -i '{typed}' params.yaml")
    said = lab.now("--rows base all")
    assert "dvc exp apply" not in said and "# try 8 next" in (lab.root / "params.yaml").read_text()
    lab.run("git checkout params.yaml")
    _, table, effects = lab.show()
    assert table["changes"].tolist() == ["", ""] and table["parameters"].nunique() == 1
    assert effects["moving_shapes"]["sgmg"]["difference"] == 0.1


def test_the_index_and_a_commit_on_a_new_branch_get_nothing_of_a_row(lab):
    start = lab.run("git rev-parse main")
    lab.edit("consistency: 0.5", "consistency: 7.0")
    lab.run("git add params.yaml")
    staged = lab.run("git diff --cached")
    lab.meanwhile(
        "git switch -qc feature && echo idea > notes.md && git add notes.md && "
        "git commit -qm Notes notes.md"
    )
    lab.now("--rows base")
    assert lab.run("git diff --cached") == staged and lab.run("git rev-parse main") == start
    assert lab.run("git status --short --branch") == "## feature\nM  params.yaml\n"
    assert lab.run("git log --name-only --format=%s main..") == "Notes\n\nnotes.md\n"
    assert len(lab.show()[1]) == 1


def test_a_row_finds_untracked_code_in_a_folder_whose_name_is_not_ascii(lab):
    lab = Lab(shutil.move(lab.root, lab.outside / "thèse"), lab.outside)
    lab.run("git config user.name Zoë")
    workflow = yaml.safe_load((file := lab.root / "dvc.yaml").read_text())
    stage = workflow["stages"]["evaluate"]["do"]
    stage["cmd"] = f"sh tools/new/first.sh && {stage['cmd']}"
    stage["deps"].append("tools/new/first.sh")
    file.write_text(yaml.safe_dump(workflow))
    (lab.root / "tools/new").mkdir(parents=True)
    (lab.root / "tools/new/first.sh").write_text("test -f src/losh/new.py && test -L large.mp4")
    (lab.root / "src/losh/new.py").touch()
    (lab.root / "large.mp4").write_bytes(bytes(2**21))
    before = lab.run("git status --short")
    assert "ran 1 experiments." in lab.now("--rows base")
    assert lab.run("git status --short") == before


def test_a_row_finds_what_dvc_repro_finds_and_replaces_no_output(lab):
    read = ["checkpoints/clip/a", "weights/sub/b", "data/c", "notes/d", "../beside/e", "lib/f"]
    kept = ["data/model/weights", "data/added/mask", "metrics/live/metrics.json", "log"]
    for name in [*read, *kept]:
        (lab.root / name).parent.mkdir(parents=True, exist_ok=True)
        (lab.root / name).write_text("mine")
    ignored = "/checkpoints/**\nweights/\n/data/?*\n!/data/*.dvc\n/metrics/live\n"
    (lab.root / ".gitignore").write_text(ignored)
    workflow = yaml.safe_load((file := lab.root / "dvc.yaml").read_text())
    stage = workflow["stages"]["evaluate"]["do"]
    write = f"mkdir -p data/model metrics/live && rm data/added/mask && tee {' '.join(kept)}"
    stage["cmd"] = f"cat {' '.join(read)} > read && {write} < read && {stage['cmd']}"
    stage |= {"deps": [*stage["deps"], "weights"], "outs": [{"data/model": {"persist": True}}]}
    file.write_text(yaml.safe_dump(workflow))
    lab.run("dvc add -q data/added")
    for words in ("init -q", "add f", "commit -qm Library"):  # a submodule
        lab.run(f"git -C lib {words}")
    lab.run("git add lib dvc.yaml .gitignore data/added.dvc")
    lab.run("git commit -qm Files")
    before = lab.run("git status --short --ignored")
    assert "ran 1 experiments." in lab.now("--rows base")
    assert {(lab.root / name).read_text() for name in [*read, *kept]} == {"mine"}
    assert lab.run("git status --short --ignored") == before
    commit = lab.run("git for-each-ref --format=%(objectname) refs/exps").strip()
    changed = lab.run(f"git diff --name-only --diff-filter=d HEAD {commit}").split()
    assert changed == ["dvc.lock", "metrics/eval/moving_shapes.json", "params.yaml"]
    left = {path.name for path in lab.root.glob(".dvc/tmp/exps/standalone/*")}
    assert left == {"run"}, "only DVC's own folder of process IDs"


def test_a_row_runs_with_all_settings_that_git_allows(lab):
    with (lab.root / ".git/config").open("a") as settings:
        settings.write('[branch "main"]\n\tx = 1\n\tx = 1\n; a note\n[core]\n\tfilemode\n')
        settings.write('[user]\n\tname = "Zoë O\'Neil #2"\n')
    del lab.environment["GIT_AUTHOR_NAME"]
    lab.now("--rows base")
    assert lab.run("git for-each-ref --format=%(authorname) refs/exps") == "Zoë O'Neil #2\n"


def test_kill_of_the_command_alone_ends_its_stage_and_the_row_runs_again(lab):
    own, command = (lab.root / "params.yaml").read_bytes(), "losh ablation queue --now --rows base"
    (lab.outside / "hold").touch()
    variables = lab.environment | {"PATH": environment()["PATH"]}  # not from the fork server
    with subprocess.Popen(command.split(), cwd=lab.root, env=variables) as process:
        try:
            while not (lab.outside / "ran").exists():
                assert process.poll() is None
                time.sleep(0.05)
            children = psutil.Process(process.pid).children(recursive=True)
            process.terminate()
            assert process.wait(60) == 128 + signal.SIGTERM and len(children) >= 2
            assert not any(x.is_running() and x.status() != psutil.STATUS_ZOMBIE for x in children)
        finally:
            (lab.outside / "hold").unlink()
    assert (lab.root / "params.yaml").read_bytes() == own
    assert not [*lab.root.glob(".dvc/tmp/exps/standalone/tmp*")]
    assert "ran 1 experiments" in lab.run(command) and len(lab.show()[1]) == 1


def test_each_row_is_announced_and_a_failed_one_is_named(lab):
    (lab.outside / "fail 1").touch()
    said = lab.now("--rows base --seeds 0 1 2", fails=True)
    announced = [line for line in said.splitlines() if line.startswith("row ")]
    assert announced == ["row 1 of 3: ablation-sgmg-base-0", "row 2 of 3: ablation-sgmg-base-1"]
    assert said.splitlines()[-1].startswith("error: ablation-sgmg-base-1 failed")


def test_a_ref_to_a_tree_loses_no_row_silently(lab):
    tree = lab.run("git rev-parse HEAD:src").strip()
    lab.run(f"git update-ref refs/tags/mine {tree}")
    assert "DVC could not save it" in lab.now("--rows base", fails=True)
    lab.run("git tag -d mine")
    lab.run(f"git update-ref {(ref := f'refs/losh/trees/{tree}')} {tree}")  # as 0.17.0 did
    upgrade_data(lab.root / "params.yaml")
    lab.now("--rows base")
    assert "ablation-sgmg-base-0" in lab.run("git for-each-ref refs/exps")
    assert lab.run(f"git rev-parse {ref}^{{tree}}").strip() == tree


def test_rows_with_an_untracked_file_outlast_git_gc(lab):
    workflow = lab.root / "dvc.yaml"
    workflow.write_text(workflow.read_text().replace("src/losh/net.py", "src/losh"))
    lab.commit()
    (lab.root / "src/losh/notes.txt").write_text("to do")
    lab.now("--rows base short")
    lab.run("git gc -q --prune=now")
    assert "other code" not in lab.show()[0] and "skipped 2" in lab.now("--rows base short")
