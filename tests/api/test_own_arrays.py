"""`ClipMaker` gives the stage's items from arrays, and examples/own_dataset.py learns."""

import os
import re
import runpy
import subprocess
import sys
from dataclasses import replace

import numpy as np
import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.tiny_training import ROOT, tiny_params

import losh
from losh.core.media.stores import FrameStore
from losh.data.flow.compute import compute_flow

EXAMPLE = ROOT / "examples/own_dataset.py"
SENTENCE = "the red car on the left is driving away"
FRAMES = np.random.default_rng(0).integers(0, 256, (4, 48, 64, 3), np.uint8)
MASKS = np.zeros((4, 48, 64), bool)
MASKS[:, 10:30, 5:25] = True


@pytest.fixture(scope="module")
def params():
    return tiny_params(flow__model="farneback", train__flip=1.0)


@pytest.fixture(scope="module")
def network(params):
    return losh.build_network(params).eval()


@pytest.fixture
def make(params, network):
    return losh.ClipMaker(params, network, augment=False)


def test_an_item_equals_the_stages(network, copied_data, tmp_path):
    changes = {"colour.probability": 1.0, "short_sides": [40, 56], "reverse": 0.5}
    changes = {f"train.augmentation.{key}": value for key, value in changes.items()}
    params = tiny_params(flow__model="farneback", **changes)
    compute_flow(copied_data / "frames/tiny", copied_data / "flow/tiny", params.flow, tmp_path)
    dataset, store = (
        losh.TrainingClips(params, network, copied_data),
        FrameStore(copied_data / "frames/tiny"),
    )
    whole = (i for i in range(len(dataset)) if len({*dataset[i].samples[0].window}) == 4)
    index = next(whole)
    (sample,) = losh.TrainingClips(params, network, copied_data, augment=False)[index].samples
    frames = [store.frame(sample.video, t) for t in sample.window]
    mask = store.masks(sample.video, sample.window[2])[sample.instance]
    for seed in range(4):
        torch.manual_seed(seed)
        theirs = dataset[index]
        torch.manual_seed(seed)
        ours = losh.ClipMaker(params, network)(frames, sample.long, mask, annotated=2)
        assert torch.equal(ours.frames, theirs.frames)
        assert torch.equal(ours.masks[ours.referred], theirs.masks[theirs.referred])
        assert (ours.long, ours.short) == (theirs.long, theirs.short) and ours.flow["forward"].any()
        np.testing.assert_equal(ours.flow, theirs.flow)


@pytest.mark.parametrize(
    ("frames", "masks"),
    [
        (torch.from_numpy(FRAMES).permute(0, 3, 1, 2), torch.from_numpy(MASKS).float()[:, None]),
        (list(FRAMES), list(MASKS * np.uint8(255))),
        (FRAMES, MASKS[None].astype(int)),
    ],
)
def test_the_usual_layouts_give_one_item(frames, masks, make):
    item = make(frames, SENTENCE, masks, flow=None)
    assert (item.frames.numpy() == FRAMES).all() and (item.masks[0].numpy() == MASKS).all()
    assert item.short == ["the red car on the left"]


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"frames": FRAMES / 255}, "uint8 [T, H, W, 3]"),
        ({"frames": [*FRAMES[:3], FRAMES[3, :, 1:]]}, "differ in size"),
        ({"frames": FRAMES[:3]}, "frames.window is 4"),
        ({"masks": MASKS.repeat(2, 1)}, "[1, 4, 48, 64]"),
        ({"masks": MASKS[0]}, "annotated="),
        ({"masks": MASKS * 2}, "labels == id"),
        ({"masks": np.where(MASKS, 1, 255)}, "labels == id"),
        ({"masks": MASKS * 0}, "shows an object"),
        ({"masks": MASKS[0], "annotated": 4}, "from 0 to 3"),
        ({"short": ["a", "b"]}, "2 short"),
        ({"sentences": " "}, "empty"),
        ({"flow": {(0, 1): np.zeros((2, 48, 64))}}, "(1, 0)"),
    ],
)
def test_what_is_ambiguous_is_refused(change, words, make):
    with one_line_error(words):
        make(**{"frames": FRAMES, "sentences": SENTENCE, "masks": MASKS} | change)


def test_sentences_share_instances_and_short_texts(make):
    masks = [MASKS, 0 * MASKS, ~MASKS, MASKS]
    item = make(FRAMES, [*"abcd"], masks, short=["a car", "x", "A car", "y"], flow=None)
    assert (item.long, item.referred, item.alike) == ([*"acd"], [0, 1, 0], [[1], [0], []])
    assert item.short == ["a car", "A car", "y"] and (item.truths == [MASKS, ~MASKS, MASKS]).all()


@pytest.mark.parametrize("axis", [0, 2])
def test_given_flow_keeps_its_places_in_both_layouts(axis, make):
    field = np.stack(np.meshgrid(np.arange(64.0), np.arange(48.0) / 2), axis)
    item = make(FRAMES, SENTENCE, MASKS[0], annotated=0, flow={(0, 1): field, (1, 0): -field})
    assert item.flow["forward"][0, 1, :, 2, 5] * 4 == pytest.approx([21.5, 9.5 / 2])


def test_two_moving_objects_keep_their_sentences_and_frames(params, network, make, monkeypatch):
    masks, frames = np.zeros((2, 4, 48, 64), bool), np.zeros_like(FRAMES)
    for t in range(4):
        masks[0, t, 4:16, 12 * t : 12 * t + 12] = masks[1, t, 28:44, 50 - 9 * t : 60 - 9 * t] = True
    frames[..., 0], frames[..., 1] = 255 * masks
    sentences = ["red", "the green"]  # the number of words tells the stand-in its channel

    def by_colour(clips, long, *others, usual=network.forward, **options):
        output, words = usual(clips, long, *others, **options), (~long.pad).sum(1)
        logits = clips.frames[0, clips.annotated[0]][:, words - words.min()].transpose(0, 1)
        (last,) = output.long
        return replace(output, long=[replace(last, masks=logits[:, :, None].repeat(1, 1, 5, 1, 1))])

    monkeypatch.setattr(network, "forward", by_colour)
    held_out = losh.ClipMaker(params, network, split="test")
    for some in ([0, 1, 2, 3], [1, 3]):
        given = {"masks": masks[:, some], "annotated": some, "short": sentences, "flow": None}
        targets = make.collate([make(frames, sentences, **given)]).targets
        np.testing.assert_array_equal([x.masks[x.referred] for x in targets], masks[:, some])
        clip = held_out(frames, sentences, **given)
        np.testing.assert_array_equal(losh.predict_masks(params, network, clip), masks[:, some])
    masks[1, 3], masks[0, 0] = masks[0, 3], False  # one is wrong, and one is not scored
    other = held_out(frames, sentences, masks, short=sentences)
    assert losh.score(params, network, [clip, other])["mean_iou"] == pytest.approx(10 / 11)
    with one_line_error("[clip]"):
        losh.score(params, network, clip)


def test_a_loader_does_not_run_the_text_tower_that_scoring_moves(tmp_path):
    params = tiny_params(**save_frozen_encoders(tmp_path))
    network = losh.build_network(params)
    make = losh.ClipMaker(params, network)
    network.text_encoder.tower.model.to("meta")
    assert make.collate([make(FRAMES, SENTENCE, MASKS, flow=None)]).long.words.any()


def test_given_flow_is_mirrored_and_a_clip_without_any_adds_nothing(params, network):
    make, right = losh.ClipMaker(params, network), np.full((48, 64, 2), (4.0, 0.0))
    given = make(FRAMES, SENTENCE, MASKS[0], annotated=0, flow={(0, 1): right, (1, 0): -right})
    assert given.flow["forward"][0, 1, :, 3, 3].tolist() == [-1, 0] and "right" in given.short[0]
    absent = make(FRAMES // 3, SENTENCE, MASKS[0], annotated=0, flow=None)
    criterion = losh.build_criterion(params, network).to("cpu")
    step = losh.TrainingStep(network, criterion)
    alone, both = (step(make.collate(x))["consistency"] for x in ([given], [absent, given]))
    assert alone > 0
    torch.testing.assert_close(alone, both)


def test_an_edited_item_is_checked(make):
    item = make(FRAMES, SENTENCE, MASKS, flow=None)
    with one_line_error("0 to 255"):
        make.collate([replace(item, frames=item.frames / 255)])
    with one_line_error("[1, 4, 48, 64]"):
        make.collate([replace(item, masks=item.masks.repeat(1, 1, 2, 2))])
    (target,) = make.collate([replace(item, masks=item.masks * 255)]).targets
    assert target.masks.dtype == torch.bool and torch.equal(target.masks, item.masks)


def test_a_batch_moves_and_is_pinned(make, monkeypatch):
    batch = make.collate([make(FRAMES, SENTENCE, MASKS)])
    assert (
        batch.clips.to("meta").pad.is_meta and batch.to("meta", non_blocking=True).long.ids.is_meta
    )
    monkeypatch.setattr(torch.Tensor, "pin_memory", lambda x: x.to("meta"))
    pinned = torch.utils.data._utils.pin_memory.pin_memory(batch)
    assert pinned.clips.frames.is_meta and pinned.targets[0].masks.is_meta


@pytest.mark.integration
def test_the_examples_score_rises_in_an_empty_folder(tmp_path, monkeypatch, capsys):
    text = EXAMPLE.read_text()
    assert len(text.splitlines()) <= 80 and not re.search(r"(from|import) losh\.", text)
    monkeypatch.chdir(tmp_path)
    runpy.run_path(str(EXAMPLE))["main"]()
    scores = [*map(float, re.findall(r"IoU (\S+)", capsys.readouterr().out))]
    assert scores[-1] > scores[0] + 0.15, scores
    assert losh.load_network("checkpoints/own.safetensors").config["datasets"] == {
        "own_arrays": "arrays"
    }


FIRST_GRADIENT = """
import runpy, sys, torch, losh
example = runpy.run_path(sys.argv[1])
make = losh.ClipMaker.__call__

def unequal(self, frames, sentences, masks, **options):  # so that the ranks' counts differ
    self._augment, count = False, 1 + self.index % 2
    return make(self, frames, sentences[:count], masks[:count], short=sentences[:count], **options)

def item(self, index, usual=example["Squares"].__getitem__):
    self.make_clip.index = index
    return usual(self, index)

def keep(parameters, _):
    gradient = torch.cat([p.grad.flatten() for p in parameters if p.grad is not None])
    torch.save(gradient, f"{example['RANK']}_of_{example['WORLD']}.pt")

losh.ClipMaker.__call__, torch.nn.utils.clip_grad_norm_ = unequal, keep
example["Squares"].__getitem__, example["Squares"].__len__ = item, lambda _: 2
example["main"](1)
"""


@pytest.mark.integration
def test_two_ranks_of_the_example_give_one_ranks_gradient(tmp_path):
    (tmp_path / "step.py").write_text(FIRST_GRADIENT)
    torchrun = ["-m", "torch.distributed.run", "--standalone", "--nproc-per-node=2"]
    variables = os.environ | {"CUDA_VISIBLE_DEVICES": "", "PYTHONPATH": str(ROOT / "src")}
    for start in ([], torchrun):
        command = [sys.executable, *start, "step.py", EXAMPLE]
        subprocess.run(command, cwd=tmp_path, env=variables, check=True)
    alone, shared = (torch.load(tmp_path / name) for name in ("0_of_1.pt", "1_of_2.pt"))
    assert (alone - shared).norm() < 1e-3 * alone.norm()
