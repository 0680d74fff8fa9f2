"""The model file that stands for given masks knows their version."""

from fixtures.tiny_training import tiny_params

from losh.checks.named_files import named_files
from losh.core.given_files import files_digest
from losh.core.runtime.manifests import manifest_of
from losh.networks.losh.header import GIVEN_MASKS, config_of
from losh.train.training import train


def test_it_holds_the_masks_digest_and_follows_their_changes(tmp_path):
    (video := (masks := tmp_path / "masks") / "video").mkdir(parents=True)
    manifest_of(video).write_text("{}")
    params, digests = tiny_params(train__start_from=str(masks), train__epochs=0), set()
    for content in ("first", "second"):
        (video / "0.png").write_text(content)
        train(params, tmp_path / "model", tmp_path / "metrics", scratch=tmp_path / "scratch")
        digests.add(config_of(tmp_path / "model/model.safetensors")[GIVEN_MASKS]["digest"])
        assert files_digest(masks, tmp_path / "scratch") in digests
    assert len(digests) == 2
    assert ["train" in one.stages for one in named_files(params) if one.is_masks] == [True]
