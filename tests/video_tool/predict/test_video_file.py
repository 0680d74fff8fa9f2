"""What is written plays everywhere, with the clip's times and sound."""

from fractions import Fraction
from pathlib import Path

import av
import numpy as np
import pytest
from video_tool.predict.made_clips import frames_of, loudness, picture, write_clip

from losh.video_tool.predict.clips import ArrayClip, open_clip
from losh.video_tool.predict.video import video_writer


def rewrite(source: Path, out: Path) -> list[str]:
    clip = open_clip(source)
    with video_writer(out, clip) as writer:
        for frame in clip.frames():
            writer.write(frame.image, frame)
    return writer.notes


@pytest.mark.parametrize(("codec", "rate"), [("aac", 44100), ("pcm_s16le", 6000)])
def test_times_and_sound_stay(tmp_path, codec, rate):
    times = [0, 40, 45, 200, 210, 900]
    pictures = [picture(32, 48, t) for t in range(6)]
    source = write_clip(tmp_path / "in.mkv", pictures, times, Fraction(1, 1000), codec, rate)
    assert rewrite(source, tmp_path / "out.mp4") == []
    found = frames_of(tmp_path / "out.mp4")
    assert [time for time, _ in found] == [Fraction(t, 1000) for t in times]
    name, seconds, strength = loudness(tmp_path / "out.mp4")
    assert name == "aac" and seconds == pytest.approx(0.901, abs=0.06) and strength > 0.1
    with av.open(str(tmp_path / "out.mp4")) as container:
        assert container.duration / 1e6 == pytest.approx(0.94, abs=0.05)


def test_any_player_shows_it(tmp_path):
    clip = ArrayClip(np.stack([picture(33, 47, t) for t in range(4)]), 12.5)
    with video_writer(tmp_path / "out.mp4", clip) as writer:
        for frame in clip.frames():
            writer.write(frame.image, frame)
    with av.open(str(tmp_path / "out.mp4")) as container:
        stream = container.streams.video[0]
        assert stream.codec_context.name == "h264" and stream.cctx.pix_fmt == "yuv420p"
        assert (stream.cctx.height, stream.cctx.width) == (34, 48)
        assert stream.average_rate == Fraction(25, 2)
        assert float(stream.duration * stream.time_base) == pytest.approx(4 / 12.5)
    data = (tmp_path / "out.mp4").read_bytes()
    assert data.index(b"moov") < data.index(b"mdat")  # it begins to play before it is all there
    shown, stored = frames_of(tmp_path / "out.mp4")[0][1], picture(33, 47, 0)
    for place in ((4, 4), (4, 40), (30, 2)):  # red, blue, the green bar
        assert np.abs(shown[place].astype(int) - stored[place]).max() < 16


def test_nothing_stays_of_a_video_that_was_not_finished(tmp_path):
    source = write_clip(tmp_path / "in.mp4", [picture(32, 48, t) for t in range(5)], sound="aac")
    before = set(tmp_path.iterdir())
    clip = open_clip(source)
    with pytest.raises(KeyboardInterrupt), video_writer(tmp_path / "out.mp4", clip) as writer:
        for frame in clip.frames():
            writer.write(frame.image, frame)
        raise KeyboardInterrupt
    assert set(tmp_path.iterdir()) == before
