"""J and F, and DAVIS's unsupervised task: worked by hand, and against the literal definition."""

import numpy as np
import pytest
from fixtures.literal_davis import literal_f, literal_j

from losh.core.media.j_and_f import JF, boundary_map, j_and_f, pairwise_j_and_f, tolerance_of
from losh.core.media.patches import label_map
from losh.evaluate.davis import UnsupervisedVideo
from losh.evaluate.videos import scores_by_set


def box(top: int, left: int, height: int, width: int, size: tuple[int, int] = (60, 80)):
    mask = np.zeros(size, bool)
    mask[max(top, 0) : top + height, max(left, 0) : left + width] = True
    return mask


def random_mask(rng: np.random.Generator, height: int, width: int) -> np.ndarray:
    """Noise, a few rectangles (often over the border), or nothing, or everything."""
    kind = rng.integers(5)
    if kind == 0:
        return rng.random((height, width)) < rng.choice([0.01, 0.3, 0.9])
    mask = np.full((height, width), kind == 1)
    for _ in range(0 if kind <= 2 else rng.integers(1, 4)):
        side = int(rng.integers(1, max(height, width) + 1))
        top, left = int(rng.integers(-side, height)), int(rng.integers(-side, width))
        mask ^= box(top, left, side, side, (height, width))
    return mask


@pytest.mark.parametrize(
    ("height", "width", "radius"),
    [(480, 854, 8), (600, 800, 8), (601, 800, 9), (1080, 1920, 18), (96, 128, 2), (5, 5, 1)],
)
def test_the_tolerance_is_0008_of_the_diagonal_rounded_up(height, width, radius):
    assert tolerance_of(height, width) == radius


def test_boundaries():
    """A pixel that differs from its right, lower or lower-right neighbour; none at the border."""
    mask = np.array([[0, 0, 0, 0, 0], [0, 0, 1, 0, 0], [0, 0, 0, 0, 0]], bool)
    expected = [[0, 1, 1, 0, 0], [0, 1, 1, 0, 0], [0, 0, 0, 0, 0]]
    assert boundary_map(mask).astype(int).tolist() == expected
    right_half = box(0, 3, 4, 3, (4, 6))
    assert boundary_map(right_half).astype(int).tolist() == [[0, 0, 1, 0, 0, 0]] * 4
    assert np.array_equal(boundary_map(right_half.T), boundary_map(right_half).T)


def test_masks_worked_by_hand():
    # Each boundary is a ring of 11 x 11 pixels, 40 in all, 5 columns apart; the tolerance is 2. Of
    # the first, 8 pixels of the top row, 8 of the bottom row and 4 more of the right side (2 at
    # either end) have the other within 2 pixels.
    first, second = (box(20, left, 10, 10, (100, 100)) for left in (20, 25))
    assert j_and_f(first, second) == pytest.approx((50 / 150, 0.5), abs=1e-12)
    empty, some = np.zeros((60, 80), bool), box(5, 5, 9, 9)
    assert j_and_f(empty, empty) == (1, 1)
    assert j_and_f(empty, some) == j_and_f(some, empty) == (0, 0)
    # A full mask has no boundary: the benchmark calls that a perfect contour, while J is 0.
    assert j_and_f(~empty, empty) == (0, 1)
    assert j_and_f(some, box(40, 40, 9, 9)) == (0, 0)  # nothing matches: P + R = 0


@pytest.mark.parametrize(("height", "width"), [(1, 1), (1, 40), (37, 1), (40, 70), (90, 131)])
def test_they_agree_with_the_literal_definition_on_random_masks(height, width):
    """Every predicted with every true object."""
    rng = np.random.default_rng(height * 1000 + width)
    predictions, truths = (
        np.stack([random_mask(rng, height, width) for _ in range(objects)]) for objects in (5, 2)
    )
    truths = np.concatenate([truths, np.roll(predictions[:2], (1, -2), (1, 2))])
    j, f = pairwise_j_and_f(predictions, truths)
    for measured, literal in ((j, literal_j), (f, literal_f)):
        expected = np.array([[literal(one, other) for other in truths] for one in predictions])
        assert measured == pytest.approx(expected, abs=1e-12)


def test_void_pixels_count_neither_way():
    truth, void = box(10, 10, 20, 20), box(0, 40, 60, 40)
    wrong_in_void = truth | box(30, 45, 10, 10)
    assert max(j_and_f(wrong_in_void, truth)) < 1
    assert j_and_f(wrong_in_void, truth, void) == (1, 1)
    # Void takes pixels out of both masks before the boundaries are found.
    cut, moved = box(0, 20, 60, 60), box(13, 12, 20, 20)
    assert j_and_f(moved, truth, cut)[1] == pytest.approx(literal_f(moved & ~cut, truth & ~cut))


def test_the_label_map_is_the_published_rule():
    """Probabilities under 0.5 are 0, and a background of 0.1 stands before the objects."""
    probabilities = np.random.default_rng(0).random((3, 20, 20))
    background = np.full((1, 20, 20), 0.1)
    stack = np.concatenate([background, np.where(probabilities < 0.5, 0, probabilities)])
    assert (label_map(probabilities) == stack.argmax(axis=0)).all()


ONE, TWO = box(10, 10, 20, 40), box(35, 10, 20, 40)


def unsupervised(truths: list[np.ndarray], *frames: list[np.ndarray]) -> list[JF]:
    """Score frames, each a list of predicted objects; the true objects are the same in all."""
    video = UnsupervisedVideo(2, [str(i + 1) for i in range(len(truths))])
    for masks in frames:
        labels = np.zeros(ONE.shape, np.uint8)
        for i, mask in enumerate(masks):
            labels[mask] = i + 1
        video.add(*video.measure(labels, np.stack(truths)))
    return video.scores()


def test_the_best_assignment_is_taken():
    assert unsupervised([ONE, TWO], [TWO, ONE]) == [(1, 1), (1, 1)]  # swapped: forgiven
    # Label 1 is most of object 1 and half of object 2, the best for both; label 2 is the rest of
    # object 1. Taking the best pair first (label 1, object 1) would leave object 2 with a label
    # that misses it wholly.
    first, second = ONE | box(35, 10, 10, 40), box(10, 10, 5, 40)
    scores = unsupervised([ONE, TWO], [first, second])
    assert scores == [j_and_f(second, ONE), j_and_f(first & ~second, TWO)]


def test_every_frame_counts_and_missing_objects_are_empty_masks():
    assert unsupervised([ONE], [], [ONE], [ONE], []) == [(0.5, 0.5)]
    assert unsupervised([ONE, TWO], [TWO]) == [(0, 0), (1, 1)]
    # The objects are 1 to the largest id of the first frame.
    assert UnsupervisedVideo(1, ["3", "1"]).instances == ["1", "2", "3"]


def test_sets_pool_the_objects_of_all_videos_and_are_averaged():
    scores = [("annot1", (0.9, 0.8)), ("annot1", (0.6, 0.5)), ("annot1", (0.0, 0.2))]
    found = scores_by_set([("annot2", (0.1, 0.3)), *scores])
    assert found["annot1"] == pytest.approx({"j": 0.5, "f": 0.5, "j_and_f": 0.5})
    assert found["mean"] == pytest.approx({"j": 0.3, "f": 0.4, "j_and_f": 0.35})
