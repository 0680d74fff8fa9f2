"""`losh demo` behind a proxy, which cannot reach this machine's page."""

import os
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from unittest.mock import Mock

import pytest
from fixtures.dataset_fixtures import one_line_error

from losh.video_tool.demo import server
from losh.video_tool.predict.settings import Settings

pytestmark = pytest.mark.integration


@pytest.fixture
def proxied(monkeypatch):
    """Name a proxy on this machine that refuses everything; yield what it is asked for."""
    asked = []

    class Refusing(BaseHTTPRequestHandler):
        def do_GET(self):
            asked.append(self.path)
            self.send_error(502)

        do_HEAD = do_GET

    with HTTPServer(("127.0.0.1", 0), Refusing) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{proxy.server_port}")
        monkeypatch.setenv("no_proxy", "example.invalid")
        yield asked
        proxy.shutdown()


@pytest.fixture
def serve(untrained, monkeypatch):
    """Run the demo until it would wait for visitors, when it raises KeyboardInterrupt."""
    monkeypatch.setenv("GRADIO_ANALYTICS_ENABLED", "False")
    pytest.importorskip("gradio", reason="Gradio is not installed: pip install '.[demo]'")
    waiting = Mock()
    waiting.Event().wait.side_effect = KeyboardInterrupt
    monkeypatch.setattr(server, "threading", waiting)
    return lambda: server.serve(untrained, Settings(), "127.0.0.1", None, True, 1, 9)


def test_the_page_starts_and_the_browser_and_downloads_keep_the_proxy(serve, proxied, monkeypatch):
    opened = []
    monkeypatch.setenv("DISPLAY", ":0")
    monkeypatch.setattr("webbrowser.open", lambda url: opened.append(os.environ["no_proxy"]))
    with pytest.raises(KeyboardInterrupt):
        serve()
    assert not proxied and opened == ["example.invalid"]


def test_any_failure_to_start_is_one_line(serve, monkeypatch):
    monkeypatch.setattr("gradio.Blocks.launch", Mock(side_effect=Exception("no startup events")))
    with one_line_error("no startup events", "--port"):
        serve()
