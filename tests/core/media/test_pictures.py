"""Deep pictures and TIFFs: a file is read as its folder is, alike in training and prediction."""

import cv2
import numpy as np
import pytest
import tifffile
from fixtures.crowds import contrast, discs, recorded, save
from fixtures.dataset_fixtures import one_line_error
from PIL import Image

from losh.core.media.pictures import read_image, read_labels
from losh.data.datasets.folder import read_frames
from losh.video_tool.predict.clips import open_clip

LABELS = discs()
MOMENTS = np.stack([np.roll(LABELS, 8 * t, 0) for t in range(5)])


def images(path):
    return [frame.image for frame in open_clip(path).frames()]


@pytest.mark.parametrize(
    ("name", "low", "high", "dtype", "options"),
    [
        ("a.png", 100, 900, "u2", {}),
        ("a.tif", 32900, 33100, "u2", {"byteorder": ">"}),
        ("a.tif", -900, -100, "i2", {"compression": "zlib"}),
        ("a.tif", 1e-6, 8e-6, "f4", {"bigtiff": True}),
        ("a.tif", 2e5, 3e6, "f8", {}),
        ("a.tif", 4e9, 4e9 + 200, "u4", {"tile": (32, 32)}),
        ("a.tif", 15, 190, "u1", {"tile": (32, 32)}),
    ],
)
def test_a_file_is_read_as_its_folder_is_and_as_in_training(
    tmp_path, name, low, high, dtype, options
):
    path = save(tmp_path / name, recorded(LABELS, low, high, dtype), **options)
    (alone,) = images(path)
    assert contrast(alone, LABELS) > 170
    trained = [next(read_frames(*place))[0] for place in ((path, []), (tmp_path, [name]))]
    for other in (*images(tmp_path), *trained, read_image(path)):
        assert np.array_equal(other, alone)
    assert bool(open_clip(path).notes) == (dtype != "u1")


@pytest.mark.parametrize(
    ("place", "value"),
    [
        (np.s_[60::3, ::7], 65535),  # hot pixels
        (np.s_[60:68, 40:48], 65535),  # dust
        (np.s_[-12:], -9999),  # a filled border
        (np.s_[-12:], np.nan),
    ],
)
def test_outliers_do_not_set_the_limits(tmp_path, place, value):
    values = recorded(LABELS, 100, 350, "f4")
    values[place] = value
    assert contrast(images(save(tmp_path / "a.tif", values))[0], LABELS) > 200


def test_a_rare_object_sets_the_limits_and_noise_does_not(tmp_path):
    labels = discs(1, (400, 400))
    (rare,) = images(save(tmp_path / "a.png", recorded(labels, 100, 900, "u2")))
    (empty,) = images(save(tmp_path / "b.png", recorded(0 * labels, 100, 900, "u2")))
    assert contrast(rare, labels) > 200 and np.median(rare) < 15 and np.median(empty) < 40


def test_a_clip_that_brightens_is_stretched_as_a_whole(tmp_path):
    frames = np.stack([recorded(LABELS, 100, high, "u2") for high in (500, 900)])
    for t, frame in enumerate(frames):
        save(tmp_path / f"frames/{t}.png", frame)
    faded, bright = images(save(tmp_path / "a.tif", frames))
    assert contrast(faded, LABELS) == pytest.approx(contrast(bright, LABELS) / 2, abs=3)
    assert np.array_equal(images(tmp_path / "frames"), [faded, bright])


def test_a_deep_photo_keeps_its_colours(tmp_path):
    photo = np.dstack([recorded(LABELS, 9000, high, "u2") for high in (50000, 30000, 20000)])
    assert np.array_equal(images(save(tmp_path / "a.tif", photo))[0], photo >> 8)


@pytest.mark.parametrize(
    ("axes", "options", "note"),
    [
        ("TYX", {"imagej": True}, ""),
        ("TYX", {"imagej": True, "truncate": True}, ""),
        ("TYX", {"compression": "zlib", "metadata": None}, ""),
        ("ZYX", {"imagej": True}, "read as frames"),
        ("TCYX", {"imagej": True}, "2 channels"),
        ("CTYX", {"ome": True, "compression": "zlib"}, "2 channels"),
        ("TZCYX", {"ome": True}, "2 planes"),
        ("TYXC", {"metadata": {}}, "2 channels"),  # an array that was saved without its axes
        ("TCYX", {"metadata": {}}, "2 channels"),
        ("YXT", {}, ""),
    ],
)
def test_pages_are_frames_in_any_order_of_axes(tmp_path, axes, options, note):
    time = "T" if "T" in axes else "Z"
    values, named = recorded(MOMENTS), f"{time}YX"
    for axis in {*axes} - {*named}:  # the objects are in the last channel or plane
        values, named = np.stack([0 * values, values]), axis + named
    values = values.transpose([named.index(axis) for axis in axes])
    path = save(tmp_path / "a.tif", values, **{"metadata": {"axes": axes}} | options)
    clip = open_clip(path, rate=2)
    assert (clip.count, clip.size, clip.rate) == (5, LABELS.shape, 2)
    assert note in " ".join(clip.notes) and bool(note) == bool(clip.notes)
    assert all(contrast(*pair) > 170 for pair in zip(images(path), MOMENTS, strict=True))
    assert np.array_equal([frame for frame, _ in read_frames(path, [])], images(tmp_path))
    assert np.array_equal(next(open_clip(path, start=3).frames()).image, images(path)[3])


def test_colour_pages_are_frames_and_no_channels(tmp_path):
    frames = np.stack([recorded(MOMENTS, 15, high) for high in (190, 90, 40)], -1)
    assert np.array_equal(images(save(tmp_path / "a.tif", frames, imagej=True)), frames)


def test_frames_that_were_appended_are_one_video_and_a_thumbnail_is_named(tmp_path):
    for frame in (*recorded(MOMENTS), np.zeros((8, 8), "u1")):
        save(tmp_path / "a.tif", frame, append=True)
    clip = open_clip(tmp_path / "a.tif")
    assert clip.count == 5 and "another size" in clip.notes[0]
    assert contrast(images(tmp_path / "a.tif")[4], MOMENTS[4]) > 170


@pytest.mark.parametrize("count", [2, 3, 4, 5, 7])
@pytest.mark.parametrize("axis", [0, 2])
def test_a_faint_last_channel_is_seen(tmp_path, count, axis):
    others = [recorded(0 * LABELS, 30000, 60000, "u2")] * (count - 1)
    values = np.stack([*others, recorded(LABELS, 100, 300, "u2")], axis)
    options = {"planarconfig": "separate", "photometric": "minisblack"} if axis == 0 else {}
    path = save(tmp_path / "a.tif", values, **options)
    assert contrast(images(path)[0], LABELS) > 170
    assert (f"{count} channels" in open_clip(path).notes[-1]) == ((count, axis) != (3, 2))


@pytest.mark.parametrize("dtype", ["u1", "u2", "i4", "f4"])
def test_lzw_is_read(tmp_path, dtype):
    first, *others = map(Image.fromarray, MOMENTS.astype(dtype))
    first.save(tmp_path / "a.tif", compression="tiff_lzw", save_all=True, append_images=others)
    assert np.array_equal([*read_labels(tmp_path / "a.tif", range(5))], MOMENTS)
    assert len(images(tmp_path / "a.tif")) == 5


def test_deep_colours_in_lzw_keep_their_order(tmp_path):
    values = np.dstack([recorded(LABELS, 100, high, "u2") for high in (900, 600, 300)])
    cv2.imwrite(str(tmp_path / "a.tif"), values[..., ::-1], [cv2.IMWRITE_TIFF_COMPRESSION, 5])
    assert np.array_equal(images(tmp_path / "a.tif"), images(save(tmp_path / "b.tif", values)))


@pytest.mark.parametrize("compression", ["lzw", "zstd", "lerc", "png"])
def test_a_compression_changes_no_value(tmp_path, compression):
    values = recorded(LABELS, dtype="u2")
    path = save(tmp_path / "a.tif", values, compression=compression)
    assert np.array_equal(images(path), images(save(tmp_path / "b.tif", values)))


@pytest.mark.parametrize("compression", ["jpeg2000", "jpegxl", "png", "zstd", "lzma", "lzw"])
def test_a_picture_of_8_bits_is_read_in_any_compression(tmp_path, compression):
    path, grey = tmp_path / "a.tif", recorded(LABELS, 15, 190, "u1")
    colours = np.dstack([grey, grey // 2, ~grey])
    palette = np.random.default_rng(0).integers(256, size=(3, 256), dtype=np.uint16)
    for values, options, shown in (
        (colours, {}, colours),
        (grey, {"photometric": "miniswhite"}, ~grey[..., None]),
        (grey, {"photometric": "palette", "colormap": 257 * palette}, palette.T[grey]),
    ):
        tifffile.imwrite(path, values, compression=compression, **options)
        assert (read_image(path) == shown).all() and not open_clip(path).notes


def test_greys_of_4_bits_reach_white(tmp_path):
    values = np.arange(16, dtype=np.uint8).reshape(2, 8)
    tifffile.imwrite(tmp_path / "a.tif", values, bitspersample=4)
    assert (read_image(tmp_path / "a.tif")[..., 0] == 17 * values).all()


def test_cmyk_is_converted_or_refused_and_never_black(tmp_path):
    path, red = tmp_path / "a.tif", np.full((16, 16, 4), (0, 255, 255, 0), np.uint8)
    tifffile.imwrite(path, red, photometric="separated", compression="lzw")
    assert (read_image(path) == (255, 0, 0)).all()
    tifffile.imwrite(path, red, photometric="separated", compression="jpeg2000")
    with one_line_error("a.tif", "Save it as RGB"):
        read_image(path)


def test_channels_of_one_bit_are_read_as_planes_and_refused_if_interleaved(tmp_path):
    planes, path = np.stack([n == LABELS % 3 for n in range(3)]), tmp_path / "a.tif"
    tifffile.imwrite(path, planes, photometric="rgb", planarconfig="separate")
    assert (read_image(path) == 255 * planes.transpose(1, 2, 0)).all()
    options = {"photometric": "minisblack", "planarconfig": "contig"}
    tifffile.imwrite(path, planes.transpose(1, 2, 0), **options)
    with one_line_error("a.tif", "save it with 8 bits"):
        read_image(path)


def test_a_stack_that_is_cut_short_says_so_itself(tmp_path, capfd):
    path = save(tmp_path / "a.tif", recorded(MOMENTS), imagej=True, metadata={"axes": "TYX"})
    path.write_bytes(path.read_bytes()[:20_000])
    assert "damaged" in open_clip(path).notes[0] and not capfd.readouterr().err


@pytest.mark.parametrize("lost", [1, 2 * 32 * 32, 5000])
@pytest.mark.parametrize("read", [read_image, lambda path: next(read_labels(path))])
def test_tiles_that_are_cut_off_are_never_read_as_black(tmp_path, read, lost):
    path = save(tmp_path / "a.tif", np.ones((64, 80), "u2"), tile=(32, 32))
    path.write_bytes(path.read_bytes()[:-lost])
    with one_line_error("a.tif", "the file is cut short"):
        read(path)


def test_a_stack_among_frames_is_named(tmp_path):
    save(tmp_path / "0.tif", recorded(LABELS))
    save(tmp_path / "1.tif", recorded(MOMENTS))
    (note,) = open_clip(tmp_path).notes
    assert "1.tif holds several" in note


def test_an_old_program_still_imports_read_image():
    from losh.core.media.pictures import read_image as old

    assert old is read_image
