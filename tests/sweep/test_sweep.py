"""Every parameter can be changed: it has an effect, is said to have none, or is refused at once.

`make test-sweep` runs all cases. Other runs take a seeded part, and the cases that once failed.
"""

import os
import random
import re
import shlex
from fnmatch import fnmatchcase
from functools import cache

import pytest
from dvc.utils.hydra import apply_overrides
from sweep_cases import NAMES, SHRUNK, baseline, pairs_of_changes, single_changes
from sweep_project import Project, Refused

from losh.core.configuration import check_params, read_yaml
from losh.core.dotted import as_options, flat, with_values
from losh.core.params.no_effect import unread_keys
from losh.core.runtime.layout import PARAMS
from losh.errors import UserError

pytestmark = pytest.mark.integration

EQUAL = ("*.on_error", "datasets.*.verify", "flow.batch_size", "train.checkpoint_blocks")
"""Keys that promise equal results."""
OUT_OF_REACH = {
    "*.tf32": "it needs a GPU",
    "train.compile": "it needs a GPU",
    "train.cuda_graphs": "it needs a GPU",
    "*.precision=fp32": "on a CPU that is auto",
    "*.precision=auto": "on a CPU that is fp32",
    "*.long_side": "the frames stay below this limit",
    "frames.short_side": "the frames stay below this limit",
    "frames.keep": "the windows cover such short clips",
    "datasets.moving_shapes.ambiguous=0.1": "four clips draw the same objects",
    "datasets.moving_shapes.unnamed_colours=*orange*": "no object has this colour",
    "short_text.mode": "the fixtures' sentences name no position",
    "short_text.prefer_published": "the rule gives the generator's own short texts",
    "train.epochs=2": "null stands for the same number",
    "train.micro_batch": "the batch is no larger",
    "train.last_batch": "an epoch has one step",
    "losh_a2d* train.schedule=steps": "an epoch has one step",
    "train.validation_fraction": "any share holds out one video",
    "train.validation_every": "the training ends sooner",
    "evaluate.batch_size": "the clips have one size, so none is padded",
    "evaluate.order": "the clips have one size, so none is padded",
    "datasets.*.require_sample_list": "the list is there",
    "losh_jhmdb* train.consistency.occlusion": "no cell of the coarse level is mostly hidden",
    "losh_jhmdb* train.expressions_per_window": "a clip has one sentence",
    "train.augmentation.pairs.same_action=0.25": "the seed draws the same four partners",
    "train.warmup_steps": "two steps leave no room for a warm-up",
    "losh_a2d* train.start_from=embedded*": "it is an SgMg; check and `losh compare` say so",
    "losh_* train.resize_filter": "the fixtures' frames have the input's size",
    "losh_* train.augmentation.mirror": "the fixtures' frames have the input's size",
    "losh_a2d* train.flip=0*": "the seed flips none of four clips",
    "losh_a2d* train.muon_learning_rate": "no layer is wide enough for Muon",
    "losh_a2d* train.weight_decay": "times the rate, it is below float32's precision",
    "losh_a2d* train.milestones=?1, 2?": "the training ends at the second",
    "losh_a2d* train.losses.ambiguous_short": "no short text of the fixture fits two objects",
}
"""Keys, or changes, that the tiny runs cannot show."""
ONCE_FAILED = [
    ("default", {"frames.window": 10}),
    ("default", {"frames.window": 1}),
    ("default", {"sgmg.num_queries": 10}),
    ("default", {"model.backbone.motion_channels": 0}),
    ("default", {"model.backbone.embed_dim": 64}),
    ("default", {"model.backbone.name": "timm/resnet18"}),
    ("default", {"model.backbone.name": "timm/efficientnet_b0", "model.backbone.checkpoint": None}),
    ("default", {"model.backbone.name": "dinov2"}),
    ("default", {"model.text_encoder": "distilbert/distilbert-base-uncased"}),
    ("default", {"model.text_encoder": "google-t5/t5-small"}),
    ("default", {"train.augmentation.clips": "sparse"}),
    ("default", {"flow.checkpoint": "raft-small.pth"}),
    ("default", {"flow.checkpoint": "torchvision.pth"}),
    ("default", {"flow.model": "dis"}),
    ("default", {"flow.model": "farneback"}),
    ("default", {"flow.model": "fastflownet"}),
    ("default", {"model.short_stream": False, "evaluate.rule": "product"}),
    (
        "default",
        {
            "datasets.second.kind": "moving_shapes",
            "datasets.second.train_videos": 1,
            "datasets.second.test_videos": 1,
        },
    ),
    ("default", {"train.augmentation.long_side": 32}),
    ("default", {"samwise.num_queries": None}),
    ("losh_a2d_sentences", {"train.backbone_frozen_stages": 1}),
    ("losh_jhmdb_sgmg", {"train.augmentation.pairs.aspect": 0.375}),
    ("losh_jhmdb_sgmg", {"model.backbone.drop_path": 0.3}),
]


def is_worth_a_pair(form, change):
    (key,) = change
    try:
        check_params(with_values(baseline(form), change))
    except UserError as error:
        return bool(error.fixes)
    return key not in unread_of(form) and "missing" not in str(change)


@cache
def unread_of(form):
    return unread_keys(baseline(form))


def cases():
    singles = [(form, change) for form in SHRUNK for change in single_changes(form)]
    if os.environ.get("LOSH_SWEEP") == "all":
        chosen = singles + pairs_of_changes(100, is_worth_a_pair)
    else:  # without the named models, which are large
        chosen = random.Random(0).sample([x for x in singles if x[1].keys().isdisjoint(NAMES)], 30)
    named = {f"{x[0]} {as_options(x[1]).replace('-S ', '')}": x for x in ONCE_FAILED + chosen}
    return [pytest.param(*case, id=name) for name, case in named.items()]


@pytest.fixture(scope="module")
def projects(tmp_path_factory):
    return cache(lambda form: Project(tmp_path_factory.mktemp(form), baseline(form)))


def advised_by(refusal):
    """Paste the advice as DVC would; return the values of params.yaml."""
    (line,) = re.findall("error: .*", refusal)
    options = re.findall("`(-S .*?)`", line)
    assert len(options) == 1, f"no options to paste: {line}"
    apply_overrides(PARAMS, shlex.split(options[0])[1::2])
    return read_yaml(PARAMS)


def is_listed(form, key, value):
    names = key, f"{key}={value}", f"{form} {key}", f"{form} {key}={value}"
    return any(fnmatchcase(name, one) for name in names for one in (*EQUAL, *OUT_OF_REACH))


@pytest.mark.parametrize(("form", "changes"), cases())
def test_a_change_has_one_of_the_three_right_outcomes(form, changes, projects, record_property):
    project, values = projects(form), with_values(baseline(form), changes)
    with project.entered():
        project.forget()
        try:
            results = project.run(values)
        except Refused as refusal:
            record_property("refused", str(refusal).rpartition("error: ")[2])
            if (advised := advised_by(str(refusal))) != baseline(form):  # which has run
                project.run(advised)
            return
    changes = flat(changes)
    changed = {part for part in results if results[part] != project.results[part]}
    idle = changes.keys() & unread_keys(values).keys()  # `losh compare` marks these
    record_property("changed", sorted(changed))
    record_property("without effect", sorted(idle))
    page = (project.root / "metrics/report/index.html").read_text()
    assert all(
        f"Warning: {key}" in page for key in re.findall(r"warning: (train\.\w+)", project.printed)
    )
    for key in idle:
        assert re.search(f"note: no effect of .*{re.escape(key)}", project.printed)
    if idle == changes.keys():
        assert not changed & {"weights", "scores"}, "check says that it has no effect"
    elif not all(is_listed(form, key, changes[key]) for key in changes.keys() - idle):
        assert changed, "no output changed, and nothing says why"
