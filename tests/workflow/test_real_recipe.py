"""The recipes that train on JHMDB, through `dvc repro` on a few real clips, with real weights."""

import json
import shutil
import sys
from urllib.parse import unquote

import pandas as pd
import pytest
import torch
import yaml
from fixtures.own_folder_fixture import make_squares
from fixtures.project_commands import call
from fixtures.real_weights import needing
from fixtures.tiny_training import SHARED
from project import clone

from losh.core.configuration import load_params
from losh.core.media.resizing import InputSize
from losh.core.media.stores import FrameStore
from losh.core.runtime.compute import Compute
from losh.core.runtime.distributed import start
from losh.core.runtime.hub import fetch_model
from losh.data.clips.pairing import source_of
from losh.data.clips.samples import build_samples, read_expressions
from losh.data.datasets.published.jhmdb_sentences import part_of
from losh.evaluate.bootstrap import read_table
from losh.inference.predictor import Predictor, TextCache
from losh.networks.losh.checkpoint import model_from, read_model_file
from losh.networks.pretrained.frozen.named import frozen_weights
from losh.train.clip_training import validate

pytestmark = [pytest.mark.integration, pytest.mark.slow]

DEV = SHARED / "jhmdb_dev"
BAR = 0.5
"""Mean IoU on clips of unseen source videos."""


def few_clips(folder):
    """Lay out 16 training and 4 validation clips, spread over the actions."""
    videos = sorted(DEV.glob("videos/*/*.avi"))
    for part, count in (("fit", 16), ("validation", 4)):
        own = [path for path in videos if part_of(source_of(path.stem)) == part]
        for path in own[:: len(own) // count][:count]:
            (folder / path.parent.relative_to(DEV)).mkdir(parents=True, exist_ok=True)
            shutil.copy(path, folder / path.relative_to(DEV))
    for path in DEV.iterdir():
        if path.name != "videos":
            (folder / path.name).symlink_to(path)


@pytest.mark.skipif(not DEV.is_dir(), reason=f"{DEV} is missing")
def test_the_recipe_learns_to_mask_people_it_never_saw(tmp_path, monkeypatch):
    root = clone(tmp_path / "clone")
    monkeypatch.setenv("PYTHONPATH", str(root / "src"))
    monkeypatch.setenv("LOSH_WORKERS", "0")
    few_clips(root / "data/sources/jhmdb_sentences")
    call(root, sys.executable, "-m", "losh.cli", "recipe", "losh_jhmdb_dev")
    model = load_params(root / "params.yaml").model
    with needing(str(model.backbone.checkpoint), model.text_encoder):
        assert all(w.folder for w in frozen_weights(model))
    raw = yaml.safe_load((root / "params.yaml").read_text())
    raw["datasets"]["jhmdb_pairs"] |= {"train_pairs": 3, "same_action": 0.0, "test_pairs": 1}
    raw["flow"]["checkpoint"] = str(SHARED / "weights/raft_small_real.safetensors")
    raw["train"] |= {"epochs": 15, "batch_size": 4, "warmup_steps": 5}
    raw["evaluate"]["pictures"] = 2
    (root / "params.yaml").write_text(yaml.safe_dump(raw, sort_keys=False))
    call(root, sys.executable, "-m", "dvc", "repro")
    scores = json.loads((root / "metrics/eval/jhmdb_sentences.json").read_text())
    assert scores["samples"] == 12 and scores["mean_iou"] > BAR
    assert json.loads((root / "metrics/train.json").read_text())["loss"]["consistency"] > 0
    assert "jhmdb_pairs" in (root / "metrics/report/index.html").read_text()
    assert untrained_score(root / "data") < BAR


@pytest.mark.skipif(not DEV.is_dir(), reason=f"{DEV} is missing")
@pytest.mark.parametrize(
    ("recipe", "weights"),
    [("losh_jhmdb_sgmg_dev", "name"), ("losh_jhmdb_dinov2_dev", "checkpoint")],
)
def test_sgmg_trains_on_pairs_that_are_joined_as_they_load(recipe, weights, tmp_path, monkeypatch):
    root = clone(tmp_path / "clone")
    monkeypatch.setenv("PYTHONPATH", str(root / "src"))
    monkeypatch.setenv("LOSH_WORKERS", "0")
    few_clips(root / "data/sources/jhmdb_sentences")
    call(root, sys.executable, "-m", "losh.cli", "recipe", recipe)
    raw = yaml.safe_load((root / "params.yaml").read_text())
    names = raw["model"]["backbone"][weights], raw["model"]["text_encoder"]
    with needing(*names):
        for name in names:
            fetch_model(name)
    raw["datasets"]["jhmdb_sentences"]["train_frames"] = 1
    raw["datasets"]["jhmdb_pairs"]["test_pairs"] = 1
    raw["flow"]["checkpoint"] = str(SHARED / "weights/raft_small_real.safetensors")
    raw["train"] |= {"epochs": 3, "batch_size": 2, "warmup_steps": 4, "short_side": 96}
    raw["evaluate"]["pictures"] = 2
    (root / "params.yaml").write_text(yaml.safe_dump(raw, sort_keys=False))
    said = call(root, sys.executable, "-m", "dvc", "repro")
    assert "no loss trains" not in said
    loss = json.loads((root / "metrics/train.json").read_text())["loss"]
    assert loss["consistency"] > 0 and loss["intersection"] > 0
    steps = pd.read_table(root / "metrics/train/plots/steps/loss/total.tsv")["total"]
    assert steps.tail(8).mean() < 0.7 * steps.head(4).mean()
    pairs = read_table(root / "data/evaluate/jhmdb_pairs/expressions.csv")
    assert [len(names.split()) for names in pairs["sources"]] == [2, 2]
    clips = read_table(root / "data/evaluate/jhmdb_sentences/expressions.csv")
    assert [*map(unquote, clips["sources"])] == [*map(source_of, clips["video"])]
    cases = json.loads((root / "data/evaluate/jhmdb_pairs/cases/cases.json").read_text())
    (other,) = set(pairs["text"]) - {cases[0]["text"]}
    assert cases[0]["tiles"][-1]["label"] == f"the other sentence: {other}"
    assert f"the other sentence: {other}" in (root / "metrics/report/index.html").read_text()


def test_the_recipe_for_a_folder_trains_all_of_losh_and_scores_by_set(tmp_path, monkeypatch):
    root = clone(tmp_path / "clone")
    monkeypatch.setenv("PYTHONPATH", str(root / "src"))
    rows = [
        f"{video},the {colour} box is {verb},{number},{split},{verb}"
        for video, split in (("a", "train"), ("bb", "test"), ("ccc", "test"))
        for number, colour, verb in ((1, "red", "staying"), (2, "blue", "leaving"))
    ]
    make_squares(root / "data/sources/my_clips", *rows)
    call(root, sys.executable, "-m", "losh.cli", "recipe", "my_clips_dinov2")
    raw = yaml.safe_load((root / "params.yaml").read_text())
    names = raw["model"]["backbone"]["checkpoint"], raw["model"]["text_encoder"]
    with needing(*names):
        for name in names:
            fetch_model(name)
    raw["train"] |= {"min_steps_per_epoch": 2, "short_side": 96}
    (root / "params.yaml").write_text(yaml.safe_dump(raw, sort_keys=False))
    call(root, sys.executable, "-m", "dvc", "repro")
    training = json.loads((root / "metrics/train.json").read_text())
    assert training["steps"] == 6 and training["shortened_samples"] == 1
    assert training["loss"]["consistency"] > 0 and training["loss"]["intersection"] > 0
    sets = json.loads((root / "metrics/eval/my_clips.json").read_text())["sets"]
    assert {name: one["samples"] for name, one in sets.items()} == {"staying": 2, "leaving": 2}
    assert "(sets, leaving)" in (root / "metrics/report/index.html").read_text()


def untrained_score(data):
    config, _ = read_model_file(data / "model/model.safetensors")
    torch.manual_seed(0)
    model, processes = model_from(config), start()
    texts = TextCache(model.to(processes.device).text_encoder, processes.device)
    predictor = Predictor(model, texts, InputSize.from_config(config), Compute())
    table = read_expressions(data / "short_text/jhmdb_sentences.csv")
    samples, _ = build_samples(FrameStore(data / "frames/jhmdb_sentences"), table, train=False)
    return validate(predictor, samples, data, processes)["mean_iou"]
