"""The commands and tables of docs/your_data.md, as they stand there, on tiny clips and models."""

import csv
import json
import re
import shutil
from pathlib import Path

import pytest
import yaml
from fixtures.dataset_fixtures import write_palette
from fixtures.drawn_clip import draw_clip
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.losh_sam2_models import save_losh_sam2_models
from fixtures.manual_pages import ON_OWN_CLIPS, README, commands, install, type_in
from fixtures.ready_models import save_ready_models
from fixtures.tiny_training import ROOT
from PIL import Image
from project import clone

from losh.core.recipes import recipe_files
from losh.data.moving_shapes.generate import write_video

PAGE = (ROOT / "docs/your_data.md").read_text(encoding="utf-8")
SENTENCES, _, EXPRESSIONS = re.findall(r"```text\n(.*?)```", PAGE, re.DOTALL)
FRAMES, SIZE, LABELLED = 6, (64, 96), (0, 5)
ROWS = {"pretrained", "base", "augmentation", "short", "all"}


def write_clips(root: Path) -> None:
    """Write the folders of steps 1 and 2, with the page's tables and one more video for `valid`."""
    folder = root / "data/sources/my_clips"
    (folder / "videos").mkdir(parents=True)
    for number, name in enumerate(("walk", "ride", "yard")):
        clip = draw_clip(9 * number, FRAMES, SIZE)
        write_video(folder / "videos" / f"{name}.mp4", clip.frames)
        (folder / "masks" / name).mkdir(parents=True)
        for t in LABELLED:
            write_palette(folder / "masks" / name / f"{t}.png", clip.objects[t])
    (folder / "expressions.csv").write_text(EXPRESSIONS + "yard,the dog is running,2,valid\n")
    shutil.copytree(folder / "videos", root / "clips", ignore=shutil.ignore_patterns("yard*"))
    (root / "sentences.csv").write_text(SENTENCES)


def shrink(root: Path, weights: Path) -> None:
    """Give params.yaml and both recipes tiny pretrained models, and trainings of two steps."""
    frozen = save_frozen_encoders(weights)
    zero_shot = save_losh_sam2_models(weights) | {"sam2": save_ready_models(weights)["sam2"]}
    zero_shot |= {"chooser": "rules", "sam2_side": 64, "key_frames": 2, "absent_below": -1000.0}
    backbone = {"checkpoint": frozen["model__backbone__checkpoint"], "layers": [1, 1, 1]}
    steps = {"epochs": 1, "steps_per_epoch": 2, "batch_size": 1, "short_side": 64}
    texts = {"my_videos": frozen["model__text_encoder"], "my_clips_dinov2": "embedded"}
    for name, text_encoder in texts.items():
        path = recipe_files(root / "recipes")[name]
        recipe = yaml.safe_load(path.read_text())
        model = recipe.setdefault("model", {})
        model |= {"backbone": model.get("backbone", {}) | backbone, "text_encoder": text_encoder}
        recipe["train"] |= steps
        recipe["zero_shot"] = recipe.get("zero_shot", {}) | zero_shot
        path.write_text("# Tiny.\n" + yaml.safe_dump(recipe))
    params = yaml.safe_load((root / "params.yaml").read_text())
    params["zero_shot"] |= zero_shot
    (root / "params.yaml").write_text(yaml.safe_dump(params, sort_keys=False))


def run(root: Path, line: str) -> str:
    return type_in(root, f"export HF_HUB_OFFLINE=1 COLUMNS=200; {line}", forked=True, whole=True)


def test_the_readme_has_the_pages_commands_for_the_table():
    table = commands(PAGE.split("\n## 5.")[1])[:3]
    assert "--rows pretrained " in table[1] and table == [
        *filter(ON_OWN_CLIPS.search, commands(README))
    ]


@pytest.mark.slow
def test_the_page_leads_from_clips_to_masks_and_a_table(tmp_path):
    root = clone(tmp_path / "clone")
    install(root)
    write_clips(root)
    shrink(root, tmp_path / "weights")
    said = {}
    for line in commands(PAGE):
        said[line] = run(root, line)
        if line == "losh summary":
            scored = json.loads((root / "metrics/eval/my_clips.json").read_text())
            assert scored["samples"] > 0
            assert {"mean_iou", "overall_iou", "j_and_f"} <= scored["test"].keys()
            assert list((root / "data/evaluate/my_clips/pictures").glob("*.jpg"))
            assert "my_clips: " in said[line]
    (best,) = re.findall(r"`losh predict VIDEO SENTENCE (.*?)`", said["losh ablation show"])
    run(root, f"losh predict clips/ --table sentences.csv --masks 'best/{{video}}' {best}")

    for folder in ("masks", "trained", "best"):
        for sentence in ("walk/1", "walk/2", "ride"):
            masks = sorted((root / folder / sentence).glob("*.png"))
            assert [Image.open(mask).size[::-1] for mask in masks] == [SIZE] * FRAMES
    assert (root / "overlays/walk.mp4").stat().st_size > 1000 and (root / "sheet.png").is_file()
    assert "J&F by subject" in said["losh summary"]
    assert any("ran 5 experiments" in output for output in said.values())
    (scoring,) = (line for line in said if line.startswith("losh score"))
    (row,) = re.findall(r"`(--model ablation-\S+)`", PAGE)
    run(root, f"{scoring} {row}")
    scores = csv.DictReader((root / "models.csv").read_text().splitlines())
    by_command = {
        x["model"]: x["j_and_f"] for x in scores if (x["by"], x["split"]) == ("all", "test")
    }
    assert len(by_command) == 3 and all(0 <= float(score) <= 1 for score in by_command.values())
    runs = csv.DictReader((root / "metrics/ablation.csv").read_text().splitlines())
    assert {run["row"] for run in runs if run["dataset"].startswith("my_clips")} == ROWS
    table = (root / "metrics/ablation.md").read_text()
    assert all(f"| {row} " in table and f"\n{row} " in said["losh ablation show"] for row in ROWS)
