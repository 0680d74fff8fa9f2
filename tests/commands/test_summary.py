"""`losh summary` and the top of the report: splits, the untrained model, words that are true."""

import json
import shutil
from pathlib import Path

import pytest
from fixtures.own_folder_fixture import ROWS, make_own_folder, write_rows
from report.made_by_hand import Page, make_root, page_of, put
from safetensors.numpy import save_file

from losh.cli import main
from losh.commands.summary import print_summary
from losh.core.params import FolderParams
from losh.data.download import download

COUNTS = {"samples": 3, "skipped": 0}


def scores(value):
    return {"j": value, "f": value, "j_and_f": value, "mean_iou": value, "precision_at_50": value}


SPLITS = {"test": scores(0.8), "valid": scores(0.7)} | COUNTS
UNTRAINED = {"untrained": {"test": scores(0.6), "valid": scores(0.5)}}


@pytest.fixture
def shown(tmp_path, monkeypatch, capsys):
    """Give the lines of the summary as words, and the report's page."""
    monkeypatch.chdir(tmp_path)

    def of(values, brief=False, training=None, **changes):
        params = make_root(tmp_path, {"folder": values}, **changes)
        put(tmp_path / "metrics/train.json", json.dumps(training or {}))
        print_summary(brief)
        said = capsys.readouterr().out
        return [" ".join(line.split()) for line in said.splitlines()], page_of(tmp_path, params)

    return of


def test_several_splits_are_a_table(shown):
    lines, _ = shown(SPLITS)
    assert lines[2:5] == ["j_and_f mean_iou j f", "test" + " 0.800" * 4, "valid" + " 0.700" * 4]
    assert lines[6:8] == ["test valid", "precision_at_50 0.800 0.700"]


@pytest.mark.parametrize("brief", [False, True])
def test_the_scores_before_training_are_beside_each_split(brief, shown):
    lines, page = shown(SPLITS | UNTRAINED, brief)
    starts = ["test 0.8", "test, before training 0.6", "valid 0.7", "valid, before training 0.5"]
    assert all(map(str.startswith, lines[3:7], starts, strict=True))
    assert "untrained" not in str(lines)
    top, below = page.split("</table>", 1)
    cells = Page(top).text
    assert cells[cells.index("J&F (test)") :] == [
        *("J&F (test)", "0.8000", "0.6000"),
        *("J&F (valid)", "0.7000", "0.5000"),
    ]
    assert cells.index("this run") < cells.index("before training") < cells.index("J&F (test)")
    assert top.count('rowspan="2"') == 2 and "untrained" not in below


@pytest.mark.parametrize("brief", [False, True])
def test_the_scores_before_training_are_beside_a_single_split(brief, shown):
    lines, page = shown(scores(0.8) | COUNTS | {"untrained": scores(0.6)}, brief)
    assert lines[3:5] == ["after training" + " 0.800" * 3, "before training" + " 0.600" * 3]
    assert shown(scores(0.8) | COUNTS, brief)[0][3] == "LoSh" + " 0.800" * 3
    assert Page(page).cells["untrained.j_and_f"] == "0.6000"


def test_skipped_steps_and_held_out_videos_are_told(shown):
    training = {"steps": 40, "skipped_steps": 3, "held_out": {"folder": {"valid": ["<b>", "c"]}}}
    lines, page = shown(SPLITS, brief=True, training=training)
    for text in (str(lines), page.split("</header>")[0]):
        assert "Training skipped 3 of 40 step(s)" in text
    assert "valid chose the epoch" in str(lines) and "<b>, c" in Page(page).text
    assert "Training skipped" not in str(shown(SPLITS, training={"skipped_steps": 0}))


@pytest.mark.parametrize(
    ("epochs", "start", "change"),
    [
        (20, None, "train.epochs=40"),
        (0, "losh_sam2", "evaluate.candidates=best"),
        (0, "a.safetensors", "evaluate.threshold=0.4"),
    ],
)
def test_the_suggested_experiment_changes_something(epochs, start, change, shown):
    lines, _ = shown(SPLITS, train__epochs=epochs, train__start_from=start)
    assert f"dvc exp run -S {change} change" in str(lines)


def test_an_interval_needs_eight_clips(shown, tmp_path):
    table = tmp_path / "data/evaluate/folder/expressions.csv"
    rows = [f"{video},test" for video in "abcdefgh"] + [f"{x},valid" for x in "ijklmnoo"]
    put(table, "\n".join(["video,split", *rows]))
    test = {"mean_iou": 0.5, "mean_iou_interval": {"low": 0.4, "high": 0.6}}
    _, page = shown({"test": test, "valid": {"mean_iou": 0.5}} | COUNTS)
    assert "An interval needs 8 clips or recordings, and there are fewer in valid." in page
    assert "Other scores without one" not in page
    put(table, "video,split\na,test\nb,test\n")
    assert "recordings, and fewer were scored" in shown({"mean_iou": 0.5} | COUNTS)[1]


def test_an_untrained_file_is_named_by_what_it_holds(shown, tmp_path):
    config = {"model": {"base": "referformer", "short_stream": False}}
    save_file({}, tmp_path / "a.safetensors", {"losh": json.dumps(config)})
    lines, _ = shown({"mean_iou": 0.5} | COUNTS, train__epochs=0, train__start_from="a.safetensors")
    assert "referformer 0.500" in str(lines) and "LoSh" not in str(lines)


def test_the_scores_name_their_split(shown):
    lines, page = shown({"mean_iou": 0.5, "scored_samples": {"valid_u": "9 samples"}} | COUNTS)
    assert "folder valid_u: " in str(lines) and "of the split valid_u" in page


def test_a_submission_without_public_masks_is_named_in_place_of_scores(shown):
    advice = "upload data/evaluate/folder/submission.zip to get it"
    lines, page = shown({"samples": 0, "skipped": 0, "submission": advice})
    assert f"the score comes from the benchmark's server; {advice}" in str(lines) and advice in page
    assert "0 samples" not in str(lines) and "pictures" not in str(lines)


@pytest.mark.parametrize("brief", [False, True])
def test_each_split_has_its_baselines(brief, shown):
    values = {
        name: scores(value) | {"trivial": {"largest_object": scores(value / 2)}}
        for name, value in {"test": 0.8, "valid": 0.6}.items()
    }
    lines, _ = shown(values | COUNTS, brief)
    for start in ("test, largest object 0.400 0.400", "valid, largest object 0.300 0.300"):
        assert any(line.startswith(start) for line in lines)
    assert "trivial" not in str(lines)


def test_the_command_keeps_the_details_behind_one_option(shown, capsys):
    shown(SPLITS)
    Path("dvc.yaml").touch()
    for options, has_details in (([], False), (["--brief"], False), (["--all"], True)):
        main(["summary", *options])
        said = capsys.readouterr().out
        assert "0.800" in said and ("precision_at_50" in said) == has_details


def test_scores_from_before_an_edit_of_the_labels_are_called_so(shown):
    own = make_own_folder(Path("data/sources/folder"))
    download("folder", FolderParams(kind="folder"), Path("data/raw/folder"))
    assert "earlier run" not in str(shown(SPLITS, brief=True)[0])
    write_rows(own, *ROWS[:-1])
    assert "the files of folder have changed" in str(shown(SPLITS, brief=True)[0])
    shutil.rmtree(own)  # as in a clone that has pulled only the outputs
    assert "earlier run" not in str(shown(SPLITS, brief=True)[0])
