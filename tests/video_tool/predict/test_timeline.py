"""Joined recordings and wrong times in MPEG's streams: picture and sound go on together."""

from fractions import Fraction
from itertools import product
from pathlib import Path

import av
import numpy as np
import pytest
from fixtures.made_sound import RATE, first_channel, sound_packets
from video_tool.predict.made_clips import frames_of, picture

from losh.core.media.decoding import decode_video, video_notes
from losh.video_tool.predict.clips import open_clip

VIDEO, SOUND = 0x100, 0x101


def recording(start=0, times=range(50), sound=2.0, kind="mpegts", silent=()):
    """Return a file's bytes: frames at `times` / 25 s after `start` s, and a tone in 0.5 to 1 s.

    Args:
        silent: whole seconds in which the track has no packets.
    """
    tone, _ = sound_packets("mp2", "stereo", 1)
    encoder = av.CodecContext.create("mp2", "w")
    encoder.sample_rate, encoder.layout, encoder.format = RATE, "stereo", "s16"
    frame = av.AudioFrame.from_ndarray(np.zeros((1, 4 * 1152), np.int16), "s16", "stereo")
    frame.sample_rate, frame.pts = RATE, 0
    quiet = bytes(encoder.encode(frame)[0])
    with av.open("recording", "w", format=kind, container_options={"max_delay": "700000"}) as file:
        video = file.add_stream("mpeg2video", 25, {"g": "12", "bf": "2"}, width=64, height=48)
        track, packets = file.add_stream("mp2", RATE, layout="stereo"), []
        file.start_encoding()
        for t in times:
            frame = av.VideoFrame.from_ndarray(picture(48, 64, t))
            frame.pts = 25 * (start + 1) + t
            packets += video.encode(frame)
        packets += video.encode(None)
        for n in range(round(sound * RATE / 1152)):
            if int(seconds := n * 1152 / RATE) not in silent:
                packet = av.Packet(tone[n % 40][0] if 0.5 <= seconds % 2 < 1 else quiet)
                packet.stream, packet.time_base = track, Fraction(1, RATE)
                packet.pts = packet.dts = (start + 1) * RATE + n * 1152
                packets.append(packet)
        file.mux(sorted(packets, key=lambda packet: packet.dts * packet.time_base))
    return Path("recording").read_bytes()


def flipped(data, stream, place, bit, field=0):
    """Flip a bit (22 to 29) of the time of showing (field 0) or decoding (1) of one packet."""
    packets = np.frombuffer(data, np.uint8).reshape(-1, 188).copy()
    is_first = (packets[:, 1] == 0x40 | stream >> 8) & (packets[:, 2] == stream & 0xFF)
    rows = [(row, bytes(packets[row]).index(b"\0\0\1", 4)) for row in np.flatnonzero(is_first)]
    row, header = [(row, at) for row, at in rows if not field or packets[row, at + 7] & 0x40][place]
    packets[row, header + 10 + 5 * field] ^= 1 << bit - 22
    return packets.tobytes()


def written(command, data, options="", name="in.ts"):
    """Return the seconds of a cut-out's frames, of its tones' beginnings, and of its sound."""
    Path(name).write_bytes(data)
    command(f"{name} box --cutout c.mov {options}")
    sound = np.abs(first_channel("c.mov").astype(float))
    loud = np.flatnonzero(sound > 4000)
    begins = loud[np.diff(loud, prepend=-RATE) > RATE / 4] / RATE
    return [float(t) for t, _ in frames_of(Path("c.mov"))], list(begins), len(sound) / RATE


def near(seconds):
    return pytest.approx(seconds, abs=0.08)


@pytest.mark.parametrize("starts", [(0, 0), (0, 3600), (3600, 0), (20, 0, 20, 20)])
def test_joined_recordings_play_one_after_the_other(command, starts):
    frames, tones, length = written(command, b"".join(map(recording, starts)))
    assert np.diff(frames) == pytest.approx([0.04] * (50 * len(starts) - 1))
    assert tones == near([2 * n + 0.5 for n in range(len(starts))])
    assert length == near(2 * len(starts))


def test_joined_program_streams_do_so_too(command):
    frames, tones, _ = written(command, recording(kind="vob") * 2, name="in.vob")
    assert frames == near([t / 25 for t in range(100)]) and tones == near([0.5, 2.5])


@pytest.mark.parametrize("sound", [1.5, 2.3])
def test_sound_of_another_length_than_its_video_is_in_time_after_a_join(command, sound):
    assert written(command, recording(sound=sound) * 3)[1] == near([0.5, 2.5, 4.5])


def test_a_part_after_a_join_has_its_sound(command):
    frames, tones, length = written(command, recording() * 3, "--start 4.2s")
    assert len(frames) == 45 and tones == near([0.3]) and length == near(1.8)


WRONG = (SOUND, 3, 0), (SOUND, -1, 0), (VIDEO, 20, 0), (VIDEO, 22, 0), (VIDEO, 7, 1)


@pytest.mark.parametrize(  # from a start at 94 s on, the bit makes a time earlier
    ("start", "stream", "place", "field"),
    [(0, SOUND, 0, 0), *((start, *one) for start in (0, 94) for one in WRONG)],
)
def test_one_wrong_time_moves_nothing(command, start, stream, place, field):
    whole = recording(start, range(100), 4)
    frames, tones, length = written(command, flipped(whole, stream, place, 23, field))
    assert frames == near([t / 25 for t in range(100)])
    assert tones == near([0.5, 2.5]) and length == near(4)


def test_a_pause_of_the_sound_or_of_the_picture_stays(command):
    tones = written(command, recording(0, range(425), 17, silent=range(2, 14)))[1]
    assert tones == near([0.5, 14.5, 16.5])
    times = [*range(25), *range(350, 375)]
    Path("in.ts").write_bytes(recording(0, times, 15))
    clip = open_clip(Path("in.ts"))
    assert [float(t * clip.time_base) for t in clip.times()] == near([t / 25 for t in times])


def paused(name, times, codec="libx264", options=None, sound=(), start=0):
    """Write frames at `times` / 25 s after `start` s, with sound during the seconds `sound`."""
    tone, _ = sound_packets("mp2", "stereo", 1)
    kind = "m4v" if name.endswith(".m4v") else None
    with av.open(name, "w", format=kind) as file:
        video = file.add_stream(codec, 25, options, width=64, height=48)
        track, packets = file.add_stream("mp2", RATE, layout="stereo") if sound else None, []
        file.start_encoding()
        for n, t in enumerate(times):
            frame = av.VideoFrame.from_ndarray(picture(48, 64, n))
            frame.pts = 25 * start + t
            packets += video.encode(frame)
        packets += video.encode(None)
        if name.endswith(".ogv"):  # Ogg stores when a frame ends
            for packet, duration in zip(packets, np.diff(times), strict=False):
                packet.duration = duration
        for n in range(round(max(sound, default=-1) + 1) * RATE // 1152):
            if n * 1152 // RATE in sound:
                packets.append(packet := av.Packet(tone[n % 40][0]))
                packet.stream, packet.time_base = track, Fraction(1, RATE)
                packet.pts = packet.dts = start * RATE + n * 1152
        file.mux(sorted(packets, key=lambda packet: packet.dts * packet.time_base))
    return Path(name)


def places(path):
    """Return the times of a clip's frames in 25ths of a second, from the first."""
    clip = open_clip(path)
    assert not clip.notes
    return [round((t - clip.times()[0]) * clip.time_base * 25, 1) for t in clip.times()]


def with_still(before, count=50):
    """Return the times of frames with 15 s more after the first `before`."""
    return [t + 375 * (t >= before) for t in range(count)]


B_FRAMES = {"x264-params": "bframes=3:b-adapt=0:scenecut=0:keyint=24"}
CODECS = ("libx264", B_FRAMES), ("mpeg2video", {"bf": "2"})


@pytest.mark.parametrize("before", [25, 49])
@pytest.mark.parametrize(
    ("name", "codec", "options"), [("a.ogv", "libvpx", None), ("a.m4v", "mpeg4", {"bf": "2"})]
)
def test_a_still_stays_in_other_formats_than_mpegs_streams(scripted, name, codec, options, before):
    assert places(paused(name, with_still(before), codec, options)) == with_still(before)


@pytest.mark.parametrize(("codec", "options"), CODECS)
@pytest.mark.parametrize("before", [1, 2, 24, 25, 26, 40, 49])
def test_a_pause_among_b_frames_is_closed_evenly_or_stays_whole(scripted, codec, options, before):
    times = with_still(before)
    assert places(paused("silent.ts", times, codec, options, start=20)) == [*range(50)]
    assert places(paused("heard.ts", times, codec, options, range(17), start=20)) == times


def test_pauses_in_a_row_and_after_a_join_are_closed(scripted):
    times = [0, *range(400, 420), 800, 1200, 1600, *range(2000, 2026)]
    one = paused("one.ts", times, options=B_FRAMES, start=20).read_bytes()
    Path("two.ts").write_bytes(2 * one)
    assert places(Path("two.ts")) == [*range(100)]


def test_sound_that_pauses_with_the_picture_goes_on_with_it(command):
    data = paused("a.ts", with_still(50, 100), options=B_FRAMES, sound=(0, 18), start=20)
    frames, tones, _ = written(command, data.read_bytes())
    assert np.diff(frames) == pytest.approx([0.04] * 99) and tones == near([0, 3])


def part(start, pid=VIDEO, tracks=1, codec="mpeg2video", program=1):
    """Return 8 s of a transport stream: more than FFmpeg reads when it opens a file."""
    tone, _ = sound_packets("mp2", "stereo", 1)
    options = {"mpegts_start_pid": str(pid), "mpegts_service_id": str(program)}
    options["muxrate"] = "400000"  # it also reads the last 250 kB
    with av.open("part.ts", "w", container_options=options) as file:
        video = file.add_stream(codec, 25, {"bf": "2"}, width=64, height=48)
        sounds, packets = [file.add_stream("mp2", RATE, layout="stereo") for _ in range(tracks)], []
        file.start_encoding()
        for t in range(200):
            frame = av.VideoFrame.from_ndarray(picture(48, 64, t))
            frame.pts = 25 * (start + 1) + t
            packets += video.encode(frame)
        packets += video.encode(None)
        for track, n in product(sounds, range(8 * RATE // 1152)):
            if n % 80 < 20:
                packets.append(packet := av.Packet(tone[n % 40][0]))
                packet.stream, packet.time_base = track, Fraction(1, RATE)
                packet.pts = packet.dts = (start + 1) * RATE + n * 1152
        file.mux(sorted(packets, key=lambda packet: packet.dts * packet.time_base))
    return Path("part.ts").read_bytes()


@pytest.mark.parametrize(
    ("tracks", "middle", "frames", "left_out"),
    [
        (1, {"tracks": 2}, 600, ["sound track"]),
        (0, {"tracks": 1}, 600, ["sound track"]),
        (0, {"tracks": 0, "pid": 0x200, "codec": "libx264"}, 400, ["another video"]),
        (1, {"pid": 0x200, "program": 2}, 400, ["another video", "sound track"]),
    ],
)
def test_a_track_that_begins_midway_gets_a_note(scripted, tracks, middle, frames, left_out):
    path = Path("in.ts")
    path.write_bytes(part(0, tracks=tracks) + part(8, **middle) + part(16, tracks=tracks))
    assert sum(1 for _ in decode_video(path)) == frames
    clip, notes = open_clip(path), video_notes(path)
    assert clip.count == frames and float(clip.times()[-1] * clip.time_base) == near(24)
    assert clip.notes == [f"{path} {note}" for note in notes]
    assert all(what in note for what, note in zip(left_out, notes, strict=True))


@pytest.mark.integration
@pytest.mark.parametrize("parts", [2, 3])
def test_a_joined_recording_with_other_pids_is_read_with_its_sound(command, parts):
    data = b"".join(part(0, VIDEO << n % 2) for n in range(parts))
    frames, tones, _ = written(command, data, f"--start {7.96 * (parts - 1) - 0.2:.2f}s")
    assert np.diff(frames) == pytest.approx([0.04] * 204)
    assert tones[-4:] == near([0.2 + 1.92 * n for n in range(1, 5)])
    Path("one.ts").write_bytes(part(0))
    one = list(decode_video(Path("one.ts")))
    assert np.array_equal(list(decode_video(Path("in.ts"))), one[:-1] * (parts - 1) + one)
    (note,) = video_notes(Path("in.ts"))
    assert "last picture" in note
