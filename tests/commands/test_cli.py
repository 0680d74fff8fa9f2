"""What `losh` does for every command: help of one screen, and names in any locale."""

import os
import signal
import subprocess
import sys
import time

import pytest
from typer.main import get_command
from video_tool.predict.made_clips import picture, write_clip

from losh.cli import app, main


def test_predicts_help_fits_one_screen_and_names_every_option(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")
    main(["predict", "--help"])
    short = capsys.readouterr().out
    main(["predict", "--help-all"])
    whole = capsys.readouterr().out
    assert len(short.splitlines()) <= 24 and max(map(len, short.splitlines())) <= 80
    for param in get_command(app).commands["predict"].params[2:]:
        assert param.opts[0] in short and " ".join(param.help.split()[:2]) in whole


def test_ctrl_c_in_a_finaliser_still_ends_the_command(monkeypatch, request):
    class Interrupted:
        def __del__(self):
            signal.raise_signal(signal.SIGINT)

    def command(*_, **__):
        Interrupted()
        for _ in range(200):
            time.sleep(0.05)

    before = signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job has none
    request.addfinalizer(lambda: signal.signal(signal.SIGINT, before))
    monkeypatch.setattr("losh.cli.app", command)
    with pytest.raises(SystemExit, match="130"):
        main(["recipe"])


def test_an_ascii_locale_escapes_a_letter(tmp_path):
    (tmp_path / "expressions.csv").write_text("video,expression,split\ncafé,a,train\n", "utf-8")
    plain = {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
    command = [sys.executable, "-m", "losh.cli", "check-data", str(tmp_path)]
    done = subprocess.run(command, env=os.environ | plain, capture_output=True, text=True)
    assert "caf\\xe9" in done.stdout and done.returncode == 1 and "Traceback" not in done.stderr


@pytest.mark.integration
def test_an_accented_file_name_works_in_an_ascii_locale(tmp_path):
    (tmp_path / "clips").mkdir()
    write_clip(tmp_path / "clips/café.mp4", [picture(48, 64, 0)])
    (tmp_path / "t.csv").write_text("video,expression\ncafé,the ring\n", "utf-8")
    program = (
        "import pytest, losh.cli, fixtures.scripted_model as scripted\n"
        "scripted.ScriptedModel(pytest.MonkeyPatch()); losh.cli.main()"
    )
    words = "predict clips --table t.csv --dataset données --rle {video}.json"
    plain = {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
    env = os.environ | plain | {"PYTHONPATH": os.pathsep.join(sys.path)}
    subprocess.run(
        [sys.executable, "-c", program, *words.split()], env=env, cwd=tmp_path, check=True
    )
    assert "café,the ring" in (tmp_path / "données/expressions.csv").read_text("utf-8")
    assert '"clips/café.mp4"' in (tmp_path / "café.json").read_text("utf-8")


def test_parse_shows_a_reading_below_each_sentence(capsys):
    main(["parse", "the two leftmost nuclei"])
    sentence, reading = capsys.readouterr().out.split("\n", 1)
    assert sentence == "the two leftmost nuclei" and "nucleus" in reading
