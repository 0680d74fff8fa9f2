"""Temporary environments with the lowest and the newest versions that pyproject.toml allows."""

import re
import shutil
import subprocess
import sys
import venv
from contextlib import contextmanager
from importlib import metadata

import pytest
from fixtures.repository import ROOT

LOCKS = ROOT / "tests/lowest.lock", ROOT / "tests/spacy_model.lock"
ENTRY = re.compile(r"^([\w.-]+)==(\S+).*\n(?: +--hash.*\n)+", re.M)
ALONE = "--no-deps", "--ignore-requires-python"
OFFLINE = re.compile(r"connection broken|(failed|could not) .*connect|timed out|name resol", re.I)


def borrow(name, version, site):
    """Link the files of a package that these tests' Python has too; return whether it has.

    Gigabytes of them serve only a GPU. Those need no more than the same major version.
    """
    try:
        package = metadata.distribution(name)
    except metadata.PackageNotFoundError:
        return False
    digits = 1 if name.startswith(("nvidia-", "triton")) else None
    if package.version.split(".")[:digits] != version.split(".")[:digits]:
        return False
    for file in package.files:
        link = site / file
        if ".." not in file.parts and not link.is_symlink() and file.locate().exists():
            link.parent.mkdir(parents=True, exist_ok=True)
            link.symlink_to(file.locate())
    return True


@contextmanager
def lowest_python(folder):
    """Yield the environment's Python, and delete the folder afterwards."""
    try:
        venv.create(folder, symlinks=True)
        python, (site,) = folder / "bin/python", folder.glob("lib/*/site-packages")
        entries = [entry for lock in LOCKS for entry in ENTRY.finditer(lock.read_text())]
        rest = folder / "rest.lock"
        rest.write_text("".join(e[0] for e in entries if not borrow(e[1], e[2], site)))
        install(python, "-r", rest, "--require-hashes", *ALONE)
        install(python, "pytest")
        yield python
    finally:
        shutil.rmtree(folder)


@contextmanager
def newest_python(folder, wheel):
    """Yield a Python with what the manual's pip commands take today, without spaCy's model."""
    try:
        venv.create(folder, symlinks=True)
        install(folder / "bin/python", *ALONE, "ptlflow")
        install(folder / "bin/python", wheel, "pytest")
        yield folder / "bin/python"
    finally:
        shutil.rmtree(folder)


def install(python, *words):
    command = [sys.executable, "-m", "pip", "--python", python, "install", *words]
    done = subprocess.run(
        [*command, "--no-compile", "--retries", "2"], capture_output=True, text=True
    )
    if done.returncode and OFFLINE.search(done.stderr):
        pytest.skip(f"the package index cannot be reached: {done.stderr[-300:]}")
    assert done.returncode == 0, done.stderr[-3000:]
