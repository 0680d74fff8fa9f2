"""`flow.neighbours` frames on each side reach the consistency loss, each with its own flow."""

from dataclasses import replace

import numpy as np
import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.fake_estimator import FakeEstimator
from fixtures.tiny_training import TINY_FLOW, tiny_params

from losh.core.media.resizing import InputSize
from losh.data.clips.dataset import ClipDataset
from losh.data.flow import compute
from losh.train.inputs import load_train_samples


@pytest.mark.parametrize(
    ("offsets", "expected"),
    [
        ((-2, -1, 0, 1), [1, 3, 0, None]),
        ((-1, -1, 0, 1), [1, 3, None, None]),  # clamped
        ((1, 0, -2), [0, None, None, 2]),  # sparse, and backwards
    ],
)
def test_each_frame_of_the_window_is_compared_once(offsets, expected, copied_data, monkeypatch):
    monkeypatch.setattr(compute, "_new_estimator", lambda *_: FakeEstimator())
    params = TINY_FLOW.model_copy(update={"neighbours": 2})
    compute.compute_flow(
        copied_data / "frames/tiny", copied_data / "flow/tiny", params, copied_data
    )
    sample = next(s for s in load_train_samples(["tiny"], copied_data)[0] if len({*s.window}) == 4)
    window = tuple(sample.window[2] + offset for offset in offsets)
    sample = replace(sample, window=window, annotated=(offsets.index(0),))
    flow = ClipDataset(copied_data, [[sample]], InputSize(48, 64), with_flow=True)[0].flow
    assert np.where(flow["valid"], flow["neighbour"], None).tolist() == [expected]
    directions = [0 if at is None else np.sign(offsets[at]) for at in expected]
    assert np.sign(flow["forward"][0, :, 0, 0, 0]).tolist() == directions


def test_neighbours_that_no_clip_holds_are_refused():
    with one_line_error("flow.neighbours is 3", "frames.window to 7"):
        tiny_params(flow__neighbours=3)
    sparse = {"train__augmentation__clips": "sparse", "train__augmentation__reach": 1}
    with one_line_error("reach to 2"):
        tiny_params(flow__neighbours=2, **sparse)
