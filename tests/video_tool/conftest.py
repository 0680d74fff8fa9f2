"""Small random weights, saved once for the tests of this folder."""

import pytest
from fixtures.ready_models import save_ready_models

from losh.core.params import ZeroShotParams


@pytest.fixture(scope="session")
def params(tmp_path_factory: pytest.TempPathFactory) -> ZeroShotParams:
    weights = save_ready_models(tmp_path_factory.mktemp("ready"))
    return ZeroShotParams(threshold=0.5, sampled_frames=3, **weights)
