"""`losh submit` with stand-ins for sbatch and DVC. tests/slurm has the real ones."""

import json
import os
import shutil
from pathlib import Path

import pytest
import yaml
from fixtures.dataset_fixtures import one_line_error
from fixtures.tiny_training import ROOT, TINY_SHAPES, tiny_raw

from losh.commands import submit

SBATCH = """
echo "$*" >> calls
[[ -n $REFUSED && $* == *"$REFUSED" ]] && { echo "sbatch: error: no room" >&2; exit 1; }
echo "$(wc -l < calls | xargs);cluster"
"""
SMALL = ["--gpus-per-node=2"]


@pytest.fixture(autouse=True)
def changed(tmp_path, monkeypatch):
    """A project of two datasets and batches of 4; returns what DVC calls out of date."""
    monkeypatch.chdir(tmp_path)
    shutil.copytree(ROOT / "scripts/slurm", "scripts/slurm")
    raw = tiny_raw({"a": TINY_SHAPES, "b": TINY_SHAPES}, train__datasets=["a"])
    Path("params.yaml").write_text(yaml.safe_dump(raw))
    for name, body in {"sbatch": SBATCH, "scancel": 'echo "scancel $*" >> calls'}.items():
        Path(name).write_text(f"#!/bin/bash\n{body}")
        Path(name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    status = {"train": []}

    def dvc(*words, shown=False):
        return json.dumps({stage: [] for stage in status if stage.partition("@")[0] in words})

    monkeypatch.setattr(submit, "dvc", dvc)
    return status


def calls():
    return Path("calls").read_text().splitlines()


def test_each_job_waits_for_the_one_before(capsys):
    submit.submit(SMALL)
    _, train, a, b = calls()
    assert train == "--parsable --gpus-per-node=2 scripts/slurm/stage.sbatch train"
    assert "afterok:2 " in a and a.endswith(" evaluate a")
    assert "afterok:3 " in b and b.endswith(" evaluate b")
    assert "scancel 2 3 4" in capsys.readouterr().out


def test_only_what_is_out_of_date_is_submitted(changed):
    changed["evaluate@b"] = changed.pop("train")
    submit.submit(SMALL)
    assert calls()[1:] == ["--parsable --gpus-per-node=2 scripts/slurm/stage.sbatch evaluate b"]
    submit.check_job(8, "evaluate", "b")


@pytest.mark.parametrize(
    ("options", "count"),
    [
        ("", 8),
        ("-N3 -p long", 12),
        ("--nodes 3-5 --gpus-per-node=a100:2", 6),
        ("-N 5 --gpus-per-node=0", 5),
    ],
)
def test_too_small_a_batch_is_refused_before_slurm_is_asked(options, count):
    with one_line_error("train.batch_size is 4", f"{count} processes"):
        submit.submit(options.split())
    assert not Path("calls").exists()


def test_a_refusal_leaves_no_job(monkeypatch):
    monkeypatch.setenv("REFUSED", "evaluate b")
    with one_line_error("no room"):
        submit.submit(SMALL)
    assert calls()[-1] == "scancel 2 3"


def test_a_job_scores_neither_an_old_model_nor_an_unknown_dataset():
    with one_line_error("data/model", "losh submit"):
        submit.check_job(1, "evaluate", "a")
    with one_line_error("(a, b)", "'c'"):
        submit.check_job(1, "evaluate", "c")


def test_only_the_jobs_start_over(monkeypatch):
    monkeypatch.setenv("LOSH_REUSE", "0")
    seen, dvc = {}, submit.dvc

    def noting(*words, shown=False):
        seen[words[0]] = os.environ.get("LOSH_REUSE")
        return dvc(*words)

    monkeypatch.setattr(submit, "dvc", noting)
    Path("sbatch").write_text('#!/bin/bash\necho "$LOSH_REUSE" >> calls; echo 1')
    submit.submit(SMALL)
    assert seen["repro"] is None and calls() == ["0"] * 4


def test_a_job_begins_on_no_old_data_but_goes_on_with_them(monkeypatch):
    monkeypatch.setattr("losh.core.reuse.skipped_check.outdated_before", lambda _: ["parse_text@a"])
    with one_line_error("parse_text@a", "dvc repro train"):
        submit.check_job(1, "train")
    monkeypatch.setenv("SLURM_RESTART_COUNT", "1")
    submit.check_job(1, "train")
