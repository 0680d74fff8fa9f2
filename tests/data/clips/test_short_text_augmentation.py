"""Sentences that are replaced by their short texts: in training alone, and with the right mask."""

import pickle
from dataclasses import replace

import numpy as np
import pytest
import torch
from fixtures.tiny_training import tiny_params

import losh
from losh.core.params.no_effect import unread_keys
from losh.data.clips.augmentation import RandomStream
from losh.data.clips.batches import make_batch
from losh.data.clips.dataset import ClipRequest, readable
from losh.data.clips.pairs import PairedClips
from losh.data.clips.samples import group_samples
from losh.evaluate.evaluation import evaluate
from losh.inference.predictor import Predictor
from losh.train.building import clips_maker, input_size, read_samples
from losh.train.training import train

KEY, POLICY = "train.augmentation.short_text", "train.losses.ambiguous_short"
ALONE = {
    "model.short_stream": False,
    "train.losses.consistency": 0.0,
    "train.losses.intersection": 0.0,
    "model.cross_attention": False,
}
LONG, SHORT = "a dog on the left is running", "a dog on the left"


def drawn(data, count=8, alike=False, **changes):
    """Clips of a window with two sentences; with `alike`, the first one's short text fits both."""
    params = tiny_params(**ALONE, **changes)
    groups = group_samples(read_samples(params, data).every, 2)
    first, second = next(one for one in groups if len({s.instance for s in one}) == 2)
    first = replace(first, long=LONG, short=SHORT, alike=(second.instance,) if alike else ())
    second, options = replace(second, long="a cat sits", short="a cat", alike=()), params.train
    clips = clips_maker(options)(
        data, [[first, second]], input_size(options), options.flip, options.augmentation
    )
    return readable([clips[ClipRequest(0, (0, 0, p))] for p in range(count)])


def test_each_sentence_is_drawn_by_itself_after_the_flip_and_no_other_draw_changes(tiny_data):
    others = {"train.flip": 0.5, "train.augmentation.colour.probability": 0.5}
    plain, clips, again = (drawn(tiny_data, 60, **others, **{KEY: p}) for p in (0.0, 0.25, 0.25))
    assert [clip.long for clip in clips] == [clip.long for clip in again]
    for clip, before in zip(clips, plain, strict=True):
        assert torch.equal(clip.frames, before.frames) and clip.short == before.short
        assert clip.long[0] in (before.long[0], before.short[0])
    assert {clip.long[0] for clip in clips} >= {SHORT, "a dog on the right"}
    is_short = np.array([np.equal(clip.long, clip.short) for clip in clips])
    assert 0.15 < is_short.mean() < 0.35 and len({*map(tuple, is_short)}) == 4
    assert not any(np.equal(clip.long, clip.short).any() for clip in plain)


@pytest.mark.parametrize(
    ("policy", "text", "is_union"),
    [("released", SHORT, False), ("skip", LONG, False), ("union", SHORT, True)],
)
def test_a_short_text_that_fits_two_objects(tiny_data, policy, text, is_union):
    settings = {"train.flip": 0.0, "train.augmentation.boxes": "transformed", POLICY: policy}
    before, batch = (
        make_batch(drawn(tiny_data, 1, alike=True, **settings, **{KEY: p}), torch.device("cpu"))
        for p in (0.0, 1.0)
    )
    assert batch.long == [text, "a cat"]
    wanted = [before.targets[0].widened() if is_union else before.targets[0], before.targets[1]]
    assert is_union != torch.equal(wanted[0].masks, before.targets[0].masks)
    for ours, theirs in zip(batch.targets, wanted, strict=True):
        assert torch.equal(ours.masks, theirs.masks) and ours.referred == theirs.referred
        assert (ours.given_boxes is None) == (theirs.given_boxes is None)


def test_validation_and_evaluation_read_the_long_sentences(copied_data, tmp_path, monkeypatch):
    changes = {KEY: 1.0, "train.flip": 0.0, "train__epochs": 1, "evaluate__pictures": 0}
    params = tiny_params(**ALONE, **changes)
    trained, scored = [], []

    def watched(read, make, batch_of=lambda batch: batch):
        def making(*arguments):
            batch = batch_of(made := make(*arguments))
            read.extend(zip(batch.long, (sample for _, sample in batch.samples()), strict=True))
            return made

        return making

    monkeypatch.setattr("losh.train.clip_training.make_batch", watched(trained, make_batch))
    monkeypatch.setattr(Predictor, "predict", watched(scored, Predictor.predict, lambda x: x[0]))
    train(params, tmp_path / "model", tmp_path / "metrics", copied_data, tmp_path / "scratch")
    validated = len(scored)
    evaluate("tiny", params.evaluate, copied_data, tmp_path, tmp_path / "model/model.safetensors")
    assert 0 < validated < len(scored)
    assert all(text == sample.long != sample.short for text, sample in scored)
    assert trained and all(text == sample.short for text, sample in trained)


@pytest.mark.parametrize("split", ["train", "validation", "test"])
def test_in_an_own_loop_only_the_split_train_gets_short_texts(tiny_data, split):
    params = tiny_params(**ALONE, **{KEY: 1.0}, train__flip=0.0)
    network = losh.build_network(params)
    stored = losh.TrainingClips(params, network, tiny_data, split=split)[0]
    assert stored.long == [getattr(stored.samples[0], "short" if split == "train" else "long")]
    assert stored.samples[0].long != stored.samples[0].short
    frames, masks = np.zeros((4, 48, 64, 3), np.uint8), np.ones((4, 48, 64), bool)
    made = losh.ClipMaker(params, network, split=split)(frames, LONG, masks)
    assert made.long == [SHORT if split == "train" else LONG]


def test_the_keys_of_short_texts_are_read_without_a_short_stream():
    for probability in (0.0, 0.5):
        unread = unread_keys(tiny_params(**ALONE, **{KEY: probability}).by_section())
        assert [key in unread for key in (POLICY, "short_text.mode")] == [not probability] * 2


def test_the_random_streams_keep_their_numbers():
    """Other numbers would give a seed other clips."""
    numbers = {"PICTURE": 1, "COLOUR": 2, "PAIRING": 3, "PARTNER": 4, "SHORT_TEXT": 5}
    assert {name: int(x) for name, x in RandomStream.__members__.items()} == numbers


@pytest.mark.parametrize("policy", ["released", "skip", "union"])
@pytest.mark.parametrize("paired", [0.0, 0.5])
def test_the_clips_follow_the_policy_and_can_be_pickled(policy, paired):
    train = tiny_params(**ALONE, **{KEY: 0.5, POLICY: policy}).train
    pairs = train.augmentation.pairs.model_copy(update={"probability": paired})
    changes = train.augmentation.model_copy(update={"pairs": pairs})
    kind = clips_maker(train.model_copy(update={"augmentation": changes}))
    clips = pickle.loads(pickle.dumps(kind(None, [], input_size(train), 0, changes)))
    assert clips._ambiguous_short == policy and isinstance(clips, PairedClips) == bool(paired)
