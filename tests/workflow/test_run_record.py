"""Whichever input of its lock an experiment has changed, `losh score` gives its score or a mark."""

import json
import os
import random
import re
from pathlib import Path

import pandas as pd
import pytest
import yaml
from edited_folder import EDITS, METRICS, PREDICT, EditedFolder

pytestmark = pytest.mark.slow

FRAMES, EVALUATION = "src/losh/data/frames.py", "src/losh/evaluate/evaluation.py"
READING = """
import os

import yaml
from library.rows import ROWS as OF_LIBRARY

from losh.inference.helper import ROWS


def _rows():
    files = "listed.txt", "unlisted.txt", "folder/a.txt", "ignored.txt", "../../outside.txt"
    numbers = [open(f"configs/{name}").read() for name in files]
    numbers += [open("data/made.txt").read(), os.environ.get("ROWS", 0), ROWS, OF_LIBRARY]
    for name in ("params.yaml", "configs/mine.yaml"):
        numbers.append(yaml.safe_load(open(name))["mine"]["rows"])
    return sum(map(int, numbers))


def encode_mask(mask, usual=encode_mask):
    return usual(mask ^ (np.arange(len(mask)) < _rows())[:, None])
"""
FILES = {
    "a listed file": ("configs/listed.txt", "{}"),
    "a file that is only read": ("configs/unlisted.txt", "{}"),
    "a listed folder": ("configs/folder/a.txt", "{}"),
    "another file of parameters": ("configs/mine.yaml", "mine: {{rows: {}}}"),
    "a helper module": ("src/losh/inference/helper.py", "ROWS = {}\n"),
    "the output of an own stage": ("configs/source.txt", "{}"),
    "an ignored file": ("configs/ignored.txt", "{}"),
    "a file outside": ("../outside.txt", "{}"),
    "a submodule": ("src/library/rows.py", "ROWS = {}\n"),
}
SETTING = "__import__('os').environ['ROWS'] = '{}'\n"
CODE = {
    "the frames' code": (
        FRAMES,
        "    if isinstance(frame, bytes):\n        return frame,",
        "    frame = decode_image(frame, name, advice) // {}\n",
    ),
    "the stage's script": ("stages/evaluate.py", "if __name__", SETTING),
    "what holds the model": (EVALUATION, "        request = Request(job,", f"        {SETTING}"),
    "the command": ("dvc.yaml", "python stages/evaluate.py", "ROWS={} "),
    "a metric": (METRICS, "MASK_METRICS['own']", "MASK_METRICS['new'] = lambda *_: {}.0\n"),
    "a comment": (PREDICT, "import os\n", "# {}\n"),
}
"""An edit -> its file, a text there, and what comes before that."""
PARAMETERS = {
    "a listed parameter": "mine.rows={}",
    "a setting of prediction": "evaluate.threshold=0.0{}",
    "the input's size": "evaluate.short_side=3{}",
}
LOST = {
    "an ignored file": "configs/ignored.txt",
    "a file outside": "outside.txt",
    "the stage's script": "stages/evaluate.py",
    "what holds the model": EVALUATION,
    "the command": "the command of evaluate",
}
"""The edits that `losh score` cannot repeat -> what the mark names."""
IDLE = ("a metric", "a comment")
"""They change no mask."""
EVERY = [*FILES, *CODE, *PARAMETERS]
BRIEF = (
    "a listed parameter",
    "the frames' code",
    "a submodule",
    "what holds the model",
    "a metric",
)
CASES = EVERY if os.environ.get("LOSH_SWEEP") == "all" else BRIEF


class Recorded(EditedFolder):
    """A committed run, whose masks depend on an input of each kind that a lock can list."""

    def __init__(self, folder):
        super().__init__(folder, frozen=False, sparse=False)
        self.shipped[PREDICT] += READING
        self.write(dict.fromkeys(EDITS, 0))
        values = yaml.safe_load((self.root / "params.yaml").read_text())
        values["evaluate"] |= {"pictures": 0, "untrained": False}
        graph = yaml.safe_load((self.root / "dvc.yaml").read_text())
        stage = graph["stages"]["evaluate"]["do"]
        stage["params"] += ["mine.rows", {"configs/mine.yaml": ["mine.rows"]}]
        stage["deps"] += ["configs/listed.txt", "configs/folder", "configs/ignored.txt"]
        stage["deps"] += ["data/made.txt", str(folder / "outside.txt")]
        graph["stages"]["make"] = {"cmd": "cp configs/source.txt data/made.txt"}
        graph["stages"]["make"] |= {"deps": ["configs/source.txt"], "outs": ["data/made.txt"]}
        self.put("params.yaml", yaml.safe_dump(values | {"mine": {"rows": 0}}))
        self.put("dvc.yaml", yaml.safe_dump(graph, sort_keys=False))
        self.put("configs/.gitignore", "ignored.txt\n")
        for edit in FILES:
            self.edit(edit, 0)
        self.run("git", "submodule", "add", "./src/library", "src/library")
        self.run("git", "add", "-A")
        self.run("dvc", "repro")
        self.commit()
        self.run("git", "tag", "control")
        self.control = self.stored()

    def put(self, name, text):
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)

    def commit(self, root=None):
        self.run("git", "add", "-A", root=root)
        author = "-c", "user.name=a", "-c", "user.email=a@b"
        self.run("git", *author, "commit", "--allow-empty", "-qm", "A", root=root)

    def edit(self, edit, amount):
        if edit in FILES:
            self.put(FILES[edit][0], FILES[edit][1].format(amount))
        elif edit in CODE:
            name, old, new = CODE[edit]
            text = (self.root / name).read_text()
            assert old in text
            self.put(name, text.replace(old, new.format(amount) + old))
        if edit == "a submodule":
            self.put("src/library/.gitignore", "__pycache__\n")
            self.run("git", "init", "-q", root=self.root / "src/library")
            self.commit(self.root / "src/library")

    def run_of(self, edit, amount):
        """Run with one edit, and take that back; return the run's name and its score."""
        self.edit(edit, amount)
        name = re.sub(r"\W", "-", edit)
        if edit == "a submodule":  # DVC's experiments leave its commit out
            self.run("dvc", "repro")
            self.commit()
            self.run("git", "tag", name)
        else:
            options = ["-S", PARAMETERS[edit].format(amount)] if edit in PARAMETERS else []
            self.run("dvc", "exp", "run", "-n", name, *options)
        own = self.stored()
        self.run("git", "reset", "-q", "--hard", "control")
        for untracked in {*FILES} & {edit}:
            self.edit(untracked, 0)
        self.put("data/made.txt.new", "0")
        (self.root / "data/made.txt.new").replace(self.root / "data/made.txt")
        return name, own

    def stored(self):
        return json.loads((self.root / "metrics/eval/first.json").read_text())["test"]["j_and_f"]

    def row(self, name, **variables):
        """Return the score and the mark that `losh score` gives a run, and all that it prints."""
        table = self.root.with_name("table.csv")
        words = "losh", "score", "--model", name, "-o", str(table), "--overwrite"
        said = self.run(*words, PYTHONPATH=str(self.root / "src"), **variables)
        row = pd.read_csv(table).fillna("").query("by == 'all' and split == 'test'").iloc[0]
        return row["j_and_f"], row["marks"], said


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    return Recorded(tmp_path_factory.mktemp("recorded"))


@pytest.mark.parametrize("edit", CASES)
def test_a_run_gets_its_stored_score_or_a_mark(edit, project):
    name, own = project.run_of(edit, random.Random(edit).randint(2, 9))
    assert (own == project.control) == (edit in IDLE)  # else this edit could show no fault
    score, mark, said = project.row(name, LOSH_REUSE="0")  # kept masks would hide a lost input
    if edit in LOST:
        assert str(own) in mark and LOST[edit] in mark and "losh predict" not in said
        # On other labels no stored score can tell.
        project.put(
            table := "data/sources/first/expressions.csv", _without_last_row(project, table)
        )
        try:
            assert LOST[edit] in project.row(name)[1]
        finally:
            project.put(table, (project.root / "labels.csv").read_text())
    else:
        assert score == pytest.approx(own, abs=6e-5)
        assert re.fullmatch("(The scores are of an input of [^.]*.)" * ("size" in edit), mark)
    is_passed_on = edit in (*IDLE, "a setting of prediction", "the input's size", "the command")
    assert ("with its own code" in said) != is_passed_on
    assert not any(".gitmodules" in x.read_text() for x in project.root.glob("scratch/loaded/*/*"))


def _without_last_row(project, table):
    lines = (project.root / table).read_text().splitlines(keepends=True)
    project.put("labels.csv", "".join(lines))
    last = max(i for i, line in enumerate(lines) if line.startswith("test,"))
    return "".join(lines[:last] + lines[last + 1 :])


def test_the_edits_cover_each_kind_of_input_in_the_lock(project):
    stage = yaml.safe_load(project.run("git", "show", "control:dvc.lock"))["stages"][
        "evaluate@first"
    ]
    listed = {Path(dep["path"]).name for dep in stage["deps"]} | {*stage["params"]}
    edited = {Path(name).name for name, *_ in (*FILES.values(), *CODE.values())}
    others = {name for name in listed if Path(name).name not in edited}
    of_code = {"mttr", "deformable", "backbones", "losh", "nn.py", "predict.py", "evaluate.json"}
    of_data = {"first", "first.csv", "model", "made.txt", "folder", "params.yaml"}
    assert others == of_code | of_data


@pytest.mark.parametrize("edit", ["the command", "what holds the model"][: len(CASES) // 5])
def test_the_stage_takes_no_masks_that_were_made_without_its_edits(edit, project):
    project.run("dvc", "checkout", "-f", "data/model")
    project.edit(edit, 11)
    try:
        assert LOST[edit] in project.row("data/model/model.safetensors")[2]
        project.run("dvc", "repro")
        assert project.stored() != project.control
    finally:
        project.run("git", "reset", "-q", "--hard", "control")
