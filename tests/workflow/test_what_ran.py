"""What DVC records is what ran: real stages and real experiments, with a user's own additions."""

import re
import sys

import pytest
import yaml
from fixtures.project_commands import call
from fixtures.tiny_training import TINY_SHAPES, changed, tiny_raw
from project import clone

pytestmark = pytest.mark.integration

PACKAGE = """
from pathlib import Path

import yaml


def factor():
    weight = yaml.safe_load(Path("params.yaml").read_text())["mine"]["weight"]
    return weight * float(Path("table.txt").read_text())
"""
CRITERION = "src/losh/train/criterion.py"


def dvc(root, *words, fails=False):
    return call(root, sys.executable, "-m", "dvc", *words, fails=fails)


def swap(file, old, new):
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new, 1))


def model(root):
    return (root / "data/model/model.safetensors").read_bytes()


def stages_in(said):
    return re.findall(r"Running stage '(\w+)", said)


@pytest.fixture(scope="module")
def committed(tmp_path_factory):
    root = clone(tmp_path_factory.mktemp("own") / "clone")
    clips = {"moving_shapes": TINY_SHAPES | {"train_videos": 1, "test_videos": 1}}
    raw = tiny_raw(clips, train__datasets=[*clips], train__epochs=1, train__steps_per_epoch=2)
    changed(raw, train__losses__consistency=0, train__validation_fraction=0, evaluate__pictures=0)
    (root / "params.yaml").write_text(yaml.safe_dump(raw | {"mine": {"weight": 1}}))
    (root / "src/mylab.py").write_text(PACKAGE)
    (root / "table.txt").write_text("1")
    swap(root / CRITERION, "import torch\n", "import mylab\nimport torch\n")
    swap(root / CRITERION, '"pairs", weight)', '"pairs", weight * mylab.factor())')
    swap(root / "dvc.yaml", "      - train\n", "      - train\n      - mine\n")
    first = dvc(root, "repro", "evaluate")
    assert "`- table.txt`" in first and first.count("DVC cannot see") == 1
    swap(root / "dvc.yaml", "- stages/train.py\n", "- stages/train.py\n      - table.txt\n")
    said = dvc(root, "repro", "evaluate")
    assert "reused the finished training" in said and "DVC cannot see" not in said
    call(root, "git", "add", "-A")
    call(root, "git", "commit", "-qm", "run")
    return root, model(root)


@pytest.fixture
def root(committed):
    call(committed[0], "git", "reset", "-q", "--hard")
    return committed[0]


def test_experiments_give_the_bytes_of_a_clean_run_and_free_their_space(root, committed, tmp_path):
    dvc(root, "exp", "run", "train", "-S", "mine.weight=3")
    models = {committed[1], model(root)}
    (root / "table.txt").write_text("5")
    dvc(root, "exp", "run", "train")
    models.add(model(root))
    swap(root / "src/mylab.py", "return weight", "return 7 * weight")
    dvc(root, "exp", "run", "train", "-n", "kept")
    assert len(models | {last := model(root)}) == 4
    dvc(root, "exp", "branch", "kept", "idea")
    call(tmp_path, "git", "clone", "-qb", "idea", str(root), "clean")
    dvc(tmp_path / "clean", "repro", "train")
    assert model(tmp_path / "clean") == last

    call(root, "git", "checkout", "HEAD", "params.yaml", "table.txt", "src")
    swap(root / CRITERION, "import mylab\n", "import mylab  # ours\n")
    assert stages_in(dvc(root, "repro", "evaluate")) == ["check"] and model(root) == committed[1]

    dvc(root, "exp", "remove", "--all-commits")
    said = call(root, sys.executable, "-m", "losh.cli", "disk", "--free")
    cached = {file.read_bytes() for file in root.glob(".dvc/cache/files/md5/*/*")}
    assert cached & {*models, last} == {committed[1], last}
    assert said.count("a finished training") == 2


def test_after_a_pull_a_comment_repeats_nothing_and_more_epochs_say_why(root, committed, tmp_path):
    call(tmp_path, "git", "clone", "-q", str(root), "other")
    other = tmp_path / "other"
    (other / ".dvc/config.local").write_text(f"['remote \"a\"']\nurl = {root}/.dvc/cache\n")
    dvc(other, "pull", "-r", "a", "--with-deps", "evaluate")
    for name in ("bases/mttr/network.py", "train/criterion.py", "core/media/stores.py"):
        swap(other / "src/losh" / name, '"""\n', '"""\n# A remark.\n')
    assert stages_in(dvc(other, "repro", "evaluate")) == ["check"] and model(other) == committed[1]
    values = changed(yaml.safe_load((other / "params.yaml").read_text()), train__epochs=2)
    (other / "params.yaml").write_text(yaml.safe_dump(values))
    assert "not the optimiser's state" in dvc(other, "repro", "-s", "train")


def test_a_key_without_effect_is_noted_and_trains_the_same_model_again(root, committed):
    values = changed(yaml.safe_load((root / "params.yaml").read_text()), train__fallback_clips=3)
    (root / "params.yaml").write_text(yaml.safe_dump(values))
    said = dvc(root, "repro", "train")
    assert "train.fallback_clips" in said and "\nepoch 1" in said and model(root) == committed[1]


@pytest.mark.parametrize("options", [[], ["--temp"]])
def test_an_experiment_holds_a_new_file_or_names_it(root, options):
    (root / "src/losh/train/my_loss.py").write_text("WEIGHT = 2\n")
    (root / "src/losh/train/draft.py").write_text("UNUSED = 1\n")
    swap(root / CRITERION, "import mylab\n", "import mylab\nimport losh.train.my_loss\n")
    command = "exp", "run", *options, "-n", f"new{len(options)}", "check"
    assert dvc(root, *command, fails=True).count("`git add src/losh/train/my_loss.py`") == 1
    call(root, "git", "add", "src/losh/train/my_loss.py")
    dvc(root, *command)
    saved = call(root, "git", "for-each-ref", f"refs/exps/*/*/new{len(options)}").split()[0]
    assert call(root, "git", "show", f"{saved}:src/losh/train/my_loss.py") == "WEIGHT = 2\n"
