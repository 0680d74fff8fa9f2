"""`losh check-data` names footage that is in two splits."""

import shutil

import cv2
import numpy as np
import pytest
from fixtures.dataset_fixtures import write_video
from fixtures.own_folder_fixture import ROWS, clip_of, make_own_folder, write_rows

from losh.data.download.check_folder import check_folder
from losh.data.download.doubles import doubles, thumbnail

ROOM = cv2.resize(
    np.random.default_rng(0).integers(256, size=(9, 12, 3), dtype=np.uint8), (160, 120)
)


def walk(row, count=40, side=20):
    """A square crosses a room before a fixed camera."""
    frames = np.repeat(ROOM[None], count, 0)
    for t, frame in enumerate(frames):
        frame[row : row + side, 3 * t : 3 * t + side] = 255
    return frames


def compressed(frames, size=(96, 72)):
    codes = (
        cv2.imencode(".jpg", cv2.resize(x, size), [cv2.IMWRITE_JPEG_QUALITY, 50]) for x in frames
    )
    return [cv2.imdecode(code, cv2.IMREAD_COLOR) for _, code in codes]


def found(one, other, split="test"):
    videos = {"a": one, "b": other}
    small = {name: np.array([thumbnail(x) for x in frames]) for name, frames in videos.items()}
    return doubles(small, {"a": "train", "b": split}) == [("a", "b")]


def test_copies_are_found_in_another_split_only():
    clip = walk(30)
    assert found(clip, compressed(clip)) and not found(clip, clip, "train")
    assert found(clip, compressed(clip[17:21])) and found(clip[17:21], clip)
    assert found(clip[:26], clip[14:]) and found(clip, clip[::3])
    assert found(clip[:1], clip[:1]) and found(clip[[5] * 4], clip)
    calm = [ROOM // 2 + t for t in range(10)]
    assert found(calm, [frame + np.array([6, 0, 0], np.uint8) for frame in calm])


def test_one_scene_or_blank_frames_make_no_copy():
    empty, black = np.repeat(ROOM[None], 30, 0), np.zeros((30, 120, 160, 3), np.uint8)
    assert not found(walk(30), walk(70)) and not found(walk(30, side=3), walk(70, side=3))
    assert not found([*empty, *walk(30)], [*empty, *walk(70)])
    assert not found([*black, *black + 255, *walk(30)], [*black, *black + 255, *walk(70)])
    assert not found(black, black)


@pytest.mark.parametrize("how", ["copied", "encoded again and cut"])
def test_the_note_names_both_clips(how, tmp_path, monkeypatch):
    monkeypatch.setenv("LOSH_WORKERS", "1")
    root = make_own_folder(tmp_path)
    assert not check_folder(root).notes
    shutil.copytree(root / "masks/walk", root / "masks/stroll")
    shutil.copy(root / "videos/walk.mp4", root / "videos/stroll.mp4")
    if how != "copied":
        write_video(root / "videos/stroll.mp4", clip_of("walk").frames[:3])
        (root / "masks/stroll/00003.png").unlink()
    write_rows(root, *ROWS, "stroll,a red square,1,test,")
    note, summary = check_folder(root).lines()
    assert "stroll.mp4: (test) shows the same footage as videos/walk.mp4 (train)" in note
    assert summary.endswith("0 faults")
