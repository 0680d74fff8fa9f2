"""scripts/tutorials/make_jhmdb_pairs.py, on drawn clips in JHMDB's layout."""

import runpy
import shutil

import numpy as np
import pandas as pd
import pytest
from fixtures.dataset_fixtures import one_line_error, write_table
from fixtures.repository import ROOT
from PIL import Image
from scipy.io import savemat

from losh.data.datasets.published.jhmdb_sentences import part_of
from losh.data.download.check_folder import check_folder

SCRIPT = runpy.run_path(str(ROOT / "scripts/tutorials/make_jhmdb_pairs.py"))


@pytest.fixture
def source(tmp_path):
    """Twelve clips, whose sentences say which half they are of. The person is at the right edge."""
    root, rows = tmp_path / "jhmdb", [("video_id", "query")]
    mask = np.zeros((24, 320, 7), np.uint8)
    mask[4:20, 300:310] = 1
    for number in range(12):
        action, person = ("run", "sit")[number % 2], ("man", "woman")[number // 2 % 2]
        name, half = f"film{number}_{action}_f", part_of(f"film{number}") == "test"
        rows.append((name, f"a {person} is {action}ing in {'test' if half else 'dev'}"))
        for kind in ("Rename_Images", "puppet_mask"):
            (root / kind / action / name).mkdir(parents=True)
        savemat(root / "puppet_mask" / action / name / "puppet_mask.mat", {"part_mask": mask})
        for t in range(7):
            frame = Image.fromarray(np.maximum(255 * mask[..., t], 8 * number)).convert("RGB")
            frame.save(root / "Rename_Images" / action / name / f"{t + 1:05d}.png")
    write_table(root / "jhmdb_annotation.txt", rows)
    return root


def test_the_halves_stay_apart_and_the_set_tells_the_actions(source, tmp_path):
    SCRIPT["make_jhmdb_pairs"](source, out := tmp_path / "out")
    assert not check_folder(out).faults
    table = pd.read_csv(out / "expressions.csv", keep_default_na=False)
    words = table["expression"].str.split(expand=True)
    assert (words[5].replace("dev", "train") == table["split"]).all()
    actions = words[3].groupby([table["set"], table["video"]]).nunique().groupby("set").unique()
    assert actions.map(list).to_dict() == {"": [2], "other_action": [2], "same_action": [1]}
    mask = np.array(Image.open(out / "masks/test_000/2.png"))
    frame = np.array(Image.open(out / "videos/test_000/2.jpg"))[..., 0]
    assert mask[10, [175, 192 + 175]].tolist() == [1, 2] and ((frame > 128) == (mask > 0)).all()


def test_an_incomplete_dataset_leaves_nothing(source, tmp_path):
    shutil.rmtree(source / "puppet_mask")
    with one_line_error("lacks JHMDB's masks"):
        SCRIPT["make_jhmdb_pairs"](source, tmp_path / "out")
    assert [path.name for path in tmp_path.iterdir()] == ["jhmdb"]
