"""The package installed from a wheel or a git URL, and its workflow outside any clone."""

import json
import os
import re
import subprocess
import sys
import zipfile

import pytest
import yaml
from fixtures import fork_server
from fixtures.project_commands import environment
from fixtures.tiny_training import ROOT, TINY_SHAPES, tiny_raw
from lowest import lowest_python, newest_python
from project import clone

from losh.commands.project import RECORD, digests, project_files

pytestmark = pytest.mark.integration


def pip(*words):
    command = [sys.executable, "-m", "pip", *map(str, words)]
    command += ["--no-deps", "--no-build-isolation", "--no-index"]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr[-3000:]


class Installed:
    """The package in a folder that comes before the tests' own, and a project made with it."""

    def __init__(self, source, folder, python=sys.executable):
        self.python = python
        self.site, self.root = folder / "site", folder / "my project"
        pip("install", "--no-compile", "--target", self.site, source)
        self.root.mkdir()
        self.advice = self.run("losh.cli", "init", ".")

    def run(self, *words):
        forked = self.python == sys.executable
        variables = environment(forked) | {"PYTHONPATH": str(self.site)}
        variables["PATH"] = f"{os.path.dirname(self.python)}:{variables['PATH']}"
        if not forked:  # else each stage would compile its libraries anew
            variables.pop("PYTHONDONTWRITEBYTECODE", None)
        command = [fork_server.python() if forked else self.python, "-m", *words]
        done = subprocess.run(command, cwd=self.root, env=variables, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-3000:]
        return done.stdout

    def upgrade(self, *names):
        for name in names:
            with (self.site / "losh" / name).open("a") as file:
                file.write("LATER_VERSION = 1\n")


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    return clone(tmp_path_factory.mktemp("source") / "clone")


@pytest.fixture(scope="module")
def wheel(source):
    pip("wheel", "-w", source.parent, source)
    return next(source.parent.glob("losh-*.whl"))


def test_the_wheel_holds_every_file_of_the_package_and_the_command(source, wheel):
    files = subprocess.check_output(["git", "ls-files", "-z", "src/losh"], cwd=source, text=True)
    sizes = {name: (source / name).stat().st_size for name in files.split("\0") if name}
    with zipfile.ZipFile(wheel) as archive:
        packed = {f"src/{info.filename}": info.file_size for info in archive.infolist()}
        (entry,) = [name for name in archive.namelist() if name.endswith("entry_points.txt")]
        assert b"losh = losh.cli:main" in archive.read(entry)
    others = re.compile(r"\.dist-info/|losh/workflow/")
    assert {name: size for name, size in packed.items() if not others.search(name)} == sizes


@pytest.mark.parametrize(
    "way", ["wheel", pytest.param("git", marks=[pytest.mark.slow, pytest.mark.weekly])]
)
def test_an_upgrade_changes_the_inputs_of_the_stages_whose_code_changed(
    source, wheel, tmp_path, way
):
    installed = Installed(wheel if way == "wheel" else f"git+{source.as_uri()}", tmp_path)
    assert json.loads((installed.root / RECORD).read_text()) == digests(project_files())

    def code():
        installed.run("losh.commands.project")
        return {(path.stem, path.read_text()) for path in installed.root.glob("data/code/*")}

    before = code()
    installed.upgrade("data/flow/raft.py", "bases/sgmg/network.py", "cli.py")
    changed = {stage for stage, _ in code() - before} - {"check"}  # which always runs
    assert changed == {"compute_flow", "train", "evaluate"}


def earlier_project(wheel, folder):
    """Return the installed package, with the files that `losh init` of 0.3.0 wrote."""
    installed = Installed(wheel, folder)
    files = json.loads((ROOT / "tests/fixtures/releases/project_0.3.0.json").read_text())
    for name, text in files.items():
        (installed.root / name).write_text(text)
    return installed


@pytest.mark.slow
def test_a_project_of_an_early_release_runs_after_its_upgrade(wheel, tmp_path):
    installed = earlier_project(wheel, tmp_path)
    root, run = installed.root, installed.run
    tiny = tiny_raw({"moving_shapes": TINY_SHAPES}, train__datasets=["moving_shapes"])
    values = yaml.safe_load((root / "params.yaml").read_text())
    values |= {key: tiny[key] for key in ("datasets", "frames", "flow", "sgmg")}
    values["train"] |= {"epochs": 1, "short_side": 48, "batch_size": 4, "milestones": []}
    (root / "params.yaml").write_text(yaml.safe_dump(values, sort_keys=False))
    run("losh.cli", "upgrade")
    assert "--update" not in run("dvc", "repro")
    assert "mean_iou" in run("losh.cli", "summary", "--brief")


@pytest.fixture(scope="module", params=["lowest", "newest"])
def other_python(request, wheel, tmp_path_factory):
    """The Python of each end of the allowed versions; all other tests have the locked ones."""
    folder = tmp_path_factory.mktemp(request.param)
    is_lowest = request.param == "lowest"
    with lowest_python(folder) if is_lowest else newest_python(folder, wheel) as python:
        yield python


IMPORT_ALL = """
import importlib, pathlib
import losh

package = pathlib.Path(losh.__file__).parent
for file in sorted(package.rglob("*.py")):
    parts = file.relative_to(package).with_suffix("").parts
    if parts[0] != "workflow":  # the files of a project
        try:
            print(importlib.import_module(".".join(["losh", *parts]).removesuffix(".__init__")))
        except ModuleNotFoundError as error:
            if error.name != "gradio":  # of the extra `demo`
                raise
"""


@pytest.mark.slow
@pytest.mark.weekly
def test_every_module_is_imported_with_other_versions(wheel, tmp_path, other_python):
    installed = Installed(wheel, tmp_path, other_python)
    (installed.root / "import_all.py").write_text(IMPORT_ALL)
    assert str(installed.site / "losh/data/frames.py") in installed.run("import_all")


@pytest.mark.slow
@pytest.mark.weekly
def test_a_project_reproduces_experiments_and_follows_an_upgrade(wheel, tmp_path, other_python):
    installed = Installed(wheel, tmp_path, other_python)
    root, run = installed.root, installed.run
    raw = tiny_raw(
        {"moving_shapes": TINY_SHAPES}, train__datasets=["moving_shapes"], train__epochs=1
    )
    (root / "params.yaml").write_text(yaml.safe_dump(raw, sort_keys=False))
    run("dvc", "repro")
    assert "mean_iou" in run("losh.cli", "summary", "--brief")
    name = "git config user.name t && git config user.email t@example.invalid"
    baseline = re.search(r"git add .*", installed.advice)[0]
    subprocess.run(f"{name} && {baseline}", shell=True, cwd=root, check=True)

    installed.upgrade("report/page.py")
    ran = re.findall(r"Running stage '(.+)'", run("dvc", "repro"))
    assert ran == ["installed_code", "check", "report"]

    said = run("dvc", "exp", "run", "--temp", "--name", "other", "-S", "evaluate.rule=mean")
    assert "Running stage 'evaluate@moving_shapes'" in said and "Running stage 'train'" not in said
    assert "mean_iou" in run("dvc", "metrics", "diff", "--all", "HEAD", "other")
    _title, _head, _rule, *rows = run("losh.cli", "compare").split("\n\n")[0].splitlines()
    assert len(rows) == 2 and all(re.search(r" 0\.\d{3}", row) for row in rows), rows
    assert rows[1].startswith("other ")
    run("losh.cli", "recipe", "losh_a2d_sentences")
    assert "a2d_sentences" in yaml.safe_load((root / "params.yaml").read_text())["datasets"]


@pytest.mark.slow
@pytest.mark.weekly
def test_one_step_matches_the_released_codes_with_other_versions(other_python):
    files = ["tests/bases/test_parity.py", "tests/core/media/test_decoding.py"]
    files += ["tests/networks/test_products.py"]
    command = [other_python, "-m", "pytest", "-p", "no:cacheprovider", "-rs", *files]
    variables = {name: value for name, value in os.environ.items() if "PYTEST" not in name}
    done = subprocess.run(command, cwd=ROOT, env=variables, capture_output=True, text=True)
    assert done.returncode == 0 and " passed" in done.stdout, done.stdout[-3000:]
