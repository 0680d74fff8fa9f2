"""Every command of README.md, typed as it stands there in a fresh clone, on a few clips."""

import json
import re
import runpy
from pathlib import Path

import pytest
import yaml
from fixtures.manual_pages import (
    ON_OWN_CLIPS,
    README,
    blocks,
    commands,
    install,
    type_in,
)
from fixtures.project_commands import call
from fixtures.real_weights import DEFAULT, needing
from fixtures.repository import default_params
from fixtures.tiny_training import ROOT, changed
from project import clone

import losh
from losh.core.configuration import check_params
from losh.core.dotted import flat
from losh.experiments.ablation.rows import row_of
from losh.networks.pretrained.weights import find_weights

EXPERIMENTS = (ROOT / "docs/experiments.md").read_text(encoding="utf-8")
CHEAP_FORMS = EXPERIMENTS.split("### The cheap forms")[1].split("\n#")[0]
STOPS = "losh recipe losh_a2d_sentences && dvc repro"
"""Ends with the list of files that only a person can fetch."""
PRETRAINED = re.compile(r"losh_sam2|people\.mp4")
"""Marks the commands that need the hub; they have their own test."""
SAYS = {
    "make run": "95 % interval",
    "make test": "pytest tests",
    "dvc metrics diff": "mean_iou",
    "losh.shorten": "a man in black\n",
    "losh compare": "window6",
    STOPS: "a2d_annotation_with_instances.zip",
}
"""A part of a command -> a part of its output."""


def test_commands_are_found_in_every_kind_of_block():
    page = (
        "a\n\n    git clone URL\n    make run  # all\n\n"
        "```bash\n# first\nlosh predict a \\\n    b\n```\n\n"
        "    import losh\n\n    losh.load()\n\nprints\n\n    mean_iou 0.7\n"
    )
    python = "python <<'end'\nimport losh\nlosh.load()\nend"
    assert commands(page) == ["make run", "losh predict a b", python]
    assert {"make run", "make test"} <= set(commands(README))


def test_the_experiment_switches_all_of_losh_off_and_is_the_control_of_ci():
    (experiment,) = (command for command in commands(README) if " -n base " in command)
    changes = tuple(re.findall(r"-S (\S+)", experiment))
    assert changes == runpy.run_path(str(ROOT / "scripts/dev/check_default.py"))["WITHOUT_LOSH"]
    values = {key: yaml.safe_load(value) for key, value in (c.split("=") for c in changes)}
    control = check_params(changed(yaml.safe_load(default_params()), **values))
    assert not (control.model.short_stream or control.train.losses.consistency)


@pytest.mark.parametrize("row", ["augmentation", "short"])
def test_the_options_of_a_cheap_form_give_the_measured_row(row):
    (command,) = (command for command in commands(CHEAP_FORMS) if f" -n {row} " in command)
    values = {key: yaml.safe_load(x) for key, x in re.findall(r"-S (\S+)=(\S+)", command)}
    (recipe,) = re.findall(r"losh recipe (\S+) && git commit", README)
    params = flat(losh.load_params(recipe=recipe, overrides=values).by_section())
    assert row_of("", params) == row and params["train.losses.ambiguous_short"] == "skip"
    assert params["train.augmentation.short_text"] == (0.5 if row == "augmentation" else 0)


@pytest.fixture
def origin(tmp_path: Path) -> Path:
    """The repository to clone: the default's model and settings, for one epoch of a few clips."""
    root = clone(tmp_path / "origin")
    raw = changed(
        yaml.safe_load(default_params()),
        datasets__moving_shapes__train_videos=4,
        datasets__moving_shapes__test_videos=8,
        datasets__moving_shapes__num_frames=8,
        evaluate__pictures=1,
        train__validation_fraction=0.25,
        train__epochs=1,
    )
    (root / "params.yaml").write_text(yaml.safe_dump(raw, sort_keys=False))
    call(root, "git", "commit", "-qam", "small")
    return root


@pytest.mark.slow
def test_every_command_of_the_readme_works_in_a_fresh_clone(origin, tmp_path):
    root = tmp_path / "losh"
    call(tmp_path, "git", "clone", "-q", str(origin), "losh")
    install(root)
    # CI and test_default.py train the default. Here `make run` finds an experiment's results.
    typed, said = commands(README + CHEAP_FORMS), {}
    typed.remove("make run")
    typed.insert(typed.index("losh compare"), "make run")
    for command in typed:
        if command == "make run":
            (root / ".dvc/tmp/rwlock").write_text("")  # as a kill can leave it
        if PRETRAINED.search(command) and "losh recipe" not in command:
            continue
        if ON_OWN_CLIPS.search(command):
            continue
        params = (root / "params.yaml").read_bytes()
        said[command] = output = type_in(root, command, fails=command == STOPS, forked=True)
        if "losh recipe" in command:
            (root / "params.yaml").write_bytes(params)
        if command == "make run":
            assert (root / "metrics/report/index.html").is_file()
            loop, _ = commands((ROOT / "docs/reference/python.md").read_text(encoding="utf-8"))
            assert "starts from" in type_in(root, loop, forked=True)
        if command.startswith("dvc metrics diff"):
            assert output.split()[:4] == ["Path", "Metric", "HEAD", "workspace"]
        for words, expected in SAYS.items():
            assert words not in command or expected in output, f"{command}\n{output[-4000:]}"
    for _, header, *rows in (b for b in blocks(README) if b[0].startswith("moving_shapes: ")):
        labels = [re.split(r" {2,}", row.strip())[0] for row in rows if row]
        assert all(label in said["make run"] for label in [*header.split(), *labels[:4]])


@pytest.mark.slow
@pytest.mark.weekly
def test_the_readme_masks_a_video_without_training(tmp_path):
    with needing(*DEFAULT):
        for name in DEFAULT:
            find_weights(name)
    root = clone(tmp_path / "losh")
    install(root)
    pages = README + (ROOT / "docs/video_tool/README.md").read_text(encoding="utf-8")
    typed = [c for c in commands(pages) if PRETRAINED.search(c) and "losh recipe" not in c]
    first = next(command for command in typed if command.startswith("losh predict"))
    for command in typed:
        type_in(root, f"{command} --scores scores.json" if command == first else command)
    frames = json.loads((root / "scores.json").read_text())["frames"]
    assert 0.01 < max(frame["covered"][0] for frame in frames) < 0.5
    assert (root / re.search(r" -o (\S+)", first)[1]).stat().st_size > 1000
