"""losh_sam2 with its published weights (1.7 GB) on real frames."""

from pathlib import Path

import numpy as np
import pytest
import torch

from losh.core.media.masks import box_of
from losh.core.params import ZeroShotParams
from losh.errors import UserError
from losh.masking.zero_shot.losh_sam2 import LoshSam2
from losh.masking.zero_shot.model import download_size
from losh.networks.pretrained.siglip import load_matcher
from losh.predict.clips import ArrayClip, open_clip

PARAMS, CPU = ZeroShotParams(key_frames=1), torch.device("cpu")


@pytest.fixture(scope="module", autouse=True)
def weights():
    try:
        download_size("losh_sam2", PARAMS)
    except UserError as error:
        pytest.skip(f"the weights are not cached: {error.what}")


def test_each_sentence_gets_its_own_object():
    """Two moments of the example lie side by side. The boxes are model-labelled."""
    clip = open_clip(Path(__file__).parents[3] / "examples" / "people.mp4")
    images = [frame.image[:, 300:600] for frame in clip.frames()]
    pair = ArrayClip(np.stack([np.hstack([images[t], images[18 + t]]) for t in (0, 1)]))
    boxes = {
        "the woman in grey": (105, 15, 220, 390),
        "the man in black": (395, 0, 550, 380),
        "the person on the left": (105, 15, 220, 390),
        "the black jacket": (395, 0, 550, 235),  # no class of DETR; the black hair comes with it
    }
    *_, (_, objects) = LoshSam2(PARAMS, CPU).start(pair, [(text, text) for text in boxes])
    for (text, box), found in zip(boxes.items(), objects, strict=True):
        assert box_of(found.rles[0]) == pytest.approx(box, abs=25), text
        assert 0.4 < found.mask(pair.size).sum() / ((box[2] - box[0]) * (box[3] - box[1])) < 0.9


def test_a_sentence_beyond_the_encoders_length_gets_one_note(capfd):
    for _ in range(2):
        load_matcher(PARAMS.matcher, CPU).text("a very " * 50 + "tall man")
    (note,) = capfd.readouterr().err.splitlines()
    assert "first 64 tokens" in note
