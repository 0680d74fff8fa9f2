"""The sweep's three tiny workflows, and other values for each key, made from the schema."""

import random
import re
from functools import cache

from fixtures.repository import default_params, recipe_text
from fixtures.tiny_training import BASES, MODEL

from losh.core.configuration import base_names, check_params, parse_yaml
from losh.core.dotted import value_at, with_values
from losh.core.params import Section

BRIEF = {"train.steps_per_epoch": 1, "train.batch_size": 2, "train.short_side": 48}
BRIEF |= {"flow.model": "raft_small", "flow.checkpoint": "embedded", "flow.short_side": 64}
BRIEF |= {"flow.iterations": 2, "evaluate.pictures": 1, "model.text_encoder": "embedded"}
CLIPS = {"train_videos": 3, "test_videos": 1, "num_frames": 8, "height": 64, "width": 80}
SHRUNK = {
    "default": {f"datasets.moving_shapes.{key}": value for key, value in CLIPS.items()}
    | {"train.expressions_per_window": 2},
    "losh_a2d_sentences": {f"model.{key}": value for key, value in MODEL.items()}
    | {f"mttr.{key}": value for key, value in BASES["mttr"].items()}
    | {"model.backbone.name": "video_swin", "frames.window": 4, "train.precision": "auto"}
    | {"train.epochs": 2, "train.milestones": [1]},
    "losh_jhmdb_sgmg": {"model.backbone.name": "timm/test_resnet", "sgmg.epochs": 2}
    | {"model.backbone.checkpoint": None, "datasets.jhmdb_pairs.test_pairs": 2}
    | {"datasets.jhmdb_sentences.train_frames": 1, "sgmg.ffn_dim": 64},
}
LEFT_OUT = ("light", "objects", "zero_shot", "trial", "kind", "source")
"""The video tool's sections; `trial`, which has its own tests; and a dataset's `kind` and `source`,
which need other files: the stage download lists those."""
NAMES = {
    "model.base": base_names(),
    "model.backbone.name": [
        *("video_swin", "video_swin_t", "resnet50", "dinov2", "siglip", "timm/resnet18"),
        *("timm/convnext_atto", "timm/efficientnet_b0", "timm/mobilenetv3_small_100"),
    ],
    "model.backbone.checkpoint": ["embedded", "torchvision", "timm"],
    "model.text_encoder": [
        *("distilbert/distilbert-base-uncased", "distilbert/distilgpt2", "google-t5/t5-small"),
    ],
    "flow.model": ["raft", "dis", "farneback", "fastflownet"],
    "flow.checkpoint": ["things", "sintel", "raft-small.pth", "torchvision.pth"],
    "short_text.overrides": ["overrides.csv"],
    "train.start_from": ["embedded", "embedded_three_colours"],
    "train.datasets": [["missing"]],
}
"""Choices of keys that take any text, which the schema cannot list. Each also gets "missing"."""


@cache
def baseline(form):
    """Return the values of a tiny workflow's params.yaml, with the defaults of its datasets."""
    text = default_params() if form == "default" else recipe_text(form)
    values = with_values(parse_yaml(text), BRIEF | SHRUNK[form])
    return values | {"datasets": check_params(values).by_section()["datasets"]}


def _fields(value, key=""):
    """Yield each dotted key below a section, with its JSON schema."""
    schemas = type(value).model_json_schema()["properties"] if isinstance(value, Section) else {}
    for name, inner in dict(value).items():
        if name in LEFT_OUT:
            continue
        if isinstance(inner, Section) or (not key and isinstance(inner, dict)):
            yield from _fields(inner, "" if name == "pipelines" else f"{key}{name}.")
        else:
            yield key + name, schemas[name]


def _numbers(schema, now):
    """Return a smaller and a larger number, and 0, which often switches something off."""
    least, most = schema.get("minimum"), schema.get("maximum", float("inf"))
    now = now if isinstance(now, int | float) else None
    if schema["type"] == "number":
        found = [now / 2, now * 2] if now else [1e-4 if most > 1e6 else most / 2]
    else:
        step = schema.get("multipleOf", 1)
        found = [now // 2 // step * step, now * 2] if now else [least or 1, 2 * (least or 1)]
    found = [min(most, max(least or 0, number)) for number in found]
    return [*found, 0] if least == 0 else found


def _others(schema, now):
    if "anyOf" in schema:
        return [value for one in schema["anyOf"] for value in _others(one, now)]
    if "enum" in schema or "const" in schema:
        return schema.get("enum") or [schema["const"]]
    if schema["type"] in ("integer", "number"):
        return _numbers(schema, now)
    if schema["type"] == "array":
        now = now or []
        last = _others(schema["items"], now[-1] if now else None)
        return [now[:-1], *([*now[:-1], one] for one in last[:2]), [*now, last[-1]]]
    return {"boolean": [True, False], "string": ["missing"], "object": [{"missing": 0.5}]}.get(
        schema["type"], []
    )


def _published(schema):
    text = " ".join(schema.get("description", "").split()).partition("Published: ")[2]
    values = parse_yaml("[" + re.sub(r" \(.*?\)", "", text).rstrip(".") + "]")
    return [value for value in values if not (isinstance(value, str) and " " in value)]


@cache
def single_changes(form):
    """Return {key: value} for each other value of each key."""
    values, changes = baseline(form), []
    for key, schema in _fields(check_params(values)):
        now = value_at(values, key)
        for value in (*_others(schema, now), *NAMES.get(key, ()), *_published(schema), None):
            if value != now and {key: value} not in changes:
                changes.append({key: value})
    return changes


def pairs_of_changes(count, is_wanted):
    """Return seeded (form, two changes). Most invalid values would only be taken back."""
    rng, pairs = random.Random(0), []
    wanted = {form: [x for x in single_changes(form) if is_wanted(form, x)] for form in SHRUNK}
    while len(pairs) < count:
        first, second = rng.sample(wanted[form := rng.choice([*SHRUNK])], 2)
        if first.keys() != second.keys():
            pairs.append((form, first | second))
    return pairs
