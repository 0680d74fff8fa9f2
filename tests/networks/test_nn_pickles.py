"""Whole layers that releases pickled: `LongShortAttention(4, 2)` after `torch.manual_seed(0)`."""

import copy
import pickle

import pytest
import torch
from fixtures.repository import ROOT

from losh.nn import LongShortAttention


@pytest.mark.parametrize("release", ["94127c8a", "49635f4c", "8aca57a5"])
def test_a_pickled_layer_runs_resets_and_has_todays_weights_of_its_seed(release):
    saved = torch.load(ROOT / f"tests/fixtures/releases/layer_{release}.pt", weights_only=False)
    layer = saved["layer"]
    for one in (layer, copy.deepcopy(layer), pickle.loads(pickle.dumps(layer))):
        torch.testing.assert_close(one(*saved["streams"])[0], saved["long"])
    torch.manual_seed(0)
    torch.testing.assert_close(LongShortAttention(4, 2).state_dict(), layer.state_dict())
    torch.nn.init.ones_(layer.short.norm.weight)
    layer.reset_parameters()
    assert not layer.short.norm.weight.any()
