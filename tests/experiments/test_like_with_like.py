"""Wherever a difference is shown, it says if the scored samples or the training data differ."""

import json
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest
from fixtures.commits import commit, repository
from fixtures.tiny_training import tiny_params
from report.made_by_hand import JF, Page, make_root, page_of, put

from losh.commands.summary import print_summary
from losh.core.configuration import load_params
from losh.core.dotted import flat
from losh.experiments import runs as experiments
from losh.experiments.ablation.results import params_digest
from losh.experiments.ablation.rows import SEED, plan
from losh.experiments.ablation.show import show
from losh.experiments.compare import compare
from losh.experiments.runs import Experiment
from losh.report.dataset import DatasetSection
from losh.report.page import write_report

SAMPLES, TRAINING = "the scored samples differ", "the training data differ"


def metrics(score=0.5, test="2 samples, aa", valid="1 sample, bb", trained="4 expressions, cc"):
    part = {"mean_iou": score, "mean_iou_interval": {"low": score - 0.01, "high": score + 0.01}}
    scores = {"test": part, "valid": part, "samples": 3, "skipped": 0}
    scores["scored_samples"] = {"test": test, "valid": valid}
    return scores, {"training_data": {"folder": trained}}


def leave(root, scores, training):
    put(root / "metrics/train.json", json.dumps(training))
    return make_root(root, {"folder": scores})


def shown_by_dvc(monkeypatch, **runs):
    """Answer for `dvc exp show`: the workspace, the commit `main`, and its experiments."""

    def entry(name, params, scores, training):
        files = {"metrics/eval/folder.json": scores, "metrics/train.json": training}
        data = {"metrics": {path: {"data": values} for path, values in files.items()}}
        data["params"] = {"params.yaml": {"data": {"datasets": {"folder": 1}} | params}}
        return {"rev": name, "name": name, "data": data}

    entries = [entry(name, *run) for name, run in runs.items()]
    entries[1]["experiments"] = [{"name": one["name"], "revs": [one]} for one in entries[2:]]
    monkeypatch.setattr(experiments, "dvc", lambda *_: json.dumps(entries[:2]))


@pytest.mark.parametrize(
    ("change", "caveats"),
    [
        ({}, ["", ""]),
        ({"test": "2 samples, zz"}, [SAMPLES, ""]),
        ({"valid": "2 samples, zz"}, ["", SAMPLES]),
        ({"trained": "4 expressions, zz"}, [TRAINING, TRAINING]),
    ],
)
def test_the_report_marks_the_differences_of_other_data(change, caveats, tmp_path):
    root = repository(tmp_path)
    leave(root, *metrics())
    commit(root, "first")
    page = page_of(root, leave(root, *metrics(0.7, **change)))
    first_table, below = page.split("</table>", 1)
    rows = first_table.split("<tr>")[2:]
    for row, caveat in zip(rows, caveats, strict=True):
        assert "+0.2000" in row and (caveat in row if caveat else "differ" not in row)
        assert "beyond" not in row, "only paired samples are tested"
    assert ("zz, against" in below) == bool(change)
    paired = dict.fromkeys(["test.mean_iou", "valid.mean_iou"], (0.1, 0.3))
    section = DatasetSection("folder", root, {}, paired=paired)
    assert [not row.significant for row in section.rows] == [one == SAMPLES for one in caveats]


def test_scores_of_an_earlier_release_are_told_apart_by_their_number(tmp_path):
    root = repository(tmp_path)
    leave(root, JF | {"samples": 4, "skipped": 0}, {})
    commit(root, "first")
    now = JF | {"samples": 3, "skipped": 0, "scored_samples": {"test": "3 samples, aa"}}
    page = page_of(root, leave(root, now, metrics()[1]))
    assert SAMPLES in page.split("</table>")[0] and TRAINING not in page
    assert "3 samples against 4" in " ".join(Page(page).text)


def test_compare_names_a_datasets_only_split(monkeypatch, capsys):
    run = {}, {"mean_iou": 0.5, "samples": 2, "scored_samples": {"valid_u": "2 samples, aa"}}, {}
    shown_by_dvc(monkeypatch, workspace=run, main=run)
    compare()
    assert "folder, valid_u" in capsys.readouterr().out


def test_compare_marks_the_rows_of_other_data(monkeypatch, capsys):
    monkeypatch.setenv("COLUMNS", "200")
    shown_by_dvc(
        monkeypatch,
        workspace=({}, *metrics(0.9, test="1 sample, zz")),
        main=({}, *metrics()),
        same=({"seed": 1}, *metrics(0.6)),
        more=({}, *metrics(0.7, trained="9 expressions, zz")),
    )
    compare()
    table, notes = capsys.readouterr().out.strip().split("\n\n")
    marks = [(SAMPLES in row, TRAINING in row) for row in table.splitlines()[3:]]
    assert marks == [(True, False), (False, False), (False, False), (False, True)]
    assert "+0.100" in table and "+0.400" not in table, "other labels are no gain"
    both = "test: 1 sample, zz, against 2 samples, aa"
    assert f"workspace: {SAMPLES} from those of main ({both})" in notes
    assert notes.count("from those of") == 2 and f"No winner is named, since {SAMPLES}" in notes
    models = "data/model/model.safetensors --model main --model same --model more"
    assert f"`losh score --model {models}`" in notes


def test_compare_shows_five_runs_in_at_most_20_lines(monkeypatch, capsys):
    monkeypatch.setenv("COLUMNS", "80")
    runs = {f"run{i}": ({"seed": i, "a" * 40: i}, *metrics(0.5 + i / 10)) for i in range(1, 5)}
    shown_by_dvc(monkeypatch, workspace=({}, *metrics()), main=({}, *metrics()), **runs)
    compare()
    lines = capsys.readouterr().out.splitlines()
    assert len(lines) <= 20 and sum(line.startswith("run4 ") for line in lines) == 2
    assert "valid" in lines[0], "long changes go below, and do not displace the split to choose by"


@pytest.mark.parametrize("trained", ["4 expressions, cc", "5 expressions, zz"])
def test_the_ablation_says_so_also_of_runs_from_its_csv(trained, tmp_path, monkeypatch, capsys):
    params = tiny_params()
    start = flat(params.model_dump())
    runs = {"workspace": (start, {}, {}), "main": (start, {}, {})}
    for name, row in plan(params, [0, 1], [], wanted=["base", "all"]).items():
        of_row = {"score": 0.7 + row[SEED] / 1000, "trained": trained} if "all" in name else {}
        runs[name] = (start | row, *metrics(**of_row))
    shown_by_dvc(monkeypatch, **runs)
    here = experiments.read_experiments()
    here = [replace(run, start="0123456") for run in here]
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("losh.experiments.ablation.show.read_samples", lambda *_: None)
    monkeypatch.setattr("losh.experiments.ablation.results.params_digest_at", lambda *_: "same")
    differs = "zz" in trained
    for found in (here, []):
        monkeypatch.setattr("losh.experiments.ablation.show.read_experiments", lambda **_: found)  # noqa: B023
        show()
        said = capsys.readouterr().out
        assert ("not tested" in said) == (f"folder test, {TRAINING}" in said) == differs
        assert ("+0.200*" in said or "+0.201*" in said) != differs and SAMPLES not in said
    assert pd.read_csv("metrics/ablation.csv")["training_data"].nunique() == 1 + differs
    effect = json.loads(Path("metrics/losh_effect.json").read_text())["folder test"]["mttr"]
    assert effect.get("caveat") == (TRAINING if differs else None)
    assert differs or effect["data"]["scored_samples"] == "2 samples, aa"


def test_the_summary_says_so_beside_what_losh_adds(tmp_path, monkeypatch, capsys):
    scores = {"mean_iou": 0.7, "samples": 2, "skipped": 0, "scored_samples": {"test": "2, aa"}}
    leave(tmp_path, scores, {})
    monkeypatch.chdir(tmp_path)
    settings = params_digest(Path("params.yaml").read_text(), "mttr")
    for name in ("2, aa", "2, zz"):
        alone = {"base": [0.5], "settings": settings, "data": {"scored_samples": name}}
        put(Path("metrics/losh_effect.json"), json.dumps({"folder": {"mttr": alone}}))
        print_summary()
        said = capsys.readouterr().out
        assert "what LoSh adds" in said and (SAMPLES in said) == ("zz" in name)


def test_the_summary_and_the_report_compare_with_the_best_rate_of_the_base(
    tmp_path, monkeypatch, capsys
):
    leave(tmp_path, {"mean_iou": 0.7, "samples": 2, "skipped": 0}, {})
    monkeypatch.chdir(tmp_path)
    params = load_params()
    start = flat(params.model_dump())
    runs = [Experiment("main", "success", "main", start, {})]
    for change, score, seeds in (
        ([], 0.5, [0, 1]),
        (["train.learning_rate=0.125"], 0.625, [0, 1]),
        (["train.learning_rate=0.25"], 0.55, [0, 1]),
        (["train.learning_rate=0.5"], 0.9, [0]),  # a lucky seed
        (["train.epochs=77"], 0.9, [0, 1]),
    ):
        for name, row in plan(
            params, seeds, change, wanted=["base"] if change else ["base", "all"]
        ).items():
            scores = {"folder": {"mean_iou": 0.7 if "all" in name else score}}
            runs.append(Experiment(name, "success", "main", start | row, scores, name, "0123456"))
    monkeypatch.setattr("losh.experiments.ablation.show.read_experiments", lambda **_: runs)
    settings = params_digest(Path("params.yaml").read_text(), "mttr")
    monkeypatch.setattr("losh.experiments.ablation.results.params_digest_at", lambda *_: settings)
    show()
    capsys.readouterr()
    print_summary()
    said = capsys.readouterr().out
    assert "best of 3 rates" in said and "mttr 0.625, LoSh 0.700" in said
    effects = Path("metrics/losh_effect.json").read_text()
    monkeypatch.setattr("losh.report.page.text_at", lambda *_: effects)
    write_report(params, Path("page.html"))
    assert "folder scores <b>0.625</b>" in Path("page.html").read_text()
