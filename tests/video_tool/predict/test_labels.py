"""COCO and YOLO labels, read back by others' readers and by `import-masks`."""

import json
from pathlib import Path

import cv2
import numpy as np
import pytest
from fixtures.scripted_model import known_mask
from PIL import Image
from pycocotools import mask as coco_mask
from pycocotools.coco import COCO
from video_tool.predict.made_clips import picture, write_clip

from losh.cli import main
from losh.data.datasets.folder import Reader
from losh.data.download.check_folder import check_folder
from losh.video_tool.predict.polygons import coco_polygon, polygon_of

SIZE = (48, 64)
SENTENCES = ["the ring", "../=two: pieces, née", "the shy box"]
WORDS = " ".join(f"'{sentence}'" for sentence in SENTENCES)


@pytest.fixture(autouse=True)
def clip(scripted):
    return write_clip(Path("in.mp4"), [picture(*SIZE, t) for t in range(3)])


@pytest.fixture
def sv():
    return pytest.importorskip("supervision")


def shown(t):
    """Return sentence -> mask of all that frame t shows."""
    masks = {sentence: known_mask(sentence, SIZE, t) for sentence in SENTENCES}
    return {sentence: mask for sentence, mask in masks.items() if mask.any()}


def test_pycocotools_reads_exact_masks_boxes_and_tracks(command):
    for _ in range(2):
        command(f"in.mp4 {WORDS} --coco c.json")
    coco = COCO("c.json")
    assert [image["file_name"] for image in coco.imgs.values()] == [
        f"frame_00000{t}.jpg" for t in range(3)
    ]
    for t, image in enumerate(coco.imgs):
        rows = {coco.cats[row["category_id"]]["name"]: row for row in coco.imgToAnns[image]}
        assert rows.keys() == shown(t).keys()
        for sentence, mask in shown(t).items():
            row = rows[sentence]
            assert (coco.annToMask(row) == mask).all() and row["area"] == mask.sum()
            assert row["bbox"] == coco_mask.toBbox(row["segmentation"]).tolist()
            assert row["track_id"] == SENTENCES.index(sentence) + 1


def test_supervision_reads_both_formats(command, sv):
    said = command(f"in.mp4 {WORDS} --coco c.json --yolo y")
    assert "pieces of 3 mask(s)" in said.err
    images, read = "y/images/train", sv.DetectionDataset
    coco = read.from_coco(images, "c.json")
    yolo = read.from_yolo(images, "y/labels/train", "y/data.yaml", force_masks=True)
    for dataset in coco, yolo:
        assert dataset.classes == SENTENCES and len(dataset) == 3
        for t, (_, image, found) in enumerate(sorted(dataset, key=lambda row: row[0])):
            assert np.abs(image[..., ::-1] - picture(*SIZE, t).astype(float)).mean() < 12
            assert [SENTENCES[n] for n in found.class_id] == [*shown(t)]
            for mask, (sentence, wanted) in zip(found.mask, shown(t).items(), strict=True):
                line = 60 if dataset is yolo and "pieces" in sentence else 0
                assert mask[wanted].all() and mask[~wanted].sum() <= line


@pytest.mark.parametrize("seed", range(12))
def test_a_polygon_keeps_every_hole_and_adds_only_lines_between_pieces(seed):
    noise = cv2.GaussianBlur(np.random.default_rng(seed).normal(size=(40, 50)), (0, 0), 1.5)
    mask = noise > np.quantile(noise, (0.25, 0.6, 0.9995)[seed % 3])
    count, pieces = cv2.connectedComponents(mask.view(np.uint8))
    for one in (mask, pieces == np.bincount(pieces[mask]).argmax()):
        points = polygon_of(one)
        drawn = cv2.fillPoly(np.zeros(one.shape, np.uint8), [points], [1]) > 0
        assert len(points) >= 3 and drawn[one].all()
        assert drawn[~one].sum() <= (12 * (count - 2) if one is mask else 0)


def test_corrected_yolo_labels_are_kept_unless_told(command):
    for _ in range(2):
        command("in.mp4 ring --yolo y")
    label = Path("y/labels/train/frame_000001.txt")
    label.write_text("")
    assert "was edited" in command("in.mp4 ring --yolo y", 1).err and not label.read_text()
    command("in.mp4 ring --yolo y --overwrite")
    assert label.read_text()
    Path("y/.losh-predict").unlink()  # now it is somebody's own dataset
    assert "holds more" in command("in.mp4 ring --yolo y --overwrite", 1).err


@pytest.mark.parametrize("source", ["in.mp4", "frames", "frames/a0.png", "in.mp4 --start 2"])
def test_import_masks_makes_a_dataset_of_our_own_coco(command, source):
    Path("frames").mkdir()
    for t in range(3):
        Image.fromarray(picture(*SIZE, t)).save(f"frames/a{t}.png")
    command(f"{source} '{SENTENCES[2]}' --coco out/c.json --model losh_sam2")
    main(["import-masks", "coco", "out/c.json", "mine"])
    checked = check_folder(Path("mine"))
    assert not checked.faults and "model-made masks (losh_sam2)" in "".join(checked.lines())
    reader = Reader("mine", "folder", Path("mine"), checked.record())
    (video,), (expression,) = reader.videos(), reader.expressions()
    frames = [2] if "--start" in source else [0] if source.endswith(".png") else [0, 1, 2]
    assert expression.text == SENTENCES[2] and [*checked.videos[video.video].masks] == [
        *map(str, frames)
    ]
    for t in frames:
        assert (reader.masks(video, t)[expression.instance] == known_mask("shy", SIZE, t)).all()


def test_import_masks_names_the_option_for_the_file_of_run_lengths(command, capsys):
    command("in.mp4 ring --rle r.json")
    assert len(json.loads(Path("r.json").read_text())["frames"]) == 3
    with pytest.raises(SystemExit):
        main(["import-masks", "coco", "r.json", "mine"])
    assert "--coco" in capsys.readouterr().err


@pytest.mark.parametrize("seed", range(9))
def test_a_coco_polygon_is_faithful_to_its_mask(seed):
    noise = cv2.GaussianBlur(np.random.default_rng(seed).normal(size=(90, 120)), (0, 0), 5)
    mask = noise > np.quantile(noise, (0.25, 0.7, 0.99995)[seed % 3])
    drawn = coco_mask.decode(coco_mask.frPyObjects([coco_polygon(mask)], *mask.shape))[..., 0] > 0
    assert (drawn & mask).sum() / (drawn | mask).sum() >= 0.98


def test_only_polygons_are_tracks_for_cvat(command):
    """CVAT makes a track of one shape per frame with `keyframe`, and cannot show one of masks."""
    command(f"in.mp4 {WORDS} --coco masks.json")
    assert all("keyframe" not in row["attributes"] for row in COCO("masks.json").anns.values())
    command(f"in.mp4 {WORDS} --coco c.json --polygons")
    coco = COCO("c.json")
    for row in coco.anns.values():
        assert row["attributes"] == {"track_id": row["category_id"], "keyframe": True}
        wanted = shown(row["image_id"] - 1)[SENTENCES[row["category_id"] - 1]]
        assert len(row["segmentation"]) == 1 and (coco.annToMask(row) == wanted).all()


def test_long_sentences_give_distinct_labels_that_cvat_takes_and_come_back_whole(command):
    sentences = [f"the {'very ' * 14}{end}" for end in ("ring", "box")]
    assert "--class" in command(f"in.mp4 '{sentences[0]}' '{sentences[1]}' --coco c.json").err
    assert len({one["name"][:64] for one in COCO("c.json").cats.values()}) == 2
    assert all(len(one["name"]) <= 64 for one in COCO("c.json").cats.values())
    main(["import-masks", "coco", "c.json", "mine"])
    assert [one.text for one in check_folder(Path("mine")).expressions] == sentences
