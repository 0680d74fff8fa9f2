"""A path that cannot be read is not taken for an absent one."""

from pathlib import Path

import pytest
from fixtures.tiny_training import tiny_params

import losh
from losh.api import freshness
from losh.data.download.versions import SEEN
from losh.networks.pretrained import weights
from losh.networks.pretrained.frozen.store import FeatureStore
from losh.networks.pretrained.frozen.weights import text_weights

PARAMS = tiny_params()


@pytest.mark.parametrize(
    ("path", "read"),
    [
        ("recipes", lambda: losh.load_params(recipe="moving_shapes_losh")),
        ("owner/name", lambda: weights.find_weights("owner/name")),
        ("encoder", lambda: text_weights("encoder")),
        ("features/index.json", lambda: FeatureStore(Path("features"))),
        (
            f"data/raw/tiny/{SEEN}",
            lambda: freshness._require_same_source(PARAMS, Path("data"), "tiny"),
        ),
    ],
)
def test_nothing_else_is_taken_in_its_place(path, read, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(weights, "fetch_model", lambda *_: Path("of the hub"))
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).symlink_to(Path(path).name)  # a loop, since no permission stops root
    with pytest.raises(OSError, match=Path(path).name):
        read()
