"""The shipped chooser, with the real frozen networks: on made-up scenes and on the example clip."""

import shutil

import numpy as np
import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.phrasings import CASES, wrong
from fixtures.tiny_training import ROOT, SHARED
from PIL import Image

import losh
from losh.bases.objects.files import load_chooser
from losh.bases.objects.words import WordVectors
from losh.core.media.masks import box_of
from losh.errors import UserError
from losh.masking.candidates.trained import EMBEDDED
from losh.networks.pretrained.weights import find_weights
from losh.predict.clips import open_clip
from losh.predict.predict import Session

DOGS = SHARED / "refer_davis17_mini/DAVIS/JPEGImages/480p/dogs-jump/00037.jpg"


@pytest.fixture(autouse=True)
def elsewhere(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    try:
        losh.load(device="cpu").segmenter.download_size()
    except UserError as error:
        pytest.skip(f"the weights are not cached: {error.what}")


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


def test_it_reads_phrasings_that_the_generator_lacks():
    model, config = load_chooser(EMBEDDED)
    missed = wrong(model, WordVectors(find_weights(config["model"]["text_encoder"])))
    assert len(missed) <= 0.2 * len(CASES), missed


def test_it_chooses_by_default_one_object_several_or_none(two_people):
    meant = {
        "the woman": ["left"],
        "the man in black": ["right"],
        "the person who is not in black": ["left"],
        "both people": ["left", "right"],
        "the horse": [],
    }
    rankings = losh.load(device="cpu").candidates(two_people, list(meant))
    for ranking, sides in zip(rankings, meant.values(), strict=True):
        found = ["left" if box_of(one.mask)[0] < 300 else "right" for one in ranking.chosen]
        assert sorted(found) == sides, ranking.sentence
        assert all(one.label == "person" for one in ranking.chosen)


@pytest.mark.skipif(not DOGS.is_file(), reason="DAVIS is not in ../shared/data")
def test_a_figure_too_small_to_tell_is_not_ruled_out_by_its_sex():
    """SigLIP takes the woman between the two dogs for a man."""
    picture = np.array(Image.open(DOGS))[None]
    model = losh.load(device="cpu")
    alone, joined = model.candidates(picture, ["the woman", "the woman and the dogs"])
    assert [one.label for one in alone.chosen] == ["person"]
    assert sorted(one.label for one in joined.chosen) == ["dog", "dog", "person"]


def test_a_users_file_or_the_rules_take_its_place(tmp_path, untrained, two_people):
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
