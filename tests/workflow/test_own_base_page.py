"""The commands of design.md's guide to an own base, as they stand there, on a few clips."""

import re

import pytest
import torch
import yaml
from fixtures.manual_pages import commands, install, type_in
from fixtures.tiny_training import ROOT, TINY_SHAPES, changed
from project import clone
from safetensors.torch import load_file

pytestmark = pytest.mark.integration


@pytest.mark.slow
def test_the_guide_leads_to_both_rows_and_takes_own_weights(tmp_path):
    root = clone(tmp_path / "clone")
    install(root)
    recipe = root / "examples/own_base/mynet.yaml"
    # Both rows begin with equal masks, and must learn something to have a difference.
    clips = TINY_SHAPES | {"train_videos": 16, "test_videos": 8}
    small = {"datasets": {"moving_shapes": clips}, "flow": {"model": "dis"}}
    values = changed(yaml.safe_load(recipe.read_text()), train__epochs=3) | small
    recipe.write_text(yaml.safe_dump(values))
    page = (ROOT / "docs/design.md").read_text(encoding="utf-8")
    guide, said = page.split("## Add a base pipeline")[1].split("\n## ")[0], {}
    for line in commands(guide):
        if "mynet.pth" in line:
            text = (params := root / "params.yaml").read_text()
            assert "cross_attention_start: zero" in text
            params.write_text(
                text.replace("_start: zero", "_start: aligned")
            )  # as in other recipes
            trained = load_file(root / "data/model/model.safetensors")
            own = {k[len("base.net.") :]: x for k, x in trained.items() if "base.net." in k}
            (root / "checkpoints").mkdir(exist_ok=True)
            torch.save(own, root / "checkpoints/mynet.pth")
        said[line] = type_in(root, f"export COLUMNS=300; {line}", forked=True)
        assert "warning:" not in said[line]
    table = said["losh compare"].split("\n\n")[0]
    assert len(re.findall(r"^(alone|main|master) .* 0\.\d{3}", table, re.MULTILINE)) == 2
    assert re.search(r"alone +\S+ +\S+ +\[\S+, \S+\]", table) and "unscored" not in table
    assert "starts from checkpoints/mynet.safetensors" in said[line]
    start = load_file(root / "checkpoints/mynet.safetensors")
    assert torch.equal(start["base.net.queries"], own["queries"])
    assert not start["cross_blocks.0.long.norm.weight"].any()
    assert (root / "overlay.mp4").stat().st_size > 1000
