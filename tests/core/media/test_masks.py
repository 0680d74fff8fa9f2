"""Encoded masks against their pixels."""

from itertools import product

import numpy as np
import pytest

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


def test_run_lengths_may_be_written_as_floats_but_hold_no_fraction():
    assert masks.mask_of_code({"size": [1, 3], "counts": [1.0, 2.0]}).tolist() == [[0, 1, 1]]
    for counts in ([1.5, 2.5], [float("inf"), 1], [float("nan"), 1]):
        with pytest.raises(ValueError, match="not whole"):
            masks.mask_of_code({"size": [1, 3], "counts": counts})
