"""Labelled pictures without sentences: label images, YOLO's polygons, and COCO's stills."""

import json

import numpy as np
import pytest
from fixtures.crowds import discs, recorded, save
from fixtures.dataset_fixtures import one_line_error

from losh.cli import main
from losh.core.media.patches import encode_labels
from losh.data.datasets.folder import Reader
from losh.data.download.check_folder import check_folder
from losh.video_tool.commands.import_masks import import_masks

STILLS = [discs(2 + n).astype("u2") for n in range(5)]


def imported(root):
    """Return each video's sentences, split and last frame's objects."""
    checked = check_folder(root)
    assert not checked.faults
    reader, found = Reader("d", "folder", root, checked.record()), {}
    for video in reader.videos():
        codes = reader.mask_codes(video, video.annotated[-1])
        said = [one.text for one in checked.expressions if one.video == video.video]
        objects = [codes[name] for name in checked.videos[video.video].objects]
        found[video.video] = said, video.split, objects
    return dict(sorted(found.items()))


@pytest.mark.parametrize(
    ("picture", "labels"),
    [
        ("w{}.tif", "w{}_masks.tif"),
        ("w{}_img.png", "w{}_cp_masks.png"),
        ("images/w{}.tif", "masks/w{}.png"),
        ("images/img_{}.png", "labels/mask_{}.tif"),
        ("p_images/w{}.png", "p_masks/w{}-label.png"),
        ("w{}/image.tif", "w{}/mask.tif"),
        ("images/bottle_label_0{}.png", "masks/bottle_label_0{}.png"),
        ("face_mask_{}.png", "face_mask_{}_masks.png"),
        ("labels/images/seg{}.png", "labels/gt/seg{}.png"),
    ],
)
def test_label_images_find_their_pictures(tmp_path, capsys, picture, labels):
    for n, one in enumerate(STILLS):
        save(tmp_path / "in" / picture.format(n), recorded(one, 100, 900, "u2"))
        save(tmp_path / "in" / labels.format(n), one * 85)
    save(tmp_path / "in" / picture.format(7), STILLS[0])
    main(["import-masks", "label-images", f"{tmp_path}/in", f"{tmp_path}/d", "--class", "seed"])
    said, splits, objects = zip(*imported(tmp_path / "d").values(), strict=True)
    assert said == (["every seed"],) * 5 and splits.count("test") == 1
    assert [*objects] == [[*encode_labels(one).values()] for one in STILLS]
    assert "picture without a label image (1)" in capsys.readouterr().err


def test_a_picture_named_like_a_label_image_of_another_keeps_its_own(tmp_path):
    for name, labels in zip(("jar_1", "jar_label_1"), STILLS, strict=False):
        save(tmp_path / f"in/images/{name}.png", recorded(labels))
        save(tmp_path / f"in/masks/{name}.png", labels)
    import_masks("label-images", tmp_path / "in", tmp_path / "d")
    found = [objects for *_, objects in imported(tmp_path / "d").values()]
    assert found == [[*encode_labels(one).values()] for one in STILLS[:2]]


def test_a_stack_keeps_its_ids_and_folders_name_the_splits(tmp_path):
    moments = np.stack([np.roll(STILLS[2], t, 0) for t in range(5)])
    for name, labels in ("train/a", moments), ("val/b", 0 * STILLS[0]):
        save(tmp_path / f"in/{name}.tif", recorded(labels))
        save(tmp_path / f"in/{name}_masks.tif", labels)
    notes = import_masks("label-images", tmp_path / "in", tmp_path / "d")
    assert imported(tmp_path / "d") == {
        "a": (["every object"], "train", [*encode_labels(moments[4]).values()]),
        "b": (["every object"], "valid", []),
    }
    assert any("--class" in note for note in notes)


@pytest.mark.parametrize("is_coloured", [False, True])
def test_black_and_white_or_colours_give_objects(tmp_path, is_coloured):
    palette = np.array([[0, 0, 0], [9, 0, 0], [9, 0, 7]], "u1")
    labels = palette[STILLS[0]] if is_coloured else (STILLS[0] > 0) * np.uint8(255)
    save(tmp_path / "in/a.png", recorded(STILLS[0]))
    save(tmp_path / "in/a_mask.png", labels)
    import_masks("label-images", tmp_path / "in", tmp_path / "d")
    assert imported(tmp_path / "d")["a"][2] == [*encode_labels(STILLS[0]).values()]


@pytest.mark.parametrize(
    ("name", "labels", "said"),
    [
        ("a_masks.tif", STILLS[0][:50], "96 x 50"),
        ("a_masks.tif", np.stack(STILLS), "5 frame"),
        ("a_masks.tif", STILLS[0] / 4, "not whole"),
        ("b_masks.tif", STILLS[0], "NAME_masks.tif"),
    ],
)
def test_a_wrong_pair_is_one_line(tmp_path, name, labels, said):
    save(tmp_path / "in/a.png", recorded(STILLS[0]))
    save(tmp_path / "in" / name, labels)
    with one_line_error(said):
        import_masks("label-images", tmp_path / "in", tmp_path / "d")
    assert not (tmp_path / "d").exists()


def test_yolo_has_classes_splits_and_empty_pictures(tmp_path):
    square = "0.25 0.25 0.5 0.25 0.5 0.5 0.25 0.5"
    lines = f"0 {square}\r\n\r\n1 {square} 0.9\r\n0 0.5 0.5 0.1 0.1\r\n0 3 4 50 60 7 8"
    for name, text in ("train/a", lines), ("valid/b", ""), ("train/c", None):
        split, stem = name.split("/")
        save(tmp_path / f"in/{split}/images/{stem}.png", np.zeros((40, 80), "u1"))
        (tmp_path / f"in/{split}/labels").mkdir(exist_ok=True)
        if text is not None:
            (tmp_path / f"in/{split}/labels/{stem}.txt").write_text(text, encoding="utf-8-sig")
    (tmp_path / "in/data.yaml").write_text("names:\n  0: bolt\n  1: nut\n")
    notes = import_masks("yolo", tmp_path / "in", tmp_path / "d")
    labels = np.zeros((40, 80), int)
    labels[10:21, 20:41] = 1
    assert imported(tmp_path / "d") == {
        "a": (["every bolt", "every nut"], "train", [encode_labels(labels)[1]] * 2),
        "b": (["every bolt", "every nut"], "valid", []),
    }
    assert notes[0] == "left out: box (1), damaged polygon (1)" and "--keep-empty" in notes[1]


def coco(root, stills):
    images, rows = [], []
    for n, labels in enumerate(stills):
        height, width = labels.shape
        save(root / f"w{n}.png", recorded(labels))
        images.append({"id": n, "file_name": f"w{n}.png", "height": height, "width": width})
        codes = encode_labels(labels).values()
        rows += [{"image_id": n, "category_id": 1, "segmentation": code} for code in codes]
    data = {"images": images, "annotations": rows, "categories": [{"id": 1, "name": "CD4+ cell"}]}
    (root / "instances.json").write_text(json.dumps(data))
    return root


@pytest.mark.parametrize(
    ("options", "count", "named"),
    [
        ({}, 1, "--stills"),
        ({"stills": True}, 2, "--keep-empty"),
        ({"stills": True, "keep_empty": True}, 3, ""),
    ],
)
def test_coco_pictures_stand_alone_by_an_option(tmp_path, options, count, named):
    source = coco(tmp_path / "in", [*STILLS[:2], 0 * STILLS[0]])
    notes = import_masks("coco", source, tmp_path / "d", **options)
    found = imported(tmp_path / "d") if options else [*(tmp_path / "d/videos").iterdir()]
    assert len(found) == count and named in " ".join(notes)
    if options:
        assert found["w1"][::2] == (["every CD4+ cell"], [*encode_labels(STILLS[1]).values()])


def test_pictures_of_different_sizes_are_never_one_video(tmp_path):
    import_masks("coco", coco(tmp_path / "in", [STILLS[0], STILLS[1][:50]]), tmp_path / "d")
    assert [*imported(tmp_path / "d")] == ["w0", "w1"]
