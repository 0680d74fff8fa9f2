"""After any changes, comments and undos, work is reused exactly if its inputs are the same."""

import random
import runpy
import sys
from pathlib import Path

import pytest
import yaml
from dvc.repo import Repo
from fixtures.repository import WHOLE_PARAMS

from losh.commands.project import project_graph
from losh.core.runtime import loaded_files
from losh.core.runtime.cache_key import cache_key
from losh.core.runtime.files import content_digest, write_json
from losh.core.runtime.stage import NAMED_FILES, running_stage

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
    "src/mylab/__init__.py": "from . import inner\nTABLE = 'tables/w.txt'\nX = {}",
    "src/mylab/inner.py": "import_module('by_name')\nX = {}",
    "src/mylab/tables/w.txt": "{}",
    "src/by_name.py": "X = {}",
    "tools/listed.py": "import beside\nX = {}",
    "tools/beside.py": "X = {}",
    "opened.txt": "{}",
    "plugins/found_at_run_time.py": "X = {}",
}
INPUTS = [*FILES, "script", "command", "parameter"]
IDLE = ["comment", "unread file", "other stage"]


def write_project(stage, state):
    graph = project_graph()["stages"][stage]
    entry = graph.get("do", graph)
    entry["cmd"] = f"RATE={state['command']} {entry['cmd']}"
    entry["params"] = [*entry.get("params", []), "mine.weight"]
    entry["deps"] += ["configs/${key}.txt", "data/mine", "tools/listed.py"]
    texts = {name: text.format(state[name]) for name, text in FILES.items()}
    texts[f"stages/{stage}.py"] = f"import mylab\nX = {state['script']}"
    texts["src/mylab/unread.py"] = f"X = {state['unread file']}"
    texts["dvc.yaml"] = yaml.safe_dump(
        {"stages": {stage: graph, "x": {"cmd": state["other stage"]}}}
    )
    texts["params.yaml"] = f"{WHOLE_PARAMS.read_text()}mine: {{weight: {state['parameter']}}}\n"
    for name, text in texts.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        remark = f"\nprint('{state['comment']}')  # {state['comment']}"
        Path(name).write_text(text + remark if name.endswith(".py") else text)


@pytest.mark.integration
@pytest.mark.parametrize("stage", KEEPING)
def test_work_is_reused_exactly_for_the_same_inputs(stage, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "argv", [f"stages/{stage}.py", "shapes"])
    write_json(NAMED_FILES, [])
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
                Path("opened.txt").read_text()
                runpy.run_path("plugins/found_at_run_time.py")
            assert kept.setdefault(key, inputs) == inputs, change
        assert "`- opened.txt`, `- plugins/found_at_run_time.py`\n" in capsys.readouterr().out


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
