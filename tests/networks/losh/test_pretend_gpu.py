"""Real loaders, stages and predictions on a pretend GPU (fixtures/pretend_gpu.py)."""

import shutil
from contextlib import nullcontext

import numpy as np
import pytest
import torch
from fixtures.dataset_fixtures import make_a2d, make_refer_davis17
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.losh_sam2_models import save_losh_sam2_models
from fixtures.pretend_gpu import KINDS, pretend_gpu
from fixtures.ready_models import save_ready_models
from fixtures.tiny_training import prepare_dataset, store_dataset, tiny_params

import losh
from losh.core.params import PublishedParams, ZeroShotParams
from losh.core.runtime.machine import pick_device
from losh.data.train_data import describe_train_data
from losh.evaluate.evaluation import evaluate
from losh.inference.factory import make_segmenter
from losh.inference.options import Options
from losh.train.features import compute as features
from losh.train.training import train
from losh.video_tool.candidates.stored import read_candidates
from losh.video_tool.predict.clips import ArrayClip
from losh.video_tool.zero_shot.find import find_candidates

VIDEO = np.random.default_rng(0).integers(0, 255, (3, 48, 64, 3), dtype=np.uint8)
ONE_STEP = {"train__epochs": 1, "train__validation_fraction": 0.5, "evaluate__pictures": 1}
BASES = ("mttr", "referformer", "sgmg")
CASES = [
    *((base, "trained") for base in BASES),
    *((base, backbone) for base in (*BASES, "light") for backbone in ("frozen", "cached")),
]
"""The bases that take frames, with each kind of backbone that they allow."""


@pytest.fixture(params=KINDS)
def gpu(request):
    with pretend_gpu(request.param) as gpu:
        yield gpu
    assert gpu.operations > 0


@pytest.fixture(scope="module")
def frozen(tmp_path_factory):
    return save_frozen_encoders(tmp_path_factory.mktemp("encoders"))


@pytest.fixture(scope="module")
def ready(tmp_path_factory):
    root = tmp_path_factory.mktemp("ready")
    weights = save_ready_models(root) | save_losh_sam2_models(root)
    few = {"sampled_frames": 1, "key_frames": 1, "max_objects": 2, "detection_side": 64}
    return ZeroShotParams(threshold=0.0, absent_below=-99.0, sam2_side=64, **few, **weights)


@pytest.fixture(scope="module")
def windows(tmp_path_factory):
    """One annotated frame each in videos for training, validation and scoring."""
    root = tmp_path_factory.mktemp("windows")
    source = make_a2d(root / "source", train=2, test=1, num_frames=5)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LOSH_TINY", "")  # the next line sets it
        prepare_dataset(root, root / "data", "tiny", "a2d_sentences", source)
    describe_train_data(["tiny"], root / "data/train_data.json", root / "data")
    return root / "data"


def predict(model):
    frames = list(model.stream(VIDEO, ["a red square moving"], short=["a red square"]))
    assert [frame.masks.shape for frame in frames] == [(1, 48, 64)] * 3


@pytest.mark.integration
@pytest.mark.parametrize(("base", "backbone"), CASES)
def test_a_base_trains_is_scored_and_predicts(base, backbone, frozen, windows, tmp_path, gpu):
    data, scratch = shutil.copytree(windows, tmp_path / "data"), tmp_path / "scratch"
    changes = ({} if backbone == "trained" else frozen) | ONE_STEP | {"model__base": base}
    params = tiny_params(**changes, train__cache_features=backbone == "cached")
    index = features.compute_features("tiny", params, data, scratch)
    assert bool(index["videos"]) == (backbone == "cached")
    summary = train(params, data / "model", tmp_path, data, scratch)
    assert summary["loss"]["consistency"] > 0 and summary["validation"]
    assert evaluate("tiny", params.evaluate, data, tmp_path)["samples"] > 0
    if backbone != "cached":  # a user's video has no cache
        predict(losh.load(data / "model/model.safetensors", settings=losh.Settings(chunk=2)))


@pytest.mark.integration
def test_a_text_encoder_trains_in_fp16_with_checkpointed_blocks(
    windows, tmp_path, gpu, monkeypatch
):
    monkeypatch.setattr("losh.train.trainer.INITIAL_SCALE", 1.0)  # or the one step is dropped
    changes = {"text_encoder_learning_rate": 1e-4, "precision": "fp16", "checkpoint_blocks": True}
    params = tiny_params(**ONE_STEP, **{f"train__{key}": x for key, x in changes.items()})
    assert train(params, tmp_path, tmp_path, windows, tmp_path / "scratch")["loss"]["total"] > 0


@pytest.fixture(scope="module")
def davis(tmp_path_factory):
    root = tmp_path_factory.mktemp("davis")
    source = make_refer_davis17(root / "source", train=1, val=1, num_frames=3)
    params = PublishedParams(kind="refer_davis17", source=str(source))
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LOSH_DAVIS", str(source))
        store_dataset(root, root / "data", "davis", params)
    return root / "data"


@pytest.mark.integration
def test_whole_videos_are_scored_and_refined(davis, untrained, ready, tmp_path, gpu):
    data = shutil.copytree(davis, tmp_path / "data")
    params = tiny_params(evaluate__refine="sam2", evaluate__threshold=0.0).evaluate
    assert evaluate("davis", params, data, tmp_path, untrained, ready)["samples"] > 0


@pytest.mark.integration
@pytest.mark.parametrize("model", ["clipseg", "grounded_sam2", "losh_sam2", "sam3"])
def test_candidates_are_found(model, davis, ready, tmp_path, gpu):
    data = shutil.copytree(davis, tmp_path / "data")
    find_candidates("davis", model, ready, data, tmp_path / "scratch")
    (found,) = map(read_candidates, data.glob("candidates/davis/*.gz"))
    assert any(any(one.masks) for candidates in found.values() for one in candidates)


@pytest.mark.integration
def test_losh_sam2_predicts(ready, gpu):
    tracker = make_segmenter("losh_sam2", gpu.device, Options(zero_shot=lambda: ready)).tracker
    frames = list(tracker.start(ArrayClip(VIDEO), [("a red person moving", "a red person")]))
    assert len(frames) == 3 and any(found.mask((48, 64)).any() for _, (found,) in frames)


@pytest.mark.parametrize(
    ("mistake", "refused_by"),
    [
        (lambda x: x + torch.ones(2), KINDS),
        (lambda x: torch.cat([x, torch.ones(2)]), KINDS),
        (lambda x: torch.ones(2)[x.long()], KINDS),
        (lambda x: torch.nn.Linear(2, 2)(x), KINDS),
        (lambda x: (x * 2).numpy(), KINDS),
        (lambda x: x.double(), ["mps"]),
        (lambda x: torch.nn.Linear(2, 2).to(x.device)(x[torch.arange(2)]).cpu().double(), []),
    ],
)
@pytest.mark.parametrize("kind", KINDS)
def test_the_pretence_refuses_what_a_gpu_does(kind, mistake, refused_by):
    outcome = pytest.raises(AssertionError, match="test: ") if kind in refused_by else nullcontext()
    with outcome, pretend_gpu(kind):
        mistake(torch.ones(2).to(pick_device()))
