"""A parameter spares work only by its exact name, and only while no new code reads it."""

import shutil
from pathlib import Path

import pytest
from fixtures.launched_training import stopped_at
from fixtures.tiny_training import ROOT, shipped, tiny_params

from losh.core.configuration import base_names
from losh.core.reuse.cache_key import cache_key
from losh.core.reuse.code import TOOL
from losh.core.reuse.video_cache import settings_mark
from losh.train.run_folder import planned_run
from losh.train.training import train

OFF = {"train__schedule": "cosine", "model.short_stream": False, "train.losses.consistency": 0.0}


@pytest.fixture
def add_code(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shutil.copy(ROOT / "dvc.yaml", tmp_path)
    shutil.copytree(ROOT / "stages", "stages")

    def add(stage, text):
        Path("mine.py").write_text(text)
        with open(f"stages/{stage}.py", "a") as script:
            script.write("import mine\n")

    return add


@pytest.mark.parametrize("stage", ["extract_frames", "compute_flow", "train", "evaluate"])
def test_the_table_knows_every_mention_in_our_code(stage):
    """If this fails after your edit, read exemptions.toml."""
    readers = cache_key(stage, "", shipped(), [*base_names(), TOOL]).readers
    assert readers and not {key: files for key, files in readers.items() if files}


@pytest.mark.parametrize(
    "change",
    [
        {"train.gamma": 0.25},
        {"train.losses.intersection": 0.125},
        {"train.consistency.distance": "l2"},
        {"model.cross_attention_place": "after"},
        {"train.augmentation.colour.hue": 5.0},
        {"train.cache_precision": "bf16"},
    ],
)
def test_a_key_that_our_code_ignores_names_another_training(change, tiny_data):
    first, other = (planned_run(tiny_params(**one), tiny_data) for one in (OFF, OFF | change))
    assert first.folder != other.folder


@pytest.mark.parametrize(
    ("code", "is_kept"),
    [
        ("x = params.on_error_count", True),
        ("print(params.on_error)", True),
        ("x = params.on_error", False),
        ("x = values['on_error']", False),
    ],
)
def test_a_new_reader_ends_an_exemption(code, is_kept, add_code, tiny_data):
    for stage in ("train", "compute_flow"):
        add_code(stage, code)
    both = [tiny_params(train__on_error=x, flow__on_error=x) for x in ("stop", "skip")]
    assert (len({planned_run(one, tiny_data).folder for one in both}) == 1) == is_kept
    assert (len({settings_mark("compute_flow", one.flow) for one in both}) == 1) == is_kept


@pytest.mark.integration
def test_no_training_is_continued_under_a_key_that_new_code_reads(add_code, tiny_data, capsys):
    def run(**changes):
        params = tiny_params(**{"train__epochs": 1, "train__steps_per_epoch": 1} | changes)
        train(params, Path("model"), Path("metrics"), tiny_data)

    add_code("train", "x = params.gamma * params.epochs")
    run()
    for key, value in {"gamma": 0.9, "epochs": 2, "keep_every": 1}.items():
        with stopped_at(1):
            run(**{f"train__{key}": value})
        assert f"train.{key}" in capsys.readouterr().out
        for state in Path("scratch/train").glob("*/state.pt"):
            if not state.with_name("last.safetensors").exists():
                state.unlink()
