"""Which videos are held out of training."""

import pandas as pd
import pytest
from fixtures.tiny_training import tiny_raw

from losh.core.configuration import check_params
from losh.data.validation import held_out_videos

TRAIN = {f"v{i}": "train" for i in range(40)}


def held_out(splits, kind="folder", fraction=0.25, name="tiny", index=None, trained=("tiny",)):
    datasets = {"tiny": {"kind": kind}, "other": {"kind": kind}}
    changes = {"train__validation_fraction": fraction, "train__datasets": [*trained]}
    params = check_params(tiny_raw(datasets, **changes))
    table = pd.DataFrame(splits.items(), columns=["video", "split"])
    index = index or {"protocol": "a2d", "videos": {video: {} for video in splits}}
    return held_out_videos(name, table, params, index)


def test_a_folders_valid_is_taken_if_validation_is_asked_for():
    splits = TRAIN | {"a": "valid", "b": "valid", "c": "test"}
    assert held_out(splits) == {"a", "b"}
    assert held_out(splits, fraction=0.0) == held_out(splits, name="other") == set()


@pytest.mark.parametrize("kind", ["refer_youtube_vos", "refer_davis17", "mevis"])
def test_a_published_valid_never_chooses_the_epoch(kind):
    videos = held_out(TRAIN | {"a": "valid"}, kind)
    assert videos == held_out(TRAIN) and videos < TRAIN.keys() and 3 < len(videos) < 20


def test_one_video_is_held_out_at_least_and_one_is_kept():
    assert len(held_out(TRAIN, fraction=1e-9)) == 1
    assert held_out({"v0": "train", "a": "test"}, fraction=0.5) == set()
    assert len(held_out(dict.fromkeys(held_out(TRAIN), "train"))) == len(held_out(TRAIN)) - 1


def test_adding_a_dataset_moves_no_video_and_datasets_of_pictures_hold_out_the_same():
    both = "tiny", "other"
    assert held_out(TRAIN, trained=both) == held_out(TRAIN)
    assert held_out(TRAIN, name="other", trained=both) != held_out(TRAIN)
    index = {"protocol": "refcoco", "videos": {video: {} for video in TRAIN}}
    one, other = (held_out(TRAIN, name=name, index=index, trained=both) for name in both)
    assert one and one == other


def test_a_valid_video_that_was_skipped_gives_way_to_a_share():
    index = {"protocol": "a2d", "videos": {video: {} for video in TRAIN}}
    assert held_out(TRAIN | {"a": "valid"}, index=index) == held_out(TRAIN)
