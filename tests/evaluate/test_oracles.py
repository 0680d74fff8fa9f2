"""The single-frame oracle on scenes judged by eye, and the trivial predictors on small masks."""

import numpy as np
import pytest
from data.moving_shapes.hand_made import FRAMES, three_stars

from losh.data.moving_shapes.language import describe_scene, kind_of
from losh.data.moving_shapes.truth import Meaning, Noun, Relation, referents
from losh.evaluate.oracles import (
    GROUPS,
    candidates,
    expected_iou,
    kind_of_sample,
    objects_of_named_colour,
    trivial_objects,
)

STAR, SQUARE = Noun("star", "red"), Noun("square", "blue")


def fitting(meaning: Meaning) -> list[str]:
    (found,) = {tuple(candidates(three_stars(), meaning, frame)) for frame in FRAMES}
    return list(found)


@pytest.mark.parametrize(
    ("meaning", "expected"),
    [
        (Meaning(STAR), ["0", "1", "2"]),
        (Meaning(STAR, motion="right"), ["0", "1", "2"]),
        (Meaning(STAR, motion="moving"), ["0", "1", "2"]),
        (Meaning(STAR, motion="still"), ["0", "1", "2"]),
        # (20 + 2) / 128 and less is left of 0.42; "1", at 70 / 128, is in the middle.
        (Meaning(STAR, place="left"), ["0"]),
        (Meaning(STAR, motion="circling", place="right"), ["2"]),
        # A square lies 20 px below "0", another below "2"; from "1" both are 36 px aside or more.
        (Meaning(STAR, relation=Relation("above", SQUARE, "up")), ["0", "2"]),
        (Meaning(STAR, relation=Relation("above", SQUARE)), ["0", "2"]),
        (Meaning(STAR, relation=Relation("past", SQUARE)), ["0", "1", "2"]),
        (Meaning(SQUARE, motion="up", relation=Relation("past", SQUARE)), ["3", "4"]),
        (Meaning(Noun("star", "blue")), []),
    ],
)
def test_candidates(meaning: Meaning, expected: list[str]) -> None:
    assert fitting(meaning) == expected


def test_what_a_frame_shows_is_enough_where_nothing_moves_in_the_sentence() -> None:
    """On generated clips: the object is always a candidate, and the only one if no motion is
    said.
    """
    counted = {"alone": 0, "several": 0}
    for seed in range(60):
        clip, described = describe_scene(seed, 16, 96, 128)
        for d in described:
            said, told = d.meaning, d.meaning.relation
            moves = said.motion or (told and (told.kind == "past" or told.anchor_motion))
            for frame in clip.annotated:
                found = candidates(clip, said, frame)
                assert d.instance in found
                assert moves or found == [d.instance], d.text
                counted["alone" if len(found) == 1 else "several"] += 1
    assert min(counted.values()) > 50


def row(first: int, last: int) -> np.ndarray:
    mask = np.zeros((1, 20), bool)
    mask[0, first:last] = True
    return mask


def test_expected_iou_shares_the_guess_out_evenly() -> None:
    masks = {"0": row(0, 4), "1": row(2, 6), "2": row(6, 9)}
    assert expected_iou(["0"], masks, masks["0"]) == 1
    # Of 0 and 1 two of six pixels are common; 2 has none of 0's; a hidden object has no mask.
    assert expected_iou(["0", "1", "2"], masks, masks["0"]) == pytest.approx((1 + 2 / 6 + 0) / 3)
    assert expected_iou(["0", "9"], masks, masks["0"]) == 0.5


def test_kinds_of_samples() -> None:
    clip = three_stars()
    said = {
        "motion": Meaning(STAR, motion="circling"),
        "place_or_relation": Meaning(STAR, place="left"),
    }
    for kind, meaning in said.items():
        assert kind_of(clip, meaning) == "ambiguous" and len(referents(clip, meaning)) == 1
        assert kind_of_sample("ambiguous", candidates(clip, meaning, 3)) == kind
    for kind in ("plain", "misleading"):
        assert kind_of_sample(kind, ["0", "1"]) == kind
    assert set(GROUPS["looks"] + GROUPS["ambiguous"]) == set(GROUPS) - {"looks", "ambiguous"}


TRIVIAL = {"0": row(0, 3), "1": row(3, 9), "2": row(9, 13)}
COLOURS = {"0": "red", "1": "blue", "2": "red", "3": "green"}
OBJECTS = {name: {"colour": colour} for name, colour in COLOURS.items()}


def picks(text: str) -> set[str]:
    return {*objects_of_named_colour(text, [*TRIVIAL], OBJECTS)}


def test_trivial_predictors():
    areas = {name: int(mask.sum()) for name, mask in TRIVIAL.items()}
    assert trivial_objects(areas, ())["largest_object"] == ["1"]
    # The subject's colour counts, not the anchor's; a colour that is not visible leaves all.
    assert picks("the red circle above the blue square") == {"0", "2"}
    assert picks("green star") == {"0", "1", "2"}
