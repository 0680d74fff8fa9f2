"""Stage check: named files must be there, and their digests follow their contents alone."""

import json
import os
import shutil
from pathlib import Path

import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.tiny_training import shipped

from losh.commands.check import STAGES, check_inputs, hub_models
from losh.core.params import check_params
from losh.core.runtime.files import content_digest
from losh.core.runtime.hub import fetch_model
from losh.core.runtime.machine import worker_count
from losh.errors import UserError

NUMBERS = ["LOSH_SAVE_EVERY", "LOSH_WORKERS", "LOSH_PROCESSES", "LOSH_CLIPS_PER_DEVICE"]


def params_with(**changes: str):
    return check_params(shipped(**changes))


def written(folder: Path) -> dict[str, dict]:
    return {stage: json.loads((folder / f"{stage}.json").read_text())["files"] for stage in STAGES}


def test_names_that_libraries_resolve_are_not_files_and_are_fetched_first(tmp_path, monkeypatch):
    fetched = []
    monkeypatch.setattr("losh.commands.check.fetch_model", fetched.append)
    params = params_with(
        flow__checkpoint="things",
        model__backbone__checkpoint="torchvision",
        model__backbone__name="video_swin_t",
        model__text_encoder="FacebookAI/roberta-base",
    )
    check_inputs(params, tmp_path / "out")
    assert written(tmp_path / "out") == {stage: {} for stage in STAGES}
    assert fetched == ["FacebookAI/roberta-base"]
    params = params_with(train__start_from="grounded_sam2", zero_shot__sam2=str(tmp_path))
    assert list(hub_models(params)) == [params.zero_shot.detector]


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("short_text__overrides", "mine.csv"),
        ("flow__checkpoint", "raft.ckpt"),
        ("model__backbone__checkpoint", "swin.pth"),
        ("model__text_encoder", "./roberta"),
        ("train__start_from", "model.safetensors"),
    ],
)
def test_a_missing_file_is_named_with_its_parameter(key, value, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with one_line_error(key.replace("__", "."), Path(value).name):
        check_inputs(params_with(**{key: value}), tmp_path / "out")
    assert not (tmp_path / "out").exists()


def test_a_folder_without_config_is_not_an_encoder(tmp_path):
    (tmp_path / "encoder").mkdir()
    with pytest.raises(UserError, match=r"config\.json"):
        check_inputs(params_with(model__text_encoder=str(tmp_path / "encoder")), tmp_path / "out")


def test_only_the_stages_that_read_a_file_depend_on_it(tmp_path):
    overrides, weights = tmp_path / "mine.csv", tmp_path / "swin.pth"
    overrides.write_text("long,short\n")
    weights.write_bytes(b"weights")
    params = params_with(
        short_text__overrides=str(overrides), model__backbone__checkpoint=str(weights)
    )
    check_inputs(params, tmp_path / "out")
    files = {stage: list(files) for stage, files in written(tmp_path / "out").items() if files}
    assert files == {"parse_text": ["short_text.overrides"], "train": ["model.backbone.checkpoint"]}


def test_a_digest_follows_names_and_contents_and_nothing_else(tmp_path):
    def digest(folder: str) -> str:
        return content_digest(tmp_path / folder)

    for folder in ("a", "b"):
        (tmp_path / folder / "inner").mkdir(parents=True)
        (tmp_path / folder / "inner" / "one").write_text("1")
        (tmp_path / folder / "two").write_text("2")
    os.utime(tmp_path / "b" / "two", (1, 1))
    first = digest("a")
    assert first == digest("b") == digest("a")
    (tmp_path / "b" / ".cache").mkdir()
    (tmp_path / "b" / ".cache" / "downloaded").write_text("today")
    assert digest("b") == first
    (tmp_path / "b" / "two").write_text("3")
    assert digest("b") != first
    (tmp_path / "a" / "two").rename(tmp_path / "a" / "three")
    assert digest("a") != first


def test_another_checkpoint_of_the_same_name_is_not_passed_over(tmp_path, monkeypatch):
    def convert(source: Path, out: Path) -> str:
        shutil.copy2(source, out)
        return "a model"

    monkeypatch.setattr("losh.bases.released.convert.import_checkpoint", convert)
    monkeypatch.setattr("losh.bases.released.convert.refresh_import", lambda *_: False)
    checkpoint, made = tmp_path / "m.pth", tmp_path / "m.safetensors"
    params = params_with(train__start_from=str(checkpoint))
    checkpoint.write_text("first")
    for _ in range(2):
        check_inputs(params, tmp_path / "out")
        assert made.read_text() == "first"
    checkpoint.write_text("second")
    os.utime(checkpoint, (1, 1))  # an older file, moved here
    with one_line_error("m.safetensors", "not made of"):
        check_inputs(params, tmp_path / "out")
    made.unlink()
    check_inputs(params, tmp_path / "out")
    assert made.read_text() == "second"


def test_in_an_experiments_copy_an_ignored_file_is_found_in_the_repository(tmp_path, monkeypatch):
    (tmp_path / "mine.csv").write_text("long,short\n")
    copy = tmp_path / ".dvc" / "tmp" / "exps" / "abc"
    copy.mkdir(parents=True)
    params = params_with(short_text__overrides="mine.csv")
    for folder in (copy, tmp_path):
        monkeypatch.chdir(folder)
        check_inputs(params)
    in_copy = written(copy / "data" / "inputs")
    assert written(tmp_path / "data" / "inputs") == in_copy and in_copy["parse_text"]


def test_a_model_is_fetched_unless_its_weights_are_there(tmp_path, monkeypatch):
    asked = []

    def snapshot_download(repository, local_files_only=False, **_):
        if not local_files_only:
            asked.append(repository)
        return str(tmp_path)

    monkeypatch.setattr("huggingface_hub.snapshot_download", snapshot_download)
    (tmp_path / "config.json").touch()  # as an interrupted run leaves it
    fetch_model("owner/name@main")
    (tmp_path / "model.safetensors").touch()
    fetch_model("owner/name@main")  # the tokenizer is missing
    (tmp_path / "vocab.json").touch()
    fetch_model("owner/name@main")
    assert asked == ["owner/name"] * 2


@pytest.mark.parametrize("link", ["data", "data/frames"])
def test_outputs_on_another_disk_are_refused_before_any_work(tmp_path, link):
    repository, disk = tmp_path / "repository", tmp_path / "disk"
    (repository / link).parent.mkdir(parents=True)
    disk.mkdir()
    (repository / link).symlink_to(disk)
    with pytest.raises(UserError, match=rf"{link} is a symbolic link"):
        check_inputs(params_with(), repository / "data/inputs")
    (repository / link).unlink()
    (repository / "data").mkdir(exist_ok=True)
    (repository / "data/sources").symlink_to(disk)
    check_inputs(params_with(), repository / "data/inputs")


def test_opencv_that_cannot_be_imported_is_found(tmp_path, monkeypatch):
    (tmp_path / "cv2.py").write_text("raise ImportError('libGL.so.1: cannot open')")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    with pytest.raises(UserError, match=r"OpenCV.*libGL\.so\.1.*opencv-python-headless"):
        check_inputs(params_with(), tmp_path / "out")
    assert not (tmp_path / "out").exists()


@pytest.mark.parametrize("name", NUMBERS)
@pytest.mark.parametrize("value", ["x", "-1", "nan", "²", "1e999"])
def test_a_variable_that_is_not_a_number_is_one_line(name, value, monkeypatch, tmp_path):
    monkeypatch.setenv(name, value)
    with pytest.raises(UserError) as error:
        check_inputs(params_with(), tmp_path / "out")
    assert str(error.value).startswith(f"{name} is {value!r}") and "\n" not in str(error.value)
    assert not (tmp_path / "out").exists()


@pytest.mark.parametrize("value", ["", "2"])
def test_variables_may_be_numbers_or_empty(value, monkeypatch, tmp_path):
    for name in NUMBERS:
        monkeypatch.setenv(name, value)
    check_inputs(params_with(), tmp_path / "out")


@pytest.mark.parametrize(("value", "workers"), [("0", 1), ("1", 1), ("3", 3)])
def test_no_workers_are_none_besides_the_process(value, workers, monkeypatch):
    monkeypatch.setenv("LOSH_WORKERS", value)
    assert worker_count(8) == workers
