"""requirements.lock: exact versions with hashes, and no addresses."""

import re
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

LOCK = Path(__file__).parents[1] / "requirements.lock"
ENTRY = re.compile(
    r"^([A-Za-z0-9._-]+)==(\S+)(?: ; [^\\/\n]+)?((?: \\\n    --hash=sha256:[0-9a-f]{64})+)$", re.M
)


def test_every_line_is_a_version_with_hashes():
    text = LOCK.read_text()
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
    project = tomllib.loads(LOCK.with_name("pyproject.toml").read_text())["project"]
    for text in project["dependencies"] + project["optional-dependencies"]["test"]:
        wanted = Requirement(text)
        assert locked[canonicalize_name(wanted.name)] in wanted.specifier, "run `make lock`"
