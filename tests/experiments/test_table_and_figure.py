"""What `losh score` hands to a paper, and the report's pictures from kept masks."""

import re
import shutil
import subprocess
from itertools import product
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
import yaml
from experiments.scoring import FOLDER, ROWS, command, project, stage, write_masks
from fixtures.commits import commit, repository
from fixtures.dataset_fixtures import make_refer_davis17, one_line_error
from fixtures.own_folder_fixture import make_squares, square
from PIL import Image

from losh.cli import main
from losh.core.configuration import load_params
from losh.core.media.stores import FrameStore
from losh.evaluate.bootstrap import read_table
from losh.evaluate.mask_metrics import MASK_METRICS
from losh.evaluate.overlays import spotlight
from losh.experiments.figure import Picture
from losh.experiments.report import _side_by_side
from losh.experiments.runs import find_run
from losh.networks.losh.checkpoint import load_model, save_model

pytestmark = [pytest.mark.integration, pytest.mark.usefixtures("predicted")]

VIDEOS = [f"v{i}" for i in range(8)]
SQUARES = [f"{video},the $quare$ \\x,1,test," for video in VIDEOS]
MODEL = Path("data/model/model.safetensors")


@pytest.fixture
def drawn(monkeypatch):
    """Give the figures that are drawn, by name."""
    pictures, encoded = {}, Picture.encoded
    monkeypatch.setattr(
        Picture, "encoded", lambda one, form: encoded(pictures.setdefault(one.name, one), form)
    )
    return pictures


def ious(picture):
    return {x: [float(text[4:]) for _, text in tiles] for x, tiles in picture.rows[1:]}


@pytest.mark.parametrize(("name", "shows_valid"), [("a", True), ("a" * 55, False)])
def test_five_models_take_at_most_20_lines(name, shows_valid, untrained, capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "120")
    (model := Path(f"{name}.safetensors")).write_bytes(untrained.read_bytes())
    make_squares(folder := Path("clips"), *SQUARES, "other,the square,1,valid,")
    for shift in range(4):
        write_masks(f"m{shift}", [*VIDEOS, "other"], lambda _, shift=shift: shift)
    command(model, "m3", "m0", "m1", "m2", folder=folder)
    out, err = capsys.readouterr()
    assert len((out + err).splitlines()) <= 20 and "s/frame" not in out
    assert ("valid" in out.partition("test")[2]) == shows_valid and "m0 gives the best masks" in out


def test_the_latex_has_datasets_side_by_side_and_the_rows_as_named(monkeypatch):
    monkeypatch.setitem(MASK_METRICS, "pixels", lambda mask, _: mask.sum())
    make_squares(FOLDER, *SQUARES)
    make_squares(FOLDER.with_name("e"), *SQUARES, masked=(0, 2))
    project()
    raw = yaml.safe_load(Path("params.yaml").read_text())
    raw["datasets"]["e"] = {"kind": "folder"}
    Path("params.yaml").write_text(yaml.safe_dump(raw))
    for name, shift in {"half": 4, "good": 0, "none": 8}.items():
        write_masks(name, VIDEOS, lambda _, shift=shift: shift)
    labels = [word for x in ("a_b", "[Ours] 50%", "c") for word in ("--label", x)]
    command("half", "good", "none", options=[*labels, "-o", "t.tex"])
    text = Path("t.tex").read_text()
    assert r"\multicolumn{4}{c}{d, test} & \multicolumn{3}{c}{e, test}" in text
    head, *rows = (line.split(" & ") for line in text.splitlines() if line.count(" & ") == 7)
    assert head[1:6] == [r"J\&F", "J", "F", "pixels", "mIoU"]
    assert [row[0] for row in rows] == [r"a\_b", r"{[}Ours] 50\%", "c"]
    assert [row[2] for row in rows] == ["$33.3$", r"$\mathbf{100.0}$", "$0.0$"]
    assert re.fullmatch(r"\$\d\d\.000\$", rows[1][4]), "an own metric keeps its unit"
    assert "$-33.3$ & $[-33.3, -33.3]$" in text
    if not shutil.which("pdflatex"):
        pytest.skip("typesetting needs pdflatex")
    Path("paper.tex").write_text(
        r"\documentclass{article}\usepackage{booktabs}\begin{document}\input{t}\end{document}"
    )
    subprocess.run(["pdflatex", "-halt-on-error", "paper"], check=True, stdin=subprocess.DEVNULL)
    assert "Overfull" not in Path("paper.log").read_text("latin-1")


def test_every_format_has_the_marks():
    make_squares(folder := Path("clips"), *SQUARES[:2])
    write_masks("theirs", VIDEOS[:2])
    Path("theirs/v1/0/1.png").unlink()
    command("theirs", folder=folder, options=["--allow-missing", "-o", "t.md", "-o", "t.tex"])
    for name in ("../t.csv", "t.md", "t.tex"):
        assert "1 of 8 masks count as empty" in Path(name).read_text()


@pytest.mark.parametrize("masked", [(0, 1, 2, 3), (0, 2)], ids=["whole", "few_frames"])
def test_pictures_show_the_largest_differences_and_the_worst(masked, drawn):
    make_squares(folder := Path("clips"), *SQUARES[:5], masked=masked)
    write_masks("a", VIDEOS[:5], lambda video: {"v1": 4, "v4": 8}.get(video, 0))
    write_masks("b", VIDEOS[:5], lambda video: {"v2": 8, "v4": 8}.get(video, 0))
    command("a", "b", folder=folder, options=["--pictures", "out"])
    stems = ["differ-clips-v1-0", "differ-clips-v2-0", "worst-clips-v4-0"]
    assert sorted(x.name for x in Path("out").glob("[!.]*")) == [
        f"{stem}.{end}" for stem in stems for end in ("pdf", "png")
    ]
    frames = min(3, len(masked))
    assert ious(drawn["v1/0"]) == {"a": [0.33] * frames, "b": [1] * frames}
    assert Image.open(f"out/{stems[0]}.png").width == 990  # 3.3 inches
    assert b"/Type3" not in Path(f"out/{stems[0]}.pdf").read_bytes()


@pytest.mark.parametrize("kind", ["whole", "few_frames", "refer_davis17"])
def test_pictures_are_of_the_scored_masks_and_run_no_network(kind, untrained, predicted, drawn):
    if kind == "refer_davis17":
        make_refer_davis17(FOLDER, train=0, val=1, num_frames=2)
    else:
        make_squares(FOLDER, *ROWS, masked=(0, 2) if kind == "few_frames" else (0, 1, 2))
    project(kind if kind == "refer_davis17" else "folder")
    stage(untrained)
    predicted.clear()
    samples = read_table(Path("data/evaluate/d/expressions.csv"))
    rows = samples[samples["video"] == (video := samples["video"][0])]
    command(untrained, options=["--pictures", "out", "--show", video])
    assert not predicted and len(drawn) > 1
    expected = rows["j"].fillna(rows["iou"]).groupby([rows["expression_set"], rows["text"]]).mean()
    found = [np.mean(ious(one)[str(untrained)]) for one in drawn.values()]
    assert sorted(found) == pytest.approx(sorted(expected), abs=0.006) and max(found) > 0
    frame = next(iter(drawn.values())).rows[1][1][0][0]
    stored = Image.fromarray(FrameStore(Path("data/frames/d")).frame(video, 0))
    source = np.asarray(stored.resize(frame.shape[1::-1]))
    colourful = np.ptp(source, axis=2) > min(30, np.ptp(source, axis=2).max() / 2)
    kept = (np.ptp(frame, axis=2) > 0) & (frame.argmax(2) == source.argmax(2))
    assert kept[colourful].mean() > 0.5, "the frames keep their colours"


def test_a_figure_keeps_the_masks_colours_and_shows_the_truth_on_grass():
    frame = np.full((200, 300, 3), (128, 255, 128), np.uint8)
    predicted, truth = np.zeros((2, 200, 300), bool)
    predicted[50:150, 20:120], truth[50:150, 170:270] = True, True
    frame[predicted] = 0, 0, 255
    picture = spotlight(frame, predicted, truth)
    assert (picture[predicted] == (0, 0, 255)).all() and (picture[0, 0] == frame[0, 0] // 2).all()
    assert (picture[100, 168] == 255).all() and (picture[100, 167] == 0).all()


def test_no_figure_is_called_differ_where_the_models_agree(drawn):
    make_squares(folder := Path("clips"), *SQUARES[:2])
    for name, video, t in product("ab", VIDEOS[:2], range(4)):
        mask = 255 * square(1)
        if name == "b" and video == "v0":
            mask[tuple(np.argwhere(mask)[0])] = 0
        if (name, video, t) == ("b", "v1", 2):  # neither the first, the middle nor the last frame
            mask[:] = 0
        (path := Path(name, video, "0", f"{t}.png")).parent.mkdir(parents=True, exist_ok=True)
        Image.fromarray(mask).save(path)
    command("a", "b", folder=folder, options=["--pictures", "out"])
    assert [x.stem for x in Path("out").glob("differ*.png")] == ["differ-clips-v1-0"]
    assert ious(drawn["v1/0"])["b"] == [1, 0, 1]


def test_a_figure_has_a_labels_letters_or_a_note(capsys):
    def figure(label):
        return Picture("v/0", "a", [(label, [(np.zeros((9, 9, 3), np.uint8), "")])]).encoded("png")

    assert figure("基线") != figure("本文") or "基" in capsys.readouterr().err
    figure("\U00030ede")
    assert "font" in capsys.readouterr().err


def test_a_refusal_writes_no_file(capsys):
    make_squares(folder := Path("clips"), *SQUARES[:1])
    write_masks("a", VIDEOS[:1])
    Path("mine").mkdir()
    (own := Path("mine/worst-clips-v0-0.pdf")).write_text("my work")
    cases = {
        "--show v0": "--pictures",
        "--pictures out --show v9": "such as v0/0/",
        f"--pictures {own}": "is a file",
        "--pictures mine": "--overwrite",
        "--label x --label y": "--label",
    }
    for words, cause in cases.items():
        with pytest.raises(SystemExit) as stop:
            main(["score", str(folder), "--model", "a", "-o", "t.md", *words.split()])
        assert cause in f"{stop.value.code} {capsys.readouterr().err}", words
    assert [*Path("mine").iterdir()] == [own] and own.read_text() == "my work"
    assert not (Path("t.md").exists() or Path("out").exists())


def test_the_report_draws_kept_masks_and_runs_no_network(untrained, predicted, drawn):
    make_squares(FOLDER, *ROWS, masked=(0, 2))
    project()
    network, config = load_model(untrained)
    tables = []
    for side in (40, 64):
        MODEL.parent.mkdir(exist_ok=True)
        save_model(MODEL, network, config | {"short_side": side})
        stage(MODEL)
        tables.insert(0, read_table(Path("data/evaluate/d/expressions.csv")))
        if side == 40:
            Path(".dvc").mkdir()
            Path(".gitignore").write_text("scratch\ndata/sources\n")
            commit(repository(Path.cwd()), "A run")
    predicted.clear()
    asked = load_params(), find_run("HEAD"), {"d": tuple(tables)}, ["a/0"]
    ((name, uri),) = _side_by_side(*asked)["d"]
    assert uri.startswith("data:image/jpeg") and not predicted
    scored = pd.concat([x.query("video == 'a' and expression_id == '0'")["iou"] for x in tables])
    found = [x for row in ious(drawn[name]).values() for x in row]
    assert found == pytest.approx([*scored], abs=0.006) and found[:2] != found[2:]
    for item in Path("scratch/evaluate/scored").glob("*/*.json"):
        item.unlink()
    with one_line_error("are not kept", "--pictures"):
        _side_by_side(*asked)
    assert not predicted
