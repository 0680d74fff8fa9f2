"""Earlier records of `train.fallback` keep their choice of a model, and their scores."""

from types import SimpleNamespace

import pytest

from losh.video_tool.trained_head.requests import Vocabulary
from losh.video_tool.trained_head.subjects import Baseline, Subject
from losh.video_tool.trained_head.validation import Validation, _Score

FORMAT_5 = {"sentences": [["the boat", "boat"]], "frames": 1, "untrained": 0.5, "held_out": True}


@pytest.mark.parametrize(
    ("entry", "uses_head"),
    [
        ({"trained": 0.51, "trusted": True}, False),
        ({"trained": 0.6}, True),
        ({"trained": None, "trusted": True}, True),
        ({"trained": 0.51, "trusted": True, "paired_clips": 2}, True),
    ],
)
def test_a_tie_stays_with_the_untrained_model_only_in_an_earlier_file(entry, uses_head):
    subject = Subject.read(FORMAT_5 | entry)
    assert (subject.uses_head, subject.sentences) == (uses_head, [("the boat", "boat")])


@pytest.mark.parametrize(("compared", "videos"), [(None, "ab"), (["b"], "b"), (["c"], [""])])
def test_scores_without_clips_count_for_each_compared_clip(compared, videos):
    kinds = {"the boat": "boat"}
    baselines = {"d": Baseline(kinds, {"boat": [0.25, 0.75]}, compared)}
    scores = [_Score("boat", "the boat", ("d", v), 1.0, SimpleNamespace(areas=[9])) for v in "ab"]
    found = Validation._evidence(SimpleNamespace(kinds=kinds, baselines=baselines), "boat", scores)
    assert found.untrained == {("d", video): 0.5 for video in videos}


@pytest.mark.parametrize("whole", [[], None], ids=["phrases", "format 5"])
@pytest.mark.parametrize(
    ("name", "phrase", "sentence"),
    [
        ("wet road", "the wet road", "the wet road"),
        ("wet road", "the wet road", "wet roads on the left"),
        ("dry road", "the dry road", "a dry road"),
        ("wet", "the black lane wet", "the wet black lane"),
        ("orange", "the plain circle orange", "small orange plain circle"),
    ],
)
def test_a_subject_with_an_adjective_in_its_name_still_answers(name, phrase, sentence, whole):
    names = {x: f"the {x}" for x in ("wet road", "dry road", "circle")} | {name: phrase}
    known = Vocabulary(
        {x: Subject([(long, long)], 9, 0.9, 0.1, True, whole=whole) for x, long in names.items()}
    )
    assert known.subjects_of(sentence) == [name]
    request = known.request(sentence, [name])
    assert request.query.shown == ((phrase, phrase),) and not request.ignored
