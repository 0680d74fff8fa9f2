"""A model file goes to the hub and comes back; the hub's client is a stand-in that keeps files."""

import json
import shutil
from base64 import b64decode, b64encode
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.tiny_training import tiny_params
from huggingface_hub import ModelCard
from safetensors.torch import load_file, save_file

import losh
from losh.cli import main
from losh.commands.push_model import push_model
from losh.commands.shared_model import without_folders
from losh.core.dotted import with_values
from losh.errors import UserError
from losh.networks.losh.header import config_of
from losh.video_tool.predict.settings import DEFAULT_MODEL


class Hub:
    """The methods of HfApi that are called, on a folder."""

    def __init__(self, root: Path) -> None:
        self.root, self.private = root, {}

    def create_repo(self, repository: str, private: bool, exist_ok: bool) -> None:
        if repository.startswith("nobody/"):
            raise OSError("403 Forbidden")
        (self.root / repository).mkdir(parents=True, exist_ok=exist_ok)
        self.private.setdefault(repository, private)

    def repo_info(self, repository: str) -> SimpleNamespace:
        return SimpleNamespace(private=self.private[repository])

    def upload_folder(self, repo_id: str, folder_path: Path) -> None:
        shutil.copytree(folder_path, self.root / repo_id / "main", dirs_exist_ok=True)

    def download(self, repository: str, file: str, revision: str | None, **_) -> str:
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


def test_nothing_is_published_unasked(hub, untrained):
    options = ["--licence", "mit", "--model", str(untrained)]
    main(["push-model", "me/new", *options])
    main(["push-model", "me/new", *options, "--public"])
    main(["push-model", "me/open", *options, "--public"])
    assert hub.private == {"me/new": True, "me/open": False}
    shutil.rmtree(sent := hub.root / "me/open/main")
    with one_line_error("me/open is public", "--public"):
        push_model("me/open", untrained, "mit")
    assert not sent.exists()


def test_card_and_file_name_no_local_folder(hub, untrained, tmp_path):
    config = config_of(untrained)
    tokenizer = json.loads(b64decode(config["tokenizer"]["tokenizer_config.json"]))
    tokenizer |= {"name_or_path": "alice/bert", "special_tokens_map_file": "/home/alice/map.json"}
    config["tokenizer"]["tokenizer_config.json"] = b64encode(
        json.dumps(tokenizer).encode()
    ).decode()
    paths = {"model.text_encoder": "/home/alice/bert/", "model.backbone.checkpoint": "alice/s.pth"}
    (model := tmp_path / "mine/model.safetensors").parent.mkdir()
    save_file(load_file(untrained), model, {"losh": json.dumps(with_values(config, paths))})
    push_model("me/tiny", model, "mit")
    sent = hub.root / "me/tiny/main"
    assert [b"alice" in file.read_bytes() for file in sent.iterdir()] == [False, False]
    shared = config_of(sent / model.name)
    assert shared["model"]["text_encoder"] == "bert"
    assert b"alice" not in b"".join(map(b64decode, shared["tokenizer"].values()))
    frames = np.random.default_rng(0).integers(0, 255, (4, 32, 48, 3), np.uint8)
    there, here = (losh.load(x).segment(frames, "the red circle") for x in ("hf://me/tiny", model))
    np.testing.assert_array_equal(there, here)
    for source in (model, untrained):
        with one_line_error("has a model.safetensors"):
            push_model("me/tiny", source, "mit", model.parent)
    assert b"alice" in model.read_bytes()


@pytest.mark.parametrize(
    ("key", "name", "shared"),
    [
        ("model.text_encoder", "FacebookAI/roberta-base@main", "FacebookAI/roberta-base@main"),
        ("model.text_encoder", "alice/bert", "bert"),
        ("imported.text_encoder", "gone/alice/bert", "bert"),
        ("model.backbone.name", "timm/resnet18", "timm/resnet18"),
        ("pipeline.weights", "~/alice/net.pth", "net.pth"),
        ("pipeline.weights", "../alice/net.pth", "net.pth"),
        ("pipeline.config", "configs/net.yaml", "configs/net.yaml"),
    ],
)
def test_only_paths_are_cut(key, name, shared, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("alice/bert").mkdir(parents=True)
    assert without_folders(with_values({}, {key: name})) == with_values({}, {key: shared})


@pytest.mark.integration
def test_a_frozen_encoders_folder_is_asked_for_by_its_last_name(tmp_path, monkeypatch, capsys):
    (home := tmp_path / "alice").mkdir()
    params = tiny_params(**save_frozen_encoders(home), train__cache_features=False)
    losh.save_network(losh.build_network(params), model := tmp_path / "m.safetensors")
    push_model("me/tiny", model, "mit", tmp_path / "out")
    assert "need your folder" in capsys.readouterr().out
    monkeypatch.chdir(tmp_path)
    with one_line_error("needs the folder"):
        losh.load_network(tmp_path / "out/model.safetensors")
    monkeypatch.chdir(home)
    losh.load_network(tmp_path / "out/model.safetensors")
