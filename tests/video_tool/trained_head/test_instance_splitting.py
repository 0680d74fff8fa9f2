"""From a dense head's logits to masks."""

import cv2
import numpy as np
import pytest
import torch

from losh.core.media.videos import StoredFrame
from losh.inference.predicted_object import PredictedObject
from losh.video_tool.trained_head.instances import (
    guided_filter,
    hysteresis,
    smoothed_over_time,
    split_instances,
)


def columns(*spans):
    mask = np.zeros((20, 100), bool)
    for start, end in spans:
        mask[5:15, start:end] = True
    return mask


def test_a_blurred_outline_moves_to_the_edge_in_the_picture():
    truth = np.tile(np.arange(100) >= 50, (20, 1))
    image = np.repeat(np.uint8(200) * truth[..., None], 3, 2)
    rough = cv2.blur(np.tile(np.float32(np.arange(100) >= 48), (20, 1)), (9, 1))
    assert ((rough > 0.5) != truth).any()
    assert ((guided_filter(rough, image, 6) > 0.5) == truth).all()


@pytest.mark.parametrize(
    ("large", "small", "kept"),
    [
        (0.999, 0.999, [(5, 50), (70, 72)]),
        (0.999, 0.95, [(5, 50)]),
        (0.96, 0.95, [(5, 50), (70, 72)]),
        (0.8, 0.7, []),
    ],
)
def test_a_component_stays_if_it_is_sure_however_small_it_is(large, small, kept):
    probability = large * columns((5, 50)) + small * columns((70, 72))
    assert (hysteresis(probability > 0.5, probability) == columns(*kept)).all()


def test_only_a_sure_hole_stays():
    probability = 0.999 * columns((5, 50))
    probability[9, [10, 20]] = 0.001, 0.3
    assert hysteresis(probability > 0.5, probability)[9, [10, 20]].tolist() == [False, True]


def texture(seed):
    noise = np.random.default_rng(seed).integers(0, 256, (8, 8, 3), np.uint8)
    return cv2.resize(noise, (64, 64), interpolation=cv2.INTER_CUBIC)


@pytest.mark.parametrize(("is_cut", "share"), [(False, 1.0), (True, 0.0)])
def test_a_dip_of_one_frame_is_bridged_but_not_across_a_cut(is_cut, share):
    def found(logit):
        return [
            PredictedObject(1.0, [torch.full((1, 16, 16), logit)], None, "", (64, 64), (64, 64))
        ]

    images = texture(0), texture(0) // 4 if is_cut else texture(0)
    frames = zip(map(StoredFrame, images), (found(3.0), found(-1.0)), strict=True)
    *_, (_, [last]) = smoothed_over_time(frames)
    assert (last.logits[0] > 0).float().mean() == pytest.approx(share, abs=0.05)


def test_objects_that_touch_are_split_between_their_cores():
    labels = split_instances(columns((10, 50), (70, 74)), columns((14, 26), (34, 46)), None, 2)
    for number, span in enumerate([(10, 30), (30, 50), (70, 74)], 1):
        assert ((labels == number) == columns(span)).all()


def test_a_tiny_part_of_a_core_makes_no_object():
    cores = columns((14, 40))
    cores[9, 46] = True
    assert split_instances(columns((10, 50)), cores, None, 2).max() == 1


@pytest.mark.parametrize(("kind", "count"), [(columns((10, 90)), 1), (None, 2)])
def test_an_object_stays_whole_where_a_like_one_lies_across_it(kind, count):
    assert split_instances(columns((10, 48), (52, 90)), columns((0, 100)), kind, 2).max() == count


@pytest.mark.parametrize(("neck", "count"), [(0.7, 2), (0.99, 1)])
def test_a_core_is_cut_at_a_neck_of_which_the_head_is_unsure(neck, count):
    cores = 0.99 * columns((10, 28), (32, 50))
    cores[9:11, 28:32] = neck
    assert split_instances(columns((10, 50)), cores, None, 2).max() == count
