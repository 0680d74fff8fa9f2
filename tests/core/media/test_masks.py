"""Encoded masks against their pixels."""

from itertools import product

import numpy as np

from losh.core.media import masks

PIXELS = [np.random.default_rng(n).random((5, 7)) < share for n, share in enumerate((0, 0.4, 0.6))]


def test_encoded_masks_overlap_and_unite_as_their_pixels_do():
    for a, b in product(PIXELS, repeat=2):
        expected = masks.iou(*masks.areas_of(a, b))
        for encode in masks.encode, masks.encode_mask:
            assert masks.mask_iou(encode(a), encode(b)) == expected
        both = masks.union([masks.encode_mask(a), masks.encode_mask(b)])
        assert both == masks.encode_mask(a | b) and masks.area(both) == (a | b).sum()
        assert np.array_equal(masks.decode(both), a | b)
    assert masks.mask_iou(None, None) == 1
