"""scripts/tutorials/make_larynx.py, on a drawn dataset in the layout of Vocalfolds."""

import runpy

import numpy as np
import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.repository import ROOT
from PIL import Image

SCRIPT = runpy.run_path(str(ROOT / "scripts/tutorials/make_larynx.py"))


@pytest.fixture
def source(tmp_path):
    """Stripes of void, vocal folds and other tissue; one frame of each part that is taken."""
    classes = Image.fromarray(np.tile(np.uint8([0, 1, 2]), (3, 1)))
    for sequence, (_, part) in SCRIPT["CLIPS"].items():
        for kind in "img", "annot":
            (folder := tmp_path / "source" / kind / sequence).mkdir(parents=True)
            for number in range(part.start + 1):
                classes.save(folder / f"{number:04}.png")
    return tmp_path / "source"


def test_void_is_ignored_and_only_classes_that_are_seen_get_a_sentence(source, tmp_path):
    SCRIPT["make_larynx"](source, tmp_path / "out")
    mask = np.array(Image.open(tmp_path / "out/masks/patient2_seq8/60.png"))
    assert mask[0, [0, 240, 479]].tolist() == [255, 1, 0]
    rows = (tmp_path / "out/expressions.csv").read_text().splitlines()
    assert len(rows) == 9 and rows[-1] == "patient2_seq8,the vocal folds,test,1"


def test_an_incomplete_dataset_leaves_nothing(source, tmp_path):
    (source / "img/patient2/seq8/0060.png").unlink()
    with one_line_error("img/patient2/seq8"):
        SCRIPT["make_larynx"](source, tmp_path / "out")
    assert [path.name for path in tmp_path.iterdir()] == ["source"]
