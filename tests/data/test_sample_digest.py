"""The names of scored samples and of training data follow their contents."""

import numpy as np
import pytest
from fixtures.dataset_fixtures import write_palette, write_video
from fixtures.own_folder_fixture import ROWS, clip_of, make_own_folder, write_rows
from fixtures.tiny_training import TINY_FRAMES, store_dataset, tiny_params
from PIL import Image

from losh.core.params import FolderParams
from losh.data.sample_digest import name_training_data
from losh.evaluate.evaluation import evaluate

pytestmark = pytest.mark.integration


def test_each_name_changes_with_its_own_data_alone(tmp_path, monkeypatch, untrained):
    folder, runs = make_own_folder(tmp_path / "clips"), []
    monkeypatch.setenv("LOSH_WORKERS", "0")
    monkeypatch.setenv("LOSH_TINY", str(folder))

    def changed():
        root = tmp_path / str(len(runs))
        store_dataset(root, root / "data", "tiny", FolderParams(kind="folder"))
        options = tiny_params().evaluate.model_copy(update={"pictures": 0})
        scores = evaluate("tiny", options, root / "data", root / "metrics", untrained)
        runs.append(scores["scored_samples"] | {"train": name_training_data("tiny", root / "data")})
        return {split for split in runs[0] if len({run[split] for run in runs[-2:]}) > 1}

    changed()
    assert runs[0]["test"].startswith("2 samples of 2 videos, ")
    write_rows(folder, ROWS[0], *ROWS[:0:-1])
    smaller = TINY_FRAMES.model_copy(update={"short_side": 32, "jpeg_quality": 70})
    monkeypatch.setattr("fixtures.tiny_training.TINY_FRAMES", smaller)
    assert changed() == set()
    write_palette(folder / "masks/walk/00001.png", clip_of("walk").objects[2])
    assert changed() == {"train"}
    Image.fromarray(np.uint8(255) * (clip_of("jump").objects[0] == 1)).save(
        folder / "masks/jump/0.png"
    )
    assert changed() == {"test"}
    write_rows(folder, *(row.replace("green disc", "green ball") for row in ROWS))
    assert changed() == {"train", "test"}
    write_video(folder / "videos/jump.mp4", 255 - clip_of("jump").frames)
    assert changed() == {"test"}
