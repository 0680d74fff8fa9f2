"""Corrections by a click, in a real browser. Skipped without Gradio, Playwright or Chromium."""

import json
import zipfile

import numpy as np
import pytest
from fixtures.two_halves import TwoHalves, half
from PIL import Image

import losh
from losh.video_tool.demo.page import build_page

pytestmark = pytest.mark.slow
LEFT, RIGHT, TOP = half((64, 80), False), half((64, 80), True), half((80, 64), False).T


@pytest.fixture
def tracker(monkeypatch):
    return TwoHalves(monkeypatch)


@pytest.fixture
def page(tracker, browser, clip, tmp_path, monkeypatch):
    monkeypatch.setenv("GRADIO_ANALYTICS_ENABLED", "False")
    monkeypatch.setenv("GRADIO_TEMP_DIR", str(tmp_path / "uploads"))
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    monkeypatch.setattr("losh.video_tool.demo.page.REAL_EXAMPLE", (clip, "the square"))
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


def click(page, mode, x, y):
    """Click a pixel of the frame, and wait until the page has drawn it again."""
    page.locator("#mode label", has_text=mode).click()
    image = page.locator("#frame img")
    before, box = image.get_attribute("src"), image.bounding_box()
    scale = min(box["width"] / 80, box["height"] / 64)
    position = {"x": box["width"] / 2 + (x - 40) * scale, "y": box["height"] / 2 + (y - 32) * scale}
    image.click(position=position)
    page.locator(f"#frame img:not([src='{before}'])").wait_for()


def exported(page, label):
    page.locator("#form label", has_text=label).click()
    page.click("#export")
    name = {"Cut-out, PNGs": "cutout.zip", "COCO": "coco.json"}[label]
    with page.expect_download() as download:
        page.locator(f"#exported a[download='{name}']").click()
    return download.value.path()


def test_each_click_improves_the_mask_and_the_result_is_exported(page, tracker):
    page.locator("#long textarea, #long input").fill("a unicorn")
    page.click("#run")
    assert not mask_after(page, "nothing fits").any()
    page.locator("#candidates img").nth(1).click()
    assert (mask_after(page, "candidate 2 of 2") == RIGHT).all()

    first = page.locator("#frame img").get_attribute("src")
    page.locator("#moment input[type=number]").fill("4")
    page.locator(f"#frame img:not([src='{first}'])").wait_for()
    click(page, "adds", 20, 16)
    assert mask_after(page, "corrected by 1 point in frame 4").all()
    click(page, "removes", 60, 48)
    assert (mask_after(page, "2 points") == TOP).all()
    _, added, removed = tracker.followed[-1]
    assert added.point == pytest.approx((20, 16), abs=2) and not added.exclude
    assert removed.point == pytest.approx((60, 48), abs=2) and removed.exclude

    runs = len(tracker.followed)
    page.locator("#invert input").check()
    with zipfile.ZipFile(exported(page, "Cut-out, PNGs")) as archive:
        assert ((np.asarray(Image.open(archive.open("00005.png")))[..., 3] > 0) == ~TOP).all()
    coco = json.loads(exported(page, "COCO").read_text())
    assert coco["annotations"][5]["bbox"] == [0, 32, 80, 32]
    assert coco["videos"][0]["file_name"] == "six.mp4", "no folder of this machine"
    page.click("#undo")
    assert mask_after(page, "1 point").all() and len(tracker.followed) == runs

    click(page, "selects another", 10, 10)
    assert (mask_after(page, "the object of 1 point") == LEFT).all()
    assert page.locator("#mode input:checked").input_value() == "adds"
    click(page, "draws a box", 70, 50)
    click(page, "draws a box", 50, 10)
    assert mask_after(page, "1 box and 1 point").all()
    assert tracker.followed[-1][1].box == pytest.approx((50, 10, 70, 50), abs=2)

    page.locator("#candidates img").nth(0).click()
    assert (mask_after(page, "candidate 1 of 2") == LEFT).all()
    page.locator("#join input").check()
    page.locator("#candidates img").nth(1).click()
    assert mask_after(page, "candidates 1, 2 of 2").all() and tracker.searches == 1
