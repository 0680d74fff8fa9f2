"""A model file goes to the hub and comes back; the hub's client is a stand-in that keeps files."""

import shutil
from pathlib import Path

import numpy as np
import pytest
from huggingface_hub import ModelCard

import losh
from losh.cli import main
from losh.errors import UserError
from losh.video_tool.predict.settings import DEFAULT_MODEL


class Hub:
    """The methods of HfApi that are called, on a folder."""

    def __init__(self, root: Path) -> None:
        self.root = root

    def create_repo(self, repository: str, exist_ok: bool) -> None:
        if repository.startswith("nobody/"):
            raise OSError("403 Forbidden")
        (self.root / repository).mkdir(parents=True, exist_ok=exist_ok)

    def upload_folder(self, repo_id: str, folder_path: Path) -> None:
        shutil.copytree(folder_path, self.root / repo_id / "main", dirs_exist_ok=True)

    def download(self, repository: str, file: str, revision: str | None) -> str:
        return str(self.root / repository / (revision or "main") / file)


@pytest.fixture
def hub(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Hub:
    hub = Hub(tmp_path / "hub")
    monkeypatch.setattr("losh.commands.push_model.HfApi", lambda: hub)
    monkeypatch.setattr("huggingface_hub.hf_hub_download", hub.download)
    return hub


def test_a_model_travels_by_its_name(hub, untrained, tmp_path, monkeypatch):
    params = Path("params.yaml").read_text().replace("- moving_shapes", "- shapes")
    monkeypatch.chdir(tmp_path)
    DEFAULT_MODEL.parent.mkdir(parents=True)
    shutil.copy(untrained, DEFAULT_MODEL)
    Path("metrics/eval").mkdir(parents=True)
    for name in ("shapes", "earlier"):
        Path(f"metrics/eval/{name}.json").write_text('{"mean_iou": 0.5, "samples": 3}')
    Path("params.yaml").write_text(params.replace("  moving_shapes:", "  shapes:", 1))
    main(["push-model", "me/tiny", "--licence", "apache-2.0"])
    card = ModelCard.load(hub.root / "me/tiny/main/README.md")
    assert card.data.license == "apache-2.0"
    (result,) = card.data.eval_results
    assert (result.dataset_name, result.metric_type, result.metric_value) == (
        "shapes",
        "mean_iou",
        0.5,
    )
    frames = np.random.default_rng(0).integers(0, 255, (4, 32, 48, 3), np.uint8)
    there = losh.load("hf://me/tiny").segment(frames, "the red circle")
    np.testing.assert_array_equal(there, losh.load(untrained).segment(frames, "the red circle"))


def test_a_refusal_is_one_line(hub, untrained, tmp_path):
    model = Path(shutil.copy(untrained, tmp_path))
    arguments = ["push-model", "nobody/tiny", "--licence", "mit", "--model", str(model)]
    with pytest.raises((UserError, SystemExit)):
        main(arguments)
    main([*arguments, "--dry-run", str(tmp_path / "card")])  # asks nobody
    assert "nobody/tiny" in (tmp_path / "card" / "README.md").read_text()
    main([*arguments, "--dry-run", str(tmp_path)])
    assert model.is_file(), "the card may lie beside the model"
    for folder in (tmp_path, model):  # has a README.md; is a file
        with pytest.raises(SystemExit):
            main([*arguments, "--dry-run", str(folder)])


def test_a_card_has_no_scores_of_another_model(hub, untrained, tmp_path, monkeypatch, capsys):
    shutil.copy("params.yaml", tmp_path)
    monkeypatch.chdir(tmp_path)
    DEFAULT_MODEL.parent.mkdir(parents=True)
    shutil.copy(untrained, DEFAULT_MODEL)
    Path("metrics/eval").mkdir(parents=True)
    Path("metrics/eval/moving_shapes.json").write_text('{"mean_iou": 0.5, "samples": 3}')
    Path("dvc.lock").write_text("stages: {train: {}}")
    main(["push-model", "me/tiny", "--licence", "apache-2.0"])
    assert not ModelCard.load(hub.root / "me/tiny/main/README.md").data.eval_results
    assert "evaluate@moving_shapes has not run" in capsys.readouterr().out
