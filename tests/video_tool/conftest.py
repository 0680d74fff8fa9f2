"""Small random weights, saved once for the tests of this folder."""

import pytest
from fixtures.ready_models import save_ready_models
from fixtures.repeated_work import PACKAGE, remembered

from losh.core.params import ZeroShotParams
from losh.video_tool.predict import receipts


@pytest.fixture(scope="session")
def params(tmp_path_factory: pytest.TempPathFactory) -> ZeroShotParams:
    weights = save_ready_models(tmp_path_factory.mktemp("ready"))
    return ZeroShotParams(threshold=0.5, sampled_frames=3, **weights)


@pytest.fixture(scope="session", autouse=True)
def one_digest_of_the_package():
    digest = remembered(receipts.code_digest, lambda path, *_: path if path == PACKAGE else None)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(receipts, "code_digest", digest)
        yield
