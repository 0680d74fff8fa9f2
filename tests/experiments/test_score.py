"""`losh score`: any models in one table, with the stage's scores and no mask made twice."""

import shutil
import subprocess
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
import torch
from experiments.scoring import FOLDER, ROWS, command, files, project, stage, write_masks
from fixtures.dataset_fixtures import make_refer_davis17, write_palette
from fixtures.mevis_fixture import make_mevis
from fixtures.own_folder_fixture import make_squares
from fixtures.small_models import small_released
from PIL import Image

from losh.bases.released.convert import export_released, import_checkpoint
from losh.bases.released.formats import FORMATS
from losh.cli import main
from losh.core.reuse import cache_key
from losh.experiments.score import models
from losh.inference.predictor import Predictor
from losh.networks.losh.checkpoint import load_model, save_model
from losh.networks.losh.text_encoder import EMBEDDED

pytestmark = [pytest.mark.integration, pytest.mark.usefixtures("predicted")]


@pytest.mark.parametrize("masked", [(0, 1, 2, 3), (0, 2)], ids=["whole", "few_frames"])
@pytest.mark.parametrize("first", ["stage", "command"])
def test_the_stage_and_the_command_share_masks_and_scores(first, masked, untrained, predicted):
    make_squares(FOLDER, *ROWS, masked=masked)
    project()
    copy = shutil.copy(untrained, "../another name.safetensors")
    results = {}
    for name in sorted(("stage", "command"), key=first.__ne__):
        predicted.clear()
        results[name] = stage(untrained) if name == "stage" else command(copy).iloc[0]
        assert bool(predicted) == (name == first)
    keys = {"j_and_f", "mean_iou", "overall_iou", "map_all_queries"} & results["stage"].keys()
    assert len(keys) == 3
    for key in keys:
        assert results["command"][key] == pytest.approx(results["stage"][key], abs=6e-5)


def test_it_changes_no_file_of_a_project_and_stores_no_training_video(untrained):
    make_squares(FOLDER, *ROWS)
    project()
    before = files()
    command(untrained)
    assert {x: y for x, y in files().items() if not x.name.endswith(".lock")} == before
    stored = {file.name.partition(".")[0] for file in Path("scratch/score").rglob("*.zip")}
    assert stored == {"a", "bb"}


def test_it_passes_on_what_a_stage_notes_but_not_its_status(untrained, capsys):
    make_squares(folder := Path("train"), *ROWS)  # as a stage is named
    table = folder / "expressions.csv"
    table.write_text(table.read_text().replace(",set\n", ",recordings\n"))
    for _ in range(2):
        command(untrained, folder=folder)
    lines = capsys.readouterr().err.splitlines()
    assert any("ignored: 'recordings'" in line for line in lines) and "0 faults" not in str(lines)
    assert not [
        x for x in lines if "dvc repro" in x or x.startswith(("extract_frames", "parse_text"))
    ]


def test_no_edit_brings_an_old_mask_back(untrained, predicted, monkeypatch):
    make_squares(FOLDER, *ROWS)
    project()
    model, table = Path(shutil.copy(untrained, "m.safetensors")), FOLDER / "expressions.csv"
    network, config = load_model(untrained)
    digest, everything = cache_key.code_digest, 3
    edits = {
        "nothing": (lambda: None, 0),
        "mask": (lambda: write_palette(FOLDER / "masks/bb/2.png", np.ones((48, 64), "u1")), 0),
        "sentence": (lambda: table.write_text(table.read_text().replace("red", "blue")), 1),
        "frame": (lambda: Image.new("RGB", (64, 48)).save(FOLDER / "videos/bb/2.png"), 1),
        "model": (lambda: save_model(model, network, config | {"short_side": 40}), everything),
        "setting": (lambda: project(evaluate__threshold=0.4), everything),
        "code": (
            lambda: monkeypatch.setattr(
                cache_key, "code_digest", lambda x: digest(x) + "!" * (x.name == "tracker.py")
            ),
            everything,
        ),
    }
    scores = {"": command(model)["j_and_f"][0]}
    for name, (edit, count) in edits.items():
        edit()
        predicted.clear()
        scores[name] = command(model)["j_and_f"][0]
        assert len({*predicted}) == count, name
    assert scores[""] == scores["nothing"] != scores["mask"]


def test_a_stopped_run_goes_on_without_a_project(untrained, predicted, monkeypatch):
    make_squares(folder := Path("my clips"), *ROWS)
    before, run = files(), Predictor.run

    def stopping(*given):
        if "the red square" in given[2]:
            raise KeyboardInterrupt
        return run(*given)

    with pytest.MonkeyPatch.context() as patch, pytest.raises(SystemExit):
        patch.setattr(Predictor, "run", stopping)
        command(untrained, folder=folder)
    predicted.clear()
    assert command(untrained, folder=folder)["sentences"][0] == 3
    assert predicted == ["the red square"]
    assert files() == before and [*Path().iterdir()] == [folder]


@pytest.mark.parametrize(
    ("count", "worse", "verdict"),
    [
        (8, lambda video: 4, "good gives the best masks."),
        (8, lambda video: 4 * (video == "v0"), "cannot tell whether good is better than b&d.zip"),
        (7, lambda video: 4, "8 or more videos or recordings. It is ahead of b&d.zip in 7"),
    ],
)
def test_a_winner_is_named_only_if_the_data_tell(count, worse, verdict, capsys):
    videos = [f"v{i}" for i in range(count)]
    make_squares(Path("clips"), *(f"{x},the square,1,test,=1+{x[1] > '3'}" for x in videos))
    write_masks("good", videos)
    write_masks("bad", videos, worse)
    shutil.make_archive("b&d", "zip", "bad")
    outputs = [word for end in ("csv", "md", "tex") for word in ("-o", f"t.{end}")]
    main(["score", "clips", "--model", "b&d.zip", "--model", "good", *outputs])
    said = capsys.readouterr().out
    assert verdict in said and verdict in (page := Path("t.md").read_text())
    assert "by set" in page and "by subject" in page
    table = pd.read_csv("t.csv")
    bad, good = (row for _, row in table[table["by"] == "all"].iterrows())
    moved = np.mean([bool(worse(video)) for video in videos])
    assert (good["model"], good["j_and_f"]) == ("good", 1)
    assert bad["j"] == pytest.approx(1 - moved * 2 / 3, abs=1e-5)  # half of the rows overlap
    assert bad["difference"] == pytest.approx(bad["j_and_f"] - 1, abs=1e-5)
    assert (bad["low"] <= bad["difference"] <= bad["high"]) == (count == 8)
    assert (good["against"], good["gain"]) == ("b&d.zip", -bad["difference"])
    assert table[table["by"] == "sentence"]["video"].iloc[0] == "v0"
    assert {*table[table["by"] == "set"]["group"]} == {"'=1+False", "'=1+True"}
    assert "| b&d.zip " in page and r"b\&d.zip &" in Path("t.tex").read_text()


def test_models_of_other_windows_share_a_table(untrained):
    make_squares(FOLDER, *ROWS, masked=(0, 2))
    project()
    network, config = load_model(untrained)
    save_model(Path("short.safetensors"), network, config | {"window": 2})
    table = command(untrained, "short.safetensors").query("by == 'all'")
    assert table["mean_iou"].nunique() == 2


def test_a_released_checkpoint_runs_as_in_the_stage(predicted):
    make_refer_davis17(FOLDER, train=0, val=1, num_frames=2)
    project("refer_davis17")
    weights = export_released(small_released("mttr"), FORMATS["mttr"])
    torch.save({FORMATS["mttr"].weights_key: weights}, file := Path("mttr.pth.tar"))
    import_checkpoint(file, Path("mttr.pth.safetensors"), str(EMBEDDED))
    key, scores = "davis_unsupervised.mean.j_and_f", stage("mttr.pth.safetensors")
    predicted.clear()
    expected = scores["davis_unsupervised"]["mean"]["j_and_f"]
    assert command(file)[key][0] == pytest.approx(expected, abs=6e-5) and not predicted


def test_a_commit_is_a_model(untrained, capsys):
    make_squares(FOLDER, *ROWS)
    (file := Path("data/model/model.safetensors")).parent.mkdir()
    shutil.copy(untrained, file)
    for words in ("init -q", "add data/model", "-c user.name=a -c user.email=a@b commit -qm A"):
        subprocess.run(["git", *words.split()], check=True)
    Path(".dvc").mkdir()
    file.unlink()
    assert (
        command("HEAD", folder=FOLDER)["j_and_f"][0]
        == command(untrained, folder=FOLDER)["j_and_f"][0]
    )
    assert "dvc get . data/model/model.safetensors --rev HEAD" in capsys.readouterr().out


def test_wrong_input_gets_one_line_before_any_model_runs(untrained, predicted, capsys):
    make_squares(Path("clips"), *ROWS)
    make_squares(Path("training"), ROWS[-1])
    make_mevis(FOLDER, train=0, valid_u=0, valid=1, num_frames=2)
    Path("mine.csv").write_text("my work")
    Path("run").mkdir()
    shutil.copy(untrained, Path("run") / models.DEFAULT_MODEL.name)
    cases = {
        "": "no folder is given",
        "nowhere": "nowhere does not exist",
        "training": "only training videos have masks",
        "clips --model absent": "absent is no file or folder",
        "clips --model mine.csv": "mine.csv",
        "clips --model run": "Name its model file",
        "clips -o mine.csv": "may hold your work",
        "clips -o t.xlsx": ".csv, .md or .tex",
        "mevis": "submission",
    }
    for words, cause in cases.items():
        if words == "mevis":
            project(words)
        with pytest.raises(SystemExit) as stop:
            main(["score", "--model", str(untrained), *words.removeprefix("mevis").split()])
        assert cause in f"{stop.value.code} {capsys.readouterr().err}", words
    assert not predicted and Path("mine.csv").read_text() == "my work"
