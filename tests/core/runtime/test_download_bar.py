"""A download from the hub takes one line, however many files and bars its client has."""

import gc

import pytest
from fixtures.local_hub import hub as hub
from huggingface_hub import constants

from losh.core.runtime.hub import fetch, fetch_model


def printed(capfd) -> list[str]:
    gc.collect()  # a bar that was left open prints now
    return "".join(capfd.readouterr()).splitlines()


@pytest.mark.parametrize("get", [fetch_model, lambda name: fetch(name, "model.safetensors")])
def test_a_large_download_prints_one_line(get, hub, capfd):
    (hub.folder / "model.safetensors").write_bytes(bytes(12_000_000))
    get("some/words")
    (line,) = printed(capfd)
    assert line.startswith("downloading some/words: 100%") and "12." in line


def test_a_small_file_and_a_cached_model_print_nothing(hub, capfd):
    (hub.folder / "model.safetensors").write_bytes(bytes(12_000_000))
    fetch("some/words", "config.json")
    assert printed(capfd) == []
    fetch_model("some/words")
    printed(capfd)
    fetch_model("some/words")
    assert printed(capfd) == []


def test_the_hubs_own_switch_still_hides_it(hub, capfd, monkeypatch):
    monkeypatch.setattr(constants, "HF_HUB_DISABLE_PROGRESS_BARS", True)
    (hub.folder / "model.safetensors").write_bytes(bytes(12_000_000))
    fetch_model("some/words")
    assert printed(capfd) == []
