"""Published formats: gaps in frame numbers, pickles that must not run code, COCO's masks."""

import json
import os
import pickle

import numpy as np
import pytest
from fixtures.dataset_fixtures import one_line_error
from pycocotools import mask as coco_mask

from losh.core.media.masks import mask_of_code
from losh.data.datasets.formats import MaskDict, complete_names, mask_of_polygons, read_plain_pickle


@pytest.mark.parametrize(
    ("names", "first", "expected"),
    [
        (["00002", "00004"], 1, ("00001", "00002", "00003", "00004")),
        (["7", "x", "00008"], 6, ("00006", "7", "00008")),
        (["00000", "00001"], 1, ("00001",)),
        (["thumbs"], 1, ()),
    ],
)
def test_a_gap_is_filled_with_the_name_that_is_missing(names, first, expected):
    assert complete_names(names, first) == expected


class Attack:
    """Runs a command when it is unpickled."""

    def __init__(self, function, *arguments):
        self.call = (function, arguments)

    def __reduce__(self):
        return self.call


@pytest.fixture
def path(tmp_path):
    return tmp_path / "refs(unc).p"


def test_plain_values_come_back_and_strings_of_python_2(path):
    plain = [{"ids": [1, 2**70, -1.5], "text": "caf\xe9", "more": ((), None, True)}]
    for protocol in range(pickle.HIGHEST_PROTOCOL + 1):
        path.write_bytes(pickle.dumps(plain, protocol))
        assert read_plain_pickle(path) == plain
    path.write_bytes(b"(lp0\n(dp1\nS'sent'\np2\nS'the caf\\xe9'\np3\nsS'ann_id'\np4\nI7\nsa.")
    assert read_plain_pickle(path) == [{"sent": "the caf\xe9", "ann_id": 7}]


@pytest.mark.parametrize("protocol", [0, 2, pickle.HIGHEST_PROTOCOL])
def test_a_pickle_runs_no_code(path, tmp_path, protocol):
    marker = tmp_path / "ran"
    data = pickle.dumps([{"sentences": [Attack(os.system, f"touch {marker}")]}], protocol)
    path.write_bytes(data)
    with one_line_error("refs(unc).p", "could run code"):
        read_plain_pickle(path)
    assert not marker.exists()
    pickle.loads(data)  # the test can fail: an ordinary unpickler runs it
    assert marker.exists()


@pytest.mark.parametrize("data", [b"", b"\x00", b"no pickle", pickle.dumps([1, "two"])[:-3]])
def test_a_damaged_pickle_is_one_line(path, data):
    path.write_bytes(data)
    with one_line_error("refs(unc).p"):
        read_plain_pickle(path)


def code_of(mask):
    code = coco_mask.encode(np.asfortranarray(mask.astype(np.uint8)))
    return {"size": list(code["size"]), "counts": code["counts"].decode()}


@pytest.mark.parametrize(
    "polygons",
    [None, {"counts": []}, [1, 2, 3, 4], [[0, 0, 3, 4]], [[0, 0, 3, 0, 3]],
     [[0, 0, 3, 0, 3, float("nan")]], [[0, 0, 3, 0, 3, "4"]]],
)  # fmt: skip
def test_what_is_no_polygon_is_refused(polygons):
    with pytest.raises(ValueError, match="polygon"):
        mask_of_polygons(polygons, 6, 10)


def test_codes_of_all_sorts_of_masks_come_back():
    rng = np.random.default_rng(0)
    masks = [rng.random(rng.integers(1, 90, 2)) < rng.random() ** 2 for _ in range(20)]
    for mask in [*masks, np.zeros((3, 5), bool), np.ones((3, 5), bool)]:
        np.testing.assert_array_equal(mask_of_code(code_of(mask)), mask)
    mask = mask_of_code({"size": [2, 3], "counts": [1, 2, 0, 1, 2]})
    np.testing.assert_array_equal(mask, [[False, True, False], [True, True, False]])


GOOD = code_of(np.eye(5, 7, dtype=bool))


@pytest.mark.parametrize(
    "code",
    [
        "text",
        {},
        GOOD | {"size": [5]},
        GOOD | {"size": [5, 8]},  # pycocotools would fill the rest with what lay in memory
        GOOD | {"size": [5, 6]},
        GOOD | {"counts": ""},
        GOOD | {"counts": GOOD["counts"][:-1]},
        GOOD | {"counts": "é"},
        GOOD | {"counts": [34]},
        GOOD | {"counts": [-1, 36]},
        GOOD | {"counts": "S1M`0"},  # a run of -3
    ],
)
def test_damaged_codes_are_refused(code):
    with pytest.raises(ValueError, match=r"fill|COCO|whole"):
        mask_of_code(code)


@pytest.mark.parametrize("size", [[1 << 20, 1 << 20], [1, 40_000]])
def test_a_code_that_is_too_large_names_the_limit(size):
    with pytest.raises(ValueError, match="32,767"):
        mask_of_code(GOOD | {"size": size})


def test_masks_are_read_an_object_at_a_time_whatever_the_spaces(tmp_path):
    table = {"7": [None, {"size": [2, 3], "counts": "06"}], "12": [None], "3": []}
    path = tmp_path / "mask_dict.json"
    for form in ({}, {"separators": (",", ":")}, {"indent": 2}):
        path.write_text(json.dumps(table, **form))
        masks = MaskDict(path)
        assert {key: masks.codes(key) for key in table} == table
    with one_line_error("mask_dict.json", "object 1"):
        masks.codes("1")
    path.write_text(json.dumps(table)[:30])
    with one_line_error("mask_dict.json", "object 7"):
        MaskDict(path).codes("7")
    for content in ("", "{}", "[]"):
        path.write_text(content)
        with one_line_error("mask_dict.json"):
            MaskDict(path)
