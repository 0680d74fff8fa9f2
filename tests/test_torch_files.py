"""A file with more than tensors in it is refused in our words: PyTorch's own advise to run it."""

import shutil
from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pytest
import torch

from losh.bases.released.convert import read_released
from losh.core.runtime.tensor_files import load_tensors
from losh.data.flow.raft import load_network
from losh.errors import UserError
from losh.networks.backbones.weights import read_weights
from losh.networks.losh.text_encoder import EMBEDDED, load_encoder
from losh.train.trainer import load_state


def encoder_with(weights: Path) -> None:
    folder = weights.parent / "encoder"
    shutil.copytree(EMBEDDED, folder, ignore=shutil.ignore_patterns("*.safetensors"))
    shutil.copy(weights, folder / "pytorch_model.bin")
    load_encoder(str(folder))


class Options(SimpleNamespace):
    """A class that no reader allows."""


READERS: dict[str, Callable[[Path], object]] = {
    "backbone": read_weights,
    "released": read_released,
    "flow": lambda path: load_network("raft_small", str(path), 1),
    "state": load_state,
    "text": encoder_with,
}


@pytest.mark.parametrize("reader", READERS)
def test_a_file_with_code_is_refused_in_our_words(reader: str, tmp_path: Path):
    path = tmp_path / "given.pt"
    weights = {"weight": torch.zeros(2), "options": Options(lr=0.1)}
    torch.save(weights, path, _use_new_zipfile_serialization=reader != "released")
    with pytest.raises(UserError) as error:
        READERS[reader](path)
    message = str(error.value)
    assert "weights_only" not in message and "\n" not in message and str(tmp_path) in message
    assert "more than tensors: " in message and "Options" in message


@pytest.mark.parametrize("reader", READERS)
@pytest.mark.parametrize("content", [b"", b"hello world", b"PK\x03\x04cut"])
def test_no_pytorch_file_at_all_is_one_line(reader: str, content: bytes, tmp_path: Path):
    path = tmp_path / "given.pt"
    path.write_bytes(content)
    with pytest.raises(UserError) as error:
        READERS[reader](path)
    message = str(error.value)
    assert "weights_only" not in message and "\n" not in message and str(tmp_path) in message


def test_the_old_form_is_read_too(tmp_path: Path):
    torch.save({"a": torch.ones(2)}, tmp_path / "old.pth", _use_new_zipfile_serialization=False)
    assert load_tensors(tmp_path / "old.pth", mmap=True)["a"].tolist() == [1.0, 1.0]


def test_the_old_form_keeps_types_shared_storages_and_plain_values(tmp_path: Path):
    whole = torch.arange(600.0).reshape(2, 300)
    kinds = (torch.float64, torch.half, torch.bfloat16, torch.int64, torch.uint8, torch.bool)
    saved = {f"{kind} {i}": whole.to(kind) for kind in kinds for i in range(30)}
    saved |= {"row": whole[1], "turned": whole.T, "none": whole[:0].clone(), "one": torch.tensor(3)}
    content = {"model": saved, "epoch": 7, "name": None}
    torch.save(content, path := tmp_path / "old.pth", _use_new_zipfile_serialization=False)
    read = load_tensors(path)
    torch.testing.assert_close(read.pop("model"), saved, rtol=0, atol=0)
    assert read == {"epoch": 7, "name": None}


def test_reading_leaves_a_programs_allowed_classes_as_they_were(tmp_path: Path):
    torch.save({"weight": torch.ones(1)}, path := tmp_path / "weights.pth")
    with torch.serialization.safe_globals([Namespace]):
        before = {*torch.serialization.get_safe_globals()}
        read_weights(path)
        assert {*torch.serialization.get_safe_globals()} == before


@pytest.mark.parametrize("reader", ["backbone", "released", "flow"])
@pytest.mark.parametrize("is_zip", [True, False])
def test_a_failed_download_is_named(reader: str, is_zip: bool, tmp_path: Path):
    path, weights = tmp_path / "given.pth", {f"layer{i}": torch.zeros(999) for i in range(99)}
    torch.save(weights, path, _use_new_zipfile_serialization=is_zip)
    whole = path.read_bytes()
    for content, cause in (
        *((whole[:length], "incomplete") for length in (0, 3000, 300_000)),
        (b"\n<!DOCTYPE html><title>Virus scan warning</title>", "web page"),
        (b"version https://git-lfs.github.com/spec/v1", "Git LFS"),
    ):
        path.write_bytes(content)
        with pytest.raises(UserError, match=f"{cause}.*Fetch it again"):
            READERS[reader](path)
