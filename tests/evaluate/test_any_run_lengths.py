"""Any run lengths give the mask that they describe, or a refusal."""

import json
from contextlib import suppress

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from losh.core.media.masks import checked_code, decode, encode_mask, mask_of_code
from losh.errors import UserError
from losh.evaluate.run_lengths import decode_run_lengths, read_run_lengths

SEEDED = settings(derandomize=True, database=None, deadline=None, max_examples=150)
SIZE = (3, 4)
NUMBER = st.integers(-2, 12) | st.sampled_from([2**32, 2**32 + 12, 10**30, 0.5, 11.5, True, None])
LETTERS = st.text(st.characters(min_codepoint=47, max_codepoint=112) | st.just("é"), max_size=8)
ANY = st.recursive(
    NUMBER | LETTERS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.just("size"), inner),
    max_leaves=4,
)
FILLING = st.lists(st.integers(0, 12), max_size=6).map(
    lambda cuts: np.diff([0, *sorted(cuts), 12]).tolist()
)
CODES = ANY | st.fixed_dictionaries(
    {"size": st.just([*SIZE]) | ANY, "counts": LETTERS | st.lists(NUMBER, max_size=4) | ANY}
)


@SEEDED
@given(FILLING)
def test_runs_that_fill_the_frame_give_their_mask_in_either_form(runs):
    mask = np.repeat(np.arange(len(runs)) % 2 == 1, runs).reshape(SIZE, order="F")
    for code in ({"size": [*SIZE], "counts": runs}, encode_mask(mask)):
        assert checked_code(code) == encode_mask(mask)
        assert (mask_of_code(code) == mask).all()
        assert (decode_run_lengths(code, SIZE, "a") == mask).all()


@SEEDED
@given(CODES)
def test_any_code_is_a_mask_or_refused(code):
    with suppress(UserError):
        assert decode_run_lengths(code, SIZE, "a").shape == SIZE
    with suppress(ValueError):  # their callers add the file's name
        assert [*decode(checked_code(code)).shape] == code["size"]
    with suppress(ValueError):
        assert [*mask_of_code(code).shape] == code["size"]


@SEEDED
@given(ANY | st.fixed_dictionaries({"frames": ANY, "prediction_masks": ANY}), st.integers(0, 2))
def test_any_file_gives_codes_or_is_refused(tmp_path_factory, value, depth):
    for _ in range(depth):
        value = {"v": value}
    (path := tmp_path_factory.getbasetemp() / "results.json").write_text(json.dumps(value))
    with suppress(UserError):
        assert all(name.startswith("v/v/") for name in read_run_lengths(path))


def test_runs_that_are_not_whole_are_not_rounded():
    with pytest.raises(UserError):
        decode_run_lengths({"size": [*SIZE], "counts": [0.5, 11.5]}, SIZE, "a")
