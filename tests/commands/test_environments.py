"""Copied and moved clones, and environments that `make` did not install."""

import shutil
import subprocess
import sys

import pytest
from fixtures.repository import ROOT

from losh import commands
from losh.commands import doctor


@pytest.fixture
def clone(tmp_path, monkeypatch):
    root = tmp_path / "a clone"
    (root / "src/losh").mkdir(parents=True)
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


def test_doctor_advises_no_second_installation_and_knows_a_read_only_tmp(clone, monkeypatch):
    monkeypatch.setattr(sys, "prefix", str(clone.with_name("conda")))
    monkeypatch.delenv("DVC_SITE_CACHE_DIR", raising=False)
    assert doctor.next_command(clone, []).startswith("dvc repro")
    assert doctor.next_command(clone, ["timm"]).startswith("pip install timm")
    monkeypatch.setattr("os.access", lambda *_: False)
    assert doctor.next_command(clone, []).startswith("export DVC_SITE_CACHE_DIR=")
