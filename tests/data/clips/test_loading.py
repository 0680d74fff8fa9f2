"""Clips as the model gets them: targets, flow and text agree with the frames."""

import os
import signal
from contextlib import closing
from dataclasses import replace
from multiprocessing import resource_sharer
from multiprocessing.connection import Client
from pathlib import Path

import numpy as np
import pytest
import torch
from torch.utils.data._utils import signal_handling

from losh.core.media.resizing import InputSize
from losh.core.media.stores import FrameStore
from losh.core.params import AugmentationParams
from losh.data.clips.augmentation import AugmentedClips
from losh.data.clips.batches import load_batches, make_batch
from losh.data.clips.dataset import ClipDataset, ClipRequest, LoadedClip, readable, target_rows
from losh.data.clips.samples import Sample, build_samples, group_samples, read_expressions
from losh.networks.losh.structures import IMAGENET

SIZE = InputSize(48, 576)


def samples_of(data: Path, train: bool = True):
    return build_samples(
        FrameStore(data / "frames" / "tiny"),
        read_expressions(data / "short_text" / "tiny.csv"),
        train,
    )


def dataset_of(data: Path, most: int = 1, **options) -> ClipDataset:
    return ClipDataset(data, group_samples(samples_of(data)[0], most), SIZE, **options)


def flipping(data: Path, flip: float, **options) -> AugmentedClips:
    groups = group_samples(samples_of(data)[0], 1)
    return AugmentedClips(data, groups, SIZE, flip, AugmentationParams(), **options)


def test_a_sample_is_an_expression_and_an_annotated_frame_with_its_mask(tiny_data: Path):
    samples, _ = samples_of(tiny_data)
    store = FrameStore(tiny_data / "frames" / "tiny")
    assert len({sample.sample_id for sample in samples}) == len(samples)
    for sample in samples:
        assert sample.annotated == (2,) and len(sample.window) == 4
        assert sample.instance in store.videos[sample.video]["instances"][str(sample.window[2])]
    test_videos = {sample.video for sample in samples_of(tiny_data, train=False)[0]}
    assert test_videos.isdisjoint(sample.video for sample in samples)


def test_expressions_of_a_window_share_its_frames(tiny_data: Path):
    samples, _ = samples_of(tiny_data)
    groups = group_samples(samples, 4)
    assert sorted(s.sample_id for g in groups for s in g) == sorted(s.sample_id for s in samples)
    assert all(len({(s.video, s.window) for s in group}) == 1 for group in groups)
    pair = next(group for group in groups if len(group) == 2)
    batch = make_batch([ClipDataset(tiny_data, [pair], SIZE)[0]], torch.device("cpu"))
    assert len(batch.clips.frames) == 1 and batch.clips.rows.tolist() == [0, 0]
    assert len(batch.long) == len({target.referred for target in batch.targets}) == 2


def test_padding_is_zero_after_normalisation_and_marked(tiny_data: Path):
    clip = dataset_of(tiny_data)[0]
    small = ClipDataset(tiny_data, [clip.samples], InputSize(32, 576))[0]
    batch = make_batch([clip, small], torch.device("cpu"))
    inside = torch.zeros_like(batch.clips.pad[1])
    inside[:, : small.frames.shape[1], : small.frames.shape[2]] = True
    assert torch.equal(batch.clips.pad[1], ~inside)
    assert not (batch.clips.frames[1] * ~inside[:, None]).any()
    mean, std = (torch.tensor(x).view(3, 1, 1) for x in (IMAGENET.mean, IMAGENET.std))
    expected = (clip.frames[0].permute(2, 0, 1).float() / 255 - mean) / std
    assert torch.allclose(batch.clips.frames[0, 0], expected)


def test_mirroring_a_clip_mirrors_all_of_it(tiny_data: Path):
    dataset = flipping(tiny_data, 1.0, with_flow=True)
    sample = dataset.groups[0][0]
    texts = {"long": "the left red square moving right", "short": "the left red square"}
    dataset.groups[0] = [replace(sample, **texts)]
    clip, mirrored = dataset[0], dataset[ClipRequest(0, (0, 0, 0))]
    assert torch.equal(mirrored.frames, clip.frames.flip(2))
    assert torch.equal(mirrored.masks, clip.masks.flip(-1))
    for way in ("forward", "backward"):
        u, v = (clip.flow[way][:, :, i, :, ::-1] for i in (0, 1))
        assert np.allclose(mirrored.flow[way][:, :, 0], -u) and abs(u).min() > 0
        assert np.allclose(mirrored.flow[way][:, :, 1], v)
    assert mirrored.long == ["the right red square moving left"]
    assert mirrored.short == ["the right red square"]
    assert clip.long == ["the left red square moving right"]


@pytest.mark.parametrize(
    ("text", "is_flipped"),
    [
        *((f"the cow at {x}", False) for x in ("three O’Clock", "9oclock", "8", "the west edge")),
        *(
            (f"{x} cow", False)
            for x in ("4 pm", "6 clock", "9:30", "lefty", "Rightist", "northeast")
        ),
        *((f"the cow {x}", True) for x in ("by 2 clocks", "at a feast", "on the left")),
    ],
)
def test_a_clip_is_not_flipped_if_any_sentence_would_keep_its_side(tiny_data, text, is_flipped):
    dataset = flipping(tiny_data, 1.0)
    sample = dataset.groups[0][0]
    dataset.groups[0] = [replace(sample, long=long) for long in ("the left square", text)]
    clip, drawn = dataset[0], dataset[ClipRequest(0, (0, 0, 0))]
    assert torch.equal(drawn.masks, clip.masks.flip(-1) if is_flipped else clip.masks)
    assert drawn.long[0] == ("the right square" if is_flipped else "the left square")


def test_an_unreadable_sample_comes_as_one_line_not_as_a_workers_traceback(tiny_data: Path):
    dataset = dataset_of(tiny_data)
    sample = dataset.groups[0][0]
    dataset.groups[0] = [replace(sample, window=(90, 91, 92, 93))]
    loaded = [dataset[0], dataset[1]]
    assert "\n" not in str(loaded[0]) and sample.video in str(loaded[0])
    assert len(readable(loaded, "skip")) == 1


def test_a_process_that_loads_outlives_sigterm_from_its_first_moment(
    tiny_data: Path, monkeypatch: pytest.MonkeyPatch
):
    """Slurm's reaches it whenever; one that PyTorch has just begun knows nothing of us yet."""
    begin = signal_handling._set_worker_signal_handlers

    def begin_and_be_told_to_end():
        begin()
        os.kill(os.getpid(), signal.SIGTERM)

    monkeypatch.setattr(signal_handling, "_set_worker_signal_handlers", begin_and_be_told_to_end)
    monkeypatch.setenv("LOSH_WORKERS", "1")
    loaded = list(load_batches(dataset_of(tiny_data), [[0], [1]], torch.device("cpu")))
    assert [len(clips) for clips in loaded] == [1, 1]
    assert signal.SIGTERM not in signal.pthread_sigmask(signal.SIG_BLOCK, ()), "ours is not blocked"


NAMES = ["1", "1+2", "2", "2+3", "3"]
UNIONS = {"1+2": ["1", "2"], "2+3": ["2", "3"]}


def test_a_union_is_one_target_and_what_it_covers_is_none():
    rows = target_rows(NAMES, ["1", "1+2", "2+3"], UNIONS)
    assert [[NAMES[i] for i in own] for own in rows] == [
        ["1", "2", "3"],
        ["1+2", "3"],
        ["1", "2+3"],
    ]
    assert target_rows(["1", "2"], ["1"], {}) == [[0, 1]]


def test_each_expression_of_a_clip_gets_its_own_targets():
    sample = Sample("s", "d", "v", "0", "", "1", "a", "a", (0,), (0,))
    samples = [sample, replace(sample, instance="1+2")]
    masks = torch.eye(len(NAMES), 8, dtype=torch.bool)[:, None, :, None].expand(-1, 1, -1, 8)
    clip = LoadedClip(
        samples,
        torch.zeros(1, 8, 8, 3, dtype=torch.uint8),
        masks,
        [0, 1],
        torch.ones(2, 1, dtype=torch.bool),
        None,
        ["a", "b"],
        ["a", "b"],
        target_rows(NAMES, ["1", "1+2"], UNIONS),
        [[4], []],
    )
    one, both = make_batch([clip], torch.device("cpu")).targets
    assert one.masks[:, 0].any(-1).int().argmax(-1).tolist() == [0, 2, 4] and one.referred == 0
    assert one.alike == (2,) and both.alike == ()
    wide = one.widened()
    assert wide.masks[0, 0].any(-1).nonzero()[:, 0].tolist() == [0, 4], "with the one alike"
    assert torch.equal(wide.masks[1:], one.masks[1:])
    assert both.masks[:, 0].any(-1).int().argmax(-1).tolist() == [1, 4] and both.referred == 0


class HandleServer:
    """A dataset whose items are the address at which their worker hands out shared memory."""

    def __getitem__(self, _):
        return resource_sharer.DupFd(0)._id[0]


def test_a_worker_is_silent_when_its_parent_hangs_up_as_a_killed_one_does(monkeypatch, capfd):
    monkeypatch.setenv("LOSH_WORKERS", "1")
    with closing(load_batches(HandleServer(), [[], [0]], torch.device("cpu"))) as batches:
        _, (address,) = next(batches), next(batches)
        Client(address).close()
        with Client(address) as second:
            second.recv_bytes()  # so the worker has dealt with the first
    assert "Traceback" not in capfd.readouterr().err
