"""Masks within their boxes are the masks of pycocotools."""

import numpy as np
import pytest

from losh.core.media.masks import encode_mask
from losh.core.media.patches import Patch, encode_labels, patches_of, sampled


def masks():
    rng = np.random.default_rng(0)
    for size in (1, 1), (1, 9), (7, 1), (5, 6), (300, 400):
        yield from (rng.random(size) < share for share in (0, 0.001, 0.5, 0.999, 1))


def test_a_patch_decodes_and_encodes_as_the_whole_mask_does():
    for mask in masks():
        code = encode_mask(mask)
        patch, whole = Patch.decode(code), np.zeros_like(mask)
        whole[patch.box] = patch.pixels
        assert (whole == mask).all() and patch.encode(mask.shape) == code


def test_a_code_is_read_at_any_rows_and_columns():
    mask, rows, columns = [*masks()][-3], np.array([0, 0, 7, 299]), np.array([3, 4, 4, 399, 1])
    assert (sampled(encode_mask(mask), rows, columns) == mask[np.ix_(rows, columns)]).all()


@pytest.mark.parametrize("numbers", [(1, 2, 255), (-4, 7, 2**31 - 1)])
def test_each_number_of_a_label_image_is_an_object(numbers):
    labels = np.random.default_rng(0).choice([0, *numbers], (9, 8))
    assert encode_labels(labels) == {n: encode_mask(labels == n) for n in numbers}
    assert patches_of(labels * 0) == {}
