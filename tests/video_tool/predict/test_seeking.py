"""Reading a clip from any frame on, and opening a part of it, give the frames of a whole read."""

from fractions import Fraction
from itertools import islice
from types import SimpleNamespace

import av
import numpy as np
import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.tiny_training import SHARED
from PIL import Image

from losh.core.media.decoding import VideoDecoder
from losh.core.media.videos import StoredVideo
from losh.video_tool.predict.clips import ArrayClip, open_clip

CASES = SHARED / "field_cases"
COUNT, GOP = 42, 12
X264 = "keyint=12:min-keyint=12:scenecut=0:bframes=3:b-adapt=0"
B_FRAMES = {"x264-params": X264}
MPEG = {"g": "12", "bf": "2"}
KINDS = {  # name: codec, pixels, options
    "b_frames.mp4": ("libx264", "yuv420p", B_FRAMES),
    "b_frames.mkv": ("libx264", "yuv420p", B_FRAMES),
    "b_frames.ts": ("libx264", "yuv420p", B_FRAMES),
    "b_frames.avi": ("libx264", "yuv420p", B_FRAMES),
    "bare.h264": ("libx264", "yuv420p", B_FRAMES),
    "variable_rate.mp4": ("libx264", "yuv420p", B_FRAMES),
    "edit_list.mp4": ("libx264", "yuv420p", B_FRAMES),
    "still.mp4": ("libx264", "yuv420p", B_FRAMES),
    "open_gop.mp4": ("libx264", "yuv420p", {"x264-params": f"{X264}:open-gop=1"}),
    "open_gop.mov": ("libx265", "yuv420p10le", {"x265-params": f"{X264}:log-level=none"}),
    "vp9.webm": ("libvpx-vp9", "yuv420p", {"g": "12", "cpu-used": "8"}),
    "mpeg2.ts": ("mpeg2video", "yuv420p", MPEG),
    "mpeg4.avi": ("mpeg4", "yuv420p", MPEG),
    "mjpeg.avi": ("mjpeg", "yuvj420p", {}),
    "raw.avi": ("rawvideo", "bgr24", {}),
}
AWKWARD = {
    "intra_refresh.mp4": ("libx264", "yuv420p", {"x264-params": "keyint=12:intra-refresh=1"}),
    "a.gif": ("gif", "rgb8", {}),
    "joined.ts": ("libx264", "yuv420p", B_FRAMES),
    "headless.ts": ("libx264", "yuv420p", B_FRAMES),
}


def pictures(count=COUNT):
    texture = np.random.default_rng(0).integers(0, 255, (12, 40 + count, 3), "u1")
    texture = texture.repeat(4, 0).repeat(4, 1)
    return np.stack([texture[:, 3 * t : 3 * t + 64] for t in range(count)])


def write(folder, name, count=COUNT):
    codec, pixels, options = (KINDS | AWKWARD)[name]
    path = folder / name
    with av.open(str(path), "w") as container:
        stream = container.add_stream(codec, rate=25, options=options)
        stream.cctx.height, stream.cctx.width, stream.cctx.pix_fmt = 48, 64, pixels
        for t, image in enumerate(pictures(count)):
            frame = av.VideoFrame.from_ndarray(image * ("still" not in name), "rgb24")
            frame.pts = t + t * t // 20 * ("variable" in name) - 5 * ("edit_list" in name)
            frame.time_base = Fraction(1, 25)
            container.mux(stream.encode(frame))
        container.mux(stream.encode(None))
    data = path.read_bytes()
    if name == "joined.ts":  # its times begin again
        path.write_bytes(data * 2)
    if name == "headless.ts":  # a recording that begins between key frames
        path.write_bytes(data[len(data) // 188 // 8 * 188 :])
    return path


def seen(frames):
    return [
        (frame.pts, frame.duration, frame.name, hash(frame.image.tobytes())) for frame in frames
    ]


def assert_reads_alike(path):
    clip = open_clip(path)
    whole = seen(clip.frames())
    assert len(whole) == clip.count and list(clip.times()) == [frame[0] for frame in whole]
    for start in (1, 11, 12, 13, 23, 24, 35, clip.count - 1, clip.count, clip.count + 1):
        assert seen(islice(clip.frames(start), 4)) == whole[start : start + 4], start
    assert seen(clip.frames(clip.count // 2)) == whole[clip.count // 2 :]
    for start in (clip.count // 4, clip.count * 2 // 3):
        seconds = f"{float(whole[start][0] * clip.time_base) - 1e-6:f}s"
        for part in (open_clip(path, start=start), open_clip(path, None, seconds, start + 20)):
            wanted = whole[start : start + part.count]
            assert part.first == start and part.count >= min(20, clip.count - start)
            assert seen(part.frames()) == wanted and seen(part.frames(15)) == wanted[15:]
            assert part.notes == clip.notes or clip.damage


@pytest.fixture
def decoded(monkeypatch):
    """Count the frames that are decoded."""
    frames, decode = [], VideoDecoder.decode

    def counted(self, packets):
        for frame in decode(self, packets):
            frames.append(1)
            yield frame

    monkeypatch.setattr(VideoDecoder, "decode", counted)
    return frames


@pytest.mark.parametrize("name", KINDS | AWKWARD)
def test_a_seek_gives_the_frames_of_a_whole_read(tmp_path, name):
    assert_reads_alike(write(tmp_path, name))


@pytest.mark.parametrize("name", ["plain", "cover_art_first", "hdr_pq", "trimmed_with_edit_list"])
def test_so_it_does_in_files_from_the_field(name):
    if not CASES.is_dir():
        pytest.skip(f"{CASES} is not here")
    assert_reads_alike(CASES / f"{name}.mp4")


@pytest.mark.parametrize("name", KINDS)
def test_reading_backwards_in_blocks_decodes_a_frame_at_most_twice(tmp_path, name, decoded):
    clip = open_clip(write(tmp_path, name, 150))
    decoded.clear()
    for start in range(135, -1, -15):
        assert len(list(islice(clip.frames(start), 15))) == min(15, clip.count - start)
    assert len(decoded) < 2 * clip.count


@pytest.mark.parametrize("name", sorted(KINDS.keys() - {"b_frames.avi", "bare.h264", "raw.avi"}))
def test_only_the_part_is_decoded(tmp_path, name, decoded):
    part = open_clip(write(tmp_path, name, 150), start=100, end=105)
    assert len(list(part.frames())) == 5 and len(decoded) < 2 * (GOP + 5) + 5


def test_a_key_frame_that_decodes_otherwise_is_not_trusted(tmp_path):
    clip = open_clip(write(tmp_path, "b_frames.mp4"))
    whole, keys = seen(clip.frames()), clip._index.keys
    keys[1] = type(keys[1])(**vars(keys[2]) | {"number": keys[1].number})
    assert seen(clip.frames(30)) == whole[30:]


def test_frames_after_damage_keep_their_numbers(tmp_path):
    path = write(tmp_path, "mjpeg.avi")
    with av.open(str(path)) as container:
        lost = next(islice(container.demux(), 20, None))
    data = bytearray(path.read_bytes())
    data[lost.pos : lost.pos + lost.size] = bytes(lost.size)
    path.write_bytes(data)
    clip = open_clip(path)
    assert clip.count == COUNT - 1 and seen(clip.frames(35)) == seen(clip.frames())[35:]
    assert "damaged at frame" in open_clip(path, start=15, end=30).notes[0]
    assert not open_clip(path, end=10).notes


def clips(folder):
    images = [Image.fromarray(image) for image in pictures(8)]
    for t, image in enumerate(images):
        image.save(folder / f"{t}.png")
    (folder / "more").mkdir()
    images[0].save(folder / "more/a.webp", save_all=True, append_images=images[1:], duration=100)
    return [folder, folder / "more/a.webp"]


def test_every_kind_of_clip_starts_anywhere_and_is_cut(tmp_path):
    array = ArrayClip(pictures(8))
    assert seen(array.frames(5)) == seen(array.frames())[5:]
    for path in clips(tmp_path):
        whole = seen(open_clip(path).frames())
        assert seen(open_clip(path).frames(5)) == whole[5:]
        for start, end in [(2, 6), ("2", "0.6s"), ("0.15", "0:00.55")]:
            part = open_clip(path, start=start, end=end)
            assert (part.first, part.count, seen(part.frames())) == (2, 4, whole[2:6])
        assert seen(part.frames(3)) == whole[5:6] and not seen(part.frames(5))
        assert seen(open_clip(path, start=4, end=99).frames()) == whole[4:]
    assert [frame.name for frame in open_clip(tmp_path, start=6).frames()] == ["6", "7"]


def test_a_stored_video_reads_no_earlier_frame():
    store = SimpleNamespace(videos={"v": {"stored": [3, 4, 9]}}, frame=lambda _, t: read.append(t))
    read = []
    assert len(list(StoredVideo(store, "v").frames(1))) == 2 and read == [4, 9]


@pytest.mark.parametrize(
    ("start", "end", "words"),
    [
        ("8", None, ["--start is frame 8", "ends with frame 7"]),
        ("1:00:00", None, ["--start is 3600 s"]),
        (3, 3, ["no frame from frame 3 to before frame 3", "--end"]),
        (5, "0.1s", ["no frame"]),
        (None, 0, ["no frame"]),
        *[(bad, None, ["--start", "1.5s"]) for bad in (-1, "", "1e9", "nan", "1,5", "1::2", "²")],
        (None, "end", ["--end is 'end'"]),
    ],
)
def test_a_range_without_frames_is_one_line(tmp_path, start, end, words):
    with one_line_error(*words):
        open_clip(write(tmp_path, "b_frames.mp4", 8), start=start, end=end)
    with one_line_error(*words):
        open_clip(clips(tmp_path)[0], start=start, end=end)
