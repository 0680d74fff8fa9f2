"""Given masks of a user's videos meet the right sentences and frames, or are refused."""

import json
import os
import shutil
import zlib
from pathlib import Path

import numpy as np
import pytest
import tifffile
from fixtures.dataset_fixtures import write_palette
from fixtures.own_folder_fixture import make_own_folder
from fixtures.read_masks import given, read, refused, table
from fixtures.scored_datasets import OUT, masks_as_model, score, take_dataset
from fixtures.tiny_training import TINY_FRAMES
from PIL import Image

from losh.core.given_files import files_digest
from losh.core.media.masks import encode_mask
from losh.core.params import FolderParams
from losh.core.runtime.manifests import Manifest, manifest_of
from losh.data.download import download
from losh.data.frames import extract_frames
from losh.errors import UserError
from losh.video_tool.predict.marks import marked_png

SIZE = (16, 64)
ROWS = [("a", "the red box", "1"), ("a", "a blue box", "2"), ("a", "one green box", "3")]
ROWS += [("b", "the second box", "2"), ("b", "box one", "1")]
SORTED = sorted(ROWS)


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOSH_D", str(tmp_path / "clips"))


def boxes(t, ids=(1, 2, 3)):
    labels = np.zeros(SIZE, np.uint16 if max(ids) > 255 else np.uint8)
    for place, value in enumerate(ids):
        labels[4:10, 16 * place + t : 16 * place + t + 6] = value
    return labels


def save(path, pixels):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Image.fromarray(pixels).save(path)


def white(t, cell):
    return np.uint8(255) * np.isin(boxes(t), [int(one) for one in cell.split("+")])


def label(rows=ROWS, frames=2, labelled=None, labels=boxes, first=0):
    """Store a folder with these rows: video, sentence, object and, if not test, the split.

    With `labels` None, its masks are there already. A video of one frame is a picture.
    """
    for video in {row[0] for row in rows}:
        noise = np.random.default_rng(zlib.crc32(video.encode()))
        for t in range(frames):
            name = f"{video}/{first + t}.png" if frames > 1 else f"{video}.png"
            save(f"clips/videos/{name}", noise.integers(0, 255, (*SIZE, 3), np.uint8))
            if labels and t in (labelled or range(frames)):
                save(f"clips/masks/{name}", labels(t))
    lines = (",".join([*row, "test"][:4]) for row in rows)
    Path("clips/expressions.csv").write_text("\n".join(["video,expression,object,split", *lines]))
    shutil.rmtree("data", ignore_errors=True)
    download("d", FolderParams(kind="folder"), Path("data/raw/d"))
    extract_frames(Path("data/raw/d"), Path("data/frames/d"), TINY_FRAMES, Path("scratch"))


def placed(rows):
    """Yield each row with its place among those of its video."""
    for n, row in enumerate(rows):
        yield *row[:3], sum(other[0] == row[0] for other in rows[:n])


def write(name_of, rows=ROWS, frames=range(2)):
    for video, text, cell, place in placed(rows):
        for t in frames:
            save(f"theirs/{video}/{name_of(text, cell, place)}/{t}.png", white(t, cell))


def from_zero(text, cell, place):
    return place


def from_one(text, cell, place):
    return place + 1


def write_results(rows=ROWS):
    results = {}
    for video, text, cell, place in placed(rows):
        results.setdefault(video, {})[place] = {
            "exp": f"<image>\n Please segment {text.capitalize()}.",
            "frames": ["0", "1"],
            "prediction_masks": [encode_mask(white(t, cell) > 0) for t in range(2)],
        }
    Path("theirs.json").write_text(json.dumps(results))
    return "theirs.json"


def write_rle(rows=ROWS):
    Path("theirs").mkdir()
    for video in {row[0] for row in rows}:
        own = [row for row in rows if row[0] == video]
        frames = [
            {"frame": t, "masks": [encode_mask(white(t, row[2]) > 0) for row in own]}
            for t in range(2)
        ]
        texts = [{"sentence": row[1], "short": "box"} for row in own]
        content = {"clip": f"{video}.mp4", "expressions": texts, "frames": frames}
        Path(f"theirs/of_{video}.json").write_text(json.dumps(content))
    return "theirs"


def write_predicted(rows=ROWS):
    write(from_one, rows)
    for video in {row[0] for row in rows}:
        texts = {str(n + 1): text for own, text, _, n in placed(rows) if own == video}
        Manifest({}, sentences=texts).write(manifest_of(Path("theirs", video)))
    return "theirs"


def write_named(rows=ROWS):
    write(lambda text, *_: text.title().replace(" ", "_"), rows)
    return "theirs"


def zipped(writer):
    return lambda: shutil.make_archive("packed", "zip", ".", writer())


@pytest.mark.parametrize(
    "writer",
    [
        write_results,
        write_rle,
        write_predicted,
        write_named,
        *map(zipped, [write_rle, write_predicted]),
    ],
)
def test_masks_with_sentences_outlast_edits_of_the_table(writer):
    path = writer()
    label(SORTED)
    assert read(path) == (1, "")
    label(SORTED[1:])
    iou, notes = read(path)
    assert iou == 1 and "1 folder(s) of no sentence" in notes
    label([("a", "a new box", "2"), *ROWS])
    refused("lacks 2 of 12", "a/a new box/0.png", "--allow-missing", "evaluate.on_error", path=path)
    assert read(path, "skip")[0] == 5 / 6


def test_a_damaged_file_of_a_video_is_named():
    label()
    Path(write_rle(), "of_b.json").unlink()
    for _ in range(2):
        Path("theirs/b.json").write_text("{")
        refused("b.json is not valid JSON")
        Path("theirs/of_a.json").unlink(missing_ok=True)


def test_a_prompt_is_not_taken_for_a_sentence_that_it_only_holds():
    rows = [("a", "the box on the left", "1"), ("a", "the box", "2"), ("a", "a green one", "3")]
    label(rows[::-1])
    assert read(write_results(rows))[0] == 1
    label(rows[1:])
    refused("a/the box/0.png", "no sentence fits a/0", path=write_results(rows[::2]))


def test_the_digest_follows_the_recorded_sentences():
    before = files_digest(Path(write_predicted()))
    Manifest({}, sentences={"1": "another"}).write(manifest_of(Path("theirs/a")))
    assert files_digest(Path("theirs")) != before


@pytest.mark.parametrize("name_of", [from_zero, from_one])
def test_numbered_folders_are_refused_once_rows_have_moved(name_of):
    write(name_of)
    label()
    iou, notes = read()
    assert iou == 1 and "in order" in notes
    added = [("a", "a new box", "3"), *ROWS]
    for rows in SORTED, ROWS[1:], added:
        label(rows)
        refused("by its sentence", on_error="skip")
    write(name_of, [*ROWS[:3], ("a", "", "3")])  # the new one's masks, in the free folder
    refused("have moved")


def test_one_sentence_for_two_objects_is_told_apart_by_order_alone():
    rows = [("a", "a box", "1"), ("a", "a box", "2")]
    label(rows)
    assert read(write_results(rows))[0] == 1
    refused("have moved", path=write_results(rows[::-1]))


def test_a_method_that_picks_wrong_objects_is_scored():
    label()
    picks = [(*row[:2], cell) for row, cell in zip(ROWS, "33112", strict=True)]
    write(from_zero, [(*row[:2], cell) for row, cell in zip(ROWS, "11133", strict=True)])
    iou, notes = read()
    assert iou == 1 / 5 and "4 of 5 masks fit another object" in notes
    shutil.rmtree("theirs")
    assert read(write_named(picks)) == (0, "")


def test_folders_may_be_named_by_object():
    objects = [("a", "", cell) for cell in "123"] + [("b", "", cell) for cell in "12"]
    label([*ROWS, ("a", "two boxes", "1+3"), ("a", "the boxes", "all"), ("a", "a cat", "none")])
    write(lambda _, cell, __: f"00{cell}", objects)
    iou, notes = read()
    assert iou == 1 and "`object`" in notes
    shutil.rmtree("theirs")
    label([ROWS[2], ROWS[0]])
    write(lambda _, cell, __: cell, [ROWS[2], ROWS[0]])
    assert read()[0] == 1
    shutil.rmtree("theirs")
    label()
    write(lambda _, cell, __: cell)
    refused("of b may be its sentences in order, or its objects", "b/001")


def test_videos_may_be_named_by_numbers():
    rows = [("1", "a box", "2"), ("2", "the red box", "1"), ("2", "a green box", "3")]
    write(from_one, [*rows[1:], ("3", "of no scored video", "1")])
    for t in range(2):
        save(f"theirs/1/{t}.png", white(t, "2"))
    label(rows)
    assert read()[0] == 1


def test_labels_of_every_form_score_one_against_themselves():
    masks = Path("clips/masks")
    for t in range(2):
        save(masks / f"void/{t}.png", boxes(t, (1, 2, 255)))
        save(masks / f"white/{t}.png", white(t, "2"))
        save(masks / f"deep/{t}.png", boxes(t, (255, 300, 7)))
        save(masks / f"turns/{t}.png", boxes(t, (1, 0) if t else (0, 2)))
        save(masks / f"lone/{t}.png", boxes(t, (1,)))
        (masks / "palette").mkdir(exist_ok=True)
        write_palette(masks / f"palette/{t}.png", boxes(t))
        (masks / "tiffs").mkdir(exist_ok=True)
        tifffile.imwrite(masks / f"tiffs/{t}.tif", boxes(t, (1, 255)))
    signed = np.stack([boxes(t).astype("i2") - 4 * (boxes(t) == 3) for t in range(2)]).astype("i2")
    tifffile.imwrite(masks / "stack.tif", signed, photometric="minisblack")
    codes = {
        t: {"cat": encode_mask(boxes(t) == 1), "dog": encode_mask(boxes(t) > 0)} for t in (0, 1)
    }
    (masks / "runs.json").write_text(json.dumps(codes))
    cells = {"void": "all 2", "white": "1 none", "deep": "255 300+7", "turns": "2", "lone": "none"}
    cells |= {"palette": "1+3 2 none", "tiffs": "all 255", "stack": "all 1", "runs": "cat dog"}
    rows = [(v, f"box {x}", x) for v, some in cells.items() for x in some.split()]
    label(rows, labels=None)
    assert read(masks)[0] == read(shutil.make_archive("packed", "zip", masks))[0] == 1


@pytest.mark.parametrize("every", ["a.png", "a/a.png", "a/0/0.png"])
def test_all_instances_of_a_picture_count_whatever_their_ids(every):
    label([("a", "every box", "all")], frames=1, labels=lambda t: boxes(t, (1,)))
    save(f"theirs/{every}", boxes(0, (7, 1)))
    assert read()[0] == 0.5


@pytest.mark.parametrize("value", [1, 2, 255])
def test_a_mask_of_one_value_is_the_sentences_own(value):
    label([("a", "the blue box", "2"), ("b", "a cat", "none", "valid")])
    for t in range(2):
        save(f"theirs/a/{t}.png", boxes(t, (0, value)))
        save(f"theirs/b/{t}.png", boxes(t, (0, value)))
    assert (read()[0], read(split="valid")[0]) == (1, 0)


@pytest.mark.parametrize(
    ("name", "pixels", "words"),
    [
        ("a", lambda t: boxes(t, (38, 75)), "values 38, 75, but its objects are 1, 2, 3"),
        ("a/0", lambda t: boxes(t, (1, 0) if t else (0, 2)), "values 1, 2"),
        ("a", lambda t: np.dstack([white(t, "1"), white(t, "2"), white(t, "3")]), "colours"),
        ("a", lambda t: np.uint8(np.indices(SIZE)[1] * 3), "Threshold"),
    ],
)
def test_values_that_name_no_objects_are_refused(name, pixels, words):
    label(ROWS[1:2])
    for t in range(2):
        save(f"theirs/{name}/{t}.png", pixels(t))
    with pytest.raises(UserError, match=words) as error:
        read()
    assert ("Threshold" in str(error.value)) == (words == "Threshold")


def test_track_ids_of_predict_are_not_taken_for_objects():
    label(ROWS[:3])
    Path("theirs/a").mkdir(parents=True)
    for t in range(2):
        Path(f"theirs/a/{t}.png").write_bytes(marked_png(np.uint16(boxes(t, (2, 1, 3)))))
    refused("--masks")
    refused("--masks", path="clips")
    Path("coco.json").write_text(json.dumps({"images": [], "annotations": []}))
    refused("--masks", path="coco.json")


@pytest.mark.parametrize("first", [0, 1])
def test_files_that_fit_two_numberings_of_frames_are_refused(first):
    label(ROWS[:1], frames=5, labelled=(1, 2), first=first)
    write(from_zero, ROWS[:1], range(1, 5))
    refused("a/0", f"count from {1 - first}")
    shutil.rmtree("theirs")
    for t in 1, 2:
        save(f"theirs/a/0/{first + t}.png", white(t, "1"))
    assert read() == (1, "")


def test_two_numberings_of_files_with_gaps_are_noted():
    label(ROWS[:1], frames=4)
    write(from_zero, ROWS[:1], range(2, 4))
    iou, notes = read(on_error="skip")
    assert iou == 0.5 and "count from 1" in notes


def test_a_split_is_judged_by_itself():
    label([*ROWS[:3], ("b", "box one", "1", "valid")])
    write(from_zero, ROWS[:3])
    assert given().splits() == ["test"]
    refused("lacks 2 of 8")
    assert read(on_error="skip", split="valid")[0] == 0
    save("theirs/b/7/9.png", white(0, "1"))
    assert given().splits() == ["test", "valid"] and read()[0] == 1


def test_a_closed_folder_is_not_taken_for_missing_masks(monkeypatch):
    label()
    write(from_zero)

    def scandir(path, usual=os.scandir):
        if str(path).endswith(closed):  # the superuser may read any real folder
            raise PermissionError(13, "Permission denied", path)
        return usual(path)

    monkeypatch.setattr(os, "scandir", scandir)
    for closed in "/b", "/0", "theirs":
        refused(closed, "Permission denied", on_error="skip")


def test_the_stage_scores_a_folders_own_masks_as_perfect(capsys):
    take_dataset("folder")
    scores = score(masks_as_model(str(make_own_folder(Path("again")) / "masks")))
    assert scores["j_and_f"] == scores["mean_iou"] == 1
    assert "label maps" in capsys.readouterr().out


SIGNED = [
    ("the CD4+ cell", "the CD4- cell"),
    ("the CD4- cell", "the CD4 cell"),
    ("the CD4⁺ cell", "the CD4⁻ cell"),
    ("the box at -5", "the box at 5"),
    ("cells > 5 mm", "cells < 5 mm"),
    ("the # key", "the * key"),
    ("the 5% dish", "the 5 dish"),
    ("the .5 mark", "the 5 mark"),
    ("the 1.5 mark", "the 1-5 mark"),
    ("the 5' end", "the 5 end"),
    ("the ♀ fly", "the ♂ fly"),
]


@pytest.mark.parametrize(("text", "other"), SIGNED)
def test_signs_tell_sentences_apart(text, other):
    sentences = [("a", text, "1"), ("a", "a third box", "3")]
    write(lambda text, *_: text.title().replace(" ", "_"), sentences)
    label([("a", other, "2"), *sentences])
    for path in "theirs", write_results(sentences):
        refused("lacks 2 of 6", f"a/{other}/0.png", path=path)
        assert read(path, "skip")[0] == 2 / 3
    label([("a", other, "1"), sentences[1]])  # reworded
    for path in "theirs", "theirs.json":
        refused("lacks 2 of 4", path=path)


@pytest.mark.parametrize(("text", "other"), [("cell A", "cell a"), ("the cell!", "the cell?")])
def test_a_folder_with_one_sentences_spelling_serves_no_other_object(text, other):
    label(rows := [("a", text, "1"), ("a", other, "2"), ("a", f"{text}.", "1")])
    write(lambda text, *_: text, rows[:1])
    refused("lacks 2 of 4", f"a/{other}/0.png")
    write(lambda text, *_: text, rows[1:2])
    assert read() == (1, "")


@pytest.mark.parametrize(
    ("text", "name", "is_noted"),
    [
        ("the t-shirt; left!", "The_T_Shirt_Left", False),
        ("the CD4- cell no. 7", "the-cd4--cell-no-7", False),
        ("the CD4− cell", "the CD4- cell", False),
        ("the 1/2 box", "the 1 2 box", False),
        ("cells > 1.5 mm", "cells 1.5 mm", True),  # as Windows needs it
        ("cells > 1.5 mm", "cells-1-5-mm", True),
    ],
)
def test_a_folders_name_may_lack_signs_that_tell_nothing_apart(text, name, is_noted):
    label([("a", text, "1")])
    write(lambda *_: name, [("a", text, "1")])
    iou, notes = read()
    assert iou == 1 and ("signs" in notes) == is_noted


def test_a_name_without_signs_serves_neither_of_two_sentences_with_signs():
    label(rows := [("a", "cells > 5 mm", "1"), ("a", "cells < 5 mm", "2")])
    write(lambda *_: "cells 5 mm", rows[:1])
    refused("lacks 4 of 4")


def score_stored(path):
    """Run the stage on given masks; it writes them again as its own zip."""
    Path("data/short_text").mkdir(exist_ok=True)
    table().assign(short_text="box").to_csv("data/short_text/d.csv", index=False)
    return score(masks_as_model(str(path)))


@pytest.mark.parametrize("labelled", [None, (1, 2)])
def test_our_zip_names_its_sentences(labelled):
    swapped = [(*row[:2], cell) for row, cell in zip(ROWS, "21312", strict=True)]
    write(lambda text, *_: text, swapped, labelled or range(4))
    label(frames=4, labelled=labelled)
    assert score_stored("theirs")["mean_iou"] == 1 / 5
    shutil.unpack_archive(shutil.copy(OUT / "masks.zip", "ours.zip"), "unpacked/below")
    reworded = [("a", "the pink box", "1"), *ROWS[1:]]
    for path in "ours.zip", "unpacked":
        for rows in ROWS, SORTED:
            label(rows, frames=4, labelled=labelled)
            assert read(path) == (1 / 5, "")
        label([("a", "a new box", "2"), *ROWS], frames=4, labelled=labelled)
        refused("lacks", "a/a new box/", path=path)
        assert read(path, "skip")[0] == 1 / 6
        label(reworded, frames=4, labelled=labelled)
        refused("lacks", "a/the pink box/", "the red box", path=path)


def test_our_zip_tells_the_objects_of_one_sentence_apart():
    label(rows := [("a", "a box", "1"), ("a", "a box", "2")])
    score_stored(write_results(rows))
    shutil.copy(OUT / "masks.zip", "ours.zip")
    label(rows[::-1])
    assert read("ours.zip") == (1, "")
