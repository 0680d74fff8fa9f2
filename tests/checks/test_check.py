"""Stage check: named files must be there, and their digests follow their contents alone."""

import json
import os
from pathlib import Path

import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.local_hub import hub as hub
from fixtures.tiny_training import shipped
from safetensors.numpy import save_file

from losh.checks.check import check_inputs
from losh.checks.models import loaded_models
from losh.checks.named_files import STAGES
from losh.core.configuration import check_params
from losh.core.params.zero_shot_models import MODELS
from losh.core.runtime.hashes import content_digest
from losh.core.runtime.hub import cached_model, fetch_model
from losh.core.runtime.machine import worker_count
from losh.errors import UserError
from losh.networks.backbones.weights import EMBEDDED
from losh.networks.pretrained.weights import is_at_hand

NUMBERS = ["LOSH_SAVE_EVERY", "LOSH_WORKERS", "LOSH_PROCESSES", "LOSH_CLIPS_PER_DEVICE"]


def params_with(**changes: str):
    return check_params(shipped(**changes))


def written(folder: Path) -> dict[str, dict]:
    return {stage: json.loads((folder / f"{stage}.json").read_text())["files"] for stage in STAGES}


def test_names_that_libraries_resolve_are_not_files_and_are_fetched_first(tmp_path, monkeypatch):
    fetched = []
    monkeypatch.setattr("losh.checks.check.fetch_model", lambda name, _: fetched.append(name))
    monkeypatch.setattr("losh.checks.check.model_identity", str)
    monkeypatch.setattr(
        "losh.networks.backbones.weights.build_backbone", lambda one: fetched.append(one.name)
    )
    monkeypatch.setattr("losh.data.flow.raft.load_network", lambda *names: fetched.append(names[1]))
    monkeypatch.delenv("HF_HUB_OFFLINE", raising=False)
    params = params_with(
        flow__checkpoint="things",
        model__backbone__checkpoint="torchvision",
        model__backbone__name="video_swin_t",
        model__text_encoder="FacebookAI/roberta-base",
    )
    check_inputs(params, tmp_path / "out")
    assert written(tmp_path / "out") == {stage: {} for stage in STAGES}
    assert fetched == ["video_swin_t", "things", "FacebookAI/roberta-base"]
    params = params_with(train__start_from="grounded_sam2", zero_shot__sam2=str(tmp_path))
    assert {one.name for one in loaded_models(params) if one.is_on_hub} == {
        params.zero_shot.detector
    }


def test_a_library_that_cannot_download_is_a_warning(tmp_path, monkeypatch, capsys):
    def refuse(*_):
        raise UserError("no route")

    monkeypatch.setattr("losh.data.flow.raft.load_network", refuse)
    monkeypatch.delenv("HF_HUB_OFFLINE", raising=False)
    check_inputs(params_with(flow__checkpoint="things"), tmp_path)
    assert "compute_flow will need a network" in capsys.readouterr().err


def model_file(path, text_encoder, **config):
    config["model"] = {"base": "mttr", "text_encoder": text_encoder}
    save_file({}, path, {"losh": json.dumps(config)})
    return str(path)


def inputs_of(stage, folder, **changes):
    check_inputs(params_with(**changes), folder / "out")
    return json.loads((folder / "out" / f"{stage}.json").read_text())


SAM2 = {"train__start_from": "losh_sam2", "train__epochs": None}


def test_the_shipped_choosers_word_encoder_is_among_the_models():
    with_rules, trained = (
        {one.name for one in loaded_models(params_with(**SAM2, zero_shot__chooser=name))}
        for name in (None, "embedded")
    )
    assert [name.partition("@")[0] for name in trained - with_rules] == [
        "sentence-transformers/all-MiniLM-L6-v2"
    ]


@pytest.mark.integration
def test_a_chooser_on_the_hub_is_fetched_and_counts_by_owner_and_commit(hub, tmp_path):
    model_file(hub.folder / "model.safetensors", "some/words", chooses_for="losh_sam2")
    changes = SAM2 | {f"zero_shot__{key}": str(hub.folder) for key in MODELS["losh_sam2"]}

    def chooser(name):
        found = inputs_of("find_candidates", tmp_path, **changes, zero_shot__chooser=name)
        return found["models"]["zero_shot.chooser"]

    assert chooser("hf://one/chooser") == f"one/chooser@{hub.commit}" and is_at_hand("some/words")
    assert chooser("hf://two/chooser") == f"two/chooser@{hub.commit}"
    hub.commit = "b" * 40
    assert chooser("hf://one/chooser") == f"one/chooser@{hub.commit}"


@pytest.mark.integration
def test_what_a_given_model_file_names_is_fetched_and_its_base_is_watched(hub, tmp_path):
    frozen = {"model.backbone.checkpoint": f"some/frozen@{hub.commit}"}
    given = model_file(tmp_path / "given.safetensors", "some/words", frozen_encoders=frozen)
    found = inputs_of(
        "evaluate", tmp_path, train__epochs=0, train__start_from=given, model__base="mttr"
    )
    assert len(found["models"]) == 2 and is_at_hand(*frozen.values())
    assert cached_model("some/words", with_network=False) and not is_at_hand("some/words")
    digests = []
    for changes in ({}, {"evaluate__chooser": given}):
        inputs_of("evaluate", tmp_path, **changes)
        digests.append(json.loads((tmp_path / "code/evaluate.json").read_text()))
    assert "other_bases" not in digests[0] and digests[1]["other_bases"]
    assert digests[0]["code"] != digests[1]["code"]


def test_a_chooser_that_is_scored_on_videos_needs_the_phrase_detector():
    params = params_with(model__base="objects")
    assert params.zero_shot.phrase_detector in {one.name for one in loaded_models(params)}
    changes = {"datasets": {"refcoco": {"kind": "refcoco"}}, "train__datasets": ["refcoco"]}
    params = params_with(model__base="objects", **changes)
    assert params.zero_shot.phrase_detector not in {one.name for one in loaded_models(params)}


def test_another_model_of_spacy_parses_again(tmp_path, monkeypatch):
    (tmp_path / "tagger").mkdir()
    (tmp_path / "config.cfg").touch()
    monkeypatch.setenv("LOSH_SPACY_MODEL", str(tmp_path))
    found = []
    for weights in ("one", "two"):
        (tmp_path / "tagger/model").write_text(weights)
        found.append(inputs_of("parse_text", tmp_path))
    assert found[0] != found[1]


@pytest.mark.parametrize("rule", ["no_text", "long", "short"])
@pytest.mark.parametrize(
    "changes", [SAM2 | {"zero_shot__chooser": "embedded"}, {"model__base": "objects"}]
)
def test_a_rule_that_a_trained_chooser_cannot_follow_is_refused(rule, changes, tmp_path):
    with one_line_error(f"evaluate.candidates: {rule}", "zero_shot.chooser: rules"):
        check_inputs(params_with(**changes, evaluate__candidates=rule), tmp_path / "out")
    assert not (tmp_path / "out").exists()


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
    overrides, weights = tmp_path / "mine.csv", tmp_path / "swin.safetensors"
    overrides.write_text("long,short\n")
    weights.write_bytes(EMBEDDED.read_bytes())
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
