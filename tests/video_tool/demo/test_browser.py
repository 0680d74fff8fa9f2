"""`losh demo` in a real browser (Chromium, headless): a clip, a sentence, masks, mistakes, and
nothing left behind. Skipped where Gradio, Playwright or Chromium is missing.
"""

import io
import os
import re
import signal
import subprocess
import sys
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from video_tool.predict.made_clips import write_clip

pytestmark = pytest.mark.slow
WAIT = 180_000  # ms: a browser beside other work on two cores


@pytest.fixture(scope="module")
def server(untrained: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, Path]]:
    """The page's address, and the folder in which it keeps all its files."""
    pytest.importorskip("gradio", reason="Gradio is not installed: pip install '.[demo]'")
    folder = tmp_path_factory.mktemp("temporary")
    command = [sys.executable, "-m", "losh.cli", "demo", "--model", str(untrained), "--no-browser"]
    command += ["--max-megabytes", "0.2", "--max-seconds", "2", "--rule", "mean"]
    # Reached through a proxy, the page would be somewhere else than on this machine.
    quiet = {key: value for key, value in os.environ.items() if not key.lower().endswith("_proxy")}
    process = subprocess.Popen(
        command, stdout=subprocess.PIPE, env={**quiet, "TMPDIR": str(folder)}, text=True
    )
    assert process.stdout is not None
    printed = "".join(iter(lambda: _line(process), ""))
    assert "knows no people" in printed
    yield re.search(r"http://127\.0\.0\.1:\d+/", printed)[0], folder
    process.send_signal(signal.SIGTERM)
    assert process.wait(60) == 128 + signal.SIGTERM
    assert list(folder.iterdir()) == []


def _line(process: subprocess.Popen) -> str:
    """A line of what the command says; nothing after the page's address."""
    if getattr(process, "told", False):
        return ""
    line = process.stdout.readline()
    process.told = "http://" in line  # type: ignore[attr-defined]
    return line


@pytest.fixture
def page(server: tuple[str, Path], browser: Any) -> Iterator[Any]:
    """The page, opened; it must ask nobody but its own server."""
    url, _ = server
    page = browser.new_page(viewport={"width": 1200, "height": 900}, accept_downloads=True)
    page.set_default_timeout(WAIT)
    asked: list[str] = []
    page.on("request", lambda request: asked.append(request.url))
    page.goto(url)
    page.wait_for_function(f"{SHORT} != ''")
    yield page
    page.close()
    assert all(request.startswith((url, "data:", "blob:")) for request in asked)


SHORT = "(document.querySelector('#short textarea, #short input')?.placeholder ?? '')"
"""The short text that was made of the sentence."""


def _box(page: Any, name: str) -> Any:
    return page.locator(f"#{name} textarea, #{name} input")


def _upload(page: Any, path: Path) -> None:
    with page.expect_file_chooser() as chooser:
        page.click("#upload")
    chooser.value.set_files(str(path))
    page.wait_for_function(f"document.querySelector('#clip video')?.src.includes('{path.stem}')")


def _plays(page: Any, name: str) -> bool:
    """Whether a video has its picture's size and a length, and plays on."""
    page.wait_for_function(f"document.querySelector('#{name} video')?.readyState >= 2")
    return page.evaluate(
        f"""async () => {{
            const video = document.querySelector('#{name} video');
            video.muted = true;
            await video.play();
            return video.videoWidth > 0 && video.duration > 0.1;
        }}"""
    )


def test_an_upload_is_masked(page, clip, tmp_path):
    _upload(page, clip)
    _box(page, "long").fill("the large red square that moves left")
    page.wait_for_function(f"{SHORT} == 'the large red square'")
    _box(page, "short").fill("the square")
    _box(page, "long").fill("")
    _box(page, "long").press_sequentially("the large blue square that moves down")
    page.wait_for_function(f"{SHORT} == 'the large blue square'")
    assert _box(page, "short").input_value() == ""  # it was of the other sentence
    _box(page, "short").fill("the square")
    page.click("#run")
    page.wait_for_function("document.querySelector('#message')?.innerText.includes('masked 6')")
    assert _plays(page, "overlay") and _plays(page, "streams")
    with page.expect_download() as download:
        page.locator("#masks a[download]").first.click()
    download.value.save_as(tmp_path / "masks.zip")
    with zipfile.ZipFile(io.BytesIO((tmp_path / "masks.zip").read_bytes())) as archive:
        assert "png/00005.png" in archive.namelist()
        assert b'"short": "the square"' in archive.read("scores.json")


def test_a_file_beyond_the_limit_is_refused_by_the_server(page, server, tmp_path):
    noise = np.random.default_rng(0).integers(0, 256, (10, 240, 320, 3), np.uint8)
    large = write_clip(tmp_path / "large.mp4", list(noise))
    assert large.stat().st_size > 0.2 * 2**20
    page.locator("#clip button[aria-label='Clear']").click()
    page.locator("#clip input[type=file]").set_input_files(str(large))
    page.wait_for_function("document.body.innerText.includes('maximum allowed size')")
    done = page.request.post(
        server[0] + "gradio_api/upload",
        multipart={"files": {"name": "a.mp4", "mimeType": "video/mp4", "buffer": bytes(300_000)}},
    )
    assert done.status == 413
