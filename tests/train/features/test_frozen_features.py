"""Frozen encoders (tiny, random), their cache, and the light base through the real trainer."""

import json
import shutil
import subprocess
import sys
from collections import namedtuple
from dataclasses import replace

import numpy as np
import pytest
import torch
import transformers
from fixtures.dataset_fixtures import one_line_error
from fixtures.frozen_encoders import SIZES, save_frozen_encoders
from fixtures.launched_training import finished, start_training, stopped_at, train_each
from fixtures.own_folder_fixture import make_own_folder
from fixtures.pretend_gpu import pretend_gpu
from fixtures.tiny_training import ROOT, constant_flow, store_dataset, tiny_params
from safetensors.torch import load_file

import losh
from losh.bases.light.proposals import link_frames, redundancy
from losh.core.configuration import check_params, parse_yaml
from losh.core.media.resizing import InputSize
from losh.core.recipes import use_recipe
from losh.core.runtime.compute import Compute
from losh.data.train_data import describe_train_data
from losh.data.validation import share_of
from losh.evaluate.evaluation import evaluate
from losh.inference.predictor import Predictor, TextCache
from losh.networks.backbones.frozen import FrozenBackbone
from losh.networks.losh.checkpoint import build_model, load_model, save_model
from losh.networks.pretrained.frozen.vision import FrameEncoders
from losh.networks.pretrained.frozen.weights import Weights
from losh.train.features import compute
from losh.train.features.check import check_features
from losh.train.features.compute import compute_features
from losh.train.inputs import load_train_samples, without_held_out
from losh.train.training import train


@pytest.fixture(scope="module")
def light(tmp_path_factory):
    return save_frozen_encoders(tmp_path_factory.mktemp("encoders"))


@pytest.fixture(scope="module")
def cached(light, tiny_data, tmp_path_factory):
    data = shutil.copytree(tiny_data, tmp_path_factory.mktemp("cached") / "data")
    compute_features("tiny", tiny_params(**light), data, data.parent / "scratch")
    return data


@pytest.fixture(scope="module")
def trained(light, cached, tmp_path_factory):
    out = tmp_path_factory.mktemp("trained")
    with pytest.MonkeyPatch.context() as patch:
        patch.delattr(Weights, "load")  # a training on a cache runs no encoder
        train_each(out, cached, [light])
    return out


def logits(model, data, short_side=48):
    texts = TextCache(model.text_encoder, torch.device("cpu"))
    predictor = Predictor(model, texts, InputSize(short_side, 576), Compute(), "mean")
    batches = predictor.windows(load_train_samples(["tiny"], data)[0][:4], data, False)
    return [[p.scores, *p.logits] for _, predictions in batches for p in predictions]


@pytest.mark.parametrize("base", ["light", "mttr", "sgmg"])
def test_cached_and_live_features_give_the_same_masks(base, light, cached, tiny_data, monkeypatch):
    params = tiny_params(**light | {"model__base": base})
    model = build_model(params.model, params.pipeline)
    live = logits(model, tiny_data)
    monkeypatch.delattr(FrameEncoders, "encode")
    torch.testing.assert_close(logits(model, cached), live, atol=1e-4, rtol=1e-4)
    assert live[0][1].std() > 0


def test_siglip_is_a_backbone_too(light):
    names = {"name": "siglip", "checkpoint": light["model__text_encoder"], "aligned": None}
    changes = {f"model__backbone__{key}": value for key, value in names.items()}
    params = tiny_params(**light | changes | {"model__base": "referformer"})
    levels = build_model(params.model, params.pipeline).base.backbone(torch.rand(1, 2, 3, 40, 70))
    assert [x.shape[3:] for x in levels] == [(10, 18), (5, 9), (3, 5), (2, 3)]


def test_only_what_is_missing_or_damaged_is_computed(light, cached, tmp_path, monkeypatch):
    root = shutil.copytree(cached.parent, tmp_path / "copy")
    calls, encode = [], FrameEncoders.encode
    monkeypatch.setattr(FrameEncoders, "encode", lambda *a: calls.extend(a[1]) or encode(*a))
    params = tiny_params(**light, train__losses__consistency=0.0, light__d_model=8)
    index = compute_features("tiny", params, root / "data", root / "scratch")
    assert not calls and index == json.loads((cached / "features/tiny/index.json").read_text())
    item = min(root.glob("scratch/compute_features/frames/*/*.safetensors"))
    frames = sum(key.startswith("0/") for key in load_file(item))
    item.write_bytes(item.read_bytes()[:-9])
    with monkeypatch.context() as full, one_line_error("GB free", "kept"):
        full.setattr("shutil.disk_usage", lambda _: namedtuple("Disk", "free")(10))
        compute_features("tiny", params, root / "data", root / "scratch")
    assert compute_features("tiny", params, root / "data", root / "scratch") == index
    assert len(calls) == frames


OTHER_WORKER = """
import sys
from pathlib import Path
from losh.core.runtime.locks import keep_newest
keep_newest(Path(sys.argv[1]).glob("[!.]*"), 0)
"""


def test_another_worker_removes_no_features_that_are_in_use(light, cached, tmp_path, monkeypatch):
    root, videos = shutil.copytree(cached.parent, tmp_path / "copy"), compute._videos
    (idle := root / "scratch/compute_features/frames/idle").mkdir()

    def beside_another_worker(frames, params, items, out):
        subprocess.run([sys.executable, "-c", OTHER_WORKER, items.parent], check=True)
        assert items.exists() and not idle.exists()
        return videos(frames, params, items, out)

    monkeypatch.setattr(compute, "_videos", beside_another_worker)
    assert compute_features("tiny", tiny_params(**light), root / "data", root / "scratch")["videos"]


@pytest.fixture
def batches(monkeypatch):
    """The number of frames in each call of DINOv2."""
    sizes, forward = [], transformers.Dinov2Model.forward
    monkeypatch.setattr(
        transformers.Dinov2Model,
        "forward",
        lambda m, x, **options: sizes.append(len(x)) or forward(m, x, **options),
    )
    return sizes


def stored(data):
    files = sorted(data.glob("features/tiny/videos/*"))
    return {f"{file.stem}/{key}": x for file in files for key, x in load_file(file).items()}


def test_a_gpu_gets_a_video_s_frames_in_batches(light, cached, copied_data, tmp_path, batches):
    with pretend_gpu("cuda") as gpu:
        videos = compute_features("tiny", tiny_params(**light), copied_data, tmp_path)["videos"]
    waits = sum(count for line, count in gpu.waits.items() if "text.py" not in line)
    # 5 videos of 3 annotated frames and 6 neighbours, 2 of 3 annotated frames: 51 frames.
    assert len(videos) == 7 and sorted(batches) == [3] * 7 + [6] * 5
    assert waits == len(batches) + len(videos), "one per call of an encoder"
    torch.testing.assert_close(stored(copied_data), stored(cached), atol=2e-3, rtol=2e-3)


def test_a_gpu_gets_clips_of_one_size_together_and_a_cpu_single_frames(light, batches):
    backbone = FrozenBackbone(tiny_params(**light).model.backbone, 1)
    frames, pad = torch.randn(3, 4, 3, 64, 96), torch.zeros(3, 4, 64, 96, dtype=torch.bool)
    pad[2, :, :, 60:] = True
    with torch.autocast("cpu", torch.bfloat16):  # it must change nothing
        expected = backbone.frozen_features(frames, pad)
    alone = backbone.encoders.encode(frames[2, 1, :, :, :60])
    assert torch.equal(expected[0][2, 1, :, :4], alone[0]) and not expected[0][2, :, :, 4:].any()
    assert batches == [1] * 13
    batches.clear()
    with pretend_gpu("cuda") as gpu:
        found = backbone.frozen_features(frames.to(gpu.device), pad.to(gpu.device))
    assert batches == [8, 4] and gpu.waits.total() == 1
    torch.testing.assert_close(found, expected, atol=2e-3, rtol=2e-3)


def test_a_cache_in_bfloat16_is_close_and_serves_the_same_models(light, cached, tmp_path):
    root = shutil.copytree(cached.parent, tmp_path / "copy")
    params = tiny_params(**light, train__cache_precision="bf16")
    recipes = compute_features("tiny", params, root / "data", root / "scratch")["recipes"]
    usual = json.loads((cached / "features/tiny/index.json").read_text())["recipes"]
    assert recipes == usual | {"precision": "bf16"} and "precision" not in usual
    rough, exact = stored(root / "data"), stored(cached)
    assert not any(torch.equal(rough[key], exact[key]) for key in exact)
    torch.testing.assert_close(rough, exact, atol=0.1, rtol=0.1)


def test_other_models_cache_nothing(tmp_path):
    assert compute_features("tiny", tiny_params(), tmp_path, tmp_path / "scratch")["recipes"] == {}
    assert [path.name for path in tmp_path.rglob("*.*")] == ["index.json"]


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("train.flip", 0.5),
        ("train.augmentation.crop.probability", 0.5),
        ("train.augmentation.short_sides", [64]),
        ("train.text_encoder_learning_rate", 1e-5),
        ("model.backbone.checkpoint", "facebook/dinov2-small"),
    ],
)
def test_check_refuses_what_cannot_be_served(light, key, value):
    with one_line_error(key):
        check_features(tiny_params(**light | {key.replace(".", "__"): value}))


def test_check_allows_flips_without_a_cache_and_says_nothing(light, capsys):
    check_features(tiny_params(**light))
    check_features(tiny_params(**light | {"train__flip": 0.5, "train__cache_features": False}))
    assert capsys.readouterr().out == ""


def test_other_weights_than_the_cache_s_or_the_file_s_are_refused(light, cached, tmp_path):
    folder = shutil.copytree(light["model__backbone__checkpoint"], tmp_path / "a")
    params = tiny_params(**light | {"model__backbone__checkpoint": str(folder)})
    config = {"model": params.model.model_dump(), "pipeline": params.pipeline.model_dump()}
    save_model(tmp_path / "m.safetensors", build_model(params.model, params.pipeline), config)
    with one_line_error("other weights or sizes"):
        logits(load_model(tmp_path / "m.safetensors")[0], cached, short_side=64)
    transformers.Dinov2Model(transformers.Dinov2Config(**SIZES)).save_pretrained(folder)
    with one_line_error("other weights or sizes"):
        logits(build_model(params.model, params.pipeline), cached)
    with one_line_error("model.backbone.checkpoint", "trained on"):
        load_model(tmp_path / "m.safetensors")


@pytest.mark.integration
def test_all_of_losh_trains_and_its_file_segments_a_video(trained):
    losses = json.loads((trained / "metrics/train.json").read_text())["loss"]
    assert losses["consistency"] > 0 and losses["intersection"] > 0
    weights = load_file(trained / "model/last.safetensors")
    assert weights["cross_blocks.0.long.norm.weight"].any(), "it starts at zero"
    assert not [name for name in weights if "text_encoder" in name or "embeddings" in name]
    model = losh.load(trained / "model/model.safetensors", settings=losh.Settings(chunk=3))
    video = np.random.default_rng(0).integers(0, 255, (5, 50, 70, 3), dtype=np.uint8)
    frames = list(model.stream(video, ["a red square moving"], short=["a red square"]))
    assert [frame.masks.shape for frame in frames] == [(1, 50, 70)] * 5


@pytest.mark.integration
def test_a_stopped_training_resumes_exactly(light, cached, trained, tmp_path):
    with stopped_at(2):
        train_each(tmp_path, cached, [light])
    train_each(tmp_path, cached, [light])
    ours, theirs = (out / "model/last.safetensors" for out in (tmp_path, trained))
    assert ours.read_bytes() == theirs.read_bytes()


@pytest.mark.integration
def test_two_processes_learn_what_one_does(light, cached, trained, tmp_path):
    assert "2 process(es)" in finished(start_training(tmp_path, cached, light, LOSH_PROCESSES="2"))
    one, two = (json.loads((out / "metrics/train.json").read_text()) for out in (trained, tmp_path))
    assert one["loss"]["total"] == pytest.approx(two["loss"]["total"], rel=1e-2)


@pytest.mark.integration
@pytest.mark.parametrize("every", [1, 2])
def test_the_recipe_for_own_data_trains_and_scores(every, light, tmp_path, monkeypatch):
    """With masks in every frame whole videos are scored, which the cache holds too.

    This is the head alone; test_head_with_fallback.py has it with its fallback.
    """
    monkeypatch.setenv("LOSH_MY_CLIPS", str(make_own_folder(tmp_path / "own", every)))
    use_recipe("my_videos", ROOT / "recipes", tmp_path / "params.yaml")
    raw, siglip = parse_yaml((tmp_path / "params.yaml").read_text()), light["model__text_encoder"]
    raw["model"]["text_encoder"] = siglip
    raw["model"]["backbone"] |= {"checkpoint": light["model__backbone__checkpoint"], "layers": [1]}
    raw["train"] |= {"epochs": 2, "steps_per_epoch": 3, "short_side": 48, "fallback": None}
    raw["model"]["short_stream"], raw["train"]["losses"]["consistency"] = True, 0.1
    params, data, scratch = check_params(raw), tmp_path / "data", tmp_path / "scratch"
    check_features(params)
    store_dataset(tmp_path, data, "my_clips", params.datasets["my_clips"])
    constant_flow(data, "my_clips")
    assert "ride" in compute_features("my_clips", params, data, scratch)["videos"]
    describe_train_data(["my_clips"], data / "train_data.json", data)
    assert train(params, data / "model", tmp_path, data, scratch)["loss"]["consistency"] > 0
    monkeypatch.delattr(FrameEncoders, "encode")
    assert evaluate("my_clips", params.evaluate, data, tmp_path)["samples"] == 2 * every


def test_a_query_follows_its_object_through_the_frames():
    masks = torch.full((1, 3, 3, 1, 18), -9.0)
    for t in range(3):
        for n in range(3):
            masks[0, t, n, 0, 6 * n + t : 6 * n + t + 3] = 9.0
    shuffled = torch.stack([masks[:, t].roll(t, 1) for t in range(3)], 1)
    assert torch.equal(link_frames(shuffled), masks)


def test_a_part_of_a_larger_mask_is_redundant_and_another_object_is_not():
    masks = torch.zeros(1, 3, 20, 30)
    masks[0, 0, :, :5] = masks[0, 1, :, :15] = masks[0, 2, :, 20:] = 1
    assert redundancy(masks)[0].tolist() == pytest.approx([1, 0, 0], abs=0.02)


def test_no_source_video_is_in_both_training_and_validation(tiny_data):
    one = load_train_samples(["tiny"], tiny_data)[0][0]
    clips = [replace(one, video=f"c{i}", sources=(str(i // 3),)) for i in range(60)]
    pairs = [replace(one, video=f"p{i}", sources=(str(i), str(i + 1))) for i in range(19)]
    sources = {s.video: s.sources for s in clips + pairs}
    held_out = {("tiny", video) for video in share_of(sources, "tiny", 0.4, 0)}
    held = {x for s in clips + pairs if (s.dataset, s.video) in held_out for x in s.sources}
    training = {x for s in without_held_out(clips + pairs, held_out) for x in s.sources}
    assert held and len(training) > 5 and held.isdisjoint(training)
    assert len({video for _, video in held_out if video[0] == "c"}) == 3 * len(held)
