"""On prepared data, a plain loop refuses what the stages refuse, and gives their scores."""

import hashlib
import json
from dataclasses import replace

import pytest
import torch
import yaml
from fixtures.dataset_fixtures import one_line_error
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.tiny_training import BASES, tiny_params

import losh
from losh.core.media.stores import FrameStore
from losh.evaluate.evaluation import evaluate
from losh.evaluate.result_files import rounded
from losh.train.features.compute import compute_features


def clips_of(data, **changes):
    params = tiny_params(**changes)
    return losh.TrainingClips(params, losh.build_network(params), data)


@pytest.mark.parametrize(
    ("base", "protocol"), [*((one, "a2d") for one in BASES), ("mttr", "davis")]
)
def test_the_scores_are_the_stages(base, protocol, copied_data, tmp_path):
    index = copied_data / "frames/tiny/index.json"
    index.write_text(json.dumps(json.loads(index.read_text()) | {"protocol": protocol}))
    scoring = {"rule": "mean", "short_side": 64, "pictures": 0, "batch_size": 1}
    params = tiny_params(model__base=base, **{f"evaluate__{k}": x for k, x in scoring.items()})
    torch.manual_seed(0)
    network = losh.build_network(params)
    network.base.backbone.eval()
    clips = losh.TrainingClips(params, network, copied_data, split="test")
    modes, state = [one.training for one in network.modules()], torch.get_rng_state()
    ours = rounded(losh.score(params, network, clips))
    assert modes == [one.training for one in network.modules()]
    assert torch.equal(state, torch.get_rng_state())
    losh.save_network(network, file := tmp_path / "model.safetensors")
    theirs = evaluate("tiny", params.evaluate, copied_data, tmp_path, file, scratch=tmp_path)
    assert ours["samples"] and ours == {key: theirs[key] for key in ours}
    if protocol != "a2d":
        return

    store, make = FrameStore(index.parent), losh.ClipMaker(params, network, split="test")
    items = []
    for one in clips.samples:
        frames = [store.frame(one.video, t) for t in one.window]
        mask = store.masks(one.video, one.window[2])[one.instance]
        items.append(make(frames, one.long, mask, annotated=2))
    for given in (items, list(clips)):
        assert rounded(losh.score(params, network, given))["mean_iou"] == theirs["mean_iou"] > 0
    ((found,),) = losh.predict_masks(params, network, make(frames, one.long, annotated=2))
    expected = losh.score(params, network, items[-1:])["mean_iou"]
    assert (found & mask).sum() / (found | mask).sum() == pytest.approx(expected, abs=1e-6)


def test_the_sentences_of_a_window_have_their_own_truths(tiny_data):
    params = tiny_params(train__expressions_per_window=4)
    item = losh.TrainingClips(params, losh.build_network(params), tiny_data, split="test")[0]
    store = FrameStore(tiny_data / "frames/tiny")
    assert len({one.instance for one in item.samples}) > 1
    for one, (truth,) in zip(item.samples, item.truths, strict=True):
        assert (truth == store.masks(one.video, one.window[2])[one.instance]).all()


def test_the_held_out_clips_are_not_trained_on(tiny_data):
    params = tiny_params(evaluate__batch_size=1)
    network = losh.build_network(params)
    trained, held_out = (
        losh.TrainingClips(params, network, tiny_data, split=x) for x in ("train", "validation")
    )
    assert {one.video for one in trained.samples}.isdisjoint(x.video for x in held_out.samples)
    scores = losh.score(params, network, held_out)
    assert scores == pytest.approx(losh.score(params, network, list(held_out)), abs=1e-4)
    with one_line_error("augmented"):
        losh.score(params, network, trained)


def test_data_of_other_parameters_are_refused(copied_data):
    digest = hashlib.md5((copied_data / "train_data.json").read_bytes()).hexdigest()
    outs = [{"path": "data/train_data.json", "md5": digest}]
    stage = {"params": {"params.yaml": tiny_params().by_section()}, "outs": outs}
    copied_data.with_name("dvc.lock").write_text(yaml.safe_dump({"stages": {"train_data": stage}}))
    others = {"short_text.mode": "subject", "flow.iterations": 5, "datasets.tiny.source": "other"}
    for key, value in others.items():
        with one_line_error(f"{key} is {value}", "dvc repro train_data"):
            clips_of(copied_data, **{key.replace(".", "__"): value})
    assert clips_of(copied_data, flow__batch_size=1)
    (copied_data / "flow/tiny/index.json").write_text('{"videos": {}}')
    with one_line_error("train.losses.consistency", "no flow"):
        clips_of(copied_data)
    with one_line_error("not what dvc.lock records"):
        clips_of(copied_data, train__losses__consistency=0.0)
    with one_line_error("root="):
        clips_of(copied_data / "elsewhere")


def test_cached_features_never_miss_a_change_of_the_frames(copied_data, tmp_path):
    frozen = save_frozen_encoders(tmp_path / "encoders")
    compute_features("tiny", tiny_params(**frozen), copied_data, tmp_path / "scratch")
    flipped = frozen | {"train__flip": 1.0}
    with one_line_error("train.flip", "train.cache_features"):
        clips_of(copied_data, **flipped)
    assert not clips_of(copied_data, **flipped, train__cache_features=False)[0].features
    clips = clips_of(copied_data, **frozen)
    item = clips[0]
    assert clips.collate([item]).clips.features
    with one_line_error("cached features"):
        clips.collate([replace(item, frames=item.frames.flip(2))])
