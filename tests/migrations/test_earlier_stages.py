"""What the stages and `losh init` of format 4 wrote still gives what it gave then."""

import gzip
import json
import runpy
import shutil
import sys
from pathlib import Path

import pytest
import torch
import yaml
from fixtures.dataset_fixtures import one_line_error
from fixtures.releases.record_stages import DATA, candidate_scores, light_outputs
from fixtures.tiny_training import ROOT
from safetensors.torch import load_file

from losh.cli import main
from losh.commands import project
from losh.networks.pretrained.frozen.store import FeatureStore
from losh.networks.pretrained.frozen.text import TextTower
from losh.networks.pretrained.frozen.vision import FrameEncoders
from losh.networks.pretrained.frozen.weights import text_weights
from losh.video_tool.candidates.stored import read_candidates, write_candidates

RELEASE = ROOT / "tests/fixtures/releases/format_4"


@pytest.fixture(autouse=True)
def samples(tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(RELEASE / "stages", tmp_path / "samples"))


@pytest.mark.parametrize("is_cached", [True, False])
def test_a_file_of_light_gives_its_outputs_with_its_cache_and_without(is_cached, monkeypatch):
    if is_cached:
        monkeypatch.delattr(FrameEncoders, "encode")
    else:
        shutil.rmtree(DATA / "features")
    stored = load_file("light_outputs.safetensors")
    torch.testing.assert_close(light_outputs(), stored, atol=2e-3, rtol=2e-3)  # float16 features


def test_cached_sentences_are_those_of_the_text_encoder():
    tower = TextTower(text_weights("siglip"))
    cached = FeatureStore(DATA / "features/tiny").sentences()
    live = {text: tower.encode(text, "cpu") for text in cached}
    assert len(cached) == 12
    torch.testing.assert_close(live, cached, atol=2e-3, rtol=2e-3)


def test_candidates_give_each_rules_score_and_are_written_as_they_were():
    assert candidate_scores() == json.loads(Path("candidate_scores.json").read_text())
    (file,) = (DATA / "candidates/tiny").glob("*.gz")
    write_candidates(Path("again"), read_candidates(file))
    assert gzip.decompress(Path("again").read_bytes()) == gzip.decompress(file.read_bytes())


def test_a_project_is_told_to_upgrade_and_runs_afterwards(monkeypatch):
    Path("stages").mkdir()
    for name, text in json.loads(Path("project.json").read_text()).items():
        Path(name).write_text(text)
    shutil.copy(RELEASE / "params.yaml", "params.yaml")
    monkeypatch.setattr(sys, "path", [*sys.path])  # each script changes it
    graph = Path("dvc.yaml").read_bytes()
    with one_line_error("losh upgrade"):
        project.write_code_digests()
    main(["upgrade"])
    project.write_code_digests()
    for text in graph, Path("dvc.yaml").read_bytes():
        stages = [entry.get("do", entry) for entry in yaml.safe_load(text)["stages"].values()]
        code = {dep for one in stages for dep in one.get("deps", ()) if "data/code/" in dep}
        assert len(code) == len(stages) - 1 and all(Path(dep).is_file() for dep in code)
    for command in ["stages/check.py"], ["stages/find_candidates.py", "moving_shapes"]:
        monkeypatch.setattr(sys, "argv", command)
        runpy.run_path(command[0], run_name="__main__")
    assert Path("data/inputs/train.json").is_file()
    assert Path("data/candidates/moving_shapes/index.json").is_file()
