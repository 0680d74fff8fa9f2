"""Broadcasts, phones and special cameras: damaged sound, uneven rates, rare colour matrices."""

import struct
from fractions import Fraction
from pathlib import Path

import av
import numpy as np
import pytest
from fixtures.made_sound import RATE, first_channel, sound_packets
from video_tool.predict.made_clips import GREEN, source

from losh.core.media.decoding import decode_video
from losh.video_tool.predict.clips import open_clip


def broadcast(name, codec, packets):
    """Write three seconds of video, and sound from (bytes, seconds) of each packet."""
    with av.open(name, "w") as file:
        video = file.add_stream("mpeg2video", 25, width=64, height=48)
        track, time = file.add_stream(codec, RATE, layout="stereo"), Fraction(0)
        for t in range(75):
            frame = av.VideoFrame.from_ndarray(np.zeros((48, 64, 3), np.uint8))
            frame.pts = t
            file.mux(video.encode(frame))
        file.mux(video.encode(None))
        for data, seconds in packets:
            packet = av.Packet(data)
            packet.stream, packet.time_base = track, Fraction(1, RATE)
            packet.pts = packet.dts = round(time * RATE)
            file.mux(packet)
            time += seconds


@pytest.mark.parametrize("codec", ["aac", "mp2", "ac3"])
def test_a_bad_packet_is_silent_and_the_rest_keeps_its_time(command, codec):
    packets, _ = sound_packets(codec, "stereo", 3)
    broadcast("whole.mkv", codec, packets)
    packets[30] = b"\x55" * len(packets[30][0]), packets[30][1]
    broadcast("in.mkv", codec, packets)
    assert "damaged" not in command("whole.mkv box --cutout whole.mov").err
    assert command("in.mkv box --cutout c.mov").err.count("sound track 1 is damaged") == 1
    whole, found = first_channel("whole.mov"), first_channel("c.mov")
    assert len(found) == pytest.approx(len(whole), abs=RATE / 1000)  # Matroska's rounding
    assert found[2 * RATE :].std() == pytest.approx(whole[2 * RATE :].std(), rel=0.05)
    assert "damaged" not in command("in.mkv box --start 1.2s --cutout c.mov").err


@pytest.mark.parametrize("codec", ["mp2", "ac3"])
def test_sound_goes_on_after_a_lost_transport_packet(command, codec):
    broadcast("in.ts", codec, sound_packets(codec, "stereo", 3)[0])
    packets = np.fromfile("in.ts", np.uint8).reshape(-1, 188)
    of_sound = np.flatnonzero((packets[:, 1] == 1) & (packets[:, 2] == 1))  # its id is 0x101
    np.delete(packets, of_sound[len(of_sound) // 4], 0).tofile("in.ts")
    command("in.ts box --cutout c.mov")
    found = first_channel("c.mov")
    assert len(found) / RATE == pytest.approx(3, abs=0.06) and found[2 * RATE :].std() > 2000


@pytest.mark.parametrize(("layout", "rate"), [("5.1", RATE), ("mono", RATE), ("stereo", 32000)])
def test_sound_goes_on_through_a_change_of_format(command, layout, rate):
    usual = sound_packets("ac3", "stereo", 1)[0]
    broadcast("in.ts", "ac3", usual + sound_packets("ac3", layout, 1, rate)[0] + usual)
    assert "damaged" not in command("in.ts box --cutout c.mov").err
    tenths = first_channel("c.mov")[: 3 * RATE].reshape(30, -1)
    assert tenths.std(1).min() > 2000


def timecode_of(name):
    with av.open(name) as file:
        tags = file.streams.video[0].metadata
        return tags.get("timecode", tags.get("TIMECODE"))


@pytest.mark.parametrize("clip", ["in.mov", "in.mp4", "in.mkv"])
@pytest.mark.parametrize("kept", [lambda t: t % 12 != 11, lambda t: t % 3 == 2 or t == 0])
def test_a_timecode_runs_with_time_where_frames_are_missing(command, clip, kept):
    times = [*filter(kept, range(120))]
    source(clip, rate=30, code="10:00:00:00", times=times)
    part = open_clip(Path(clip), start="10:00:03:08", end="10:00:03:29")
    assert (part.first, part.first + part.count) == (times.index(98), len(times) - kept(119))
    for end in "", f"--end {times.index(98) + 1}":
        command(f"{clip} box --start {times.index(98)} {end} --cutout c.mov --matte m.webm")
        assert timecode_of("c.mov") == timecode_of("m.webm") == "10:00:03:08"
        assert open_clip(Path("c.mov")).clock.rate == pytest.approx(30, abs=0.02)


def test_a_timecode_begins_with_the_picture_not_with_the_sound(command):
    sounds = [("mono", np.zeros((9600, 1), np.int32))]
    clip = source("in.mkv", code="10:00:00:00", times=[3, 4, 6, 7, 8], sounds=sounds)
    assert open_clip(clip, start="10:00:00:03").first == 2
    command("in.mkv box --start 2 --matte m.mov")
    assert timecode_of("m.mov") == "10:00:00:03"


def test_a_timecode_track_may_be_slower_than_the_video(command):
    clip = source("in.mov", count=8, rate=50, code="00:00:00:00")
    data = bytearray(clip.read_bytes())
    place = data.index(b"tmcd", data.rindex(b"stsd")) + 20
    data[place : place + 9] = struct.pack(">2IB", 25, 1, 25)
    clip.write_bytes(data)
    assert open_clip(clip, start="00:00:00:02").first == 4
    command("in.mov box --start 5 --matte m.mov")
    assert timecode_of("m.mov") == "00:00:00:05"


def test_a_timecode_track_of_the_rounded_rate_counts_frames(command):
    clip = source("in.mov", count=1203, rate=Fraction(2997, 100), code="10:00:00:00")
    assert open_clip(clip, start="10:00:40:00").first == 1200
    command("in.mov box --start 1200 --matte m.mov")
    assert timecode_of("m.mov") == "10:00:40:00"


@pytest.mark.parametrize(
    ("rate", "wanted"), [(1, "10:00:13:0"), (10, "10:00:01:3"), (Fraction(25, 2), "10:00:01:00")]
)
def test_a_timecode_holds_at_low_rates(command, rate, wanted):
    source("in.mov", count=15, rate=rate, code="10:00:00:00")
    command(f"in.mov box --start {wanted} --matte m.mov")
    assert timecode_of("m.mov") == wanted and open_clip(Path("m.mov")).count == 2


def test_a_timecode_too_fast_for_a_mov_is_left_out_with_a_note(command):
    source("in.mkv", count=5, rate=500, code="10:00:00:498")
    said = command("in.mkv box --start 3 -o o.mp4 --matte m.mov --cutout c.webm").err
    assert ".mov holds no timecode" in said and ".mp4 holds no timecode" in said
    assert open_clip(Path("m.mov")).rate == 500 and timecode_of("c.webm") == "10:00:01:01"


def test_what_ffmpeg_refuses_is_refused_before_the_model_loads(command, scripted, monkeypatch):
    monkeypatch.setattr("losh.video_tool.predict.video.TRACK_RATES", range(1000), raising=False)
    source("in.mkv", rate=500, code="10:00:00:00")
    (line,) = command("in.mkv box --matte m.mov", 1).err.splitlines()
    assert "--matte m.mov" in line and not scripted.loads


def tagged(matrix, values, primaries=1):
    planes = np.empty((3, 48, 64), np.uint8)
    planes[:] = np.reshape(values, (3, 1, 1))
    with av.open("in.mkv", "w") as file:
        stream = file.add_stream("ffv1", 25, width=64, height=48, pix_fmt="yuv444p")
        context, frame = stream.codec_context, av.VideoFrame.from_ndarray(planes, "yuv444p")
        context.colorspace, context.color_primaries, context.color_range = matrix, primaries, 1
        context.open()
        file.mux([*stream.encode(frame), *stream.encode(None)])
    return Path("in.mkv")


@pytest.mark.parametrize("matrix", range(8, 18))
def test_a_video_of_any_matrix_is_read(command, matrix):
    clip = tagged(matrix, (126, 128, 128))
    said = command("in.mkv box -o o.mp4 --cutout c.mov").err
    assert ("colours may be off" in said) == (matrix > 9)
    for image in next(decode_video(clip)), next(open_clip(Path("c.mov")).frames()).image:
        assert np.abs(image[18, 30].astype(int) - 128).max() <= 2


@pytest.mark.parametrize(
    ("matrix", "primaries", "values"),
    [(8, 1, (118, 197, 128)), (12, 1, (148, 74, 64)), (12, 9, (143, 77, 63))],
)
def test_rare_matrices_give_the_true_colours(command, matrix, primaries, values):
    clip = tagged(matrix, values, primaries)
    command("in.mkv box --cutout c.mov")
    for path in clip, Path("c.mov"):
        assert np.abs(next(open_clip(path).frames()).image[18, 30] - np.array(GREEN)).max() <= 3
