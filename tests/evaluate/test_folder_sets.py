"""A folder's column `set` groups its scores, with a few masked frames and with all of them."""

import os
from pathlib import Path

import numpy as np
import pytest
from fixtures.own_folder_fixture import make_squares, square, write_rows
from fixtures.scored_datasets import OUT, masks_as_model, score
from fixtures.tiny_training import store_dataset
from PIL import Image

from losh.commands.summary import _print_main_scores
from losh.core.media.masks import encode_mask
from losh.core.params import FolderParams
from losh.data.download.check_folder import check_folder
from losh.evaluate.bootstrap import paired_intervals, read_table
from losh.evaluate.diagnostics import is_right_object
from losh.evaluate.main_scores import marks_of
from losh.evaluate.video_scorer import VideoScorer
from losh.report.scores import splits_of

ROWS = [
    f"{video},{text},{number},test,{name}"
    for video in ("a", "bb")
    for text, number, name in (("a box", 1, "f"), ("a tile", 2, "v1.2"), ("the box", 1, ""))
]


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def store(*rows, **options):
    os.environ["LOSH_D"] = str(make_squares(Path("source").resolve(), *rows, **options))
    store_dataset(Path.cwd(), Path("data"), "d", FolderParams(kind="folder"))


def always(number):
    """Return a model that masks this square, whatever the sentence."""
    for video, expression, t in np.ndindex(2, 3, 4):
        (file := Path(f"{number}/{('a', 'bb')[video]}/{expression}/{t}.png")).parent.mkdir(
            parents=True, exist_ok=True
        )
        Image.fromarray(255 * square(number)).save(file)
    return masks_as_model(str(number))


@pytest.mark.parametrize("masked", [(0, 2), (0, 1, 2, 3)])
@pytest.mark.usefixtures("two_clips_suffice")
def test_each_set_has_its_scores_and_paired_intervals(masked, capsys):
    store(*ROWS, masked=masked)
    scores, table = score(always(1)), read_table(OUT / "expressions.csv")
    found = {name: (x["mean_iou"], x["right_object"]) for name, x in scores["sets"].items()}
    assert found == {"f": (1, 1), "v1_2": (0, 0)}
    # Each video has the box twice in every masked frame, and the tile in one frame.
    # Among a few masked frames, those without the tile are samples too, wrong in both models.
    tiles = 1 if len(masked) == 4 else len(masked)
    share = 2 * len(masked) / (2 * len(masked) + tiles)
    assert scores["mean_iou"] == pytest.approx(share, abs=1e-4)
    assert scores["right_object"] == pytest.approx(2 / 3, abs=1e-4)
    score(always(2))
    gains = {
        "mean_iou": share - 1 / (2 * len(masked) + tiles),
        "sets.f.mean_iou": 1,
        "sets.v1_2.right_object": -1,
    }
    intervals = paired_intervals(table, read_table(OUT / "expressions.csv"), gains)
    assert intervals == {key: pytest.approx((gain, gain)) for key, gain in gains.items()}
    # The set f has the name of a score.
    assert not splits_of(scores)
    _print_main_scores(scores, "model")
    assert "v1 2" in capsys.readouterr().out


def test_a_videos_sentences_are_tracked_together_whatever_their_sets(monkeypatch):
    store(*ROWS)
    calls, score_video = [], VideoScorer._score_video

    def counted(scorer, video, rows):
        calls.append(len(rows))
        return score_video(scorer, video, rows)

    monkeypatch.setattr(VideoScorer, "_score_video", counted)
    score(always(1))
    assert calls == [3, 3]


@pytest.mark.parametrize(
    ("header", "cells", "sets"),
    [
        ("set", ["Looks", "looks ", ""], ["Looks", "Looks", ""]),
        ("Set", ["training", "Test", "val"], ["", "", ""]),
        ("set", ["train", "train", "valid"], ["train", "train", "valid"]),
        ("set,set", ["a,b", "a,b", "a,b"], ["", "", ""]),
    ],
)
def test_no_column_set_is_refused_and_a_copy_of_the_split_is_none(header, cells, sets):
    rows = ["a,a box,1,train", "bb,a box,1,test", "ccc,a box,1,valid"]
    root = make_squares(Path("source"), *rows)
    typed = (f"{row},{cell}" for row, cell in zip(rows, cells, strict=True))
    write_rows(root, f"video,expression,object,split,{header}", *typed)
    checked = check_folder(root)
    assert not checked.faults and [one.expression_set for one in checked.expressions] == sets
    assert any("ignored" in line for line in checked.lines()) == (header == "set,set")


@pytest.mark.parametrize(("masked", "count"), [((0, 1, 3), 4), ((0,), 0)])
def test_annotated_frames_without_the_object_are_scored(masked, count):
    store(*ROWS, masked=masked)
    scores = score(always(1))
    assert scores["samples"] == len(ROWS) * len(masked)
    assert scores.get("absent_samples", 0) == count
    assert "other" in scores.pop("read_as")  # object 1 is given for every sentence
    assert ["no model was run" in mark for mark in marks_of(scores)] == [True]


def by_pixels(mask, own, *others):
    rivals = [one for one in others if one.any() and (one != own).any()]
    ious = [(mask & one).sum() / (mask | one).sum() for one in (own, *rivals)]
    return bool(ious[0] > max(ious[1:])) if rivals else None


def test_codes_and_pixels_choose_the_same_object():
    rng, found = np.random.default_rng(0), set()
    for _ in range(300):
        mask, *masks = rng.random((4, 2, 2)) < 0.4
        truths = dict(zip("123", masks, strict=True))
        if truths["1"].any():
            codes = {name: encode_mask(one) for name, one in truths.items()}
            found.add(right := is_right_object(encode_mask(mask), codes, "1"))
            assert right is by_pixels(mask, *masks)
    assert found == {True, False, None}
