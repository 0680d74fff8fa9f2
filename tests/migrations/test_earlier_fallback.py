"""Earlier records of `train.fallback` keep their choice of a model, and their scores."""

from types import SimpleNamespace

import pytest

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
