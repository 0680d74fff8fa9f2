"""`losh doctor`, `losh --version`, `losh --help`: from any folder; wrong options."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from losh.cli import main
from losh.commands.doctor import next_command
from losh.data.datasets.sources import variable_of

ROOT = Path(__file__).parents[2]


@pytest.mark.parametrize("unbuffered", ["", "1"])
@pytest.mark.parametrize("words", [["--help"], ["doctor"]])
@pytest.mark.integration
def test_a_reader_that_goes_ends_it_quietly(words, unbuffered):
    """`losh ... | head -1`: no traceback, whoever notices it first."""
    reading, writing = os.pipe()
    os.close(reading)
    done = subprocess.run(
        [sys.executable, "-m", "losh.cli", *words],
        stdout=writing,
        stderr=subprocess.PIPE,
        env={**os.environ, "PYTHONUNBUFFERED": unbuffered},
    )
    os.close(writing)
    assert done.returncode in (1, 141) and done.stderr == b""


def test_check_says_what_is_here_and_the_next_command(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    main(["doctor"])
    said = capsys.readouterr().out
    assert "not a clone of the repository" in said and "--model FILE" in said.splitlines()[-1]
    for name in ("dvc.yaml", "params.yaml", "requirements.lock"):
        (tmp_path / name).touch()
    (tmp_path / "data" / "raw" / "mine").mkdir(parents=True)
    (tmp_path / "data" / "raw" / "mine" / "dataset.json").touch()
    main(["doctor"])
    rows = dict(line.split("  ", 1) for line in capsys.readouterr().out.splitlines())
    rows = {name.strip(): value.strip() for name, value in rows.items()}
    assert rows["data/raw"] == "mine" and rows["data/flow"] == "nothing yet"
    assert rows["model"].endswith("is missing") and rows["next"].startswith("make run")
    assert rows["data/sources"] == rows["checkpoints"] == "nothing yet"
    (tmp_path / "data" / "sources" / "a2d").mkdir(parents=True)
    (tmp_path / "checkpoints").mkdir()
    (tmp_path / "checkpoints" / "first.safetensors").touch()
    (tmp_path / "params.yaml").write_text("datasets: {my-clips: {kind: folder}}")
    monkeypatch.setenv("LOSH_MY_CLIPS", "/none/there")
    main(["doctor"])
    said = capsys.readouterr().out
    assert "a2d, LOSH_MY_CLIPS (/none/there, which does not exist)" in said
    assert variable_of("my-clips") == "LOSH_MY_CLIPS" and "first.safetensors" in said
    (tmp_path / "dvc.lock").write_text("schema: '2.0'\n<<<<<<< HEAD\na: 1\n=======\n>>>>>>> b\n")
    main(["doctor"])
    assert "merge conflict" in capsys.readouterr().out.splitlines()[-1]
    (tmp_path / "dvc.lock").unlink()
    (tmp_path / "data" / "model").mkdir()
    (tmp_path / "data" / "model" / "model.safetensors").write_bytes(bytes(2**20))
    main(["doctor"])
    said = capsys.readouterr().out
    assert "model.safetensors, 1 MiB" in said and "losh predict" in said.splitlines()[-1]


@pytest.mark.parametrize(
    "words",
    [["nope"], ["predict"], ["predict", "a.mp4", "a dog", "--rule", "best"], ["doctor", "--fast"]],
)
def test_wrong_words_are_one_line_and_exit_code_1(capsys, words):
    with pytest.raises(SystemExit) as end:
        main(words)
    printed = capsys.readouterr()
    assert end.value.code == 1 and printed.out == ""
    assert printed.err.startswith("error: losh: ") and printed.err.count("\n") == 1


def test_losh_alone_shows_the_commands(capsys):
    main([])
    assert "predict" in capsys.readouterr().out


@pytest.mark.parametrize("words", [["recipe"], ["ablation", "queue"], ["ablation", "show"]])
def test_without_a_repository_it_says_so(tmp_path, monkeypatch, capsys, words):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(SystemExit) as end:
        main(words)
    said = capsys.readouterr().err
    assert end.value.code == 1 and said.count("\n") == 1 and "not a clone of the repository" in said
    assert list(tmp_path.iterdir()) == []


def test_an_empty_lock_of_dvc_is_named(tmp_path):
    lock = tmp_path / ".dvc/tmp/rwlock"
    lock.parent.mkdir(parents=True)
    lock.write_text("{}")
    assert "rwlock" not in next_command(tmp_path, [])
    lock.write_text("")
    assert next_command(tmp_path, []).startswith("rm .dvc/tmp/rwlock")


def test_a_zip_download_is_told_to_make_a_commit(tmp_path):
    def run(*command):
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)

    (tmp_path / ".dvc").mkdir()
    make = "make", "-f", ROOT / "Makefile"
    assert next_command(tmp_path, []).startswith("git init && git add")
    assert "git init && git add" in run(*make, "run").stderr
    run("git", "init")
    assert next_command(tmp_path, []).startswith("git add -A && git commit")
    assert "git commit" in run(*make, "in-git").stdout
    run(
        "git", "-c", "user.name=t", "-c", "user.email=t@x.invalid", "commit", "--allow-empty", "-mA"
    )
    assert "git" not in next_command(tmp_path, []) and "note" not in run(*make, "in-git").stdout
