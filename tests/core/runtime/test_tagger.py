"""Where spaCy's model comes from; a local server with the real files stands in for the hub."""

import hashlib
import shutil
import threading
from functools import partial
from http.server import BaseHTTPRequestHandler, HTTPServer

import huggingface_hub
import pytest

from losh.core.runtime import tagger
from losh.errors import UserError


def tags():
    return [word.tag_ for word in tagger.load_tagger.__wrapped__()("the dog is running")]


@pytest.fixture
def model(monkeypatch):
    """The real model's folder, which the code no longer finds by itself."""
    folder = tagger.fetch_tagger()
    monkeypatch.setattr(tagger, "PACKAGES", ())
    monkeypatch.delenv(tagger.VARIABLE, raising=False)
    return folder


@pytest.fixture
def hub(model, tmp_path, monkeypatch):
    class Hub(BaseHTTPRequestHandler):
        requests, refused = 0, None

        def do_GET(self):
            Hub.requests += 1
            name = self.path.removeprefix("/spacy/en_core_web_sm/resolve/main/")
            content = (model / name).read_bytes()
            self.send_response(403 if name == Hub.refused else 200)
            self.send_header("X-Repo-Commit", "a" * 40)
            self.send_header("ETag", hashlib.sha256(content).hexdigest())
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            if self.command == "GET":
                self.wfile.write(content)

        do_HEAD = do_GET

    with HTTPServer(("127.0.0.1", 0), Hub) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        local = {"endpoint": f"http://127.0.0.1:{server.server_port}", "cache_dir": tmp_path}
        download = partial(huggingface_hub.hf_hub_download, token=False, **local)
        monkeypatch.setattr(huggingface_hub, "hf_hub_download", download)
        yield Hub
        server.shutdown()


def test_a_failed_download_resumes_and_then_needs_no_network(hub):
    hub.refused = "tagger/model"
    with pytest.raises(tagger.NoTagger, match=r"^.*spacy download en_core_web_sm.*$"):
        tagger.fetch_tagger()
    assert tagger.find_tagger() is None
    hub.refused = None
    tagger.fetch_tagger()
    hub.requests = 0
    assert tags() == ["DT", "NN", "VBZ", "VBG"] and hub.requests == 0


def test_a_named_folder_that_is_empty_whole_or_damaged(model, tmp_path, monkeypatch):
    monkeypatch.setenv(tagger.VARIABLE, str(tmp_path))
    with pytest.raises(UserError, match="holds no spaCy model"):
        tags()
    copy = shutil.copytree(model, tmp_path / "en_core_web_sm" / "en_core_web_sm-3.8.0")
    assert tags() == ["DT", "NN", "VBZ", "VBG"]
    (copy / "tagger" / "model").write_bytes(b"cut")
    with pytest.raises(UserError, match="cannot load"):
        tags()
