"""A user's own folder: every fault is one line with its file and row, and what is whole is read."""

import io
import shutil
from collections.abc import Callable
from pathlib import Path

import numpy as np
import pytest
from fixtures.dataset_fixtures import one_line_error, rewrite, video_named, write_video
from fixtures.own_folder_fixture import ROWS, clip_of, make_own_folder, write_rows
from PIL import Image

from losh.cli import main
from losh.commands import contact_sheet
from losh.core.params import FolderParams, FramesParams
from losh.data.datasets.folder import read_frames
from losh.data.datasets.sources import open_reader
from losh.data.download import download
from losh.data.download.check_folder import check_folder
from losh.data.frames import pack_video


@pytest.fixture(scope="module")
def whole(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return make_own_folder(tmp_path_factory.mktemp("own") / "own")


@pytest.fixture
def own(whole: Path, tmp_path: Path) -> Path:
    """A copy to break."""
    return shutil.copytree(whole, tmp_path / "own")


Change = Callable[[Path], object]


def with_row(line: str) -> Change:
    """Add a row, the sixth line."""
    return lambda root: write_rows(root, *ROWS, line)


def with_header(line: str) -> Change:
    return lambda root: write_rows(root, line, *ROWS[1:])


def with_file(name: str, data: bytes) -> Change:
    return lambda root: (root / name).write_bytes(data)


def without(name: str) -> Change:
    def remove(root: Path) -> None:
        path = root / name
        shutil.rmtree(path) if path.is_dir() else path.unlink()

    return remove


def with_mask(name: str, mode: str, size: tuple[int, int]) -> Change:
    return lambda root: Image.new(mode, size).save(root / "masks/walk" / name)


def with_runs(change: Callable[[dict], object]) -> Change:
    return lambda root: rewrite(root / "masks/ride.json", change)


def encoded(encoding: str) -> Change:
    text = "\n".join((*ROWS, "walk,the café,1,train,")) + "\n"
    return lambda root: (root / "expressions.csv").write_bytes(text.encode(encoding))


FAULTS = [
    (without("expressions.csv"), "expressions.csv: "),
    (with_file("expressions.csv", b""), "expressions.csv:1: "),
    (with_header(ROWS[0].replace("split", "set")), "expressions.csv:1: "),
    (with_header(f"{ROWS[0]},split"), "expressions.csv:1: "),
    (lambda root: write_rows(root, ROWS[0]), "expressions.csv: has no row"),
    (with_row("walk,the disc, round,1,train,"), "expressions.csv:6: has 6 columns, not 5"),
    (with_row('walk,"the disc,1,train,'), "expressions.csv:6: has a stray quotation mark"),
    (with_row(f"walk,{'a' * 200_000},1,train,"), "expressions.csv:6: has 200,000 characters"),
    (with_row("walk,12 ?!,1,train,"), "expressions.csv:6: has an expression without a letter"),
    (with_row("walk,a disc,1,train,-"), "expressions.csv:6: has an expression without a letter"),
    (with_row("walk,a disc,1,vaild,"), "expressions.csv:6: has an unknown split 'vaild'"),
    (with_row("walk.mp4,the disc,2,test,"), "expressions.csv:6: puts the video 'walk' in test"),
    (with_row("wlak,the disc,1,train,"), "expressions.csv:6: names the video 'wlak'"),
    (with_row("walk,the disc,7,train,"), "expressions.csv:6: means object '7'"),
    (with_row("walk,the discs,1+7,train,"), "expressions.csv:6: means object '1+7'"),
    (with_row("walk,the disc,,train,"), "expressions.csv:6: names no object"),
    (without("videos"), "expressions.csv:2: names the video 'walk'"),
    (without("masks/walk"), "expressions.csv:2: has a video without masks"),
    (with_file("videos/walk.mp4", b"no video"), "videos/walk.mp4: does not decode"),
    (with_file("videos/walk.avi", b"x"), "expressions.csv:2: may mean walk.avi or walk.mp4"),
    (with_file("videos/ride/10.jpg", b"no picture"), "videos/ride/10.jpg: does not decode"),
    (with_file("videos/ride/10.jpg", b""), "videos/ride/10.jpg: is empty"),
    (with_file("videos/ride/10.png", b"x"), "videos/ride: holds two frames called 10"),
    (
        lambda root: Image.new("RGB", (8, 6)).save(root / "videos/ride/2.png"),
        "videos/ride: frame 2.png is 8 x 6, but the video is 64 x 48",
    ),
    (
        lambda root: [path.unlink() for path in (root / "videos/ride").iterdir()],
        "videos/ride: holds no .jpg or .png frame",
    ),
    (with_mask("00001.png", "P", (48, 64)), "masks/walk/00001.png: is 48 x 64, but the video"),
    (with_mask("00004.png", "P", (64, 48)), "masks/walk/00004.png: is not named after a frame"),
    (with_mask("first.png", "P", (64, 48)), "masks/walk/first.png: is not named after a frame"),
    (with_mask("1.png", "P", (64, 48)), "masks/walk/1.png: is a second mask of frame 1"),
    (with_mask("00001.png", "RGB", (64, 48)), "masks/walk/00001.png: is PNG of mode RGB"),
    (with_file("masks/walk/00001.png", b"x"), "masks/walk/00001.png: is missing or does not"),
    (with_file("masks/walk.json", b"{}"), "masks/walk: and walk.json both exist"),
    (with_file("masks/ride.json", b"{"), "masks/ride.json: is not JSON"),
    (with_file("masks/ride.json", b"[]"), 'masks/ride.json: is not {"<frame>"'),
    (with_runs(lambda frames: frames.update({"12": {}})), "masks/ride.json: frame '12' matches no"),
    (
        with_runs(lambda frames: frames["2"].update({"255": frames["2"]["1"]})),
        "masks/ride.json: frame '2', object '255' has no valid name",
    ),
    (
        with_runs(lambda frames: frames["2"]["1"].update(size=[64, 48])),
        "masks/ride.json: frame '2', object '1' is 48 x 64, but",
    ),
    (with_runs(lambda frames: frames["2"].update({"1": "x"})), "masks/ride.json: frame '2', obj"),
]


@pytest.mark.parametrize(("change", "expected"), FAULTS)
def test_a_fault_is_one_line_with_its_place(own, change, expected):
    change(own)
    faults = [fault.text() for fault in check_folder(own).faults]
    assert faults and faults[0].startswith(expected)
    assert all("\n" not in line and str(own) not in line for line in faults)


def test_a_table_is_read_as_spreadsheets_write_it(own):
    plain = check_folder(own).expressions
    first = 'walk,"the red\nsquare moving right",1.0,train,the red square'
    write_rows(own, "sep=,", *(f"{row},," for row in (ROWS[0], first, *ROWS[2:])))
    found = check_folder(own)
    assert found.faults == [] and found.expressions == plain


def test_the_command_and_the_stage_tell_all_faults_at_once(own, tmp_path, monkeypatch, capsys):
    with_row("walk,?,1,train,")(own)
    for t in range(4):
        with_mask(f"0000{t}.png", "RGB", (64, 48))(own)
        with_mask(f"1000{t}.png", "RGB", (64, 48))(own)
    with pytest.raises(SystemExit) as stopped:
        main(["check-data", str(own)])
    *faults, summary = capsys.readouterr().out.splitlines()
    assert stopped.value.code == 1 and summary.endswith("7 faults")
    assert faults[0].startswith(f"{own}/expressions.csv:6: ")
    assert len(faults) == 7 and f"{own}/masks/walk: has 3 more faults" in faults
    with one_line_error("expressions.csv:6", "losh check-data"):
        raw_folder(own, tmp_path / "raw", monkeypatch)
    assert capsys.readouterr().out.splitlines() == faults
    assert not (tmp_path / "raw/dataset.json").exists()


def test_a_whole_folder_ends_with_its_counts_and_what_does_no_harm_is_a_note(own, capsys):
    main(["check-data", str(own)])
    assert capsys.readouterr().out == (
        "3 videos, 4 expressions, 4 objects; train: 1 video, 2 expressions, 2 objects; "
        "test: 2 videos, 2 expressions, 2 objects; 0 faults\n"
    )
    encoded("utf-8-sig")(own)
    write_video(own / "videos/spare.mp4", clip_of("walk").frames)
    with_file("masks/other.json", b"{}")(own)
    without("masks/walk/00001.png")(own)
    checked = check_folder(own)
    files = [note.file for note in checked.notes]
    assert not checked.faults and files == ["videos/spare.mp4", "masks/other.json", "masks"]


def raw_folder(root: Path, out: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Run the stage download on a folder."""
    monkeypatch.setenv("LOSH_OWN", str(root))
    download("own", FolderParams(kind="folder"), out)
    return out


@pytest.mark.parametrize(("every", "protocol"), [(1, "youtube_vos"), (2, "a2d")])
def test_the_reader_gives_what_was_drawn(tmp_path, monkeypatch, every, protocol):
    root = make_own_folder(tmp_path / "own", every)
    raw = raw_folder(root, tmp_path / "raw", monkeypatch)
    assert str(tmp_path) not in "".join(path.read_text() for path in raw.iterdir())
    reader = open_reader(raw)
    videos = {video.video: video for video in reader.videos()}
    assert reader.protocol == protocol
    splits = {name: video.split for name, video in videos.items()}
    assert splits == {"jump": "test", "ride": "test", "walk": "train"}
    assert videos["ride"].frame_names == ("1", "2", "10", "11")
    for name, video in videos.items():
        clip = clip_of(name)
        assert len(list(reader.frames(video))) == 4
        assert video.annotated == tuple(range(0, 4, every))
        for t in video.annotated:
            masks = reader.masks(video, t)
            objects = {"1": 2} if name == "jump" else {"1": 1, "2": 2}
            assert masks.keys() == objects.keys()
            for one, value in objects.items():
                assert (masks[one] == (clip.objects[t] == value)).all()
    texts = [(one.video, one.instance, one.text, one.short_text) for one in reader.expressions()]
    assert texts == [
        ("walk", "1", "the red square moving right", "the red square"),
        ("walk", "2", "the green disc", ""),
        ("ride", "1", "the red square, which moves", ""),
        ("jump", "1", "a green disc that moves left", ""),
    ]


@pytest.mark.parametrize(
    ("video", "file", "data"),
    [
        ("walk", "videos/walk.mp4", b"x"),
        ("walk", "masks/walk/00002.png", b"x"),
        ("ride", "videos/ride/2.png", None),
        ("ride", "videos/ride/1.jpg", b"x"),  # decoded by who reads it
    ],
)
def test_a_file_that_broke_since_has_advice_for_its_owner(
    own, tmp_path, monkeypatch, video, file, data
):
    reader = open_reader(raw_folder(own, tmp_path / "raw", monkeypatch))
    (own / file).unlink()
    if data is not None:
        (own / file).write_bytes(data)
    params = FramesParams(window=3, short_side=None, jpeg_quality=95, on_error="stop")
    with one_line_error(file, "losh check-data"):
        pack_video(reader, video_named(reader, video), params, tmp_path / "packed.zip")


def test_masks_that_are_corrected_change_what_later_stages_watch(own, tmp_path, monkeypatch):
    """Also where their size stays the same."""
    raw = raw_folder(own, tmp_path / "raw", monkeypatch)
    before = (raw / "videos.csv").read_text()
    one, other = own / "masks/walk/00001.png", own / "masks/walk/00002.png"
    one.rename(own / "kept.png")
    other.rename(one)
    (own / "kept.png").rename(other)
    assert (raw_folder(own, raw, monkeypatch) / "videos.csv").read_text() != before


def test_the_brightness_of_16_bit_frames_is_that_of_the_whole_video(tmp_path):
    frame = np.full((8, 8), 12_000, np.uint16)
    Image.fromarray(frame).save(tmp_path / "1.png")
    frame[0, 0] = 40_000
    Image.fromarray(frame).save(tmp_path / "2.png")
    frames = [frame for frame, _ in read_frames(tmp_path, ["1.png", "2.png"])]
    assert [frame[4, 4, 0] for frame in frames] == [12_000 >> 8] * 2


def test_other_columns_are_a_note_and_splits_have_other_names(own):
    write_rows(own, "Video;Expression;Split;Remarks", "jump;a disc, green;Val;checked")
    checked = check_folder(own)
    assert [(e.text, e.split) for e in checked.expressions] == [("a disc, green", "valid")]
    assert not checked.faults and "'remarks'" in checked.notes[0].what


@pytest.mark.parametrize(("every", "cell"), [(1, "1+2"), (1, '"2, 1"'), (2, "2 1")])
def test_a_sentence_means_several_objects_or_none(tmp_path, monkeypatch, every, cell):
    root = make_own_folder(tmp_path / "own", every)
    write_rows(root, ROWS[0], f"walk,both shapes,{cell},test", "walk,a cow,None,test")
    raw = raw_folder(root, tmp_path / "raw", monkeypatch)
    reader = open_reader(raw)
    (video,) = reader.videos()
    assert [e.instance for e in reader.expressions()] == ["1+2", "none"]
    assert video.unions == {"1+2": ("1", "2")}
    masks = reader.masks(video, 2)
    assert (masks["1+2"] == (clip_of("walk").objects[2] > 0)).all()
    assert not masks["none"].any() if every == 1 else "none" not in masks


@pytest.mark.parametrize("quality", [50, 95, 100, None])
def test_greys_of_compressed_or_scaled_masks_are_no_objects(own, quality):
    path, data = own / "masks/jump/1.png", io.BytesIO()
    with Image.open(path) as image:
        if quality:
            image.save(data, "JPEG", quality=quality)
        else:
            image.reduce(2).resize(image.size, Image.Resampling.NEAREST).save(data, "PNG")
    Image.open(data).save(path)
    (fault,) = check_folder(own).faults
    assert fault.text().startswith("masks/jump: has greys")


def test_a_tiny_object_beside_unscored_pixels_is_only_a_note(own):
    values = np.zeros((48, 64), np.uint8)
    values[:4], values[9, 9] = 255, 3
    Image.fromarray(values).save(own / "masks/walk/00002.png")
    checked = check_folder(own)
    assert not checked.faults and "specks or lines (3)" in checked.notes[0].what


def test_the_contact_sheet_tints_what_each_sentence_means(own, tmp_path, monkeypatch):
    monkeypatch.setattr(contact_sheet, "ROWS", 1)
    write_rows(own, ROWS[0], "walk,the disc,2,test", "walk,a cow,none,test")
    main(["check-data", str(own), "--sheet", str(tmp_path / "s.png")])
    disc, nothing = (np.array(Image.open(tmp_path / name)) for name in ("s.png", "s-2.png"))
    tinted = (disc != nothing).any(-1)[46:226, 6:246]  # the first frame, below two lines
    truth = np.array(Image.fromarray(clip_of("walk").objects[0] == 2).resize((240, 180)))
    assert (tinted & truth).sum() > 0.9 * (tinted | truth).sum()


def test_absent_objects_and_void_pixels(own, tmp_path, monkeypatch):
    """Of whole videos an absent object is an empty mask; 255 beside other values is void."""
    values = np.zeros((48, 64), np.uint8)
    values[:4], values[10:20] = 255, 2
    Image.fromarray(values).save(own / "masks/walk/00002.png")
    reader = open_reader(raw_folder(own, tmp_path / "raw", monkeypatch))
    masks = reader.masks(video_named(reader, "walk"), 2)
    assert {name: int(mask.sum()) for name, mask in masks.items()} == {"1": 0, "2": 640, "255": 256}
    (own / "masks/walk/00001.png").unlink()  # now only some frames have masks
    reader = open_reader(raw_folder(own, tmp_path / "sparse", monkeypatch))
    assert sorted(reader.masks(video_named(reader, "walk"), 2)) == ["2", "255"]
