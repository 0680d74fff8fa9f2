"""Each place that watching leaves out is covered by a digest, or the manual names it."""

import json
import re
import sys
from contextlib import suppress
from importlib import import_module
from pathlib import Path

import numpy as np
import pytest
from fixtures.repository import ROOT, WHOLE_PARAMS
from fixtures.tiny_training import TINY_FLOW, shipped
from pydantic import create_model

from losh.core.media.containers import open_container
from losh.core.media.stores import FlowStore, FrameStore
from losh.core.params import Params
from losh.core.reuse import code, digests, loaded_files, watching
from losh.core.reuse.cache_key import StageCode, cache_key
from losh.core.reuse.dvc_files import STAGES, written_entry
from losh.core.runtime.files import write_json
from losh.core.runtime.tensor_files import load_tensors
from losh.core.stage.entry import running_stage
from losh.data.flow import compute, opencv
from losh.data.flow.method import FlowMethod
from losh.data.train_data import describe_train_data
from losh.networks.losh.checkpoint import load_model

NAME = "moving_shapes"
KEEPING = ("extract_frames", "compute_flow", "compute_features", "find_candidates", "evaluate")
OURS = {
    "frames": ["a%20b.zip"],
    "flow": ["a%20b.h5"],
    "features": ["videos/a%20b.safetensors", "sentences.safetensors", "scenes.json.gz"],
    "candidates": ["a%20b.json.gz", "untrained.json"],
}


def write(file, text):
    Path(file).parent.mkdir(parents=True, exist_ok=True)
    Path(file).write_text(text)


def left_out():
    """Return each place in the project with a stage that does not watch it, unless it is named."""
    page = (ROOT / "docs/reference/reuse.md").read_text()
    section = page.split("## Changes that go unnoticed")[1].split("\n## ")[0]
    named = {name for row in section.splitlines() for name in re.findall("`(.+?)`", row)}
    if "NOT_DIGESTED" in named:
        named |= {f"src/losh/{name}" for name in code.NOT_DIGESTED}
    with pytest.MonkeyPatch.context() as patch:  # not this machine's folders
        patch.setattr("os.environ", {"LOSH_MINE": "data/sources"})
        patch.setattr(watching, "NAMED_FILES", Path("missing"))
        places = [(s, one) for s in STAGES[1:-1] for one in watching._no_inputs(s, shipped())]
    places += [("train", name) for name in loaded_files._NEVER_WATCHED]
    for stage in KEEPING:  # they add single files to the key themselves
        deps = written_entry(stage, "", NAME).deps
        places += [(stage, dep) for dep in deps if re.fullmatch(r"data/[\w/]+", dep)]
    return [
        (stage, place)
        for stage, place in places
        if not Path(place).is_absolute() and place.removesuffix(NAME).rstrip("/") not in named
    ]


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write("params.yaml", WHOLE_PARAMS.read_text())
    write("dvc.yaml", (ROOT / "dvc.yaml").read_text())
    write(".dvcignore", ".DS_Store")
    write(f"data/short_text/{NAME}.csv", "video,split,text,short_text\n")
    videos = {"a b": {"pairs": [[0, 1]], "split": "train"}}
    index = {"videos": videos, "protocol": "a2d", "scenes": {"scenes.json.gz": ""}}
    for kind, files in OURS.items():
        write_json(Path("data", kind, NAME, "index.json"), {} if kind == "candidates" else index)
        for file in files:
            write(Path("data", kind, NAME, file), "")


def train_data():
    return describe_train_data([NAME], Path("data/train_data.json"))[NAME]


def key_of(stage):
    return cache_key(stage, NAME).digest(stage == "train" and train_data())


@pytest.mark.parametrize(
    ("stage", "place"),
    [*left_out(), ("train", "src/losh/core/params"), ("train", "named_by_a_variable")],
)
def test_a_changed_file_gives_another_key(stage, place, project, monkeypatch):
    monkeypatch.setattr(sys, "argv", [f"stages/{stage}.py", NAME])
    monkeypatch.setenv("LOSH_MINE", "named_by_a_variable")
    path = Path(place.replace("*", "mine"))
    file = path if path.suffix and place[-1] != "/" else path / ".deep/a.h5"
    start = "video,split,text\na b,train," * (path.suffix == ".csv")  # only such rows count
    write(file, f"{start}X = 1")
    loaded_files.listen()
    with running_stage():
        file.read_text()
    before = key_of(stage)
    write(file, f"{start}X = 2")
    assert key_of(stage) != before, f"digest {place}, watch it, or name it in reuse.md"


def test_our_own_files_are_not_read_again_and_add_nothing(project, monkeypatch):
    monkeypatch.setattr(digests, "sha256_of", None)
    for name in (f"flow/{NAME}/.DS_Store", f"frames/{NAME}/.part-1.json"):
        write(f"data/{name}", "")
    for name in ("model", "last", "epoch_12"):
        write(f"data/model/{name}.safetensors", "")
    assert train_data().keys() == {"frames", "flow", "short_text", "features", "untrained"}
    assert not [name for name in cache_key("evaluate", NAME).files if name.startswith("data/")]


def test_a_damaged_index_does_not_stop_the_check_before_its_repair(project):
    before = key_of("compute_flow")
    write(f"data/frames/{NAME}/index.json", "{")
    assert key_of("compute_flow") == before


def test_data_may_lie_outside_the_project(project, monkeypatch):
    write(f"data/flow/{NAME}/mine.txt", "1")
    write("elsewhere/.dvcignore", "")
    inside, data = train_data(), Path("data").absolute()
    monkeypatch.chdir("elsewhere")
    assert "flow/mine.txt" in inside
    assert describe_train_data([NAME], Path("out.json"), data)[NAME] == inside


def test_the_start_is_no_unlisted_file_where_check_has_not_run(project):
    values = shipped(train__start_from="start.safetensors")
    assert "start.safetensors" in watching._no_inputs("train", values)


@pytest.mark.parametrize("key", ["mine", "mine.weight"])
def test_a_sections_module_counts_for_the_stages_that_list_it(key, project, monkeypatch):
    text = "from losh.core.params import Section\nclass Mine(Section):\n    weight: float = 1"
    write("my_section.py", text)
    monkeypatch.syspath_prepend(Path.cwd())
    monkeypatch.delitem(sys.modules, "my_section", raising=False)
    field = import_module("my_section").Mine | None, None
    monkeypatch.setattr(code, "Params", create_model("Params", __base__=Params, mine=field))
    write("dvc.yaml", json.dumps({"stages": {"compute_flow": {"params": [key]}, "train": {}}}))

    def keys(text):
        write("my_section.py", text)
        return key_of("compute_flow"), StageCode("compute_flow", {}).for_dvc(), key_of("train")

    before = keys(text)
    assert keys(f"{text}  # a remark") == before
    assert [a != b for a, b in zip(keys(f"{text}0"), before, strict=True)] == [True, True, False]


def test_a_listed_section_counts_for_each_kind_of_features(project):
    write("dvc.yaml", json.dumps({"stages": {"compute_features": {"params": ["flow", "mttr"]}}}))
    files = cache_key("compute_features", NAME, only=()).files
    assert {"src/losh/core/params/flow.py", "src/losh/bases/mttr/parameters.py"} <= files.keys()


def test_a_helper_of_the_schema_counts_for_training(tmp_path, monkeypatch):
    monkeypatch.setattr(code, "PACKAGE", tmp_path)
    write(tmp_path / "core/params/__init__.py", "from losh.core.params.helper import X")
    write(tmp_path / "core/params/helper.py", "X = 1")
    assert "core/params/helper.py" in code.Imports().follow_stage(Path("train.py"), []).in_package()


@pytest.mark.parametrize(
    ("file", "load"),
    [
        ("teacher.safetensors", load_model),
        ("prior.safetensors", load_tensors),
        ("clip.mp4", open_container),
        (f"data/frames/{NAME}/a%20b.zip", lambda path: FrameStore(path.parent).frame("a b", 0)),
        (f"data/flow/{NAME}/a%20b.h5", lambda path: FlowStore(path.parent).flow("a b", 0, 1)),
    ],
)
def test_our_loaders_are_seen(file, load, project):
    write(file, "Opening it is enough.")
    loaded_files.listen()
    with loaded_files.recording(Path("record"), [Path.cwd()], []), suppress(Exception):
        load(Path(file))
    assert loaded_files.read_record(Path("record")).get(file)


@pytest.mark.parametrize("base", [FlowMethod, opencv.Dis])  # without and with an `identity`
def test_new_weights_give_new_flow(base, tiny_data, tmp_path, monkeypatch):
    class Shift(base):
        def __init__(self, params):
            self.shift = float(Path(params.checkpoint).read_text())

        def estimate(self, first, second):
            return np.full((len(first), 2, *first.shape[1:3]), self.shift, np.float32)

    monkeypatch.setenv("LOSH_WORKERS", "1")
    monkeypatch.setattr(compute, "method_named", lambda _: Shift)
    monkeypatch.setattr(compute, "new_method", Shift)
    params = TINY_FLOW.model_copy(update={"model": "shift", "checkpoint": f"{tmp_path}/w.txt"})

    def flow(weights):
        write(params.checkpoint, weights)
        index = compute.compute_flow(tiny_data / "frames/tiny", tmp_path / "out", params, tmp_path)
        return {row["sha256"] for row in index["videos"].values()}

    assert flow("1") == flow("1") != flow("5")
