"""The locks: exact versions with hashes, and no addresses."""

import re
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version

LOCK = Path(__file__).parents[1] / "requirements.lock"
DEMO = LOCK.parent / "tests" / "demo.lock"
LOWEST = DEMO.with_name("lowest.lock")
PROJECT = tomllib.loads(LOCK.with_name("pyproject.toml").read_text())["project"]
ENTRY = re.compile(
    r"^([A-Za-z0-9._-]+)==(\S+)(?: ; [^\\/\n]+)?((?: \\\n    --hash=sha256:[0-9a-f]{64})+)$", re.M
)


def test_the_package_requires_the_python_that_make_takes():
    version = LOCK.with_name(".python-version").read_text().strip()
    assert re.fullmatch(r"3\.\d+", version)
    # Else a later Python gets an error about a library, which names no version to use.
    assert PROJECT["requires-python"] == f">={version},<3.{int(version[2:]) + 1}"


@pytest.mark.parametrize("lock", [LOCK, LOWEST])
def test_every_line_is_a_version_with_hashes(lock):
    text = lock.read_text()
    entries = list(ENTRY.finditer(text))
    assert "".join(entry[0] + "\n" for entry in entries) == text and len(entries) > 100


@pytest.mark.parametrize(
    ("system", "machine"), [("linux", "x86_64"), ("linux", "aarch64"), ("darwin", "arm64")]
)
def test_each_platform_gets_one_fitting_version_of_each_requirement(system, machine):
    platform = {"sys_platform": system, "platform_machine": machine}
    pins = [(Requirement(e[0].partition(" \\")[0]), e[2]) for e in ENTRY.finditer(LOCK.read_text())]
    here = [(pin.name, v) for pin, v in pins if not pin.marker or pin.marker.evaluate(platform)]
    locked = dict(here)
    assert len(locked) == len(here) and ("triton" in locked) == (system == "linux")
    for text in PROJECT["dependencies"] + PROJECT["optional-dependencies"]["test"]:
        wanted = Requirement(text)
        assert locked[canonicalize_name(wanted.name)] in wanted.specifier, "run `make lock`"


def test_the_demos_lock_adds_its_packages_and_changes_no_other():
    entries = list(ENTRY.finditer(DEMO.read_text()))
    assert "".join(entry[0] + "\n" for entry in entries) == DEMO.read_text()
    locked, extras = {entry[1]: entry[2] for entry in entries}, PROJECT["optional-dependencies"]
    assert not locked.keys() & {entry[1] for entry in ENTRY.finditer(LOCK.read_text())}
    for wanted in map(Requirement, extras["demo"] + extras["browser-test"]):
        assert wanted.name == "losh" or locked[wanted.name] in wanted.specifier, "run `make lock`"


@pytest.mark.parametrize(
    "text", PROJECT["dependencies"] + PROJECT["optional-dependencies"]["cluster"]
)
def test_the_lowest_lock_holds_each_lower_bound(text):
    """workflow/test_wheel.py runs the workflow on that lock."""
    wanted = Requirement(text)
    (bound,) = (Version(one.version) for one in wanted.specifier if one.operator == ">=")
    name = canonicalize_name(wanted.name)
    (locked,) = (Version(e[2]) for e in ENTRY.finditer(LOWEST.read_text()) if e[1] == name)
    advice = f"run `make lock UPGRADE={name}`; if that gives a later version, raise the bound"
    assert locked.release[:3] == (*bound.release, 0, 0)[: len(locked.release[:3])], advice


@pytest.mark.parametrize(
    ("name", "version"),
    [
        ("pydantic", "2.8.2"),  # lacks json_schema_input_type
        ("pillow", "10.0.1"),  # lacks has_transparency_data
        ("dvc", "3.65.0"),  # admits pathspec 1, and fails with it
        ("opencv-python", "4.11.0.86"),  # lacks IMWRITE_PNG_FILTER
    ],
)
def test_a_version_that_fails_is_not_admitted(name, version):
    (wanted,) = (one for one in map(Requirement, PROJECT["dependencies"]) if one.name == name)
    assert version not in wanted.specifier
