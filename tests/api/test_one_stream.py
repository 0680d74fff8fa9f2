"""A model without cross-attention is its base at inference: one stream, and no tagger."""

import numpy as np
import pytest
import torch
from fixtures.tiny_training import tiny_params
from torch.utils.flop_counter import FlopCounterMode

import losh
from losh.api import own_clips
from losh.api.items import with_short_texts
from losh.core.runtime import tagger
from losh.short_text import shorten

ALONE = {"model.cross_attention": False, "train.losses.intersection": 0.0}
LONG, SHORT = ["a red car is driving", "a red car is parked"], ["a red car"] * 2
FRAMES = np.random.default_rng(0).integers(0, 256, (4, 48, 64, 3), np.uint8)
MASKS = np.zeros((2, 4, 48, 64), bool)
MASKS[0, :, 10:30, 5:25] = MASKS[1, :, 10:30, 35:55] = True


@pytest.fixture(scope="module")
def params():
    return tiny_params(**ALONE)


@pytest.fixture(scope="module")
def network(params):
    torch.manual_seed(0)
    return losh.build_network(params).eval()


@pytest.fixture
def no_tagger(monkeypatch):
    """Neither this machine nor the hub has spaCy's model, and asking for it fails the test."""
    monkeypatch.setenv(tagger.VARIABLE, "nowhere")
    monkeypatch.setattr(tagger, "fetch_tagger", lambda: pytest.fail("it asks for a tagger"))
    for module in (own_clips, shorten):
        monkeypatch.setattr(module, "shorten", lambda *_: pytest.fail("it shortens"))


def test_a_video_is_segmented_with_the_masks_and_flops_of_the_base(network, no_tagger, tmp_path):
    losh.save_network(network, alone := tmp_path / "alone.safetensors")
    plain = losh.load_network(alone, tiny_params(**ALONE, model__short_stream=False))
    losh.save_network(plain, base := tmp_path / "base.safetensors")
    found = []
    for model in map(losh.load, (alone, base)):
        model.predictor.model.requires_grad_(False)  # or the counter looks for gradients
        with FlopCounterMode(display=False) as counter:
            frames = list(model.stream(FRAMES, LONG[0]))
        found.append((counter.get_total_flops(), [x.masks.tobytes() for x in frames]))
        assert not model.reads_short
    assert found[0] == found[1] and found[0][0] > 0
    assert losh.load(alone, settings=losh.Settings(rule="mean")).reads_short
    assert losh.load(alone).segmenter.with_both_streams().reads_short  # for the report's pictures


def test_scoring_and_a_bare_call_need_no_short_text(params, network, no_tagger):
    make = losh.ClipMaker(params, network, split="test")
    clip, given = make(FRAMES, LONG, MASKS), make(FRAMES, LONG, MASKS, short=SHORT)
    assert losh.score(params, network, [clip]) == losh.score(params, network, [given])
    clips, long, short, *_ = make.collate([clip]).to("cpu")
    one, both = network(clips, long, short), network(*make.collate([given])[:3])
    assert short is None and one.short is None and both.short is not None
    assert torch.equal(one.long[-1].masks, both.long[-1].masks)


def test_what_reads_short_texts_still_gets_them(params, network):
    make = losh.ClipMaker(params, network, split="validation")
    clip, given = make(FRAMES, LONG, MASKS), make(FRAMES, LONG, MASKS, short=SHORT)
    assert clip.short == SHORT
    ours, theirs = make.collate([clip]), make.collate([given])  # for a validation loss
    assert torch.equal(ours.short.ids, theirs.short.ids)
    assert with_short_texts(clip).alike == given.alike == [[1], [0]]
    seen = []
    with network.text_encoder.register_forward_pre_hook(lambda _, x: seen.append(x[0])):
        losh.predict_masks(tiny_params(**ALONE, evaluate__rule="mean"), network, clip)
    assert torch.equal(seen[-1][0], theirs.short.ids[0])


def test_training_and_cross_attention_still_demand_them(params):
    for network in (losh.build_network(params), losh.build_network(tiny_params()).eval()):
        make = losh.ClipMaker(params, network, split="test")
        clips, long, *_ = make.collate([make(FRAMES, LONG, MASKS, short=SHORT)])
        with pytest.raises(ValueError, match="short"):
            network(clips, long)


def test_a_tagger_that_comes_later_gives_the_short_texts(params, network, monkeypatch):
    with monkeypatch.context() as patched:
        patched.setenv(tagger.VARIABLE, "nowhere")
        make = losh.ClipMaker(params, network, split="validation")
        early = make(FRAMES, LONG, MASKS)
    late = make(FRAMES, LONG, MASKS)
    assert (early.short, late.short) == (LONG, SHORT)
    assert torch.equal(make.collate([early]).short.ids, make.collate([late]).short.ids)
    assert with_short_texts(early).alike == late.alike == [[1], [0]]
