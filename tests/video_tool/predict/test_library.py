"""Three lines: import, load, segment."""

import runpy
import sys
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch
from PIL import ExifTags, Image, ImageOps

import losh
from losh.core.runtime.tagger import NoTagger
from losh.errors import UserError
from losh.video_tool.predict.model import clip_of


@pytest.fixture(scope="module")
def model(place: Path) -> losh.Model:
    return losh.load(place / "model.safetensors", device="cpu", settings=losh.Settings(chunk=4))


@pytest.fixture(scope="module")
def frames(place: Path) -> np.ndarray:
    return np.stack(
        [cv2.imread(str(path))[..., ::-1] for path in sorted((place / "clip").iterdir())]
    )


def test_arrays_tensors_and_paths_give_the_same_masks(model, frames, place):
    masks = model.segment(frames, "the red car")
    assert masks.shape == (6, 64, 80) and masks.dtype == bool
    tensor = model.segment(torch.from_numpy(frames), "the red car")
    assert isinstance(tensor, torch.Tensor) and np.array_equal(tensor.numpy(), masks)
    assert np.array_equal(model.segment(place / "clip", "the red car"), masks)
    assert np.array_equal(model.segment(str(place / "clip"), "the red car"), masks)
    assert np.array_equal(model.segment(list(frames), "the red car"), masks)
    both = model.segment(frames, ["the red car", "a disc"], short=["the car", "a disc"])
    assert both.shape == (2, 6, 64, 80)


def test_one_opened_picture_is_a_clip_of_one_frame(model, frames):
    picture, masks = Image.fromarray(frames[0]), model.segment(frames[:1], "the red car")
    for opened in (picture, picture.convert("RGBA"), [picture]):
        assert np.array_equal(model.segment(opened, "the red car"), masks)
    assert masks.shape == (1, 64, 80) and masks.any()


@pytest.mark.parametrize("suffix", ["jpg", "png", "tif"])
@pytest.mark.parametrize("orientation", range(1, 9))
def test_an_opened_photo_gives_the_masks_of_its_path(model, frames, orientation, suffix, tmp_path):
    (exif := Image.Exif())[ExifTags.Base.Orientation] = orientation
    # Pillow and FFmpeg round a JPEG differently, but not flat grey blocks.
    blocks = np.kron(frames[0, ::8, ::8, 0] // 32 * 32, np.ones((8, 8), np.uint8))
    path = tmp_path / f"photo.{suffix}"
    Image.fromarray(blocks).convert("RGB").save(path, exif=exif, quality=100)
    by_path = model.segment(path, "the red car")
    with Image.open(path) as photo:
        assert np.array_equal(model.segment(photo, "the red car"), by_path) and by_path.any()


def photo(frame, path, has_size, orientation=6):
    """Save an upright frame as a phone does: turned, with a tag that turns it back."""
    stored, exif = Image.fromarray(frame).rotate(90, expand=True), Image.Exif()
    exif[ExifTags.Base.Orientation] = orientation
    if has_size:
        tags = ExifTags.Base.ExifImageWidth, ExifTags.Base.ExifImageHeight
        exif[ExifTags.IFD.Exif] = dict(zip(tags, stored.size, strict=True))
    stored.save(path, exif=exif)
    return Image.open(path)


@pytest.mark.filterwarnings("ignore:.*EXIF orientation")
@pytest.mark.parametrize("has_size", [True, False])
def test_a_photo_is_turned_exactly_once(frames, tmp_path, has_size):
    with photo(frames[0], tmp_path / "photo.png", has_size) as opened:
        derived = [opened.convert("RGBA"), *[opened.rotate(-90, expand=True)] * has_size]
        for given in (opened, [opened, opened], *derived, derived, ImageOps.exif_transpose(opened)):
            assert (clip_of(given).array == frames[0]).all()
        assert clip_of(opened.resize((21, 27))).size == (21, 27)


@pytest.mark.filterwarnings("ignore:.*EXIF orientation")
@pytest.mark.parametrize("has_size", [True, False])
@pytest.mark.parametrize("orientation", range(1, 9))
def test_a_converted_photo_is_turned_as_pillow_does(frames, tmp_path, orientation, has_size):
    for width in (64, 80):  # a square's size proves no turn
        with photo(frames[0, :, :width], tmp_path / "a.png", has_size, orientation) as opened:
            derived = opened.convert("RGB"), opened.crop((0, 0, 20, 60)), opened.resize((32, 32))
        for given in derived:
            assert np.array_equal(clip_of(given).array[0], ImageOps.exif_transpose(given))


@pytest.mark.parametrize("orientation", [2, 3, 6, 8])
def test_a_tag_that_may_be_stale_is_obeyed_with_a_warning(frames, tmp_path, orientation, recwarn):
    with photo(frames[0], tmp_path / "a.png", False, orientation) as opened:
        for sure in (opened, ImageOps.exif_transpose(opened)):
            clip_of(sure)
        assert not recwarn
        turned = opened.rotate(180)
    with pytest.warns(UserWarning, match="EXIF.*exif_transpose") as caught:
        assert np.array_equal(clip_of(turned).array[0], ImageOps.exif_transpose(turned))
    assert caught[0].filename == __file__


def test_frames_of_other_kinds_are_refused(model, frames):
    deep, half = Image.new("I;16", (80, 64)), torch.zeros(2, 64, 80, 3, dtype=torch.bfloat16)
    for other in (
        iter(frames),
        None,
        3,
        {"a": frames},
        b"\x89PNG",
        ["a.png"],
        [[1, [2]]],
        deep,
        half,
    ):
        with pytest.raises(UserError, match="the frames are"):
            next(model.stream(other, "the red car"))


def test_what_cannot_be_used_is_one_line(model, frames, tmp_path, monkeypatch):
    for images in (frames.astype(np.float32), [frames[0], frames[1][:9]], []):
        with pytest.raises(UserError):
            model.segment(images, "the red car")
    with pytest.raises(UserError):
        model.segment(frames, "...")
    monkeypatch.chdir(tmp_path)
    with pytest.raises(UserError, match="data/model/"):
        losh.load("data/model/model.safetensors")


def test_the_example_prints_places_frame_by_frame(place, tmp_path, monkeypatch, capsys):
    example = Path(__file__).parents[3] / "examples" / "predict.py"
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "argv", [str(example), str(place / "model.safetensors")])
    runpy.run_path(str(example), run_name="__main__")
    lines = capsys.readouterr().out.splitlines()
    assert [line for line in lines if line.endswith("% of all pixels")] == lines[1:3]
    assert lines[1].startswith("the blue triangle: ")
    assert [line.split(":")[0] for line in lines[3:]] == [f"frame {t}" for t in range(24)]
    assert list(tmp_path.iterdir()) == []


def test_attributes_of_earlier_releases(model):
    assert "MovingShapes" in model.trained_on and model.settings.chunk == 4


def test_without_a_tagger_the_short_expression_is_asked_for(place, monkeypatch):
    asked = []

    def refuse(*given):
        asked.append(given)
        raise NoTagger("no model")

    monkeypatch.setattr("losh.short_text.shorten.shorten", refuse)
    model = losh.load(place / "model.safetensors", device="cpu")
    for sentence in ("a dog running", "a cat asleep"):
        with pytest.raises(UserError, match="--short"):
            model.expressions(sentence)
    assert len(asked) == 1 and model.expressions("a dog running", "a dog")[0].short == "a dog"
