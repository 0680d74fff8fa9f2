"""OpenCV's methods, and what the stage and `check` promise for every method."""

import subprocess
import sys

import numpy as np
import pytest
from fixtures.tiny_training import TINY_FLOW, shipped, tiny_params
from frame_folder import textured, write_frames

from losh.checks.named_files import named_files
from losh.core.params.no_effect import unread_keys
from losh.data.flow import compute
from losh.data.flow.names import new_method

OF_OPENCV = ["dis", "farneback"]
VIDEOS = {
    name: {"split": "train", "stored": [0, 1, 2, 3], "annotated": [1], "seed": seed}
    for name, seed in {"a": 0, "b": 9}.items()
}


def flow_params(model, **changes):
    return TINY_FLOW.model_copy(update={"model": model, **changes})


@pytest.mark.parametrize("model", OF_OPENCV)
@pytest.mark.parametrize("size", [(96, 128), (60, 1000), (1000, 60)])
def test_right_and_down_are_positive_and_in_pixels(model, size):
    wide, moves = textured(2, size[0] + 12, size[1] + 12), [(0, 0), (3, 0), (0, 2)]
    frames = np.stack([wide[6 - y : -6 - y, 6 - x : -6 - x] for x, y in moves])
    forward, backward = new_method(flow_params(model)).estimate_both(frames, [(0, 1), (0, 2)])
    assert forward.dtype == np.float32 and forward.shape == (2, 2, *size)
    for fields, sign in ((forward, 1), (backward, -1)):
        middle = fields[:, :, 16:-16, 16:-16].mean((2, 3))
        assert np.abs(sign * middle - moves[1:]).max() < 0.1


@pytest.mark.parametrize("model", OF_OPENCV)
def test_added_pairs_give_the_bytes_of_one_run_and_rafts_keys_change_none(model, tmp_path, capsys):
    frames = write_frames(tmp_path / "toy", VIDEOS)

    def index(scratch, **changes):
        params = flow_params(model, **changes)
        compute.compute_flow(frames, tmp_path / "flow", params, tmp_path / scratch)
        return (tmp_path / "flow/index.json").read_text()

    assert index("resumed") != (resumed := index("resumed", neighbours=2))
    assert "reused 4 of 6 frame pairs" in capsys.readouterr().out
    assert resumed == index("new", neighbours=2, batch_size=1, iterations=7, checkpoint="gone.pth")


def test_another_method_takes_no_flow_of_the_last_one(tmp_path):
    frames = write_frames(tmp_path / "toy", VIDEOS)
    first, second = (
        compute.compute_flow(frames, tmp_path / "flow", flow_params(model), tmp_path)["videos"]["a"]
        for model in OF_OPENCV
    )
    assert first["sha256"] != second["sha256"]


def test_rafts_recipe_is_that_of_earlier_releases_whose_trainings_depend_on_it():
    recipe = compute._recipe(flow_params("raft", checkpoint="things"))
    assert recipe.pop("ptlflow") and recipe == {
        **{"model": "raft", "weights": "ptlflow:things", "iterations": 2},
        **{"short_side": 64, "stored_stride": 2},
    }


@pytest.mark.integration
def test_a_dask_worker_gives_the_same_bytes(tmp_path, monkeypatch):
    from distributed import LocalCluster

    monkeypatch.chdir(tmp_path)
    frames, params = write_frames(tmp_path / "toy", VIDEOS), flow_params("dis")
    here = compute.compute_flow(frames, tmp_path / "flow", params, tmp_path / "here")
    local = {"host": "127.0.0.1", "dashboard_address": "127.0.0.1:0", "protocol": "tcp"}
    with LocalCluster(n_workers=1, threads_per_worker=1, **local) as cluster:
        monkeypatch.setenv("LOSH_CLUSTER", cluster.scheduler_address)
        monkeypatch.setattr(compute, "_new_estimator", lambda *_: pytest.fail("computed here"))
        assert compute.compute_flow(frames, tmp_path / "flow", params, tmp_path / "there") == here


@pytest.mark.integration
def test_opencv_and_the_starter_of_workers_import_no_torch_or_ptlflow(tmp_path, monkeypatch):
    monkeypatch.setenv("LOSH_DEVICE", "cpu")
    write_frames(tmp_path / "toy", VIDEOS)
    code = f"""
import sys
from pathlib import Path
from losh.core.params import FlowParams
from losh.core.runtime.parallel import map_parts
from losh.data.flow import compute, quality
for model in {OF_OPENCV}:
    params = FlowParams(**{TINY_FLOW.model_dump()} | dict(model=model))
    assert compute.compute_flow(Path("toy"), Path("flow"), params, Path("scratch"))["videos"]
for model in ("raft", "pwcnet"):
    compute._recipe(params.model_copy(update=dict(model=model, checkpoint="things")))
with map_parts(list, [1], compute.REQUIREMENTS):
    pass
assert sys.modules.keys().isdisjoint(["torch", "ptlflow"])
"""
    subprocess.run([sys.executable, "-c", code], cwd=tmp_path, check=True)


@pytest.mark.parametrize(
    ("model", "unread"),
    [
        ("raft_small", set()),
        ("pwcnet", {"flow.iterations"}),
        *((model, {"flow.iterations", "flow.checkpoint"}) for model in OF_OPENCV),
    ],
)
def test_keys_that_a_method_does_not_read_are_noted_and_name_no_file(model, unread):
    changes = {"flow__model": model, "flow__checkpoint": "gone.pth"}
    assert {key for key in unread_keys(shipped(**changes)) if key.startswith("flow.")} == unread
    named = {file.key for file in named_files(tiny_params(**changes))}
    assert ("flow.checkpoint" in named) == ("flow.checkpoint" not in unread)
