"""A score belongs to its row: in `losh compare`, `losh summary` and the report."""

import hashlib
import json
from contextlib import chdir
from pathlib import Path

import pytest
import yaml
from fixtures.commits import commit, repository
from fixtures.dataset_fixtures import one_line_error
from fixtures.tiny_training import changed, shipped
from report.made_by_hand import make_root, page_of, put
from workflow.project import Project

from losh.commands.summary import print_summary
from losh.core.params.no_effect import unread_keys
from losh.experiments import compare
from losh.experiments import runs as experiments
from losh.experiments.report import write_comparison
from losh.report.provenance import Provenance

SCORES = "metrics/eval/folder.json"


def md5(path):
    return hashlib.md5(Path(path).read_bytes()).hexdigest()


def run(score=0.5, model="a", training=None, **changes):
    """Leave what a whole run leaves; return its parameters."""
    values = {"mean_iou": score, "samples": 3, "skipped": 0}
    params = make_root(Path(), {"folder": values}, **changes)
    put(Path("metrics/train.json"), json.dumps(training or {}))
    outs, deps = [{"path": SCORES, "md5": md5(SCORES)}], [{"path": "data/model", "md5": model}]
    put(
        Path("dvc.lock"),
        yaml.safe_dump({"stages": {"evaluate@folder": {"deps": deps, "outs": outs}}}),
    )
    train(model)
    return params


def train(model, **changes):
    """Leave what `dvc exp run -S ... train` leaves."""
    values, lock = (yaml.safe_load(Path(name).read_text()) for name in ("params.yaml", "dvc.lock"))
    values = changed(values, **changes)
    read = {key: values[key] for key in ("model", "mttr", "train")}
    outs = [{"path": "data/model", "md5": model}]
    lock["stages"]["train"] = {"params": {"params.yaml": read}, "outs": outs}
    put(Path("params.yaml"), yaml.safe_dump(values))
    put(Path("dvc.lock"), yaml.safe_dump(lock))


def edit(**changes):
    values = yaml.safe_load(Path("params.yaml").read_text())
    put(Path("params.yaml"), yaml.safe_dump(changed(values, **changes)))


@pytest.fixture
def params(tmp_path, monkeypatch):
    """Work in a repository with one committed run."""
    monkeypatch.chdir(repository(tmp_path))
    params = run()
    commit(Path(), "first")
    return params


@pytest.fixture
def compared(monkeypatch, capsys):
    """Give the workspace's row and the notes, with the files as `dvc exp show` would list them."""

    def entry(rev, read):
        metrics = {
            name: {"data": json.loads(read(name))} for name in (SCORES, experiments.TRAINING)
        }
        params = {"params.yaml": {"data": yaml.safe_load(read("params.yaml"))}}
        return {"rev": rev, "data": {"metrics": metrics, "params": params}}

    def shown():
        here = entry("workspace", lambda name: Path(name).read_text())
        head = entry("HEAD", lambda name: experiments.git(Path(), "show", f"HEAD:{name}"))
        monkeypatch.setattr(experiments, "dvc", lambda *_: json.dumps([here, head]))
        compare.compare()
        table, *notes = capsys.readouterr().out.strip().split("\n\n")
        (row,) = (line for line in table.splitlines() if line.startswith("workspace"))
        lines = "\n".join(notes).splitlines()
        return row, "\n".join(line for line in lines if line.startswith("workspace"))

    monkeypatch.setenv("COLUMNS", "200")
    return shown


@pytest.mark.parametrize(
    ("change", "cause"),
    [
        (lambda: train("b", train__seed=9), "data/model"),
        (lambda: edit(train__seed=9), "train.seed"),
        (lambda: put(Path(SCORES), Path(SCORES).read_text() + " "), SCORES),
    ],
)
def test_scores_of_an_earlier_run_are_left_out_or_marked(change, cause, params, compared, capsys):
    change()
    row, notes = compared()
    assert "unscored" in row and "0.500" not in row and cause in notes
    print_summary(brief=True)
    said = capsys.readouterr().out
    assert cause in said and "earlier run 0.500" in " ".join(said.split())
    assert cause in page_of(Path(), params).split("<table>")[0]
    with one_line_error("earlier run", cause):
        write_comparison("HEAD", Path("out.html"))
    commit(Path(), "unscored")
    run(0.7, "c")
    with one_line_error("HEAD has no scores of its own", cause):
        write_comparison("HEAD", Path("out.html"))
    assert not Path("out.html").exists()


def test_a_default_that_an_upgrade_wrote_out_is_no_change(params):
    lock = yaml.safe_load(Path("dvc.lock").read_text())
    del lock["stages"]["train"]["params"]["params.yaml"]["train"]["tf32"]
    put(Path("dvc.lock"), yaml.safe_dump(lock))
    assert not Provenance().outdated("folder")
    edit(train__tf32=True)
    assert "train.tf32" in Provenance().outdated("folder")


def test_an_edited_page_is_replaced_only_by_request(params, compared):
    for _ in range(2):
        write_comparison("HEAD", page := Path("out.html"))
    page.write_text("my notes")
    with one_line_error("was edited", "--overwrite"):
        write_comparison("HEAD", page)
    assert page.read_text() == "my notes"
    write_comparison("HEAD", page, overwrite=True)
    assert "<table" in page.read_text()


def test_a_key_that_no_stage_reads_is_named_with_the_one_that_is(params, compared):
    edit(sgmg__num_queries=9)
    row, notes = compared()
    assert "sgmg.num_queries=9 (not read)" in row and "0.500" in row
    assert "reads mttr.num_queries" in notes
    write_comparison("HEAD", Path("out.html"))
    assert "reads mttr.num_queries" in Path("out.html").read_text()


@pytest.mark.parametrize(
    ("changes", "key", "named"),
    [
        ({}, "mttr.epochs", "sgmg.epochs"),
        ({"train__epochs": 2}, "mttr.epochs", "train.epochs"),
        ({"train__epochs": 2}, "sgmg.epochs", "train.epochs"),
        ({"train__start_from": "losh_sam2"}, "train.learning_rate", "train.start_from"),
        ({"train__losses__consistency": 0.0}, "flow.iterations", "train.losses.consistency"),
        ({"train__schedule": "cosine"}, "train.gamma", "train.schedule"),
        ({"model__short_stream": False}, "train.losses.intersection", "model.short_stream"),
        ({}, "train.fallback_clips", "train.fallback"),
        ({}, "zero_shot.threshold", "train.start_from"),
    ],
)
def test_other_keys_decide_what_is_read(changes, key, named):
    unread = unread_keys(shipped(model__base="sgmg", **{"train__epochs": None} | changes))
    assert named in unread[key] and named not in unread


def test_any_change_without_an_effect_is_named(params, compared):
    run(train__validation_every=9)
    assert "train.validation_every changed neither" in compared()[1]
    run(model="b", train__validation_every=9)
    assert not compared()[1]


def test_a_dropped_start_is_named_in_every_comparison(params, compared, capsys):
    params = run(0.2, "b", {"dropped_start": "sgmg.num_queries 5"})
    row, notes = compared()
    print_summary()
    assert "(no embedded start)" in row
    for said in (notes, capsys.readouterr().out, page_of(Path(), params)):
        assert "without the embedded start, which has sgmg.num_queries 5" in said
    commit(Path(), "dropped")
    assert "earlier run was trained without" in page_of(Path(), run(0.6, "c", train__seed=1))


@pytest.mark.integration
def test_the_real_graph_tells_which_experiments_were_scored(tmp_path):
    project = Project(tmp_path)
    project.repro()
    project.run("git", "add", "-A")
    project.run("git", "commit", "-qm", "run")
    # Only train_data lies between this stage and the scores, and it depends on all of data/flow.
    flow = ("-S", "flow.iterations=5", "compute_flow")
    project.dvc("exp", "run", "-n", "flow", *flow)
    project.dvc("exp", "run", "-n", "whole")
    with chdir(tmp_path):
        rows = {one.name: one for one in experiments.read_experiments()}
    assert "flow.iterations" in rows.pop("flow").outdated["moving_shapes"]
    assert len(rows) == 3 and all(one.scores and not one.outdated for one in rows.values())


def test_changed_source_files_are_named(params, compared):
    put(Path("src/losh/train/criterion.py"), "weight = 1")
    commit(Path(), "code")
    for name in ("src/losh/train/criterion.py", "src/losh/new.py", "notes.md"):
        put(Path(name), "weight = 2")
    row, notes = compared()
    assert "new.py, train/criterion.py" in row and "notes.md" not in row
    assert "the code differs, but model and scores are those of" in notes
    run(0.6, "b")
    assert not compared()[1]
    write_comparison("HEAD", Path("out.html"))
    assert "new.py, train/criterion.py" in Path("out.html").read_text()


def test_parameters_and_edits_during_a_training_are_shown(params, compared, capsys):
    training = {
        "parameters": {"all": 2_500_000, "trained": 1_000},
        "code_changes": [{"step": 7, "files": ["train/monitor.py"], "keys": {"train.a": 3}}],
    }
    run(training={"parameters": {"all": 2_000_000, "trained": 1_000}})
    commit(Path(), "smaller")
    params = run(0.6, "b", training)
    row, notes = compared()
    assert "2.500 M" in row and "(resumed across an edit)" in row
    assert "train/monitor.py, the new train.a at step 7" in notes
    print_summary()
    for said in (capsys.readouterr().out, page_of(Path(), params)):
        assert "2,500,000 parameters, 1,000 of them trained" in said
        assert "train/monitor.py, the new train.a at step 7" in said


def test_given_masks_are_never_shown_as_our_model(params, capsys):
    Path("dvc.lock").unlink()
    scores = {"mean_iou": 0.9, "samples": 3, "skipped": 0, "given_masks": "theirs.zip"}
    params = make_root(Path(), {"folder": scores})
    print_summary()
    for said in (capsys.readouterr().out, page_of(Path(), params)):
        assert "those of the masks in theirs.zip" in said and "LoSh" not in said
    with one_line_error("--show needs", "losh score"):
        write_comparison("HEAD", Path("out.html"), ["video/0"])


@pytest.mark.parametrize(
    ("clips", "expected"),
    [(8, "0.750 +0.500 [+0.125, +0.875]"), (7, "+0.000 too few clips 0.750")],
)
def test_the_shares_of_right_choices_are_shown_and_paired(clips, expected, monkeypatch, capsys):
    def entry(name, share):
        scores = {"pairs": {"mean_iou": 0.5, "sets.same_action.right_object": share}}
        data = {"pairs": experiments.RunData.of({"samples": 8}, {})}
        return experiments.Experiment(name, "success", "main", {}, scores, name, "main", data)

    def table(_, rev):
        head = "video,expression_set,expression_id,text,frame,intersection,union,right_object"
        rows = (
            f"v{i},same_action,0,a,0,1,2,{int(i < (2 if rev == 'main' else 6))}"
            for i in range(clips)
        )
        return experiments.read_table("\n".join([head, *rows]).encode())

    monkeypatch.setattr(compare, "sample_table", table)
    both = [entry("main", 0.25), entry("idea", 0.75)]
    monkeypatch.setattr(compare, "read_experiments", lambda _: both)
    compare.compare()
    said = " ".join(capsys.readouterr().out.split())
    assert "right:same" in said and expected in said
