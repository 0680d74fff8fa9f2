"""Mattes, cut-outs and labels line up with their source: in size, time, sound and colour."""

import json
from fractions import Fraction
from itertools import pairwise
from pathlib import Path

import av
import numpy as np
import pytest
from fixtures.scripted_model import known_mask
from PIL import Image, ImageCms
from video_tool.predict.made_clips import GREEN, picture, source, turn

from losh.video_tool.predict.clips import open_clip
from losh.video_tool.predict.timecodes import Timecode

NTSC = Fraction(30000, 1001)


def decoded(path):
    with av.open(str(path)) as file:
        if file.streams.video[0].codec_context.name != "vp9":
            return list(file.decode(video=0))
        decoder = av.CodecContext.create("libvpx-vp9", "r")  # FFmpeg's own drops the alpha
        return [frame for packet in file.demux(video=0) for frame in decoder.decode(packet)]


def filtered(name, main, second, options=None):
    """Return RGBA of what one of FFmpeg's filters makes of the first frames of two videos."""
    graph, frames = av.filter.Graph(), [decoded(path)[0] for path in (main, second)]
    node = graph.add(name, options)
    inputs = [
        graph.add_buffer(width=f.width, height=f.height, format=f.format, time_base=Fraction(1))
        for f in frames
    ]
    for place, one in enumerate(inputs):
        one.link_to(node, 0, place)
    graph.link_nodes(node, graph.add("buffersink")).configure()
    for one, frame in zip(inputs, frames, strict=True):
        frame.pts, frame.colorspace = 0, frames[1].colorspace  # also where a player guesses it
        one.push(frame)
        one.push(None)
    return graph.pull().to_ndarray(format="rgba").astype(int)


def shape_of(path):
    with av.open(str(path)) as file:
        stream = file.streams.video[0]
        return stream.cctx.height, stream.cctx.width, stream.sample_aspect_ratio or 1


@pytest.mark.parametrize("ending", [".mov", ".webm"])
@pytest.mark.parametrize("aspect", [Fraction(3, 2), Fraction(63, 64), Fraction(1, 2)])
def test_videos_have_the_stored_size_and_pixel_shape(command, aspect, ending):
    clip = source("in.mp4", sample_aspect_ratio=aspect)
    for _ in range(2):
        command(f"in.mp4 ring --matte m{ending} --cutout c{ending} -o o.mp4")
    assert shape_of(f"m{ending}") == shape_of(f"c{ending}") == (48, 64, aspect)
    assert shape_of("o.mp4")[1:] == (64 * aspect + 64 * aspect % 2, 1)
    shown = Image.fromarray(known_mask("ring", (48, int(64 * aspect)), 0))
    mask = np.asarray(shown.resize((64, 48)))
    merged = filtered("alphamerge", clip, f"m{ending}")[..., 3]
    assert set(np.unique(merged // 8)) == {0, 31} and ((merged > 0) != mask).mean() < 0.02
    assert (
        (decoded(f"c{ending}")[0].to_ndarray(format="rgba")[..., 3] > 127) == (merged > 127)
    ).all()


@pytest.mark.parametrize("degrees", [0, 90])
def test_labels_and_pngs_fit_the_frames_that_ffmpeg_extracts(command, degrees):
    turn(source("in.mp4", sample_aspect_ratio=Fraction(4, 3)), degrees)
    command("in.mp4 ring --start 1 --coco c.json --yolo y --masks m --cutout c --matte m.mp4")
    frame = np.rot90(decoded("in.mp4")[1].to_ndarray(format="rgb24"), -degrees // 90)
    size, coco = [*frame.shape[:2]], json.loads(Path("c.json").read_text())
    assert shape_of("m.mp4") == (*size, Fraction(3, 4) if degrees else Fraction(4, 3))
    assert [coco["images"][0][side] for side in ("height", "width")] == size
    assert coco["annotations"][0]["segmentation"]["size"] == size
    assert [*Image.open(next(Path("y").rglob("*.jpg"))).size[::-1]] == size
    mask, cutout = (np.asarray(Image.open(f"{name}/00001.png")) for name in "mc")
    assert mask.any() and np.array_equal(cutout, np.dstack([frame & mask[..., None], mask]))


@pytest.mark.parametrize("ending", [".mov", ".webm"])
@pytest.mark.parametrize(
    ("size", "given", "tags"),
    [
        ((48, 64), {"matrix": 5}, (6, 1, 1)),
        ((48, 1280), {"matrix": 1}, (1, 1, 1)),
        ((48, 1280), {"matrix": 5, "colorspace": 5, "color_range": 2}, (6, 1, 1)),
        ((48, 64), {"matrix": 1, "colorspace": 1, "color_primaries": 12, "color_trc": 13}, None),
        ((48, 64), {"matrix": 9, "colorspace": 9, "color_primaries": 9, "color_trc": 18}, None),
    ],
    ids=["untagged SD", "untagged HD", "full range", "Display P3", "HLG"],
)
def test_a_cutout_has_the_colours_that_a_player_shows(command, size, given, tags, ending):
    clip = source("in.mp4", size, form="yuv420p" if tags else "yuv420p10le", **given)
    command(f"in.mp4 box --cutout c{ending}")
    frame, own = decoded(f"c{ending}")[0], open_clip(Path(f"c{ending}")).colours
    assert own == (tags or (given["colorspace"], given["color_primaries"], given["color_trc"]))
    for image in frame.to_ndarray(format="rgb24"), next(open_clip(clip).frames()).image:
        assert np.abs(image[18, 30] - np.array(GREEN)).max() <= 3
    if "color_range" not in given and ending == ".mov":
        laid = filtered("overlay", clip, "c.mov", "format=yuv444")
        assert np.abs(laid - (*GREEN, 255)).max() <= 3


def test_a_cutout_keeps_ten_bits(command):
    ramp = np.full((72, 64), 512, np.uint16)
    ramp[:48] = 400 + np.arange(64)
    with av.open("in.mkv", "w") as file:
        stream = file.add_stream("ffv1", 25, width=64, height=48, pix_fmt="yuv420p10le")
        frame = av.VideoFrame.from_ndarray(ramp, format="yuv420p10le")
        file.mux([*stream.encode(frame), *stream.encode(None)])
    command("in.mkv ghost --invert --cutout c.mov")
    luma = decoded("c.mov")[0].to_ndarray(format="yuva444p16le")[..., 0] / 64
    assert np.abs(luma - ramp[:48]).max() < 1.01


def test_pngs_say_what_their_colours_mean(command):
    source("in.mp4", color_primaries=12, color_trc=13)
    profile = ImageCms.ImageCmsProfile(ImageCms.createProfile("sRGB")).tobytes()
    Image.fromarray(picture(48, 64, 0)).save("photo.jpg", icc_profile=profile)
    for _ in range(2):
        command("in.mp4 box --cutout c")
        command("photo.jpg box --cutout c.png")
    assert open_clip(Path("c/00000.png")).colours[1:] == (12, 13)
    assert Image.open("c.png").info["icc_profile"] == profile


@pytest.mark.parametrize(
    ("rate", "first", "start", "number", "wanted"),
    [
        (25, "10:00:00:00", "0", 0, "10:00:00:00"),
        (25, "10:00:00:22", "00:00:00:05", 5, "10:00:01:02"),
        (25, "10:00:00:22", "10:00:01:02", 5, "10:00:01:02"),
        (25, "23:59:59:22", "00:00:00:01", 1, "23:59:59:23"),
        (25, "23:59:59:22", "0.2s", 5, "00:00:00:02"),
        (NTSC, "01:00:59;28", "4", 4, "01:01:00;04"),
        (NTSC, "01:09:59;28", "01:10:00:01", 3, "01:10:00;01"),
        (NTSC, "01:00:59:28", "4", 4, "01:01:00:02"),
    ],
)
def test_the_timecode_is_advanced_by_the_start(command, rate, first, start, number, wanted):
    clip = source("in.mov", count=7, rate=rate, code=first)
    command(f"in.mov box --start {start} --cutout c.mov --matte m.mp4")
    assert open_clip(clip, start=start).first == number
    for name in "c.mov", "m.mp4":
        with av.open(name) as file:
            stream = file.streams.video[0]
            assert (stream.metadata["timecode"], stream.frames) == (wanted, 7 - number)


@pytest.mark.parametrize(("rate", "hour"), [(NTSC, 107892), (2 * NTSC, 215784)])
def test_dropped_numbers_keep_a_timecode_to_the_clock(rate, hour):
    zero = Timecode(drops=True)
    assert str(zero.later(hour, rate)) == "01:00:00;00"
    assert all(zero.later(n, rate).number(rate) == n for n in range(hour // 5))


def test_a_timecode_that_no_frame_has_is_refused(command):
    source("in.mov", rate=NTSC, code="00:00:59;28")
    for code in "00:00:00:30", "00:01:00:01":
        assert "no frame has" in command(f"in.mov box --masks m --start {code}", 1).err


@pytest.mark.parametrize("rate", [Fraction(24000, 1001), 2 * NTSC, Fraction(30)])
@pytest.mark.parametrize("start", [0, 5])
def test_times_that_matroska_has_rounded_become_a_constant_rate(command, rate, start):
    source("in.mkv", count=12, rate=rate)
    command(f"in.mkv box --start {start} --cutout c.mov --matte m.mp4 --rle r.json")
    assert json.loads(Path("r.json").read_text())["frames_per_second"] == float(rate)
    for name in "c.mov", "m.mp4":
        times = [frame.pts * frame.time_base for frame in decoded(name)]
        assert {b - a for a, b in pairwise(times)} == {1 / rate} and times[0] == 0
        assert open_clip(Path(name)).rate == rate


def test_a_file_without_a_rate_gets_the_mean_one(command):
    source("in.webm", rate=1000, times=[0, 37, 83, 118, 160])
    command("in.webm box --cutout c.webm --rle r.json")
    assert json.loads(Path("r.json").read_text())["frames_per_second"] == 25
    assert [*open_clip(Path("c.webm")).times()] == [0, 37, 83, 118, 160]


def test_all_sound_tracks_stay_to_the_sample(command):
    noise = np.random.default_rng(0).integers(-(2**21), 2**21, (9600, 6), np.int32) << 8
    sounds = [("1 channels", 0 * noise[:, :1]), ("5.1", noise)]
    source("in.mov", count=5, sounds=sounds)
    command("in.mov box --start 1 --end 4 --cutout c.mov -o o.mp4")
    command("in.mov box --cutout c.webm")
    for place, (_, samples) in enumerate(sounds):
        with av.open("c.mov") as file:
            found = np.hstack([frame.to_ndarray() for frame in file.decode(audio=place)])
        assert np.array_equal(found.ravel(), samples[1920:7680].ravel())
    for name in "o.mp4", "c.webm":
        with av.open(name) as file:
            assert max(abs(frame.to_ndarray()).max() for frame in file.decode(audio=1)) > 0.01


def test_sound_that_begins_late_or_pauses_keeps_its_place(command):
    beep = np.full((1, 960), 1000, np.int16)
    with av.open("in.mkv", "w") as file:
        stream = file.add_stream("ffv1", 25, width=64, height=48)
        track = file.add_stream("pcm_s16le", 48000, layout="mono")
        for pts in 480, 9600:
            frame = av.AudioFrame.from_ndarray(beep, "s16", "mono")
            frame.sample_rate, frame.pts = 48000, pts
            file.mux(track.encode(frame))
        file.mux([*stream.encode(av.VideoFrame(64, 48)), *stream.encode(None)])
    command("in.mkv box --cutout c.mov")
    with av.open("c.mov") as file:
        (found,) = np.hstack([frame.to_ndarray() for frame in file.decode(audio=0)])
    assert np.flatnonzero(found).tolist() == [*range(480, 1440), *range(9600, 10560)]


@pytest.mark.parametrize(
    ("size", "option"),
    [
        ((32, 16386), "-o o.mp4"),
        ((16380, 64), "-o o.mp4"),  # with the strip of sentences
        ((32, 16386), "--matte m.mp4"),
        ((32, 16386), "--cutout c.webm"),
        ((32, 65536), "--cutout c.mov"),
        ((32, 65536), "--yolo y"),
        ((32, 65536), "-o o.jpg"),
    ],
)
def test_a_frame_too_large_for_the_codec_is_refused_before_any_work(
    command, scripted, size, option
):
    Image.new("RGB", size[::-1]).save("in.png")
    (line,) = command(f"in.png box {option}", 1).err.splitlines()
    assert option in line and "pixels a side" in line and not scripted.loads
