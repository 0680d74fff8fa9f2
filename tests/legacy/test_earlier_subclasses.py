"""Subclasses of the networks that were written against earlier releases keep their effect."""

import torch
from fixtures.small_models import (
    opened,
    small_clips,
    small_model,
    words,
)
from fixtures.tiny_training import tiny_params

from losh.core.runtime.distributed import Processes
from losh.train.clip_training import ClipTraining

RESNET_18 = {"name": "timm/resnet18", "checkpoint": None}


def test_a_base_that_encodes_the_video_itself_gets_every_frame():
    model, seen = small_model(base="sgmg", backbone=RESNET_18), []

    class Temporal(type(model.base)):
        def encode_video(self, frames, pad):
            seen.append(frames.shape[1])
            return super().encode_video(frames, pad)

    model.base.__class__ = Temporal
    model(small_clips(), words((5, 3)), words((2, 3)), neighbour_levels=0)
    assert seen == [4]


def test_a_subclass_of_sgmg_that_fuses_by_itself_modulates_each_map_once():
    model = opened(small_model(base="sgmg"))
    inputs = small_clips(), words((5, 3)), words((2, 3))
    expected = model(*inputs).long[-1]

    class OwnFusion(type(model.base)):
        def fused(self, maps, text):
            results, before, after = [], None, None
            for x, first, second in zip(maps, self.before_words, self.after_words, strict=True):
                x, before = first(x, before)
                x, after = second(self.fusion(x, text), after)
                results.append(x)
            return results

    model.base.__class__ = OwnFusion
    found = model(*inputs).long[-1]
    torch.testing.assert_close((found.scores, found.masks), (expected.scores, expected.masks))


def test_overrides_of_the_shortcuts_of_0_9_are_called_and_give_the_same_masks():
    model, called = opened(small_model(base="sgmg")), []

    def masks():
        output = model(small_clips(), words((5, 3)), words((2, 3)))
        return model.base.refine(output.long[-1], *torch.tensor([[0], [1]]), output.selected)

    class Base(type(model.base)):
        def encode_clips(self, clips, neighbour_levels=None):
            called.append(self.levels_read)
            return super().encode_clips(clips, neighbour_levels)

    class Refiner(type(model.base.refiner)):
        def level_terms(self, fine, coarse):
            called.append("terms")
            return super().level_terms(fine, coarse)

    expected = masks()
    model.base.__class__, model.base.refiner.__class__ = Base, Refiner
    torch.testing.assert_close(masks(), expected)
    assert called == [3, "terms"]


def test_overrides_are_called_by_a_direct_forward_too():
    model, called = small_model(base="sgmg", backbone=RESNET_18), []

    class Base(type(model.base)):
        def encode_clips(self, clips, neighbour_levels):
            called.append("clips")
            return super().encode_clips(clips, neighbour_levels)

        def encode_video(self, frames, pad):
            called.append("video")
            return super().encode_video(frames, pad)

    assert not model.base.has_own_encode_clips
    model.base.__class__ = Base
    model.forward(small_clips(), words((5, 3)), words((2, 3)))
    assert called == ["clips", "video"] and model.base.has_own_encode_clips


def test_a_step_still_takes_a_batchs_parts_one_by_one(tiny_data, tmp_path):
    task = ClipTraining(tiny_params(), tiny_data)
    clips = task.prepare_items(tmp_path, Processes(0, 1, torch.device("cpu")))
    (part,) = task.parts([clips[0]], torch.device("cpu"))
    *inputs, flow = batch = task.arguments(part)
    counts = task.count(part)
    expected = task.step.eval()(batch, counts)
    torch.testing.assert_close(task.step(*inputs, flow, counts), expected)
    torch.testing.assert_close(task.step(*inputs, flow=flow, counts=counts), expected)
