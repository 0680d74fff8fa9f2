"""An encoder's pytorch_model.bin of PyTorch before 1.6 loads, and none of its code runs."""

import json
import os
import shutil

import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from safetensors.torch import load_file

from losh.networks.losh.text_encoder import EMBEDDED, TextEncoder


def old_folder(tmp_path, shards, **more):
    ignored = shutil.ignore_patterns("*.safetensors")
    folder = shutil.copytree(EMBEDDED, tmp_path / "text", ignore=ignored)
    weights, places = load_file(EMBEDDED / "model.safetensors") | more, {}
    for i in range(shards):
        name = f"pytorch_model-{i + 1:05}-of-{shards:05}.bin" if shards > 1 else "pytorch_model.bin"
        part = dict([*weights.items()][i::shards])
        torch.save(part, folder / name, _use_new_zipfile_serialization=False)
        places |= dict.fromkeys(part, name)
    if shards > 1:
        index = {"metadata": {}, "weight_map": places}
        (folder / "pytorch_model.bin.index.json").write_text(json.dumps(index))
    return folder


@pytest.mark.parametrize("shards", [1, 3])
def test_it_gives_the_same_weights(shards, tmp_path):
    found = TextEncoder(str(old_folder(tmp_path, shards))).state_dict()
    torch.testing.assert_close(found, TextEncoder("embedded").state_dict(), rtol=0, atol=0)


def test_its_code_does_not_run(tmp_path):
    class Code:
        def __reduce__(self):
            return os.mkdir, (str(tmp_path / "ran"),)

    with one_line_error("cannot be loaded"):
        TextEncoder(str(old_folder(tmp_path, 1, code=Code())))
    assert not (tmp_path / "ran").exists()
