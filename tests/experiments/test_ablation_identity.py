"""A table names what really ran: `losh ablation` with real DVC, on a workflow of one stage."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import pandas as pd
import pytest
import yaml
from fixtures.repository import WHOLE_PARAMS
from workflow.project import environment

pytestmark = pytest.mark.integration

NET, SCORES = "src/losh/net.py", "metrics/eval/moving_shapes.json"
STAGE = f"""
import json, os, pathlib, time, yaml
params = yaml.load(open("params.yaml"), yaml.CSafeLoader)
train, outside = params["train"], pathlib.Path(os.environ["OUTSIDE"])
with (outside / "ran").open("a") as log:
    print(train["seed"], train["losses"]["consistency"], file=log)
while (outside / "hold").exists():
    time.sleep(0.05)
assert not (outside / f"fail {{train['seed']}}").exists()
score = float(train["learning_rate"]) + params["evaluate"]["threshold"] / 10 + train["seed"] / 100
score += params["model"]["short_stream"] * float(open("{NET}").read())
os.makedirs("metrics/eval", exist_ok=True)
pathlib.Path("{SCORES}").write_text(json.dumps({{"mean_iou": round(score, 4), "samples": 1}}))
"""
WORKFLOW = {
    "foreach": ["moving_shapes"],
    "do": {
        "cmd": f"{sys.executable} stages/evaluate.py",
        "params": ["model", "train", "evaluate"],
        "deps": [NET],
        "metrics": [{SCORES: {"cache": False}}],
    },
}


class Lab:
    """A project in a git repository, whose runs are logged outside of it."""

    def __init__(self, root, outside):
        self.root, self.outside = root, outside
        self.environment = environment(forked=True) | {"OUTSIDE": str(outside), "COLUMNS": "200"}
        for who in ("AUTHOR", "COMMITTER"):
            self.environment |= {f"GIT_{who}_NAME": "t", f"GIT_{who}_EMAIL": "t@example.invalid"}

    def create(self):
        files = {NET: "0.1", "stages/evaluate.py": STAGE, "params.yaml": WHOLE_PARAMS.read_text()}
        files["dvc.yaml"] = yaml.safe_dump({"stages": {"evaluate": WORKFLOW}})
        for name, text in (files | {SCORES: "{}"}).items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(text)
        self.run("dvc init -q" + ("" if (self.root / ".git").exists() else " --subdir"))
        self.run("dvc repro -q")
        self.commit()
        self.ran()
        return self

    def run(self, command, fails=False):
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        done = subprocess.run(command.split(), cwd=self.root, env=self.environment, **pipes)
        assert bool(done.returncode) == fails, done.stdout
        return done.stdout

    def commit(self):
        self.run("git add -A")
        self.run("git commit -qm work")

    def now(self, options, fails=False):
        return self.run(f"losh ablation queue --now {options}", fails)

    def ran(self):
        """Return seed and consistency weight of each run since the last call."""
        log = self.outside / "ran"
        lines = log.read_text().splitlines() if log.exists() else []
        log.unlink(missing_ok=True)
        return lines

    def edit(self, old, new):
        text = (file := self.root / "params.yaml").read_text()
        assert old in text
        file.write_text(text.replace(old, new, 1))

    def show(self):
        """Return what is printed, the CSV, and the recorded effects."""
        said, metrics = self.run("losh ablation show"), self.root / "metrics"
        table = pd.read_csv(metrics / "ablation.csv", keep_default_na=False)
        return said, table, json.loads((metrics / "losh_effect.json").read_text())


def repository(root):
    subprocess.run(["git", "init", "-q", "-b", "main", root], check=True)
    for key, value in (("name", "t"), ("email", "t@example.invalid")):
        subprocess.run(["git", "-C", root, "config", f"user.{key}", value], check=True)
    return root


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    outside = tmp_path_factory.mktemp("template")
    return Lab(repository(outside / "lab"), outside).create().root


@pytest.fixture
def lab(template, tmp_path):
    return Lab(Path(shutil.copytree(template, tmp_path / "lab")), tmp_path)


def test_two_projects_of_one_repository_keep_their_own_experiments(tmp_path):
    top = repository(tmp_path / "lab")
    one = Lab(top / "one", tmp_path).create()
    one.run("dvc exp run -n early -S train.seed=6")  # at a commit without the other
    one.run("git checkout .")
    two = Lab(top / "two", tmp_path).create()
    one.run("dvc exp run -n plain -S train.seed=7")
    one.now("--rows base")
    assert not re.search("plain|early", two.run("losh compare -A"))
    assert "plain" in one.run("losh compare")
    assert "no experiment" in two.run("losh ablation show", fails=True)
    assert "ran 1 experiments." in two.now("--rows base --seeds 0")
    assert two.show()[1]["row"].tolist() == ["base"]
    listed = [line.split()[0] for line in one.run("losh compare").splitlines() if "0." in line]
    assert [name for name in listed if name.startswith("ablation-")] == ["ablation-sgmg-base-0"]


@pytest.mark.parametrize("is_committed", [False, True])
def test_an_edit_between_two_rows_is_named_and_gives_no_gain(lab, is_committed):
    lab.now("--rows base")
    (lab.root / NET).write_text("0.3")
    if is_committed:
        lab.commit()
    lab.now("--rows all")
    said, _, effects = lab.show()
    assert "+0.300 (other code or files: net.py)" in said and not effects
    assert "ran 1 experiments, and skipped 1" in lab.now("--rows base all")
    said, table, effects = lab.show()
    assert "other code or files" not in said and len(table) == 3
    assert effects["moving_shapes"]["sgmg"]["difference"] == 0.3


def test_a_row_runs_again_with_other_parameters_or_files_and_not_after_a_commit(lab):
    (start := lab.outside / "start.safetensors").write_text("first")
    lab.edit("  start_from: ", f"  start_from: {start} ")
    lab.now("--rows base")
    lab.edit("  batch_size: 4", "  batch_size: 5")
    assert "ran 1 experiments." in lab.now("--rows base")
    lab.commit()
    assert "ran 1 experiments, and skipped 1 (1 finished)" in lab.now("--rows base all")
    said, table, effects = lab.show()
    assert len(table) == 3 and effects["moving_shapes"]["sgmg"]["difference"] == 0.1
    start.write_text("second")
    assert "ran 1 experiments." in lab.now("--rows all")
    said, _, effects = lab.show()
    assert "(other code or files: train.start_from)" in said and not effects


def test_a_shallow_clone_and_other_parameters_lose_no_line(lab):
    lab.now("--rows base all")
    first = lab.show()[1].assign(note="mine")
    earlier = first.iloc[:1, : first.columns.get_loc("parameters")].assign(seed=9)  # of 0.14.0
    pd.concat([first, earlier]).to_csv(lab.root / "metrics/ablation.csv", index=False)
    lab.commit()
    lab.run(f"git clone -q --depth 1 file://{lab.root} ../second")
    second = Lab(lab.outside / "second", lab.outside)
    second.now("--rows base --seeds 1")
    said, table, effects = second.show()
    assert table["seed"].tolist() == [0, 1, 0, 9] and table["note"].tolist().count("mine") == 2
    assert effects["moving_shapes"]["sgmg"]["difference"] == 0.1
    assert f"the lines of {first['start'][0]} stand apart" in said
    second.run("git fetch -q --unshallow")
    assert second.show()[1]["seed"].tolist() == [0, 1, 9, 0]
    second.edit("  batch_size: 4", "  batch_size: 5")
    second.commit()
    second.now("--rows base")
    said, table, effects = second.show()
    assert len(table) == 5 and "4. No line leaves" in said and not effects


def test_a_sweep_gives_each_row_for_each_value(lab):
    lab.now("--rows base all -S evaluate.threshold=0.3,0.7")
    table = lab.show()[1]
    assert table[["row", "changes"]].to_numpy().tolist() == [
        [row, f"evaluate.threshold={value}"] for value in (0.3, 0.7) for row in ("base", "all")
    ]
    assert table["mean_iou"].is_unique


@pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGKILL])
def test_the_same_command_goes_on_after_a_signal(lab, number):
    lab.edit("consistency: 0.5", "consistency: 7.0")
    own, rows = (lab.root / "params.yaml").read_bytes(), "--rows short +consistency"
    (lab.outside / "hold").touch()
    unforked = lab.environment | {"PATH": environment()["PATH"]}
    command = f"losh ablation queue --now {rows}".split()
    with subprocess.Popen(
        command,
        cwd=lab.root,
        env=unforked,
        start_new_session=True,
        # Under nohup the command would inherit an ignored SIGHUP, and never end.
        preexec_fn=lambda: signal.signal(signal.SIGHUP, signal.SIG_DFL),
    ) as process:
        try:
            while not (lab.outside / "ran").exists():
                assert process.poll() is None
                time.sleep(0.05)
            assert "still runs" in lab.now(rows, fails=True)
        finally:
            os.killpg(process.pid, number)
    (lab.outside / "hold").unlink()
    left = (lab.root / "params.yaml").read_bytes()
    assert (left == own) == (number == signal.SIGHUP)
    if number == signal.SIGKILL:
        lab.edit("  batch_size: 4", "  batch_size: 5")
        assert "cp .dvc/tmp/ablation/params.yaml params.yaml" in lab.now(rows, fails=True)
        (lab.root / "params.yaml").write_bytes(left)
    lab.ran()
    lab.now(rows)
    assert lab.ran() == ["0 0.0", "0 7.0"] and (lab.root / "params.yaml").read_bytes() == own
    assert lab.run("git branch --show-current") == "main\n"


def test_the_queue_gets_only_missing_and_failed_rows(lab):
    def finish():
        lab.run("dvc queue start")
        deadline = time.monotonic() + 120
        while re.search("Queued|Running|1 active|1 idle", lab.run("dvc queue status")):
            assert time.monotonic() < deadline
            time.sleep(2)

    lab.now("--rows base")
    queue = "losh ablation queue --rows base --seeds 1 0"
    assert "queued 1 experiments, and skipped 1 (1 finished)" in lab.run(queue)
    assert "queued 1 experiments, and skipped 2 (1 finished, 1 waiting)" in lab.run(f"{queue} 2")
    (lab.outside / "fail 2").touch()
    finish()
    (lab.outside / "fail 2").unlink()
    assert "queued 1 experiments, and skipped 2 (2 finished)" in lab.run(f"{queue} 2")
    finish()
    table = lab.show()[1]
    assert table["seed"].tolist() == [0, 1, 2] and {*table["state"]} == {"success"}
