"""The shipped chooser, with the real frozen networks: on made-up scenes and on the example clip."""

import shutil
from dataclasses import replace
from itertools import islice

import numpy as np
import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.phrasings import ADDED, CASES, DIRECTED, LEFT, MISSED, RIGHT, SEEDED, SIDED, ask, row
from fixtures.real_weights import DEFAULT, needing
from fixtures.tiny_training import ROOT, SHARED
from hypothesis import given, settings
from PIL import Image

import losh
from losh.core.media.masks import box_of
from losh.errors import UserError
from losh.networks.pretrained.weights import find_weights
from losh.video_tool.candidates.candidate import ONE_OF_ALL
from losh.video_tool.candidates.trained import EMBEDDED
from losh.video_tool.chooser.answers import answer
from losh.video_tool.chooser.files import load_chooser
from losh.video_tool.chooser.inputs import Question
from losh.video_tool.chooser.words import WordVectors
from losh.video_tool.predict.clips import open_clip
from losh.video_tool.predict.predict import Session
from losh.video_tool.words.wording import places_of

pytestmark = [pytest.mark.integration, pytest.mark.weekly]

DOGS = SHARED / "refer_davis17_mini/DAVIS/JPEGImages/480p/dogs-jump/00037.jpg"
CARS = SHARED / "open_clips/car-detection.mp4"
SOAPBOX = SHARED / "several_objects/soapbox.mp4"


@pytest.fixture(scope="module", autouse=True)
def weights():
    with needing(*DEFAULT):
        losh.load("losh_sam2", device="cpu").segmenter.download_size()


@pytest.fixture(scope="module")
def shipped():
    model, config = load_chooser(EMBEDDED)
    return model, WordVectors(find_weights(config["model"]["text_encoder"]))


@pytest.fixture(scope="module")
def two_people():
    """A woman in grey on the left and a man in black on the right."""
    images = [frame.image[:, 300:600] for frame in open_clip(ROOT / "examples/people.mp4").frames()]
    return np.hstack([images[0], images[18]])[None]


def test_it_is_small_and_trained_on_refcoco_alone():
    assert EMBEDDED.stat().st_size <= 5e6
    assert {*load_chooser(EMBEDDED)[1]["datasets"].values()} == {
        "refcoco",
        "refcoco_plus",
        "refcocog",
    }


@pytest.mark.parametrize(("objects", "text", "right"), CASES, ids=[text for _, text, _ in CASES])
def test_it_reads_phrasings_that_the_generator_lacks(request, shipped, objects, text, right):
    if text in MISSED:
        request.applymarker(pytest.mark.xfail(reason=MISSED[text], strict=True))
    assert ask(*shipped, objects, text, searched=not right).chosen == right


@settings(SEEDED, max_examples=60)
@given(DIRECTED, ADDED.filter(lambda added: not places_of(f"a man {added}")))
def test_it_follows_a_direction_and_its_negation(shipped, said, added):
    for motions in ([LEFT, RIGHT], [RIGHT, LEFT]):
        people = row("person", "person", motions=motions)
        meant = motions.index(RIGHT if said.heading > 0 else LEFT)
        assert ask(*shipped, people, f"{said.text()} {added}").best == meant
        assert ask(*shipped, people, f"{said.text('not')} {added}").best == 1 - meant


@settings(SEEDED, max_examples=40)
@given(SIDED)
def test_flipping_sentence_and_scene_keeps_the_answer(shipped, text):
    people = row("person", "person", "person", motions=[RIGHT, LEFT, LEFT])
    mirrored = Question(text, text, [replace(one) for one in people])
    mirrored.flip()
    first, second = answer(*shipped, [Question(text, text, people), mirrored])
    np.testing.assert_allclose(first.probabilities, second.probabilities, atol=1e-4)


def test_a_sentence_that_it_would_cut_is_refused():
    fits, cut = ("the man " + "walking " * count for count in (38, 39))
    model = losh.load("losh_sam2", device="cpu")
    with pytest.raises(UserError, match="only the beginning"):
        model.check_wording([fits, cut])
    assert model.segmenter.is_cut(cut) and not model.segmenter.is_cut(fits)


def test_it_chooses_by_default_one_object_several_or_none(two_people):
    meant = {
        "the woman": ["left"],
        "the man in black": ["right"],
        "the person who is not in black": ["left"],
        "both people": ["left", "right"],
        "the horse": [],
    }
    rankings = losh.load("losh_sam2", device="cpu").candidates(two_people, list(meant))
    for ranking, sides in zip(rankings, meant.values(), strict=True):
        found = ["left" if box_of(one.mask)[0] < 300 else "right" for one in ranking.chosen]
        assert sorted(found) == sides, ranking.sentence
        assert all(one.label == "person" for one in ranking.chosen)


@pytest.mark.skipif(not DOGS.is_file(), reason=f"{DOGS} is missing")
def test_a_figure_too_small_to_tell_is_not_ruled_out_by_its_sex():
    """SigLIP takes the woman between the two dogs for a man."""
    picture = np.array(Image.open(DOGS))[None]
    model = losh.load("losh_sam2", device="cpu")
    alone, joined = model.candidates(picture, ["the woman", "the woman and the dogs"])
    assert [one.label for one in alone.chosen] == ["person"]
    assert sorted(one.label for one in joined.chosen) == ["dog", "dog", "person"]


@pytest.mark.skipif(not SOAPBOX.is_file(), reason=f"{SOAPBOX} is missing")
def test_what_a_sentence_denies_counts_against_the_one_who_has_it():
    """The driver wears a helmet; the man who pushes from the left does not."""
    picture = next(islice(open_clip(SOAPBOX).frames(), 65, None)).image[None]
    sentences = [f"a man in a white shirt {word} a helmet" for word in ("without", "with")]
    rankings = losh.load("losh_sam2", device="cpu").candidates(picture, sentences)
    pusher, driver = (box_of(ranking.best.mask) for ranking in rankings)
    assert pusher[2] < driver[0] < 400


@pytest.mark.skipif(not CARS.is_file(), reason=f"{CARS} is missing")
def test_a_plural_takes_the_car_that_the_detector_calls_a_phone():
    frames = np.stack([frame.image for frame in open_clip(CARS).frames()])
    every, two = losh.load("losh_sam2", device="cpu").candidates(
        frames, ["all the cars", "both cars"]
    )
    assert [(one.label, one.cues[ONE_OF_ALL]) for one in every.chosen] == [("car", 4)] * 4
    assert not any(ONE_OF_ALL in one.cues for one in two.options)


def test_a_users_file_or_the_rules_take_its_place(tmp_path, monkeypatch, untrained, two_people):
    monkeypatch.chdir(tmp_path)
    own = shutil.copy(EMBEDDED, tmp_path / "mine.safetensors")
    assert losh.load(own, device="cpu").tracker.own_chooser.path == own
    assert losh.load(own, device="cpu").trained_on.endswith(f"chooser: {own}")
    assert Session(own, None, print).is_zero_shot  # so it can find "the background"
    assert not Session(untrained, None, print).is_zero_shot

    def load(**zero_shot):
        return losh.load("losh_sam2", device="cpu", settings=losh.Settings(zero_shot=zero_shot))

    assert type(load(chooser="rules").tracker.own_chooser).__name__ == "Rules"
    for chooser, cause in ((untrained, "not a chooser"), ("absent", "is missing")):
        with one_line_error(cause, "losh_objects"):
            load(chooser=str(chooser)).candidates(two_people, "the man")
    (tmp_path / "siglip").mkdir()
    with one_line_error("another zero_shot.matcher", "rules"):
        load(matcher=str(tmp_path / "siglip")).candidates(two_people, "the man")
