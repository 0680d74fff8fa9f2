"""A table names what really ran: `losh ablation` with real DVC, on a workflow of one stage."""

import re
import signal
import time
from contextlib import chdir
from dataclasses import replace

import pandas as pd
import pytest
import yaml
from fixtures.ablation_lab import NET, WORKFLOW, Lab, repository
from fixtures.dataset_fixtures import make_jhmdb

from losh.core.configuration import load_params
from losh.experiments.ablation.results import IDENTITY, read_table
from losh.experiments.ablation.rows import _state, name_of, rows_among
from losh.experiments.identity import Origin
from losh.experiments.runs import read_experiments

pytestmark = [pytest.mark.integration, pytest.mark.slow]


def untested(gain, file, said):
    return re.search(rf"{re.escape(gain)} +not tested", said) and f"or files: {file}." in said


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
    assert untested("+0.300", "net.py", said) and not effects
    said = lab.now("--rows base all")
    assert "ran 1 experiments, and skipped 1" in said and "since they had other code: 1" in said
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
    assert untested("", "train.start_from", said) and not effects


def test_a_shallow_clone_and_other_parameters_lose_no_line(lab):
    lab.now("--rows base all")
    first = lab.show()[1].assign(note="mine")
    earlier = first.iloc[:1, : first.columns.get_loc("parameters")].assign(seed=9)  # of 0.14.0
    pd.concat([first, earlier]).to_csv(lab.root / "metrics/ablation.csv", index=False)
    lab.commit()
    lab.run(f"git clone -q --depth 1 file://{lab.root} ../second")
    second = Lab(lab.outside / "second", lab.outside)
    assert "`git fetch --unshallow`" in second.now("--rows base --seeds 1", fails=True)
    switches = "model.short_stream=false", "model.cross_attention=false", "train.seed=1"
    options = " -S ".join([*switches, "train.losses.consistency=0", "train.losses.intersection=0"])
    second.run(f"dvc exp run -n {name_of('sgmg', 'base', 1)} -S {options}")
    second.run("git checkout params.yaml")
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
    with lab.in_a_stage(f"losh ablation queue --now {rows}", number):
        assert "still runs" in lab.now(rows, fails=True)
    assert (lab.root / "params.yaml").read_bytes() == own
    lab.ran()
    lab.now(rows)
    assert lab.ran() == ["0 0.0", "0 7.0"] and (lab.root / "params.yaml").read_bytes() == own
    assert lab.run("git branch --show-current") == "main\n"
    assert not [*lab.root.glob(".dvc/tmp/exps/standalone/tmp*")]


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


def test_an_edit_during_a_row_counts_from_the_next_row_on(lab):
    lab.meanwhile(f"printf 0.3 > {NET}")
    lab.now("--rows base all --seeds 1")  # `all` runs first, with 0.1
    said, _, effects = lab.show()
    assert untested("+0.100", "net.py", said) and not effects
    (lab.root / NET).write_text("0.1")
    said = lab.now("--rows base all --seeds 1")
    assert "ran 1 experiments, and skipped 1" in said and said.count("run again") == 1


def test_untracked_files_count_where_dvc_commits_them(lab):
    stage = WORKFLOW | {"do": WORKFLOW["do"] | {"deps": ["src/losh"]}}
    (lab.root / "dvc.yaml").write_text(yaml.safe_dump({"stages": {"evaluate": stage}}))
    (table := lab.root / "src/losh/table.txt").write_text("first")
    lab.now("--rows base")
    (lab.root / "src/notes.txt").write_text("no stage reads this")
    assert "(1 finished)" in lab.now("--rows base")
    table.write_text("second")
    assert "ran 1 experiments." in lab.now("--rows base")


def test_an_edit_counts_where_git_cannot_stash(lab):
    lab.now("--rows base")
    (lab.root / NET).write_text("0.3")
    (lab.root / "NOTES.md").write_text("to do")
    lab.run("git add -N NOTES.md")
    with chdir(lab.root):
        (run,) = rows_among(read_experiments())
        assert _state([run], Origin.of_workspace(load_params())) == "missing"
        (lab.root / NET).write_text("0.1")
        now = Origin.of_workspace(load_params())
        assert _state([run], now) == "finished"
        # A newer run that lacks one dataset's scores is the one that `show` would take.
        assert _state([replace(run, outdated={"other": "it has not run"}), run], now) == "missing"
    assert " A NOTES.md" in lab.run("git status --short")


def test_a_row_runs_again_after_a_change_of_a_datasets_files(lab):
    clips = make_jhmdb(lab.outside / "clips", videos=1)
    own = f"  own: {{kind: jhmdb_sentences, source: {clips}}}"
    lab.edit("\n  moving_shapes:\n", f"\n{own}\n  moving_shapes:\n")
    lab.now("--rows base")
    assert "(1 finished)" in lab.now("--rows base")
    with (clips / "jhmdb_annotation.txt").open("a") as file:
        file.write("\n")
    said = lab.now("--rows base")
    assert "ran 1 experiments." in said and "since they had other data: 1" in said


def test_a_row_waits_across_a_commit_but_not_for_a_dead_worker(lab):
    queue = "losh ablation queue --rows base"
    lab.run(queue)
    lab.run("git commit -q --allow-empty -m Notes")
    assert "`dvc queue start`" in lab.now("--rows base") and not lab.ran()
    with lab.in_a_stage("dvc exp queue-worker dvc-exp-lab-1@localhost", signal.SIGKILL):
        assert "(1 waiting)" in lab.run(queue)
    assert "ran 1 experiments." in lab.now("--rows base")


def test_an_item_of_a_list_can_be_set(lab):
    row = "--rows all -S train.consistency.levels.0=0"
    assert "ran 1 experiments." in lab.now(row) and "(1 finished)" in lab.now(row)
    said = lab.now("--rows all -S train.consistency.levels.9=0", fails=True)
    assert re.search("error: .* no item of a list", said) and "Traceback" not in said


@pytest.mark.parametrize("was_shown", [False, True])
def test_lines_of_0_14_keep_their_table_and_are_not_doubled(lab, was_shown):
    """`changes` cannot say that a key is gone, and a frozen backbone has no consistency loss."""
    values = yaml.safe_load((file := lab.root / "params.yaml").read_text())
    lab.edit("\n  moving_shapes:\n", "\n  gone: {kind: a2d_sentences}\n  moving_shapes:\n")
    lab.commit()
    values["train"]["backbone_learning_rate"] = values["train"]["losses"]["consistency"] = 0.0
    file.write_text(yaml.safe_dump(values))
    (lab.root / NET).write_text("0.3" if not was_shown else "0.1")
    lab.now("--rows all --seeds 0 1")
    first = lab.show()[1]
    first.drop(columns=IDENTITY).to_csv(path := lab.root / "metrics/ablation.csv", index=False)
    with chdir(lab.root):
        guessed = read_table(path)
    assert guessed["parameters"][0] != first["parameters"][0]
    assert guessed["amounts"].tolist() == first["amounts"].tolist()
    if was_shown:  # in a clone without the experiments, which stored its guess
        guessed.drop(columns="rev").to_csv(path, index=False)
    lab.run(f"dvc exp remove {name_of('sgmg', 'all', 0)}")
    said, table, _ = lab.show()
    assert table["seed"].tolist() == [0, 1] and "left out" not in said
