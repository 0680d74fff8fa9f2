"""A very narrow video trains and scores, either way up."""

import numpy as np
import pytest
from fixtures.study import write_folder
from fixtures.tiny_training import constant_flow, store_dataset, tiny_raw

from losh.core.configuration import check_params
from losh.core.params import FolderParams
from losh.data.train_data import describe_train_data
from losh.evaluate.evaluation import evaluate
from losh.train.training import train

pytestmark = pytest.mark.integration


def strip(seed, is_tall):
    frames = np.random.default_rng(seed).integers(0, 255, (4, 20, 640, 3), np.uint8)
    objects = np.zeros(frames.shape[:3], np.uint8)
    objects[:, 4:16, 100:300] = 1
    return [x.swapaxes(1, 2) if is_tall else x for x in (frames, objects)]


@pytest.mark.parametrize(("base", "every"), [("sgmg", 1), ("referformer", 2)])
def test_a_very_narrow_video_trains_and_scores(base, every, tmp_path, monkeypatch):
    clips = {name: strip(i, i % 2) for i, name in enumerate("abtu")}
    rows = [f"{name},the bar,{'train' if name < 't' else 'test'},1" for name in clips]
    write_folder(tmp_path / "source", clips, rows, lambda _, t: t % every == 0)
    monkeypatch.setenv("LOSH_D", str(tmp_path / "source"))
    monkeypatch.setenv("LOSH_WORKERS", "0")
    store_dataset(tmp_path, data := tmp_path / "data", "d", FolderParams(kind="folder"))
    constant_flow(data, "d")
    describe_train_data(["d"], data / "train_data.json", data)
    values = tiny_raw({"d": {"kind": "folder"}}, model__base=base, train__epochs=1)
    values["train"] |= {"datasets": ["d"], "batch_size": 1, "steps_per_epoch": 2, "long_side": 256}
    params = check_params(values)
    train(params, tmp_path / "model", tmp_path / "metrics", data, tmp_path / "scratch")
    scores = evaluate("d", params.evaluate, data, tmp_path, tmp_path / "model/model.safetensors")
    assert scores["samples"] == 2 * every and 0 <= scores["mean_iou"] <= 1
