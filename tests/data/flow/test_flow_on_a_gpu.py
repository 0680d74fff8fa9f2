"""The stage on a pretend GPU: its waits, its threads, and the CPU's flow from it."""

import threading
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from fixtures.pretend_gpu import KINDS, pretend_gpu
from fixtures.tiny_training import TINY_FLOW
from frame_folder import write_frames

from losh.core.media.stores import FlowStore, FrameStore
from losh.data.flow import compute
from losh.data.flow.torch_method import TorchMethod
from losh.errors import UserError

VIDEOS = {
    name: {"split": "train", "stored": [0, 1, 2], "annotated": [1], "seed": 9 * i}
    for i, name in enumerate("abc")
}


@pytest.fixture
def run(tmp_path):
    frames = write_frames(tmp_path / "toy", VIDEOS)

    def flow(name="flow", **changes):
        params = TINY_FLOW.model_copy(update=changes)
        compute.compute_flow(frames, tmp_path / name, params, tmp_path / f"{name}_scratch")
        return FlowStore(tmp_path / name)

    return flow


class Brightness(TorchMethod):
    """Everything moves by the first frame's brightness; some fields hold `fault` at one pixel."""

    def __init__(self, fault=0.0, started=lambda: None):
        super().__init__(TINY_FLOW, "cuda")
        self.fault, self.started = fault, started

    def flow(self, frames, pairs):
        self.started()
        pixels = self.uploaded(frames).float()
        fields = torch.stack([pixels[a, :2] / 8 for a, _ in pairs])
        fields[1, 0, 0, 0] += self.fault
        return fields


@pytest.mark.parametrize("kind", KINDS)
def test_a_batch_waits_once_and_gives_the_cpus_flow(kind, run):
    expected, waited = run("cpu"), []
    with pretend_gpu(kind) as gpu, pytest.MonkeyPatch.context() as patch:
        event = SimpleNamespace(record=lambda: None)
        event.synchronize = lambda: waited.append(threading.current_thread())
        patch.setattr("torch.cuda.Event", lambda **_: event)
        found = run(batch_size=1)  # which fills no GPU: a video is one batch
    assert gpu.waits.total() + len(waited) == len(VIDEOS)
    if kind == "cuda":  # the thread that feeds it never waits
        assert not gpu.waits and threading.current_thread() not in waited
    for video, row in expected.videos.items():
        assert found.videos[video]["pairs"] == row["pairs"]
        for pair in row["pairs"]:
            one, other = found.flow(video, *pair), expected.flow(video, *pair)
            assert np.abs(one - other).max() <= compute.QUANTUM < np.abs(other).max()
            assert (one != other).mean() < 0.01


@pytest.mark.parametrize(
    ("fault", "words"), [(np.nan, "1 values that are not finite"), (8000.0, "reaches 10.. px")]
)
def test_a_field_that_cannot_be_stored_is_named_or_skipped(fault, words, run):
    with pretend_gpu("cuda"), pytest.MonkeyPatch.context() as patch:
        patch.setattr(compute, "_new_estimator", lambda *_: Brightness(fault))
        with pytest.raises(UserError, match=f"'a' from frame 1 to 0 .*{words}"):
            run()
        store = run(on_error="skip")
    assert [(row["file"], row["pair"]) for row in store.index["skipped"]] == [
        (video, [0, 1]) for video in VIDEOS
    ]
    assert store.videos["c"]["pairs"] == [[1, 2], [2, 1]]


def test_the_next_video_is_decoded_and_started_while_one_is_written(run):
    starts, decoded = threading.Semaphore(0), threading.Event()
    write, read, is_overlapped = compute.write_fields, FrameStore.frame, []

    def started():
        is_overlapped.append(decoded.wait(10))
        starts.release()

    def frame(self, video, t):
        if video == "b":
            decoded.set()
        return read(self, video, t)

    def slow_write(path, fields):
        if path.name.startswith("a."):
            is_overlapped.append(starts.acquire(timeout=10) and starts.acquire(timeout=10))
        write(path, fields)

    with pretend_gpu("cuda"), pytest.MonkeyPatch.context() as patch:
        patch.setattr(compute, "_new_estimator", lambda *_: Brightness(started=started))
        patch.setattr(compute, "nvidia_driver", lambda: "580.1")
        patch.setattr(compute, "core_count", lambda: 8)
        patch.setattr(compute, "write_fields", slow_write)
        patch.setattr(FrameStore, "frame", frame)
        threaded = run()
        assert is_overlapped == [True] * 4
        patch.setattr(compute, "core_count", lambda: 1)
        patch.setattr(compute, "write_fields", write)
        assert run("alone").videos == threaded.videos


@pytest.mark.parametrize("place", ["decoding", "method", "writing"])
def test_an_error_in_any_thread_ends_the_stage_and_keeps_the_videos_before_it(place, run):
    calls, before = [], set(threading.enumerate())
    write, read = compute.write_fields, FrameStore.frame

    def fail_if(where, is_last):
        if where == place and is_last:
            raise KeyboardInterrupt

    def started():
        calls.append(None)
        fail_if("method", len(calls) == 3)

    with pretend_gpu("cuda"), pytest.MonkeyPatch.context() as patch:
        patch.setattr(compute, "_new_estimator", lambda *_: Brightness(started=started))
        patch.setattr(compute, "nvidia_driver", lambda: "580.1")
        patch.setattr(FrameStore, "frame", lambda *x: fail_if("decoding", x[1] == "c") or read(*x))
        patch.setattr(
            compute, "write_fields", lambda *x: fail_if("writing", x[0].name[0] == "c") or write(*x)
        )
        with pytest.raises(KeyboardInterrupt):
            run()
        left = {thread.name for thread in set(threading.enumerate()) - before}
        assert not any(name.startswith(("read-ahead", "write-behind")) for name in left)
        place, calls[:] = None, []
        assert len(run().videos) == 3 and len(calls) == 1
