"""A click on the demo's page, with the published weights and real frames."""

import pytest
from fixtures.real_weights import DEFAULT, needing
from fixtures.tiny_training import ROOT
from video_tool.demo.visiting import click, mask_after, mask_it, serving, visiting
from video_tool.predict.made_clips import write_clip

from losh.core.params import ZeroShotParams
from losh.video_tool.predict.clips import open_clip
from losh.video_tool.zero_shot.model import download_size

pytestmark = [pytest.mark.slow, pytest.mark.weekly]


def test_a_click_on_the_head_removes_the_head_and_not_the_man(browser, tmp_path, monkeypatch):
    """The places of head and jacket are model-labelled."""
    with needing(*DEFAULT):
        download_size("losh_sam2", ZeroShotParams())
    frames = [frame.image for frame in open_clip(ROOT / "examples/people.mp4").frames()]
    clip = write_clip(tmp_path / "man.mp4", frames[15:17])
    with serving(clip, tmp_path, monkeypatch) as url, visiting(browser, url) as page:
        page.set_default_timeout(900_000)
        mask_it(page, "the man in black walking to the table")
        before = mask_after(page, "candidate 1")
        click(page, "removes", 420, 110)
        after = mask_after(page, "1 point")
    assert before[60, 437] and not after[60, 437]  # the head, in the next frame
    assert after[170, 440] and after.sum() > 0.75 * before.sum()
