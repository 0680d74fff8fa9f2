"""The panel for corrections on a page of the user's own, which handles each click itself."""

import numpy as np
import pytest
from fixtures.two_halves import TwoHalves

from losh.networks.pretrained.prompts import Prompt
from losh.predict.clips import open_clip

gr = pytest.importorskip("gradio", reason="Gradio is not installed: pip install '.[demo]'")


def test_show_fills_the_panel_and_on_click_gives_each_choice(clip, monkeypatch):
    from losh.commands.demo.correction import CorrectionPanel, Search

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
