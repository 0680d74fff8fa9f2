"""What a run reads under `dvc add` is in DVC's cache, and `check` lets DVC delete no output."""

import shlex
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml
from dvc.repo import Repo
from fixtures.dataset_fixtures import one_line_error
from fixtures.own_folder_fixture import ROWS, make_own_folder, write_rows
from fixtures.repository import ROOT
from fixtures.tiny_training import tiny_raw

from losh.commands import check
from losh.commands.merging import merged
from losh.core.params import check_params
from losh.data.download import download

SOURCE, SHORT = Path("data/sources/mine"), Path("checkpoints/my short.csv")
VALUES = tiny_raw({"mine": {"kind": "folder"}}, train__datasets=["mine"])
VALUES["short_text"]["overrides"] = str(SHORT)
PARAMS = check_params(VALUES)


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOSH_WORKERS", "0")
    monkeypatch.setattr(check, "unnamed_code", lambda *_: None)  # takes seconds
    subprocess.run(["git", "init", "-q"], check=True)
    Repo.init().close()
    for name in (".dvcignore", ".gitignore", ".dvc/config"):
        shutil.copy(ROOT / name, name)
    make_own_folder(SOURCE)
    SHORT.parent.mkdir()
    SHORT.write_text("long,short\n")


def dvc(command, *arguments, **options):
    with Repo() as repo:
        getattr(repo, command)(*arguments, **options)


def edit(path):
    content = path.read_bytes()
    path.unlink()  # it is a link into the cache
    path.write_bytes(content + b"\n")


@pytest.mark.parametrize(
    ("added", "change"),
    [
        (SOURCE, lambda: edit(SOURCE / "masks/walk/00001.png")),
        (SOURCE, lambda: shutil.copytree(SOURCE / "masks/walk", SOURCE / "masks/new")),
        (SOURCE, lambda: shutil.rmtree(".dvc/cache")),
        (SOURCE / "masks", lambda: edit(SOURCE / "masks/ride.json")),
        (SHORT, lambda: edit(SHORT)),
    ],
)
def test_a_run_waits_until_its_files_are_stored(added, change):
    if added.parent == SOURCE:
        Path(".gitignore").unlink()
    dvc("add", str(added))
    check.check_inputs(PARAMS)
    change()
    with one_line_error(f"`dvc add {shlex.quote(str(added))}`"):
        check.check_inputs(PARAMS)
    dvc("add", str(added))
    check.check_inputs(PARAMS)


def test_added_files_that_are_not_read_or_not_there_stop_nothing():
    other = make_own_folder(SOURCE.with_name("other"))
    dvc("add", [str(SOURCE), str(other)])
    edit(other / "expressions.csv")
    shutil.rmtree(SOURCE)
    check.check_inputs(PARAMS)
    assert Path("data/inputs/sources/mine.json").read_text() == "{}\n"


def test_a_copy_that_reads_the_projects_files_holds_them_to_its_own_dvc_file(monkeypatch):
    dvc("add", str(SOURCE))
    project, copy = Path.cwd(), Path(".dvc/tmp/exps/tmp1").absolute()
    (copy / SOURCE.parent).mkdir(parents=True)
    shutil.copy(f"{SOURCE}.dvc", copy / SOURCE.parent)
    monkeypatch.chdir(copy)
    check.check_inputs(PARAMS)
    edit(project / SOURCE / "expressions.csv")
    with one_line_error(f"`dvc add {SOURCE}` in {project}"):
        check.check_inputs(PARAMS)
    with Repo(str(project)) as repo:
        repo.add(str(project / SOURCE))
    with one_line_error("Queue it again"):
        check.check_inputs(PARAMS)


def test_a_clip_named_scratch_is_added_whole_also_after_an_upgrade():
    ignored = Path(".dvcignore")
    ignored.write_bytes(merged(ignored.name, b"scratch/\n*.bak\n", ignored.read_bytes())[0])
    (SOURCE / "masks/walk").rename(SOURCE / "masks/scratch")
    dvc("add", str(SOURCE))
    recorded = yaml.safe_load(Path(f"{SOURCE}.dvc").read_text())["outs"][0]["nfiles"]
    assert recorded == sum(path.is_file() for path in SOURCE.rglob("*"))


def downloaded():
    """Record outputs of the two stages that read a source, as a run does."""
    raw, frames = Path("data/raw/mine"), Path("data/frames/mine")
    check.watch_sources(PARAMS, Path("data/inputs"))
    download("mine", PARAMS.datasets["mine"], raw)
    frames.mkdir(parents=True)
    (frames / "index.json").write_text("{}")
    stages = {
        "download": {"cmd": "false", "outs": [str(raw)]},
        "extract_frames": {"cmd": "false", "deps": [str(raw)], "outs": [str(frames)]},
    }
    graph = {name: {"foreach": ["mine"], "do": stage} for name, stage in stages.items()}
    Path("dvc.yaml").write_text(yaml.safe_dump({"stages": graph}))
    dvc("commit", force=True)


def download_alone_again():
    edit(Path("data/raw/mine/videos.csv"))
    dvc("commit", "download@mine", force=True)


@pytest.mark.parametrize(
    ("change", "stage"),
    [
        (lambda: shutil.rmtree(".dvc/cache"), "download"),
        (lambda: edit(Path("data/frames/mine/index.json")), "extract_frames"),
        (download_alone_again, "extract_frames"),
    ],
)
def test_outputs_are_said_to_stay_only_if_dvc_keeps_them(change, stage, capsys):
    downloaded()
    shutil.rmtree(SOURCE)
    check.watch_sources(PARAMS, Path("data/inputs"))
    assert "outputs stay" in capsys.readouterr().out
    change()
    with one_line_error(f"{stage}@mine needs them"):
        check.watch_sources(PARAMS, Path("data/inputs"))


@pytest.mark.parametrize(
    ("lost", "named"),
    [
        (["masks"], "lacks masks"),
        (["videos/walk.mp4", "videos/jump.mp4", "videos/ride"], "lacks videos"),
        (["masks/walk"], "no masks/walk/"),
        (["videos/jump.mp4"], "the first: expressions.csv"),
    ],
)
def test_a_loss_that_download_would_refuse_is_refused_first(lost, named):
    downloaded()
    for path in (SOURCE / name for name in lost):
        shutil.rmtree(path) if path.is_dir() else path.unlink()
    with one_line_error(named):
        check.watch_sources(PARAMS, Path("data/inputs"))


def test_a_clip_may_go_with_its_row(capsys):
    downloaded()
    (SOURCE / "videos/jump.mp4").unlink()
    write_rows(SOURCE, *ROWS[:-1])
    check.watch_sources(PARAMS, Path("data/inputs"))
    assert "the files of mine have changed" in capsys.readouterr().out
