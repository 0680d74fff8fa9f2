"""The end-point error on MovingShapes, against the flow that the generator draws."""

import json
from types import SimpleNamespace

import numpy as np
import pytest
from fixtures.tiny_training import shipped

from losh.core.params import MovingShapesParams
from losh.core.reuse.cache_key import cache_key
from losh.data.flow import quality
from losh.data.moving_shapes.generate import clip_seed, mix_of
from losh.data.moving_shapes.render import flow_between, render_clip

SHAPES = MovingShapesParams(kind="moving_shapes", seed=3, num_frames=8, height=64, width=80)
VIDEO = "ms_train_0002"


@pytest.fixture(scope="module")
def clip():
    return render_clip(clip_seed(3, "train", 2), 8, 64, 80, mix_of(SHAPES, "train", 2))


@pytest.fixture
def measured(clip, monkeypatch, tmp_path):
    """Return the metrics of a stored flow [2, h, w] from frame 4 to 3."""
    frames = SimpleNamespace(
        videos={VIDEO: {"annotated": [4]}},
        frame=lambda _, t: clip.frames[t],
        masks=lambda _, t: dict(enumerate(clip.masks[t])),
    )
    monkeypatch.setattr(quality, "FrameStore", lambda _: frames)

    def measure(flow, dataset=SHAPES):
        flows = SimpleNamespace(videos={VIDEO: {"pairs": [[4, 3]]}}, has=lambda *_: True)
        flows.flow = lambda _, source, target: flow if source > target else -flow
        monkeypatch.setattr(quality, "FlowStore", lambda _: flows)
        quality.write_flow_metrics("d", tmp_path, tmp_path, dataset)
        return json.loads((tmp_path / "d/flow.json").read_text())["flow"]["d"]

    return measure


def test_the_flow_between_two_frames_is_the_rendered_one(clip):
    for target, expected in ((5, clip.flow_forward[4]), (3, clip.flow_backward[3])):
        flow, objects = flow_between(clip.scene, 4, target)
        assert np.array_equal(flow.transpose(2, 0, 1), expected) and expected.any()
        assert np.array_equal(objects, clip.masks[4].any(0))


def test_it_is_the_distance_in_the_clips_pixels_over_the_frame_and_on_the_objects(clip, measured):
    true, objects = clip.flow_backward[3], clip.masks[4].any(0)
    found = measured(true + np.float32([3, 4])[:, None, None] * objects)
    assert found["endpoint_error_on_objects"] == 5
    assert found["endpoint_error"] == pytest.approx(5 * objects.mean(), abs=1e-4)
    assert found["zero_flow_endpoint_error"] == pytest.approx(np.hypot(*true).mean(), abs=1e-4)
    coarse = measured(np.ones((2, 16, 20), np.float32))  # a cell is 4 px
    assert coarse["endpoint_error"] == pytest.approx(np.hypot(*(true - 4)).mean(), abs=1e-4)


@pytest.mark.parametrize("dataset", [None, SHAPES.model_copy(update={"seed": 4})])
def test_other_clips_than_the_generators_have_none(dataset, clip, measured):
    found = measured(clip.flow_backward[3], dataset)
    assert "warp_error" in found and not [key for key in found if "endpoint" in key]


def test_an_edit_of_the_generator_keeps_the_flow():
    files = cache_key("compute_flow", "", shipped()).files
    assert "src/losh/data/flow/opencv.py" in files
    assert not [name for name in files if "moving_shapes" in name or "params/datasets" in name]
