"""`losh check-data` refuses footage that is surely in two splits, and notes what may be."""

import shutil
from itertools import combinations
from pathlib import Path

import cv2
import numpy as np
import pytest
from fixtures.dataset_fixtures import write_video
from fixtures.own_folder_fixture import ROWS, clip_of, make_own_folder, write_rows
from fixtures.tiny_training import SHARED
from PIL import Image

from losh.core.media.decoding import decode_video
from losh.data.download import split_leaks as search
from losh.data.download.check_folder import check_folder, splits_of
from losh.data.download.split_leaks import has_same_motion, kept_together, possible_leaks, thumbnail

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
    return possible_leaks(small, {"a": "train", "b": split}) == [("a", "b")]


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
def test_the_fault_names_both_clips(how, tmp_path, monkeypatch):
    monkeypatch.setenv("LOSH_WORKERS", "1")
    root = make_own_folder(tmp_path)
    assert not check_folder(root).notes
    shutil.copytree(root / "masks/walk", root / "masks/stroll")
    shutil.copy(root / "videos/walk.mp4", root / "videos/stroll.mp4")
    if how != "copied":
        write_video(root / "videos/stroll.mp4", clip_of("walk").frames[:3])
        (root / "masks/stroll/00003.png").unlink()
    write_rows(root, *ROWS, "stroll,a red square,1,test,")
    fault, summary = check_folder(root).lines()
    assert "stroll.mp4: (test) shows the same footage as videos/walk.mp4 (train)" in fault
    assert summary.endswith("1 fault")


def small(frames):
    return np.array([thumbnail(frame) for frame in frames])


def test_only_matching_motion_is_surely_a_copy():
    clip = walk(30)
    for copy in (compressed(clip), compressed(clip[17:21]), clip[::3], [*walk(70), *clip[20:]]):
        assert has_same_motion(small(clip), small(copy))
    # Each of these shows some of its frames.
    for other in (clip[[5] * 4], clip[[5] * 4 + [30] * 4], clip[::-1]):
        assert found(clip, other) and not has_same_motion(small(clip), small(other))


LIGHTS = {
    "fade": lambda frame, t: frame * min(1, t / 12),
    "fade from white": lambda frame, t: 255 - (255 - frame) * min(1, t / 12),
    "exposure that clips": lambda frame, t: frame * (1 + np.exp(-t / 8)),
    "gamma": lambda frame, t: 255 * (frame / 255) ** (1 + np.exp(-t / 8)),
    "gain": lambda frame, t: frame * 0.8,
    "offset": lambda frame, t: frame * 0.9 + 25,
}


@pytest.mark.parametrize("light", LIGHTS.values(), ids=LIGHTS)
def test_a_change_of_light_neither_makes_a_copy_nor_hides_one(light):
    def lit(frames):
        return [
            light(x.astype(float), t).clip(0, 255).astype(np.uint8) for t, x in enumerate(frames)
        ]

    one, other = (np.array([*[ROOM] * 20, *walk(row, 20)]) for row in (30, 70))
    assert not has_same_motion(small(lit(one)), small(lit(other)))
    for original in (one, lit(one)):
        copy = compressed(lit(one))
        assert found(original, copy) and has_same_motion(small(original), small(copy))


@pytest.mark.parametrize(
    ("video", "length"),
    [
        (Path(__file__).parents[3] / "examples/people.mp4", 3),
        (SHARED / "open_clips/car-detection.mp4", 15),
    ],
)
def test_separate_pieces_from_a_fixed_camera_are_no_sure_copies(video, length):
    if not video.is_file():
        pytest.skip("needs open_clips in LOSH_SHARED_DIR")
    whole = small(decode_video(video))
    pieces = [whole[start : start + length] for start in range(0, len(whole), length)]
    assert not any(has_same_motion(*pair) for pair in combinations(pieces, 2))
    assert any(has_same_motion(whole, piece) for piece in pieces)


def folder_of(root, videos, *rows):
    """Write folders of frames, each with one mask; without rows, a class.txt."""
    for name, frames in videos.items():
        for kind, pictures in (
            ("videos", frames),
            ("masks", [np.ones(frames[0].shape[:2], np.uint8)]),
        ):
            (root / kind / name).mkdir(parents=True)
            for t, picture in enumerate(pictures):
                Image.fromarray(picture).save(root / kind / name / f"{t}.png", compress_level=0)
    if rows:
        write_rows(root, "video,expression,split", *rows)
    else:
        (root / "class.txt").write_text("room")
    return check_folder(root)


def test_an_equal_still_is_a_fault_and_a_similar_one_a_note(tmp_path):
    stills = {"a": [ROOM], "b": [ROOM], "c": [ROOM ^ 1], "dark": [ROOM * 0], "night": [ROOM * 0]}
    rows = (f"{name},a room,{'train' if name in ('a', 'dark') else 'test'}" for name in stills)
    fault, note, _ = folder_of(tmp_path, stills, *rows).lines()
    assert fault.startswith("videos/a: (train) shows the same footage as videos/b (test)")
    assert note.startswith("note: videos/a: (train) may show the same footage as videos/c (test)")


TURNS = {
    "mirrored": lambda frames: frames[:, :, ::-1],
    "upside down": lambda frames: frames[:, ::-1],
    "turned": lambda frames: np.rot90(frames, axes=(1, 2)),
}


@pytest.mark.parametrize("turn", TURNS.values(), ids=TURNS)
def test_a_mirrored_or_turned_copy_is_a_fault(turn, tmp_path):
    clip, still = walk(30, 12), np.roll(ROOM, 50, 1)[None]
    videos = {"a": clip, "b": compressed(turn(clip[3:])), "c": turn(walk(70, 12))}
    videos |= {"d": still, "e": turn(still)}
    rows = (f"{name},a room,{'train' if name in 'ad' else 'test'}" for name in videos)
    one, other, _ = folder_of(tmp_path, videos, *rows).lines()
    assert one.startswith("videos/a: (train) shows the same footage as videos/b (test)")
    assert other.startswith("videos/d: (train) shows the same footage as videos/e (test)")


def test_copies_go_on_one_side_of_a_drawn_split(tmp_path):
    names = [f"well_{n}" for n in range(15)]
    drawn = splits_of(names)
    train, test = ([name for name in names if drawn[name] == split] for split in ("train", "test"))
    videos = {name: [np.roll(ROOM, 9 * n + 9, 1)] for n, name in enumerate(names)}
    clip = walk(30, 12)
    # The second test video shares frames with the first alone.
    videos |= {train[0]: clip[:6], test[0]: clip[2:10], test[1]: clip[6:]}
    checked = folder_of(tmp_path, videos)
    assert not checked.faults
    assert checked.splits == drawn | dict.fromkeys(test[:2], "train")
    assert {one.video: one.split for one in checked.expressions} == checked.splits


def test_copies_follow_the_users_split_and_leave_something_to_score():
    splits = {"a": "train", "b": "test", "c": "train"}
    assert kept_together([("a", "b")], splits, splits) == splits | {"a": "test"}
    assert kept_together([("a", "b")], splits, ["b", "c"]) == splits | {"b": "train"}
    assert kept_together([("a", "b")], splits, []) == splits


@pytest.mark.parametrize("is_one_camera", [False, True])
def test_many_videos_are_compared_with_few_and_their_copies_are_found(is_one_camera, monkeypatch):
    random, videos = np.random.default_rng(0), {}
    for n in range(200):
        frames = np.repeat(np.roll(ROOM, 0 if is_one_camera else 997 * n)[None], 6, 0)
        for t, (y, x) in enumerate(random.integers(100, size=(6, 2))):
            frames[t, y : y + 20, x : x + 20] = 255
        videos[f"v{n}"] = small(frames)
        if n % 40 == 0:
            videos[f"copy{n}"] = small(compressed(frames[1:5, :, :: -1 if n % 80 else 1]))
    splits = {name: "test" if name[0] == "c" or int(name[1:]) % 2 else "train" for name in videos}
    compared, nearest = [], search._nearest
    monkeypatch.setattr(search, "_nearest", lambda a, b: compared.append(len(a)) or nearest(a, b))
    assert {(f"copy{n}", f"v{n}") for n in range(0, 200, 40)} <= {*possible_leaks(videos, splits)}
    assert sum(compared) <= len(videos) * 6 * search.LIKELY
