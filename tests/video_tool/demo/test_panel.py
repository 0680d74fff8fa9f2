"""What the panel for corrections draws, without a browser."""

import json
from fractions import Fraction

import numpy as np
import pytest
from fixtures.two_halves import TwoHalves
from video_tool.predict.made_clips import source

import losh
from losh.core.media.masks import encode_mask
from losh.video_tool.demo.masking import export, mask_clip
from losh.video_tool.demo.session import Result, Search
from losh.video_tool.predict.clips import open_clip


@pytest.fixture
def gr():
    return pytest.importorskip("gradio", reason="Gradio is not installed: pip install '.[demo]'")


def test_masks_of_the_stored_size_are_drawn_on_the_stretched_frame(gr, tmp_path, monkeypatch):
    from losh.video_tool.demo.correction import CorrectionPanel

    tracker = TwoHalves(monkeypatch)
    path = source(str(tmp_path / "wide.mp4"), sample_aspect_ratio=Fraction(3, 2))
    video, said = open_clip(path), ("the square", "square")
    notes = mask_clip(losh.load("losh_sam2"), video, *said, tmp_path)
    results = (Result((), tmp_path, *notes),)
    with gr.Blocks(analytics_enabled=False):
        panel = CorrectionPanel(lambda path: video, gr.State())
    shown = panel._draw(Search(str(path), *said, *tracker.propose(video, [said]), results), 0)
    drawn = (shown[panel.frame] != next(video.frames()).image).any(2)
    assert drawn.shape == (48, 96) and drawn[:, :48].all() and not drawn[:, 50:].any()
    coco = json.loads(export(video, tmp_path, "COCO instances", False, "ours")[0].read_text())
    assert coco["annotations"][0]["bbox"] == [0, 0, 32, 48]


def test_a_search_and_a_chosen_candidate_show_a_frame_that_has_the_mask(
    gr, clip, tmp_path, monkeypatch
):
    from losh.video_tool.demo import correction

    masks = np.zeros((6, 64, 80), bool)
    masks[2, :2], masks[3:5, :30] = True, True  # it enters, is seen, and has left
    monkeypatch.setattr(correction, "stored_masks", lambda _: [*map(encode_mask, masks)])
    video, said = open_clip(clip), ("the square", "square")
    (ranking,) = TwoHalves(monkeypatch).propose(video, [said])
    search = Search(str(clip), *said, ranking, (Result((1,), tmp_path, [], None),))
    with gr.Blocks(analytics_enabled=False) as page:
        panel = correction.CorrectionPanel(lambda path: video, gr.State())
        panel.connect(lambda search, *_: search, lambda _: {}, None, outputs=panel.outputs)
        shown = panel.after_search(search, video)
    drawn = panel._draw(search, shown[panel.slider].value)
    assert drawn[panel.shown_frame] == 3
    assert (drawn[panel.frame] != [*video.frames()][3].image).any()

    pick = {event.targets[0][0]: event.fn for event in page.fns.values()}[panel.gallery._id]
    click = gr.SelectData(panel.gallery, {"index": 1, "value": None})
    assert [pick(search, t, False, click).get(panel.slider, t) for t in (0, 4, 5)] == [3, 4, 3]
