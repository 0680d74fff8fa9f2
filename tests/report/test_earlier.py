"""What a run is compared with: the last committed run, if something was changed since."""

import json
from pathlib import Path

import pytest
from fixtures.commits import commit, repository
from report.made_by_hand import NASTY, Page, make_root, page_of, put

from losh.report.page import write_stage_page
from losh.report.scores import intervals_of, score_rows

NAME = "jhmdb_sentences"
SCORES = Path(f"metrics/eval/{NAME}.json")
ROOT = Path(__file__).parents[3]


def scores(mean_iou: float) -> dict:
    interval = {"low": mean_iou - 0.05, "high": mean_iou + 0.05}
    return {"mean_iou": mean_iou, "mean_iou_interval": interval, "samples": 9, "skipped": 0}


def run(root: Path, mean_iou: float, epochs: int) -> str:
    """What a run with other parameters leaves; its page."""
    params = make_root(root, {NAME: scores(mean_iou)}, train__epochs=epochs)
    return page_of(root, params)


def test_the_committed_run_is_shown_only_beside_a_changed_one(tmp_path):
    root = repository(tmp_path)
    (root / ".gitignore").write_text("metrics/report\n")
    first = run(root, 0.4, 3)
    assert "no earlier scores" in " ".join(first.split())
    before = commit(root, NASTY)
    page = run(root, 0.5, 4)
    found = Page(page)
    assert found.cells["earlier:mean_iou"] == "0.4000" and found.cells["mean_iou"] == "0.5000"
    assert '<td class="number">+0.1000</td>' in page and "are not tested" in page
    rows = found.text[found.text.index("train.epochs") :]
    assert rows[:3] == ["train.epochs", "3", "4"] and before in found.text
    assert NASTY in " ".join(found.text) and "b" not in found.tags
    commit(root, "the run")
    put(root / "README", "a later commit that changes no score")
    commit(root, "words")
    assert "earlier:mean_iou" not in Page(run(root, 0.5, 4)).cells
    assert "+0.0000" in run(root, 0.5, 5)
    assert "+0.0300" in run(root, 0.53, 4)
    assert '<td class="number beyond">' not in run(root, 0.53, 4)


@pytest.mark.parametrize(
    ("paired", "is_bold"),
    [(None, False), ((-0.01, 0.02), False), ((0.01, 0.2), True), ((-0.2, -0.01), True)],
)
def test_only_the_paired_interval_makes_a_difference_bold(paired, is_bold):
    run = scores(0.41)
    [row] = score_rows(run, {"mean_iou": 0.3}, intervals_of(run), {"mean_iou": paired})
    assert row.significant == is_bold and row.difference == pytest.approx(0.11)


def test_scores_that_only_another_processor_changed_are_not_compared(tmp_path):
    root = repository(tmp_path)

    def compares(mean_iou, code):
        deps = [{"path": "data/code/x.json", "md5": code}, {"path": "data/flow", "md5": mean_iou}]
        put(root / "dvc.lock", json.dumps({"stages": {"x": {"deps": deps}}}))
        return "earlier:mean_iou" in Page(run(root, mean_iou, 3)).cells

    compares(0.4, "a")
    commit(root, "ours")
    assert not compares(0.401, "a")
    words = " ".join((root / "metrics/report/index.html").read_text().split())
    assert "scored 0.4000" in words and "no earlier scores" not in words
    assert compares(0.401, "b")


def test_later_commits_of_code_that_no_stage_runs_are_no_change(tmp_path):
    root = repository(tmp_path)

    def page(epochs, code):
        deps = [{"path": "data/code/x.json", "md5": code}]
        put(root / "dvc.lock", json.dumps({"stages": {"x": {"deps": deps}}}))
        return run(root, 0.4, epochs)

    page(3, "a")
    commit(root, "the run")
    put(root / "src/later.py", "X = 1")
    commit(root, "code")
    put(root / "src/mine.py", "X = 1")
    assert "later.py" not in page(4, "a") and "mine.py" in page(4, "a")
    assert "later.py" in page(4, "b")


def test_a_number_that_is_written_otherwise_is_no_changed_parameter(tmp_path):
    root = repository(tmp_path)
    params = make_root(root, {NAME: scores(0.4)}, train__weight_decay=0.00001)
    commit(root, "the run")
    text = (root / "params.yaml").read_text()
    assert "weight_decay: 1.0e-05" in text
    put(root / "params.yaml", text.replace("weight_decay: 1.0e-05", "weight_decay: 1e-5"))
    assert "earlier:mean_iou" not in Page(page_of(root, params)).cells


def test_a_run_ends_with_its_main_scores_and_their_change(tmp_path, monkeypatch, capsys):
    def end(mean_iou, epochs, samples="a"):
        values = scores(mean_iou) | {"scored_samples": {"valid_u": samples}}
        params = make_root(root, {NAME: values}, train__epochs=epochs)
        capsys.readouterr()
        write_stage_page(params)
        return capsys.readouterr().out.splitlines()[:-1]

    monkeypatch.chdir(root := repository(tmp_path))
    assert end(0.4, 3) == [f"{NAME} valid_u: mean_iou 0.400"]
    changed = f"{NAME} valid_u: mean_iou 0.500 (+0.100), against commit {commit(root, 'First')}"
    assert end(0.5, 4) == [changed]
    assert end(0.5, 4, "b") == [f"{changed}, but the scored samples differ"]
