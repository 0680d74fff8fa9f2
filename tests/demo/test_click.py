"""Corrections by a click, in a real browser. Skipped without Gradio, Playwright or Chromium."""

import zipfile

import numpy as np
import pytest
from fixtures.two_halves import TwoHalves, half
from PIL import Image

import losh
from losh.demo import build_page

pytestmark = pytest.mark.slow


@pytest.fixture
def tracker(monkeypatch):
    return TwoHalves(monkeypatch)


@pytest.fixture
def page(tracker, browser, clip, tmp_path, monkeypatch):
    monkeypatch.setenv("GRADIO_ANALYTICS_ENABLED", "False")
    monkeypatch.setenv("GRADIO_TEMP_DIR", str(tmp_path / "uploads"))
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    monkeypatch.setattr("losh.demo.REAL_EXAMPLE", (clip, "the square"))
    pytest.importorskip("gradio", reason="Gradio is not installed: pip install '.[demo]'")
    blocks = build_page(losh.load("losh_sam2"), tmp_path / "results", 1, 9)
    _, url, _ = blocks.launch(
        server_name="127.0.0.1", prevent_thread_lock=True, ssr_mode=False, **blocks.look
    )
    page = browser.new_page(viewport={"width": 1200, "height": 900})
    page.set_default_timeout(120_000)
    page.goto(url)
    yield page
    page.close()
    blocks.close()


def mask_after(page, message):
    """Wait for a message; return the last mask of the zip that the page then offers."""
    page.locator("#message", has_text=message).wait_for()
    with page.expect_download() as download:
        page.locator("#masks a[download]").first.click()
    with zipfile.ZipFile(download.value.path()) as archive:
        return np.asarray(Image.open(archive.open("png/00005.png"))) > 0


def test_a_click_on_a_candidate_or_in_a_frame_changes_the_masks(page, tracker):
    page.locator("#long textarea, #long input").fill("a unicorn")
    page.click("#run")
    assert not mask_after(page, "nothing fits").any()

    page.locator("#candidates img").nth(1).click()
    assert (mask_after(page, "candidate 2 of 2") == half((64, 80), right=True)).all()

    image = page.locator("#frame img")
    first = image.get_attribute("src")
    page.locator("#moment input[type=number]").fill("4")
    page.locator(f"#frame img:not([src='{first}'])").wait_for()
    box = image.bounding_box()
    image.click(position={"x": box["width"] / 4, "y": box["height"] * 3 / 4})
    assert (mask_after(page, "point in frame 4") == half((64, 80), right=False)).all()
    assert tracker.followed[-1].point == pytest.approx((20, 48), abs=2)
    assert tracker.searches == 1
