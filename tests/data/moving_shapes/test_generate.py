"""The dataset on disk: A2D's layout and quirks, and the same bytes every time."""

import csv
import json
import os
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import av
import h5py
import numpy as np
import pytest

from losh.core.params import MovingShapesParams
from losh.data.moving_shapes.generate import clip_seed, generate, write_masks, write_video
from losh.data.moving_shapes.render import render_clip
from losh.data.moving_shapes.truth import read_truth, referents

PARAMS = MovingShapesParams(
    kind="moving_shapes", seed=3, train_videos=3, test_videos=2, num_frames=16, height=96, width=128
)
AGAIN = """
import sys
from pathlib import Path
from losh.data.moving_shapes.generate import generate
from losh.core.params import MovingShapesParams
generate(MovingShapesParams.model_validate_json(sys.argv[1]), Path(sys.argv[2]))
"""


def contents(folder: Path, part: str = "") -> dict[str, bytes]:
    """File -> its bytes, for those whose path has `part`."""
    files = {str(f.relative_to(folder)): f for f in folder.rglob("*") if f.is_file()}
    return {name: file.read_bytes() for name, file in files.items() if part in name}


@pytest.fixture(scope="module")
def made(tmp_path_factory) -> Path:
    out = tmp_path_factory.mktemp("made")
    generate(PARAMS, out)
    return out


def test_the_same_seed_gives_the_same_bytes_whatever_the_number_of_test_clips(made, tmp_path):
    fewer = PARAMS.model_copy(update={"test_videos": 1}).model_dump_json()
    environment = {**os.environ, "PYTHONHASHSEED": "77"}
    command = [sys.executable, "-c", AGAIN, fewer, str(tmp_path)]
    subprocess.run(command, check=True, env=environment)
    again = contents(tmp_path, "ms_")
    assert again == {n: data for n, data in contents(made, "ms_").items() if "test_0001" not in n}
    (table,), (longer,) = (contents(root, "short_texts").values() for root in (tmp_path, made))
    assert longer.startswith(table)


def test_a_video_depends_on_its_frames_alone(tmp_path):
    """Not on what lay in memory before: x264 reads beyond a row of macroblocks by default."""
    rng = np.random.default_rng(0)
    for index in range(4):  # of these sizes two clips in three came out in several ways
        frames = render_clip(clip_seed(1, "train", index), 10, 72, 104).frames
        made = set()
        for _ in range(12):
            sizes = rng.integers((100, 0), (200_000, 256), (50, 2))
            junk = [np.full(size, value, np.uint8) for size, value in sizes]
            del junk[::2]
            write_video(tmp_path / "clip.mp4", frames)
            made.add((tmp_path / "clip.mp4").read_bytes())
        assert len(made) == 1


def test_truth_of_test_clips_is_in_the_order_of_the_table(made):
    scenes = json.loads((made / "text_annotations/scenes.json").read_text())
    assert set(scenes) == {"ms_test_0000", "ms_test_0001"}
    with (made / "text_annotations/short_texts.csv").open() as file:
        rows = list(csv.DictReader(file))
    for video, values in scenes.items():
        truth = read_truth(values)
        of_video = [row for row in rows if row["video_id"] == video]
        assert [row["kind"] for row in of_video] == list(truth.kinds)
        for row, meaning in zip(of_video, truth.meanings, strict=True):
            assert [s.instance for s in referents(truth.scene, meaning)] == [row["instance_id"]]


def test_masks_and_frames_belong_together(made):
    """Each mask file lies at its 1-based frame; the video decodes to the drawn frames."""
    clip = render_clip(clip_seed(PARAMS.seed, "test", 1), 16, 96, 128)
    with av.open(str(made / "Release/clips320H/ms_test_0001.mp4")) as video:
        decoded = np.stack([frame.to_ndarray(format="rgb24") for frame in video.decode(video=0)])
    assert decoded.shape == clip.frames.shape
    # Grey levels: what 4:2:0 and H.264 lose.
    assert np.abs(decoded.astype(int) - clip.frames).mean() < 4
    folder = made / "text_annotations/a2d_annotation_with_instances/ms_test_0001"
    instances = [shape.instance for shape in clip.scene.shapes]
    for t in clip.scene.annotated:
        with h5py.File(folder / f"{t + 1:05d}.h5") as file:
            assert file["reMask"].dtype == np.uint8
            for name, mask in zip(file["instance"], file["reMask"], strict=True):
                drawn = clip.masks[t, instances.index(str(int(name)))]
                assert np.array_equal(mask.T > 0, drawn)


def test_masks_are_transposed_and_a_single_one_is_flat(tmp_path):
    mask = np.zeros((6, 9), bool)
    mask[1:3, 4:8] = True
    for masks, shape in (({"2": mask}, (9, 6)), ({"2": mask, "0": mask}, (2, 9, 6))):
        write_masks(tmp_path / "masks.h5", masks)
        with h5py.File(tmp_path / "masks.h5") as file:
            assert file["instance"][()].tolist() == sorted(map(int, masks))
            assert file["reMask"].shape == shape
            assert np.array_equal(file["reMask"][()].reshape(-1, 9, 6)[0].T > 0, mask)
            assert file["reBBox"][:, 0].tolist() == [4, 1, 7, 2]


def test_an_interrupted_generation_has_no_annotation_table(tmp_path, monkeypatch):
    render = Mock(side_effect=[render_clip(1, 16, 96, 128), KeyboardInterrupt])
    monkeypatch.setattr("losh.data.moving_shapes.generate.render_clip", render)
    with pytest.raises(KeyboardInterrupt):
        generate(PARAMS, tmp_path)
    names = [file.name for file in tmp_path.rglob("*") if file.is_file()]
    assert "a2d_annotation.txt" not in names and not any(n.startswith(".part") for n in names)
