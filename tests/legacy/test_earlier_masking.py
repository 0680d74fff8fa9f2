"""Steps that losh_sam2 no longer takes still work for programs that import them."""

import numpy as np
import pytest
from losh.masking.candidates.candidate import Candidate
from losh.masking.candidates.weighing import by_duration, over_time, weighed
from losh.masking.tracking.mending import complete
from losh.networks.pretrained.prompts import Sighting

from losh.core.media.masks import encode
from losh.video_tool.chooser.answers import Answer
from losh.video_tool.chooser.appearance import CUES
from losh.video_tool.chooser.inputs import Object


def test_a_fragment_needs_clear_evidence_to_beat_a_lasting_object():
    candidates = [Candidate(1, [], regions=(None,) * count) for count in (1, 5)]

    def chosen(odds, several=False):
        return weighed(Answer(np.array(odds), 1.0, several), by_duration(candidates)).chosen

    assert chosen([0.65, 0.35]) == [1] and chosen([0.9, 0.1]) == [0]
    assert chosen([0.6, 0.9], several=True) == [0, 1]


def test_in_a_video_looks_and_sex_count_for_more():
    def person(sex):
        return Object("person", (0, 0, 1, 1), cues=tuple(sex * (cue == "sex") for cue in CUES * 2))

    even, uneven = (Answer(np.array([p, 1 - p]), 1.0, False) for p in (0.5, 0.8))
    assert np.ptp(over_time(uneven, uneven, [person(1), person(1)])) == 0
    assert over_time(even, uneven, [person(1), person(1)]).argmax() == 0
    assert over_time(even, even, [person(-1), person(1)]).argmax() == 1


def span(left, right):
    return encode(np.isin(np.arange(20), range(left, right))[None])


SPANS = {"w": span(0, 10), "p": span(0, 5), "x": span(4, 10), "-": None}
PARTS = {  # whole, part or another: the track, the sharp outline in frame 3, the result, its cost
    "a part is completed both ways": ("wwppppw", "w", "wwwwwww", 7),
    "but not across an absence": ("p-ppppp", "w", "p-wwwww", 7),
    "a whole track costs nothing": ("wwwwwww", "w", "wwwwwww", 0),
    "the close-up does not bear the box out": ("ppppppp", "p", "ppppppp", 0),
    "the close-up shows something else": ("ppppppp", "x", "ppppppp", 0),
}


@pytest.mark.parametrize("case", PARTS)
def test_completing(case):
    *rows, cost = PARTS[case]
    track, (sharp,), expected = ([SPANS[name] for name in row] for row in rows)
    prompts, visited = [Sighting(3, mask=SPANS["w"], detected=(0, 0, 10, 1))], []

    def follow(prompts, numbers):
        for t in numbers:
            visited.append(t)
            yield t, prompts[0].mask

    assert complete(track, prompts, follow, lambda _: sharp) == expected
    assert len(visited) == cost
