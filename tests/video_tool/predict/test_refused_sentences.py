"""A sentence is refused where the model would guess at its subject, or drop some of its words."""

import shutil
from pathlib import Path

import numpy as np
import pytest
from fixtures.dataset_fixtures import one_line_error

import losh
from losh.cli import main
from losh.core.runtime.layout import DEFAULT_MODEL
from losh.data.moving_shapes import language
from losh.data.moving_shapes.scene import SHAPES
from losh.networks.losh.header import config_of
from losh.video_tool.predict.vocabulary import require_trained_subject, trained_words

FRAMES = np.zeros((1, 64, 80, 3), np.uint8)


@pytest.fixture
def workspace(place, tmp_path, monkeypatch):
    """A folder as `make run` leaves it, with a clip."""
    monkeypatch.chdir(tmp_path)
    DEFAULT_MODEL.parent.mkdir(parents=True)
    shutil.copy(place / "model.safetensors", DEFAULT_MODEL)
    for name in "ab":
        shutil.copytree(place / "clip", f"clips/{name}")


@pytest.mark.parametrize("clip", ["clips/a", "clips"])
def test_the_command_refuses_once_and_names_both_ways_on(workspace, capsys, clip):
    words = ["predict", clip, "the man next to the square", "--short=man", "--masks=m", "--end=1"]
    with pytest.raises(SystemExit):
        main(words)
    (line,) = capsys.readouterr().err.splitlines()
    assert '"man"' in line and "--model losh_sam2" in line and f"--model {DEFAULT_MODEL}" in line
    assert not Path("m").exists()
    main([*words, "--model", str(DEFAULT_MODEL)])
    assert [*Path("m").rglob("*.png")]


def test_the_library_refuses_only_an_unseen_subject_of_an_unnamed_model(workspace):
    model = losh.load(device="cpu")
    for sentence in ("the dogs", "everything except the woman", "the star and a red ball", "him"):
        with one_line_error("losh_sam2"):
            model.segment(FRAMES, sentence, short=sentence)
    for sentence in ("both shiny circles", "the star next to the man", "the left one"):
        assert model.segment(FRAMES, sentence, short=sentence).shape == (1, 64, 80)


def test_no_wording_of_moving_shapes_is_refused():
    endings = [f"with {word}" for word in language.PATTERNS.values()]
    endings += [one for some in language.MOTION_WORDS.values() for one in some]
    endings += [one for some in language.PLACE_WORDS.values() for one in some]
    endings += [f"{one} a star" for some in language.RELATION_WORDS.values() for one in some]
    for start in ("", "the orange ", "a big dotted ", "small checkered "):
        for link in {*language.LINKS}:
            for sentence in (f"{start}{x} {link} {end}" for x in SHAPES for end in endings):
                require_trained_subject(" ".join(sentence.split()), SHAPES)


def test_a_shape_with_a_verb_or_without_its_name_is_not_refused(workspace):
    model = losh.load(device="cpu")
    model.check_wording(
        ["the red shape", "the square slides to the left", "the star grows", "the star ahead"]
    )
    for sentence in ("the square table", "the star players", "the dog slides to the left"):
        with one_line_error("losh_sam2"):
            model.check_wording([sentence])


def test_the_words_of_own_clips_count_and_a_pretrained_encoder_may_know_any(workspace):
    config = config_of(DEFAULT_MODEL) | {"datasets": {"pets": "folder"}}
    assert trained_words(config) is None, "without the table nobody can tell"
    Path("data/short_text").mkdir()
    Path("data/short_text/pets.csv").write_text("split,text\ntrain,two dogs\ntest,the cat\n")
    assert {"dog", "cat", "star"} & trained_words(config) == {"dog", "star"}
    config["model"]["text_encoder"] = "roberta-base"
    assert trained_words(config) is None
    assert trained_words(config | {"datasets": {"shapes": "moving_shapes"}}) == {*SHAPES, "shape"}


def test_an_experiment_is_loaded_by_its_name(workspace, monkeypatch):
    cached = DEFAULT_MODEL.rename("0123abcd")
    names = {"seed(2)": cached}
    monkeypatch.setattr("losh.experiments.model_file.experiment_model", names.get)
    assert losh.load("seed(2)", device="cpu").name == "seed(2)"
    main(["predict", "clips", "a star", "--short=star", "--model=seed(2)", "--dataset=d"])
    assert Path("d/expressions.csv").read_text().count(",seed(2)") == 2
    with one_line_error("seed(3)", "experiment"):
        losh.load("seed(3)")


def test_a_network_refuses_a_text_of_which_it_would_read_the_beginning(place):
    model, long = losh.load(place / "model.safetensors", device="cpu"), "the red star " * 200
    for sentence, short, named in ((long, "a star", "sentence"), ("a star", long, "short")):
        with one_line_error("only the beginning", named):
            model.segment(FRAMES, sentence, short=short)


@pytest.mark.parametrize(("name", "letters"), [("sam3", 30), ("clipseg", 75)])
def test_a_pretrained_model_refuses_a_prompt_that_it_would_cut(params, name, letters):
    """The small tokenizers have a token for each letter, and two marks."""
    settings = losh.Settings(zero_shot=params.model_dump(exclude_none=True))
    model = losh.load(name, device="cpu", settings=settings)
    assert model.expressions("a" * 99, "a" * 20)
    with one_line_error("only the beginning"):
        model.expressions("a dog", "a" * (letters + 1))
