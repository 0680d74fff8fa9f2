"""`losh probe`."""

import json
from pathlib import Path

import numpy as np
from fixtures.repository import WHOLE_PARAMS
from fixtures.tiny_training import TINY_SHAPES, store_dataset

from losh.cli import main
from losh.core.media.stores import FrameStore
from losh.core.params import MovingShapesParams
from losh.experiments import probe
from losh.inference.segmenter import SamplePrediction


def test_probe_finds_a_model_that_follows_the_action(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOSH_WORKERS", "1")
    Path("params.yaml").write_text(WHOLE_PARAMS.read_text())
    data, shapes = Path("data"), TINY_SHAPES | {"train_videos": 1, "test_videos": 3}
    store_dataset(tmp_path, data, "d", MovingShapesParams(**shapes))
    swaps = probe.find_swaps(FrameStore(data / "frames/d"), "d")
    others = {(s.video, s.instance, swap.text): swap.other for s, _, swap in swaps}

    class Follower:
        def annotated_frames(self, wanted):
            for s in wanted.samples:
                mask = wanted.truths(s)[others.get((s.video, s.instance, s.long), s.instance)][None]
                yield s, SamplePrediction(np.ones(1), mask, 0, mask)

    monkeypatch.setattr(probe, "make_segmenter", lambda *_: Follower())
    Path("model").touch()
    main(["probe", "model", "--dataset", "d"])
    scores = json.loads(Path("metrics/probe.json").read_text())["models"]["model"]["all"]
    assert [scores[name] for name in probe.MEASURES] == [1, 0, 0, 1, 1, 0, 1]
    assert scores["follows_interval"] == {"low": 1, "high": 1}
