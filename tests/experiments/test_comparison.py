"""`losh report` and `losh compare` with a real experiment, a commit, a branch and a tag."""

import os
import re
import subprocess
import sys
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest
import yaml
from fixtures import fork_server
from report.made_by_hand import Page, make_root, put

from losh.cli import main
from losh.evaluate.result_files import write_rows
from losh.evaluate.setup import ExpressionRow
from losh.experiments.references import cached_output

pytestmark = pytest.mark.integration

NAME = "jhmdb_sentences"
SCORES = Path(f"metrics/eval/{NAME}.json")
STAGES_PAGE = Path("metrics/report/index.html")
WORK = f"""
import json, pathlib, yaml
epochs = yaml.safe_load(open("params.yaml"))["train"]["epochs"]
scores = {{"mean_iou": epochs / 10, "samples": 9, "skipped": 0}}
scores["mean_iou_interval"] = {{"low": epochs / 10 - 0.05, "high": epochs / 10 + 0.05}}
pathlib.Path("{SCORES}").write_text(json.dumps(scores))
"""


def call(root: Path, *command: str) -> str:
    environment = {**os.environ, "DVC_NO_ANALYTICS": "1"}
    done = subprocess.run(command, cwd=root, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.strip()


def dvc(root: Path, *arguments: str) -> None:
    call(root, fork_server.python(), "-m", "dvc", *arguments)


@pytest.fixture(scope="module")
def start(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, str]:
    """A repository with scores of 2 epochs committed, the tag `empty` before them, an experiment of
    3 epochs, and 5 epochs in the workspace; the hash of its commit.
    """
    root = tmp_path_factory.mktemp("comparison")
    make_root(root, {NAME: {}}, train__epochs=2)
    put(root / "work.py", WORK)
    stage = {
        "cmd": f"{sys.executable} work.py",
        "params": ["train.epochs"],
        "metrics": [{str(SCORES): {"cache": False}}],
    }
    earlier = "metrics/eval/earlier.json"  # of a dataset that params.yaml no longer has
    put(root / earlier, '{"mean_iou": 0.9}')
    put(root / "dvc.yaml", yaml.safe_dump({"stages": {"work": stage}, "metrics": [earlier]}))
    put(root / ".gitignore", "comparison.html\nmetrics/report\n")
    (root / SCORES).unlink()
    for command in ("init -q", "config user.email t@example.invalid", "config user.name t"):
        call(root, "git", *command.split())
    dvc(root, "init", "-q")
    call(root, "git", "add", "-A")
    call(root, "git", "commit", "-qm", "before any scores")
    call(root, "git", "tag", "empty")
    dvc(root, "repro", "-q")
    call(root, "git", "add", "-A")
    call(root, "git", "commit", "-qm", "two <epochs>")
    dvc(root, "exp", "run", "-q", "--name", "dowdy-lamb", "-S", "train.epochs=3")
    make_root(root, {NAME: {}}, train__epochs=5)
    call(root, sys.executable, "work.py")
    return root, call(root, "git", "rev-parse", "HEAD")


@pytest.fixture
def root(start: tuple[Path, str], monkeypatch: pytest.MonkeyPatch) -> Path:
    """The same, as the working folder."""
    monkeypatch.chdir(start[0])
    return start[0]


def compared(*arguments: str) -> Page:
    main(["report", *arguments])
    return Page(Path("comparison.html").read_text())


def sentences(page: Page) -> str:
    return " ".join(" ".join(page.text).split())


def test_an_experiment_is_named_with_its_start_and_what_it_changed(root, start, capsys):
    page = compared("--against", "dowdy-lamb")
    assert capsys.readouterr().out == "wrote comparison.html\n"
    assert page.cells["mean_iou"] == "0.5000" and page.cells["earlier:mean_iou"] == "0.3000"
    assert "Other: the scores of experiment dowdy-lamb (" in sentences(page)
    short = call(root, "git", "rev-parse", "--short", start[1])
    assert f"started from commit {short} )" in sentences(page)
    rows = page.text[page.text.index("train.epochs") :]
    assert rows[:3] == ["train.epochs", "3", "5"]
    assert "other" in page.text and "earlier" not in sentences(page)
    assert '<td class="number">+0.2000</td>' in Path("comparison.html").read_text()
    assert not STAGES_PAGE.exists()


@contextmanager
def with_samples(root, recording=None):
    """Commit the scores of eight clips, which differ by up to 0.8; the workspace's are better by
    0.05 to 0.15 on each.
    """
    table = Path(f"data/evaluate/{NAME}/expressions.csv")
    row = ExpressionRow("v", "", "0", "0", 3, 1, "a", "a", 0.5, union=10_000, sources=recording)

    def scored(gain: float) -> None:
        areas = [1000 * (i + 1) + round(10_000 * gain * (i % 3 + 1)) for i in range(8)]
        rows = [replace(row, video=f"v{i}", intersection=area) for i, area in enumerate(areas)]
        write_rows(table, [replace(one, iou=one.intersection / one.union) for one in rows])

    scored(0)
    call(root, "git", "add", "-f", str(table))
    call(root, "git", "commit", "-qm", "with samples")
    scored(0.05)
    try:
        yield
    finally:
        call(root, "git", "reset", "-q", "--hard", "HEAD~1")
        make_root(root, {NAME: {}}, train__epochs=5)
        call(root, sys.executable, "work.py")


@pytest.mark.parametrize("recording", [None, "day"])
def test_clips_of_one_recording_give_no_winner_and_no_interval(recording, root, capsys):
    with with_samples(root, recording):
        main(["compare"])
        said, page = capsys.readouterr().out, compared("--against", "HEAD")
    assert ("cannot tell" in said) == bool(recording)
    assert any(word.startswith("+0.3000 (") for word in page.text) == (not recording)


def test_differences_are_paired_where_the_samples_of_both_are_there(root):
    with with_samples(root):
        page = compared("--against", "HEAD")
    [interval] = [word for word in page.text if re.fullmatch(r"\+0\.3000 \(\+.*\)", word)]
    low, high = (float(number) for number in re.findall(r"\+(0\.\d+)", interval)[1:])
    assert 0.05 < low < 0.1 < high < 0.15
    assert "over the same clips" in sentences(page)


def test_what_is_not_in_the_cache_is_none(tmp_path, monkeypatch):
    call(tmp_path, "git", "clone", "-q", Path(__file__).parents[2], "clone")
    monkeypatch.chdir(tmp_path / "clone")
    assert cached_output(Path("data/evaluate/moving_shapes/expressions.csv"), "HEAD") is None


def test_compare_shows_what_each_experiment_changed(root, capsys):
    def shown(*options: str) -> dict[str, str]:
        main(["compare", *options])
        return {line.split()[0]: line for line in capsys.readouterr().out.splitlines() if line}

    rows = shown()
    assert "0.900" not in str(rows)
    assert "train.epochs=5" in rows["workspace"] and "0.500" in rows["workspace"]
    assert "train.epochs=3" in rows["dowdy-lamb"] and "0.300" in rows["dowdy-lamb"]
    call(root, "git", "commit", "-q", "--allow-empty", "-m", "later")
    try:
        assert "dowdy-lamb" not in shown() and "dowdy-lamb" in shown("--all")
    finally:
        call(root, "git", "reset", "-q", "--soft", "HEAD~1")


def test_compare_writes_the_named_runs_in_their_order(root, capsys, tmp_path):
    files = [tmp_path / f"t.{end}" for end in ("csv", "md", "tex")]
    labels = "--label", "a_b & 50%", "--label", "=two", "--label", "none"
    outputs = [word for file in files for word in ("-o", str(file))]
    main(["compare", "dowdy-lamb", "HEAD", "empty", *labels, *outputs])
    assert re.search(r"^=two +0\.200 +-0\.100 +train.epochs=2$", capsys.readouterr().out, re.M)
    rows = pd.read_csv(files[0])[["model", "mean_iou"]].to_numpy().tolist()
    assert rows == [["a_b & 50%", 0.3], ["'=two", 0.2]]
    assert "The data cannot tell whether a_b & 50% is better" in files[1].read_text()
    table = files[2].read_text()
    assert r"a\_b \& 50\% & $\mathbf{30.0}$ \\" in table and "=two & $-10.0$" in table


@pytest.mark.parametrize(
    ("words", "cause"),
    [
        ("nowhere", "'nowhere'"),
        ("HEAD empty --label one", "--label"),
        ("HEAD --all", "--all"),
        ("empty -o t.md", "no run has scores"),
        ("HEAD -o params.yaml", ".tex"),
    ],
)
def test_compare_refuses_in_one_line(words, cause, root, capsys):
    with pytest.raises(SystemExit) as stop:
        main(["compare", *words.split()])
    assert cause in f"{stop.value.code} {capsys.readouterr().err}" and not Path("t.md").exists()
