"""After an edit only what it affects is scored, to the bytes of an evaluation from nothing."""

import json
import os
import shutil
from pathlib import Path

import pytest
import torch
from fixtures.dataset_fixtures import write_palette
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.own_folder_fixture import make_squares, square
from fixtures.scored_datasets import OUT, outputs, score, take_dataset
from fixtures.tiny_training import store_dataset, tiny_params
from PIL import Image

from losh.core.params import FolderParams
from losh.core.reuse import cache_key
from losh.evaluate import scored_folders
from losh.inference.predictor import Predictor
from losh.networks.losh.checkpoint import build_model, load_model, save_model
from losh.networks.pretrained.frozen.vision import FrameEncoders
from losh.train.building import model_config
from losh.train.features import plan
from losh.train.features.compute import compute_features

pytestmark = pytest.mark.integration

SOURCE = Path("sources/d")
ROWS = (
    "a,the left square,1,test,",
    "a,the right square,2,test,",
    "bb,the red square,1,test,",
    "ccc,the blue square that moves to the left,1,test,",
    "dddd,the square,1,train,",
)
A, B = {"the left square", "the right square"}, {"the red square"}


@pytest.fixture(autouse=True)
def predicted(tmp_path, monkeypatch):
    """Work in an empty folder; give the sentences that a network has run on."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOSH_D", str(tmp_path / "sources/d"))
    seen, run = [], Predictor.run
    monkeypatch.setattr(Predictor, "run", lambda *given: seen.extend(given[2]) or run(*given))
    return seen


def prepare() -> None:
    shutil.rmtree("data", ignore_errors=True)
    store_dataset(Path.cwd(), Path("data"), "d", FolderParams(kind="folder"))


def edit_table(old: str, new: str) -> None:
    (table := SOURCE / "expressions.csv").write_text(table.read_text().replace(old, new))


def remove_video() -> None:
    edit_table("bb,the red square,2,test,easy\n", "")
    for kind in ("videos", "masks"):
        shutil.rmtree(SOURCE / kind / "bb")


EDITS = {
    "object": (lambda: edit_table("red square,1", "red square,2"), set()),
    "set": (lambda: edit_table("red square,2,test,", "red square,2,test,easy"), set()),
    "row": (lambda: edit_table("bb,the red", "a,one more,1,test,\nbb,the red"), A | {"one more"}),
    "mask": (lambda: write_palette(SOURCE / "masks/bb/2.png", 2 * square(1)), set()),
    "frame": (lambda: Image.new("RGB", (64, 48), "teal").save(SOURCE / "videos/bb/2.png"), B),
    "sentence": (
        lambda: edit_table("the blue", "a blue"),
        {"a blue square that moves to the left"},
    ),
    "video": (remove_video, set()),
    "training": (lambda: edit_table("dddd,the", "dddd,one"), set()),
}
"""They are made one after the other, each with the sentences that must be predicted again."""


@pytest.mark.parametrize("masked", [(0, 1, 2, 3), (0, 2)], ids=["whole", "few_frames"])
def test_only_edited_frames_and_sentences_are_predicted(masked, untrained, predicted):
    make_squares(SOURCE, *ROWS, masked=masked)
    changes = {"pictures": 3, "batch_size": 3}
    prepare()
    score(untrained, keeps=True, **changes)
    for name, (edit, expected) in EDITS.items():
        edit()
        prepare()
        predicted.clear()
        score(untrained, keeps=True, **changes)
        kept, again = outputs(), set(predicted)
        assert again == expected, name
        score(untrained, **changes)
        assert kept == outputs(), name


@pytest.mark.parametrize("change", ["nothing", "model", "parameter", "code", "own metric"])
def test_an_edit_of_what_predicts_repeats_all_videos(change, untrained, predicted, monkeypatch):
    take_dataset("folder")
    model = Path(shutil.copy(untrained, "model.safetensors"))
    score(model, keeps=True)
    digest = cache_key.code_digest
    if change == "model":
        network, config = load_model(untrained)
        save_model(model, network, config | {"short_side": 40})
    elif file := {"code": "tracker.py", "own metric": "mask_metrics.py"}.get(change):
        monkeypatch.setattr(cache_key, "code_digest", lambda x: digest(x) + "!" * (x.name == file))
    predicted.clear()
    score(model, keeps=True, threshold=0.4 if change == "parameter" else 0.5)
    assert len(predicted) == (0 if change in ("nothing", "own metric") else 2)


@pytest.mark.parametrize("kind", ["a2d_sentences", "mevis", "refer_davis17"])
def test_kept_scores_of_a_published_dataset_give_the_same_files(kind, untrained, predicted, capsys):
    take_dataset(kind)
    score(untrained, keeps=True)
    first = outputs()
    predicted.clear()
    score(untrained, keeps=True)
    assert outputs() == first and not predicted
    assert capsys.readouterr().out.count("evaluate@d: reused the scores") == 1


@pytest.mark.parametrize("cause", ["a file of edited code", "memory ran out"])
def test_nothing_is_kept_that_a_clean_run_might_not_repeat(cause, untrained, monkeypatch):
    take_dataset("folder")
    run = Predictor.run

    def other(self, clips, *others):
        if cause == "a file of edited code":
            (OUT / "shapes.txt").write_text(str(clips.frames.shape))
        elif clips.frames.shape[1] > 2:
            raise torch.OutOfMemoryError("CUDA out of memory")
        return run(self, clips, *others)

    monkeypatch.setattr(Predictor, "run", other)
    score(untrained, keeps=True, chunk=None)
    assert not [*Path("scratch/evaluate/scored").glob("[!.]*")]


def test_the_oldest_models_scores_make_room(untrained, monkeypatch):
    take_dataset("folder")
    for age in range(1, 5):
        (folder := Path("scratch/evaluate/scored", str(age))).mkdir(parents=True)
        (folder / "part.zip").write_bytes(bytes(100))
        os.utime(folder, (100 - age, 100 - age))
    monkeypatch.setattr(scored_folders, "ALWAYS_KEPT", 1)
    monkeypatch.setattr(scored_folders, "KEPT_BYTES", 250)
    score(untrained)
    assert sorted(path.name for path in folder.parent.glob("[!.]*")) == ["1", "2"]


def test_a_frozen_encoder_sees_a_test_frame_once(tmp_path, monkeypatch):
    changes = save_frozen_encoders(tmp_path / "encoders")
    params, model = tiny_params(**changes), tmp_path / "model.safetensors"
    save_model(model, build_model(params.model, params.pipeline), model_config(params, 4))
    make_squares(SOURCE, *ROWS[2:])
    prepare()
    live, masks = score(model, chunk=2), (OUT / "masks.zip").read_bytes()
    frames, encode = [], FrameEncoders.encode
    monkeypatch.setattr(FrameEncoders, "encode", lambda *x: frames.extend(x[1]) or encode(*x))
    only_scoring = {"train__epochs": 0, "train__start_from": str(model)}
    for run, videos in ((params, 3), (tiny_params(**changes | only_scoring), 2)):
        assert len(compute_features("d", run)["videos"]) == videos
        assert score(model, chunk=2, pictures=3) == live
        assert (OUT / "masks.zip").read_bytes() == masks and len(frames) == 3 * 4
    index = json.loads(Path("data/frames/d/index.json").read_text())
    one = Path("data/features/d/videos/bb.safetensors").stat().st_size
    monkeypatch.setattr(plan, "MOST_SCORED_BYTES", one)
    assert [*plan.wanted_frames(index, params)] == ["bb", "dddd"]


def test_a_training_after_a_mere_scoring_gets_its_features(tmp_path):
    # With a text encoder that is not cached: its cache alone would tell the two runs apart.
    frozen = save_frozen_encoders(tmp_path / "encoders")["model__backbone__checkpoint"]
    changes = {"model__backbone__name": "dinov2", "model__backbone__checkpoint": frozen}
    changes["train__flip"] = 0.0
    params, model = tiny_params(**changes), tmp_path / "model.safetensors"
    save_model(model, build_model(params.model, params.pipeline), model_config(params, 4))
    scoring = tiny_params(**changes | {"train__epochs": 0, "train__start_from": str(model)})
    # DVC runs compute_features again only if these differ.
    assert "frames" in plan.recipes(scoring) and plan.recipes(scoring) != plan.recipes(params)
