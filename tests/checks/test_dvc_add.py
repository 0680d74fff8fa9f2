"""What a run reads under `dvc add` is in DVC's cache, and `check` lets DVC delete no output."""

import re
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

from losh.checks import check
from losh.checks.dvc_add import require_stored, way_to_restore
from losh.commands.merging import merged
from losh.core.configuration import check_params
from losh.data.download import download
from losh.errors import UserError

SOURCE, SHORT = Path("data/sources/mine"), Path("checkpoints/my short.csv")
THEIRS, MINE = SOURCE / "masks/walk/00001.png", SOURCE / "masks/ride.json"
VALUES = tiny_raw({"mine": {"kind": "folder"}}, train__datasets=["mine"])
VALUES["short_text"]["overrides"] = str(SHORT)
PARAMS = check_params(VALUES)


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOSH_WORKERS", "0")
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


def edit(path, more=b"\n"):
    content = path.read_bytes()
    path.unlink()  # it is a link into the cache
    path.write_bytes(content + more)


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


def git(*words):
    subprocess.run(["git", "-c", "user.name=t", "-c", "user.email=t@t.invalid", *words], check=True)


def commit(added=SOURCE):
    dvc("add", str(added))
    git("add", "-A")
    git("commit", "-qm.")


def corrected_elsewhere(added=SOURCE, file=THEIRS, is_fetched=False):
    """Leave the project as `git pull` does: a new .dvc file beside the old files."""
    commit(added)
    old, cached = file.read_bytes(), {*Path(".dvc/cache").rglob("*")}
    edit(file)
    commit(added)
    file.unlink()
    file.write_bytes(old)
    shutil.copytree(".dvc/cache", ".git/remote")
    with Repo() as repo, repo.config.edit("local") as config:
        config["core"]["remote"] = "shared"
        config["remote"]["shared"] = {"url": str(Path(".git/remote").absolute())}
    for new in () if is_fetched else {*Path(".dvc/cache").rglob("*")} - cached:
        if new.is_file():
            new.unlink()
    return old + b"\n"


def refusal():
    with pytest.raises(UserError) as refused:
        require_stored([SOURCE, SHORT])
    return str(refused.value)


def follow(advice):
    """Run the first command that a message names; DVC's in this process, which saves its start."""
    for command in re.search(r"[Rr]un `(.*?)`", advice)[1].split(" && "):
        program, *words = shlex.split(command)
        dvc(*words) if program == "dvc" else subprocess.run([program, *words], check=True)


def shallow():
    """As after `git fetch --depth 1` and `git reset --hard`."""
    Path(".git/ORIG_HEAD").write_bytes(subprocess.check_output(["git", "rev-parse", "HEAD~"]))
    Path(".git/shallow").write_bytes(subprocess.check_output(["git", "rev-parse", "HEAD"]))


def browsed():
    Path(".dvcignore").write_text("")  # as in an earlier release's project
    (SOURCE / "masks/.DS_Store").write_text("icons")


@pytest.mark.parametrize(
    ("added", "file", "then"),
    [
        (SOURCE, THEIRS, lambda: None),
        (SOURCE, THEIRS, shallow),
        (SOURCE, THEIRS, browsed),
        (SOURCE, THEIRS, lambda: shutil.rmtree(".dvc/cache")),
        (SHORT, SHORT, lambda: None),
    ],
)
def test_files_that_are_behind_are_pulled(added, file, then):
    corrected = corrected_elsewhere(added, file)
    then()
    advice = refusal()
    assert "dvc pull" in advice and "dvc add" not in advice
    follow(advice)
    require_stored([SOURCE, SHORT])
    assert file.read_bytes() == corrected


def test_the_files_of_another_branch_are_no_edits():
    old = THEIRS.read_bytes()
    commit()
    edit(THEIRS)
    commit()
    git("checkout", "-q", "HEAD~")
    advice = refusal()
    assert "dvc add" not in advice
    follow(advice)  # there is no remote
    assert THEIRS.read_bytes() == old


@pytest.mark.parametrize(
    ("mine", "is_fetched"), [(MINE, False), (MINE, True), (THEIRS, False), (THEIRS, True)]
)
def test_where_both_sides_changed_both_ways_are_named(mine, is_fetched):
    corrected = corrected_elsewhere(is_fetched=is_fetched)
    edit(mine, b"mine")
    advice, name = refusal(), mine.relative_to(SOURCE)
    assert f"`dvc add {SOURCE}`" in advice and f"edits of {name} over" in advice
    follow(advice)
    assert THEIRS.read_bytes() == corrected
    assert Path(f"{SOURCE}.previous", name).read_bytes().endswith(b"mine")


@pytest.mark.parametrize("year", [2001, 2037])  # two people's clocks need not agree
@pytest.mark.parametrize("join", ["merge -Xtheirs", "rebase -Xours", "checkout"])
def test_committed_edits_that_a_merge_dropped_are_named(join, year, monkeypatch):
    commit()
    git("checkout", "-qb", "theirs")
    edit(THEIRS)
    commit()
    git("checkout", "-q", "-")
    dvc("checkout")
    edit(MINE)
    commit()
    monkeypatch.setenv("GIT_COMMITTER_DATE", f"{year}-01-01T00:00:00Z")
    git(*join.split(), "theirs")
    advice = refusal()
    assert "dvc pull" in advice
    assert ("edits of masks/ride.json over" in advice) == (join != "checkout")


@pytest.mark.parametrize("mine", [None, MINE, THEIRS, SOURCE / "expressions.csv"])
def test_no_experiment_records_old_labels(mine, monkeypatch):
    theirs = THEIRS if mine in (MINE, THEIRS) else SOURCE / "expressions.csv"
    corrected = corrected_elsewhere(file=theirs, is_fetched=bool(mine))
    if mine:
        edit(mine, b"mine")
    dvc("commit", f"{SOURCE}.dvc", force=True)  # as `dvc exp run` does first
    assert "dvc pull" in refusal()
    monkeypatch.setenv("DVC_EXP_BASELINE_REV", "HEAD")
    follow(refusal())
    require_stored([SOURCE])
    assert theirs.read_bytes() == corrected


def test_a_further_edit_is_only_to_be_added_and_committed(monkeypatch, capsys):
    table = SOURCE / "expressions.csv"
    commit()
    edit(table, b"first\n")
    commit()
    edit(table, b"second\n")
    advice = refusal()
    assert f"commit {SOURCE}.dvc" in advice and "dvc pull" not in advice
    follow(advice)
    with monkeypatch.context() as patch:  # an experiment records the .dvc file itself
        patch.setenv("DVC_EXP_BASELINE_REV", "HEAD")
        require_stored([SOURCE])
    advice = refusal()
    assert "dvc exp apply" in advice and "dvc pull" not in advice
    git("config", "user.name", "t")
    git("config", "user.email", "t@t.invalid")
    follow(advice)
    require_stored([SOURCE])
    assert "note" not in capsys.readouterr().out


def test_labels_that_no_applied_experiment_can_take_need_no_commit():
    git("commit", "--allow-empty", "-qm.")
    dvc("add", str(SOURCE))
    require_stored([SOURCE])  # no commit has a .dvc file that could replace this one
    commit()
    edit(MINE)
    commit()
    git("update-ref", "refs/exps/ab/cdef/fixed", "HEAD")
    git("update-ref", "refs/exps/apply/stash", "HEAD")
    git("reset", "-q", "HEAD~")  # as after `dvc exp apply fixed`
    require_stored([SOURCE])
    git("update-ref", "-d", "refs/exps/ab/cdef/fixed")  # the next `dvc exp apply` clears the stash
    assert "git commit" in refusal()


def test_the_guard_needs_neither_the_program_git_nor_the_usual_name(monkeypatch):
    corrected_elsewhere()
    monkeypatch.setenv("GIT_TEST_ASSUME_DIFFERENT_OWNER", "1")
    assert f"`dvc pull {SOURCE}.dvc`" in refusal()
    renamed = Path(f"{SOURCE}.dvc").rename(SOURCE.with_name("labels.dvc"))
    assert str(renamed) in refusal()
    renamed.write_text("<<<<<<< HEAD\n")
    assert str(renamed) in refusal()


def test_a_file_browsers_files_are_not_stored_and_stop_nothing():
    dvc("add", str(SOURCE))
    for name in (".DS_Store", "masks/._walk", "videos/Thumbs.db"):
        (SOURCE / name).write_text("icons")
    with Repo() as repo:
        assert not repo.status()
    browsed()
    require_stored([SOURCE])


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


@pytest.mark.parametrize("was_read", [False, True])
@pytest.mark.parametrize("keeps_dvc_file", [False, True])
def test_check_prints_the_command_that_restores_a_vanished_folder(keeps_dvc_file, was_read, capsys):
    dvc("add", str(SOURCE))
    subprocess.run("git add -A && git -c user.name=t -c user.email=t@t commit -qm Data", shell=True)
    if was_read:
        check.check_inputs(PARAMS)
        download("mine", PARAMS.datasets["mine"], Path("data/raw/mine"))
    labels = MINE.read_bytes()
    shutil.rmtree(SOURCE)
    if not keeps_dvc_file:
        subprocess.run(["git", "rm", "-q", f"{SOURCE}.dvc"], check=True)
    capsys.readouterr()
    check.check_inputs(PARAMS)
    (command,) = re.findall(r"`(.*?)` restores", capsys.readouterr().out)
    for step in map(shlex.split, command.split(" && ")):
        dvc(step[1], step[2:]) if step[0] == "dvc" else subprocess.run(step, check=True)
    assert MINE.read_bytes() == labels


def test_what_the_cache_lacks_is_pulled_and_what_was_never_added_has_no_command():
    dvc("add", str(SHORT))
    assert not way_to_restore(SHORT) and not way_to_restore(Path("data/sources/other"))
    SHORT.unlink()
    assert way_to_restore(SHORT).startswith("`dvc checkout 'checkpoints/my short.csv.dvc'`")
    shutil.rmtree(".dvc/cache")
    assert way_to_restore(SHORT.parent).startswith("`dvc pull 'checkpoints/my short.csv.dvc'`")
