"""A step skips frames and levels that nothing reads, and keeps its losses and gradients."""

from dataclasses import replace

import pytest
import torch
from fixtures.small_models import (
    consistency_params,
    loss_params,
    opened,
    random_flow,
    random_targets,
    small_clips,
    small_model,
    words,
)

from losh.train.criterion import Criterion, TrainingStep

RESNET_18 = {"name": "timm/resnet18", "checkpoint": None}


def frames_by_convolution(backbone):
    """Count the frames that each convolution of a backbone gets, in the order of the layers."""
    layers = [module for module in backbone.modules() if isinstance(module, torch.nn.Conv2d)]
    counts = dict.fromkeys(layers, 0)
    for layer in layers:
        layer.register_forward_pre_hook(lambda m, x: counts.update({m: counts[m] + len(x[0])}))
    return counts


@pytest.mark.parametrize(
    ("base", "backbone", "consistency", "first", "last"),
    [
        ("sgmg", RESNET_18, 0.0, 2, 0),
        ("sgmg", RESNET_18, 1.0, 8, 0),
        ("mttr", {"name": "resnet50", "checkpoint": None}, 1.0, 8, 2),
    ],
)
def test_a_2d_backbone_computes_only_what_is_read(base, backbone, consistency, first, last):
    model = opened(small_model(base=base, backbone=backbone))
    clips = replace(small_clips(annotated=(1,)), annotated=torch.tensor([[1], [2]]))
    clips = replace(clips, rows=torch.tensor([0, 1, 1]))
    texts = words((5, 3, 4)), words((2, 3, 2), seed=1)
    targets, flow = random_targets((1, 2, 2), frames=1), random_flow(clips)
    weights = loss_params(consistency=consistency)
    criterion = Criterion(model.base, weights, consistency_params(levels=[1]))

    def with_gradients(losses):
        model.zero_grad()
        losses["total"].backward()
        gradient = torch.cat([p.grad.flatten() for p in model.parameters() if p.grad is not None])
        return losses, gradient

    expected, whole = with_gradients(criterion(model(clips, *texts), targets, flow))
    counts = frames_by_convolution(model.base.backbone)
    step = TrainingStep(model, criterion)
    losses, gradient = with_gradients(step(clips, *texts, targets, flow, None))
    frames = list(counts.values())
    assert (frames[0], frames[-1]) == (first, last)
    torch.testing.assert_close(losses, expected, rtol=1e-4, atol=1e-5)
    assert (gradient - whole).norm() < 2e-3 * whole.norm()


def test_a_base_that_encodes_the_video_itself_gets_every_frame():
    model, seen = small_model(base="sgmg", backbone=RESNET_18), []

    class Temporal(type(model.base)):
        def encode_video(self, frames, pad):
            seen.append(frames.shape[1])
            return super().encode_video(frames, pad)

    model.base.__class__ = Temporal
    model(small_clips(), words((5, 3)), words((2, 3)), neighbour_levels=0)
    assert seen == [4]


def test_sgmg_does_its_work_without_words_once_for_each_frame():
    model = opened(small_model(base="sgmg"))
    clips = replace(small_clips(), rows=torch.tensor([0, 1, 1]))
    rows = []
    for modulations in (model.base.before_words, model.base.after_words):
        modulations[0].register_forward_pre_hook(lambda _, x: rows.append(len(x[0])))
    output = model(clips, words((5, 3, 4)), words((2, 3, 2)))
    assert rows == [2 * 2, 2 * 3 * 2], "clips x frames; streams x expressions x frames"
    chosen = output.long[-1], torch.tensor([0, 2]), torch.tensor([1, 3])
    from_levels = model.base.refine(*chosen, replace(output.selected, extra=[]))
    torch.testing.assert_close(model.base.refine(*chosen, output.selected), from_levels)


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
