"""After any changes, comments and undos, work is reused exactly if its inputs are the same."""

import glob
import json
import random
import runpy
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest
import yaml
from dvc.repo import Repo
from fixtures.repository import ROOT, WHOLE_PARAMS
from fixtures.tiny_training import shipped

from losh.commands.project import project_graph
from losh.core.configuration import base_names
from losh.core.reuse import code, loaded_files
from losh.core.reuse.cache_key import StageCode, cache_key
from losh.core.reuse.watching import NAMED_FILES
from losh.core.runtime.files import write_json
from losh.core.runtime.hashes import content_digest
from losh.core.stage.entry import running_stage

KEEPING = [
    "extract_frames",
    "compute_flow",
    "compute_features",
    "find_candidates",
    "train",
    "evaluate",
]
FILES = {
    "configs/shapes.txt": "{}",
    "data/mine/.deep/weights.txt": "{}",
    "src/mylab/__init__.py": "from . import inner\nTABLE = 'tables/w.txt', 'src/for_c.h5'\nX = {}",
    "src/mylab/inner.py": "import_module('by_name')\nX = {}",
    "src/mylab/tables/w.txt": "{}",
    "src/by_name.py": "X = {}",
    "tools/listed.py": "import beside\nX = {}",
    "tools/beside.py": "X = {}",
    "opened.txt": "{}",
    "tables/a.txt": "{}",
    "tables/for_a_c_library.h5": "{}",
    "plugins/found_at_run_time.py": "X = {}",
    "src/losh/bases/sgmg/prior.safetensors": "{}",
    "src/losh/bases/sgmg/.deep/prior.bak": "{}",
    "data/mine/weights.orig": "{}",
    "src/for_c.h5": "{}",
}
STRAY = [
    *("data/mine/.DS_Store", "data/mine/.deep/weights.txt~", "data/mine/old/ignored.txt"),
    *("src/mylab/inner.py.orig", "src/mylab/.ipynb_checkpoints/inner-checkpoint.py"),
    *("data/sources/shapes/.ipynb_checkpoints/a.txt", "tables/a.txt.bak", "tables/Thumbs.db"),
    *("src/losh/bases/sgmg/network_old.py", "src/losh/bases/sgmg/Untitled.ipynb"),
]
"""They come and go."""
INPUTS = [*FILES, "script", "command", "parameter", "new table"]
IDLE = ["comment", "unread file", "other stage", "plot style", *STRAY]


def write_project(stage, state):
    graph = project_graph()["stages"][stage]
    entry = graph.get("do", graph)
    entry["cmd"] = f"RATE={state['command']} {entry['cmd']}"
    entry["params"] = [*entry.get("params", []), "mine.weight"]
    entry["deps"] += ["configs/${key}.txt", "data/mine", "tools/listed.py", "src/losh/bases/sgmg"]
    entry["outs"] += ["tables/listed.out"]
    texts = {name: text.format(state[name]) for name, text in FILES.items()}
    texts[f"stages/{stage}.py"] = f"import mylab\nX = {state['script']}"
    texts["src/mylab/unread.py"] = f"X = {state['unread file']}"
    texts["dvc.yaml"] = json.dumps({"stages": {stage: graph, "x": {"cmd": state["other stage"]}}})
    texts["params.yaml"] = f"{WHOLE_PARAMS.read_text()}mine: {{weight: {state['parameter']}}}\n"
    texts[".dvcignore"] = ".DS_Store\nThumbs.db\nold/\n*~\n*.ipynb\n"
    texts["matplotlibrc"] = f"font.size: {state['plot style']}"
    texts["src/losh/bases/sgmg/__init__.py"] = ""
    for name, file in {"new table": "tables/b.txt", **{name: name for name in STRAY}}.items():
        Path(file).unlink(missing_ok=True)
        texts |= {file: "X = 1"} if state[name] else {}
    for name in ("tables/listed.out", "tables/unlisted.out"):
        Path(name).unlink(missing_ok=True)
    for name, text in texts.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        remark = f"\nprint('{state['comment']}')  # {state['comment']}"
        Path(name).write_text(text + remark if name.endswith(".py") else text)


@pytest.mark.integration
@pytest.mark.parametrize("stage", KEEPING)
def test_work_is_reused_exactly_for_the_same_inputs(stage, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "argv", [f"stages/{stage}.py", "shapes"])
    rng, kept, history = random.Random(stage), {}, [dict.fromkeys(INPUTS + IDLE, 0)]
    changes = [*INPUTS, *IDLE, *["undo"] * 5, *rng.choices(INPUTS + IDLE, k=6)]
    for change in ["undo", *rng.sample(changes, len(changes))]:
        last = history[-1]
        history.append(
            rng.choice(history) if change == "undo" else last | {change: 1 - last[change]}
        )
        write_project(stage, history[-1])
        inputs = [history[-1][name] for name in INPUTS]
        loaded_files.listen()
        with running_stage():
            key = cache_key(stage, "shapes").digest()
            assert (key in kept) == (inputs in kept.values()), change
            if key not in kept:
                for path in (
                    Path("opened.txt"),
                    Path("matplotlibrc"),
                    *Path("tables").glob("*.txt"),
                ):
                    path.read_text()
                Path("tables/unlisted.out").write_text(str(len(history)))
                subprocess.run(f"echo {len(history)} > tables/listed.out", shell=True, check=True)
                loaded_files.listen()  # as another process of the stage
                assert len({path.read_text().strip() for path in Path("tables").glob("*.out")}) == 1
                runpy.run_path("plugins/found_at_run_time.py")
            assert kept.setdefault(key, inputs) == inputs, change
        said = capsys.readouterr().out
        assert "`- opened.txt`, `- plugins/found_at_run_time.py`, `- tables`\n" in said


def test_a_file_that_is_only_hashed_is_not_recorded_as_loaded(tmp_path):
    for name in ("hashed.txt", "read.txt"):
        (tmp_path / name).write_text(name)
    loaded_files.listen()
    with loaded_files.recording(tmp_path / "record", [tmp_path], []):
        content_digest(tmp_path / "hashed.txt")
        (tmp_path / "read.txt").read_text()
    assert list(loaded_files.read_record(tmp_path / "record")) == ["read.txt"]


def test_other_parameter_files_and_variables_count_as_dvc_reads_them(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Repo.init(no_scm=True).close()

    def key(rate=1, unlisted=1, option=1, table=1):
        entry = {"cmd": "run ${option}", "deps": ["${file}"], "params": [{"other.toml": ["rate"]}]}
        graph = {"vars": [{"option": option, "file": "w.txt"}], "stages": {"train": entry}}
        Path("dvc.yaml").write_text(yaml.safe_dump(graph))
        Path("other.toml").write_text(f"rate = {rate}\nunlisted = {unlisted}")
        Path("w.txt").write_text(str(table))
        return cache_key("train").digest()

    assert key() == key(unlisted=2)
    assert len({key(), key(rate=2), key(option=2), key(table=2)}) == 4


@pytest.mark.parametrize(
    ("stage", "dep", "file"),
    [
        ("train", "src/losh/train", "src/losh/train/monitor.py"),
        ("train", "src/losh/core/runtime", "src/losh/core/runtime/locks.py"),
        ("compute_flow", "data/frames", "data/frames/other/index.json"),
    ],
)
def test_what_the_shipped_deps_leave_out_counts_once_it_is_listed(
    stage, dep, file, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    Path("dvc.yaml").write_text(json.dumps({"stages": {stage: {"deps": [dep]}}}))
    Path(file).parent.mkdir(parents=True)
    Path(dep, "__init__.py").touch()
    keys = set()
    for text in ("X = 1", "X = 2"):
        Path(file).write_text(text)
        keys.add(cache_key(stage, "shapes").digest())
    assert len(keys) == 2


@pytest.mark.parametrize(
    ("stage", "file", "counts"),
    [
        ("train", "data/frames/moving_shapes/a.zip", False),
        ("train", "data/frames/other/a.zip", True),
        ("train", "data/raw/moving_shapes/expressions.csv", True),
        ("train", "metrics/eval/other.json", True),
        ("evaluate", "data/short_text/moving_shapes.csv", False),
        ("evaluate", "data/flow/moving_shapes/index.json", True),
        ("train", "configs/read_as_text.py", True),
        ("parse_text", "configs/overrides.csv", False),
        ("train", "configs/overrides.csv", True),
        ("train", "docs/results.md", True),  # the package's clone has another file of this name
    ],
)
def test_a_file_that_is_read_counts_unless_the_deps_cover_it(
    stage, file, counts, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "argv", [f"stages/{stage}.py", "moving_shapes"])
    Path("params.yaml").write_text(WHOLE_PARAMS.read_text())
    Path(file).parent.mkdir(parents=True)
    Path(file).touch()
    write_json(NAMED_FILES, {"parse_text": ["configs/overrides.csv"]})
    loaded_files.listen()
    with running_stage():
        Path(file).read_text()
    assert (file in StageCode(stage, shipped()).for_dvc()) == counts


def test_a_copy_of_a_module_in_the_package_changes_no_key(tmp_path, monkeypatch):
    monkeypatch.setattr(code, "PACKAGE", tmp_path)
    files = {"train.py": "import losh.data.datasets.reader", "bases/toy/network.py": "X = 1"}
    files |= dict.fromkeys([code.READER, "data/datasets/published/kind.py"], "X = 1")
    copies = ["bases/toy/network_old.py", "bases/toy/.ipynb_checkpoints/network-checkpoint.py"]
    copies += ["data/datasets/published/kind copy.py", "data/datasets/.ipynb_checkpoints/reader.py"]
    for name in [*files, *copies]:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(files.get(name, "X = 1"))
    assert files.keys() == {
        n
        for n in code.Imports().follow_stage(tmp_path / "train.py", ["toy"]).in_package()
        if "core/" not in n
    }


def test_workers_start_whatever_the_number_of_known_files(tmp_path):
    (tmp_path / "read.txt").touch()
    known = [tmp_path / f"{number:060}" for number in range(3000)]
    worker = "from losh.core.reuse.loaded_files import listen; listen(); open('read.txt')"
    with loaded_files.recording(tmp_path / "record", [tmp_path], known):
        subprocess.run([sys.executable, "-c", worker], cwd=tmp_path, check=True)
    assert "read.txt" in loaded_files.read_record(tmp_path / "record")


def test_a_search_for_modules_or_libraries_records_no_folder_that_exists(tmp_path):
    loaded_files.listen()
    with loaded_files.recording(tmp_path / "record", [tmp_path, ROOT], []):
        assert base_names() and not glob.glob(f"{tmp_path}/cublas/lib/*")
    record = loaded_files.read_record(tmp_path / "record")
    assert {n: record[n] for n in record if n[-1] == "/"} == {"cublas/lib/": loaded_files.MISSING}


@pytest.mark.parametrize("name", ["optional.txt", "later/table.txt"])
def test_what_was_missing_counts_once_it_appears(name, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "argv", ["stages/train.py"])
    Path("params.yaml").write_text(WHOLE_PARAMS.read_text())

    def keys():
        return cache_key("train").digest(), StageCode("train", shipped()).for_dvc()

    before = keys()
    loaded_files.listen()
    with running_stage():
        for file in ("optional.txt", "own_cache.txt", *glob.glob("later/*.txt")):
            with suppress(FileNotFoundError):
                Path(file).read_text()
        Path("own_cache.txt").write_text("1")
    assert keys() == before and "DVC cannot see" not in capsys.readouterr().out
    Path(name).parent.mkdir(exist_ok=True)
    Path(name).write_text("1")
    assert all(now != then for now, then in zip(keys(), before, strict=True))
