"""extract_frames: what is stored, kills survived, the same bytes again, bad files named."""

import os
from pathlib import Path

import numpy as np
import pytest
from fixtures.dataset_fixtures import make_a2d

from losh.core.media.stores import FrameStore
from losh.core.params import FramesParams, PublishedParams
from losh.data.download import download
from losh.data.frames import extract_frames, frames_of_windows
from losh.errors import UserError

PARAMS = FramesParams(window=4, short_side=None, jpeg_quality=95, on_error="stop")
SKIP = PARAMS.model_copy(update={"on_error": "skip"})


@pytest.fixture
def a2d(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A prepared tiny A2D-Sentences; returns the folder that holds `source` and `raw`."""
    make_a2d(tmp_path / "source", train=2, test=1, num_frames=12, missing=0)
    monkeypatch.setenv("LOSH_A2D", str(tmp_path / "source"))
    download("a2d", PublishedParams(kind="a2d_sentences"), tmp_path / "raw")
    return tmp_path


def contents(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.iterdir()}


def extract(base: Path, params: FramesParams = PARAMS, out: str = "out") -> dict:
    return extract_frames(base / "raw", base / out, params, base / "scratch")


def test_the_frames_of_windows_and_all_masks_are_stored(a2d: Path):
    index = extract(a2d)
    store = FrameStore(a2d / "out")
    for video, row in index["videos"].items():
        assert row["annotated"] == [2, 5, 8] and row["num_frames"] == 12
        assert row["stored"] == list(range(0, 10))  # c - 2 ... c + 1 around 2, 5 and 8
        assert store.frame(video, 4).shape == (row["height"], row["width"], 3)
        masks = store.masks(video, 5)
        assert set(row["instances"]["5"]) == {name for name, mask in masks.items() if mask.any()}
    with pytest.raises(UserError, match="frames/000011"):
        store.frame(video, 11)


@pytest.mark.parametrize(
    ("window", "expected"), [(1, [4, 5, 6]), (4, [3, 4, 5, 6]), (5, [3, 4, 5, 6, 7])]
)
def test_neighbours_for_flow_are_always_there(window, expected):
    assert frames_of_windows([5], 20, window) == expected


def test_the_same_input_gives_the_same_bytes_and_nothing_is_decoded_twice(a2d: Path):
    def items() -> dict[str, int]:
        """Names and times of what waits in scratch."""
        folder = a2d / "scratch" / "extract_frames" / "a2d"
        return {path.name: path.stat().st_mtime_ns for path in folder.glob("*.zip")}

    extract(a2d)
    first = items()
    extract(a2d, out="again")
    assert items() == first
    extract_frames(a2d / "raw", a2d / "fresh", PARAMS, a2d / "other_scratch")
    assert contents(a2d / "out") == contents(a2d / "again") == contents(a2d / "fresh")
    extract(a2d, PARAMS.model_copy(update={"short_side": 32}), out="small")
    rows = FrameStore(a2d / "small").videos.values()
    assert {min(row["height"], row["width"]) for row in rows} == {32}
    assert len(items()) == len(first) and not items().keys() & first.keys()


@pytest.mark.parametrize("pattern", ["*.zip", "*.json"])
def test_a_damaged_video_is_packed_again(pattern, a2d: Path):
    extract(a2d)
    whole, file = contents(a2d / "out"), min(a2d.glob(f"scratch/extract_frames/a2d/{pattern}"))
    file.write_bytes(file.read_bytes()[:99])
    extract(a2d)
    assert contents(a2d / "out") == whole


def test_a_store_can_cross_a_fork(a2d: Path):
    extract(a2d)
    store = FrameStore(a2d / "out")
    video = sorted(store.videos)[0]
    expected = store.frame(video, 5)
    reader, writer = os.pipe()
    child = os.fork()
    if child == 0:
        same = all(np.array_equal(store.frame(video, 5), expected) for _ in range(50))
        os.write(writer, b"y" if same else b"n")
        os._exit(0)
    for _ in range(50):
        store.frame(video, 3)
    os.waitpid(child, 0)
    assert os.read(reader, 1) == b"y"
