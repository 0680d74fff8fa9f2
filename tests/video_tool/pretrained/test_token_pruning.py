"""Token pruning for memory attention."""

import torch

from losh.video_tool.pretrained.token_pruning import representatives

FUR, GRASS, SKY = torch.eye(3)


def test_a_pruned_cell_is_stood_for_by_like_background_and_never_by_the_object():
    features = torch.stack([FUR, GRASS, SKY, SKY, GRASS, FUR + GRASS / 2])
    sources = representatives(features, torch.tensor([0, 1, 2]), torch.tensor([True, False, False]))
    assert sources.tolist() == [0, 1, 2, 2, 1, 1]
