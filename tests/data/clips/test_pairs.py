"""Pairs that are joined as they are loaded: each sentence keeps its person, frames and flow."""

from collections import Counter
from dataclasses import replace

import numpy as np
import pytest
import torch
from fixtures.dataset_fixtures import make_jhmdb, write_table
from fixtures.tiny_training import constant_flow, store_dataset, tiny_params

from losh.core.media.resizing import InputSize
from losh.core.params import AugmentationParams, PublishedParams
from losh.data.clips.batches import make_batch, micro_batches
from losh.data.clips.dataset import ClipRequest, readable
from losh.data.clips.pairing import action_of
from losh.data.clips.pairs import PairedClips, _join, _narrowed
from losh.data.clips.samples import group_samples
from losh.data.datasets.published.jhmdb_sentences import part_of
from losh.errors import UserError
from losh.train.inputs import load_train_samples

SOURCES = [name for name in map("film{}".format, range(20)) if part_of(name) != "test"]
MAN, WOMAN, SITTING, LEFT = TEXTS = (
    "a man is running",
    "a woman is running",
    "a man is sitting",
    "a girl on the left is sitting",
)
CROP = {"probability": 1.0, "short_sides": [60], "sides": [40, 60], "keeps": "whole"}


@pytest.fixture(scope="module")
def data(tmp_path_factory):
    root = tmp_path_factory.mktemp("pairs")
    source, rows = make_jhmdb(root / "source", videos=len(TEXTS)), [("video_id", "query")]
    folders = sorted(source.glob("Rename_Images/*/*"))
    for folder, film, text in zip(folders, SOURCES, TEXTS, strict=False):
        name = f"{film}_{'run' if 'run' in text else 'sit'}_f_cm_np1_le_med_0"
        for part in ("Rename_Images", "puppet_mask"):
            (source / part / folder.parent.name / folder.name).rename(
                source / part / folder.parent.name / name
            )
        rows.append((name, text))
    write_table(source / "jhmdb_annotation.txt", rows)
    params = PublishedParams(kind="jhmdb_sentences", source=str(source), split="halves")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LOSH_JHMDB", str(source))
        patch.setenv("LOSH_WORKERS", "1")
        store_dataset(root, root / "data", "jhmdb", params)
    constant_flow(root / "data", "jhmdb")
    return root / "data"


def drawn(data, count=40, flip=0.0, crop=None, short_text=0.0, **pairs):
    groups = group_samples(load_train_samples(["jhmdb"], data)[0], 1)
    values = {"pairs": {"probability": 1.0} | pairs, "crop": crop or {}, "short_text": short_text}
    params = AugmentationParams.model_validate(values)
    # A width that is no multiple of the flow's stride.
    clips = PairedClips(
        data, groups, InputSize(50, 576), flip, params, True, ambiguous_short="skip"
    )
    return readable([clips[ClipRequest(p % len(groups), (0, 0, p))] for p in range(count)])


@pytest.mark.parametrize(("crop", "aspect"), [(None, None), (CROP, None), (None, 0.75)])
def test_each_sentence_keeps_its_person_and_each_side_its_flow(data, crop, aspect):
    clips = drawn(data, flip=0.5, crop=crop, aspect=aspect)
    pairs = [clip for clip in clips if len(clip.samples) == 2]
    directions = set()
    for clip in pairs:
        assert clip.long == [sample.long for sample in clip.samples]
        frame = clip.frames[clip.samples[0].annotated[0]].int()
        red = (frame[..., 0] > 150) & (frame[..., 1] < 110) & (frame[..., 2] < 110)
        left, right = (clip.masks[index, 0] for index in clip.referred)
        assert left.nonzero()[:, 1].max() < right.nonzero()[:, 1].min()
        assert (red & (left | right)).sum() > 0.8 * (red | left | right).sum()
        forward = clip.flow["forward"][0, 1, 0]  # to the next frame, along x
        assert forward.shape == tuple(-(-side // 4) for side in red.shape)
        cells = [mask.nonzero().float().mean(0).long() // 4 for mask in (left, right)]
        directions.add(tuple(np.sign(forward[y, x]) for y, x in cells))
    assert directions == {(1, 1), (1, -1), (-1, 1), (-1, -1)}, "each is mirrored by itself"
    batch = make_batch(pairs[:3], torch.device("cpu"))
    assert [target.referred for target in batch.targets] == [0, 1] * 3


def test_a_narrowed_clip_keeps_its_person_at_a_random_place_and_the_flow_of_its_columns(data):
    (clip,) = drawn(data, 1, probability=0.0)
    cells = np.arange(clip.flow["forward"].shape[-1], dtype=np.float32)
    flow = clip.flow | {way: 0 * clip.flow[way] + cells for way in ("forward", "backward")}
    starts = set()
    for seed in range(20):
        cut = _narrowed(replace(clip, flow=flow), 0.75, np.random.default_rng(seed))
        assert cut.frames.shape[1:3] == (50, 36) and cut.masks.sum() >= 0.95 * clip.masks.sum()
        starts.add(start := 4 * int(cut.flow["backward"].min()))
        assert torch.equal(cut.frames, clip.frames[:, :, start : start + 36])
    assert len(starts) > 1


@pytest.mark.parametrize("strides", [(16,), (16, 32)])
@pytest.mark.parametrize("aspect", [0.5, 0.8, 2.0])
def test_cached_features_stay_on_their_pixels(data, strides, aspect):
    def cached(clip):
        frames = torch.randint_like(clip.frames, 256)
        return replace(clip, frames=frames, features=tuple(frames[:, ::s, ::s] for s in strides))

    rng = np.random.default_rng(0)
    clips = [_narrowed(cached(x), aspect, rng) for x in drawn(data, 12, flip=0.5, probability=0.0)]
    for left, right in zip(clips[::2], clips[1::2], strict=True):
        pair = _join(left, right, alike=False)
        for features, stride in zip(pair.features, strides, strict=True):
            assert torch.equal(features, pair.frames[:, ::stride, ::stride])


def test_only_people_whom_the_sentences_tell_apart_are_paired(data):
    clips = drawn(data, 120, same_action=1.0)
    assert {tuple(clip.long) for clip in clips} == {
        (LEFT,),
        *((MAN, WOMAN), (WOMAN, MAN)),
        *((SITTING, MAN), (MAN, SITTING), (SITTING, WOMAN), (WOMAN, SITTING)),
    }
    for clip in clips:
        if len(clip.samples) == 2:  # "a man" fits both men
            assert clip.alike == ([[], []] if WOMAN in clip.long else [[1], [0]])
    for clip in drawn(data, same_action=0.0):
        assert len({action_of(sample.video) for sample in clip.samples}) == len(clip.samples)


def test_a_short_text_is_not_drawn_where_it_fits_the_second_person_too(data):
    assert {frozenset(clip.long) for clip in drawn(data, short_text=1.0, same_action=1.0)} == {
        frozenset({"a girl on the left"}),
        frozenset({"a man", "a woman"}),
        frozenset({MAN, SITTING}),
    }


def test_the_seed_decides_and_single_clips_are_not_padded_to_pairs(data):
    clips, again = (drawn(data, flip=0.5, probability=0.5) for _ in range(2))
    assert all(torch.equal(a.frames, b.frames) for a, b in zip(clips, again, strict=True))
    assert 8 < Counter(len(clip.samples) for clip in clips)[2] < 22
    assert [len({len(clip.samples) for clip in part}) for part in micro_batches(clips)] == [1, 1]
    assert len(micro_batches(drawn(data, probability=0.5, aspect=0.75))) == 1


@pytest.mark.parametrize(
    ("changes", "named"),
    [({}, "jhmdb_sentences"), ({"train.augmentation.reverse": 0.5}, "reverse")],
)
def test_clips_that_cannot_be_paired_are_refused(changes, named):
    with pytest.raises(UserError, match=named):
        tiny_params(**{"train.augmentation.pairs": {"probability": 0.5}}, **changes)
