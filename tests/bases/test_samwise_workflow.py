"""SAMWISE's recipe for MeViS in small, from a released RefCOCO file to scores and masks."""

import argparse
import json
import shutil
from unittest.mock import patch

import pytest
import torch
import transformers
from fixtures.dataset_fixtures import one_line_error, write_video
from fixtures.launched_training import finished, start_training, stopped_at
from fixtures.mevis_fixture import make_mevis
from fixtures.parity_samwise import checkpoint, video
from fixtures.pretend_gpu import KINDS, pretend_gpu
from fixtures.tiny_training import ROOT, prepare_dataset, tiny_params
from safetensors.torch import load_file, save_file

import losh
from losh.bases.released.convert import import_checkpoint, import_released
from losh.bases.samwise.sam2 import Sam2, _random
from losh.cli import main
from losh.core.dotted import flat
from losh.core.media.stores import FrameStore
from losh.core.params import BackboneParams
from losh.core.recipes import recipe_values
from losh.data.train_data import describe_train_data
from losh.errors import UserError
from losh.evaluate.evaluation import evaluate
from losh.networks.losh.checkpoint import read_model_file, save_model
from losh.networks.losh.text_encoder import EMBEDDED
from losh.train.building import initial_network, model_config
from losh.train.training import train

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def place(tmp_path_factory):
    """A folder with a tiny MeViS, both encoders, and an imported RefCOCO model."""
    root = tmp_path_factory.mktemp("samwise")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LOSH_TINY", "")
        prepare_dataset(root, root / "data", "tiny", "mevis", make_mevis(root / "source"))
        index = root / "data/frames/tiny/index.json"
        index.write_text(json.dumps(json.loads(index.read_text()) | {"window": 6}))
        describe_train_data(["tiny"], root / "data/train_data.json", root / "data")
        content = {"model": checkpoint("refcoco"), "args": argparse.Namespace(num_frames=1)}
        torch.save(content, root / "start.pth")
        config = import_released(content)[0].text_encoder.model.config
        shutil.copytree(EMBEDDED, root / "text")
        transformers.RobertaModel(config).save_pretrained(root / "text")
        import_checkpoint(root / "start.pth", root / "start.safetensors", str(root / "text"))
        save_sam2(root / "sam2", read_model_file(root / "start.safetensors")[1])
        yield root


def save_sam2(folder, start):
    """Write a whole SAM 2 that has the backbone's weights of a model file."""
    sam = _random("sam2_t")
    with patch("losh.bases.samwise.sam2._random", return_value=sam):  # both share their layers
        backbone = Sam2(BackboneParams(name="sam2_t", checkpoint=None), object_score=False)
    names = backbone.state_dict()
    backbone.load_state_dict({name: start[f"base.backbone.{name}"] for name in names})
    sam.save_pretrained(folder)


def changes_of(place, **more):
    """Return the recipe's values, in small, as changes to `tiny_params`."""
    recipe = flat(recipe_values("losh_samwise_mevis", ROOT / "recipes"))
    ours = {k: x for k, x in recipe.items() if k.startswith(("model.", "samwise.", "train."))}
    ours |= {
        "model.backbone.name": "sam2_t",
        "model.backbone.checkpoint": str(place / "sam2"),
        "model.text_encoder": str(place / "text"),
        "samwise.side": 64,
        "train.start_from": str(place / "start.safetensors"),
        "train.datasets": ["tiny"],
        "train.short_side": 64,
        "train.long_side": 64,
        "train.batch_size": 2,
        "train.steps_per_epoch": 2,
        "train.milestones": [1],
        "frames.window": 6,
    }
    return {key.replace(".", "__"): value for key, value in (ours | more).items()}


def run(place, out, **more):
    params = tiny_params(**changes_of(place, **more))
    return train(params, out / "model", out / "metrics", place / "data", out / "scratch")


@pytest.fixture(scope="module")
def trained(place):
    return run(place, place / "first"), place / "first"


def test_only_the_adapters_train_and_a_saved_state_holds_no_frozen_weight(place, trained):
    summary, out = trained
    assert {"focal", "dice", "correction", "intersection", "consistency"} <= summary["loss"].keys()
    before, after = (
        read_model_file(x)[1] for x in (place / "start.safetensors", out / "model/last.safetensors")
    )
    moved = {name.split(".")[1] for name in before if not torch.equal(before[name], after[name])}
    assert moved == {"adapters", "prompt"}
    sam = load_file(place / "sam2/model.safetensors")
    token = after["base.backbone.object_score.token.weight"]
    assert torch.equal(token, sam["mask_decoder.obj_score_token.weight"])
    assert after["base.adapters.0.up.norm.num_batches_tracked"] == 4  # not the trial of the memory
    (state,) = out.glob("scratch/train/*/state.pt")
    assert state.stat().st_size < 1.05 * 3 * 4 * summary["parameters"]["trained"]


def test_a_stopped_training_resumes_to_the_same_bytes(place, trained, tmp_path):
    with stopped_at(1):
        run(place, tmp_path)
    run(place, tmp_path, **{"train.checkpoint_blocks": True})
    ours, theirs = (load_file(x / "model/last.safetensors") for x in (tmp_path, trained[1]))
    assert not [name for name in ours if not torch.equal(ours[name], theirs[name])]


def test_two_processes_normalise_and_learn_as_one_with_the_whole_batch(place, tmp_path):
    changes = {"samwise.dropout": 0.0, "train.micro_batch": 2, "train.steps_per_epoch": 1}
    run(place, tmp_path / "one", **changes)
    two = start_training(tmp_path / "two", place / "data", changes_of(place, **changes),
                         LOSH_PROCESSES="2")  # fmt: skip
    assert "2 process(es)" in finished(two)
    states = [next(tmp_path.glob(f"{x}/scratch/train/*/state.pt")) for x in ("one", "two")]
    one, two = (torch.load(path, weights_only=True) for path in states)
    for name in (name for name in one["model"] if "running" in name):
        torch.testing.assert_close(two["model"][name], one["model"][name], atol=1e-4, rtol=1e-4)
    first, second = (
        torch.cat([x["exp_avg"].flatten() for x in state["optimizer"]["state"].values()])
        for state in (one, two)
    )
    assert (first - second).norm() < 0.02 * first.norm()


def test_it_is_scored_on_whole_videos(place, trained, tmp_path):
    params = tiny_params(**changes_of(place)).evaluate
    model = trained[1] / "model/model.safetensors"
    scores = evaluate("tiny", params, place / "data", tmp_path, model, scratch=tmp_path / "scratch")
    assert FrameStore(place / "data/frames/tiny").index["protocol"] == "mevis"
    assert 0 <= scores["j_and_f"] <= 1 and (place / "data/evaluate/tiny/submission.zip").is_file()


def test_a_folder_of_sam2_is_judged_by_its_weights(place, tmp_path):
    def start_from(start, folder):
        changes = {
            "train.start_from": str(start),
            "model.backbone.checkpoint": folder and str(folder),
        }
        return initial_network(tiny_params(**changes_of(place, **changes)))[0]

    released, copy = place / "start.safetensors", shutil.copytree(place / "sam2", tmp_path / "copy")
    network = start_from(released, place / "sam2")
    network.base.backbone.skips[0].bias.data.add_(1)  # as a training with a backbone's rate
    config = model_config(tiny_params(**changes_of(place)), 6)
    save_model(tuned := tmp_path / "tuned.safetensors", network, config, probe=False)
    start_from(tuned, copy)

    weights = load_file(place / "sam2/model.safetensors")
    weights["mask_decoder.conv_s1.bias"] = weights["mask_decoder.conv_s1.bias"] + 1
    save_file(weights, copy / "model.safetensors", {"format": "pt"})
    for start, may_be_null in ((released, False), (tuned, True)):
        with pytest.raises(UserError, match="not made from these weights") as error:
            start_from(start, copy)
        assert ({"model.backbone.checkpoint": None} in error.value.fixes) == may_be_null
    with one_line_error("object score", "samwise.object_score"):
        start_from(released, None)


def test_weights_of_another_size_are_refused(place):
    with one_line_error("not SAM 2 of the size sam2_b"):
        Sam2(BackboneParams(name="sam2_b", checkpoint=str(place / "sam2")), object_score=True)


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_it_trains_and_predicts_on_a_pretend_gpu(kind, place, tmp_path):
    with pretend_gpu(kind) as gpu:
        summary = run(place, tmp_path, **{"train.steps_per_epoch": 1, "train.batch_size": 1})
        model = losh.load(tmp_path / "model/model.safetensors")
        frames = [*model.stream(video(10, 30, 40)[0], ["a red circle"], short=["a circle"])]
    assert gpu.operations > 0 and summary["loss"]["consistency"] > 0
    assert [frame.masks.shape for frame in frames] == [(1, 30, 40)] * 10


def test_losh_predict_says_that_it_keeps_the_models_chunks(trained, tmp_path, capsys):
    write_video(clip := tmp_path / "clip.mp4", video(3, 32, 48)[0])
    model, masks = trained[1] / "model/model.safetensors", tmp_path / "masks"
    words = ["a red circle", "--short", "a circle", "--chunk", "2"]
    main(["predict", str(clip), *words, "--model", str(model), "--masks", str(masks)])
    assert "reads 8 frame(s) at a time: --chunk changes nothing" in capsys.readouterr().out
    assert len([*masks.rglob("*.png")]) == 3
