"""Serve the demo's page on this machine."""

import os
import re
import shlex
import sys
import tempfile
import threading
import webbrowser
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from importlib import metadata
from pathlib import Path

from losh.core.runtime.tagger import NoTagger
from losh.errors import UserError, first_line
from losh.video_tool.demo.page import SENTENCE, build_page
from losh.video_tool.predict.model import load
from losh.video_tool.predict.predict import introduce
from losh.video_tool.predict.settings import READY_MODEL, Settings

INSTALL = "pip install 'gradio>=6.24,<7'"
VERSIONS = (6, 24), (7, 0)
"""Those of INSTALL: the first that works, and the first that is left out."""
MAX_QUEUE = 16
"""Visitors in the queue at most; one clip is masked at a time."""


def serve(
    model: Path | None,
    settings: Settings,
    host: str,
    port: int | None,
    open_browser: bool,
    max_megabytes: float,
    max_seconds: float,
    max_side: int | None = None,
) -> None:
    """Load the model, show the page, and wait until the command is stopped.

    All uploads and results are in one temporary folder, which goes with the command.

    Args:
        model: as in `losh.load`.
        port: None: the first free one from 7860.

    Raises:
        UserError: a fitting Gradio or the model is missing, or the page does not start.
    """
    _require_gradio()
    loaded = load(model, settings=settings)
    with suppress(NoTagger):  # the page has a field for the short text
        loaded.expressions(SENTENCE)  # loads the text parser: seconds that no visitor waits
    introduce(loaded, partial(print, flush=True))
    if model is None and loaded.segmenter.network:
        print(f"this is the model trained here; for any video: losh demo --model {READY_MODEL}")
    # A browser in the terminal would cover the command's own output.
    display = any(os.environ.get(name) for name in ("DISPLAY", "WAYLAND_DISPLAY"))
    with tempfile.TemporaryDirectory(prefix="losh-demo-") as folder:
        # Gradio reads both when it is imported; without the first it asks the network.
        os.environ["GRADIO_ANALYTICS_ENABLED"] = "False"
        os.environ["GRADIO_TEMP_DIR"] = f"{folder}/uploads"
        results = Path(folder) / "results"
        page = build_page(loaded, results, max_megabytes, max_seconds, max_side)
        try:
            with _starting(host, port):
                _, url, _ = page.queue(max_size=MAX_QUEUE).launch(
                    server_name=host,
                    server_port=port,
                    max_file_size=round(max_megabytes * 2**20),
                    # Nothing leaves the machine.
                    share=False,
                    enable_monitoring=False,
                    mcp_server=False,
                    run_history=False,
                    footer_links=[],
                    ssr_mode=False,
                    pwa=False,
                    quiet=True,
                    prevent_thread_lock=True,
                    **page.look,
                )
            print(f"the page is at {url} (Ctrl-C ends it)", flush=True)
            if host not in ("127.0.0.1", "localhost", "::1"):
                print(
                    f"warning: whoever reaches this machine at {host} can use the page: it has no "
                    "password and no encryption",
                    file=sys.stderr,
                )
            if open_browser and display:  # not by Gradio: the browser keeps the user's proxy
                webbrowser.open(url)
            threading.Event().wait()
        finally:
            page.close(verbose=False)


@contextmanager
def _starting(host: str, port: int | None) -> Iterator[None]:
    """Let Gradio request its own page without a proxy, and turn its failure into a UserError."""
    before = os.environ.get("no_proxy")  # it goes before NO_PROXY
    os.environ["no_proxy"] = "*"
    try:
        yield
    except Exception as error:  # Gradio raises that very class
        raise UserError(
            f"the page cannot listen at {host}:{port or 7860} ({first_line(error)})",
            "Give another --port or --host",
        ) from None
    finally:  # weights that are fetched later need the proxy
        os.environ.pop("no_proxy")
        os.environ.update({} if before is None else {"no_proxy": before})


def _require_gradio() -> None:
    """Raise a UserError with the command that installs Gradio into this very environment."""
    try:
        found = metadata.version("gradio")
    except metadata.PackageNotFoundError:
        found = ""
    if not VERSIONS[0] <= tuple(map(int, re.findall(r"\d+", found)[:2])) < VERSIONS[1]:
        what = f"another Gradio than {found}" if found else "Gradio, which is not installed"
        command = f"{shlex.quote(sys.executable)} -m {INSTALL}"
        raise UserError(f"`losh demo` needs {what}", f"Run: {command}")
