"""Which holes of an outline are closed, with a scripted SAM 2."""

from types import SimpleNamespace

import numpy as np
import pytest

from losh.core.media.masks import encode
from losh.video_tool.pretrained.prompts import DetectionPrompt, Prompt
from losh.video_tool.tracking.outlining import outline


@pytest.mark.parametrize(("quality", "is_closed"), [(0.95, True), (0.8, False)])
def test_only_a_sure_output_closes_a_hole_and_it_adds_nothing_outside(quality, is_closed):
    solid = np.pad(np.ones((20, 20), bool), 10)
    ring = encode(solid & ~np.pad(np.ones((8, 8), bool), 16))
    sam = SimpleNamespace(
        at_full_detail=lambda: sam,
        encode=lambda _, window: SimpleNamespace(window=window),
        redrawn=lambda *_: (ring, 0.9),
        segment=lambda *_, several: [(encode(np.ones_like(solid)), quality)],
    )
    mask, _ = outline(sam, np.zeros((40, 40, 3), np.uint8), Prompt(0, mask=ring))
    assert mask == (encode(solid) if is_closed else ring)
    held = DetectionPrompt(0, mask=ring, neighbours=(encode(np.pad(np.ones((8, 8), bool), 16)),))
    assert outline(sam, np.zeros((40, 40, 3), np.uint8), held)[0] == ring
