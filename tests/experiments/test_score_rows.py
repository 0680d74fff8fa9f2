"""Each row of `losh score` is what its name says, and rests on one state of its inputs."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pandas as pd
import pytest
import yaml
from experiments.scoring import FOLDER, ROWS, command, project, stage, write_masks
from fixtures.commits import commit, repository
from fixtures.dataset_fixtures import write_palette
from fixtures.own_folder_fixture import make_squares, square, write_rows
from fixtures.repository import ROOT
from fixtures.scored_datasets import masks_as_model
from fixtures.tiny_training import TINY_SHAPES
from report.made_by_hand import put
from safetensors.numpy import save_file

from losh.cli import main
from losh.core.given_files import files_digest
from losh.core.media.stores import FrameStore
from losh.core.reuse import cache_key
from losh.core.reuse.dvc_files import cached_file, md5_of
from losh.evaluate.mask_files import MaskFiles
from losh.evaluate.mask_metrics import MASK_METRICS
from losh.experiments.score import commits, datasets
from losh.networks.losh.checkpoint import load_model, save_model

pytestmark = [pytest.mark.integration, pytest.mark.usefixtures("predicted")]

MODEL, PREDICT = Path("data/model/model.safetensors"), "inference/encoding.py"
EMPTYING = "\n\ndef encode_mask(mask, usual=encode_mask):\n    return usual(mask & False)\n"
SQUARES = [f"{video},the square,1,test," for video in ("a", "bb")]


def whole(table, key="j_and_f"):
    return table.query("by == 'all'").set_index("model")[key].to_dict()


def refusal(capsys, *names, **options):
    with pytest.raises(SystemExit) as stop:
        command(*names, **options)
    return f"{stop.value.code} {capsys.readouterr().err}"


def run_of(model):
    """Commit a model with all other files, as a run."""
    MODEL.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(model, MODEL)
    Path(".dvc").mkdir(exist_ok=True)
    Path(".gitignore").write_text("scratch\ndata/sources\n__pycache__\n")
    return commit(repository(Path.cwd()), "A run")


def recorded_run_of(model):
    """The same, with what the stage evaluate leaves in dvc.lock of the code in this folder."""
    script = (
        "from losh.core.reuse.cache_key import StageCode;"
        "from losh.core.reuse.dvc_files import project_params;"
        "StageCode('evaluate', project_params()).write_digest()"
    )
    own = os.environ | {"PYTHONPATH": str(Path("src").absolute())}
    subprocess.run([sys.executable, "-c", script], env=own, check=True)
    put(scores := Path("metrics/eval/d.json"), "{}")
    digest, of_scores, of_model = (
        {"path": str(x), "md5": md5_of(x.read_bytes())}
        for x in (Path("data/code/evaluate.json"), scores, model)
    )
    put(cached_file(digest["md5"]), Path(digest["path"]).read_text())
    stages = {
        "train": {"outs": [of_model | {"path": "data/model"}]},
        "evaluate@d": {"cmd": "python stages/evaluate.py d", "deps": [digest], "outs": [of_scores]},
    }
    Path("dvc.lock").write_text(yaml.safe_dump({"schema": "2.0", "stages": stages}))
    return run_of(model)


def meanwhile(monkeypatch, edit):
    """Call `edit` when the first mask is scored."""
    edits = [edit]
    monkeypatch.setitem(MASK_METRICS, "own", lambda *_: [edits and edits.pop()(), 0.0][1])


def test_a_run_keeps_its_settings_and_its_epoch(untrained):
    make_squares(FOLDER, *ROWS)
    network, config = load_model(untrained)
    MODEL.parent.mkdir()
    save_model(
        epoch := MODEL.with_name("epoch_1.safetensors"), network, config | {"short_side": 40}
    )
    project(evaluate__threshold=0.3)
    expected = whole(command(epoch))[str(epoch)]
    project(evaluate__threshold=0.3, evaluate__epoch=1)
    run = run_of(untrained)
    project()
    found = whole(command(run, epoch, MODEL))
    assert found[run] == expected and len({*found.values()}) == 3


@pytest.mark.parametrize("has_step", [True, False], ids=["this_release", "earlier"])
def test_a_run_predicts_with_its_own_code_or_is_marked(has_step, untrained, predicted, capsys):
    make_squares(FOLDER, *SQUARES)
    project()
    shutil.copytree(ROOT / "src", "src")
    shutil.copy(ROOT / "dvc.yaml", ".")
    shutil.copytree(ROOT / "stages", "stages")
    Path(".dvc").mkdir()
    usual = (file := Path("src/losh", PREDICT)).read_text()
    if not has_step:
        Path("src/losh/experiments/score/step.py").unlink()
    file.write_text(f"{usual}# A remark.\n")
    same = recorded_run_of(untrained)
    file.write_text(usual + EMPTYING)
    edited = recorded_run_of(untrained)
    file.write_text(usual)
    table = command(same, edited)
    scores, marks, said = (
        whole(table, "j"),
        whole(table.fillna(""), "marks"),
        capsys.readouterr().err,
    )
    assert scores[same] > 0 and not marks[same] and f"{same} is run with" not in said
    assert scores[edited] == (0 if has_step else scores[same])
    assert (f"{edited} is run with its own code, which differs in {PREDICT}" in said) == has_step
    assert (PREDICT in marks[edited]) != has_step


def test_the_user_is_told_before_a_runs_own_code_starts(untrained, monkeypatch, capsys):
    make_squares(FOLDER, *SQUARES)
    project()
    put(Path("src/losh/experiments/score/step.py"), '{"texts": _texts, "masks": _masks}')
    put(parser := Path("src/losh/short_text/parse.py"), "X = 1")
    run, said = run_of(untrained), []
    parser.write_text("X = 2")
    monkeypatch.setattr(
        commits, "run_with_children", lambda *_, **__: said.append(capsys.readouterr().err) or 1
    )
    assert f"the code of {run} failed" in refusal(capsys, run)
    assert f"{run} is run with its own code" in said[0]


def test_a_runs_own_code_takes_the_masks_that_it_has_kept(untrained, monkeypatch, tmp_path):
    make_squares(FOLDER, *SQUARES)
    project()
    shutil.copytree(ROOT / "src", "src")
    shutil.copy(ROOT / "dvc.yaml", ".")
    shutil.copytree(ROOT / "stages", "stages")
    usual, sign = (file := Path("src/losh", PREDICT)).read_text(), tmp_path / "predicted"
    file.write_text(usual + EMPTYING.replace("return", f"open('{sign}', 'w').close()\n    return"))
    run = run_of(untrained)
    words = [sys.executable, "-m", "losh.cli", "score", "--model", str(MODEL)]
    subprocess.run(words, env=os.environ | {"PYTHONPATH": str(Path("src").absolute())}, check=True)
    sign.unlink()
    file.write_text(usual)
    assert whole(command(run), "j") == {run: 0} and not sign.exists()
    monkeypatch.setenv("LOSH_REUSE", "0")
    assert whole(command(run), "j") == {run: 0} and sign.exists()


def test_a_run_of_given_masks_means_the_masks_that_it_scored(capsys):
    make_squares(FOLDER, *SQUARES)
    project()
    write_masks("theirs", ["a", "bb"])
    earlier = run_of(masks_as_model("theirs"))
    given = {"path": "theirs", "whole_videos": False, "digest": files_digest(Path("theirs"))}
    save_file({}, "given.safetensors", {"losh": json.dumps({"given_masks": given})})
    run = run_of("given.safetensors")
    marks = whole(command(run, earlier).fillna(""), "marks")
    assert not marks[run] and "today's files" in marks[earlier]
    shutil.rmtree("theirs")
    write_masks("theirs", ["a", "bb"], lambda _: 2)
    assert "theirs, which have changed since" in refusal(capsys, run)


def test_videos_that_a_model_has_learnt_from_are_left_out_for_all(untrained, capsys):
    make_squares(FOLDER, *SQUARES)
    project()
    stage(untrained)
    footage = {x: row["footage"] for x, row in FrameStore(Path("data/frames/d")).videos.items()}
    network, config = load_model(untrained)
    for name, videos in {"old": ["a"], "older": ["a", "bb"]}.items():
        learnt = {"learnt_from": [footage[video] for video in videos]}
        save_model(Path(f"{name}.safetensors"), network, config | learnt)
    for kind in ("videos", "masks"):
        (FOLDER / kind / "a").rename(FOLDER / kind / "renamed")
    write_rows(FOLDER, "video,expression,object,split,set", f"renamed{SQUARES[0][1:]}", SQUARES[1])
    table = command(untrained, "old.safetensors")
    assert {*table["video"].dropna()} == {"bb"}
    assert all("1 of 2 videos" in mark for mark in whole(table, "marks").values())
    assert "trained on all 2" in refusal(capsys, "older.safetensors")


def test_the_stage_leaves_out_learnt_videos_and_no_table_names_the_file(untrained):
    make_squares(FOLDER, *SQUARES)
    project()
    usual = stage(untrained)
    assert not {"learnt_videos", "only_learnt_videos"} & usual.keys()
    footage = {x: row["footage"] for x, row in FrameStore(Path("data/frames/d")).videos.items()}
    network, config = load_model(untrained)
    for name, videos in {"old": ["a"], "older": ["a", "bb"]}.items():
        learnt = {"learnt_from": [footage[video] for video in videos]}
        save_model(Path(f"{name}.safetensors"), network, config | learnt)
    scores = stage("old.safetensors")
    assert 2 * scores["samples"] == usual["samples"] and "1 of 2 videos" in scores["learnt_videos"]
    assert {*pd.read_csv("data/evaluate/d/expressions.csv")["video"]} == {"bb"}
    assert "all 2 scored videos" in stage("older.safetensors")["only_learnt_videos"]
    command(untrained, "old.safetensors", options=["--label", "A", "--label", "B", "-o", "t.tex"])
    latex = Path("t.tex").read_text()
    assert "1 of 2 videos" in latex and "safetensors" not in latex


def test_masks_of_one_split_or_with_gaps_need_no_project(untrained, predicted, capsys):
    make_squares(folder := Path("clips"), *SQUARES, "ccc,the square,1,valid,")
    write_masks("theirs", ["a", "bb"])
    assert {*command("theirs", untrained, folder=folder)["split"]} == {"test"}
    assert {*command(untrained, folder=folder, options=["--split", "valid"])["split"]} == {"valid"}
    assert "no scored split" in refusal(capsys, untrained, folder=folder, options=["--split", "x"])
    Path("theirs/bb/0/1.png").unlink()
    network, config = load_model(untrained)
    save_model(other := Path("other.safetensors"), network, config | {"short_side": 40})
    predicted.clear()
    assert "--allow-missing" in refusal(capsys, other, "theirs", folder=folder) and not predicted
    table = command("theirs", folder=folder, options=["--allow-missing"])
    assert whole(table, "j") == {"theirs": 7 / 8} and "1 of 8" in table["marks"][0]


def test_given_masks_are_read_once_and_again_only_for_other_labels(monkeypatch):
    make_squares(folder := Path("clips"), *SQUARES)
    write_masks("theirs", ["a", "bb"])
    read, values = [], MaskFiles.values
    monkeypatch.setattr(MaskFiles, "values", lambda *x: read.append(x[1]) or values(*x))
    first = command("theirs", folder=folder)
    assert len(read) == len({*read}) == 8
    assert command("theirs", folder=folder).equals(first) and len(read) == 8
    write_rows(folder, "video,expression,object,split,set", SQUARES[0], "bb,the disc,2,test,")
    assert whole(command("theirs", folder=folder)) != whole(first) and len(read) == 16


def test_no_model_wins_by_labels_that_it_drew(capsys):
    videos = [f"v{i}" for i in range(8)]
    make_squares(folder := Path("clips"), *(f"{x},the square,1,test," for x in videos))
    write_rows(
        folder, "video,expression,object,split,made_by", *(f"{x},a box,1,test,sam" for x in videos)
    )
    write_masks("sam", videos)
    write_masks("other", videos, lambda _: 4)
    assert "agreement with a model" in command("sam", "other", folder=folder)["marks"][0]
    assert "best masks" not in (said := capsys.readouterr().out) and "No winner" in said


def test_nothing_of_masks_that_change_meanwhile_is_kept(monkeypatch, capsys):
    make_squares(FOLDER, *SQUARES)
    project()
    for name, shift in {"theirs": 0, "copy": 0, "newer": 4}.items():
        write_masks(name, ["a", "bb"], lambda _, shift=shift: shift)
    meanwhile(monkeypatch, lambda: shutil.copytree("newer", "theirs", dirs_exist_ok=True))
    assert "theirs changed while" in refusal(capsys, "theirs")
    assert not [*Path("scratch/evaluate/scored").glob("*/*.json")]


def test_a_model_that_is_replaced_before_its_turn_is_refused(untrained, monkeypatch, capsys):
    make_squares(FOLDER, *SQUARES)
    project()
    network, config = load_model(untrained)
    save_model(second := Path("second.safetensors"), network, config | {"short_side": 40})
    meanwhile(monkeypatch, lambda: shutil.copy(untrained, second))
    assert "second.safetensors was replaced" in refusal(capsys, untrained, second)


@pytest.mark.parametrize(("line", "is_refused"), [("X = 1", True), ("# A remark.", False)])
def test_code_that_was_saved_after_its_import_gives_no_result(
    line, is_refused, untrained, predicted, monkeypatch, capsys
):
    make_squares(FOLDER, *SQUARES)
    project()
    start = cache_key.StartingCode.__init__

    def with_an_earlier_file(code):
        start(code)
        code._sources[f"src/losh/{PREDICT}"] += f"{line}\n".encode()

    monkeypatch.setattr(cache_key.StartingCode, "__init__", with_an_earlier_file)
    if is_refused:
        assert f"{PREDICT} of the code changed" in refusal(capsys, untrained) and not predicted
    else:
        assert len(command(untrained))


def test_labels_that_are_corrected_meanwhile_enter_no_row(untrained, monkeypatch):
    make_squares(FOLDER, *SQUARES, masked=(0, 2))
    project()
    network, config = load_model(untrained)
    save_model(short := Path("short.safetensors"), network, config | {"window": 2})
    before = whole(command(untrained, short), "mean_iou")
    monkeypatch.setenv("LOSH_REUSE", "0")
    meanwhile(monkeypatch, lambda: write_palette(FOLDER / "masks/a/2.png", square(2)))
    assert whole(command(untrained, short), "mean_iou") == before


def test_an_output_that_is_saved_meanwhile_stays(monkeypatch, capsys):
    make_squares(folder := Path("clips"), *SQUARES)
    write_masks("theirs", ["a", "bb"])
    meanwhile(monkeypatch, lambda: Path("../t.csv").write_text("my notes"))
    assert "--overwrite" in refusal(capsys, "theirs", folder=folder)
    assert Path("../t.csv").read_text() == "my notes"


def test_damaged_data_are_prepared_again(untrained):
    project("moving_shapes")
    raw = yaml.safe_load(Path("params.yaml").read_text())
    raw["datasets"]["d"] = TINY_SHAPES | {"train_videos": 1, "test_videos": 2}
    Path("params.yaml").write_text(yaml.safe_dump(raw))
    good = command(untrained)
    for file in Path("scratch/score").rglob("*.csv"):
        file.write_text("".join(file.read_text().splitlines(keepends=True)[:3]))
    assert command(untrained).equals(good)
    shutil.rmtree("scratch/evaluate")
    status = (file := next(Path("scratch/score").rglob("extract_frames/d/*.zip"))).stat()
    file.write_bytes(file.read_bytes()[:600] + b"damage" + file.read_bytes()[606:])
    os.utime(file, ns=(status.st_atime_ns, status.st_mtime_ns))
    assert command(untrained).equals(good)


def test_a_folder_of_a_project_has_its_parameters(untrained, monkeypatch):
    make_squares(FOLDER, *SQUARES)
    project(evaluate__threshold=0.3)
    shutil.copy(ROOT / "dvc.yaml", ".")
    shutil.copytree(ROOT / "stages", "stages")
    expected = [*whole(command(untrained)).values()]
    shutil.copy(untrained, FOLDER.with_name("m.safetensors"))
    monkeypatch.chdir(FOLDER.parent)
    assert [*whole(command("m.safetensors", folder="d")).values()] == expected


@pytest.mark.parametrize("foreign", ["model: resnet50\ntrain: images", "- a list"])
def test_it_works_beside_another_programs_parameters_and_variables(foreign):
    make_squares(folder := Path("workers"), *SQUARES)  # LOSH_WORKERS is a number
    Path("params.yaml").write_text(foreign)
    assert whole(command("workers/masks", folder=folder)) == {"workers/masks": 1}


def test_prepared_frames_have_a_limit_in_bytes_and_can_be_freed(monkeypatch, tmp_path, capsys):
    monkeypatch.setattr("losh.commands.disk.user_cache", lambda: tmp_path / "cache")
    for name, room, count in (("one", 1e9, 1), ("two", 1e9, 2), ("three", 100, 1)):
        monkeypatch.setattr(datasets, "KEPT_BYTES", room)
        command(f"{name}/masks", folder=make_squares(Path(name), *SQUARES))
        assert len([*tmp_path.glob("cache/scratch/score/*/")]) == count
    main(["disk", "--free"])
    assert not [*tmp_path.glob("cache/scratch/score/*/"), *tmp_path.glob("cache/**/scored/*/")]
    (tmp_path / "a file").touch()
    monkeypatch.setattr(datasets, "user_cache", lambda: tmp_path / "a file")
    assert "XDG_CACHE_HOME" in refusal(capsys, "one/masks", folder="one")


def test_kept_masks_are_scored_without_importing_a_network(untrained):
    make_squares(FOLDER, *SQUARES)
    project()
    command(untrained)
    code = (
        "import sys; from losh.cli import main; main(sys.argv[1:]); print('torch' in sys.modules)"
    )
    models = "--model", str(untrained), "--model", str(FOLDER / "masks")
    said = subprocess.check_output([sys.executable, "-c", code, "score", *models], text=True)
    assert said.endswith("False\n")
