"""Two clones with one remote correct labels in turn, by the messages' advice alone."""

import re
import shlex
import shutil
import subprocess
import sys
from contextlib import chdir
from pathlib import Path

import pytest
import yaml
from dvc.cli import main
from fixtures.repository import ROOT

from losh.checks.dvc_add import require_stored
from losh.errors import UserError

SOURCE = "data/sources/clips"
GUARD = f"""
from pathlib import Path
from losh.checks.dvc_add import require_stored
from losh.errors import friendly
friendly(require_stored)([Path("{SOURCE}")])
"""
"""The stage check without what takes seconds."""


def shell(root, line):
    """Run commands that `&&` joins; DVC's in this process, which saves its start."""
    with chdir(root):
        for words in map(shlex.split, line.split(" && ")):
            assert not (main(words[1:]) if words[0] == "dvc" else subprocess.call(words)), words


def follow(root, said):
    shell(root, re.search("^error: .*?[Rr]un `(.*?)`", said, re.MULTILINE)[1])


def correct(root, name, text):
    (root / SOURCE / name).unlink()  # it may be a link into the cache
    (root / SOURCE / name).write_text(text)


def share(root):
    with chdir(root), pytest.raises(UserError, match=f"then commit {SOURCE}.dvc") as refused:
        require_stored([Path(SOURCE)])
    follow(root, f"error: {refused.value}")
    shell(root, f"git commit -qm Correct {SOURCE}.dvc && dvc push && git push -q")


def labels(root):
    return [file.read_text() for file in sorted((root / SOURCE).iterdir())]


@pytest.mark.integration
def test_two_clones_correct_labels_in_turn_and_lose_nothing(tmp_path, monkeypatch, capfd):
    def refused_after_pull(root, run):
        shell(root, "git pull -q")
        capfd.readouterr()
        with chdir(root):
            assert main(run.split())
        return capfd.readouterr().err

    for key in ("AUTHOR_NAME", "AUTHOR_EMAIL", "COMMITTER_NAME", "COMMITTER_EMAIL"):
        monkeypatch.setenv(f"GIT_{key}", "t")
    ann, ben = tmp_path / "ann", tmp_path / "ben"
    shell(tmp_path, "git init -q --bare origin && git clone -q origin ann")
    (ann / SOURCE).mkdir(parents=True)
    (ann / ".dvc").mkdir()
    for name in (".dvcignore", ".gitignore", ".dvc/config", ".dvc/.gitignore"):
        shutil.copy(ROOT / name, ann / name)
    for name in "abc":
        (ann / SOURCE / name).write_text(f"old {name}")
    (ann / "guard.py").write_text(GUARD)
    stage = {"cmd": f"{sys.executable} guard.py", "always_changed": True}
    (ann / "dvc.yaml").write_text(yaml.safe_dump({"stages": {"check": stage}}))
    shell(ann, f"dvc remote add -d shared {tmp_path}/remote && dvc add {SOURCE} && dvc push")
    shell(ann, "git add -A && git commit -qm Share && git push -q && git clone -q ../origin ../ben")
    shell(ben, "dvc pull")

    correct(ann, "a", "Ann's")
    share(ann)
    follow(ben, refused_after_pull(ben, "exp run --temp"))  # it stores the folder, as a queued run
    correct(ben, "b", "Ben's")
    share(ben)

    correct(ann, "c", "Ann's too")  # before she has Ben's
    follow(ann, said := refused_after_pull(ann, "repro"))
    name, aside = re.search(r"your edits of (\S+) over from (\S+)\. ", said).groups()
    shutil.copyfile(ann / aside / name, ann / SOURCE / name)
    share(ann)
    follow(ben, refused_after_pull(ben, "repro"))
    shell(ben, "dvc repro")
    assert labels(ann) == labels(ben) == ["Ann's", "Ben's", "Ann's too"]
