"""The recipe my_videos with real weights, on a striped patch that is painted into real frames."""

import numpy as np
import pytest
from fixtures.real_weights import DEFAULT, needing
from fixtures.study import my_videos, run_study, subjects_of, write_folder
from fixtures.tiny_training import ROOT

import losh
from losh.core.media.j_and_f import j_and_f
from losh.networks.pretrained.frozen.named import frozen_weights
from losh.video_tool.predict.clips import open_clip
from losh.video_tool.zero_shot.model import download_size

pytestmark = [pytest.mark.integration, pytest.mark.weekly]

QUICK = {"key_frames": 1}


def painted(images, seed):
    """Paint two patches into each frame but the last; return the frames and their masks.

    A third patch of another colour is not meant, which only the labels can teach.
    """
    rng, frames = np.random.default_rng(seed), np.stack(images)
    objects = np.zeros(frames.shape[:3], np.uint8)
    y, x = np.indices(frames.shape[1:3]) / frames.shape[1]
    for frame, mask in zip(frames[:-1], objects, strict=False):
        decoy = np.hypot(x - 0.5, (y - 0.2) / 1.5) < 0.11
        frame[decoy] = np.where(np.sin(90 * (x - y))[decoy, None] > 0, (60, 150, 220), 230)
        for centre in rng.uniform(0.15, 0.3), rng.uniform(0.7, 0.85):
            mask[np.hypot(x - centre, (y - rng.uniform(0.3, 0.7)) / 1.5) < 0.12] = 1
        frame[mask > 0] = np.where(np.sin(90 * (x + y))[mask > 0, None] > 0, (190, 150, 60), 70)
    return frames, objects


@pytest.fixture(scope="module")
def study(tmp_path_factory):
    root = tmp_path_factory.mktemp("study")
    changes = {"train__short_side": 192, "train__epochs": 1, "zero_shot__key_frames": 1}
    params = my_videos(root, **changes, train__batch_size=4, train__steps_per_epoch=150)
    with needing(*DEFAULT, params.model.backbone.checkpoint):
        download_size("losh_sam2", params.zero_shot)
        assert all(weights.folder for weights in frozen_weights(params.model))
    images = [f.image[:384, 250:634] for f in open_clip(ROOT / "examples/people.mp4").frames()]
    clips = {"a": painted(images[0:10:2], 0), "b": painted(images[1:11:2], 1)}
    clips["v"] = painted(images[12:14], 2)
    rows = ["a,the gaskets,train,1", "b,the gaskets,train,1", "v,the gaskets,valid,1"]
    write_folder(root / "clips", clips, rows)
    run_study(root, params)
    model = losh.load(
        root / "data/model/model.safetensors", settings=losh.Settings(zero_shot=QUICK)
    )
    return root, model, painted(images[17:20], 3)


def test_a_new_object_is_learnt_and_left_empty_where_it_is_absent(study):
    root, model, (frames, objects) = study
    assert subjects_of(root)["gasket"]["choice"]["uses_head"]
    both, left = model.segment(frames, ["the gaskets", "the gasket on the left"])
    for t in (0, 1):
        assert np.mean(j_and_f(both[t], objects[t] > 0)) > 0.8
        assert j_and_f(left[t], (objects[t] > 0) & (np.arange(384) < 192))[0] > 0.8
    assert not both[2].any()


def test_an_old_object_is_not_forgotten(study):
    _, model, (frames, _) = study
    untrained = losh.load("losh_sam2", settings=losh.Settings(zero_shot=QUICK))
    kept = model.segment(frames[2:], "the man")
    assert kept.mean() > 0.05 and (kept == untrained.segment(frames[2:], "the man")).all()
