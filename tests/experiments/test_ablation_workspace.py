"""`losh ablation queue --now` loses nothing that its user types, stages or commits meanwhile."""

import re
import signal
import subprocess
import time

import psutil
import pytest
from workflow.project import environment

pytestmark = pytest.mark.integration


def test_each_edit_of_the_parameters_during_a_row_is_kept(lab):
    own = (file := lab.root / "params.yaml").read_bytes()
    edits = {
        "# try 8 next": "echo '# try 8 next' >> params.yaml",
        "batch_size: 5": "sed -i 's/batch_size: 4/batch_size: 5/' params.yaml",
    }
    kept = {}
    for seed, (typed, command) in enumerate(edits.items()):
        lab.meanwhile(command)
        said = lab.now(f"--rows base --seeds {seed} 7")
        (kept[typed],) = re.findall(r"\.dvc/tmp/\S+\.yaml", said)
        assert file.read_bytes() == own
    assert all(typed in (lab.root / name).read_text() for typed, name in kept.items())
    assert "ran 1 experiments, and skipped 2" in lab.now("--rows base --seeds 0 1 7")


@pytest.mark.parametrize("number", [None, signal.SIGTERM, signal.SIGKILL])
def test_the_index_comes_back_and_a_commit_is_named_with_the_way_back(lab, number):
    lab.edit("consistency: 0.5", "consistency: 7.0")
    lab.run("git add params.yaml")
    staged = lab.run("git diff --cached params.yaml")
    work = "echo idea > 'my notes.md' && git add 'my notes.md' && git commit -qam 'My notes'"

    def shell(command):
        subprocess.run(command, shell=True, cwd=lab.root, env=lab.environment, check=True)

    if number is None:
        lab.meanwhile(work)
        said = lab.now("--rows base")
    else:
        with lab.in_a_stage("losh ablation queue --now --rows base", number):
            shell(work)
        said = (lab.outside / "said").read_text()
        said += lab.now("--rows base") if number == signal.SIGKILL else ""
    assert lab.run("git diff --cached params.yaml dvc.lock metrics") == staged
    (cure,) = re.findall(r"your commit \w+ \(My notes\).*`(.*)`", said)
    lab.run("git reset -q params.yaml")
    shell(cure)
    assert lab.run("git show --name-only --format=%s main") == "My notes\n\nmy notes.md\n"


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
    assert "ran 1 experiments" in lab.run(command) and len(lab.show()[1]) == 1


def test_a_switch_back_to_the_branch_leaves_no_row_on_it(lab):
    start = lab.run("git rev-parse main")
    lab.meanwhile("git switch -q main")
    lab.now("--rows base")
    assert lab.run("git rev-parse main") == start and len(lab.show()[1]) == 1
    assert not lab.run("git status --short params.yaml")


def test_rows_with_an_untracked_file_outlast_git_gc(lab):
    workflow = lab.root / "dvc.yaml"
    workflow.write_text(workflow.read_text().replace("src/losh/net.py", "src/losh"))
    lab.commit()
    (lab.root / "src/losh/notes.txt").write_text("to do")
    lab.now("--rows base short")
    lab.run("git gc -q --prune=now")
    assert "other code" not in lab.show()[0] and "skipped 2" in lab.now("--rows base short")
