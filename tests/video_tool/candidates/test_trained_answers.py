"""What is done with the trained chooser's answer: refusal, false members, and exact geometry."""

from dataclasses import replace
from math import log
from types import SimpleNamespace

import numpy as np
import pytest
import torch

from losh.core.media.masks import box_of, encode
from losh.core.params import ZeroShotParams
from losh.video_tool.candidates import trained
from losh.video_tool.candidates.candidate import Candidate
from losh.video_tool.candidates.regions import Region
from losh.video_tool.chooser.answers import Answer
from losh.video_tool.chooser.appearance import CUES
from losh.video_tool.chooser.presence import WEIGHTS, Evidence


def candidate(left, label="dog", score=1.0, side=10, frames=(0,), **cues):
    pixels = np.zeros((40, 200), bool)
    pixels[5 : 5 + side, left : left + side] = True
    regions = [
        Region(t, encode(pixels), score, 0.1, (0, 0), False, 0, 0, np.ones(1), label)
        for t in frames
    ]
    return replace(Candidate.of(regions, 2), cues=cues or {"classed": 1})


@pytest.fixture
def choose(monkeypatch):
    """The network answers as it is told, and SigLIP's cues are 0 but for `kind`."""

    def run(text, candidates, says, present=0.9, kind=0.0, **params):
        def cues_of(looks, *_):
            return np.tile([kind * (name == "kind") for name in CUES], (len(looks), 1))

        network = SimpleNamespace(base=SimpleNamespace(probes=torch.zeros(1)))
        loaded = network, None, {"pipeline": {"crop_side": 0}}
        said = Answer(np.array(says, float), present, several=sum(says) > 1)
        monkeypatch.setattr(trained.TrainedChooser, "loaded", lambda _: loaded)
        monkeypatch.setattr(trained.TrainedChooser, "_appearance", lambda _, shown, *rest: shown)
        monkeypatch.setattr(trained, "load_matcher", lambda *_: SimpleNamespace(caption=None))
        monkeypatch.setattr(trained, "cues_of", cues_of)
        monkeypatch.setattr(trained, "answer", lambda *_: [said])
        chooser = trained.TrainedChooser(ZeroShotParams(**params), torch.device("cpu"), None)
        frames = dict.fromkeys((0, 1), SimpleNamespace(image=np.zeros((40, 200, 3))))
        chosen = chooser.choose((text, text), candidates, frames).chosen
        return sorted(box_of(one.mask)[0] for one in chosen)

    return run


def hit(left, odds):
    """A goat that the phrase detector has found with these log odds."""
    searched = np.exp((odds - Evidence(0.01, 1, 0, 0).odds) / WEIGHTS[2])
    return candidate(left, "goat", found=0.5, phrase_score=0.01, searched=searched)


@pytest.mark.parametrize(
    ("odds", "present", "absent_below", "fits"),
    [
        (-2, 0.9, -12, False),
        (-2, 0.9, -13.9, False),
        (-2, 0.9, -14.1, True),
        (-0.5, 0.1, -13, False),
        (-0.5, 0.1, -14, True),
        (-40, 0.0, -999, True),
        (-40, 0.0, -1000, True),
    ],
)
def test_a_lower_threshold_refuses_less(choose, odds, present, absent_below, fits):
    chosen = choose("the goat", [hit(0, odds)], [1], present, absent_below=absent_below)
    assert bool(chosen) == fits


@pytest.mark.parametrize(("absent_below", "fits"), [(-12, True), (-10, True), (-8, False)])
def test_a_higher_threshold_refuses_more(choose, absent_below, fits):
    assert bool(choose("the dog", [candidate(0)], [1], absent_below=absent_below)) == fits


@pytest.mark.parametrize(
    ("text", "count", "odds", "kind", "fits"),
    [
        ("the goats", 6, 1 / 5, 0, True),
        ("the goats", 6, 1 / 7, 0, False),
        ("the goats", 3, 1 / 2, 0, False),
        ("the goats", 6, 1 / 5, -1, False),
        ("a goat", 6, 1 / 5, 0, False),
    ],
    ids=["many", "too weak", "too few", "unlike", "singular"],
)
def test_the_weak_hits_of_a_plural_add_up(choose, text, count, odds, kind, fits):
    hits = [hit(20 * i, log(odds)) for i in range(count)]
    assert bool(choose(text, hits, [1] * count, kind=kind)) == fits


def test_what_no_detector_takes_for_the_kind_does_not_add_up(choose):
    others = [candidate(20 * i, "dog", classed=1, found=0, searched=10) for i in range(9)]
    assert -log(9) < Evidence(0, 10, 0, 0).odds < 0
    assert not choose("the goats", others, [1] * 9)


@pytest.mark.parametrize(
    ("text", "label", "scores", "kind", "says", "chosen"),
    [
        ("all the people", "person", (1, 0.8), -0.6, [1, 1], [0]),
        ("all the people", "person", (1, 0.8), 0, [1, 1], [0, 50]),
        ("all the people", "person", (1, 0.95), -2, [1, 1], [0, 50]),
        ("all the people", "person", (0.8, 0.8), -0.6, [1, 1], [0, 50]),
        ("all the chairs", "chair", (1, 0.8), -0.6, [1, 1], [0, 50]),
        ("the person in red", "person", (1, 0.8), -0.6, [0, 1], [50]),
    ],
    ids=["signboard", "looks like one", "hidden", "none sure", "things", "one object"],
)
def test_a_plural_leaves_out_a_person_that_both_networks_doubt(
    choose, text, label, scores, kind, says, chosen
):
    candidates = [
        candidate(left, label, score) for left, score in zip((0, 50), scores, strict=True)
    ]
    assert choose(text, candidates, says, kind=kind) == chosen


NETWORK = [180]
DOGS = [
    candidate(0, score=0.5),
    *(candidate(left, side=side) for left, side in ((20, 12), (50, 25), (90, 18), (130, 8))),
    candidate(180, "cat"),
]


@pytest.mark.parametrize(
    ("text", "chosen"),
    [
        ("the second dog from the left", [50]),
        ("the first three dogs from the right", [50, 90, 130]),
        ("the two largest dogs", [50, 90]),
        ("all the dogs except the largest", [20, 90, 130]),
        ("all but the two largest dogs", [20, 130]),
        ("the four dogs", [20, 50, 90, 130]),
        ("the sixth dog from the left", []),
        ("the two dogs", NETWORK),
        ("the smallest dog", NETWORK),
        ("the second brown dog from the left", NETWORK),
        ("the second puppy from the left", NETWORK),
        ("the two dogs next to the cat", NETWORK),
    ],
)
def test_counts_ranks_and_exceptions_are_exact_among_the_sure(choose, text, chosen):
    assert choose(text, DOGS, [0, 0, 0, 0, 0, 1], kind=-1) == chosen


def test_a_rank_beyond_the_objects_gets_a_note_and_can_be_forced(choose, capfd):
    text, says = "the sixth dog from the left", [0, 0, 0, 0, 1, 0]
    assert choose(text, DOGS, says, kind=-1, absent_below=-1000) == [130]
    assert text in capfd.readouterr().err


def test_tracklets_that_are_never_seen_together_are_not_counted(choose):
    dogs = [candidate(0), candidate(50, frames=(1,)), candidate(100, frames=(0, 1))]
    assert choose("the second dog from the left", dogs, [0, 0, 1]) == [100]
