"""`losh disk --free` removes only what was this checkout's, and what nothing needs."""

import hashlib
import json
import os
import shutil
import subprocess
import sys
from contextlib import ExitStack, chdir, contextmanager, nullcontext
from pathlib import Path

import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.permissions import WAYS, closed

from losh.commands.disk import show_disk
from losh.core.reuse.cache_users import note_checkout, note_experiment
from losh.core.reuse.items import read_item, write_item
from losh.core.reuse.store import note_output, shared_items
from losh.core.runtime.git import require_collectable, require_tracked

FAILED = "refs/exps/celery/failed"


def git(*words):
    user = ["-c", "user.name=t", "-c", "user.email=t@example.invalid"]
    return subprocess.check_output(["git", *user, *words], text=True).strip()


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    (root := tmp_path / "first").mkdir()
    monkeypatch.chdir(root)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    Path(".dvc").mkdir()
    Path(".dvc/config").touch()
    Path(".gitignore").write_text("/.dvc/*\n!/.dvc/config\n/scratch\n/data\n")
    git("init", "-q")
    trained(0)
    git("add", "-A")
    git("commit", "-qm", "start")
    return root


def stored(content, suffix="", cache=Path(".dvc/cache")):
    md5 = hashlib.md5(content.encode()).hexdigest() + suffix
    (file := cache / "files/md5" / md5[:2] / md5[2:]).parent.mkdir(parents=True, exist_ok=True)
    file.write_text(content)
    return md5, file


def trained(seed, root=Path()):
    """Leave what a training leaves; return its model in the cache and in scratch/."""
    cache = root / ".dvc/cache"
    md5, file = stored(f"model {seed}", cache=cache)
    listing, _ = stored(json.dumps([{"md5": md5, "relpath": "last.safetensors"}]), ".dir", cache)
    run = {"params": {"params.yaml": {"seed": seed}}}
    run["outs"] = [{"path": "data/model", "md5": listing}]
    (entry := cache / "runs/ab/ab" / f"{seed:064}").parent.mkdir(parents=True, exist_ok=True)
    entry.write_text(json.dumps(run))
    Path("dvc.lock").write_text(json.dumps({"stages": {"train": run}}))
    Path("params.yaml").write_text(f"seed: {seed}\n")
    (kept := root / f"scratch/train/{seed}/last.safetensors").parent.mkdir(0o777, True, True)
    shutil.copy(file, kept)
    return file, kept


def removed_experiment(seed):
    files = trained(seed)
    git("commit", "-qam", "dvc: commit experiment")
    git("reset", "-q", "--hard", "HEAD~")
    return files


def survive(*files):
    show_disk(free=True)
    (exists,) = {file.exists() for file in files}
    return exists


@contextmanager
def experiment(place, monkeypatch):
    (copy := Path(".dvc/tmp/exps", place)).mkdir(parents=True)
    with chdir(copy), monkeypatch.context() as patch:
        patch.setenv("DVC_EXP_NAME", "s3")
        patch.setenv("DVC_EXP_BASELINE_REV", "0")
        yield
    shutil.rmtree(copy)


def test_a_removed_experiment_is_listed_and_removed_and_an_uncommitted_run_stays(capsys):
    uncommitted = trained(2)
    git("stash", "-q")  # as DVC does before an experiment
    git("stash", "drop", "-q")
    assert not survive(*removed_experiment(1))
    said = capsys.readouterr().out
    assert said.index("data/model") < said.index("scratch/train/1") < said.index("freed")
    assert survive(*uncommitted, Path("scratch/train/0"))


def item(folder, name, is_output=True):
    (file := folder / f"{name}.bin").write_text(name)
    write_item(file, {})
    note_output(folder, [file] * is_output)
    return file


@pytest.mark.parametrize("link", [os.link, os.symlink])
@pytest.mark.parametrize("place", ["compute_features/frames/a", "compute_flow/d"])
def test_items_stay_only_in_an_output_the_cache_or_a_stopped_run(place, link, capsys):
    with shared_items(Path("scratch", place)) as folder:
        linked, cached, _ = (item(folder, name) for name in ("linked", "cached", "replaced"))
    with pytest.raises(KeyboardInterrupt), shared_items(folder):
        stopped = item(folder, "stopped", is_output=False)
        (folder / "mark").touch()
        raise KeyboardInterrupt
    with experiment("tmp1", pytest.MonkeyPatch()), shared_items(Path("scratch", place)):
        pass
    Path("data/features/d/videos").mkdir(parents=True)
    link(linked.absolute(), "data/features/d/videos/a.bin")
    stored("cached")
    show_disk(free=True)
    assert {file.stem for file in folder.iterdir()} == {"linked", "cached", "stopped", "mark"}
    assert [*map(read_item, (linked, cached, stopped))] == [{}] * 3
    assert f"to remove: the finished work in scratch/{place[:12]}" in capsys.readouterr().out


def test_merged_items_stay_while_the_cache_has_their_file():
    _, merged = stored("all sentences")
    with shared_items(Path("scratch/compute_features/text/a")) as folder:
        note_output(folder, [one := item(folder, "one", is_output=False)], merged_into=merged)
    assert survive(one)
    merged.unlink()
    assert not survive(one, folder)


@pytest.mark.parametrize("place", ["evaluate/scored/a", "download/d", "find_candidates/d"])
def test_masks_scans_and_searches_are_freed(place):
    with shared_items(Path("scratch", place)) as folder:
        file = item(folder, "one", is_output=False)
    (prepared := Path("scratch/score/d.1")).mkdir(parents=True)
    assert not survive(file, prepared) and not [*folder.parent.iterdir()]


@pytest.mark.parametrize(("answer", "stays"), [("", True), ("y", False)])
def test_a_terminal_is_asked(answer, stays, monkeypatch):
    files = removed_experiment(1)
    keys, terminal = os.openpty()
    os.write(keys, f"{answer}\n".encode())
    with open(terminal) as given, open(os.dup(terminal), "w") as shown, monkeypatch.context() as m:
        m.setattr(sys, "stdin", given)
        m.setattr(sys, "stdout", shown)
        assert survive(*files) == stays
    os.close(keys)


@pytest.mark.parametrize("is_followed", [False, True])
def test_a_failed_experiment_keeps_its_work_until_it_is_removed(is_followed, project, monkeypatch):
    with experiment("tmp1", monkeypatch):
        Path("params.yaml").write_text("seed: 3\n")
        note_experiment("3")
        files = trained(3, project)
        if is_followed:
            note_experiment()
    git("update-ref", "--create-reflog", "-m", "commit: dvc-exp:0:0:s3", FAILED, "HEAD")
    assert survive(*files)
    git("update-ref", "-d", FAILED)
    assert not survive(*files)


def test_a_failed_experiment_keeps_what_it_took_from_a_removed_one(monkeypatch):
    files = removed_experiment(3)
    with experiment("standalone/tmp1", monkeypatch):
        Path("params.yaml").write_text("seed: 3\nthreshold: 0.3\n")
        note_experiment()
    assert survive(*files) and not survive(*removed_experiment(4))


def test_a_symbolic_link_keeps_its_file():
    cached, _ = files = removed_experiment(1)
    Path("data/best").mkdir(parents=True)
    Path("data/best/model").symlink_to(cached.absolute())
    cached, kept = removed_experiment(2)
    Path("data/run").symlink_to(kept.parent.absolute())
    assert survive(*files, kept) and not cached.exists()


@pytest.mark.parametrize("kind", ["unknown clone", "clone", "worktree"])
def test_another_checkout_keeps_its_outputs(kind, project):
    if kind != "unknown clone":  # both have made it
        removed_experiment(5)
    git(*(["worktree", "add", "-q"] if kind == "worktree" else ["clone", "-q", "."]), "../second")
    with chdir("../second"):
        Path(".dvc/config.local").write_text(f"[cache]\ndir = {project}/.dvc/cache\n")
        cached, _ = trained(5, project)
        if kind == "clone":
            note_checkout()
    assert survive(cached) and not survive(*removed_experiment(6))


def test_a_shallow_clone_refuses_an_experiment_in_a_copy(project, monkeypatch):
    git("commit", "-qm", "second", "--allow-empty")
    git("clone", "-q", "--depth=1", project.as_uri(), "../shallow")
    monkeypatch.chdir("../shallow")
    require_collectable()
    with experiment("tmp1", monkeypatch), one_line_error("git fetch --unshallow"):
        require_collectable()
    git("fetch", "-q", "--unshallow")
    for message in ("first", "second"):  # of an unrelated branch, whose depth is harmless
        git("-C", project, "switch", "-q", "--orphan" if message == "first" else "-C", "other")
        git("-C", project, "commit", "-qm", message, "--allow-empty")
    git("fetch", "-q", "--depth=1", "origin", "other:other")
    with experiment("tmp1", monkeypatch):
        require_collectable()


@pytest.mark.parametrize("is_later", [False, True])
def test_a_name_that_was_taken_after_queueing_is_refused(is_later, monkeypatch):
    git("update-ref", "refs/exps/ab/cd/s3", "HEAD")
    with experiment("tmp1", monkeypatch):
        monkeypatch.setenv("DVC_EXP_BASELINE_REV", "abcd")
        monkeypatch.setenv("GIT_COMMITTER_DATE", f"{2001 if is_later else 2090}-01-01T00:00:00")
        git("init", "-q")
        git("commit", "-qm", "queued", "--allow-empty")
        git("update-ref", "refs/exps/exec/EXEC_MERGE", "HEAD")
        with one_line_error("named s3") if is_later else nullcontext():
            require_collectable()


def test_a_queued_experiment_is_judged_by_its_own_index(monkeypatch):
    for name in ("held.py", "lacking.py"):
        Path(name).touch()
    with experiment("tmp1", monkeypatch):
        git("init", "-q")
        Path("held.py").touch()
        git("add", "held.py")
        with one_line_error("`git add lacking.py`"):
            require_tracked(["held.py", "lacking.py"])


@pytest.mark.parametrize("way", WAYS[:2])
@pytest.mark.parametrize("place", ["kept", "../second"])
def test_nothing_is_removed_while_what_may_hold_it_is_closed(place, way):
    files = removed_experiment(1)
    if place == "kept":
        Path(place).mkdir()
        Path(place, "model").symlink_to(files[0].absolute())
    else:
        git("worktree", "add", "-q", "--detach", place)
    with closed(place, way), pytest.raises(PermissionError, match=Path(place).name):
        show_disk(free=True)
    assert all(map(Path.exists, files))


def test_closed_folders_that_are_not_the_projects_stop_nothing(capsys):
    files = removed_experiment(1)
    with ExitStack() as stack:
        for folder in map(Path, ("lost+found", ".private", "scratch/lost+found", "../cache/losh")):
            folder.mkdir(parents=True, exist_ok=True)
            stack.enter_context(closed(folder))
        show_disk(free=True)
    assert not any(map(Path.exists, files)) and "Permission denied" in capsys.readouterr().out
