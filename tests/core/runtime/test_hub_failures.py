"""Each way in which a download fails is one line with its remedy. The hub is a local server."""

import errno
from types import SimpleNamespace

import pytest
from fixtures.local_hub import hub as hub
from huggingface_hub import constants

from losh.core.runtime.hub import MODEL, fetch, fetch_model, model_size
from losh.errors import UserError
from losh.video_tool.predict.predict import introduce

NAME = "some/model"
pytestmark = pytest.mark.usefixtures("impatient")


@pytest.fixture
def impatient(monkeypatch, tmp_path):
    monkeypatch.setattr("huggingface_hub.utils._http.time.sleep", lambda _: None)
    monkeypatch.setenv("HF_XET_CLIENT_RETRY_MAX_ATTEMPTS", "1")
    monkeypatch.setenv("HF_XET_CLIENT_RETRY_BASE_DELAY", "1ms")
    monkeypatch.setenv("HF_XET_TELEMETRY_ENABLED", "0")
    monkeypatch.setenv("HF_XET_CACHE", str(tmp_path / "xet"))


def failure(download):
    with pytest.raises(UserError) as caught:
        download()
    (line,) = str(caught.value).splitlines()
    assert NAME in line
    return line


@pytest.mark.parametrize("status", [403, 429, 500])
@pytest.mark.parametrize("download", [lambda: fetch(NAME, MODEL), lambda: fetch_model(NAME)])
def test_a_failure_of_xet_names_the_way_around_it(hub, monkeypatch, status, download):
    hub.xet = status
    monkeypatch.setattr(constants, "HF_HUB_DISABLE_XET", False)
    assert "HF_HUB_DISABLE_XET=1" in failure(download)
    monkeypatch.setattr(constants, "HF_HUB_DISABLE_XET", True)
    assert fetch(NAME, MODEL).read_bytes() == (hub.folder / MODEL).read_bytes()


@pytest.mark.parametrize(("status", "remedy"), [(429, "wait"), (503, "later"), (404, "the name")])
def test_a_refusal_of_the_hub_has_its_own_remedy(hub, status, remedy):
    hub.failures = [status] * 100
    assert remedy in failure(lambda: fetch(NAME, MODEL))


def test_a_full_disk_and_offline_mode_are_not_blamed_on_the_network(hub, monkeypatch):
    def fill(*_, **__):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr("huggingface_hub.file_download.http_get", fill)
    assert "HF_HOME" in failure(lambda: fetch(NAME, MODEL))
    monkeypatch.setattr(constants, "HF_HUB_OFFLINE", True)
    assert "Unset HF_HUB_OFFLINE" in failure(lambda: fetch(NAME, MODEL))


def test_a_failed_question_about_the_size_stops_nothing(hub):
    hub.failures, said = [429], []
    segmenter = SimpleNamespace(download_size=lambda _: model_size(NAME))
    introduce(SimpleNamespace(trained_on="", segmenter=segmenter), said.append)
    assert not hub.failures and "downloads" in said[-1]
    assert (fetch_model(NAME) / MODEL).is_file()
