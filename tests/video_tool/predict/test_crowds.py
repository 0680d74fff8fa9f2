"""Many objects stay apart in the outputs, and unrelated pictures stand alone."""

import csv
import json
import tracemalloc
from pathlib import Path

import numpy as np
import pytest
import tifffile
from fixtures.crowds import discs, recorded, save
from fixtures.scripted_model import ScriptedModel
from PIL import Image
from scipy.ndimage import center_of_mass, label

from losh.core.media.masks import decode, encode_mask
from losh.core.media.patches import encode_labels
from losh.core.media.resizing import resize_mask
from losh.data.datasets.folder import Reader
from losh.data.download.check_folder import check_folder
from losh.video_tool.candidates.candidate import Candidate, FoundObject, Ranking
from losh.video_tool.commands.import_masks import import_masks
from losh.video_tool.predict.corrections import Choice
from losh.video_tool.predict.masked import decode_parts
from losh.video_tool.predict.model import Model
from losh.video_tool.predict.outputs import OutputPaths

MOMENTS = np.stack([np.roll(discs(), t, 0) for t in range(5)])


@pytest.fixture(autouse=True)
def bright_things(monkeypatch):
    """The sentence `all` means every bright piece, `backwards` too, and `first` the first."""

    def found(frame, sentence):
        codes = [*encode_labels(label(frame.image[..., 0] > 128)[0]).values()]
        codes = {"all": codes, "backwards": codes[::-1], "first": codes[:1]}[sentence]
        parts = tuple(FoundObject.of(0.5, code) for code in codes)
        return FoundObject(0.5, codes, parts=parts if len(parts) > 1 else ())

    def mask(self, clip, expressions):
        self.clips.append(clip.name)
        tracked = ((one, [found(one, long) for long, _ in expressions]) for one in clip.frames())
        return Model._masked(tracked, False)

    monkeypatch.setattr(ScriptedModel, "mask", mask)


def rows_of(path):
    return [*csv.DictReader(Path(path).read_text().splitlines())]


def trained_on(folder, t=0):
    """Return each sentence's objects in a frame of the first video, as training reads them."""
    checked = check_folder(Path(folder))
    assert not checked.faults
    reader = Reader("d", "folder", Path(folder), checked.record())
    video = reader.videos()[0]
    codes = reader.mask_codes(video, t)
    return {
        one.text: {name: codes[name] for name in video.unions.get(one.instance, [one.instance])}
        for one in reader.expressions()
    }


def test_label_images_and_the_table_have_the_same_tracks(command):
    save(Path("a.tif"), recorded(MOMENTS, 100, 900, "u2"))
    for _ in range(2):  # its own outputs are replaced
        command("a.tif all --class nucleus --label-images l.tif --tracks t.csv --rate 2")
        command("a.tif all --label-images pngs")
    assert np.array_equal(tifffile.imread("l.tif"), MOMENTS)
    assert np.array_equal(Image.open("pngs/00003.png"), MOMENTS[3])
    rows = rows_of("t.csv")
    assert len(rows) == 45 and (rows[-1]["class"], rows[-1]["time"]) == ("nucleus", "2.0")
    for row in rows:
        mask = MOMENTS[int(row["frame"])] == int(row["track"])
        assert int(row["area"]) == mask.sum()
        assert (float(row["y"]), float(row["x"])) == pytest.approx(center_of_mass(mask))
    assert "overlap" in command("a.tif all first --label-images l.tif").err
    assert "5 frames" in command("a.tif all --label-images l.png", 1).err
    save(Path("l.tif"), MOMENTS)
    assert "--overwrite" in command("a.tif all --label-images l.tif", 1).err


def test_a_dataset_keeps_each_object_once(command):
    labels = discs(260, (210, 210), 3)
    save(Path("a.png"), recorded(labels))
    command("a.png first all --dataset d")
    objects = trained_on("d")
    assert [*objects["all"].values()] == [*encode_labels(labels).values()]
    assert objects["first"].keys() < objects["all"].keys()
    save(Path("e/masks/a.tif"), labels)
    assert "holds masks" in command("a.png all --dataset e", 1).err


def test_a_part_continues_the_objects_of_a_plural(command, monkeypatch):
    save(Path("a.tif"), recorded(MOMENTS))
    command("a.tif all first --dataset d")
    before = [trained_on("d", t) for t in (0, 4)]
    scripted = ScriptedModel.mask
    other = lambda self, clip, _: scripted(self, clip, [("backwards", "")])  # noqa: E731
    monkeypatch.setattr(ScriptedModel, "mask", other)
    command("a.tif all --start 3 --dataset d")
    for t, earlier in zip((0, 4), before, strict=True):
        now = trained_on("d", t)
        assert now["first"] == earlier["first"] and len(now["all"]) == 9
        assert all(now["all"][name] == earlier["all"][name] for name in "23456789")


def test_unrelated_pictures_stand_alone(command, scripted):
    labels = {f"w{n}": discs(3 + n, (48, 64 + 16 * n)) for n in range(3)}
    for name, one in labels.items():
        save(Path(f"wells/{name}.tif"), recorded(one, 100, 900 * len(name), "u2"))
    said = command("wells all --masks m", 1)
    assert "--stills" in said.err and "--stills" in said.out
    for _ in range(2):
        command("wells all --stills --label-images l --tracks t.csv --coco c.json --dataset d")
    assert len(scripted.clips) == len(check_folder(Path("d")).videos) == 3
    assert all(np.array_equal(Image.open(f"l/{name}.png"), one) for name, one in labels.items())
    assert [row["video"] for row in rows_of("t.csv")] == ["w0"] * 3 + ["w1"] * 4 + ["w2"] * 5
    assert len(json.loads(Path("c.json").read_text())["annotations"]) == 12
    save(Path("a.tif"), recorded(MOMENTS))
    assert "--stills" in command("a.tif all --stills --masks m", 1).err


def test_a_folder_of_stacks_is_one_of_videos(command):
    for name in "ab":
        save(Path(f"stacks/{name}.tif"), recorded(MOMENTS))
    command("stacks all --masks m")
    assert len([*Path("m").glob("[ab]/*.png")]) == 10


@pytest.mark.parametrize("stills", [None, False])
def test_yolo_labels_come_back_exactly(command, stills):
    save(Path("a.tif"), recorded(MOMENTS))
    command("a.tif all --class nucleus --yolo y")
    import_masks("yolo", Path("y/data.yaml"), Path("d"), stills=stills)
    t = 0 if stills is None else 4
    assert [*trained_on("d", t)["every nucleus"].values()] == [*encode_labels(MOMENTS[t]).values()]
    assert len(check_folder(Path("d")).videos) == (5 if stills is None else 1)


def test_memory_does_not_grow_with_the_objects(command):
    labels = discs(300, (600, 600), 4)
    save(Path("a.png"), recorded(labels))
    command("a.png first --yolo y")  # imports
    tracemalloc.start()
    command("a.png all -o o.png --coco c.json --yolo y --rle r.json --dataset d --tracks t.csv")
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    last = json.loads(Path("c.json").read_text())["annotations"][-1]
    assert (decode(last["segmentation"]) == (labels == 300)).all() and peak < 80 * labels.size


@pytest.mark.parametrize("size", [(72, 96), (31, 57), (200, 131), (5, 4)])
def test_an_object_is_resized_as_its_whole_mask_is(size):
    masks = [discs() == n for n in (1, 6, 9, 10)]
    parts = decode_parts([(encode_mask(mask), 1) for mask in masks], size)
    for (patch, _), mask in zip(parts, masks, strict=True):
        assert patch.encode(size) == encode_mask(resize_mask(mask, size))


def test_hundreds_of_candidates_are_counted_and_not_listed():
    options = [Candidate(n / 400, [encode_mask(discs() == 1)]) for n in range(400, 100, -1)]
    line = Choice.of(Ranking("all", options, True, 200)).describe("all")
    assert line == '"all": 200 of 300 candidates, scores 0.50 to 1.00'


def test_new_options_leave_stored_manifests_valid():
    assert repr(OutputPaths()).endswith("shared=())")
