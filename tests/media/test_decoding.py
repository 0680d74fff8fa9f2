"""Video files as capture cards and old tools write them, through both readers."""

import gc
from fractions import Fraction

import av
import numpy as np
import pytest
from fixtures.dataset_fixtures import one_line_error

from losh.media.decoding import decode_video
from losh.predict.clips import open_clip


def write_video(path, slots, codec="mjpeg", pixels="yuvj420p", last=1, options=None):
    """Write noise at these time slots; the last picture stays for `last` of them."""
    noise = np.random.default_rng(0)
    with av.open(str(path), "w") as container:
        container.metadata["title"] = "cafe"
        stream = container.add_stream(codec, rate=25, options=options)
        stream.height, stream.width, stream.pix_fmt = 48, 64, pixels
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
