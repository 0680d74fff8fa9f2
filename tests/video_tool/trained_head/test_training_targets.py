"""What the head is taught, for each way in which users label."""

from types import SimpleNamespace

import cv2
import numpy as np
import pytest
import torch

from losh.bases.light.dense import DenseObjective
from losh.bases.light.parameters import Losses
from losh.data.clips.samples import Sample
from losh.networks.losh.structures import Targets
from losh.video_tool.trained_head.subjects import CORES
from losh.video_tool.trained_head.targets import LOW_WEIGHT, CoreTarget, TrainingTargets
from losh.video_tool.trained_head.words import kinds_of

PLACES = {"1": 20, "2": 40, "3": 80, "": 110}
"""The middle of each object in row 15; the first two touch, and "" is background."""


def masks_of(names):
    masks = {name: np.zeros((30, 120), bool) for name in names}
    for name, mask in masks.items():
        mask[5:25, PLACES[name] - 10 : PLACES[name] + 10] = True
    return masks


def targets_of(*clips):
    """A clip is its objects, and sentence -> object."""
    samples, videos = [], {}
    for video, (objects, rows) in zip("ab", clips, strict=False):
        unions = {name: name.split("+") for name in rows.values() if "+" in name}
        videos[video] = {"instances": {"0": [*objects, *unions]}, "unions": unions}
        samples += [
            Sample(text, "d", video, "", "", name, text, text, (0,), (0,), dense=True)
            for text, name in rows.items()
        ]
    kinds = kinds_of(((one.video, one.instance), one.long) for one in samples)
    return TrainingTargets(samples, kinds, {"d": SimpleNamespace(videos=videos)})


def taught(*clips):
    """Return phrase -> (is it shown, its weight) at PLACES, in the first clip."""
    targets = {}
    for one in targets_of(*clips).samples():
        if one.video == "a":
            mask, weights = one.make_target(masks_of(clips[0][0]))
            targets[one.long] = [
                (mask[15, x], pytest.approx(weights[15, x])) for x in PLACES.values()
            ]
    return targets


YES, NO, MAYBE, UNKNOWN = (True, 1), (False, 1), (False, LOW_WEIGHT), (False, 0)


def test_an_object_without_a_sentence_is_taught_where_the_labels_hold_one_kind():
    targets = taught(("123", {"the leftmost cell": "1"}), ("123", {"all the cells": "1+2+3"}))
    assert targets["the cell"] == [YES, YES, YES, NO]
    assert targets[CORES[0]] == [YES, YES, YES, UNKNOWN]


@pytest.mark.parametrize(
    ("of_one", "whole"), [("the red wire", ["the red wire"]), ("all the red wires", [])]
)
def test_a_singular_keeps_its_components_together_and_a_plural_of_one_does_not(of_one, whole):
    targets = targets_of(("1", {of_one: "1"}), ("13", {"both red wires": "1+3"}))
    assert targets.subjects()["wire"].whole == whole


def test_an_object_without_a_sentence_is_never_background():
    assert taught(("123", {"the leftmost cell": "1"}))["the cell"] == [YES, MAYBE, MAYBE, NO]


def test_nothing_is_sure_background_where_only_the_meant_object_is_outlined():
    assert taught(("1", {"the largest cell": "1"}))["the cell"] == [YES, MAYBE, MAYBE, MAYBE]
    assert taught(("1", {"the cells": "1"}))["the cell"] == [YES, NO, NO, NO]


@pytest.mark.parametrize(
    ("texts", "is_taught"),
    [
        (["the left fold", "the right fold"], True),
        (["the leftmost fold", "the rightmost fold"], False),
        (["the left fold", "the right fold", "the upper fold"], False),
    ],
)
def test_a_place_is_taught_only_where_nothing_tells_of_many_similar_objects(texts, is_taught):
    targets = taught(("1", {texts[0]: "1"}), ("1", dict.fromkeys(texts[1:], "1")))
    assert (texts[0] in targets) == is_taught


def test_own_words_are_taught_against_the_other_objects_of_the_kind():
    targets = taught(("123", {"the ripe one": "1", "the green tomatoes": "2+3"}))
    assert targets["the ripe tomato"] == [YES, NO, NO, NO]
    assert targets["the tomato"][:3] == [YES, YES, YES]


def test_a_kind_of_other_clips_is_taught_as_absent_only_on_named_objects():
    targets = taught(("12", {"the tool": "1"}), ("1", {"the tube": "1"}))
    assert targets["the tube"] == [NO, UNKNOWN, UNKNOWN, UNKNOWN]


def test_cores_lie_apart_and_a_thin_object_keeps_its_own():
    masks = masks_of("12") | {"wire": np.zeros((30, 120), bool)}
    masks["wire"][27:29] = True
    cores, _ = CoreTarget(frozenset(masks))(masks)
    assert cv2.connectedComponents(cores.view(np.uint8))[0] - 1 == 3 and cores[masks["wire"]].all()


def test_the_loss_spares_a_doubtful_cell_that_the_head_takes_for_the_object():
    objective, void = (
        DenseObjective(Losses.model_construct(entropy=1, dice=1)),
        torch.zeros(1, 4, 16),
    )
    void[..., 8:] = 1 - LOW_WEIGHT
    target = Targets(torch.zeros(1, 1, 4, 16, dtype=bool), 0, torch.tensor([False]), void=void)
    logits = torch.tensor([[[[2.0, -2, 2, -2]]]], requires_grad=True)
    losses = objective.losses(None, logits, objective.prepare_targets([target], (4, 16)), [], None)
    sum(loss.sum for loss in losses.values()).backward()
    assert logits.grad.flatten().sign().tolist() == [1, 1, 0, 1]
