"""JHMDB-Sentences as published: odd names, masks that stop early, published or drawn samples."""

import json

import numpy as np
import pytest
import scipy.io
from fixtures.dataset_fixtures import (
    JHMDB_NAMES,
    draw_clip,
    make_jhmdb,
    one_line_error,
    reader_of,
    video_named,
)

from losh.data.datasets.published.jhmdb_sentences import count_masks, read_part_mask

KIND = "jhmdb_sentences"
SAMPLES = "jhmdb_sentences_samples_metadata.json"


@pytest.fixture(scope="module")
def whole(tmp_path_factory):
    return make_jhmdb(tmp_path_factory.mktemp("jhmdb") / "whole")


def test_odd_names_survive_and_apple_double_folders_do_not_count(whole):
    videos = reader_of(KIND, whole).videos()
    assert {name for _, name in JHMDB_NAMES} < {video.video for video in videos}
    assert len(videos) == 4
    for video in videos:
        assert video.frame_names == tuple(f"{t + 1:05d}" for t in range(8))
        assert video.split == "test" and video.masked == 6, "masks end before the frames"


def test_any_body_part_is_the_person_and_a_frame_after_the_last_mask_is_an_error(whole):
    reader = reader_of(KIND, whole, {JHMDB_NAMES[0][1]: [4]})
    video = video_named(reader, JHMDB_NAMES[0][1])
    assert video.annotated == (4,)
    np.testing.assert_array_equal(reader.masks(video, 4)["1"], draw_clip(0, 8).objects[4] == 1)
    with one_line_error("puppet_mask.mat", "frame 7"):
        reader.masks(video, 6)


def test_one_frame_of_masks_keeps_its_axis(tmp_path):
    scipy.io.savemat(tmp_path / "one.mat", {"part_mask": np.ones((4, 5), np.uint8)})
    assert read_part_mask(tmp_path / "one.mat").shape == (4, 5, 1)
    assert count_masks(tmp_path / "one.mat") == 1


@pytest.mark.parametrize("keep", [0, 100, 200])
def test_a_truncated_mask_file_names_itself_and_stops_no_other_video(tmp_path, keep):
    root = make_jhmdb(tmp_path, videos=2)
    path = root / "puppet_mask" / "/".join(JHMDB_NAMES[0]) / "puppet_mask.mat"
    path.write_bytes(path.read_bytes()[:keep])
    reader = reader_of(KIND, root)
    assert len(reader.videos()) == 2
    with one_line_error("puppet_mask.mat"):
        reader.masks(video_named(reader, JHMDB_NAMES[0][1]), 0)


def test_frames_are_drawn_by_the_seed_and_a_subset_has_those_of_the_whole(whole, tmp_path):
    def draw(root, seed):
        return reader_of(KIND, root).choose_frames(seed, False)["frames"]

    drawn, part = draw(whole, 3), draw(make_jhmdb(tmp_path / "part", videos=2), 3)
    assert part == {video: drawn[video] for video in part} and len(part) == 2
    assert draw(whole, 4) != drawn
    for seed in range(9):
        for frames in draw(whole, seed).values():
            assert len(set(frames)) == 3 and max(frames) < 6 and frames == sorted(frames)


def test_the_published_list_counts_from_one_and_its_paths_are_not_followed(tmp_path):
    root = make_jhmdb(tmp_path, published_samples=True)
    by_hand = {}
    for video, frame, *_ in json.loads((root / SAMPLES).read_text()):
        by_hand.setdefault(video, []).append(int(frame[-9:-4]) - 1)
    chosen = reader_of(KIND, root).choose_frames(0, True)
    assert chosen["origin"] == "published"
    assert chosen["frames"] == {video: sorted(frames) for video, frames in by_hand.items()}
    (root / SAMPLES).write_text("[[1]]")
    with one_line_error(SAMPLES):
        reader_of(KIND, root).choose_frames(0, True)
