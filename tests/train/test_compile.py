"""A compiled network gives the losses and gradients of the plain one."""

import pytest
import torch
from fixtures.same_steps import accumulated, assert_same, batch_of
from fixtures.small_models import (
    criterion_of,
    opened,
    small_model,
)

from losh.train.step import TrainingStep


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
