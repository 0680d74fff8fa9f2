"""From `losh init` through a corrected mask to other clones: DVC and the real stages."""

import re
import shutil
import sys
from pathlib import Path

import numpy as np
import pytest
import yaml
from fixtures.dataset_fixtures import write_palette
from fixtures.own_folder_fixture import ROWS, clip_of, make_own_folder, write_rows
from fixtures.project_commands import call
from fixtures.tiny_training import tiny_raw

from losh.commands.init import init_project

SOURCE = "data/sources/my_clips"


def dvc(root, *words, fails=False):
    return call(root, sys.executable, "-m", "dvc", *words, fails=fails)


def ran(output):
    return set(re.findall(r"Running stage '(\w+)", output)) - {"installed_code", "check"}


def commit(root):
    call(root, "git", "add", "-A")
    call(root, "git", "-c", "user.name=t", "-c", "user.email=t@example.invalid", "commit", "-m.")


def stored(root, *folders):
    files = (path for folder in folders for path in (root / folder).rglob("*") if path.is_file())
    return {path: path.read_bytes() for path in files}


@pytest.mark.slow
def test_a_corrected_mask_reaches_the_scores_and_other_clones(tmp_path):
    init_project(root := tmp_path / "study", "my_clips")
    make_own_folder(root / SOURCE)
    changes = {"train__datasets": ["my_clips"], "train__epochs": 1, "train__validation_fraction": 0}
    values = tiny_raw({"my_clips": {"kind": "folder"}}, **changes)
    values["short_text"]["overrides"] = "checkpoints/short.csv"
    (root / "params.yaml").write_text(yaml.safe_dump(values, sort_keys=False))
    (root / "checkpoints").mkdir()
    (root / "checkpoints/short.csv").write_text("long,short\nthe green disc,the disc\n")
    dvc(root, "repro")
    flow = {path: path.stat().st_ino for path in root.glob("scratch/compute_flow/*/*.json")}
    model = stored(root, "data/model")

    write_palette(root / SOURCE / "masks/walk/00001.png", np.roll(clip_of("walk").objects[1], 9, 0))
    assert {"download", "extract_frames", "train", "evaluate"} <= ran(dvc(root, "repro"))
    assert stored(root, "data/model") != model
    assert flow and flow == {path: path.stat().st_ino for path in flow}

    dvc(root, "add", SOURCE, "checkpoints/short.csv")
    dvc(root, "remote", "add", "-d", "shared", str(tmp_path / "remote"))
    commit(root)
    dvc(root, "push")
    call(tmp_path, "git", "clone", "study", "second")
    dvc(second := tmp_path / "second", "pull")
    assert not ran(dvc(second, "repro")) and not call(second, "git", "status", "--porcelain")

    shutil.rmtree(second / SOURCE)
    outputs = stored(second, "data/raw", "data/frames", "data/model")
    said = dvc(second, "repro")
    assert not ran(said) and said.count(f"not in {SOURCE}") == 1
    values["frames"]["window"] = 3
    (second / "params.yaml").write_text(yaml.safe_dump(values, sort_keys=False))
    assert "extract_frames@my_clips needs them" in dvc(second, "repro", fails=True)
    assert stored(second, "data/raw", "data/frames", "data/model") == outputs

    call(tmp_path, "git", "clone", "study", "third")
    dvc(third := tmp_path / "third", "pull", "checkpoints/short.csv.dvc")
    assert not ran(dvc(third, "repro", "--pull")) and (third / "data/model").is_dir()


@pytest.mark.integration
def test_a_deleted_row_reruns_download_and_a_lost_folder_deletes_nothing(tmp_path):
    init_project(root := tmp_path / "study")
    values = tiny_raw({"my_clips": {"kind": "folder"}}, train__datasets=["my_clips"])
    (root / "params.yaml").write_text(yaml.safe_dump(values, sort_keys=False))
    make_own_folder(root / SOURCE)
    dvc(root, "repro", "download")
    write_rows(root / SOURCE, *ROWS[:-1])
    assert ran(dvc(root, "repro", "download")) == {"download"}
    assert "jump" not in (root / "data/raw/my_clips/expressions.csv").read_text()
    outputs = stored(root, "data/raw")
    values["datasets"]["my_clips"]["source"] = "misspelt"
    (root / "params.yaml").write_text(yaml.safe_dump(values, sort_keys=False))
    assert "my_clips are not in misspelt" in dvc(root, "repro", "download", fails=True)
    assert stored(root, "data/raw") == outputs


@pytest.mark.integration
def test_a_correction_that_a_run_has_read_outlives_another_experiment(tmp_path):
    init_project(root := tmp_path / "study")
    values = tiny_raw({"my_clips": {"kind": "folder"}}, train__datasets=["my_clips"])
    (root / "params.yaml").write_text(yaml.safe_dump(values, sort_keys=False))
    table = make_own_folder(root / SOURCE) / "expressions.csv"
    call(root, "git", "config", "user.name", "t")
    call(root, "git", "config", "user.email", "t@example.invalid")
    dvc(root, "add", SOURCE)
    commit(root)
    table.unlink()
    write_rows(root / SOURCE, *ROWS[:-1])
    corrected = table.read_text()
    assert f"`dvc add {SOURCE}`" in dvc(root, "exp", "run", "--temp", "download", fails=True)
    dvc(root, "add", SOURCE)
    dvc(root, "exp", "run", "--temp", "-n", "fixed", "download")
    call(root, "git", "checkout", ".")
    dvc(root, "checkout", f"{SOURCE}.dvc")
    assert table.read_text() != corrected
    dvc(root, "exp", "apply", "fixed", fails=True)  # DVC misses the later stages' outputs
    assert table.read_text() == corrected


@pytest.mark.integration
def test_git_sees_the_files_of_dvc_add_and_none_of_the_data(tmp_path, monkeypatch):
    from dvc.repo import Repo

    init_project(root := tmp_path / "study")
    monkeypatch.chdir(root)
    added = [SOURCE, "data/sources/a2d/all.zip", "data/sources/one.zip"]
    added += ["checkpoints/a.safetensors", "checkpoints/encoder", "checkpoints/old/b.pth"]
    for name in (*added, "data/sources/private", "checkpoints/private", "checkpoints/c.pth"):
        file = Path(name) if Path(name).suffix else Path(name, "videos/1.jpg")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(name)
    with Repo() as repo:
        repo.add(added)
    with Repo() as repo:
        found = {stage.addressing for stage in repo.index.stages if stage.is_data_source}
    call(root, "git", "add", "-A")
    new = call(root, "git", "diff", "--cached", "--name-only", "--diff-filter=AM").split()
    assert (
        {name for name in new if "/.gitignore" not in name} == {f"{n}.dvc" for n in added} == found
    )
