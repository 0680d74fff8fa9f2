"""Damaged releases: what is missing or broken is reported, refused, or counted and skipped.

Never is a mask stored with another frame's picture.
"""

import json
from collections.abc import Callable
from pathlib import Path

import cv2
import h5py
import numpy as np
import pytest
from fixtures.dataset_fixtures import (
    DAVIS_NAMES,
    JHMDB_NAMES,
    MAKERS,
    draw_clip,
    one_line_error,
)

from losh.core.media.stores import FrameStore
from losh.core.params import FramesParams, PublishedParams
from losh.data.download import download
from losh.data.frames import extract_frames
from losh.errors import UserError

STOP = FramesParams(window=4, short_side=None, jpeg_quality="lossless", on_error="stop")
SKIP = STOP.model_copy(update={"on_error": "skip"})
LABEL, PERSON_VIDEO = JHMDB_NAMES[0]


class Release:
    """A published dataset on disk, and the stages that read it."""

    def __init__(self, base: Path, kind: str, **options: object) -> None:
        self.base, self.kind = base, kind
        self.root = MAKERS[kind](base / "source", **options)

    def extract(self, params: FramesParams = STOP) -> dict:
        """Check and extract the release as it is now."""
        given = PublishedParams(kind=self.kind, source=str(self.root))
        self.dataset = download("d", given, self.base / "raw")
        return extract_frames(self.base / "raw", self.base / "out", params, self.base / "scratch")

    @property
    def store(self) -> FrameStore:
        return FrameStore(self.base / "out")


@pytest.fixture
def release(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., Release]:
    """Makes a kind's release, where later stages look for it."""

    def make(kind: str, **options: object) -> Release:
        monkeypatch.setenv("LOSH_D", str(tmp_path / "source"))
        return Release(tmp_path, kind, **options)

    return make


def png(label: str, video: str, number: int) -> str:
    return f"Rename_Images/{label}/{video}/{number:05d}.png"


DAVIS_TRAIN, DAVIS_VAL = DAVIS_NAMES["train"][0], DAVIS_NAMES["val"][1]
REMOVED = [
    ("jhmdb_sentences", png(LABEL, PERSON_VIDEO, 1), PERSON_VIDEO),
    ("refer_davis17", f"DAVIS/JPEGImages/480p/{DAVIS_VAL}/00003.jpg", DAVIS_VAL),
    ("refer_davis17", f"DAVIS/Annotations_unsupervised/480p/{DAVIS_TRAIN}/00002.png", DAVIS_TRAIN),
    ("refer_youtube_vos", "valid/JPEGImages/valid000001/00010.jpg", "valid000001"),
    ("refer_youtube_vos", "train/Annotations/train000000/00015.png", "train000000"),
]


@pytest.mark.parametrize(("kind", "removed", "video"), REMOVED)
def test_a_missing_file_is_reported_refused_or_skipped_and_counted(kind, removed, video, release):
    made = release(kind)
    whole = {name: row["sha256"] for name, row in made.extract()["videos"].items()}
    (made.root / removed).unlink()
    with one_line_error(removed):
        made.extract()
    assert removed in (made.base / "raw" / "report.txt").read_text()
    assert made.dataset["faults"]["lacking"] == 1 and made.dataset["complete"] is False
    index = made.extract(SKIP)
    assert [note["file"] for note in index["skipped"]] == [video]
    assert removed in index["skipped"][0]["why"] and str(made.root) not in str(index)
    del whole[video]
    assert {name: row["sha256"] for name, row in index["videos"].items()} == whole


@pytest.mark.parametrize("lost", [b"", bytes(40)])
def test_an_mp4_damaged_in_its_middle_is_refused_or_counted(lost, release):
    made = release("a2d_sentences", missing=0)
    path = sorted(made.root.rglob("*.mp4"))[0]
    data, middle = path.read_bytes(), path.stat().st_size // 2
    path.write_bytes(data[:middle] + lost + data[middle + 40 :])
    with pytest.raises(UserError, match=path.name):
        made.extract()
    assert not (made.base / "out").exists(), "nothing half-written may be left"
    index = made.extract(SKIP)
    assert [note["file"] for note in index["skipped"]] == [path.stem]
    assert json.loads((made.base / "out/index.json").read_text()) == index
    assert len(index["videos"]) == 4


def choose_frames(root: Path, numbers: list[int]) -> None:
    """The published list of samples with these frames (from 1) of JHMDB's first video."""
    rows = [[PERSON_VIDEO, f"./{number:05d}.png", "./m.mat", 6, "q"] for number in numbers]
    text = str(rows).replace("'", '"')
    (root / "jhmdb_sentences_samples_metadata.json").write_text(text)


def test_jhmdb_windows_stay_within_the_frames_that_have_masks(release):
    made = release("jhmdb_sentences", num_frames=12)
    choose_frames(made.root, [10])
    row = made.extract()["videos"][PERSON_VIDEO]
    assert (row["num_frames"], row["usable_frames"], row["annotated"]) == (12, 10, [9])
    assert row["stored"] == [7, 8, 9], "frame 11 has a picture and no mask"


def test_a_listed_frame_beyond_jhmdbs_masks_is_clamped_and_named(release, capsys):
    made = release("jhmdb_sentences")
    choose_frames(made.root, [2, 8])
    index = made.extract()
    assert index["videos"][PERSON_VIDEO]["annotated"] == [1, 5] and not index["skipped"]
    (note,) = index["clamped"]
    assert note["file"] == PERSON_VIDEO and "frame 8: taken for frame 6" in note["why"]
    assert note["why"] in capsys.readouterr().out
    truth = draw_clip(0, 8).objects[5] == 1  # the frame's own mask, not another one's
    np.testing.assert_array_equal(made.store.masks(PERSON_VIDEO, 5)["1"], truth)
    choose_frames(made.root, [6, 8])  # two annotations of the last frame are one
    index = made.extract()
    assert index["videos"][PERSON_VIDEO]["annotated"] == [5] and len(index["clamped"]) == 1


def test_an_a2d_annotation_beyond_the_clips_end_goes_with_its_last_frame(release):
    made = release("a2d_sentences", missing=0)
    folder = sorted((made.root / "text_annotations/a2d_annotation_with_instances").iterdir())[0]
    with h5py.File(folder / "00009.h5") as file:
        instances = [str(int(one)) for one in file["instance"]]
        expected = dict(
            zip(instances, (np.asarray(file["reMask"]) != 0).transpose(0, 2, 1), strict=True)
        )
    (folder / "00009.h5").rename(folder / "00014.h5")
    index = made.extract()
    row = index["videos"][folder.name]
    assert row["annotated"] == [2, 5, 11] and row["stored"][-3:] == [9, 10, 11]
    assert len(index["clamped"]) == 1
    for name, mask in made.store.masks(folder.name, 11).items():
        np.testing.assert_array_equal(mask, expected[name])
    assert made.store.frame(folder.name, 11).shape == (48, 64, 3)


def test_a2ds_surplus_masks_are_stored_with_one_note(release, capsys):
    made = release("a2d_sentences", missing=0)
    path = made.root / "text_annotations/a2d_annotation_with_instances/a-0002=_x/00003.h5"
    with h5py.File(path, "r+") as file:
        file["instance"][1] = 1
    assert made.extract()["videos"]["a-0002=_x"]["instances"]["2"] == ["1", "unnamed_1"]
    (note,) = (line for line in capsys.readouterr().out.splitlines() if line.startswith("note"))
    assert "1 file(s): a-0002=_x frame 3." in note


def test_a_mask_without_a_pixel_names_its_file_and_skip_leaves_out_that_instance_alone(release):
    made = release("a2d_sentences", missing=0)
    path = sorted(made.root.rglob("*.h5"))[0]
    with h5py.File(path, "r+") as file:
        file["reMask"][...] = 0
    with pytest.raises(UserError, match=rf"{path.name}.*instance 1"):
        made.extract()
    index = made.extract(SKIP)
    assert path.parent.name in index["videos"]
    assert all(path.relative_to(made.root).as_posix() in note["why"] for note in index["skipped"])
    assert len(index["skipped"]) == len(made.store.masks(path.parent.name, int(path.stem) - 1))
    with pytest.raises(UserError, match=path.name):
        made.extract()  # what skip left in scratch is no way around stop


def test_lossless_frames_are_the_published_pixels_and_both_forms_are_read(release):
    made = release("jhmdb_sentences")
    made.extract()
    pictures = {name: made.store.frame(name, 4) for name in made.store.videos}
    for label, video in JHMDB_NAMES:
        published = cv2.imread(str(made.root / png(label, video, 5)))[:, :, ::-1]
        np.testing.assert_array_equal(pictures[video], published)
    made.extract(STOP.model_copy(update={"jpeg_quality": 95}))
    differences = [
        np.abs(made.store.frame(name, 4).astype(int) - picture)
        for name, picture in pictures.items()
    ]
    assert all(one.max() > 0 and one.mean() < 8 for one in differences)
