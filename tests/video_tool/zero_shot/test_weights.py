"""Weights are loaded whole, in float32, quietly, and from the cache without the network."""

import shutil
import socket

import torch
from fixtures.dataset_fixtures import one_line_error
from safetensors.torch import load_file, save_file
from transformers import Sam2VideoModel

from losh.core.params import ZeroShotParams
from losh.networks.pretrained.weights import find_weights
from losh.video_tool.pretrained.sam2 import load_sam2
from losh.video_tool.zero_shot.model import download_size, missing_weights

CPU = torch.device("cpu")


def test_cached_weights_open_no_connection_and_print_nothing(params, tmp_path, monkeypatch, capfd):
    commit, connections = "a" * 40, []
    named = ZeroShotParams(sam2=f"facebook/sam2-small@{commit}")
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_CACHE", str(tmp_path))
    monkeypatch.setattr(socket, "getaddrinfo", lambda *where, **_: connections.append(where))
    assert missing_weights("sam2", named) == [named.sam2]
    shutil.copytree(params.sam2, tmp_path / "models--facebook--sam2-small" / "snapshots" / commit)
    assert download_size("sam2", named) == 0 and load_sam2(named, CPU).side == 64
    assert not connections and not capfd.readouterr().err


def test_half_precision_is_loaded_as_float32(params, tmp_path):
    Sam2VideoModel.from_pretrained(params.sam2).bfloat16().save_pretrained(tmp_path)
    assert find_weights(str(tmp_path)).network(Sam2VideoModel, CPU).dtype == torch.float32


def test_incomplete_or_damaged_weights_are_refused(params, tmp_path):
    file = shutil.copytree(params.sam2, tmp_path / "sam2") / "model.safetensors"
    kept = {k: v.clone() for k, v in load_file(file).items() if "memory_attention" not in k}
    save_file(kept, file)
    with one_line_error("such as memory_attention"):
        find_weights(str(file.parent)).network(Sam2VideoModel, CPU)
    file.unlink()
    file.write_bytes(b"cut")
    with one_line_error("cannot be loaded"):
        find_weights(str(file.parent)).network(Sam2VideoModel, CPU)
