"""A compiled network gives the losses and gradients of the plain one."""

import pytest
import torch
from fixtures.small_models import (
    criterion_of,
    opened,
    random_flow,
    random_targets,
    small_clips,
    small_model,
    words,
)

from losh.train.step import TrainingBatch, TrainingStep


def batch_of(seed, size):
    clips = small_clips(seed, size=size)
    texts = words((5 + seed, 3), seed), words((2, 3), seed + 1)
    targets = random_targets((2, 1), size=size, seed=seed)
    return TrainingBatch(clips, *texts, targets, random_flow(clips, seed=seed))


def accumulated(step, batches):
    """Return each micro-batch's losses, and the gradients of their sum."""
    step.zero_grad()
    found = []
    for batch in batches:
        losses = step(batch)
        losses["total"].backward()
        found.append({name: value.item() for name, value in losses.items()})
    return found, {name: x.grad for name, x in step.named_parameters() if x.grad is not None}


def assert_same(found, expected):
    assert found[0] == [pytest.approx(x, rel=1e-3, abs=1e-5) for x in expected[0]]
    assert found[1].keys() == expected[1].keys()
    ours, theirs = (torch.cat([x.flatten() for x in one[1].values()]) for one in (found, expected))
    assert (ours - theirs).norm() < 1e-3 * theirs.norm()


@pytest.mark.integration
def test_compiled_blocks_and_losses_take_a_new_size_without_compiling_again():
    model = opened(small_model(base="sgmg"))
    step, compiled = TrainingStep(model.train(), criterion_of(model)), []
    batches = [batch_of(i, size) for i, size in enumerate([(96, 160), (128, 224)])]
    expected = accumulated(step, batches)
    model.compile_blocks()
    step.criterion.objective.compile()
    torch.compiler.reset()
    with torch.compiler.set_stance(force_backend=lambda graph, _: compiled.append(graph) or graph):
        accumulated(step, batches[:1])
        at_first = len(compiled)
        assert_same(accumulated(step, batches), expected)
    assert len(compiled) == at_first > 1
