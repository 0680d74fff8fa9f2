"""A base and a dataset that a user added to a clone run and are watched."""

import re
import shutil

import pytest
import yaml
from fixtures.dataset_fixtures import make_a2d
from fixtures.tiny_training import ROOT, tiny_raw
from project import Project

pytestmark = pytest.mark.integration

READER = """
from losh.data.datasets.published import a2d_sentences


class Reader(a2d_sentences.Reader):
    pass
"""
SIZES = {"d_model": 16, "num_heads": 2, "ffn_dim": 16, "dropout": 0.0, "num_queries": 4}
SIZES |= {"encoder_layers": 2, "decoder_layers": 2, "losses": {"score": 1, "box": 1, "dice": 2}}


@pytest.fixture
def project(tmp_path):
    (root := tmp_path / "clone").mkdir()
    project, package = Project(root), root / "src/losh"
    project.environment["PYTHONPATH"] = str(root / "src")
    (package / "bases/toy").mkdir()
    for file in (ROOT / "tests/bases/elsewhere/toy").glob("*.py"):
        text = file.read_text() + "\nimport losh.video_tool.tracking.shot_boundaries\n" * (
            file.stem == "network"
        )
        (package / "bases/toy" / file.name).write_text(text)
    (package / "data/datasets/published/mine.py").write_text(READER)
    dataset = {"kind": "mine", "source": str(make_a2d(tmp_path / "source"))}
    changes = {"model__base": "toy", "train__epochs": 1, "train__losses__consistency": 0.0}
    values = tiny_raw({"tiny": dataset}, **changes) | {"toy": SIZES}
    (root / "params.yaml").write_text(yaml.safe_dump(values, sort_keys=False))
    return project


def test_an_edit_of_them_or_of_what_they_import_reruns_their_stages(project):
    for script in (ROOT / "stages").glob(
        "*.py"
    ):  # the stand-ins get their imports, to name them only
        imports = re.findall("^from losh.*\n", script.read_text(), re.MULTILINE)
        with (project.root / "stages" / script.name).open("a") as opened:
            opened.write("".join(f"if False: {line}" for line in imports))
    project.repro()
    for file, stages in {
        "data/datasets/published/mine.py": {"download@tiny", "extract_frames@tiny"},
        "bases/toy/network.py": {"train", "evaluate@tiny"},
        "video_tool/tracking/shot_boundaries.py": {"train", "evaluate@tiny"},
    }.items():
        with (project.root / "src/losh" / file).open("a") as opened:
            opened.write("EDITED = 1\n")
        assert stages <= set(project.repro())


@pytest.mark.slow
def test_they_train_and_are_scored(project):
    shutil.copytree(ROOT / "stages", project.root / "stages", dirs_exist_ok=True)
    project.run("git", "commit", "-qm", "start", "--allow-empty")
    project.dvc("repro")
    assert "mean_iou" in project.run("losh", "summary", "--brief")
