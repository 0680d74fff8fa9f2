"""Packed masks give the pixels and the very text that pycocotools does."""

import numpy as np
import pytest
import torch

from losh.core.media import packed_masks
from losh.core.media.masks import encode_mask
from losh.core.media.packed_masks import PackedMasks, pack


@pytest.mark.parametrize("size", [(1, 1), (1, 8), (7, 9), (16, 16), (33, 5), (720, 1280)])
def test_they_unpack_and_encode_as_the_masks_themselves(size, monkeypatch):
    monkeypatch.setattr(packed_masks, "_AT_ONCE", 100)
    noise = np.random.default_rng(0).random((7, *size))
    masks = noise < np.reshape([0, 1, 0.5, 0.03, 0.97, 1e-5, 0], (-1, 1, 1))
    masks[-1, 0, 0] = masks[-1, -1, -1] = True
    packed = PackedMasks(pack(torch.from_numpy(masks)).numpy(), size)
    assert np.array_equal([*packed], masks)
    assert packed.codes == [*map(encode_mask, masks)]
