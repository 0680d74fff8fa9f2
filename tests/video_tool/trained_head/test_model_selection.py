"""Which model answers for a subject, from both models' J&F by clip."""

from dataclasses import asdict
from types import SimpleNamespace

import numpy as np
import pytest

from losh.video_tool.trained_head.selection import Evidence, select
from losh.video_tool.trained_head.subjects import MARGIN, Baseline, Subject
from losh.video_tool.trained_head.validation import Validation, _domain_threshold, _Score, _without

NEW = Subject([], 1, None, 0.0, False)


def clips(*pairs):
    """Each pair is the head's and the untrained model's J&F in a clip; None: not tried."""
    return Evidence(*({i: p[m] for i, p in enumerate(pairs) if p[m] is not None} for m in (0, 1)))


def selected(**evidence):
    return select(dict.fromkeys(evidence, NEW), evidence)


def by_head(**evidence):
    return [name for name, one in selected(**evidence).items() if one.uses_head]


@pytest.mark.parametrize(
    ("pairs", "uses_head"),
    [
        ([(0.786, 0.775)], True),
        ([(0.775, 0.786)] * 9, True),
        ([(0.70, 0.78)], False),
        ([(0.70, 0.78), (None, 0.4), (None, 0.5)], True),
        ([(0.70, 0.78)] * 9 + [(None, 0.4), (None, 0.5)], False),
        ([(0.70, 0.78), (None, 0.8), (None, 0.75)], False),
        ([(0.35, 0.75), (None, 0.1), (None, 0.2)], False),
        ([(0.55, 0.50), (None, 0.9), (None, 0.9)], False),
        ([(0.55, 0.60), (0.9, None), (0.8, None)], True),
    ],
)
def test_a_tie_goes_to_the_head_and_other_clips_outvote_only_a_few(pairs, uses_head):
    assert selected(boat=clips(*pairs))["boat"].uses_head == uses_head


def test_other_subjects_turn_a_narrow_result_but_not_a_clear_one():
    tube, narrow = clips((0.7, 0.1)), clips((0.45, 0.5))
    assert by_head(tool=narrow) == [] and by_head(tool=narrow, tube=tube) == ["tool", "tube"]
    assert by_head(person=clips((0.8, 0.9)), tube=tube) == ["tube"]
    assert by_head(person=clips((0.2, 0.9)), tube=clips((0.2, 0.05))) == ["tube"]


def test_a_subject_without_a_held_out_clip_goes_by_the_head_s_other_scores():
    unseen = {"tool": clips((None, 0.05)), "person": clips((None, 0.85))}
    assert by_head(tube=clips((0.78, 0.78)), **unseen) == ["tube", "tool"]
    assert by_head(tube=clips((0.6, 0.78)), **unseen) == []
    assert by_head(**unseen) == ["tool"]
    tool = selected(tube=clips((0.7, 0.45)), **unseen)["tool"]
    assert (tool.held_out, tool.trained, tool.gain) == (False, None, 0.45)


def test_the_choice_is_stored_with_its_evidence():
    boat = selected(boat=clips((0.51, 0.5), (None, 0.5), (0.51, None)))["boat"]
    assert (boat.trained, boat.untrained) == (0.51, 0.5)
    assert (boat.paired_clips, boat.unpaired_clips) == (1, 2)
    assert Subject(**asdict(boat)).uses_head


def test_less_is_lost_than_by_the_one_held_out_clip_alone():
    rng, lost = np.random.default_rng(0), np.zeros(2)
    for _ in range(500):
        truth = rng.uniform(0.3, 0.9, 2)
        scores = truth + rng.normal(0, 0.1, (3, 1)) + rng.normal(0, [0.08, 0.2], (3, 2))
        first, *others = scores.clip(0, 1)
        evidence = clips(first, *((None, x) for _, x in others))
        choices = bool(by_head(boat=evidence)), first[0] > first[1] + MARGIN
        lost += truth.max() - np.where(choices, *truth)
    assert lost[0] < 0.9 * lost[1]


@pytest.mark.parametrize(
    ("pair", "threshold"),
    [((0.78, 0.78), 0.45), ((0.3, 0.1), 0.45), ((0.05, 0.05), 0.7), ((0.6, 0.9), 0.7)],
)
def test_only_a_clip_in_which_the_head_did_well_admits_a_larger_domain_shift(pair, threshold):
    evidence = {"boat": clips(pair)}
    found = _domain_threshold(selected(**evidence), evidence, {0: 0.5})
    assert found == pytest.approx(threshold)


def test_an_out_of_domain_clip_counts_only_if_no_other_compares_the_models():
    assert by_head(boat=_without(clips((0.7, 0.6), (0.1, 0.8)), {1})) == ["boat"]
    assert by_head(boat=_without(clips((0.1, 0.8), (0.2, None)), {0})) == []


@pytest.mark.parametrize(("areas", "paired"), [([], 0), ([9], 1)])
def test_held_out_clips_that_never_show_the_subject_compare_nothing(areas, paired):
    kinds = {"the boat": "boat", "the gull": "boat"}
    tried = {"v": {"the boat": 1.0, "the gull": 0.0}, "a": {"the boat": 0.8}}
    validation = SimpleNamespace(kinds=kinds, baselines={"d": Baseline(kinds, clips=tried)})
    score = _Score("boat", "the boat", ("d", "v"), 1.0, SimpleNamespace(areas=areas))
    boat = selected(boat=Validation._evidence(validation, "boat", [score]))["boat"]
    assert (boat.paired_clips, boat.untrained) == (paired, 1.0 if paired else 0.8)
    assert boat.uses_head == bool(paired)
