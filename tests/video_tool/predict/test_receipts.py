"""A batch skips a video only if it would write the same again, or the user has corrected it."""

import json
import shutil
from dataclasses import fields
from pathlib import Path

import pytest
from fixtures.two_halves import TwoHalves
from video_tool.predict.made_clips import picture, write_clip

from losh.cli import main
from losh.core.runtime.manifests import write_manifest
from losh.video_tool.predict.outputs import OutputPaths
from losh.video_tool.predict.predict import Request, Session
from losh.video_tool.predict.receipts import Receipts


@pytest.fixture(autouse=True)
def clips(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("clips").mkdir()
    write_clip(Path("clips/a.mp4"), [picture(48, 64, t) for t in range(3)])


@pytest.fixture
def is_redone(command):
    return lambda options: "1 masked" in command(f"clips ring {options}").out


@pytest.mark.parametrize(
    "output",
    ["--masks m/{video}", "--matte {video}.mp4", "--yolo y/{video}", "--coco {video}.json"],
)
def test_another_sentences_output_is_noticed(command, is_redone, output):
    both = f"--scores s/{{video}}.json {output}"
    assert is_redone(both) and not is_redone(both)
    command(f"clips/a.mp4 pieces {output}")
    assert is_redone(both) and not is_redone(both)


def test_a_lost_frame_and_equal_masks_of_another_sentence_are_noticed(command, is_redone):
    options = "--masks m --dataset d --cutout 'c/{sentence}'"
    assert is_redone(options)
    for lost in ("m/a/00001.png", "c/ring/a/00000.png"):
        Path(lost).unlink()
        assert is_redone(options) and Path(lost).exists()
    command("clips/a.mp4 'another ring' --dataset d")
    assert is_redone(options) and "another" in Path("d/expressions.csv").read_text()


@pytest.mark.parametrize("option", ["--model", "--chooser"])
def test_a_hub_model_counts_by_owner_and_commit(is_redone, monkeypatch, option):
    commit = "1" * 40
    monkeypatch.setattr("losh.core.runtime.hub.fetch", lambda name, file: Path(commit, file))
    ours, theirs = (f"--masks m {option} hf://{owner}/model" for owner in ("our", "their"))
    assert is_redone(ours) and not is_redone(ours)
    assert is_redone(theirs)
    commit = "2" * 40
    assert is_redone(theirs) and not is_redone(theirs)


def test_weights_in_a_folder_and_parameters_count(is_redone):
    Path("sam").mkdir()
    Path("params.yaml").write_text("zero_shot: {sam2: sam}")
    assert is_redone("--masks m") and not is_redone("--masks m")
    Path("sam/model.safetensors").write_text("new")
    assert is_redone("--masks m")
    Path("params.yaml").write_text("zero_shot: {sam2: sam, close_ups: true}")
    assert is_redone("--masks m") and is_redone("--masks m --key-frames 9")


@pytest.mark.parametrize(("option", "value"), [("--quality", "best"), ("--chooser", "rules")])
def test_a_folder_with_the_name_of_a_value_holds_no_weights(is_redone, option, value):
    Path(value).mkdir()
    options = f"--masks {value} {option} {value}"
    assert is_redone(options)
    Path(value, "notes.txt").write_text("mine")
    assert not is_redone(options)


def test_every_field_of_a_request_and_the_code_count(monkeypatch):
    package = Path("package/__init__.py")
    package.parent.mkdir()
    monkeypatch.setattr("losh.__file__", str(package))
    given = {"path": Path("clips/a.mp4"), "sentences": ["a"], "files": OutputPaths(rle=Path("r"))}

    def is_done(**changed):
        return not Receipts(session).missing(Request(**given | changed)).requested()

    session = Session(None, None, print)
    Path("r").write_text("masks")
    write_manifest(Path("r"))
    Receipts(session).write(Request(**given))
    assert is_done() and not is_done(path=Path(shutil.copy("clips/a.mp4", "b.mp4")))
    for name in {field.name for field in fields(Request)} - {"path", "files"}:
        assert not is_done(**{name: "other"}), name
    package.write_text("a new release")
    assert not is_done()


def test_a_correction_outlasts_the_batch_until_the_question_changes(monkeypatch, capsys):
    TwoHalves(monkeypatch)

    def run(words):
        main(["predict", *words.split(), "--short=dog", "--dataset", "d", "--coco", "c.json"])
        return Path("d/masks/a.json").read_text(), Path("c.json").read_text()

    first, corrected = run("clips dog"), run("clips/a.mp4 dog --pick 2")
    assert first != corrected == run("clips dog") == run("clips dog --quality best")
    assert "are kept" in capsys.readouterr().out
    assert run("clips dog --overwrite") == first
    run("clips/a.mp4 dog --pick 2")
    again, before = (json.loads(one[1])["annotations"] for one in (run("clips cat"), first))
    assert again == [row | {"expressions": ["cat"]} for row in before]
