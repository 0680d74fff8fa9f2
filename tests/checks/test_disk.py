"""`check` knows the disk that a run needs; scratch/ may lie on another disk, and is freed."""

import os
import re
import shutil
import tempfile
from contextlib import chdir
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml
from dvc.repo import Repo
from fixtures.dataset_fixtures import make_a2d, make_refer_youtube_vos, one_line_error
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.own_folder_fixture import make_own_folder, make_squares
from fixtures.tiny_training import store_dataset, tiny_raw
from safetensors.numpy import load_file

from losh.checks.check import check_inputs
from losh.checks.disk import check_disk
from losh.checks.sizes import dataset_sizes, training_sizes
from losh.core.configuration import check_params
from losh.core.media.stores import FrameStore
from losh.data.download import download
from losh.data.frames import extract_frames
from losh.errors import UserError
from losh.networks.losh.checkpoint import build_model
from losh.train.features.compute import compute_features

SOURCE, RAW, FRAMES = (Path("data", folder, "mine") for folder in ("sources", "raw", "frames"))
MAKERS = {
    "a2d_sentences": make_a2d,
    "refer_youtube_vos": make_refer_youtube_vos,
    "folder": make_own_folder,
}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOSH_WORKERS", "0")


@pytest.fixture
def other_disk(tmp_path):
    if not os.path.isdir("/dev/shm") or os.stat("/dev/shm").st_dev == tmp_path.stat().st_dev:
        pytest.skip("there is no second file system")
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        yield Path(folder)


def params_of(kind="a2d_sentences", **changes):
    return check_params(tiny_raw({"mine": {"kind": kind}}, train__datasets=["mine"], **changes))


def prepare(params):
    download("mine", params.datasets["mine"], RAW)
    extract_frames(RAW, FRAMES, params.frames)


def needs(params):
    """Return what `check` asks of disks without any room."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=0))
        try:
            check_disk(params)
        except UserError as error:
            return error.what
    return ""


def stored(*folders):
    """Return the bytes in some folders, without small files; hard links count once."""
    files = [path.lstat() for folder in folders for path in Path(folder).rglob("*")]
    return sum({one.st_ino: one.st_size for one in files if one.st_size > 10_000}.values())


def repository(cache=None):
    repo = Repo.init(no_scm=True)
    with repo.config.edit() as config:
        config["cache"] = {"type": "hardlink,symlink"} | ({"dir": str(cache)} if cache else {})
    return Repo()


@pytest.mark.parametrize("kind", MAKERS)
def test_the_estimate_is_near_the_frames_that_are_written(kind):
    MAKERS[kind](SOURCE)
    params = params_of(kind)
    estimate = dataset_sizes("mine", params).frames
    prepare(params)
    written = sum(path.stat().st_size for path in FRAMES.glob("*.zip"))
    assert estimate == pytest.approx(written, rel=0.3)


def test_the_estimate_is_near_the_model_s_size():
    params = params_of(mttr__d_model=256, mttr__ffn_dim=2048, model__base="mttr")
    weights = build_model(params.model, params.pipeline).state_dict().values()
    assert training_sizes(params, 0)[0] == pytest.approx(
        2 * sum(x.nbytes for x in weights), rel=0.3
    )


def test_a_trial_counts_its_few_videos():
    make_a2d(SOURCE, train=6, test=1, num_frames=8)
    whole, few = (
        dataset_sizes("mine", params_of().model_copy(update={"trial": n})) for n in (None, 3)
    )
    assert (whole.videos, few.videos) == (7, 4) and few.flow == pytest.approx(whole.flow / 2)


def test_archives_count_until_they_are_unpacked(tmp_path):
    source = make_refer_youtube_vos(tmp_path / "unpacked")
    shutil.make_archive(str(SOURCE / "train"), "zip", source)
    params = params_of("refer_youtube_vos")
    packed = dataset_sizes("mine", params)
    assert packed.unpacked == sum(path.stat().st_size for path in source.rglob("*.*"))
    assert packed.frames > 0 and "unpacking" in needs(params)
    download("mine", params.datasets["mine"], RAW)
    assert dataset_sizes("mine", params).unpacked == 0


def test_check_is_quiet_or_refuses_unless_it_is_told_not_to(monkeypatch, capsys):
    make_a2d(SOURCE)
    check_disk(params_of())
    assert "disk" not in capsys.readouterr().out
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=10**5))
    with one_line_error("frames", "training state", "0.1 MB free", "LOSH_DISK_CHECK=0"):
        check_inputs(params_of())
    monkeypatch.setenv("LOSH_DISK_CHECK", "0")
    check_disk(params_of())
    assert capsys.readouterr().out.count("disk: this run needs about") == 1


def test_finished_videos_of_the_same_settings_need_no_room():
    make_a2d(SOURCE)
    assert "frames" in needs(params_of())
    prepare(params_of())
    shutil.rmtree(FRAMES)
    assert "frames" not in needs(params_of()) and "frames" in needs(params_of(frames__window=6))


def test_only_stages_that_dvc_will_run_need_room():
    make_a2d(SOURCE)
    names = ("download", "extract_frames", "compute_flow", "compute_features")
    stages = {f"{name}@mine": {"outs": [{"path": name}]} for name in names}
    stages["extract_frames@mine"]["params"] = {"params.yaml": {"frames": {"window": 4}}}
    stages["compute_flow@mine"]["deps"] = [{"path": "extract_frames"}]
    stages["train"] = {"params": {"params.yaml": {"train.rate": 1e-5}}}
    Path("dvc.lock").write_text(yaml.safe_dump({"stages": stages}))
    for name in names:
        Path(name).mkdir()

    def parts(window, rate):
        Path("params.yaml").write_text(f"frames: {{window: {window}}}\ntrain: {{rate: {rate}}}")
        return set(re.findall("frames|flow|model", needs(params_of(frames__jpeg_quality=100))))

    assert parts(4, "1e-5") == set() and parts(4, "2e-5") == {"model"}
    assert parts(6, "1e-5") >= {"frames", "model"}
    Path("extract_frames").rmdir()
    assert "frames" in parts(4, "1e-5")


def test_a_cache_on_another_disk_is_counted_there(other_disk):
    make_a2d(SOURCE)
    repository(other_disk).close()
    assert re.search(r"on /dev/shm \(frames in DVC's cache", needs(params_of()))


def test_with_scratch_and_cache_on_another_disk_frames_are_there_once(other_disk):
    make_a2d(SOURCE)
    Path("scratch").symlink_to(other_disk)
    prepare(params_of())
    size = stored(other_disk)
    assert size > 0 and stored(FRAMES) == 0
    with repository(other_disk / "cache") as repo:
        repo.add(str(FRAMES))
    assert stored(other_disk) == size and stored(FRAMES) == 0
    shutil.rmtree(other_disk / "extract_frames")
    assert sum(path.stat().st_size for path in FRAMES.glob("*.zip")) == size


def test_check_frees_the_items_of_an_experiment_that_gc_has_removed():
    make_a2d(SOURCE)
    prepare(params_of())
    own, cache = stored("scratch"), Path(".dvc/cache").absolute()
    (copy := Path(".dvc/tmp/exps/tmp1").absolute()).mkdir(parents=True)
    with chdir(copy):
        prepare(params_of(frames__jpeg_quality="lossless"))
    both = stored("scratch")
    check_disk(params_of())
    assert stored("scratch") == both > own, "DVC may not have taken them yet"
    with chdir(copy), Repo.init(no_scm=True) as repo:
        repo.add(str(FRAMES))  # it copies
    shutil.move(copy / ".dvc/cache", cache)
    shutil.rmtree(copy)
    (stopped := Path("scratch/extract_frames/mine/stopped.zip")).touch()
    check_disk(params_of())
    assert stored("scratch") == stored("scratch", cache) == both
    shutil.rmtree(cache)
    check_disk(params_of())
    assert stored("scratch") == own > 0 and stopped.exists()


@pytest.mark.parametrize("kind", ["folder", "refer_youtube_vos"])
def test_the_estimate_counts_the_features_of_test_frames(kind, tmp_path):
    if kind == "folder":
        make_squares(SOURCE, "a,one,1,train,", "bb,two,1,test,", "ccc,three,1,test,")
    else:
        MAKERS[kind](SOURCE)
    params = params_of(kind, **save_frozen_encoders(tmp_path / "encoders"))
    store_dataset(Path("data").absolute(), Path("data"), "mine", params.datasets["mine"])
    assert compute_features("mine", params)["videos"].keys() == FrameStore(FRAMES).videos.keys()
    files = Path("data/features/mine/videos").iterdir()
    written = sum(x.nbytes for file in files for x in load_file(file).values())
    assert dataset_sizes("mine", params).features == pytest.approx(written, rel=0.05)
