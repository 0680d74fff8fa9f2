"""Rows of several seeds, published rows, and the table's names and verdict, on made-up runs."""

import shutil
import subprocess
from dataclasses import replace
from itertools import count
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
import yaml
from fixtures.commits import commit, repository
from fixtures.dataset_fixtures import one_line_error
from fixtures.repository import default_params
from markdown_it import MarkdownIt
from scipy.stats import ttest_rel

from losh.core.dotted import with_values
from losh.core.runtime.git import git
from losh.evaluate.bootstrap import MEASURED
from losh.experiments.seeds import Record, require_seeds, select
from losh.experiments.table import layout
from losh.experiments.table.comparison import Run, add_published, compare_runs
from losh.experiments.table.files import write_output
from losh.report.comparability import RunData

PARAMS = yaml.safe_load(default_params())
CONTROL, IDEA = [0.50, 0.56, 0.41], [0.53, 0.60, 0.46]
NET = "src/losh/net.py"


@pytest.fixture
def save(tmp_path, monkeypatch):
    """Give a function that saves an experiment as DVC does."""
    monkeypatch.chdir(repository(tmp_path))
    Path(NET).parent.mkdir(parents=True)
    Path("metrics").mkdir()
    Path("metrics/train.json").write_text('{"parameters": {"all": 1954086}}')
    number = count()

    def save(name, seed, code="x = 1", start="a", **changes):
        values = {key.replace("__", "."): x for key, x in changes.items()} | {"train.seed": seed}
        Path("params.yaml").write_text(yaml.dump(with_values(PARAMS, values)))
        Path(NET).write_text(code)
        read = {NET: code, "data/inputs/train.json": start, "data/model": next(number)}
        stage = {"deps": [{"path": path, "md5": digest} for path, digest in read.items()]}
        Path("dvc.lock").write_text(yaml.dump({"stages": {"train": stage}}))
        commit(Path(), name)
        rev = git(Path(), "rev-parse", "HEAD").strip()
        git(Path(), "update-ref", f"refs/exps/{rev[:2]}/{rev[2:]}/{name}", rev)
        return Record(name, rev)

    return save


def run(record, label, scores, recordings=None, **more):
    """A run of one sentence in each video; a single score is spread over nine."""
    record = Record(record) if isinstance(record, str) else record
    scores = np.array(scores) + (np.linspace(-0.2, 0.2, 9) * scores if np.isscalar(scores) else 0)
    videos = [f"v{i}" for i in range(len(scores))]
    samples = pd.DataFrame({"video": videos, "j_and_f": scores, "text": "a", "short_text": "a"})
    samples = samples.assign(expression_set="", expression_id="0", frame="")
    samples = samples.reindex(columns=[*dict.fromkeys([*samples, *MEASURED])])
    if recordings:
        samples["sources"] = [f"day{i % recordings}" for i in range(len(scores))]
    mean = scores.mean()
    values = {"j_and_f": mean, "j": mean - 0.02, "f": mean + 0.02, "mean_iou": 0.1, "samples": 9}
    return Run(record, label, values | more, samples, {})


def compared(*runs, dataset="d", split="test"):
    for one in runs:
        one.start = None if one.label == runs[0].label else runs[0].label
    return compare_runs(dataset, split, [*runs])


def written(suffix, *comparisons):
    write_output(path := Path(f"my table.{suffix}"), comparisons)
    return pd.read_csv(path) if suffix == "csv" else path.read_text()


def six_runs(save):
    """The idea's seeds come in another order."""
    control = [run(save(f"control-{i}", i), "Control", CONTROL[i]) for i in range(3)]
    return control + [run(save(f"idea-{i}", i, "x = 2"), "Idea", IDEA[i]) for i in (2, 0, 1)]


def test_runs_of_one_label_are_one_row_and_pair_by_seed(save):
    runs = six_runs(save)
    runs[4].marks["missing_masks"] = "2 of 9 masks count as empty"
    table = written("csv", one := compared(*runs))
    rows = table.query("by == 'all'").set_index("model")
    assert rows["j_and_f"].tolist() == pytest.approx([np.mean(CONTROL), np.mean(IDEA)])
    assert rows["deviation"].tolist() == pytest.approx(np.std([CONTROL, IDEA], 1, ddof=1), abs=1e-6)
    assert rows["seeds"].tolist() == [3, 3]
    idea = rows.loc["Idea"]
    assert idea["p"] == pytest.approx(ttest_rel(IDEA, CONTROL).pvalue, abs=1e-6)
    assert (
        0.03 < idea["gain_low"] < idea["gain"] == pytest.approx(0.04) and idea["gain_high"] < 0.05
    )
    assert table.query("by == 'seed'")["j_and_f"].tolist() == pytest.approx(CONTROL + IDEA)
    said = layout.screen([one])
    assert "0.530 ± 0.070  +0.040*" in said and "p over seeds is below 0.05" in said
    assert "Idea: the scores of seed 0 have gaps" in said
    assert r"Idea & 3 & 1.954M & $\mathbf{53.0 \pm 7.0}$ & $\mathbf{51.0}$" in written("tex", one)

    shared = compared(*runs[:2], runs[3], runs[5])
    assert shared.gains["j_and_f"]["Idea"].difference == pytest.approx(IDEA[1] - CONTROL[1])
    assert "1 shared seed" in layout.screen([shared]) and "gives the best" not in shared.verdict
    assert "shares no seed" in compared(*runs[:2], runs[3]).verdict
    untrained = compared(run("masks", "Theirs", 0.2), *runs[3:]).gains["j_and_f"]["Idea"]
    assert untrained.p == pytest.approx(ttest_rel(IDEA, [0.2] * 3).pvalue)
    runs[0].data, runs[1].data = (RunData({"test": name}) for name in "ab")
    with one_line_error("control-0 and control-1", "the scored samples differ"):
        compared(*runs)


def test_a_row_whose_runs_differ_in_more_than_the_seed_is_refused(save):
    first = save("a", 0)
    labels = dict.fromkeys("ab", "Row")
    require_seeds([first, save("b", 1, "x = 1  # a comment")], labels)
    for other, cause in (
        (save("b", 1, train__flip=0.25), "train.flip ("),
        (save("b", 1, "x = 2"), "net.py"),
        (save("b", 1, start="b"), "data/inputs/train.json"),
        (save("b", 0), "both have train.seed=0"),
        (save("b", 1, train__start_from="checkpoints/masks.zip"), "b is no experiment"),
        (Record("b"), "b is no experiment"),
    ):
        with one_line_error(cause, "Row"):
            require_seeds([first, other], labels)
        require_seeds([first, other], {"a": "One", "b": "Other"})


def test_a_pattern_selects_experiments_as_one_row(save):
    for name in ("idea-2", "idea-1", "ideal", "m1"):
        save(name, 0)
    Path("m[1]").mkdir()
    found = select(["main", "idea-*", "m[1]"], [])
    assert [*found.items()] == [
        *(("main", "main"), ("idea-1", "idea"), ("idea-2", "idea"), ("m[1]", "m[1]"))
    ]
    assert select(["ideal", "idea-?"], ["A", "A"]) == dict.fromkeys(
        ["ideal", "idea-1", "idea-2"], "A"
    )
    with one_line_error("idea-1", "rows"):
        select(["idea-*", "idea-1"], [])


def test_no_lone_seed_wins_or_is_bold(save):
    runs = six_runs(save)
    for one in runs:
        one.label = one.record.name
    one = compared(*runs)
    assert "differ only in their seed" in one.verdict and "mathbf" not in written("tex", one)
    assert "`losh compare 'control-*' 'idea-*'`" in one.way_to_join("losh compare")
    one = compared(*runs[:2], run("masks", "masks", 0.8, j=0.1))
    assert "masks gives the best masks" in one.verdict
    assert "mathbf" not in written("tex", one).partition("control-1")[2].partition("\n")[0]
    words = "--model control-0 --model control-1 --model masks --label control --label control"
    assert f"`losh score {words} --label masks`" in one.way_to_join("losh score", "--model")
    assert not compared(runs[0], runs[3]).way_to_join("losh compare")


@pytest.mark.parametrize(("best", "is_carried"), [(0.81, True), (0.002, False)])
def test_a_lead_that_one_video_carries_says_so(best, is_carried):
    gains = np.array([0.0001, 0.0013, 0.001, 0.001, best, 0.001, 0.001, 0.0016])
    one = compared(run("a", "A", [0.1] * 8), run("b", "B", 0.1 + gains))
    assert "B gives the best masks" in one.verdict
    assert ("without v4, it is +0.001" in one.verdict) == is_carried
    assert "[+0.000," not in layout.screen([one])


@pytest.mark.parametrize("counts", [(9, 2), (2, 9), (None, 2)])
def test_the_fewest_recordings_hold_whichever_run_names_them(counts):
    one = compared(run("a", "A", 0.8, counts[0]), run("b", "B", 0.2, counts[1]))
    said = layout.screen([one])
    assert "too few clips" in said and "gives the best" not in said


@pytest.mark.parametrize(
    "label",
    [
        "text",
        "video",
        "frame",
        "expression_id",
        "model",
        "0",
        "- a",
        "+ a",
        "# a",
        "> a",
        "1. a",
        "2) a",
    ],
)
def test_any_label_stays_text(label, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    one = compared(run("a", "other", 0.2), best := run("b", label, 0.8))
    page = MarkdownIt().render(written("md", one)).replace("&gt;", ">")
    assert f"<p>{label} gives the best masks" in page
    scores = written("csv", one).query("by == 'sentence'")["j_and_f"]
    assert scores.max() == pytest.approx(best.samples["j_and_f"].max())


@pytest.mark.parametrize(
    ("kind", "split", "samples"),
    [
        ("mevis", "valid_u", 907),
        ("mevis", "valid_u", 50),
        ("mevis", "valid", 793),
        ("folder", "test", 793),
    ],
)
def test_another_release_or_a_subset_gets_no_published_rows(kind, split, samples):
    one = compared(run("a", "A", 0.3, samples=samples), split=split)
    assert "no published rows" in add_published([one], {"d": kind})
    assert "SAMWISE" not in layout.screen([one])
    (whole := run("a", "A", 0.3, samples=793)).marks["subset"] = "1 of 50 videos missing"
    assert add_published([compared(whole, split="valid_u")], {"d": "mevis"})


@pytest.mark.parametrize("label", ["Idea", "A name as long as a sentence, with W" + "W" * 60])
def test_two_datasets_with_published_rows_fit_two_columns(label, save):
    runs, parts = six_runs(save), []
    for name, split, samples in (("mevis", "valid_u", 793), ("refer_youtube_vos", "valid", 834)):
        runs = [replace(x, scores=x.scores | {"samples": samples}) for x in runs]
        for one in runs[3:]:
            one.label, one.remarks = label, [f"of `-S a=b`, in {'/folder' * 20}"]
        parts.append(compared(*runs, dataset=name, split=split))
    verdicts, alone = [one.verdict for one in parts], written("tex", parts[0])
    assert not add_published(parts, {one.dataset: one.dataset for one in parts})
    assert [one.verdict for one in parts] == verdicts
    text = written("tex", *parts)
    ours, theirs = text.split(r"\midrule")[1:3]
    assert "mathbf" in ours and "mathbf" not in theirs.partition(r"\bottomrule")[0]
    assert "plus) & -- & -- & $57.1$ & -- & --" in theirs
    assert r"Model & Seeds & Params & J\&F & J & F " in text and "`" not in text
    assert "MeViS v1, valid" in text and "Cuttano et al., CVPR 2025" in text
    assert r"\label{tab:my-table}" in text and r"\label{tab:my-table-differences}" in text
    assert [line[0] for line in text.splitlines() if "best masks" in line] == ["%"]
    rows = written("csv", *parts).query("by == 'published' and dataset == 'mevis'")
    assert rows["j_and_f"].tolist() == [0.4023, 0.571]
    assert "0.571" in layout.screen(parts).partition("published")[2] and "0.571" in written(
        "md", *parts
    )
    if not shutil.which("pdflatex"):
        pytest.skip("typesetting needs pdflatex")
    Path("paper.tex").write_text(
        r"\documentclass[11pt,twocolumn]{article}\usepackage{booktabs}"
        rf"\textwidth=6.875in\columnsep=0.375in\begin{{document}}{alone}{text}\end{{document}}"
    )
    subprocess.run(["pdflatex", "-halt-on-error", "paper"], check=True, stdin=subprocess.DEVNULL)
    assert "Overfull" not in Path("paper.log").read_text("latin-1")
