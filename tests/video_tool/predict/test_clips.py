"""Reading a person's clips: upright, in natural order, each frame with its time."""

import re
from fractions import Fraction
from pathlib import Path

import av
import cv2
import numpy as np
import pytest
from PIL import Image
from video_tool.predict.made_clips import picture, turn, write_clip

from losh.core.media.decoding import decode_video, video_size
from losh.errors import UserError
from losh.video_tool.predict.clips import ArrayClip, open_clip
from losh.video_tool.predict.video import video_writer


def read(path: Path) -> list[np.ndarray]:
    return [frame.image for frame in open_clip(path).frames()]


@pytest.mark.parametrize("degrees", [0, 90, 180, 270])
def test_a_turned_phone_clip_is_read_upright(tmp_path, degrees):
    shown = picture(64, 96, 0)
    stored = np.ascontiguousarray(np.rot90(shown, degrees // 90))
    path = turn(write_clip(tmp_path / "phone.mp4", [stored] * 3), degrees)
    for image in read(path):
        assert image.shape == shown.shape
        assert np.abs(image.astype(int) - shown).mean() < 12  # 4:2:0 blurs colours' edges
    for image, same in zip(read(path), decode_video(path, as_shown=True), strict=True):
        assert np.array_equal(image, same)  # what a dataset of one's own reads


def test_a_title_that_is_not_utf8_is_no_damage(tmp_path):
    path = write_clip(tmp_path / "in.mp4", [picture(32, 48, t) for t in range(3)])
    path.write_bytes(path.read_bytes().replace(b"Lavf", b"L\xe9vf"))
    assert len(list(decode_video(path))) == 3 and video_size(path) == (32, 48)


def test_a_colon_in_a_name_is_no_protocol(tmp_path, monkeypatch):
    write_clip(tmp_path / "10:20.mp4", [picture(64, 96, 0)] * 3)
    monkeypatch.chdir(tmp_path)
    assert len(read(Path("10:20.mp4"))) == 3


def test_a_clips_own_times_are_kept(tmp_path):
    times = [0, 40, 45, 200, 210]
    path = write_clip(
        tmp_path / "variable.mkv", [picture(32, 48, t) for t in range(5)], times, Fraction(1, 1000)
    )
    clip = open_clip(path)
    found = [frame.pts * clip.time_base for frame in clip.frames()]
    assert found == [Fraction(t, 1000) for t in times]
    with pytest.raises(UserError, match="--rate"):
        open_clip(path, 5.0)


def test_pixels_that_are_no_squares_are_made_square(tmp_path):
    path = tmp_path / "wide.mp4"
    with av.open(str(path), "w") as container:
        stream = container.add_stream("libx264", rate=25)
        stream.cctx.height, stream.cctx.width, stream.cctx.pix_fmt = 32, 48, "yuv420p"
        stream.codec_context.sample_aspect_ratio = Fraction(4, 3)
        frame = av.VideoFrame.from_ndarray(picture(32, 48, 0), format="rgb24")
        container.mux([*stream.encode(frame), *stream.encode(None)])
    assert [image.shape for image in read(path)] == [(32, 64, 3)]


def test_an_image_is_turned_as_its_camera_says(tmp_path):
    exif = Image.Exif()
    exif[0x0112] = 6  # shown after a quarter turn clockwise
    Image.fromarray(picture(32, 48, 0)).save(tmp_path / "0.jpg", exif=exif, quality=95)
    cv2.imwrite(str(tmp_path / "1.png"), np.zeros((48, 32, 3), np.uint8))
    found = read(tmp_path)
    assert [image.shape for image in found] == [(48, 32, 3)] * 2
    assert found[0][0, -1, 0] > 180 and found[0][0, 0, 0] < 60  # the red quarter, on the right now


def test_damage_is_told_and_what_decodes_is_read(tmp_path):
    random = np.random.default_rng(0)
    clip = ArrayClip(random.integers(0, 255, (30, 64, 64, 3), np.uint8), 25)
    with video_writer(tmp_path / "whole.mp4", clip) as writer:
        for frame in clip.frames():
            writer.write(frame.image, frame)
    data = (tmp_path / "whole.mp4").read_bytes()
    middle = len(data) // 2
    damages = {
        "cut.mp4": data[:middle],
        "holed.mp4": data[:middle] + bytes(3000) + data[middle + 3000 :],
    }
    for name, damaged in damages.items():
        path = tmp_path / name
        path.write_bytes(damaged)
        found = open_clip(path)
        assert (10 < found.count < 20) if name == "cut.mp4" else (25 < found.count <= 30), name
        assert len(list(found.frames())) == len(list(found.frames())) == found.count, name
        assert len(found.notes) == 1 and name in found.notes[0], name
        assert re.search(r"at frame 1\d", found.notes[0]) and "published" not in found.notes[0]


def test_of_several_videos_the_one_that_players_show_is_read(tmp_path):
    with av.open(str(tmp_path / "two.mkv"), "w") as container:
        streams = [
            container.add_stream("libx264", rate=25, width=side, height=side) for side in (32, 64)
        ]
        for side, stream in zip((32, 64), streams, strict=True):
            frame = av.VideoFrame.from_ndarray(np.zeros((side, side, 3), np.uint8), format="rgb24")
            container.mux([*stream.encode(frame), *stream.encode(None)])
    clip = open_clip(tmp_path / "two.mkv")
    assert clip.size == (64, 64) and "2 videos" in clip.notes[0]


@pytest.mark.parametrize("content", [b"", b"no video at all" * 50])
def test_no_video_is_one_line_about_that_file(tmp_path, content):
    path = tmp_path / "broken.mp4"
    path.write_bytes(content)
    with pytest.raises(UserError, match=r"broken\.mp4") as error:
        open_clip(path)
    assert "published" not in str(error.value)


def test_a_clip_is_read_as_often_as_asked_and_tells_its_length(tmp_path):
    """A stream without a header does not say how many frames it has."""
    pictures = [picture(32, 48, t) for t in range(7)]
    for name in ("clip.mp4", "clip.ts"):
        clip = open_clip(write_clip(tmp_path / name, pictures))
        first, second = ([frame.pts for frame in clip.frames()] for _ in range(2))
        assert clip.count == len(first) == 7 and first == second and clip.size == (32, 48)
        assert clip.notes == []
