"""A click on the demo's page, with the published weights and real frames."""

import numpy as np
import pytest
from fixtures.real_weights import DEFAULT, needing
from fixtures.tiny_training import ROOT
from video_tool.demo.visiting import (
    SLIDER,
    click,
    mask_after,
    mask_it,
    press,
    redrawn,
    serving,
    visiting,
)
from video_tool.predict.made_clips import write_clip

from losh.core.params import ZeroShotParams
from losh.video_tool.predict.clips import open_clip
from losh.video_tool.zero_shot.model import download_size

pytestmark = [pytest.mark.slow, pytest.mark.weekly]


@pytest.fixture
def page(browser, tmp_path, monkeypatch):
    """The page, with a man masked in two frames. All places below are model-labelled."""
    with needing(*DEFAULT):
        download_size("losh_sam2", ZeroShotParams())
    frames = [frame.image for frame in open_clip(ROOT / "examples/people.mp4").frames()]
    clip = write_clip(tmp_path / "man.mp4", frames[15:17])
    with serving(clip, tmp_path, monkeypatch) as url, visiting(browser, url) as page:
        page.set_default_timeout(900_000)
        mask_it(page, "the man in black walking to the table")
        yield page


def test_a_click_on_the_head_removes_the_head_and_not_the_man(page):
    before = mask_after(page, "candidate 1")
    click(page, "removes", 420, 110)
    after = mask_after(page, "1 point")
    assert before[60, 437] and not after[60, 437]  # the head, in the next frame
    assert after[170, 440] and after.sum() > 0.75 * before.sum()


def test_the_newest_click_wins_and_the_rest_of_the_mask_stays(page):
    before = mask_after(page, "candidate 1")  # as all masks here, of the second frame
    screen, table, head = [(50, 70), (42, 85)], [(480, 110), (495, 100)], [(420, 110), (424, 100)]
    pairs = [(screen, "adds", "removes"), (table, "adds", "removes"), (head, "removes", "adds")]
    for i, ((first, second), mode, opposite) in enumerate(pairs):
        press(page, mode, *first)
        assert (mask_after(page, f"{2 * i + 1} point") != before).sum() > 1000
        press(page, opposite, *second)
        assert np.array_equal(mask_after(page, f"{2 * i + 2} points"), before)

    click(page, "removes", 390, 350)  # a leg
    after = mask_after(page, "7 points")
    assert not after[380, 440] and np.array_equal(after[:250], before[:250])
    with redrawn(page):
        page.locator(SLIDER).fill("1")
    press(page, "adds", 440, 380)
    assert (mask_after(page, "8 points") != before).sum() < 0.02 * before.sum()

    with redrawn(page):
        page.locator(SLIDER).fill("0")
    press(page, "selects another", 400, 200)
    anew = mask_after(page, "the object of 1 point")
    assert anew.any(1).argmax() <= before.any(1).argmax() + 2, "the head is not cut flat"
    assert (anew & before).sum() > 0.9 * before.sum()
