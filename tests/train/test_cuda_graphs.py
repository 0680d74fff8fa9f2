"""A replayed network gives the losses and gradients of the plain one."""

import pytest
import torch
from fixtures.same_steps import accumulated, assert_same, batch_of
from fixtures.small_models import (
    BACKBONE,
    PIPELINES,
    criterion_of,
    opened,
    sentence_ids,
    small_model,
    words,
)

from losh.core.runtime.compute import Compute
from losh.errors import UserError
from losh.train.cuda_graphs import GraphedNetwork
from losh.train.step import TrainingStep

pytestmark = pytest.mark.needs_gpu
WIDE = BACKBONE | {"embed_dim": 16, "num_heads": [1, 2, 4]}
SIZES = [(64, 96), (96, 128), (64, 96), (96, 128)]


@pytest.mark.parametrize("text", [words, sentence_ids])
@pytest.mark.parametrize("base", PIPELINES)
def test_graphs_follow_new_clips_sentences_sizes_and_weights(base, text):
    model = opened(small_model(base=base, backbone=WIDE)).train().cuda()
    model.text_encoder.frozen = text is words
    for module in model.text_encoder.modules():
        if isinstance(module, torch.nn.Dropout):
            module.p = 0.0
    plain, replayed = (TrainingStep(model, criterion_of(model)) for _ in range(2))
    replayed.graphed = GraphedNetwork(model)
    batches = [batch_of(i, size, text).to("cuda") for i, size in enumerate(SIZES)]
    with Compute.choose().switches():
        for _ in range(2):
            expected = accumulated(plain, batches)
            assert_same(accumulated(replayed, batches), expected)
            for weight in model.parameters():
                weight.data.mul_(0.9)
    assert len(replayed.graphed._graphs) == 2


def test_each_replay_draws_the_dropout_of_its_seed():
    model = small_model(base="sgmg", dropout=0.3).train().cuda()
    step, batch = TrainingStep(model, criterion_of(model)), batch_of(0, SIZES[0], words).to("cuda")
    step.graphed, totals = GraphedNetwork(model), []
    for seed in (1, 2, 1):
        torch.manual_seed(seed)
        totals.append(accumulated(step, [batch])[0][0]["total"])
    assert totals[0] == pytest.approx(totals[2], rel=1e-5)
    assert totals[0] != pytest.approx(totals[1], rel=1e-4)


def test_a_network_that_waits_is_refused():
    model = small_model().train().cuda()
    model.base.decoder_norm.register_forward_hook(lambda _, __, x: x * x.mean().item())
    with pytest.raises(UserError, match=r"train\.cuda_graphs"):
        GraphedNetwork(model)(*batch_of(0, SIZES[0], words).to("cuda")[:3])
