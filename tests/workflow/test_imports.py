"""A network that reads frames is trained and scored without the video tool.

A run that can use the tool watches its code.
"""

import json
import subprocess
from pathlib import Path

import pytest
from fixtures import fork_server
from fixtures.tiny_training import ROOT, tiny_params, tiny_raw
from safetensors.numpy import save_file

from losh.checks import check
from losh.core.reuse import cache_key, code
from losh.core.runtime.hashes import fingerprint
from losh.evaluate.evaluation import evaluate
from losh.networks.losh.checkpoint import load_model, save_model
from losh.networks.losh.header import FINE_TUNED

BASES = ("mttr", "referformer", "sgmg")
TOOL = ("video_tool/", "bases/objects/")
SCHEMA = {"bases/objects/parameters.py"}
"""Every stage checks the whole of params.yaml, with the section objects."""
RUN = """
import json, sys
from pathlib import Path
from losh.core.configuration import check_params
from losh.evaluate.evaluation import evaluate
from losh.train.training import train

data = Path(sys.argv[1])
for raw in json.loads(sys.argv[2]):
    params = check_params(raw)
    train(params, data / "model", Path("metrics"), data)
    for protocol in ("a2d", "davis"):
        index = data / "frames/tiny/index.json"
        index.write_text(json.dumps(json.loads(index.read_text()) | {"protocol": protocol}))
        assert evaluate("tiny", params.evaluate, data, start=params.train.start.file)["samples"]
    index.write_text(json.dumps(json.loads(index.read_text()) | {"protocol": "a2d"}))
print(json.dumps([one.__file__ for name, one in sys.modules.items() if name.startswith("losh.")]))
"""


@pytest.mark.integration
def test_training_and_evaluating_a_network_import_no_tool(copied_data, tmp_path):
    (copied_data / "candidates/tiny").mkdir(parents=True)
    (copied_data / "candidates/tiny/index.json").write_text('{"model": null}')
    short = {"train__epochs": 1, "train__steps_per_epoch": 1}
    raws = [tiny_raw({"tiny": {"kind": "a2d_sentences"}}, model__base=b, **short) for b in BASES]
    command = [fork_server.python(), "-c", RUN, str(copied_data), json.dumps(raws)]
    files = json.loads(subprocess.check_output(command, cwd=tmp_path).splitlines()[-1])
    files = [Path(file) for file in files if code.has_code(Path(file))]
    loaded = {file.relative_to(code.PACKAGE).as_posix() for file in files}
    assert {f"bases/{base}/network.py" for base in BASES} <= loaded
    assert {name for name in loaded if name.startswith((*TOOL, "core/media/tiles"))} == SCHEMA


@pytest.mark.parametrize("name", ["train", "evaluate"])
def test_their_stages_depend_on_no_tool(name):
    metrics = cache_key.ONLY_REPORTING["compute_flow"]  # their edits cost no flow
    watched = code.Imports(metrics).follow_stage(ROOT / "stages" / f"{name}.py", BASES).in_package()
    assert not [file for file in watched if file.startswith(TOOL)]


@pytest.mark.parametrize(
    ("changes", "stages"),
    [
        ({}, set()),
        (
            {"train__start_from": "sam3", "train__epochs": 0},
            {"find_candidates", "evaluate", "report"},
        ),
        (
            {"model__base": "objects", "datasets__tiny__kind": "refcoco"},
            {"compute_features", "train", "evaluate", "report"},
        ),
    ],
)
def test_only_the_stages_that_can_run_the_tool_watch_it(changes, stages):
    codes = check.code_of_stages(tiny_params(**changes))
    watched = {name: one.imports.in_package() for name, one in codes.items()}
    assert {name for name in watched if "video_tool/" in " ".join(watched[name])} == stages
    assert all("video_tool/plugin.toml" in watched[name] for name in stages)


def edit(monkeypatch, name):
    """Let digests of code be those of the files' names, and another for the file `name`."""
    file = code.PACKAGE / name
    assert file.exists()
    monkeypatch.setattr(cache_key, "code_digest", lambda p: str(p) * (1 + file.is_relative_to(p)))


@pytest.mark.integration
@pytest.mark.parametrize(
    ("changes", "file", "stages"),
    [
        ({}, "video_tool/tracking/shot_tracker.py", set()),
        ({"evaluate__refine": "sam2"}, "video_tool/tracking/shot_tracker.py", {"evaluate"}),
        (
            {"train__start_from": "sam3", "train__epochs": 0},
            "video_tool/stages/evaluate.py",
            {"evaluate"},
        ),
        (
            {"train__start_from": "given.safetensors", "train__epochs": 0},
            "video_tool/chooser/network.py",
            {"evaluate"},
        ),
        (
            {"model__base": "objects", "datasets__tiny__kind": "refcoco"},
            "video_tool/candidates/rules.py",
            {"evaluate"},
        ),
        ({"train__fallback": "losh_sam2"}, "video_tool/chooser/network.py", {"train", "evaluate"}),
        (
            {"train__fallback": "losh_sam2"},
            "video_tool/trained_head/subjects.py",
            {"train", "evaluate"},
        ),
    ],
)
def test_an_edit_of_the_tool_reruns_what_can_use_it(changes, file, stages, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    save_file({}, "given.safetensors", {"losh": json.dumps({"fallback": {}})})
    for name in ("fetch_from_libraries", "check_features", "recipes", "watch_sources"):
        monkeypatch.setattr(check, name, lambda *_: None)
    monkeypatch.setattr(check, "fetch_models", lambda _: {})
    params = tiny_params(**changes | {"train__fallback": None})
    # Unchecked: a fallback needs a dense head, and that frozen encoders.
    train = params.train.model_copy(update={"fallback": changes.get("train__fallback")})
    params = params.model_copy(update={"train": train})

    def digests(edited):
        edit(monkeypatch, edited)
        check.check_inputs(params)
        names = ("train", "evaluate")
        return (
            {(name, Path(f"data/code/{name}.json").read_text()) for name in names},
            {
                (
                    name,
                    fingerprint(
                        cache_key.cache_key(
                            name, "", params.by_section(), [code.TOOL] * (name == "evaluate")
                        ).files
                    ),
                )
                for name in names
            },
        )

    for_dvc, for_scratch = (
        {name for name, _ in after - before}
        for before, after in zip(digests("cli.py"), digests(file), strict=True)
    )
    assert for_dvc == stages and for_scratch >= stages


@pytest.mark.integration
def test_an_edit_of_the_base_scores_the_start_again(copied_data, untrained, tmp_path, monkeypatch):
    network, config = load_model(untrained)
    save_model(tuned := tmp_path / "tuned.safetensors", network, config | {FINE_TUNED: True})
    params = tiny_params(evaluate__untrained=True, evaluate__pictures=0).evaluate

    def reused_lines():
        as_stage = {"start": untrained, "scratch": tmp_path, "keeps": True}
        lines = []  # that of the start is not printed
        monkeypatch.setattr(cache_key, "say_status", lines.append)
        evaluate("tiny", params, copied_data, tmp_path, tuned, **as_stage)
        return sum(": reused " in line for line in lines)

    network = f"bases/{config['model']['base']}/network.py"
    for edited, reused in ("cli.py", 0), ("errors.py", 2), (network, 0), (network, 2):
        edit(monkeypatch, edited)
        assert reused_lines() == reused
    (copied_data / "features/tiny").mkdir(parents=True, exist_ok=True)
    index = {"recipes": {"text": {}}, "cache_precision": "bf16"}
    (copied_data / "features/tiny/index.json").write_text(json.dumps(index))
    assert reused_lines() == 0, "and so do other features"


LATER = ("evaluate/", "report/", "checks/", "api/", "experiments/", "commands/", "data/download/")


@pytest.mark.parametrize(
    ("name", "others"),
    [
        ("compute_flow", ("short_text/", "networks/", "bases/", "train/")),
        ("train", ("data/flow/",)),
    ],
)
def test_flow_and_training_watch_no_other_stages_code(name, others):
    """An edit of a file that they watch can cost days of work."""
    metrics = cache_key.ONLY_REPORTING["compute_flow"]  # their edits cost no flow
    watched = code.Imports(metrics).follow_stage(ROOT / "stages" / f"{name}.py", BASES).in_package()
    assert not [file for file in watched if file.startswith(LATER + others)]
