"""losh_sam2 with its published weights (1.7 GB) on real frames."""

import json
from itertools import islice
from zipfile import ZipFile

import numpy as np
import pytest
import torch
from fixtures.real_weights import DEFAULT, needing
from fixtures.tiny_training import ROOT, SHARED
from PIL import Image

import losh
from losh.core.media.masks import box_iou, box_of, encode, mask_iou
from losh.core.params import ZeroShotParams
from losh.video_tool.candidates.candidate import ONE_OF_ALL
from losh.video_tool.predict.clips import ArrayClip, open_clip
from losh.video_tool.pretrained.prompts import Prompt
from losh.video_tool.pretrained.sam2 import Track, load_sam2
from losh.video_tool.pretrained.siglip import load_matcher
from losh.video_tool.tracking.shot_tracker import ShotTracker
from losh.video_tool.zero_shot.losh_sam2 import LoshSam2
from losh.video_tool.zero_shot.model import download_size

pytestmark = [pytest.mark.integration, pytest.mark.weekly]

PARAMS, CPU = ZeroShotParams(key_frames=1), torch.device("cpu")
PEOPLE = ROOT / "examples" / "people.mp4"


@pytest.fixture(scope="module", autouse=True)
def weights():
    with needing(*DEFAULT):
        download_size("losh_sam2", PARAMS)


def test_each_sentence_gets_its_own_object():
    """Two moments of the example lie side by side. The boxes are model-labelled."""
    clip = open_clip(PEOPLE)
    images = [frame.image[:, 300:600] for frame in clip.frames()]
    pair = ArrayClip(np.stack([np.hstack([images[t], images[18 + t]]) for t in (0, 1)]))
    boxes = {
        "the woman in grey": (105, 15, 220, 390),
        "the man in black": (395, 0, 550, 380),
        "the person on the left": (105, 15, 220, 390),
        "the black jacket": (395, 0, 550, 235),  # no class of DETR; the black hair comes with it
    }
    *_, (_, objects) = LoshSam2(PARAMS, CPU).start(pair, [(text, text) for text in boxes])
    for (text, box), found in zip(boxes.items(), objects, strict=True):
        assert box_of(found.rles[0]) == pytest.approx(box, abs=25), text
        assert 0.4 < found.mask(pair.size).sum() / ((box[2] - box[0]) * (box[3] - box[1])) < 0.9


def frames_of(path):
    return np.stack([frame.image for frame in open_clip(path).frames()])


def test_a_fast_object_stays_whole():
    """She leaves to the right, head first. The edges of her masks are model-labelled."""
    box = Prompt(0, (385, 15, 530, 395))
    found = losh.load("losh_sam2", device="cpu").track(frames_of(PEOPLE)[:5], [box])
    *_, leaning, leaving = (box_of(encode(frame.masks[0])) for frame in found)
    assert leaning[1] < 55 and leaning[2] > 640
    assert leaving[1] < 45 and leaving[2] > 760


def test_someone_who_passes_between_even_key_frames_is_found(capfd):
    frames = frames_of(PEOPLE)[:, ::2, ::2]
    clip = frames[[10] * 21 + [17, 18] + [10] * 17]
    masks = losh.load("losh_sam2", device="cpu").segment(clip, "the man")
    assert np.flatnonzero(masks.any((1, 2))).tolist() == [21, 22]
    assert "of 40 frames" in capfd.readouterr().err


NEAR_TIE = pytest.mark.xfail(
    reason="a bystander stands further right and wins by 0.01, which rounding can reverse",
    raises=AssertionError,
)


@pytest.mark.parametrize(
    "sentence",
    [
        "the man with the blue belt in the middle",
        pytest.param("the fighter on the right", marks=[NEAR_TIE, pytest.mark.weekly]),
    ],
)
def test_a_fighter_who_is_asked_for_alone_leaves_out_the_other(sentence):
    folder = SHARED / "several_objects"
    if not folder.is_dir():
        pytest.skip(f"{folder} is missing")
    with ZipFile(folder / "judo.masks.zip") as archive:
        truth = np.stack([Image.open(archive.open(name)) for name in sorted(archive.namelist())])
    settings = losh.Settings(zero_shot={"key_frames": 3})
    model = losh.load("losh_sam2", device="cpu", settings=settings)
    masks = model.segment(frames_of(folder / "judo.mp4")[:10], sentence)
    own, other = (masks[truth[:10] == number].mean() for number in (1, 2))
    assert own > 0.8 and other < 0.2


def shared_picture(name):
    if not (SHARED / name).is_file():
        pytest.skip(f"{SHARED / name} is missing")
    return np.array(Image.open(SHARED / name).convert("RGB"))[None]


@pytest.mark.parametrize("photo", ["images/50945.jpg", "images/52183.jpg"])
def test_a_small_object_wins_against_a_large_one_beside_it(photo):
    picture = shared_picture(f"small_things/{photo}")
    rows = map(json.loads, (SHARED / "small_things/things.jsonl").read_text().splitlines())
    boxes = {r["text"]: r["box"] for r in rows if r["image"] == photo}
    texts = [text for text in boxes if text.split()[1] in ("fork", "cup")]
    masks = losh.load("losh_sam2", device="cpu").segment(picture, texts)
    for text, (mask,) in zip(texts, masks, strict=True):
        x, y, width, height = boxes[text]
        assert box_iou(box_of(encode(mask)), (x, y, x + width, y + height)) > 0.5, text


def test_an_absent_noun_gets_no_mask_and_is_not_tracked(capfd, monkeypatch):
    frames, settings = frames_of(PEOPLE)[:5], losh.Settings(zero_shot={"key_frames": 2})
    model = losh.load("losh_sam2", device="cpu", settings=settings)
    monkeypatch.setattr(ShotTracker, "track", lambda *_: pytest.fail("something was tracked"))
    absent = ["the forklift", "the ladder on the left", "the record player"]
    assert not model.segment(frames, absent).any()
    assert capfd.readouterr().err.count("The nearest is candidate 1") == len(absent)
    assert model.candidates(frames, "the floor")[0].fits
    known = losh.Settings(zero_shot={"key_frames": 2, "absent_below": -1000})
    assert losh.load("losh_sam2", device="cpu", settings=known).candidates(frames, absent)[0].fits


TOO_THIN = pytest.mark.xfail(
    reason="the rope is the nearest candidate, but falls just short of counting as there",
    raises=AssertionError,
)


@pytest.mark.parametrize(
    ("video", "thing", "holder", "changes"),
    [
        ("mbike-trick", "helmet", "rider", {}),
        ("kite-surf", "rope", "man", {"absent_below": -1000}),
        pytest.param("kite-surf", "rope", "man", {}, marks=[TOO_THIN, pytest.mark.weekly]),
    ],
)
def test_a_held_object_wins_against_its_holder(video, thing, holder, changes):
    if not (clip := SHARED / f"several_objects/{video}.mp4").is_file():
        pytest.skip(f"{clip} is missing")
    model = losh.load("losh_sam2", device="cpu", settings=losh.Settings(zero_shot=changes))
    (ranking,) = model.candidates(frames_of(clip), f"the {thing} of the {holder} in black")
    assert ranking.fits and ranking.best.label == thing


def test_a_bare_plural_keeps_the_smallest_of_a_crowd():
    """She wears red and walks at the top. The box is MOT15's, in the clip's 54th frame."""
    if not (clip := SHARED / "several_objects/PETS09-S2L1.mp4").is_file():
        pytest.skip(f"{clip} is missing")
    frames = np.stack([frame.image for frame in islice(open_clip(clip).frames(), 690, 780)])
    (ranking,) = losh.load("losh_sam2", device="cpu").candidates(frames, "all the people")
    masks = [one.masks[53] for one in ranking.chosen if one.masks[53]]
    assert max(box_iou(box_of(mask), (635, 113, 656, 173)) for mask in masks) > 0.5
    assert all(ONE_OF_ALL in one.cues for one in ranking.chosen)


def test_the_larger_and_the_smaller_of_two_like_animals():
    (dog,) = shared_picture("refer_davis17_mini/DAVIS/JPEGImages/480p/dog/00000.jpg")
    smaller = np.pad(np.array(Image.fromarray(dog).resize((570, 320))), ((80, 80), (0, 0), (0, 0)))
    texts = ["the largest dog", "the bigger dog", "the smallest dog", "the smaller dog"]
    rankings = losh.load("losh_sam2", device="cpu").candidates([np.hstack([smaller, dog])], texts)
    assert [box_of(one.best.mask)[0] > 570 for one in rankings] == [True, True, False, False]


def test_pruned_memory_attention_reads_fewer_tokens_and_finds_the_same(monkeypatch):
    sam, tokens = load_sam2(PARAMS, CPU), []
    first, second = map(sam.encode, frames_of(PEOPLE)[:2])

    def mask():
        track = Track(sam, first, Prompt(0, (385, 15, 530, 395)), 2)
        track.advance(second)
        return track.mask

    layer = sam.model.memory_attention.layers[0]
    with layer.register_forward_hook(lambda *call: tokens.append(call[2].shape[-2])):
        pruned = mask()
        monkeypatch.setattr(Track, "_near", lambda *_: None)
        assert pruned and mask_iou(pruned, mask()) > 0.95
    assert len(tokens) == 2 and tokens[0] < 0.6 * tokens[1]


def test_a_sentence_beyond_the_encoders_length_gets_one_note(capfd):
    for _ in range(2):
        load_matcher(PARAMS.matcher, CPU).text("a very " * 50 + "tall man")
    (note,) = capfd.readouterr().err.splitlines()
    assert "first 64 tokens" in note
