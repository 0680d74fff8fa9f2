"""The column `recording` of a user's table: its faults, the intervals, and what it repeats."""

from pathlib import Path

import pandas as pd
import pytest
from fixtures.dataset_fixtures import write_palette
from fixtures.own_folder_fixture import make_squares, square, write_rows
from fixtures.scored_datasets import OUT, masks_as_model, score
from fixtures.tiny_training import store_dataset, tiny_raw

from losh.cli import main
from losh.core.configuration import check_params
from losh.core.params import FolderParams
from losh.core.runtime.progress import without_status
from losh.data.download import download
from losh.data.download.check_folder import check_folder
from losh.data.train_data import TrainingPart
from losh.data.validation import held_out_videos
from losh.evaluate.bootstrap import has_few_clips, paired_intervals, read_table
from losh.evaluate.video_scorer import VideoScorer
from losh.inference.predictor import Predictor

SOURCE, HEADER = Path("sources/d"), "video,expression,object,split,recording"
VIDEOS = [f"v{n:02}" for n in range(16)]
FORMS = pytest.mark.parametrize("masked", [(0, 1, 2, 3), (0, 2)], ids=["whole", "few_frames"])


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOSH_D", str(tmp_path / SOURCE))


def folder(videos, masked=(0, 1, 2, 3)):
    """Write videos that all differ, so that none is taken for another's copy."""
    make_squares(SOURCE, *(f"{video},a square,1,test," for video in videos), masked=masked)


def prepare(*rows):
    write_rows(SOURCE, HEADER, *rows)
    store_dataset(Path.cwd(), Path("data"), "d", FolderParams(kind="folder"))


def rows_of(recordings, split="test"):
    return [f"{v},a square,1,{split},{name}" for v, name in zip(VIDEOS, recordings, strict=False)]


def check(*rows):
    folder(["a", "bb", "ccc"])
    write_rows(SOURCE, HEADER, *rows)
    return check_folder(SOURCE)


def test_one_filled_cell_serves_a_video_and_an_unnamed_video_stands_alone():
    checked = check("a,x,1,test,", "a,y,2,test,Day 1", "bb,x,1,test,day 1", "ccc,x,1,train,")
    assert [one.recording for one in checked.expressions] == ["Day 1"] * 3 + [""]
    assert not checked.faults and "2 recordings; train" in checked.summary()
    assert "ignored" not in str(checked.notes)


@pytest.mark.parametrize(
    ("rows", "named"),
    [
        (("a,x,1,train,day", "bb,x,1,test,DAY", "ccc,x,1,test,day"), ("DAY", "train", "test")),
        (("a,x,1,valid,day", "bb,x,1,test,day"), ("day", "valid", "test")),
        (("a,x,1,test,day", "a,y,1,test,night", "a,z,1,test,night"), ("'a'", "day", "night")),
    ],
    ids=["train_and_test", "valid_and_test", "two_for_a_video"],
)
def test_a_slip_is_one_fault_with_both_lines(rows, named):
    (fault,) = check(*rows).faults
    assert all(word in fault.text() for word in ("expressions.csv:3", "line 2", *named))


@pytest.mark.parametrize(("column", "count"), [("Recording ID", 1), ("comment", 0)])
def test_a_command_notes_only_an_ignored_column_that_may_mean_it(column, count, capsys):
    folder(["a"])
    write_rows(SOURCE, HEADER.replace("recording", column), "a,x,1,test,day")
    with without_status():
        download("d", FolderParams(kind="folder"), Path("raw"))
    said = capsys.readouterr()
    assert len(said.out.splitlines()) == said.out.count("ignored") == count and not said.err


@pytest.mark.integration
@FORMS
def test_intervals_draw_recordings(masked, capsys):
    def interval(recordings):
        prepare(*rows_of(recordings))
        found = score(masks_as_model("half")).get("mean_iou_interval")
        return found and found["high"] - found["low"]

    folder(VIDEOS, masked)
    for name, right in {"half": VIDEOS[:8], "all": VIDEOS}.items():
        for video in VIDEOS:
            (masks := Path(name, video, "a square")).mkdir(parents=True)
            for t in masked:
                write_palette(masks / f"{t}.png", square(1) * (video in right))
    by_clip = interval([""] * 16)
    earlier = read_table(OUT / "expressions.csv")
    assert "sources" not in earlier
    assert interval(VIDEOS) == by_clip
    assert interval([f"day {n // 2}" for n in range(16)]) > 1.3 * by_clip
    # Seven unnamed videos are seven recordings, even beside one that has such a video's name.
    assert interval([""] * 7 + ["v00"] * 9)
    assert interval([""] * 6 + ["day 1"] * 10) is None
    table = read_table(OUT / "expressions.csv")
    assert has_few_clips(table) and paired_intervals(earlier, earlier, ["mean_iou"])
    for pair in ((table, earlier), (earlier, table)):  # a run from before the column
        assert not paired_intervals(*pair, ["mean_iou"])
    for recordings, has_winner in (([""] * 16, True), (["day"] * 16, False)):
        write_rows(SOURCE, HEADER, *rows_of(recordings))
        capsys.readouterr()
        main(["score", str(SOURCE), "--model", "half", "--model", "all"])
        assert ("cannot tell" not in capsys.readouterr().out) == has_winner


@pytest.mark.integration
@FORMS
def test_adding_the_column_predicts_and_scores_no_video(masked, untrained, monkeypatch):
    folder(VIDEOS[:2], masked)
    prepare(*rows_of(["", ""]))
    before = score(untrained, keeps=True)
    prepare(*rows_of(["day", "day"]))
    monkeypatch.delattr(Predictor, "run")
    monkeypatch.delattr(VideoScorer, "_score_video")
    assert score(untrained, keeps=True) == before
    assert {*read_table(OUT / "expressions.csv")["sources"]} == {"day"}


@pytest.mark.integration
def test_only_a_grouping_that_changes_the_validation_repeats_the_training():
    def digests(recordings, last="test,", validates=True):
        prepare(*rows_of(recordings, "train"), f"v03,a square,1,{last}")
        return TrainingPart.of("d", Path("data"), validates).digests()

    folder(VIDEOS[:4])
    plain, grouped = ["", "", ""], ["day", "day", ""]
    assert digests(plain) == digests(["x", "y", ""], "test,z") != digests(grouped)
    assert digests(grouped) == digests(["renamed", "renamed", "alone"])
    assert digests(plain, "valid,") == digests(grouped, "valid,z")
    assert digests(plain, validates=False) == digests(grouped, validates=False)


@pytest.mark.parametrize("subjects", [None, {"a cat": "cat"}], ids=["network", "head"])
def test_a_recording_is_held_out_whole(subjects):
    def held_out(recordings, seed=0):
        changes = {"train__validation_fraction": 0.3, "train__seed": seed}
        params = check_params(tiny_raw({"tiny": {"kind": "folder"}}, **changes))
        table = pd.DataFrame({"video": VIDEOS, "split": "train", "text": "a cat"} | recordings)
        index = {"protocol": "a2d", "videos": {video: {} for video in VIDEOS}}
        return held_out_videos("tiny", table, params, index, subjects)

    days = [f"day {n % 4}" for n in range(16)]
    for seed in range(5):
        held = held_out({"recording": days}, seed)
        drawn = {day for video, day in zip(VIDEOS, days, strict=True) if video in held}
        assert 0 < len(held) == 4 * len(drawn) < 16
    assert held_out({"recording": VIDEOS[::-1]}) == held_out({"recording": ""}) == held_out({})
    assert not held_out({"recording": "day"})
