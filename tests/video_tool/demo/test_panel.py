"""The panel for corrections on a page of the user's own, which handles each click itself."""

import json
from fractions import Fraction

import numpy as np
import pytest
from fixtures.two_halves import TwoHalves
from video_tool.predict.made_clips import source

import losh
from losh.core.media.masks import encode_mask
from losh.video_tool.demo.masking import export, mask_clip
from losh.video_tool.demo.search import Result, Search
from losh.video_tool.predict.clips import open_clip
from losh.video_tool.pretrained.prompts import Prompt


@pytest.fixture
def gr():
    return pytest.importorskip("gradio", reason="Gradio is not installed: pip install '.[demo]'")


def test_show_fills_the_panel_and_on_click_gives_each_choice(gr, clip, monkeypatch):
    from losh.video_tool.demo.correction import CorrectionPanel

    video = open_clip(clip)
    (ranking,) = TwoHalves(monkeypatch).propose(video, [("the square", "square")])
    search = Search(str(clip), "the square", "square", ranking)
    with gr.Blocks(analytics_enabled=False) as page:
        panel = CorrectionPanel(lambda path: video)
        panel.on_click(lambda *given: given, outputs=panel.outputs)
    values = panel.show(search, video)
    assert values[panel.search] is search and set(values) <= set(panel.outputs)
    assert np.array_equal(values[panel.frame], next(video.frames()).image)

    calls = {event.targets[0][0]: event.fn for event in page.fns.values()}
    assert np.array_equal(
        calls[panel.slider._id](search, 4)[panel.frame], [*video.frames()][4].image
    )
    wanted = (panel.gallery, 1, ranking.options[1]), (panel.frame, [7, 9], Prompt(4, point=(7, 9)))
    for component, index, target in wanted:
        click = gr.SelectData(component, {"index": index, "value": None})
        *texts, _, choice = calls[component._id](search, 4, click)
        assert texts == [str(clip), "the square", "square"] and choice.target == target


def test_masks_of_the_stored_size_are_drawn_on_the_stretched_frame(gr, tmp_path, monkeypatch):
    from losh.video_tool.demo.correction import CorrectionPanel

    tracker = TwoHalves(monkeypatch)
    path = source(str(tmp_path / "wide.mp4"), sample_aspect_ratio=Fraction(3, 2))
    video, said = open_clip(path), ("the square", "square")
    notes = mask_clip(losh.load("losh_sam2"), path, *said, tmp_path, 9)
    results = (Result((), tmp_path, *notes),)
    with gr.Blocks(analytics_enabled=False):
        panel = CorrectionPanel(lambda path: video)
    shown = panel.show(Search(str(path), *said, *tracker.propose(video, [said]), results), video)
    drawn = (shown[panel.frame] != next(video.frames()).image).any(2)
    assert drawn.shape == (48, 96) and drawn[:, :48].all() and not drawn[:, 50:].any()
    coco = json.loads(export(video, tmp_path, "COCO instances", False, "ours")[0].read_text())
    assert coco["annotations"][0]["bbox"] == [0, 0, 32, 48]


def test_a_search_and_a_chosen_candidate_show_a_frame_that_has_the_mask(gr, clip, monkeypatch):
    from losh.video_tool.demo import correction

    masks = np.zeros((6, 64, 80), bool)
    masks[2, :2], masks[3:5, :30] = True, True  # it enters, is seen, and has left
    monkeypatch.setattr(correction, "stored_masks", lambda _: [*map(encode_mask, masks)])
    video, said = open_clip(clip), ("the square", "square")
    (ranking,) = TwoHalves(monkeypatch).propose(video, [said])
    search = Search(str(clip), *said, ranking, (Result((1,), clip.parent, [], None),))
    with gr.Blocks(analytics_enabled=False) as page:
        panel = correction.CorrectionPanel(lambda path: video)
        panel.connect(lambda search, *_: search, lambda _: {}, None, outputs=panel.outputs)
        shown = panel.after_search(search, video)
    assert shown[panel.shown_frame] == shown[panel.slider].value == 3
    assert (shown[panel.frame] != [*video.frames()][3].image).any()

    pick = {event.targets[0][0]: event.fn for event in page.fns.values()}[panel.gallery._id]
    click = gr.SelectData(panel.gallery, {"index": 1, "value": None})
    assert [pick(search, t, False, click)[panel.slider] for t in (0, 4, 5)] == [3, 4, 3]
