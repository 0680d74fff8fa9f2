"""The stage download on an own folder that is edited, large, or has repeated sentences."""

import csv
import shlex
import shutil
from pathlib import Path

import pytest
from fixtures.dataset_fixtures import write_palette, write_video
from fixtures.own_folder_fixture import ROWS, clip_of, make_own_folder, write_rows

from losh.core.params import FolderParams
from losh.data.download import download, folder_scan
from losh.data.download.check_folder import check_folder
from losh.errors import UserError


@pytest.fixture
def own(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return make_own_folder(tmp_path / "my clips (2)")


def downloaded(own):
    shutil.rmtree("raw", ignore_errors=True)
    download("own", FolderParams(kind="folder", source=str(own)), Path("raw"))
    return {path.name: path.read_bytes() for path in Path("raw").iterdir()}


def expressions(own):
    return [*csv.DictReader(downloaded(own)["expressions.csv"].decode().splitlines())]


EDITS = {
    "a sentence": (lambda own: write_rows(own, *ROWS[:-1], "jump,a disc,,test,"), []),
    "a mask": (
        lambda own: write_palette(own / "masks/walk/00001.png", clip_of("walk").objects[1] * 2),
        ["walk"],
    ),
    "a lost mask": (lambda own: (own / "masks/jump/1.png").unlink(), ["jump"]),
    "run lengths": (
        lambda own: (file := own / "masks/ride.json").write_text(file.read_text() + " "),
        ["ride"],
    ),
    "a video": (
        lambda own: write_video(own / "videos/walk.mp4", clip_of("walk").frames[::-1]),
        ["walk"],
    ),
}


@pytest.mark.parametrize("what", EDITS)
def test_only_an_edited_video_is_decoded_again_to_the_same_bytes(what, own, monkeypatch):
    downloaded(own)
    edit, changed = EDITS[what]
    edit(own)
    decoded, scan = [], folder_scan._scan
    monkeypatch.setattr(folder_scan, "_scan", lambda a, job: decoded.append(job[0]) or scan(a, job))
    again = downloaded(own)
    assert decoded == changed
    shutil.rmtree("scratch")
    assert again == downloaded(own)


def test_a_sentence_that_two_people_wrote_counts_twice(own):
    rows = (f"walk,a square,1,train,{name}" for name in "abb")
    write_rows(own, "video,expression,object,split,set", *rows)
    found = [(row["expression_id"], row["expression_set"]) for row in expressions(own)]
    assert found == [("0", "a"), ("1", "b"), ("2", "b")]
    assert "expressions.csv:4: repeats line 3 (1 such row)" in Path("raw/report.txt").read_text()


def test_a_removed_test_video_changes_no_other_row(own):
    before = expressions(own)
    write_rows(own, *(row for row in ROWS if not row.startswith("ride")))
    assert expressions(own) == [row for row in before if row["video"] != "ride"]


def test_the_table_says_which_model_made_masks_only_if_one_did(own):
    assert "made_by" not in expressions(own)[0]
    write_rows(own, "video,expression,object,split,made_by", "walk,a,1,test,sam", "ride,b,1,test,")
    assert [row["made_by"] for row in expressions(own)] == ["sam", ""]


def test_many_wrong_names_get_a_few_hints_and_a_count(own):
    write_rows(own, ROWS[0], *(f"walk{n},a square,1,train," for n in range(100)))
    *faults, _ = check_folder(own).lines()
    assert sum("(walk?)" in fault for fault in faults) == 5
    assert len(faults) == 13 and "88 more rows" in faults[-1]


def test_the_advised_command_has_the_folder_as_one_word(own):
    write_rows(own, ROWS[0], "walk,a square,7,train,")
    with pytest.raises(UserError) as caught:
        downloaded(own)
    assert shlex.split(str(caught.value).split("`")[1]) == ["losh", "check-data", str(own)]


def test_a_text_is_no_video(own):
    (own / "videos/notes.txt").write_text("Filmed on Monday.\n" * 200)
    write_rows(own, ROWS[0], "notes,a square,1,train,")
    assert check_folder(own).faults[0].text() == "videos/notes.txt: is a text, not a video"
