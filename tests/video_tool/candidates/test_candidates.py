"""Which of several found objects counts, by hand-worked candidates."""

import numpy as np
import pytest
from fixtures.fixed_tracker import FixedTracker

from losh.core.media.masks import encode
from losh.video_tool.candidates.candidate import Candidate
from losh.video_tool.candidates.stored import CandidateTracker, read_candidates, write_candidates
from losh.video_tool.predict.clips import ArrayClip

LEFT, RIGHT = "the dog that runs left", "the dog that runs right"


def box(column: int) -> np.ndarray:
    mask = np.zeros((8, 12), bool)
    mask[2:6, column : column + 3] = True
    return mask


def two_dogs() -> list[Candidate]:
    """The first is more certainly a dog; the second is the one that runs right, and comes late."""
    return [
        Candidate(0.9, [encode(box(0))] * 2, {LEFT: 0.8, RIGHT: 0.1}),
        Candidate(0.6, [None, encode(box(6))], {LEFT: 0.2, RIGHT: 0.7}),
    ]


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        ("best", [box(0), box(0)]),
        ("long_short", [np.zeros((8, 12), bool), box(6)]),
        ("union", [box(0), box(0) | box(6)]),
    ],
)
def test_rules(rule, expected):
    asked = []

    def find(video, sentences):
        asked.append(sentences)
        return {"the dog": two_dogs(), "a cat": []}

    clip = ArrayClip(np.zeros((2, 8, 12, 3), np.uint8))
    sentences = [(RIGHT, "the dog"), ("a cat that sleeps", "a cat")]
    frames = list(CandidateTracker(find, "short", rule).start(clip, sentences))
    assert asked == [sentences]
    for (_, (dog, cat)), mask in zip(frames, expected, strict=True):
        np.testing.assert_array_equal(dog.mask((8, 12)), mask)
        assert dog.mask((16, 24)).sum() == 4 * mask.sum()  # annotations may be larger than frames
        assert not cat.mask((8, 12)).any() and cat.score == 0


def test_a_trained_model_may_choose():
    """Its mask covers the right half of the second dog: nothing of the first."""
    half = box(6) & (np.arange(12) < 8)
    found = CandidateTracker(
        lambda *_: {"the dog": two_dogs()}, "short", "long_short", FixedTracker(lambda _: half)
    )
    clip = ArrayClip(np.zeros((2, 8, 12, 3), np.uint8))
    for long in (LEFT, RIGHT):
        _, (_, [dog]) = found.start(clip, [(long, "the dog")])
        np.testing.assert_array_equal(dog.mask((8, 12)), box(6))


def test_where_objects_overlap_the_more_certain_one_wins():
    """Refer-DAVIS17 compares objects by their probabilities, of which those under 0.5 are none."""
    found = CandidateTracker(lambda *_: {"the dog": two_dogs()}, "short", "best")
    clip = ArrayClip(np.zeros((2, 8, 12, 3), np.uint8))
    _, [dog] = next(found.start(clip, [(LEFT, "the dog")]))
    assert set(np.unique(dog.probability((8, 12)))) == {0.0, np.float32(0.95)}


def test_a_file_holds_all_of_them(tmp_path):
    write_candidates(tmp_path / "a.gz", {"the dog": two_dogs(), "a cat": []})
    write_candidates(tmp_path / "b.gz", {"a cat": [], "the dog": two_dogs()})
    assert read_candidates(tmp_path / "a.gz") == {"the dog": two_dogs(), "a cat": []}
    assert (tmp_path / "a.gz").read_bytes() == (tmp_path / "b.gz").read_bytes()
