"""The stage: which pairs, at which size, resumed after a kill, clear about bad flow.

RAFT is replaced by a known field.
"""

from pathlib import Path

import numpy as np
import pytest
from fixtures.fake_estimator import FakeEstimator
from fixtures.tiny_training import TINY_FLOW
from frame_folder import write_frames

from losh.core.media.stores import FlowStore
from losh.data.flow import compute
from losh.data.flow.compute import compute_flow, neighbour_pairs, running_size
from losh.errors import UserError

PARAMS = TINY_FLOW.model_copy(update={"short_side": 96, "batch_size": 3})
VIDEOS = {
    "a/b c#1": {"split": "train", "stored": [0, 1, 2, 4, 5, 6, 7], "annotated": [0, 5, 7]},
    "dense": {"split": "train", "stored": [0, 1, 2, 3], "annotated": [0, 1, 2, 3]},
    "held out": {"split": "test", "stored": [0, 1, 2], "annotated": [1]},
}
ALL = 4 + 3  # pairs of the first and of the second video


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Compute the flow of VIDEOS with a new FakeEstimator; return it, the index and the store."""
    frames, out = tmp_path / "frames" / "toy", tmp_path / "flow" / "toy"

    def compute_with(videos=VIDEOS, nan_at=-1, killed_at=-1, wanted=True, **changes):
        estimator = FakeEstimator(nan_at, killed_at)
        monkeypatch.setattr(compute, "_new_estimator", lambda *_: estimator)
        write_frames(frames, videos)
        params = PARAMS.model_copy(update=changes)
        index = compute_flow(frames, out, params, tmp_path / "scratch", wanted)
        return estimator, index, FlowStore(out)

    return compute_with


def test_pairs_stop_at_the_ends_and_at_frames_that_are_not_stored():
    assert neighbour_pairs([0, 5, 7], [0, 1, 2, 4, 5, 6, 7]) == [(0, 1), (4, 5), (5, 6), (6, 7)]
    assert neighbour_pairs([3], [1, 3, 5]) == []
    assert neighbour_pairs([0, 1, 2, 3], [0, 1, 2, 3]) == [(0, 1), (1, 2), (2, 3)]


def test_training_videos_alone_both_ways_in_pixels_of_the_stored_grid(run):
    estimator, index, store = run(short_side=64)
    assert set(index["videos"]) == {"a/b c#1", "dense"} and estimator.pairs == ALL
    assert store.videos["dense"]["pairs"] == [[0, 1], [1, 0], [1, 2], [2, 1], [2, 3], [3, 2]]
    assert store.has("a/b c#1", 1, 0) and not store.has("a/b c#1", 1, 2)
    assert {path.name for path in store.root.iterdir()} == {
        "a%2Fb%20c%231.h5",
        "dense.h5",
        "index.json",
    }
    forward, backward = store.flow("dense", 1, 2), store.flow("dense", 2, 1)
    assert forward.shape == (2, 32, 40)  # 64 x 80 at a stride of 2
    assert np.all(forward[0] == 2) and np.all(forward[1] == 0) and np.all(backward[0] == -2)
    assert store.videos["dense"]["height"] == 32 and store.videos["dense"]["width"] == 40


@pytest.mark.parametrize(
    ("size", "changes", "expected"),
    [
        ((64, 80), {}, (96, 120)),  # enlarged
        ((720, 1280), {}, (96, 170)),  # 170.67 -> 171 -> a whole number of stored cells
        ((1280, 720), {"short_side": 200, "stored_stride": 8}, (352, 200)),
    ],
)
def test_running_size(size, changes, expected):
    assert running_size(*size, PARAMS.model_copy(update=changes)) == expected


def test_a_killed_run_resumes_at_the_unfinished_video(run, tmp_path):
    with pytest.raises(KeyboardInterrupt):
        run(killed_at=2)  # the first video takes two batches: 4 pairs at 3 a batch
    assert not (tmp_path / "flow" / "toy").exists()
    estimator, _, store = run()
    assert estimator.pairs == 3  # "dense" alone
    assert store.has("a/b c#1", 0, 1) and store.has("dense", 0, 1)


def test_only_what_changed_is_computed_again(run):
    run()
    assert run(wanted=False)[1]["videos"] == {}
    assert run(batch_size=2)[0].pairs == 0  # the batch size is no part of the recipe
    assert run({**VIDEOS, "dense": {**VIDEOS["dense"], "seed": 9}})[0].pairs == 3
    for change in ({"iterations": 3}, {"stored_stride": 4}, {"short_side": 64}):
        assert run(**change)[0].pairs == ALL, change


def test_other_weights_under_the_same_name_compute_all_again(run, tmp_path):
    weights = tmp_path / "raft.safetensors"
    for content, pairs in ((b"one", ALL), (b"one", 0), (b"two", ALL)):
        weights.write_bytes(content)
        assert run(checkpoint=str(weights))[0].pairs == pairs
    assert run(checkpoint="things")[0].pairs == ALL


@pytest.mark.parametrize(
    ("frame", "pairs"), [(0, 1), (3, 1), (1, 2)], ids=["first", "second", "both"]
)
def test_a_pair_is_computed_again_if_either_frame_changes(run, frame, pairs):
    run()
    assert run(VIDEOS | {"dense": VIDEOS["dense"] | {"edited": frame}})[0].pairs == pairs


def test_an_experiments_copy_takes_the_repositorys_flow(run, tmp_path, monkeypatch):
    run()
    copy = tmp_path / ".dvc/tmp/exps/tmp1"
    copy.mkdir(parents=True)
    monkeypatch.chdir(copy)
    monkeypatch.setattr(compute, "_new_estimator", lambda *_: pytest.fail("computed again"))
    compute_flow(tmp_path / "frames" / "toy", copy / "toy", PARAMS, Path("scratch"))
    assert FlowStore(copy / "toy").has("dense", 0, 1)


def test_nan_stops_the_stage_or_is_skipped_both_ways_and_counted(run, tmp_path):
    # Batch 1 of the first video holds the pair (6, 7) alone.
    with pytest.raises(UserError, match="'a/b c#1' from frame 7 to 6"):
        run(nan_at=1)
    assert not (tmp_path / "flow" / "toy").exists()
    _, index, store = run(nan_at=1, on_error="skip")
    assert not store.has("a/b c#1", 6, 7) and not store.has("a/b c#1", 7, 6)
    assert store.has("a/b c#1", 5, 6)
    assert [(s["file"], list(s["pair"])) for s in index["skipped"]] == [("a/b c#1", [6, 7])]
    # Under `stop` the faulty pair is tried again, the others are not.
    estimator, index, store = run()
    assert estimator.pairs == 1 and index["skipped"] == [] and store.has("a/b c#1", 6, 7)


def test_another_window_keeps_the_flow(run):
    sparse = {"split": "train", "stored": [4, 5, 6], "annotated": [5]}
    assert run({"a": sparse})[0].pairs == 2
    assert run({"a": sparse | {"stored": [1, 2, 3, 4, 5, 6, 7, 8]}})[0].pairs == 0


def test_only_new_pairs_are_computed_and_kept_ones_stay_with_their_frames(run, monkeypatch):
    def brightness(self, frames, pairs):
        self.pairs += len(pairs)
        fields = np.ones((2, len(pairs), 2, *frames.shape[1:3]), np.float32)
        return fields * frames.mean((1, 2, 3))[np.transpose(pairs)][..., None, None, None]

    monkeypatch.setattr(FakeEstimator, "estimate_both", brightness)
    video = {"split": "train", "stored": list(range(9)), "annotated": [2, 6]}
    whole = run({"a": video})[1]["videos"]
    assert run({"a": video | {"annotated": [6]}})[0].pairs == 0
    estimator, index, store = run({"a": video})
    assert estimator.pairs == 2 and index["videos"]["a"]["sha256"] == whole["a"]["sha256"]
    (store.root / "a.h5").write_bytes(b"damaged, and so is its link in scratch/")
    assert run({"a": video | {"annotated": [6]}})[0].pairs == 2


@pytest.mark.parametrize("ending", ["h5", "json"])
def test_a_damaged_video_is_computed_again(ending, run, tmp_path):
    index = run()[1]
    (file,) = tmp_path.glob(f"scratch/compute_flow/toy/dense.*.{ending}")
    file.write_bytes(b"")
    estimator, again, _ = run()
    assert estimator.pairs == 3 and again == index


def test_more_neighbours_compute_only_the_missing_pairs(run):
    run()
    estimator, _, store = run(neighbours=2)
    assert estimator.pairs == 4  # (0, 2) and (5, 7) of the first video, (0, 2) and (1, 3) of dense
    assert store.has("dense", 3, 1) and store.has("dense", 0, 1) and not store.has("dense", 0, 3)


def test_a_reuse_is_said_and_a_variable_computes_again(run, capsys, monkeypatch):
    run()
    assert "reused" not in capsys.readouterr().out
    run()
    assert f"compute_flow@toy: reused {ALL} of {ALL} frame pairs\n" in capsys.readouterr().out
    monkeypatch.setenv("LOSH_REUSE", "0")
    assert run()[0].pairs == ALL
