"""Mattes and cut-outs, read back and compared with the masks; inverses; a full disk."""

import json
import resource
import signal
import tracemalloc
from fractions import Fraction
from pathlib import Path

import av
import numpy as np
import pytest
from fixtures.scripted_model import known_mask
from PIL import Image
from video_tool.predict.made_clips import loudness, picture, write_clip

from losh.video_tool.predict.clips import open_clip

SIZE, TIMES = (48, 64), [0, 40, 45, 200]
BOTH = "'the ring' 'the box'"


@pytest.fixture(autouse=True)
def clip(scripted):
    pictures = [picture(*SIZE, t) for t in range(4)]
    return write_clip(Path("in.mkv"), pictures, TIMES, Fraction(1, 1000), "aac")


def union(*sentences, size=SIZE, count=4):
    return np.array([sum(known_mask(s, size, t) for s in sentences) > 0 for t in range(count)])


def read(path):
    """Return the times in ms and the RGBA frames of a video, or of a folder of PNGs."""
    if Path(path).is_dir():
        files = sorted(Path(path).iterdir())
        return TIMES, np.stack([Image.open(file).convert("RGBA") for file in files])
    with av.open(path) as file:
        packets = list(file.demux(video=0))
        # FFmpeg's own VP9 decoder drops the alpha.
        is_vp9 = path.endswith(".webm")
        decoder = av.CodecContext.create("libvpx-vp9", "r") if is_vp9 else file.streams.video[0]
        frames = [frame for packet in packets for frame in decoder.decode(packet)]
        times = [1000 * packet.pts * packet.time_base for packet in packets if packet.size]
        return times, np.stack([frame.to_ndarray(format="rgba") for frame in frames])


@pytest.mark.parametrize("path", ["m.mp4", "m.mov", "m.webm", "m"])
def test_a_matte_is_the_union_of_the_masks_at_the_clips_times(command, path):
    for _ in range(2):  # its own output needs no --overwrite
        command(f"in.mkv {BOTH} --matte {path}")
    times, frames = read(path)
    assert times == TIMES
    assert np.abs(frames[..., :3] - 255.0 * union("ring", "box")[..., None]).max() < 16


@pytest.mark.parametrize(("path", "sound"), [("c.mov", "pcm_s16le"), ("c.webm", "opus"), ("c", "")])
def test_a_cutout_has_the_masks_as_alpha_and_the_clips_colours(command, clip, path, sound):
    for _ in range(2):
        command(f"in.mkv {BOTH} --cutout {path}")
    (times, frames), masks = read(path), union("ring", "box")
    assert times == TIMES and np.abs(frames[..., 3] - 255.0 * masks).max() < 24
    shown = np.stack([frame.image for frame in open_clip(clip).frames()]).astype(float)
    assert np.median(np.abs(frames[..., :3] - shown)[masks].max(1)) < 4
    assert np.median(frames[..., :3][~masks]) < 2, "what was cut away is not in the file"
    if sound:
        name, seconds, strength = loudness(Path(path))
        assert name == sound and seconds == pytest.approx(0.2, abs=0.06) and strength > 0.1


@pytest.mark.parametrize("option", ["matte m.mp4", "matte m.mov", "cutout c.mov", "cutout c.webm"])
def test_odd_sides_stay(command, option):
    Path("odd").mkdir()
    for t, width in enumerate((63, 64)):  # a folder's images may differ by a pixel
        Image.fromarray(picture(47, width, t)).save(f"odd/{t}.png")
    command(f"odd ring --{option} -o o.mp4")
    found = read(option.split()[1])[1][..., 3 if "cutout" in option else 0] > 127
    assert found.shape == (2, 47, 63) and (found[0] == known_mask("ring", (47, 63), 0)).all()


@pytest.mark.parametrize("path", ["c.mov", "c.webm"])
def test_a_part_keeps_its_frame_numbers_and_has_its_own_sound(command, path):
    write_clip(Path("long.mp4"), [picture(*SIZE, t) for t in range(75)], sound="aac")
    said = command(
        f"long.mp4 ring ghost --start 2s --end 60 --cutout {path} --masks m --rle r.json"
    )
    assert "frames 50 to 59" in said.err
    assert sorted(int(file.stem) for file in Path("m/1").iterdir()) == [*range(50, 60)]
    first = json.loads(Path("r.json").read_text())["frames"][0]
    assert (first["frame"], first["time"]) == (50, 2.0)
    times, frames = read(path)
    assert times == [*range(0, 400, 40)]
    assert np.array_equal(frames[..., 3] > 127, union("ring", count=60)[50:])
    _, seconds, strength = loudness(Path(path))
    assert seconds == pytest.approx(0.4, abs=0.05) and strength > 0.1


def test_a_picture_gives_pictures(command):
    Image.fromarray(photo := picture(*SIZE, 0)).save("photo.png")
    for _ in range(2):
        command("photo.png ring --cutout c.png --matte m.png -o o.jpg")
    (mask,), cutout = union("ring", count=1), np.asarray(Image.open("c.png"))
    assert (np.asarray(Image.open("m.png")) == 255 * mask).all()
    assert (cutout[..., 3] == 255 * mask).all() and (cutout[mask][:, :3] == photo[mask]).all()
    assert Image.open("o.jpg").format == "JPEG" and Image.open("o.jpg").width == 64


@pytest.mark.parametrize(
    ("words", "asked", "wanted"),
    [
        (f"{BOTH} --invert", ["the ring", "the box"], [~union("ring", "box")]),
        ("'everything except the ring'", ["the ring"], [~union("ring")]),
        ("'everything except the ring' --invert", ["the ring"], [union("ring")]),
        (
            f"'the background' {BOTH}",
            ["the ring", "the box"],
            [~union("ring", "box"), union("ring"), union("box")],
        ),
        ("'the background'", ["all people and all animals"], [~union("box")]),
        ("'all but the background'", ["all people and all animals"], [union("box")]),
    ],
)
def test_inverses(command, scripted, words, asked, wanted):
    command(f"in.mkv {words} --masks m --scores s.json --model losh_sam2")
    folders = ["m"] if len(wanted) == 1 else ["m/1", "m/2", "m/3"]
    assert np.array_equal([read(folder)[1][..., 0] > 0 for folder in folders], wanted)
    assert scripted.asked == asked
    assert len(json.loads(Path("s.json").read_text())["expressions"]) == len(wanted)


def test_quality_and_chooser_reach_the_model(command, scripted):
    command("in.mkv ring --masks m --quality best --chooser rules")
    params = scripted.settings.zero_shot_params()
    assert (params.quality, params.chooser) == ("best", "rules")


def test_a_model_that_knows_no_foreground_names_the_option(command, scripted):
    said = command("in.mkv 'the background' --masks m --model hf://our/shapes")
    assert "--invert" in said.out and scripted.asked == ["the background"]


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ("--cutout c.mp4", "transparency"),
        ("--cutout c.png", "4 frames"),
        ("--matte m.avi", ".mov"),
        ("-o c.mov", "--cutout"),
        ("--matte m --cutout m/c.mov", "conflicts"),
        ("--masks m --start 4", "ends with frame 3"),
        ("--masks m --start 0.1s --end 2", "no frame"),
        ("--masks m --start 2 --box 1:0,0,9,9", "2 to 3"),
        ("--masks m --chooser rules --model sam3", "losh_sam2"),
        ("--yolo .", "overwrite the clip"),
        ("--dataset d --invert", "everything except"),
        ("--masks m --polygons", "--coco"),
        ("--yolo y --class a --class b", "once for each"),
        ("--coco {sentence}.json", "--matte"),
        ("--matte {sentence}.mp4 --invert", "one mask"),
        ("--matte {sentence}.mov --cutout ring.mov", "conflicts"),
        ("--masks m --key-frames 0", "key_frames"),
    ],
)
def test_a_wrong_output_is_one_line_before_any_work(command, scripted, clip, options, named):
    (line,) = command(f"in.mkv ring {options}", 1).err.splitlines()
    assert named in line and not scripted.loads and list(Path().iterdir()) == [clip]


@pytest.mark.parametrize(
    "option",
    ["-o o.mp4", "--cutout c.mov", "--cutout c.webm", "--coco c.json", "--yolo y", "--dataset d"],
)
def test_a_full_disk_is_one_line_and_leaves_no_output(command, clip, option):
    """No file may grow beyond 600 bytes; each of the masks is smaller."""
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    handler = signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
    resource.setrlimit(resource.RLIMIT_FSIZE, (600, limits[1]))
    try:
        said = command(f"in.mkv {BOTH} --masks m {option}", 1)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
        signal.signal(signal.SIGXFSZ, handler)
    (line,) = said.err.splitlines()
    assert "cannot be written" in line and list(Path().iterdir()) == [clip]


def test_a_dataset_gets_a_copy_of_the_video_which_dvc_may_protect(command, clip):
    command(f"in.mkv {BOTH} --dataset d")
    copy = Path("d/videos/in.mkv")
    assert copy.read_bytes() == clip.read_bytes() and not copy.samefile(clip)


def test_memory_stays_flat_at_ten_times_the_frames(command, monkeypatch):
    monkeypatch.setattr("losh.video_tool.predict.clips.KEPT_BYTES", 0)  # as for a long clip
    peaks = []
    for count in (2, 3, 20, 200):  # two runs import: the second reads the dataset's table
        write_clip(Path(f"{count}.mp4"), [picture(*SIZE, t) for t in range(count)])
        tracemalloc.start()
        command(f"{count}.mp4 {BOTH} --rle r.json --coco c.json --cutout c.mov --dataset d")
        peaks.append(tracemalloc.get_traced_memory()[1])
        tracemalloc.stop()
    assert peaks[3] - peaks[2] < 100_000
