"""Copied and moved clones, and environments that `make` did not install."""

import shutil
import subprocess
import sys

import pytest
from fixtures.repository import ROOT

from losh import commands
from losh.commands import doctor

VERSION = (ROOT / ".python-version").read_text().strip()


@pytest.fixture
def clone(tmp_path, monkeypatch):
    root = tmp_path / "a clone"
    (root / "src/losh").mkdir(parents=True)
    for name in ("MAKEFLAGS", "MAKELEVEL"):  # of the make that runs the tests
        monkeypatch.delenv(name, raising=False)
    (root / ".venv/bin").mkdir(parents=True)
    for name in ("dvc.yaml", "params.yaml", "requirements.lock", "pyproject.toml"):
        (root / name).touch()
    shutil.copy(ROOT / "src/losh/errors.py", root / "src/losh")
    monkeypatch.chdir(root)
    return root


def test_losh_warns_in_a_clone_whose_code_it_does_not_run(clone, monkeypatch, capsys):
    def warning(folder):
        monkeypatch.chdir(folder)
        commands.warn_of_other_code()
        return capsys.readouterr().err

    assert str(ROOT / "src/losh") in warning(clone / "src")
    assert not warning(ROOT) and not warning(clone.parent)
    monkeypatch.setattr(commands, "ROOT", commands.SHIPPED)  # as after `pip install .`
    assert not warning(clone)
    (clone / "src/losh/errors.py").write_text("EDITED = True")
    assert "not this clone's" in warning(clone)


@pytest.mark.parametrize("head", ["#!{}\n", '#!/bin/sh\n\'\'\'exec\' "{}" "$0" "$@"\n'])
def test_make_installs_a_copied_or_moved_environment_again(clone, head):
    def planned(root):
        command = ["make", "--dry-run", "-f", ROOT / "Makefile", "install"]
        return subprocess.check_output(command, cwd=root, text=True)

    (clone / ".venv/bin/losh").write_text(head.format(clone / ".venv/bin/python"))
    (clone / ".venv/.installed").touch()
    assert "pip" not in planned(clone)
    copy = shutil.copytree(clone, clone.with_name("copy"))
    assert "--force-reinstall --no-deps -e ." in planned(copy)
    assert "--force-reinstall --no-deps -e ." in planned(clone.rename(clone.with_name("moved")))


@pytest.mark.parametrize(("made_by", "is_replaced"), [("3.11", True), (VERSION, False)])
def test_make_replaces_only_an_environment_of_another_python(clone, made_by, is_replaced):
    (clone / f".venv/lib/python{made_by}").mkdir(parents=True)
    command = ["make", "--dry-run", "-f", ROOT / "Makefile", "install"]
    planned = subprocess.check_output(command, cwd=clone, text=True)
    assert f"python{VERSION} -m venv {'--clear ' * is_replaced}.venv" in planned


@pytest.mark.parametrize("python", ["./absent", "echo Python 3.99.0"])
def test_make_refuses_another_python_before_it_touches_the_environment(clone, python):
    command = ["make", "-f", ROOT / "Makefile", "install", f"PYTHON={python}"]
    done = subprocess.run(command, cwd=clone, capture_output=True, text=True)
    assert done.returncode and f"not Python {VERSION}" in done.stderr and not done.stdout
    assert (clone / ".venv/bin").is_dir()


def test_doctor_advises_no_second_installation_and_knows_a_read_only_tmp(clone, monkeypatch):
    monkeypatch.setattr(sys, "prefix", str(clone.with_name("conda")))
    monkeypatch.delenv("DVC_SITE_CACHE_DIR", raising=False)
    assert doctor.next_command(clone, []).startswith("dvc repro")
    assert doctor.next_command(clone, ["timm"]).startswith("pip install timm")
    monkeypatch.setattr("os.access", lambda *_: False)
    assert doctor.next_command(clone, []).startswith("export DVC_SITE_CACHE_DIR=")
