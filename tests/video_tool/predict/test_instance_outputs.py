"""Each object of a plural keeps its identity: in the library, the overlay and the labels."""

import json
from pathlib import Path

import av
import numpy as np
import pytest
from fixtures.two_halves import TwoHalves
from PIL import Image
from pycocotools.coco import COCO

import losh
from losh.cli import main
from losh.core.media.masks import encode
from losh.data.download.check_folder import Checked, _read_rows
from losh.video_tool.candidates.candidate import Candidate, Ranking
from losh.video_tool.predict.video import VideoWriter
from losh.video_tool.zero_shot.losh_sam2 import LoshSam2
from losh.video_tool.zero_shot.model import CandidateModel

SIZE, COUNT = (40, 90), 4
SHOWN = {"left": (0, 3), "woman": (0, 1, 2, 3), "right": (0, 1, 3)}
"""The frames that show each object; they stand side by side."""
MEANS = {"both dogs": ["left", "right"], "the woman": ["woman"], "the left dog": ["left"]}


def mask_of(name, t):
    mask, x = np.zeros(SIZE, bool), 30 * [*SHOWN].index(name) + t
    mask[10:30, x : x + 20] = t in SHOWN[name]
    return mask


@pytest.fixture(autouse=True)
def dogs(tmp_path, monkeypatch):
    """Candidates that come with their tracks, for the real `follow`."""

    def propose(_, video, sentences):
        tracks = {name: [encode(mask_of(name, t)) for t in range(COUNT)] for name in SHOWN}
        found = [[Candidate(0.9, tracks[name]) for name in MEANS[long]] for long, _ in sentences]
        return [
            Ranking(s[0], some, True, len(some)) for s, some in zip(sentences, found, strict=True)
        ]

    monkeypatch.chdir(tmp_path)
    TwoHalves(monkeypatch)
    monkeypatch.setattr(LoshSam2, "propose", propose)
    monkeypatch.setattr(LoshSam2, "follow", CandidateModel.follow)
    Path("clip").mkdir()
    for t in range(COUNT):
        Image.new("RGB", SIZE[::-1]).save(f"clip/{t}.png")


def predict(sentences, options):
    main(["predict", "clip", *sentences, *(f"--short={s}" for s in sentences), *options.split()])


@pytest.mark.parametrize(
    ("sentences", "tracks"),
    [
        (["both dogs", "the woman"], {"left": 1, "right": 2, "woman": 3}),
        (["the woman", "both dogs"], {"left": 2, "right": 3, "woman": 1}),
        (["the background", "both dogs"], {"left": 2, "right": 3}),
    ],
)
def test_the_library_gives_each_object_with_one_track_through_its_absences(sentences, tracks):
    for t, masked in enumerate(losh.load("losh_sam2").stream("clip", sentences, short=sentences)):
        found = {one.track: one.mask for one in masked.instances}
        for name, track in tracks.items():
            assert (track in found) == (t in SHOWN[name])
            assert (found.get(track, False) == mask_of(name, t)).all()
        dogs = masked.masks[sentences.index("both dogs")]
        assert (dogs == mask_of("left", t) | mask_of("right", t)).all()


def test_an_inverse_is_one_object():
    masked = next(losh.load("losh_sam2").stream("clip", "all but both dogs", short="dogs"))
    (one,) = masked.instances
    assert (one.mask == ~(mask_of("left", 0) | mask_of("right", 0))).all()


def test_each_object_has_its_own_shade_in_every_frame(monkeypatch):
    drawn, write = [], VideoWriter.write
    monkeypatch.setattr(VideoWriter, "write", lambda *call: drawn.append(call[1]) or write(*call))
    predict(["both dogs"], "-o o.mp4")
    left, right = (
        {tuple(drawn[t][20, x]) for t in SHOWN[n]} for n, x in (("left", 10), ("right", 70))
    )
    assert len(left) == len(right) == 1
    assert np.abs(np.subtract(left.pop(), right.pop(), dtype=int)).max() > 30


def test_the_file_of_run_lengths_keeps_the_objects():
    predict(["the woman", "both dogs"], "--rle r.json")
    row = json.loads(Path("r.json").read_text())["frames"][1]
    woman, dog = losh.MaskedFrame.of_codes(None, row, [1, 1]).instances
    assert (woman.track, dog.track) == (1, 3) and (dog.mask == mask_of("right", 1)).all()


def test_labels_have_one_annotation_box_and_track_for_each_object():
    classes = "--class dog --class person --class dog"  # the left dog is meant twice
    predict([*MEANS], f"{classes} --coco c.json --yolo y")
    coco, tracks = COCO("c.json"), {"left": 1, "right": 2, "woman": 3}
    assert [one["name"] for one in coco.cats.values()] == ["dog", "person"]
    for t in range(COUNT):
        shown = [name for name in tracks if t in SHOWN[name]]
        polygons, boxes = (
            [[*map(float, line.split())] for line in Path(file).read_text().splitlines()]
            for file in (f"y/labels/train/{t}.txt", f"y/tracks/train/{t}.txt")
        )
        rows = coco.imgToAnns[t + 1]
        for name, row, polygon, box in zip(shown, rows, polygons, boxes, strict=True):
            x, number = 30 * [*SHOWN].index(name) + t, int(name == "woman")
            assert (coco.annToMask(row) == mask_of(name, t)).all()
            assert (row["bbox"], row["track_id"]) == ([x, 10, 20, 20], tracks[name])
            assert box == pytest.approx(
                [number, (x + 10) / 90, 0.5, 2 / 9, 0.5, tracks[name]], 1e-4
            )
            assert polygon[0] == number and np.ptp(polygon[1::2]) * 90 == pytest.approx(19, 1e-3)


def test_an_imported_plural_means_all_its_objects():
    predict([*MEANS], "--class dog --class person --class dog --coco c.json")
    main(["import-masks", "coco", "c.json", "mine"])
    rows = {row.expression: row.object for row in _read_rows(Path("mine"), Checked())}
    assert rows == {"both dogs": "1+2", "the left dog": "1", "the woman": "3"}


def test_each_sentence_can_have_its_own_matte_and_cut_out():
    predict(["both dogs", "the woman"], "--matte m/{sentence} --cutout {sentence}.mov")
    for file, names in (("both_dogs", ["left", "right"]), ("the_woman", ["woman"])):
        with av.open(f"{file}.mov") as video:
            frames = [frame.to_ndarray(format="rgba") for frame in video.decode(video=0)]
        for t, frame in zip(range(COUNT), frames, strict=True):
            wanted = np.any([mask_of(name, t) for name in names], 0)
            assert ((frame[..., 3] > 127) == wanted).all()
            assert (np.asarray(Image.open(f"m/{file}/{t}.png")) == 255 * wanted).all()
