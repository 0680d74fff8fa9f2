"""Every command of README.md, typed as it stands there in a fresh clone, at tiny sizes."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from fixtures.tiny_training import ROOT, TINY_SHAPES, tiny_raw
from test_whole_pipeline import call, clone

from losh.errors import UserError
from losh.params import ZeroShotParams
from losh.zero_shot import MODELS
from losh.zero_shot.weights import find_weights

README = (ROOT / "README.md").read_text(encoding="utf-8")
PROGRAMS = ("git", "make", "dvc", "losh", "python", "pip", "source")
TYPED = re.compile(rf"^(?:{'|'.join(PROGRAMS)}) \S")
STOPS = "losh recipe losh_a2d_sentences && dvc repro"
"""Ends with the list of files that only a person can fetch."""
PRETRAINED = "--model losh_sam2"
"""Marks the command that needs the hub; it has its own test."""


def blocks(text: str) -> list[list[str]]:
    """Return the indented blocks of a page, without their indentation."""
    indented = re.findall(r"(?:^    .*\n)+", text, re.MULTILINE)
    return [[line[4:] for line in block.splitlines()] for block in indented]


def commands(text: str) -> list[str]:
    """Return what the blocks tell a person to type, Python as one command."""
    typed = []
    for block in blocks(text):
        if block[0].startswith("import "):
            typed.append("python <<'end'\n" + "\n".join(block) + "\nend")
        elif TYPED.match(block[0]):
            typed += [line.partition("  #")[0].rstrip() for line in block]
    return typed


@pytest.fixture
def origin(tmp_path: Path) -> Path:
    """The repository to clone, with a tiny dataset, model and training as its default."""
    root = clone(tmp_path / "origin")
    raw = tiny_raw(
        {"moving_shapes": TINY_SHAPES},
        train__datasets=["moving_shapes"],
        train__epochs=1,
        model__backbone__motion_channels=0,
    )
    (root / "params.yaml").write_text(yaml.safe_dump(raw, sort_keys=False))
    (root / "dvc.lock").unlink()
    call(root, "git", "commit", "-qam", "tiny")
    return root


def install(root: Path) -> None:
    """Give a clone this environment, as `make install` would leave it, without installing."""
    here, there = Path(sys.prefix), root / ".venv"
    there.mkdir()
    for name in ("bin", "lib"):
        (there / name).symlink_to(here / name)
    shutil.copy(here / "pyvenv.cfg", there)
    (there / ".installed").touch()


def type_in(root: Path, command: str, fails: bool = False) -> str:
    environment = {
        **os.environ,
        "PYTHONPATH": str(root / "losh" / "src"),
        "TQDM_MININTERVAL": "60",
        "DVC_NO_ANALYTICS": "1",
        "GIT_AUTHOR_NAME": "t",
        "GIT_AUTHOR_EMAIL": "t@example.invalid",
        "GIT_COMMITTER_NAME": "t",
        "GIT_COMMITTER_EMAIL": "t@example.invalid",
    }
    done = subprocess.run(
        ["bash", "-c", "source .venv/bin/activate\n" + command],
        cwd=root / "losh",
        env=environment,
        capture_output=True,
        text=True,
    )
    output = done.stdout + done.stderr
    assert (done.returncode != 0) == fails, f"{command}\n{output[-4000:]}"
    return output


@pytest.mark.slow
def test_every_command_of_the_readme_works_in_a_fresh_clone(origin, tmp_path):
    inside = tmp_path / "losh"
    call(tmp_path, "git", "clone", "-q", str(origin), "losh")
    install(inside)
    outputs = {}
    for command in commands(README):
        if PRETRAINED in command:
            continue
        if "FOLDER" in command:
            type_in(tmp_path, "python scripts/make_own_data.py FOLDER --frames 8")
        # The clone has no tests, and the suite need not run inside itself.
        typed = f"make --dry-run -C '{ROOT}' test" if command == "make test" else command
        outputs[command] = type_in(tmp_path, typed, fails=command == STOPS)
    assert "pytest tests" in outputs["make test"]
    (table,) = [block for block in blocks(README) if block[0].startswith("moving_shapes: ")]
    _, header, *rows = table
    labels = [re.split(r" {2,}", row.strip())[0] for row in rows if row]
    for label in [*header.split(), *labels[:3], "95 % interval"]:
        assert label in outputs["make run"], label
    assert (inside / "metrics/report/index.html").is_file()
    assert "model.cross_attention=false" in outputs["losh compare"]
    (checked,) = [output for command, output in outputs.items() if "check-data" in command]
    assert "0 faults" in checked
    assert "a2d_annotation_with_instances.zip" in outputs[STOPS]
    assert "Traceback" not in outputs[STOPS]


@pytest.mark.slow
def test_the_readme_masks_a_video_without_training(tmp_path):
    try:
        for key in MODELS["losh_sam2"]:
            find_weights(getattr(ZeroShotParams(), key))
    except UserError as error:
        pytest.skip(str(error))
    inside = clone(tmp_path / "losh")
    install(inside)
    (command,) = [command for command in commands(README) if PRETRAINED in command]
    type_in(tmp_path, f"{command} --scores scores.json")
    frames = json.loads((inside / "scores.json").read_text())["frames"]
    assert 0.01 < max(frame["covered"][0] for frame in frames) < 0.5
    assert (inside / "overlay.mp4").stat().st_size > 1000
