"""Video files as capture cards and old tools write them, through both readers."""

import gc
import io
import os
import subprocess
import sys
from fractions import Fraction

import av
import cv2
import numpy as np
import pytest
from fixtures.dataset_fixtures import one_line_error
from PIL import ExifTags, Image, ImageOps
from video_tool.predict.made_clips import picture, turn

from losh.core.media.decoding import decode_video, video_notes, video_size
from losh.core.media.pictures import read_image
from losh.core.runtime import limits
from losh.data.datasets.folder import read_frames
from losh.data.download.folder_media import inspect
from losh.errors import UserError
from losh.video_tool.predict.clips import open_clip


def write_video(path, slots, codec="mjpeg", pixels="yuvj420p", last=1, options=None):
    """Write noise at these time slots; the last picture stays for `last` of them."""
    noise = np.random.default_rng(0)
    with av.open(str(path), "w") as container:
        container.metadata["title"] = "cafe"
        stream = container.add_stream(codec, rate=25, options=options)
        stream.cctx.height, stream.cctx.width, stream.cctx.pix_fmt = 48, 64, pixels
        packets = []
        for slot in slots:
            frame = av.VideoFrame.from_ndarray(noise.integers(0, 255, (48, 64, 4), "u1"), "rgba")
            frame.pts, frame.time_base = slot, Fraction(1, 25)
            packets += stream.encode(frame)
        packets += stream.encode(None)
        packets[-1].duration = last
        container.mux(packets)
    return path


@pytest.mark.parametrize("codec", [("mjpeg", "yuvj420p"), ("mpeg4", "yuv420p")])
@pytest.mark.parametrize(("slots", "last"), [(range(0, 40, 2), 1), (range(20), 50)])
def test_an_avi_with_skipped_slots_is_whole_and_a_damaged_one_is_not(tmp_path, codec, slots, last):
    path = write_video(tmp_path / "a.avi", slots, *codec, last)
    clip = open_clip(path)
    assert len(list(decode_video(path))) == 20 and not clip.notes
    assert [frame.pts for frame in clip.frames()] == list(slots)
    data = path.read_bytes()
    with av.open(str(path)) as container:
        starts = [packet.pos - 8 for packet in container.demux() if packet.size]
    cut = data[: starts[8]]
    for broken in (cut, cut.ljust(starts[15], b"\0") + data[starts[15] :]):
        path.write_bytes(broken)
        with one_line_error("a.avi"):
            list(decode_video(path))
        assert "damaged" in open_clip(path).notes[0]


def test_a_codec_without_a_decoder_is_refused_with_the_cause(tmp_path):
    path = write_video(tmp_path / "a.avi", range(3))
    path.write_bytes(path.read_bytes().replace(b"MJPG", b"ZZZZ"))
    for read in (open_clip, video_size, video_notes, lambda path: list(decode_video(path))):
        with one_line_error("a.avi", "has a codec"):
            read(path)


def test_a_title_that_is_not_utf_8_does_no_harm(tmp_path):  # as in JHMDB
    path = write_video(tmp_path / "a.avi", range(3))
    path.write_bytes(path.read_bytes().replace(b"cafe", b"caf\xe9"))
    assert len(list(decode_video(path))) == open_clip(path).count == 3


def test_decoded_frames_do_not_wait_for_the_garbage_collector(tmp_path):
    path = write_video(tmp_path / "a.avi", range(30))
    gc.collect()
    gc.disable()
    try:
        assert len([*decode_video(path, as_shown=True), *open_clip(path).frames()]) == 60
        assert sum(type(thing) is av.VideoFrame for thing in gc.get_objects()) < 10
    finally:
        gc.enable()


@pytest.mark.parametrize(
    ("name", "codec", "pixels", "options", "note"),
    [
        ("a.mp4", "libx264", "yuv420p", {"flags": "+ildct"}, "interlaced"),
        ("a.ts", "mpeg2video", "yuv420p", {"flags": "+ildct+ilme"}, "interlaced"),
        ("a.mov", "qtrle", "argb", None, "transparency"),
        ("a.mov", "prores_ks", "yuva444p10le", None, "transparency"),
        ("a.webm", "libvpx-vp9", "yuva420p", None, "transparency"),
    ],
)
def test_what_is_not_read_as_shown_gets_a_note(tmp_path, name, codec, pixels, options, note):
    (said,) = open_clip(write_video(tmp_path / name, range(3), codec, pixels, 1, options)).notes
    assert note in said


@pytest.mark.parametrize("name", ["a.webp", "a.gif", "a.png"])
@pytest.mark.parametrize("alpha", [0, 255])
def test_animated_images_are_read_with_their_times(tmp_path, name, alpha):
    images = [Image.new("RGBA", (32, 16), (red, 0, 0, 255)) for red in (50, 150, 250)]
    images[0].putpixel((0, 0), (0, 0, 0, alpha))
    path = tmp_path / name
    images[0].save(
        path, save_all=True, append_images=images[1:], duration=[40, 200, 40], lossless=True
    )
    clip = open_clip(path)
    frames = [(f.pts * clip.time_base * 1000, f.image[8, 8, 0]) for f in clip.frames()]
    assert frames == [(0, 50), (40, 150), (240, 250)] and (clip.count, clip.size) == (3, (16, 32))
    assert ["transparency" in note for note in clip.notes] == [True] * (alpha == 0)
    if name != "a.gif":
        notes = " ".join(open_clip(tmp_path).notes)
        assert "several pictures" in notes and ("transparency" in notes) == (alpha == 0)
    path.write_bytes(path.read_bytes()[:25])
    with one_line_error(name):
        open_clip(path)


@pytest.mark.parametrize(
    "names", ["0.0 0.25 0.5 1.0 10.0", "t0s t0.04s t0.2s t1s", "v1.1 v1.2 v1.10", "9.50 10.25"]
)
def test_frames_named_by_seconds_or_by_counters_are_in_order(tmp_path, names):
    for name in names.split():
        Image.new("RGB", (4, 4)).save(tmp_path / f"{name}.png")
    assert [frame.name for frame in open_clip(tmp_path).frames()] == names.split()


def test_the_advice_for_a_changing_size_keeps_a_square_square(tmp_path):
    with (tmp_path / "a.mjpeg").open("wb") as file:
        for size in [(32, 64)] * 3 + [(48, 48)]:
            Image.new("RGB", size).save(file, "JPEG")
    with pytest.raises(UserError, match="changes its size") as error:
        open_clip(tmp_path / "a.mjpeg")
    graph = av.filter.Graph()
    filters = ["color=white:48x48", *str(error.value).split('"')[1].split(","), "buffersink"]
    graph.link_nodes(*(graph.add(*text.split("=", 1)) for text in filters)).configure()
    white = graph.pull().to_ndarray(format="gray") > 128
    assert white.shape == (64, 32) and white[16:48].all() and white.sum() == 32 * 32


def test_both_readers_refuse_too_many_pixels(tmp_path, monkeypatch):
    path = write_video(tmp_path / "a.avi", range(2))
    monkeypatch.setattr(limits, "MAX_PIXELS", 64 * 48 - 1)
    for read in (open_clip, lambda path: next(decode_video(path))):
        with one_line_error("a.avi", "64 x 48", "limit"):
            read(path)


def with_exif(orientation):
    """Return a picture without symmetry, its EXIF, and the picture as viewers show it."""
    pixels = np.zeros((32, 48, 3), np.uint8)
    pixels[:16, :16] = 255
    image = Image.fromarray(pixels)
    image.getexif()[ExifTags.Base.Orientation] = orientation
    return Image.fromarray(pixels), image.getexif(), np.array(ImageOps.exif_transpose(image))


def is_alike(image, shown):
    return image.shape == shown.shape and np.abs(image.astype(int) - shown).mean() < 5


@pytest.mark.parametrize("suffix", [".jpg", ".png", ".webp", ".tif"])
@pytest.mark.parametrize("orientation", range(1, 9))
def test_a_photo_is_upright_alone_and_in_a_folder(tmp_path, suffix, orientation):
    image, exif, shown = with_exif(orientation)
    image.save(tmp_path / f"photo{suffix}", exif=exif)
    for clip in (open_clip(tmp_path / f"photo{suffix}"), open_clip(tmp_path)):
        (frame,) = clip.frames()
        assert is_alike(frame.image, shown) and clip.size == shown.shape[:2]


def test_motion_jpeg_with_exif_is_upright_in_prediction_and_in_datasets(tmp_path):
    image, exif, shown = with_exif(6)
    image.save(jpeg := io.BytesIO(), "JPEG", exif=exif)
    with av.open(str(path := tmp_path / "camera.avi"), "w") as container:
        stream = container.add_stream("mjpeg", rate=25, width=48, height=32, pix_fmt="yuvj420p")
        for t in range(12):
            packet = av.Packet(jpeg.getvalue())
            packet.stream, packet.pts, packet.dts, packet.is_keyframe = stream, t, t, True
            container.mux(packet)
    images = [*decode_video(path, as_shown=True), *(f.image for f in open_clip(path).frames(9))]
    assert len(images) == 15 and all(is_alike(image, shown) for image in images)


@pytest.mark.parametrize("degrees", [0, 90])
def test_masks_fit_a_dataset_whose_pixels_are_not_square(tmp_path, degrees):
    with av.open(str(path := tmp_path / "a.mp4"), "w") as container:
        stream = container.add_stream("libx264", rate=25, width=72, height=48)
        stream.codec_context.sample_aspect_ratio = Fraction(4, 3)
        frame = av.VideoFrame.from_ndarray(picture(48, 72, 0), format="rgb24")
        container.mux([*stream.encode(frame), *stream.encode(None)])
    (predicted,) = open_clip(turn(path, degrees)).frames()
    ((trained, _),) = read_frames(path, [])
    assert np.array_equal(trained, predicted.image)
    assert next(decode_video(path)).shape == (48, 72, 3)  # published datasets are read as stored
    (tmp_path / "masks/a").mkdir(parents=True)
    for width in (96, 72, 80):  # as predicted, as stored, neither
        size = (48, width) if degrees else (width, 48)
        Image.new("L", size, 1).save(tmp_path / "masks/a/0.png")
        inspected, faults = inspect(tmp_path, ("a", "a.mp4"))
        assert bool(faults) == (width == 80)
        assert faults or ((inspected.width, inspected.height), inspected.objects) == (size, ["1"])


@pytest.mark.parametrize("suffix", [".png", ".tif", ".bmp"])
def test_an_image_that_ends_early_is_our_line_alone(tmp_path, capfd, suffix):
    noise = np.random.default_rng(0).integers(0, 255, (64, 64, 3), "u1")
    Image.fromarray(noise).save(path := tmp_path / f"a{suffix}")
    path.write_bytes(path.read_bytes()[:5000])
    log = getattr(cv2.utils, "logging", cv2)
    level = log.getLogLevel()
    with one_line_error(path.name):
        read_image(path)
    assert not capfd.readouterr().err and log.getLogLevel() == level


LEFT_MIDWAY = """
import pathlib, sys, av.logging
from losh.core.media.decoding import VideoDecoder

av.logging.set_level(av.logging.ERROR)  # as the import of torchvision 0.24 does
decoder = VideoDecoder(pathlib.Path(sys.argv[1]), "")
for _ in range(50):
    with decoder.open() as stream:
        stream.codec_context.thread_count = 4
        next(stream.container.decode(stream))
    del stream
"""


def test_a_video_that_is_left_midway_does_not_hang_where_ffmpeg_logs(tmp_path):
    path = write_video(tmp_path / "a.mp4", range(30), "libx264", "yuv420p")
    variables = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    subprocess.run([sys.executable, "-c", LEFT_MIDWAY, path], env=variables, check=True, timeout=60)
