"""Serve the demo's page in the test's process, and use it as a visitor does."""

import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from fixtures.two_halves import half
from PIL import Image

import losh
from losh.video_tool.demo.page import build_page

LEFT, RIGHT, TOP = half((64, 80), False), half((64, 80), True), half((80, 64), False).T
LONG, SHORT = (f"#{name} textarea, #{name} input" for name in ("long", "short"))
SLIDER = "#moment input[type=number]"


@contextmanager
def serving(example: Path, folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """Yield the address of a page for `losh_sam2` that takes 1 s, and has its files in `folder`."""
    monkeypatch.setenv("GRADIO_ANALYTICS_ENABLED", "False")
    monkeypatch.setenv("GRADIO_TEMP_DIR", str(folder / "uploads"))
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    monkeypatch.setattr("losh.video_tool.demo.page.REAL_EXAMPLE", (example, "the square"))
    pytest.importorskip("gradio", reason="Gradio is not installed: pip install '.[demo]'")
    blocks = build_page(losh.load("losh_sam2"), folder / "results", 1, 1, None)
    _, url, _ = blocks.launch(
        server_name="127.0.0.1", prevent_thread_lock=True, ssr_mode=False, **blocks.look
    )
    try:
        yield url
    finally:
        blocks.close()


@contextmanager
def visiting(browser: Any, url: str) -> Iterator[Any]:
    """Yield the page, opened by a new visitor."""
    with browser.new_page(viewport={"width": 1200, "height": 900}) as page:
        page.set_default_timeout(120_000)
        page.goto(url)
        yield page


def says(page: Any, message: str) -> None:
    """Wait for a message."""
    page.locator("#message", has_text=message).wait_for()


def mask_after(page: Any, message: str) -> np.ndarray:
    """Wait for a message; return the last mask of the zip that the page then offers."""
    says(page, message)
    with page.expect_download() as download:
        page.locator("#masks a[download]").first.click()
    with zipfile.ZipFile(download.value.path()) as archive:
        last = max(name for name in archive.namelist() if name.endswith(".png"))
        return np.asarray(Image.open(archive.open(last))) > 0


def mask_it(page: Any, sentence: str = "the square") -> None:
    """Mask the clip, and wait for the frame that takes clicks."""
    page.locator(LONG).fill(sentence)
    with redrawn(page):
        page.click("#run")


@contextmanager
def redrawn(page: Any) -> Iterator[None]:
    """After the block, wait for another picture of the frame."""
    before = page.evaluate("document.querySelector('#frame img')?.getAttribute('src')")
    yield
    page.locator(f"#frame img:not([src='{before}'])").wait_for()


def press(page: Any, mode: str, x: int, y: int) -> None:
    """Click a pixel of the frame."""
    page.locator("#mode label", has_text=mode).click()
    image = page.locator("#frame img")
    box = image.bounding_box()
    width, height = image.evaluate(
        "async one => (await one.decode(), [one.naturalWidth, one.naturalHeight])"
    )
    scale = min(box["width"] / width, box["height"] / height)
    left, top = (box["width"] - width * scale) / 2, (box["height"] - height * scale) / 2
    image.click(position={"x": left + x * scale, "y": top + y * scale})


def click(page: Any, mode: str, x: int, y: int) -> None:
    """Click a pixel of the frame, and wait until the page has drawn it again."""
    with redrawn(page):
        press(page, mode, x, y)


def upload(page: Any, path: Path) -> None:
    """Send a file by the button."""
    with page.expect_file_chooser() as chooser:
        page.click("#upload")
    chooser.value.set_files(str(path))


def shows_clip(page: Any, path: Path) -> None:
    """Wait until the player has a picture of that upload."""
    page.wait_for_function(
        "name => (v => v?.src.includes(name) && v.videoWidth > 0)"
        "(document.querySelector('#clip video'))",
        arg=path.stem,
    )


def exported(page: Any, label: str) -> Path:
    """Export in a format, and return the download."""
    page.locator("#form label", has_text=label).click()
    page.click("#export")
    name = {"Cut-out, PNGs": "cutout.zip", "COCO": "coco.json"}[label]
    with page.expect_download() as download:
        page.locator(f"#exported a[download='{name}']").click()
    return download.value.path()
