"""What params.yaml may say about datasets: their names, and parameters that their kind has."""

import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.tiny_training import shipped

from losh.core.configuration import check_params
from losh.core.params import Params


def with_datasets(datasets: dict) -> Params:
    """Return the default's parameters with more datasets."""
    raw = shipped()
    raw["datasets"] |= datasets
    return check_params(raw)


def test_letters_digits_and_two_signs_make_a_name():
    names = {name: {"kind": "folder"} for name in ("my_clips", "a2d-small", "D", "clips2024")}
    assert names.keys() <= with_datasets(names).datasets.keys()


@pytest.mark.parametrize(
    "name", ["my.clips", "my clips", "a@b", "../up", "$(x)", "2024", 2024, "", "-a", "ä", "a\n"]
)
def test_a_name_that_would_break_dvc_or_reach_a_shell_is_refused(name):
    with one_line_error("datasets", repr(name)):
        with_datasets({name: {"kind": "folder"}})


def test_parameters_belong_to_their_kind():
    entry = {"kind": "jhmdb_sentences", "require_sample_list": True}
    assert with_datasets({"j": entry}).datasets["j"].require_sample_list
    with one_line_error("require_sample_list"):
        with_datasets({"j": entry | {"kind": "a2d_sentences"}})
    with one_line_error("datasets.own.verify"):
        with_datasets({"own": {"kind": "folder", "verify": "decode"}})
