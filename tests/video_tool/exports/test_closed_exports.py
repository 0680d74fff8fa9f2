"""An export of which a part may not be read is refused, and never imported in part."""

import shutil
from pathlib import Path

import numpy as np
import pytest
from fixtures.made_exports import coco, put, stills
from fixtures.permissions import closed, each_closing
from PIL import Image

from losh.cli import main
from losh.core.runtime.hashes import content_digest

EXPORT = Path("export")


@pytest.fixture
def run(tmp_path, monkeypatch, capsys):
    """Import; return the digest of the result or else None, and what was said."""
    monkeypatch.chdir(tmp_path)

    def run(tool, source):
        try:
            main(["import-masks", tool, str(source), "mine"])
        except SystemExit as stop:
            assert stop.code == 1 and not Path("mine").exists()
            return None, capsys.readouterr().err
        digest = content_digest(Path("mine"))
        shutil.rmtree("mine")
        return digest, "".join(capsys.readouterr())

    return run


def label_image(name, *values):
    (path := EXPORT / name).parent.mkdir(parents=True, exist_ok=True)
    pixels = np.zeros((48, 64), np.uint8)
    pixels[5:15, 5:15], pixels[25:35, 25:35] = values
    Image.fromarray(pixels).save(path)


def yolo():
    stills(EXPORT, ["images/train/a.png", "images/val/b.png"])
    for name in ("train/a", "val/b"):
        put(EXPORT / f"labels/{name}.txt", "0 .1 .1 .3 .1 .3 .4 .1 .4\n")
    put(EXPORT / "data.yaml", "names: [dog]\n")
    return "yolo", EXPORT


def cvat():
    stills(EXPORT, ["JPEGImages/a.jpg"])
    label_image("SegmentationClass/a.png", 1, 1)
    label_image("SegmentationObject/a.png", 1, 2)
    put(EXPORT / "labelmap.txt", "background:0,0,0::\ndog:9,9,9::\n")
    put(EXPORT / "ImageSets/Segmentation/val.txt", "a\n")
    return "cvat", EXPORT


def label_images():
    stills(EXPORT, ["images/a.png", "images/b.png"])
    for name in "ab":
        label_image(f"masks/{name}.png", 1, 2)
    return "label-images", EXPORT


def coco_file():
    stills(EXPORT, ["images/train/1.png", "images/val/1.png", "images/val/2.png"])
    put(file := EXPORT / "annotations/instances_val.json", coco(["1.png", "2.png"]))
    return "coco", file


@pytest.mark.parametrize("make", [yolo, cvat, label_images, coco_file])
def test_a_closed_part_is_named_unless_the_import_does_not_need_it(make, run):
    words = make()
    whole, said = run(*words)
    assert whole, said
    wrong = []
    for path, way in each_closing(EXPORT):
        with closed(path, way):
            digest, said = run(*words)
        is_named = said.count("\n") == 1 and str(path) in said and "Permission denied" in said
        if digest != whole and (digest or not is_named):
            wrong.append((str(path), way, said))
    assert not wrong, "\n".join(map(str, wrong))


@pytest.mark.parametrize(
    ("make", "name"), [(yolo, "lost+found"), (yolo, ".cache"), (coco_file, "private")]
)
def test_an_unrelated_closed_folder_changes_nothing(make, name, run):
    words = make()
    whole = run(*words)
    (EXPORT / name).mkdir()
    with closed(EXPORT / name):
        assert run(*words) == whole and whole[0]


def test_the_note_on_missing_frames_names_a_folder_that_was_not_searched(run):
    put(EXPORT / "a.json", coco(["1.png", "2.png"]))
    (EXPORT / "private").mkdir()
    with closed(EXPORT / "private"):
        digest, said = run("coco", EXPORT / "a.json")
    assert digest and "private" in said and "Permission denied" in said
