"""Any flow is either stored to half a step, under its own pair of frames, or refused."""

import numpy as np
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from hypothesis.extra.numpy import arrays

from losh.core.media.stores import FlowStore
from losh.core.runtime.files import quoted, write_json
from losh.data.flow.compute import QUANTUM, NotStorable, quantise, write_fields

SEEDED = settings(derandomize=True, database=None, deadline=None, max_examples=40)
LONGEST = 32767 * QUANTUM
PAIR = st.tuples(st.integers(0, 10**6), st.integers(0, 10**6))
FIELDS = st.tuples(st.just(2), st.integers(1, 6), st.integers(1, 6)).flatmap(
    lambda shape: st.dictionaries(
        PAIR,
        arrays(np.float32, shape, elements=st.floats(-LONGEST, LONGEST, width=32)),
        min_size=1,
        max_size=4,
    )
)


@SEEDED
@given(st.text(min_size=1, max_size=80), FIELDS)
def test_each_field_reads_back_to_half_a_step(tmp_path_factory, video, fields):
    root = tmp_path_factory.mktemp("flow")
    steps = {pair: quantise(field, video, pair) for pair, field in fields.items()}
    write_fields(root / f"{quoted(video)}.h5", steps)
    write_json(root / "index.json", {"videos": {video: {"pairs": sorted(fields)}}})
    store = FlowStore(root)
    for pair, field in fields.items():
        read = store.flow(video, *pair)
        assert read.shape == field.shape and np.abs(read - field).max() <= QUANTUM / 2


@SEEDED
@given(st.floats(LONGEST + QUANTUM, 2.0**100, width=32), st.sampled_from([1, -1]))
@example(LONGEST + QUANTUM, 1)
def test_a_longer_vector_never_wraps_around(length, sign):
    with pytest.raises(NotStorable):
        quantise(np.array([[[0]], [[sign * length]]], np.float32), "v", (0, 1))
