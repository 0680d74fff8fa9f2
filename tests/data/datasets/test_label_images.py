"""A user's folder of pictures and label images, with many objects and without a table."""

import tracemalloc

import numpy as np
import pytest
from fixtures.crowds import discs, recorded, save

from losh.core.media.masks import checked_code, encode_mask
from losh.core.media.stores import FrameStore
from losh.core.params import FolderParams, FramesParams
from losh.data.datasets.folder import Reader
from losh.data.download import download
from losh.data.download.check_folder import check_folder, splits_of
from losh.data.frames import extract_frames
from losh.video_tool.predict.clips import open_clip

NINE = discs()


def folder(root, labels, name="a.png", row=None):
    save(root / "videos/a.tif", recorded(labels, 100, 900, "u2"))
    save(root / "masks" / name, labels)
    if row:
        (root / "expressions.csv").write_text(f"video,split,expression,object\na,train,{row}\n")
    else:
        (root / "class.txt").write_text("nucleus\n")
    return check_folder(root)


def masks_of(root, checked, t=0):
    assert not checked.faults
    reader = Reader("own", "folder", root, checked.record())
    return reader.masks(reader.videos()[0], t)


def notes(checked):
    return " ".join(note.text() for note in checked.notes)


@pytest.mark.parametrize(
    ("labels", "name"),
    [
        (discs(255, (200, 200), 3).astype("u1"), "a.png"),
        (discs(300, (220, 220), 3).astype("u2"), "a/0.png"),
        (np.where(NINE, NINE + 250, 0).astype("u2"), "a.png"),
        (np.where(NINE == 9, 255, NINE).astype("u1"), "a.tif"),
        (NINE.astype("u8") * 2**40, "a.tif"),
        (NINE.astype("f4"), "a/0.tif"),
    ],
)
def test_every_number_is_an_object(tmp_path, labels, name):
    checked = folder(tmp_path, labels, name)
    masks = masks_of(tmp_path, checked)
    assert [(one.text, one.instance) for one in checked.expressions] == [("every nucleus", "all")]
    assert (masks.pop("all") == (labels > 0)).all() and "255" not in masks
    assert sorted(map(int, masks)) == np.unique(labels)[1:].tolist()
    assert all((mask == (labels == int(name))).all() for name, mask in masks.items())


@pytest.mark.parametrize(("cell", "meant"), [("255", [255]), ("255+251", [251, 255])])
def test_a_row_names_the_object_255(tmp_path, cell, meant):
    labels = np.where(NINE, NINE + 250, 0).astype("u2")
    checked = folder(tmp_path, labels, row=f"these,{cell}")
    mask = masks_of(tmp_path, checked)[checked.expressions[0].instance]
    assert (mask == np.isin(labels, meant)).all()


@pytest.mark.parametrize(("value", "dtype", "name"), [(255, "u1", "a.png"), (-1, "i2", "a.tif")])
def test_pixels_that_are_not_scored_have_a_note(tmp_path, value, dtype, name):
    checked = folder(tmp_path, np.where(NINE == 9, value, NINE).astype(dtype), name)
    assert (masks_of(tmp_path, checked)["255"] == (NINE == 9)).all()
    assert f"masks/{name}: has pixels of 255" in notes(checked)


@pytest.mark.parametrize(("cell", "has_note"), [("all", False), ("ALL", False), ("", True)])
def test_all_names_every_object(tmp_path, cell, has_note):
    checked = folder(tmp_path, NINE.astype("u1"), row=f"all the nuclei,{cell}")
    assert checked.videos["a"].groups == {"all": [*"123456789"]}
    assert ("all are taken" in notes(checked)) == has_note


def test_an_empty_picture_teaches_that_nothing_is_there(tmp_path):
    checked = folder(tmp_path, 0 * NINE.astype("u1"))
    assert checked.expressions[0].instance == "none" and "unused" not in notes(checked)


@pytest.mark.parametrize("is_renumbered", [False, True])
def test_a_stack_has_a_stack_of_labels_whose_ids_should_stay(tmp_path, is_renumbered):
    moments = np.stack([np.roll(NINE, t, 1) for t in range(5)]).astype("u2")
    if is_renumbered:
        moments[3] = np.where(moments[3], 10 - moments[3], 0)
    checked = folder(tmp_path, moments, "a.tif")
    assert (masks_of(tmp_path, checked, 4)["2"] == (moments[4] == 2)).all()
    assert ("a.tif, frame 3: gives objects other ids" in notes(checked)) == is_renumbered
    save(tmp_path / "masks/a.tif", moments[:2])
    assert "2 frame(s), not 5" in check_folder(tmp_path).faults[0].what


@pytest.mark.parametrize(
    ("labels", "said"), [(NINE / 2, "not whole"), (np.dstack([NINE, 0 * NINE]), "channels")]
)
def test_what_is_no_label_image_is_a_fault(tmp_path, labels, said):
    (fault,) = folder(tmp_path, labels, "a.tif").faults
    assert fault.file == "masks/a.tif" and said in fault.what


def test_the_class_serves_the_videos_that_no_row_names(tmp_path):
    folder(tmp_path, NINE.astype("u1"), row="the first,1")
    for kind in "videos", "masks":
        save(tmp_path / kind / "b.png", NINE.astype("u1"))
    (tmp_path / "class.txt").write_text("The seed\r\n\r\n", encoding="utf-16")
    assert [one.text for one in check_folder(tmp_path).expressions] == ["the first", "every seed"]
    (tmp_path / "class.txt").write_text("seed\nhusk\n")
    assert check_folder(tmp_path).faults[0].file == "class.txt"
    for name in "class.txt", "expressions.csv":
        (tmp_path / name).unlink()
    assert "class.txt" in check_folder(tmp_path).faults[0].what


def test_the_stages_store_what_prediction_sees(tmp_path, monkeypatch):
    moments = np.stack([np.roll(NINE, t, 1) for t in range(2)]).astype("u2")
    folder(tmp_path / "own", moments, "a.tif")
    monkeypatch.setenv("LOSH_OWN", str(tmp_path / "own"))
    download("own", FolderParams(kind="folder"), tmp_path / "raw")
    params = FramesParams(window=1, short_side=None, jpeg_quality="lossless", on_error="stop")
    extract_frames(tmp_path / "raw", tmp_path / "frames", params, tmp_path / "scratch")
    store = FrameStore(tmp_path / "frames")
    for t, frame in enumerate(open_clip(tmp_path / "own/videos/a.tif").frames()):
        assert np.array_equal(store.frame("a", t), frame.image)
    assert (store.masks("a", 1)["all"] == (moments[1] > 0)).all()


def test_names_choose_the_split_or_a_fifth_is_tested():
    assert [*splits_of(["a", "val_1", "Test2"]).values()] == ["train", "valid", "test"]
    for name in "well", "train":
        splits = [*splits_of([f"{name}_{n}" for n in range(20)]).values()]
        assert (splits.count("train"), splits.count("test")) == (16, 4)


def test_a_folder_of_held_out_names_is_scored_whole():
    assert {*splits_of([f"test_{n}" for n in range(4)]).values()} == {"test"}
    assert splits_of(["valid_0", "test_0"]) == {"valid_0": "valid", "test_0": "test"}


def test_memory_does_not_grow_with_the_objects(tmp_path):
    labels = discs(1000, (512, 512), 4).astype("u2")
    checked = folder(tmp_path, labels)
    reader = Reader("own", "folder", tmp_path, checked.record())
    Reader("own", "folder", tmp_path, checked.record()).mask_codes(reader.videos()[0], 0)  # imports
    tracemalloc.start()
    codes = reader.mask_codes(reader.videos()[0], 0)
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert codes["700"] == encode_mask(labels == 700) and peak < 50 * labels.size


def test_a_code_is_checked_without_drawing_it():
    code = encode_mask(NINE > 3)
    assert checked_code(code) == code
    uneven = checked_code({"size": [2, 3], "counts": [1, 0, 2, 3]})
    assert uneven == checked_code({"size": [2, 3], "counts": [3, 3]})
    for counts in code["counts"][:-1], code["counts"] + "5", "", "é", "o" * 40 + "0":
        with pytest.raises(ValueError, match="do not fill"):
            checked_code(code | {"counts": counts})
