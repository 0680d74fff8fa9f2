"""A tiny clone whose files follow from a researcher's edits, with its runs and its clean runs."""

import os
import shutil
import subprocess
from pathlib import Path

import numpy as np
import yaml
from fixtures import fork_server
from fixtures.project_commands import environment
from fixtures.tiny_training import TINY_SHAPES, tiny_raw
from project import clone
from safetensors.numpy import save

from losh.core.runtime.hashes import folder_files, sha256_of

CLEAN_RUN = Path(__file__).with_name("clean_run.py")
LISTED = "src/losh/networks/losh"
"""A package that dvc.yaml lists for train."""
TERMS = {
    "changed loss": "{}",
    "new key": "self.weights.mine",
    "helper module": "_import('losh.train.helper').VALUE",
    "module by a computed name": "_import('losh.networks.losh.' + 'plugin').VALUE",
    "table beside the code": "float((_Path(__file__).parent / 'table.txt').read_text())",
    "table in the project": "float(open('configs/table.txt').read())",
    "Python file read as text": "eval(open('configs/weight.py').read())[0]",
    "weights read by a C library": f"_load('{LISTED}/prior.safetensors')['value'][0]",
    "hidden weights": f"_load('{LISTED}/.prior.safetensors')['value'][0]",
    "texts of another dataset": "_crc(open('data/short_text/second.csv', 'rb').read())",
    "file of another stage's parameter": "_crc(open('configs/overrides.csv', 'rb').read())",
    "file beside the flow": "float(open('data/flow/first/motion.txt').read())",
    "default of a new section": "_load_params().mine.temperature",
    "teacher": "_read_stored(_Path('configs/teacher.safetensors'))[1]['value'][0]",
    "weights of a flow method": "_crc(open('data/flow/first/index.json', 'rb').read())",
}
"""An edit -> what it adds to the weight of the dice loss. Its count is that term's value."""
SECTION = """from losh.core.params.section import Section


class MineParams(Section):
    weight: float
    temperature: float = {}
"""
METHOD = """
import numpy as np

_method_named = method_named


class Shift(FlowMethod):
    def estimate(self, first, second):
        shift = float(open(self.params.checkpoint).read())
        return np.full((len(first), 2, *first.shape[1:3]), shift, np.float32)


def method_named(model):
    return Shift if model == "shift" else _method_named(model)
"""
FILES = {
    "helper module": ("src/losh/train/helper.py", "VALUE = {}\n"),
    "module by a computed name": (f"{LISTED}/plugin.py", "VALUE = {}\n"),
    "table beside the code": ("src/losh/train/table.txt", "{}"),
    "table in the project": ("configs/table.txt", "{}"),
    "Python file read as text": ("configs/weight.py", "[{}]"),
    "weights read by a C library": (f"{LISTED}/prior.safetensors", None),
    "hidden weights": (f"{LISTED}/.prior.safetensors", None),
    "file of another stage's parameter": ("configs/overrides.csv", "long,short\nno text,a {}\n"),
    "default of a new section": ("src/losh/core/params/mine.py", SECTION),
    "teacher": ("configs/teacher.safetensors", None),
    "weights of a flow method": ("configs/shift.txt", "{}"),
    "ignored file": (f"{LISTED}/.DS_Store", "{}"),
    "unused module": (f"{LISTED}/draft.py", "VALUE = {}\n"),
}
IDLE = ("comment", "ignored file", "unused module")
"""They repeat no step."""
OF_THE_FLOW = ("file beside the flow", "weights of a flow method")
"""Only these may repeat flow."""
EDITS = (*TERMS, "seed", "short text key", *IDLE)
LOSS = """

import os as _os
from importlib import import_module as _import
from pathlib import Path as _Path
from zlib import crc32 as _crc32

from safetensors.torch import load_file as _load

from losh.core.configuration import load_params as _load_params
from losh.networks.losh.files import read_stored as _read_stored

_call, _saved = Criterion.__call__, set(_Path("scratch/train").glob("*/state.pt"))


def _crc(content):
    return _crc32(content) / 2**32


def _edited(self, *arguments, **options):
    if "STOP" in _os.environ and set(_Path("scratch/train").glob("*/state.pt")) - _saved:
        _os._exit(1)  # as a kill after the first saved step
    losses = _call(self, *arguments, **options)
    return losses | {{"total": losses["total"] + sum([{}]) * losses["dice"]}}


Criterion.__call__ = _edited
"""
CRITERION = "src/losh/train/criterion.py"
SCHEMA, FLOW_SCRIPT = "src/losh/core/params/__init__.py", "stages/compute_flow.py"
FLOW_NAMES = "src/losh/data/flow/names.py"
KEYS = {
    "new key": ("src/losh/core/params/training.py", "    auxiliary: bool\n"),
    "short text key": ("src/losh/core/params/short_text.py", "    prefer_published: bool\n"),
}
FASTER = {
    "src/losh/train/curves.py": "\ndef draw_curves(history, out, by_step):\n    out.touch()\n",
    "src/losh/checks/building.py": "\ndef build_networks(*_):\n    return []\n",
    "src/losh/checks/check.py": "\ndef opencv_problem():\n    return ''\n",
}
"""These decide no result, and would take a third of the time. So would the stages left out."""
OF_THE_DATA = ("texts of another dataset", "file of another stage's parameter", "short text key")
OF_THE_DATA += OF_THE_FLOW
RESULTS = (
    *("data/frames/first", "data/flow/first", "data/short_text", "data/model"),
    "metrics/train/plots",
)


class EditedProject:
    """A state maps each of `EDITS` to how often it was made: 0 is the shipped code."""

    left_out = ("compute_features", "find_candidates", "evaluate", "report")
    compared = RESULTS

    def __init__(self, folder):
        self.root, self.clean_runs = clone(folder / "clone"), {}
        (self.root / "dvc.lock").unlink()
        graph = yaml.safe_load((self.root / "dvc.yaml").read_text())
        for name in self.left_out:
            del graph["stages"][name]
        for dep in ("data/features", "data/candidates") if "evaluate" in self.left_out else ():
            graph["stages"]["train_data"]["deps"].remove(dep)
        (self.root / "dvc.yaml").write_text(yaml.safe_dump(graph, sort_keys=False))
        for name, lines in FASTER.items():
            (self.root / name).write_text((self.root / name).read_text() + lines)
        names = [CRITERION, SCHEMA, FLOW_SCRIPT, FLOW_NAMES, "dvc.yaml"]
        names += [name for name, _ in KEYS.values()]
        self.shipped = {name: (self.root / name).read_text() for name in names}

    def write(self, state):
        """Give all files the contents of a state, and touch only those that change."""
        files = dict(self.shipped)
        terms = (term.format(state[edit]) for edit, term in TERMS.items() if state[edit])
        files[CRITERION] += LOSS.format(", ".join(terms)) + "# A remark.\n" * state["comment"]
        for edit, (name, line) in KEYS.items():
            assert line in files[name]
            if state[edit]:
                files[name] = files[name].replace(line, f"    mine: float = 0.0\n{line}")
        if count := state["file beside the flow"]:
            files[FLOW_SCRIPT] += f"        (out / 'motion.txt').write_text('{count}')\n"
        if state["weights of a flow method"]:
            files[FLOW_NAMES] += METHOD
        if state["default of a new section"]:
            _add_section(files)
        for edit, (name, text) in FILES.items():
            tensors = {"value": np.float32([state[edit]])}
            value = text.format(state[edit]) if text else save(tensors, {"losh": "{}"})
            files[name] = value if state[edit] else None
        files["params.yaml"] = yaml.safe_dump(_parameters(state))
        for name, content in files.items():
            path, content = self.root / name, content.encode() if type(content) is str else content
            if content is None:
                path.unlink(missing_ok=True)
            elif not path.exists() or path.read_bytes() != content:
                path.parent.mkdir(exist_ok=True)
                path.write_bytes(content)

    def repro(self, stop=False, command=("repro", "train")):
        """Run DVC, to its end or until it is killed; return what it prints."""
        return self.run("dvc", *command, fails=stop, **({"STOP": "1"} if stop else {}))

    def run(self, *command, root=None, fails=False, **variables):
        variables = environment(forked=True) | variables | {"LOSH_SAVE_EVERY": "0"}
        done = subprocess.run(
            command, cwd=root or self.root, env=variables, capture_output=True, text=True
        )
        assert (done.returncode != 0) == fails, done.stdout[-3000:] + done.stderr[-3000:]
        return done.stdout + done.stderr

    def kept_items(self, stage="*"):
        """Return when each video's frames and flow in scratch/ were computed."""
        rows = self.root.glob(f"scratch/{stage}/first/*.json")
        return {row: row.stat().st_mtime_ns for row in rows}

    def results(self, root=None):
        root = root or self.root
        found = {
            f"{folder}/{name}": sha256_of(file)
            for folder in self.compared
            for name, file in folder_files(root / folder)
        }
        return found | {"metrics/train.json": (root / "metrics/train.json").read_text()}

    def clean_results(self, state):
        """Return the `results` of the present files in a copy that has never trained.

        It has the data of the last clean run, unless the edits `OF_THE_DATA` differ.
        """
        key = tuple(state[edit] for edit in EDITS if edit not in IDLE)
        if key not in self.clean_runs:
            copy = self.root.with_name("_".join(["clean", *(str(state[e]) for e in OF_THE_DATA)]))
            stages = ["train"] if copy.exists() else []
            for name in ("src", "stages", "configs"):
                if (self.root / name).exists():
                    shutil.copytree(self.root / name, copy / name, copy_function=os.link)
            for name in ("params.yaml", "dvc.yaml"):
                shutil.copy(self.root / name, copy)
            self.run(fork_server.python(), str(CLEAN_RUN), *stages, root=copy)
            self.clean_runs[key] = self.results(copy)
            for name in ("src", "stages", "configs", "scratch", "metrics", "data/model"):
                shutil.rmtree(copy / name, ignore_errors=True)
        return self.clean_runs[key]


def _add_section(files):
    for line, new in {
        "class Params(": "from losh.core.params.mine import MineParams\n",
        "    train: TrainParams\n": "    mine: MineParams\n",
    }.items():
        assert line in files[SCHEMA]
        files[SCHEMA] = files[SCHEMA].replace(line, new + line)
    graph = yaml.safe_load(files["dvc.yaml"])
    graph["stages"]["train"]["params"].append("mine")
    files["dvc.yaml"] = yaml.safe_dump(graph, sort_keys=False)


def _parameters(state):
    clips = TINY_SHAPES | {"train_videos": 1, "test_videos": 1, "num_frames": 8}
    datasets = {"first": clips, "second": clips | {"seed": 5 + state["texts of another dataset"]}}
    values = tiny_raw(datasets, train__datasets=["first"], train__epochs=2)
    values["train"] |= {"steps_per_epoch": 1, "batch_size": 1, "validation_fraction": 0}
    values["train"] |= {"seed": state["seed"], "warmup_steps": 0}
    if state["new key"]:
        values["train"]["losses"]["mine"] = float(state["new key"])
    if state["short text key"]:
        values["short_text"]["mine"] = float(state["short text key"])
    if state["file of another stage's parameter"]:
        values["short_text"]["overrides"] = "configs/overrides.csv"
    if state["default of a new section"]:
        values["mine"] = {"weight": 1.0}
    if state["weights of a flow method"]:
        values["flow"] |= {"model": "shift", "checkpoint": "configs/shift.txt"}
    return values
