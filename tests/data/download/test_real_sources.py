"""Datasets as people have them, through the stages check and download."""

import errno
import json
import os
import shutil
import zipfile
from pathlib import Path

import h5py
import pytest
from fixtures.dataset_fixtures import MAKERS, one_line_error, reader_of
from fixtures.own_folder_fixture import make_own_folder
from fixtures.permissions import closed, modes_apply
from fixtures.tiny_training import shipped
from PIL import Image
from typer.testing import CliRunner

from losh.checks.check import watch_sources
from losh.cli import app
from losh.core.configuration import check_params
from losh.core.runtime.files import write_json
from losh.data.datasets import archives
from losh.data.datasets.reader import Layout, reader_class
from losh.data.datasets.sources import downloaded_videos, open_reader, video_versions
from losh.data.download import assemble, download
from losh.errors import UserError, one_line_errors

KINDS = {kind: MAKERS[kind] for kind in MAKERS.keys() - {"refcocog"}} | {"folder": make_own_folder}
SOURCE, UNPACKED = Path("data/sources/mine"), Path("data/sources-unpacked/mine")
RAW, YOUTUBE, DRIVE = Path("data/raw/mine"), "refer_youtube_vos", "-20250101T101010Z-1-001"
TABLE = "meta_expressions/valid/meta_expressions.json"


@pytest.fixture(autouse=True)
def empty_project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("losh.data.download.prepare.fetch", lambda *_: pytest.fail("fetched"))


@pytest.fixture(scope="module")
def made(tmp_path_factory):
    """Copy a kind's tidy dataset to a folder."""
    root = tmp_path_factory.mktemp("tidy")

    def copy(kind, to=SOURCE):
        if not (root / kind).exists():
            KINDS[kind](root / kind)
        return shutil.copytree(root / kind, Path(to), dirs_exist_ok=True)

    return copy


def check(kind, source=None):
    datasets = {"mine": {"kind": kind, "source": source and str(source)}}
    Path("params.yaml").write_text(json.dumps({"datasets": datasets}))
    params = check_params(shipped(datasets=datasets, train__datasets=["mine"]))
    watch_sources(params, Path("data/inputs"))
    return params.datasets["mine"]


def run(kind, source=None):
    """Run both stages; return what later stages get, and see that the source stays as it is."""
    before = listing(Path(source or SOURCE))
    params, watched = check(kind, source), Path("data/inputs/sources/mine.json")
    shutil.rmtree(RAW, ignore_errors=True)
    download("mine", params, RAW, watched=watched)
    version = watched.read_text()
    check(kind, source)
    assert watched.read_text() == version and listing(Path(source or SOURCE)) == before
    read = video_versions(open_reader(RAW).root, downloaded_videos(RAW))
    names = "dataset.json", "expressions.csv", "videos.csv"
    return {"read": read} | {name: (RAW / name).read_text() for name in names}


def listing(folder):
    return {path: path.lstat().st_mtime_ns for path in folder.rglob("*")}


def pack(path, to=None, form="zip", bare=False):
    """Replace a file or folder by an archive of it, or (`bare`) of its contents."""
    inside = (path, ".") if bare else (path.parent, path.name)
    archive = Path(shutil.make_archive(str(Path("packed").absolute()), form, *inside))
    shutil.rmtree(path) if path.is_dir() else path.unlink()
    to = Path(to or f"{path}{''.join(archive.suffixes)}")
    to.parent.mkdir(parents=True, exist_ok=True)
    return archive.rename(to)


def wrap(folder, name):
    folder.rename("moved")
    (folder / name).parent.mkdir(parents=True)
    return Path("moved").rename(folder / name)


def folders():
    return [path for path in sorted(SOURCE.iterdir()) if path.is_dir()]


def as_drive_names_them():
    for folder in folders():
        pack(folder, f"{folder}{DRIVE}.zip")
        (SOURCE / f"._{folder.name}.zip").write_bytes(b"\0\5\x16\7")


def in_parts_that_cut_through_videos():
    files = sorted(path for path in SOURCE.rglob("*") if path.is_file())
    for number in range(2):
        with zipfile.ZipFile(f"x-00{number}.zip", "w") as archive:
            for path in files[number::2]:
                archive.writestr(str(path).replace("/", "\\"), path.read_bytes())
    shutil.rmtree(SOURCE)
    SOURCE.mkdir()
    for path in list(Path().glob("x-*.zip")):
        path.rename(SOURCE / path.name)


def archives_in_an_archive():
    for folder in folders():
        pack(folder, bare=True)
    pack(wrap(SOURCE, "shared"), form="tar")


FORMS = {
    "wrapped": lambda: wrap(SOURCE, "My data/v1.0"),
    "wrapped and zipped": lambda: pack(wrap(SOURCE, "release")),
    "unpacked in folders of their names": lambda: [wrap(one, one.name) for one in folders()],
    "one folder in an archive without a suffix": lambda: pack(
        folders()[-1], SOURCE / "uc", "gztar"
    ),
    "Drive's names and a Mac's litter": as_drive_names_them,
    "parts": in_parts_that_cut_through_videos,
    "nested": archives_in_an_archive,
}


@pytest.mark.integration
@pytest.mark.parametrize("kind", sorted(KINDS))
def test_every_form_of_a_dataset_gives_the_same(kind, made):
    made(kind)
    tidy = run(kind)
    for name, change in FORMS.items():
        shutil.rmtree(SOURCE)
        made(kind)
        change()
        assert run(kind) == tidy, name


def test_ones_own_folder_borrows_nothing_from_a_subfolder_or_a_backup(made):
    tidy = run("folder", made("folder"))
    (made("folder", "backup") / "class.txt").write_text("shape")
    pack(Path("backup"), SOURCE / "backup.zip")
    assert run("folder") == tidy and not UNPACKED.exists()
    (SOURCE / "backup.zip").unlink()
    os.renames(SOURCE / "masks", SOURCE / "predictions/masks")
    with one_line_error("lacks masks", "predictions/masks"):
        check("folder")


def test_a_users_reader_may_have_a_part_within_another(made, monkeypatch):
    for split in made("mevis").glob("valid*"):
        shutil.rmtree(split)
    tidy, reader = run("mevis"), reader_class("mevis")
    parts = {**reader.layout.parts, "all": ("train",)}
    monkeypatch.setattr(reader, "layout", Layout(parts, reader.layout.groups))
    assert run("mevis") == tidy
    pack(SOURCE / "train")
    assert run("mevis") == tidy


def test_a_source_may_be_one_archive_or_have_mttrs_name_of_the_clips(made):
    tidy = run("a2d_sentences", made("a2d_sentences", "disk"))
    Path("disk/Release/clips320H").rename("disk/Release/CLIPS320")
    assert run("a2d_sentences", "disk") == tidy
    assert run("a2d_sentences", pack(Path("disk"))) == tidy


def correct(table):
    table.write_text(table.read_text().replace("square", "box"))


def test_the_users_file_beats_an_archives_whether_that_is_deleted_or_not(made):
    made(YOUTUBE)
    zips = {folder.name: pack(folder) for folder in folders()}
    first = run(YOUTUBE)
    shutil.unpack_archive(zips["meta_expressions"], SOURCE)
    correct(SOURCE / TABLE)
    frame = SOURCE / "valid/JPEGImages/valid000000/00000.jpg"
    frame.parent.mkdir(parents=True)
    shutil.copy(UNPACKED / "valid/JPEGImages/valid000000/00005.jpg", frame)
    second = run(YOUTUBE)
    assert "box" in second["expressions.csv"] and second["dataset.json"] == first["dataset.json"]
    assert [v for v in first["read"] if first["read"][v] != second["read"][v]] == ["valid000000"]
    zips["meta_expressions"].unlink()
    assert run(YOUTUBE) == second


def test_what_has_left_the_source_is_named_and_kept_but_not_read(made, capsys):
    made(YOUTUBE)
    zips = {folder.name: pack(folder) for folder in folders()}
    whole, frames = run(YOUTUBE), len([*UNPACKED.rglob("*.jpg")])
    zips["train"].rename("aside.zip")
    capsys.readouterr()
    assert {*run(YOUTUBE)["read"]} == {"valid000000", "valid000001"}
    assert "train.zip" in capsys.readouterr().out and len([*UNPACKED.rglob("*.jpg")]) == frames
    zips["valid"].rename("too.zip")
    with one_line_error("lacks valid/JPEGImages", "valid.zip-", "nothing was deleted"):
        check(YOUTUBE)
    Path("aside.zip").rename(zips["train"])
    Path("too.zip").rename(zips["valid"])
    assert run(YOUTUBE) == whole


def test_another_release_is_read_with_its_own_tables_and_never_mixed(made):
    for split in [*made("mevis", "first").iterdir()]:
        pack(split)
    run("mevis", "first")
    split = made("mevis", "second") / "valid_u"
    correct(split / "meta_expressions.json")
    shutil.copytree(split, "third/valid_u")
    (split / "meta_expressions.json").rename(split / "meta_expressions_v2.json")
    found = run("mevis", pack(split, "new/v2.zip").parent)
    assert "box" in found["expressions.csv"] and "train" not in found["videos.csv"]
    pack(Path("third/valid_u"), "first/other.zip")
    with one_line_error("two different valid_u/meta_expressions.json", "other.zip", "valid_u.zip"):
        run("mevis", "first")


def test_the_users_file_wins_under_another_documented_name(made):
    text = made("a2d_sentences") / "text_annotations/a2d_annotation.txt"
    correct(Path(shutil.copy(text, SOURCE)))
    pack(text.parent)
    assert "box" in run("a2d_sentences")["expressions.csv"]


def test_files_in_the_unpacked_folder_that_we_did_not_write_stay(made, capsys):
    pack(made(YOUTUBE) / "meta_expressions")
    run(YOUTUBE)
    text = (UNPACKED / TABLE).read_text()
    (UNPACKED / TABLE).unlink()  # as `sed -i` does
    (UNPACKED / TABLE).write_text(text.replace("square", "box"))
    (UNPACKED / "notes.txt").write_text("mine")
    assert "box" in run(YOUTUBE)["expressions.csv"] and (UNPACKED / "notes.txt").exists()
    assert f"{UNPACKED / TABLE} was edited" in capsys.readouterr().out


def test_what_an_earlier_release_unpacked_is_taken_over_without_its_leftovers(
    made, monkeypatch, capsys
):
    tidy = run("mevis", made("mevis", "tidy"))
    shutil.rmtree(made("mevis") / "valid")
    hub, old = pack(SOURCE / "train/JPEGImages", form="tar"), pack(SOURCE / "valid_u")
    shutil.unpack_archive(hub, UNPACKED / "train")
    marks = {hub: "train/JPEGImages.tar"}
    for archive in old, pack(Path("tidy/valid")):
        shutil.unpack_archive(archive, UNPACKED)
        with zipfile.ZipFile(archive) as zipped:
            names = [name for name in zipped.namelist() if not name.endswith("/")]
        write_json(UNPACKED / f".unpacked/{archive.name}.files", names)
        marks[archive] = f"{archive.name}.json"
    for archive, mark in marks.items():
        identity = {"bytes": archive.stat().st_size, "mtime_ns": archive.stat().st_mtime_ns}
        write_json(UNPACKED / ".unpacked" / mark, identity)
    for path in (SOURCE / "train").iterdir():
        (UNPACKED / "train" / path.name).symlink_to(path.absolute())
    monkeypatch.setattr(assemble, "unpacked_in", lambda *_: pytest.fail("unpacked again"))
    read = run("mevis")["read"]
    assert read == {v: d for v, d in tidy["read"].items() if v.startswith(("train", "validu"))}
    assert read != tidy["read"] and "earlier is not read" in capsys.readouterr().out
    assert (UNPACKED / ".archives/earlier/valid/meta_expressions.json").is_file()


def test_archives_beside_their_folders_and_foreign_ones_stay_packed(made, monkeypatch, capsys):
    tidy = run(YOUTUBE, made(YOUTUBE, "tidy"))
    made(YOUTUBE)
    pack(Path("tidy/train"), SOURCE / "train.tar.gz", "gztar")
    pack(made("refcoco", "other"), SOURCE / "other.zip")
    assert run(YOUTUBE) == tidy and not UNPACKED.exists()
    shutil.rmtree(SOURCE / "train/JPEGImages/train000001")
    assert len(run(YOUTUBE)["read"]) == 4 and "train.tar.gz" in capsys.readouterr().out


def test_a_large_tar_is_listed_once(made, monkeypatch):
    monkeypatch.setattr(archives, "LARGE", 0)
    archive = pack(made("refcoco", "disk"), form="gztar")
    listed = archives.members(archive)
    archives._members.cache_clear()
    monkeypatch.setattr(archives.tarfile, "open", None)
    assert archives.members(archive) == listed != {}


def test_davis_after_referformers_conversion(made):
    tidy = run("refer_davis17", made("refer_davis17", "tidy"))
    shutil.rmtree(RAW)
    made("refer_davis17", "disk")
    for old, new in (("JPEGImages", "JPEGImages"), ("Annotations_unsupervised", "Annotations")):
        os.renames(f"disk/DAVIS/{old}/480p", f"disk/train/{new}")
        os.makedirs(f"disk/DAVIS/{old}/480p")
    with pytest.raises(UserError, match=r"480p \(empty\)|DAVIS/JPEGImages \(with an empty"):
        run("refer_davis17", "disk")
    pack(Path("tidy/DAVIS"), "disk/DAVIS-2017-Unsupervised-trainval-480p.zip")
    assert run("refer_davis17", "disk") == tidy


@pytest.mark.parametrize(("kind", "split"), [(YOUTUBE, "valid"), ("mevis", "train")])
@pytest.mark.parametrize(
    ("files", "words"),
    [
        ({".zip.x1y.part": b"PK\3\4"}, "unfinished"),
        ({".tar.gz.crdownload": b""}, "unfinished"),
        ({".z01": b"PK\7\10", ".zip": b"end"}, "zip -s 0"),
        ({".zip.001": b"PK\3\4", ".zip.002": b"end"}, "cat "),
        ({".tar.gz.partaa": b"\x1f\x8b"}, "cat "),
        ({"_videos.7z": b"7z\xbc\xaf"}, "7z x"),
        ({f"{DRIVE}.zip": b"<html>"}, "fetch it again"),
        ({"": None}, "link to /unmounted"),
    ],
)
def test_check_names_what_keeps_a_split_from_being_read(kind, split, files, words, made):
    (made(kind) / split).rename("aside")
    for end, data in files.items():
        path = SOURCE / f"{split}{end}"
        if data is None:
            path.symlink_to("/unmounted")
        else:
            path.write_bytes(data)
    with one_line_error(f"{SOURCE / split}", words):
        check(kind)
    if data is not None:  # once it is there, the rest does no harm
        Path("aside").rename(SOURCE / split)
        check(kind)


@pytest.mark.parametrize("name", ["val", "Validation set", "old/valid"])
def test_a_folder_that_resembles_a_missing_split_is_named_and_not_read(name, made, capsys):
    os.renames(made(YOUTUBE) / "valid", SOURCE / name)
    assert "valid" not in run(YOUTUBE)["videos.csv"]
    assert f"note: {SOURCE / name} (with JPEGImages" in capsys.readouterr().out


def test_an_archive_that_does_not_tell_its_split_is_named(made, capsys):
    pack(made(YOUTUBE) / "valid/JPEGImages", SOURCE / "frames.zip")
    run(YOUTUBE)
    assert "frames.zip (with JPEGImages/valid000000" in capsys.readouterr().out


@pytest.mark.parametrize("kind", ["a2d_sentences", "refer_davis17"])
def test_the_archives_top_folders_may_be_left_out(kind, made):
    tidy = run(kind, made(kind))
    for path in [*SOURCE.glob("*/*")]:
        path.rename(SOURCE / path.name)
    assert run(kind) == tidy


def test_frames_without_their_table_are_named(made, capsys):
    (made(YOUTUBE) / TABLE).unlink()
    run(YOUTUBE)
    assert f"valid/JPEGImages is of no use without {TABLE}" in capsys.readouterr().out


def test_check_data_looks_into_a_wrapping_folder(made):
    made("folder", "outer/inner")
    assert CliRunner().invoke(app, ["check-data", "outer"]).exit_code == 0


def test_two_datasets_in_one_source_are_refused_but_a_foreign_one_is_not(made):
    made(YOUTUBE, SOURCE / "a")
    made("long_rvos", SOURCE / "c")
    assert run(YOUTUBE) == run(YOUTUBE, SOURCE / "a")
    made(YOUTUBE, SOURCE / "b")
    assert run(YOUTUBE) == run(YOUTUBE, SOURCE / "a"), "equal copies pass"
    correct(SOURCE / "b" / TABLE)
    with one_line_error("twice", f"{SOURCE}/a/", f"{SOURCE}/b/"):
        check(YOUTUBE)


def change_a_byte(folder):
    file = min(path for path in folder.rglob("*") if path.is_file())
    file.write_bytes(file.read_bytes()[:-1] + b"?")


@pytest.mark.parametrize(
    ("kind", "part", "second", "changed"),
    [
        (YOUTUBE, "", "b/2021", "train/Annotations"),
        (YOUTUBE, "", "b/2021/all.zip", "valid/JPEGImages"),
        (YOUTUBE, "", "b/all.tar", "train/Annotations"),
        (YOUTUBE, "train", "a/train (1)/train", "Annotations"),
        ("a2d_sentences", "Release/clips320H", "a/Release/CLIPS320", ""),
    ],
)
def test_a_second_candidate_must_be_an_equal_copy(kind, part, second, changed, made, capsys):
    def add(change):
        copy, to = made(kind, "copy") / part, SOURCE / second
        change(copy / changed)
        if to.suffix:
            pack(copy, to, to.suffix[1:])
        else:
            shutil.copytree(copy, to, dirs_exist_ok=True)

    made(kind, SOURCE / "a")
    add(lambda _: None)
    run(kind)
    read, unread = capsys.readouterr().out.split("also found, and not read")
    assert f"read from {SOURCE}/a/" in read and second not in read and second in unread
    add(change_a_byte)
    with one_line_error(f": {SOURCE}/a/", f"and {SOURCE / second}", "differs", "Move"):
        run(kind)


def test_two_archives_must_agree_in_their_masks(made, capsys):
    shutil.copy(pack(made(YOUTUBE) / "train"), SOURCE / "train_2018.zip")
    run(YOUTUBE)
    assert f"{SOURCE}/train.zip/train/Annotations" in capsys.readouterr().out
    change_a_byte(made(YOUTUBE, "old") / "train/Annotations")
    pack(Path("old/train"), SOURCE / "train_2018.zip")
    with one_line_error(f"{SOURCE}/train.zip", f"{SOURCE}/train_2018.zip", "00000.png differs"):
        run(YOUTUBE)


def test_of_davis_second_zip_only_the_annotations_are_asked_for(made):
    pack(made("refer_davis17") / "DAVIS")
    second = made("refer_davis17", "second") / "DAVIS"
    shutil.copytree(second / "Annotations_unsupervised", second / "Annotations", dirs_exist_ok=True)
    change_a_byte(second / "JPEGImages")
    pack(second, SOURCE / "DAVIS-2017-trainval-480p.zip")
    with one_line_error("differs", "add only the folder Annotations"):
        run("refer_davis17")


def test_a_part_at_the_top_does_not_hide_a_larger_one_in_the_datasets_folder(made):
    davis = (made("refer_davis17") / "DAVIS").rename(SOURCE / "DAVIS2017")
    shutil.copytree(davis / "JPEGImages/480p/camel", SOURCE / "DAVIS/JPEGImages/480p/camel")
    with one_line_error(f"{SOURCE}/DAVIS/JPEG", f"{davis}/JPEG", "only the second has blackswan"):
        check("refer_davis17")


def test_the_publishers_archives_pass_together(made, capsys):
    pack(made("refer_davis17") / "DAVIS", SOURCE / "unsupervised.zip")
    davis = made("refer_davis17", "2017") / "DAVIS"
    (davis / "Annotations_unsupervised").rename(davis / "Annotations")
    pack(davis, SOURCE / "trainval.zip")
    run("refer_davis17")
    assert f"objects: read from {SOURCE}/trainval.zip/DAVIS/" in capsys.readouterr().out
    table = made(YOUTUBE, "disk") / "valid/meta_expressions_challenge.json"
    correct(shutil.copy(Path("disk", TABLE), table))
    assert "box" in run(YOUTUBE, "disk")["expressions.csv"]
    assert f"valid_text: read from {table}\n" in capsys.readouterr().out


@pytest.mark.parametrize(("kind", "value"), [("refer_davis17", 255), (YOUTUBE, 38)])
def test_masks_without_the_objects_numbers_are_refused(kind, value, made):
    folder = max(made(kind).rglob("*.png")).parent
    *first, last = sorted(folder.iterdir())
    for file in first:
        Image.new("L", (8, 8), value).save(file)
    run(kind)
    Image.new("L", (8, 8)).save(last)
    with one_line_error(str(folder), f"values 0, {value}"):
        run(kind)


@pytest.mark.parametrize("name", ["valid.tar", "x.tar", "train.tar"])
def test_a_large_tar_with_an_optional_part_is_read_or_named(name, made, monkeypatch, capsys):
    monkeypatch.setattr("losh.data.datasets.discovery.LARGE", 0)
    shutil.copytree(made(YOUTUBE) / "train/Annotations", "valid/Annotations")
    tar = pack(Path("valid"), SOURCE / name, "tar")
    run(YOUTUBE)
    said = f"{tar} is not looked" if name == "train.tar" else f"valid_masks: read from {tar}"
    assert said in capsys.readouterr().out


@pytest.mark.parametrize("kind", ["mevis", "refcoco", "folder"])
def test_an_error_says_what_was_found(kind):
    (SOURCE / "download/pictures").mkdir(parents=True)
    (SOURCE / "download/labels.xml").touch()
    with pytest.raises(UserError, match=r"with download/labels\.xml, download/pictures"):
        run(kind)


@pytest.mark.parametrize(
    ("kind", "name", "mode"),
    [
        (YOUTUBE, ".", 0),
        (YOUTUBE, "valid", 0),
        (YOUTUBE, "valid/JPEGImages", 0),
        (YOUTUBE, "train/Annotations/train000001", 0o400),
        ("mevis", "train/mask_dict.json", 0),
        ("refcoco", "coco/refcoco", 0o400),
        ("folder", "masks/walk/00001.png", 0),
    ],
)
def test_check_names_what_is_closed_to_us(kind, name, mode, made):
    run(kind, made(kind, "lab"))
    Path("lab", name).chmod(mode)
    if name == ".":  # with outputs and no file at all, it is a note
        shutil.rmtree(RAW)
    with modes_apply(), one_line_error(str(Path("lab", name)), "Permission denied"):
        check(kind, "lab")
    Path("lab", name).chmod(0o700)


@pytest.mark.parametrize(
    ("kind", "linked"),
    [(YOUTUBE, "train/JPEGImages/train000001"), ("folder", "masks/walk")],
)
def test_download_names_a_link_into_a_closed_folder(kind, linked, made, capsys):
    params = check(kind, made(kind, "lab"))
    with closed(Path("lab", linked), "link"), pytest.raises(SystemExit), one_line_errors():
        download("mine", params, RAW)
    (line,) = (x for x in capsys.readouterr().err.splitlines() if x.startswith("error"))
    assert linked in line and "Permission denied" in line


def test_videos_may_lie_at_the_top_of_a_disk(made):
    source = made("folder", "lab")
    (lost := Path("lab/videos/lost+found")).mkdir()
    with closed(lost):
        run("folder", source)
    assert (RAW / "record.json").is_file()


def test_nothing_is_fetched_into_a_read_only_or_dead_link(made):
    shutil.rmtree(made("refer_davis17", "lab") / "davis_text_annotations")
    SOURCE.parent.mkdir(parents=True)
    SOURCE.symlink_to(Path("lab").absolute())
    params = check("refer_davis17")
    for change, words in (
        (lambda: Path("lab").chmod(0o555), ("read-only", "davis_text_annotations.zip")),
        (lambda: Path("lab").rename("gone"), ("is a link to", "does not exist")),
    ):
        change()
        with modes_apply():
            with one_line_error(str(SOURCE), *words):
                check("refer_davis17")
            with one_line_error(str(SOURCE), *words):
                download("mine", params, RAW)


def test_masks_are_read_where_no_file_can_be_locked(made, monkeypatch):
    reader, real = reader_of("a2d_sentences", made("a2d_sentences")), h5py.File

    def opened(file, *arguments, **options):
        if isinstance(file, str | Path) and options.get("locking") is not False:
            raise OSError(errno.ENOLCK, "unable to lock file")
        return real(file, *arguments, **options)

    monkeypatch.setattr(h5py, "File", opened)
    video = reader.videos()[0]
    assert reader.masks(video, video.annotated[0])


@pytest.mark.parametrize(
    ("kind", "gone", "split", "counts"),
    [
        (YOUTUBE, "valid/JPEGImages/valid000001", "valid", (1, 2)),
        ("long_rvos", "train/JPEGImages/train000000", "train", (1, 3)),
        ("mevis", "train/JPEGImages/train000000", "train", (1, 3)),
        ("refer_davis17", "DAVIS/JPEGImages/480p/camel", "valid", (1, 3)),
        ("jhmdb_sentences", "Rename_Images/catch", "test", (1, 4)),
    ],
)
def test_missing_videos_are_counted_by_split(kind, gone, split, counts, made, monkeypatch):
    monkeypatch.setattr(reader_class(kind), "counts", {})  # as if the tiny one were whole
    made(kind)
    assert "missing_videos" not in run(kind)["dataset.json"]
    shutil.rmtree(SOURCE / gone)
    missing = json.loads(run(kind)["dataset.json"])["missing_videos"]
    assert missing == {split: dict(zip(("missing", "listed"), counts, strict=True))}


def test_masks_of_a_class_without_their_video_are_a_missing_video(made):
    (made("folder") / "expressions.csv").unlink()
    (SOURCE / "class.txt").write_text("shape")
    (SOURCE / "videos/walk.mp4").unlink()
    missing = json.loads(run("folder")["dataset.json"])["missing_videos"]
    assert missing == {"annotated": {"missing": 1, "listed": 3}}
