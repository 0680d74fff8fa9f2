"""Flow on disk: exact to half a step, the same bytes, clear about limits."""

import numpy as np
import pytest

from losh.core.media.stores import FlowStore
from losh.core.runtime.files import write_json
from losh.data.flow.compute import QUANTUM, NotStorable, quantise, write_fields
from losh.errors import UserError

PAIRS = [(3, 4), (4, 3), (4, 5), (5, 4)]


@pytest.fixture
def store(tmp_path) -> FlowStore:
    """One video, "a video", with random fields of PAIRS."""
    fields = {
        pair: quantise(np.random.default_rng(pair[0]).normal(0, 5, (2, 24, 32)), "a video", pair)
        for pair in PAIRS
    }
    write_fields(tmp_path / "a%20video.h5", fields)
    write_json(tmp_path / "index.json", {"videos": {"a video": {"pairs": PAIRS}}})
    write_fields(tmp_path / "reversed", dict(reversed(fields.items())))
    return FlowStore(tmp_path)


def test_the_same_fields_give_the_same_bytes_in_any_order(store):
    first, second = (store.root / name for name in ("a%20video.h5", "reversed"))
    assert first.read_bytes() == second.read_bytes()


def test_multiples_of_the_step_are_exact_up_to_the_ends_of_the_range(tmp_path):
    ends = np.array([-32767, -1, 0, 1, 32767]) * QUANTUM
    field = np.broadcast_to(ends, (2, 3, 5)).astype(np.float32)
    write_fields(tmp_path / "v.h5", {(0, 1): quantise(field, "v", (0, 1))})
    write_json(tmp_path / "index.json", {"videos": {"v": {"pairs": [[0, 1]]}}})
    assert np.array_equal(FlowStore(tmp_path).flow("v", 0, 1), field)


@pytest.mark.parametrize("bad", [np.nan, np.inf, 513.0, -600.0])
def test_what_fixed_point_cannot_hold_is_refused_by_name(bad):
    field = np.zeros((2, 4, 4), np.float32)
    field[1, 2, 3] = bad
    with pytest.raises(NotStorable, match="'the video' from frame 7 to 8"):
        quantise(field, "the video", (7, 8))


def test_a_missing_pair_a_damaged_file_and_a_missing_file_are_named(store):
    assert store.has("a video", 3, 4)
    assert not store.has("a video", 3, 5) and not store.has("other", 3, 4)
    with pytest.raises(UserError, match="'a video' from frame 3 to 5"):
        store.flow("a video", 3, 5)
    path = store.root / "a%20video.h5"
    path.write_bytes(path.read_bytes()[:900])
    with pytest.raises(UserError, match=path.name):
        store.flow("a video", 3, 4)
    path.unlink()
    with pytest.raises(UserError, match=path.name):
        store.flow("a video", 3, 4)
