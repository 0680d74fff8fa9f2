"""Whatever key a stage reads, DVC reruns it after a change, and scratch/ gives it nothing old.

The real scripts run on tiny data and tiny networks, while each reading of a key is noted. Then each
key of the schema that was read gets another value.
"""

import runpy
import sys
from contextlib import contextmanager, nullcontext, suppress
from fnmatch import fnmatchcase
from pathlib import Path
from typing import get_args
from unittest.mock import patch

import pytest
import yaml
from fixtures.fake_estimator import FakeEstimator
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.losh_sam2_models import save_losh_sam2_models
from fixtures.painted_scenes import make_source, objects_params
from fixtures.ready_models import save_ready_models
from fixtures.tiny_training import ROOT, TINY_SHAPES, tiny_raw
from pydantic import TypeAdapter, ValidationError

from losh import model_kinds
from losh.checks import check
from losh.core.configuration import check_params, parse_yaml
from losh.core.params import Params, Section
from losh.core.recipes import merge, read_recipe
from losh.core.reuse import dvc_files
from losh.core.reuse.code import Imports
from losh.core.runtime import hashes
from losh.core.stage import entry
from losh.data.flow import compute as flow
from losh.errors import UserError
from losh.train.features import compute, plan

pytestmark = pytest.mark.integration

GRAPH = yaml.safe_load((ROOT / "dvc.yaml").read_text())["stages"]
STAGES = {name: GRAPH[name].get("do", GRAPH[name]) for name in dvc_files.STAGES[1:]}
HARMLESS = {
    # By these, both only refuse early what train would refuse.
    "download": ["train.datasets", "train.epochs"],
    "compute_flow": ["datasets.*"],  # for the true flow of the clips, which it watches
    "compute_features": [
        *("train.datasets", "train.epochs"),
        *("zero_shot.precision", "zero_shot.sam2_memory"),  # the search is given other values
    ],
    "train": ["datasets.*.kind"],  # it is in the data too
    "evaluate": ["model.*", "sgmg.*", "light.*", "objects.*"],  # of the model file
    "report": ["trial"],  # it is in the scores too
}
"""Keys that a stage may read without watching them."""
NOT_OF_ITEMS = {
    "extract_frames": ["frames.on_error"],  # faults are not kept
    "compute_flow": ["flow.on_error", "flow.batch_size", "flow.neighbours"],  # it adds pairs
    "compute_features": ["model.text_encoder"],  # the chooser's word vectors are not kept
    "find_candidates": [],
    "train": ["train.on_error", "train.checkpoint_blocks"],
}
"""The stages with a cache in scratch/ -> the keys that change no finished item."""


def default(_):
    changes = {"model__base": "sgmg", "train__epochs": 1, "train__datasets": ["shapes"]}
    return check_params(tiny_raw({"shapes": TINY_SHAPES}, **changes))


def light(_):
    changes = save_frozen_encoders(Path("encoders")) | {"train__datasets": ["shapes"]}
    return check_params(tiny_raw({"shapes": TINY_SHAPES}, **changes | {"train__epochs": 1}))


def losh_objects(networks):
    changes = {f"zero_shot__{key}": value for key, value in networks.items()}
    changes |= {"objects__pictures": 0.0, "objects__layouts": 0.1, "objects__crop_side": 64}
    changes |= {"train__epochs": 1, "zero_shot__detection_side": 64, "zero_shot__max_objects": 1}
    changes["train__cache_precision"] = "fp32"  # auto is one of the other two
    return objects_params(make_source(Path("source").absolute()), **changes)


def losh_sam2(networks):
    values = tiny_raw({})
    merge(values, read_recipe("losh_sam2_refer_davis17", ROOT / "recipes", parse_yaml))
    values["zero_shot"]["precision"] = "fp32"  # auto is one of the other two
    values["datasets"] = {"shapes": TINY_SHAPES | {"test_videos": 1}}
    values["train"] |= {"datasets": ["shapes"], "epochs": None}
    values["zero_shot"] |= networks | {"key_frames": 1, "max_objects": 1}
    return check_params(values)


@pytest.fixture(scope="module")
def networks(tmp_path_factory):
    folder = tmp_path_factory.mktemp("networks")
    sam2 = {"sam2": save_ready_models(folder)["sam2"], "sam2_side": 64}
    return save_losh_sam2_models(folder) | sam2


def schema(value, path=()):
    """Yield each key of the parameters: its path, and the section that holds it."""
    for name, inner in dict(value).items():
        if isinstance(inner, Section | dict):
            yield from schema(inner, (*path, name))
        else:
            yield (*path, name), value


def replaced(value, path, new):
    """Return a copy with another value at a path; keys that must agree are not checked."""
    if not path:
        return new
    update = {path[0]: replaced(dict(value)[path[0]], path[1:], new)}
    return value | update if isinstance(value, dict) else value.model_copy(update=update)


def another(section, name):
    """Return another value that a key takes; a folder where it takes any text."""
    old, field = getattr(section, name), type(section).model_fields[name]
    kind = field.rebuild_annotation()
    listed = [
        word for part in (field.annotation, *get_args(field.annotation)) for word in get_args(part)
    ]
    word = {"base": "mttr", "chooser": "embedded"}.get(name, "other")
    containers = [], [1], [96], ["red"], {"other": "name"}, {"other": 0.5}
    for new in (word, *listed, True, False, 0.25, 0.5, 2, 3, 96, 128, *containers):
        try:
            if new != old and TypeAdapter(kind).validate_python(new, strict=True) == new:
                return new
        except ValidationError:
            continue
    return old * 2


class Reads(set):
    """The (class, field) of each key that is read in `noted` blocks."""

    is_on = False

    def __init__(self, monkeypatch):
        get, dump = Section.__getattribute__, Section.model_dump

        def note(section, name):
            if self.is_on:
                self.add((type(section), name))
            return get(section, name)

        def note_all(section, **options):
            values = dump(section, **options)
            for path, owner in schema(section) if self.is_on else ():
                if path[0] in values:
                    self.add((type(owner), path[-1]))
            return values

        monkeypatch.setattr(Section, "__getattribute__", note)
        monkeypatch.setattr(Section, "model_dump", note_all)
        # What these return is watched, in the files of `check`; by_section only finds the base.
        monkeypatch.setattr(compute, "recipes", self.noted(False)(plan.recipes))
        monkeypatch.setattr(model_kinds, "_of_params", self.noted(False)(model_kinds._of_params))
        monkeypatch.setattr(Params, "by_section", self.noted(False)(Params.by_section))
        for name in ("flow_datasets", "zero_shot_model", "caches_frames", "caches_scenes"):
            quiet = self.noted(False)(getattr(Params, name).fget)
            monkeypatch.setattr(Params, name, property(quiet))

    @contextmanager
    def noted(self, is_on=True):
        before, self.is_on = self.is_on, is_on
        try:
            yield
        finally:
            self.is_on = before


def run(name, params):
    command = [str(ROOT / "stages" / f"{name}.py"), *params.datasets]
    with (
        patch.object(entry, "running_stage", lambda: nullcontext(params)),
        patch.object(sys, "argv", command),
        patch.object(sys, "path", [*sys.path]),
    ):
        runpy.run_path(command[0], run_name="__main__")


def dvc_notices(name, key, params, changed):
    """Whether the stage names a key, or `check` refuses the change or writes it down for it."""
    (dataset,) = params.datasets
    for named in STAGES[name].get("params", []):
        named = named.replace("${model.base}", params.model.base).replace("${key}", dataset)
        if f"{key}.".startswith(f"{named}."):
            return True

    def written(params):
        check.check_inputs(params)
        deps = (dep.replace("${key}", dataset) for dep in STAGES[name]["deps"])
        return [Path(dep).read_text() for dep in deps if "data/inputs/" in dep]

    before = written(params)
    try:
        return written(changed) != before
    except UserError:
        return True


class NewItem(BaseException):
    """A stage has named work that scratch/ does not hold."""


def items_named(name, params, known=None):
    """Run a stage; return the fingerprints that name its work. Stop at one that is not `known`."""
    real, named = hashes.fingerprint, set()

    def fingerprint(*parts):
        named.add(mark := real(*parts))
        if known and mark not in known:
            raise NewItem
        return mark

    with pytest.MonkeyPatch.context() as patched, suppress(NewItem, UserError):
        for path, module in list(sys.modules.items()):
            if path.startswith("losh.") and vars(module).get("fingerprint") is real:
                patched.setattr(module, "fingerprint", fingerprint)
        run(name, params)
    return named


def is_among(key, patterns):
    return any(fnmatchcase(key, pattern) for pattern in patterns)


@pytest.mark.parametrize(
    ("recipe", "expected"),
    [
        (default, {"compute_flow: flow.stored_stride", "train: sgmg.losses.dice_low"}),
        (light, {"compute_features: train.cache_precision", "train: light.alignment"}),
        (losh_objects, {"compute_features: zero_shot.quality", "train: objects.noise"}),
        (losh_sam2, {"find_candidates: zero_shot.sam2_step", "evaluate: evaluate.candidates"}),
    ],
)
def test_each_key_that_a_stage_reads_is_watched(recipe, expected, networks, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(flow, "_new_estimator", lambda *_: FakeEstimator())
    monkeypatch.setattr(Imports, "follow", lambda self, *_: self)  # no code changes here
    params, reads, keys = recipe(networks), Reads(monkeypatch), {}
    Path("params.yaml").write_text(yaml.safe_dump(params.by_section()))
    check.check_inputs(params)
    for name in STAGES:
        reads.clear()
        with reads.noted():
            run(name, params)
        keys[name] = [
            (path, owner) for path, owner in schema(params) if (type(owner), path[-1]) in reads
        ]
    checked, faults = set(), []
    Path("other").mkdir()
    Path("other/config.json").write_text("{}")
    for name in reversed(STAGES):  # a stage that is stopped leaves no outputs
        known = items_named(name, params) if name in NOT_OF_ITEMS else set()
        for path, owner in keys[name]:
            key = ".".join(path).removeprefix("pipelines.")
            checked.add(f"{name}: {key}")
            if is_among(key, HARMLESS.get(name, [])):
                continue
            changed = replaced(params, path, another(owner, path[-1]))
            decides = known and not is_among(key, [*NOT_OF_ITEMS[name], "trial"])  # its own scratch
            if decides and items_named(name, changed, known) == known:
                faults.append(f"{name} reads {key}, and takes old items from scratch/")
            if not dvc_notices(name, key, params, changed):
                faults.append(f"{name} reads {key}, and DVC does not rerun it")
    assert not faults, "\n".join(faults)
    assert expected <= checked
