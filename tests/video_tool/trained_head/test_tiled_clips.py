"""A training's scale follows from its objects, and each clip is one tile."""

import json
import zipfile
from dataclasses import replace
from types import SimpleNamespace

import cv2
import numpy as np
import pytest

from losh.core.media.patches import encode_labels
from losh.core.media.resizing import InputSize
from losh.core.media.stores import FrameStore
from losh.core.params import AugmentationParams
from losh.data.clips.dataset import ClipRequest
from losh.data.clips.samples import Sample
from losh.data.clips.scale import scale_note, video_scales
from losh.video_tool.trained_head.tiled import TiledClips, is_crowded

USUAL = InputSize(64, 128)


def stored(root, **videos):
    """Store pictures that are white on their objects, from label images."""
    folder, rows = root / "frames/d", {}
    folder.mkdir(parents=True)
    for name, labels in videos.items():
        runs = {str(n): code["counts"] for n, code in encode_labels(labels).items()}
        with zipfile.ZipFile(folder / f"{name}.zip", "w") as archive:
            picture = cv2.imencode(".png", (labels > 0).astype(np.uint8) * 255)[1]
            for t in 0, 1:
                archive.writestr(f"frames/00000{t}.png", picture.tobytes())
            masks = {"size": labels.shape, "instances": runs}
            archive.writestr("masks/000000.json", json.dumps(masks))
        split = "test" if name == "test" else "train"
        rows[name] = dict(zip(("height", "width"), labels.shape, strict=True))
        rows[name] |= {"split": split, "annotated": [0], "instances": {"0": [*runs]}}
    (folder / "index.json").write_text(json.dumps({"name": "d", "videos": rows}))
    return FrameStore(folder)


def boxes(height, width, count=3, frame=400):
    labels = np.zeros((frame, frame), np.int32)
    for i in range(count):
        labels[5 + i * (height + 4) :][:height, 5 : 5 + width] = i + 1
    return labels


@pytest.mark.parametrize(
    ("labels", "scale"),
    [
        (boxes(100, 100), None),
        (boxes(20, 20), 0.7),
        (boxes(20, 20).clip(0, 1), 0.7),  # one mask for all
        (boxes(4, 390), 0.916),  # thin
        (boxes(3, 3), 1.5),
        (boxes(12, 12, frame=64), None),
        (boxes(0, 0), None),
    ],
)
def test_the_scale_is_that_of_the_training_objects(tmp_path, labels, scale):
    store = stored(tmp_path, a=labels, test=boxes(2, 2))
    assert video_scales(store, USUAL, "auto").get("a") == scale


def test_a_given_scale_stands_and_objects_that_vanish_get_a_note(tmp_path):
    store = stored(tmp_path, a=boxes(20, 20), small=boxes(12, 12, frame=64), b=boxes(20, 20))
    assert video_scales(store, USUAL, 0.5) == {"a": 0.5, "b": 0.5}
    assert video_scales(store, USUAL, None) == {}
    assert "only 3 px for the network" in scale_note(store, USUAL, {})
    assert "only" not in scale_note(store, USUAL, {"a": 0.7, "b": 0.7})


def every(masks):
    mask = np.any([*masks.values()], 0)
    return mask, np.ones(mask.shape, np.float32)


SAMPLE = Sample("", "d", "a", "", "", "all", "", "", (0,), (0,), dense=True, make_target=every)


@pytest.mark.parametrize("scale", [0.6, 1.5, None])
def test_a_clip_is_a_tile_whose_masks_lie_on_its_objects(tmp_path, scale):
    stored(tmp_path, a=boxes(40, 30))
    options = tmp_path, [[SAMPLE]], USUAL, 0.5, AugmentationParams()
    dataset = TiledClips(*options, scales={"d": {"a": scale}})
    clips = [dataset[ClipRequest(0, (seed,))] for seed in range(24)]
    for clip in clips:
        grey, mask = clip.frames[0, ..., 0].numpy(), clip.masks[0, 0].numpy()
        assert grey.shape == (64, 64) and mask[grey > 200].all() and not mask[grey < 55].any()
    assert sum(bool(clip.masks.any()) for clip in clips) in (range(15, 24) if scale else [24])


def test_a_tile_has_its_own_part_of_the_flow(tmp_path):
    stored(tmp_path, a=boxes(40, 30))
    options = tmp_path, [[replace(SAMPLE, window=(0, 1))]], USUAL, 0, AugmentationParams()
    dataset, field = TiledClips(*options, scales={"d": {"a": 0.6}}), np.zeros((2, 100, 100), "f")
    field[:, :, :50] = 2  # 8 px of the frame
    dataset.flows = {"d": SimpleNamespace(index={}, has=lambda *_: True, flow=lambda *_: field)}
    assert dataset[0].flow["forward"][0, 1] == pytest.approx(8 * 0.6 / 4)


def test_only_many_objects_in_a_large_frame_are_a_crowd(tmp_path):
    for count in 3, 40:
        store = stored(tmp_path / str(count), a=boxes(9, 9, count, frame=800))
        assert is_crowded(store) == (count > 3)
