"""`losh demo` after the README's steps: it names the one command that is missing."""

import shlex
import sys
import tomllib
from importlib import metadata
from pathlib import Path

import pytest

from losh.cli import main
from losh.video_tool.demo import server
from losh.video_tool.predict.settings import DEFAULT_MODEL

PROJECT = tomllib.loads((Path(__file__).parents[3] / "pyproject.toml").read_text())["project"]


def installed(monkeypatch, gradio):
    def version(name, usual=metadata.version):
        if name == "gradio" and not gradio:
            raise metadata.PackageNotFoundError(name)
        return gradio if name == "gradio" else usual(name)

    monkeypatch.setattr(metadata, "version", version)


@pytest.mark.parametrize("gradio", [None, "5.49.1", "6.9.0", "7.0.0rc1"])
def test_without_its_gradio_it_names_the_command_for_this_environment(monkeypatch, capsys, gradio):
    installed(monkeypatch, gradio)
    with pytest.raises(SystemExit, match="1"):
        main(["demo", "--model", "losh_sam2"])
    (line,) = capsys.readouterr().err.splitlines()
    wanted = [sys.executable, "-m", "pip", "install", *PROJECT["optional-dependencies"]["demo"]]
    assert shlex.split(line.partition("Run: ")[2]) == wanted


def test_with_the_model_of_a_run_it_names_the_one_for_any_video(
    monkeypatch, capsys, tmp_path, untrained
):
    def stop(*_):
        raise SystemExit(0)

    installed(monkeypatch, "6.24.0")
    monkeypatch.setattr(server, "build_page", stop)
    monkeypatch.chdir(tmp_path)
    DEFAULT_MODEL.parent.mkdir(parents=True)
    DEFAULT_MODEL.symlink_to(untrained)
    with pytest.raises(SystemExit, match="0"):
        main(["demo"])
    assert "losh demo --model losh_sam2" in capsys.readouterr().out
