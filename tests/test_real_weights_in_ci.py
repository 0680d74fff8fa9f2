"""A test with real weights skips only where the hub does not serve them."""

import pytest
from fixtures import real_weights

from losh.errors import UserError


@pytest.mark.parametrize(
    ("ci", "name", "outcome"),
    [
        ("true", "a/served@wrong", UserError),
        ("true", "a/absent", pytest.skip.Exception),
        ("", "a/served@wrong", pytest.skip.Exception),
    ],
)
def test_in_ci_served_weights_must_load(monkeypatch, ci, name, outcome):
    def model_size(asked):
        if asked != "a/served":
            raise UserError(f"{asked} cannot be fetched", "Check the name")

    monkeypatch.setenv("CI", ci)
    monkeypatch.setattr(real_weights, "model_size", model_size)
    with pytest.raises((UserError, pytest.skip.Exception)) as caught, real_weights.needing(name):
        model_size(name)
    assert caught.type is outcome
