"""An untrained model file of the default's form, a folder of frames, and the command."""

import shlex
from pathlib import Path

import cv2
import numpy as np
import pytest
from fixtures.scripted_model import ScriptedModel
from fixtures.small_models import save_untrained

from losh.cli import main


@pytest.fixture(scope="session")
def place(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with a model file and a clip of six frames, and no params.yaml."""
    place = tmp_path_factory.mktemp("elsewhere")
    save_untrained(place / "model.safetensors")
    (place / "clip").mkdir()
    random = np.random.default_rng(0)
    for t in range(6):
        picture = random.integers(0, 256, (64, 80, 3), np.uint8)
        cv2.imwrite(str(place / "clip" / f"{t:03d}.png"), picture)
    return place


@pytest.fixture
def scripted(tmp_path, monkeypatch):
    """The model of `command`, in an empty current folder."""
    monkeypatch.chdir(tmp_path)
    return ScriptedModel(monkeypatch)


@pytest.fixture
def command(scripted, capsys):
    """Run `losh predict` with a shell's words, expect an exit code, and return all that it says."""

    def run(words, code=0):
        try:
            main(["predict", *shlex.split(words)])
        except SystemExit as stop:
            status = stop.code
        else:
            status = 0
        said = capsys.readouterr()
        assert status == code, said.err
        return said

    return run
