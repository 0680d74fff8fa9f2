"""A dataset without a known kind is refused in our words."""

import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.tiny_training import tiny_raw

from losh.core.configuration import check_params


@pytest.mark.parametrize("entry", [None, {}, "folder", {"source": "clips"}, {"kind": None}])
def test_a_missing_kind(entry):
    with one_line_error("datasets.tiny.kind is missing", "`kind: folder`", "mevis"):
        check_params(tiny_raw({"tiny": entry}))


@pytest.mark.parametrize(
    ("kind", "hint"), [("Folders", " (folder?)"), ("refer_davis", " (refer_davis17?)"), (3, ".")]
)
def test_a_wrong_kind(kind, hint):
    with one_line_error(f"datasets.tiny.kind is {kind!r}, which is no kind of dataset{hint}"):
        check_params(tiny_raw({"tiny": {"kind": kind}}))
