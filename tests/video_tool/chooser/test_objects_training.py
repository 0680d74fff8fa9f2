"""The base objects through the real stages, from RefCOCO's published layout to box accuracy."""

import json
import os
import shutil
import subprocess

import cv2
import numpy as np
import pytest
import torch
from fixtures import fork_server
from fixtures import painted_scenes as painted
from fixtures.dataset_fixtures import one_line_error
from fixtures.launched_training import stopped_at
from fixtures.painted_scenes import Networks, name_of, objects_params, train_objects
from fixtures.phrasings import row
from fixtures.pretend_gpu import KINDS, pretend_gpu
from fixtures.tiny_training import ROOT
from safetensors.torch import load_file

from losh.core.reuse import cache_key
from losh.core.runtime.compute import Compute
from losh.data.download import download
from losh.data.frames import extract_frames
from losh.evaluate.evaluation import evaluate
from losh.video_tool.chooser.answers import answer
from losh.video_tool.chooser.files import load_chooser
from losh.video_tool.chooser.inputs import Question
from losh.video_tool.chooser.task import Training

pytestmark = pytest.mark.integration

ONE_EPOCH = {"train__epochs": 1, "objects__layouts": 0.2}


@pytest.fixture(scope="module")
def prepared(tmp_path_factory):
    return painted.prepare(tmp_path_factory.mktemp("objects"))


@pytest.fixture(scope="module")
def trained(prepared, tmp_path_factory):
    return train_objects(*prepared, tmp_path_factory.mktemp("trained"))


@pytest.fixture(autouse=True)
def no_loader_processes(monkeypatch):
    monkeypatch.setenv("LOSH_WORKERS", "0")


def scores(prepared, model, folder, **changes):
    params = objects_params(prepared[0], **changes)
    return evaluate("refcoco", params.evaluate, prepared[1], folder, model)


def test_training_reaches_a_score_that_an_untrained_model_fails(prepared, trained, tmp_path):
    Training(objects_params(prepared[0]), prepared[1]).save(tmp_path / "untrained")
    before = scores(prepared, tmp_path / "untrained", tmp_path)
    after = scores(prepared, trained, tmp_path)
    # A fifth of the sentences on true boxes name a colour, which only pictures show.
    assert (
        before["val_true_boxes"]["box_accuracy"]
        < 0.55
        < 0.75
        < after["val_true_boxes"]["box_accuracy"]
    )
    assert before["testA"]["box_accuracy"] < 0.85 < after["testA"]["box_accuracy"]
    blank = 6 / after["val"]["samples"]
    assert after["val"]["right_candidate"] == pytest.approx(1 - blank, abs=1e-4)
    interval = after["val_true_boxes"]["box_accuracy_interval"]
    assert interval["low"] < after["val_true_boxes"]["box_accuracy"] < interval["high"]


def test_no_image_of_any_val_or_test_split_is_trained_on(prepared):
    """One is scored only by RefCOCOg, which lies beside RefCOCO and is not in params.yaml."""
    training = Training(objects_params(prepared[0]), prepared[1])
    used = {one.scene.name for one, _ in training.items} | {s.scene.name for s in training.held_out}
    allowed = {name_of(n) for n in range(painted.IMAGES) if n % 4 and n != painted.SHARED_WITH_G}
    assert used == allowed


def test_a_chooser_depends_on_no_scored_sentence(prepared, tmp_path):
    def of_tests(refs):
        refs[0]["sentences"][0]["sent"] = "a striped zebra"
        del refs[3 * 12 : 3 * 13]  # the image 12

    def of_training(refs):
        refs[3 * 2]["sentences"][0]["sent"] = "a striped zebra"

    edited, other = (
        painted.prepare(tmp_path / f.__name__, edit=f) for f in (of_tests, of_training)
    )
    first, same, changed = (
        json.loads((data / "train_data.json").read_text()) for _, data in (prepared, edited, other)
    )
    assert first == same != changed
    models = [
        load_file(train_objects(*one, tmp_path / str(i), **ONE_EPOCH))
        for i, one in enumerate((prepared, edited))
    ]
    torch.testing.assert_close(*models, rtol=0, atol=0)


def test_neither_side_is_favoured_and_the_question_is_left_as_it_was(prepared):
    training = Training(objects_params(prepared[0]), prepared[1])
    asked, mirrored = (Question("the left dog", "dog", row("dog", "cat", "dog")) for _ in range(2))
    mirrored.flip()
    one, other = answer(training.model, training.vectors, [asked, mirrored])
    assert one.probabilities == pytest.approx(other.probabilities, abs=1e-5)
    assert asked.long == "the left dog" and asked.objects[0].box[2] < 0.5


def test_a_stopped_training_resumes_to_the_same_bytes(prepared, tmp_path, capsys):
    whole = train_objects(*prepared, tmp_path / "whole", **ONE_EPOCH)
    with stopped_at(4):
        train_objects(*prepared, tmp_path / "parts", **ONE_EPOCH)
    assert (
        train_objects(*prepared, tmp_path / "parts", **ONE_EPOCH).read_bytes() == whole.read_bytes()
    )
    assert "resuming at step 4 " in capsys.readouterr().out


def test_two_processes_train_as_one(prepared, tmp_path):
    changes = ONE_EPOCH | {"train__learning_rate": 1e-4, "train__muon_learning_rate": 1e-4}
    arguments = [*map(str, (*prepared, tmp_path / "two")), json.dumps(changes)]
    path = os.pathsep.join([str(ROOT / "src"), str(ROOT / "tests")])
    env = os.environ | {"LOSH_PROCESSES": "2", "LOSH_DEVICE": "cpu", "PYTHONPATH": path}
    subprocess.run(
        [fork_server.python(), painted.__file__, *arguments], env=env, check=True, timeout=600
    )
    train_objects(*prepared, tmp_path / "one", **changes)
    one, two = (
        json.loads((tmp_path / n / "metrics/train.json").read_text()) for n in ("one", "two")
    )
    assert two["loss"] == pytest.approx(one["loss"], abs=2e-3)


@pytest.mark.parametrize(
    ("changes", "has_cross", "losses"),
    [
        ({"model__short_stream": False}, False, {"reference", "count"}),
        ({"model__cross_attention": False}, False, {"reference", "count", "intersection"}),
        ({"model__cross_attention_place": "after"}, True, {"reference", "count", "intersection"}),
    ],
)
def test_the_parts_of_losh_have_their_switches(prepared, tmp_path, changes, has_cross, losses):
    model = train_objects(*prepared, tmp_path, **ONE_EPOCH, **changes)
    assert any(name.startswith("cross_") for name in load_file(model)) == has_cross
    assert json.loads((tmp_path / "metrics/train.json").read_text())["loss"].keys() == losses | {
        "total"
    }
    assert scores(prepared, model, tmp_path, evaluate__rule="product")["val"]["samples"]


@pytest.mark.parametrize("kind", KINDS)
def test_training_and_scoring_keep_to_one_device(prepared, tmp_path, kind):
    with pretend_gpu(kind) as gpu:
        scores(prepared, train_objects(*prepared, tmp_path, **ONE_EPOCH), tmp_path)
    assert gpu.operations > 0


def test_another_model_or_share_of_pictures_detects_nothing_again(prepared, tmp_path, capsys):
    data = shutil.copytree(prepared[1].parent, tmp_path / "copy") / "data"
    before = Networks.pictures
    painted.cache_scenes(
        objects_params(prepared[0], objects__d_model=12, objects__pictures=0.5), data
    )
    assert Networks.pictures == before
    (note,) = [line for line in capsys.readouterr().out.splitlines() if line.startswith("note")]
    assert name_of(painted.BLANK) in note and "zero_shot.threshold" in note
    painted.cache_scenes(objects_params(prepared[0], objects__crop_side=96), data)
    assert Networks.pictures == before
    painted.cache_scenes(objects_params(prepared[0], zero_shot__threshold=0.5), data)
    assert Networks.pictures == before + painted.PICTURES - 1


def searched_again(prepared, data, **changes):
    before = Networks.pictures
    painted.cache_scenes(objects_params(prepared[0], **changes), data)
    return Networks.pictures > before


@pytest.mark.parametrize(
    ("file", "counts"),
    [
        ("networks/pretrained/computing.py", True),
        ("networks/pretrained/weights.py", True),
        ("video_tool/candidates/regions.py", True),
        ("core/media/masks.py", True),
        ("short_text/words.py", False),
        ("video_tool/chooser/network.py", False),
    ],
)
def test_an_edit_of_what_the_search_runs_detects_again(
    prepared, tmp_path, monkeypatch, file, counts
):
    data = shutil.copytree(prepared[1].parent, tmp_path / "copy") / "data"
    digest = cache_key.code_digest
    monkeypatch.setattr(cache_key, "code_digest", lambda p: digest(p) * (1 + p.match(file)))
    assert searched_again(prepared, data, objects__pictures=0.0) == counts


def test_quality_detects_again_and_tracking_does_not(prepared, tmp_path):
    data = shutil.copytree(prepared[1].parent, tmp_path / "copy") / "data"
    assert not searched_again(prepared, data, zero_shot__sam2_step=2, zero_shot__chooser="rules")
    assert searched_again(prepared, data, zero_shot__quality="best")


def test_auto_takes_the_devices_precision_and_says_so(prepared, tmp_path, monkeypatch):
    types = {"bf16": torch.bfloat16, "fp32": torch.float32}
    for taken in types:
        data = tmp_path / taken / "data"
        shutil.copytree(prepared[1], data)
        monkeypatch.setattr(
            Compute,
            "choose",
            lambda name, *_, auto=types[taken]: Compute(dtype=types.get(name, auto)),
        )
        assert searched_again(prepared, data, train__cache_precision="auto")
        index = json.loads((data / "features/refcoco/index.json").read_text())
        assert index["cache_precision"] == index["recipes"]["scenes"]["looks"]["precision"] == taken
        assert not searched_again(prepared, data, train__cache_precision=taken)


def test_a_model_file_of_other_encoders_is_refused(prepared, trained, tmp_path):
    source, data = prepared[0], shutil.copytree(prepared[1].parent, tmp_path / "copy") / "data"
    (tmp_path / "other").mkdir()
    (tmp_path / "other" / "config.json").write_text("{ }")
    painted.cache_scenes(objects_params(source, zero_shot__matcher=str(tmp_path / "other")), data)
    with one_line_error("another zero_shot.matcher", "train again"):
        scores((source, data), trained, tmp_path)


def test_training_starts_from_a_chooser(prepared, trained, tmp_path):
    changes = ONE_EPOCH | {"train__start_from": str(trained), "train__learning_rate": 1e-9}
    changes["train__muon_learning_rate"] = 1e-9
    start, end = (
        load_chooser(x)[0] for x in (trained, train_objects(*prepared, tmp_path, **changes))
    )
    torch.testing.assert_close(start.state_dict(), end.state_dict())
    with one_line_error("other sizes"):
        train_objects(*prepared, tmp_path, **changes, objects__d_model=12)


def test_pictures_that_are_missing_or_of_another_size(prepared, tmp_path, monkeypatch):
    source = shutil.copytree(prepared[0], tmp_path / "source")
    monkeypatch.setenv("LOSH_REFCOCO", str(source))
    params, raw = objects_params(source), tmp_path / "raw"
    cv2.imwrite(str(source / "train2014" / f"{name_of(2)}.jpg"), np.zeros((20, 20, 3), np.uint8))
    download("refcoco", params.datasets["refcoco"], raw)
    with one_line_error(name_of(2), "20 x 20", "as COCO publishes it"):
        extract_frames(raw, tmp_path / "frames", params.frames, tmp_path / "scratch")
    for number in range(painted.PICTURES):
        if number % 4:
            (source / "train2014" / f"{name_of(number)}.jpg").unlink()
    with one_line_error("no training video", "Put its train split there"):
        download("refcoco", params.datasets["refcoco"], raw, for_training=True)
