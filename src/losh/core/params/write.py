"""`make params`: write what is generated from the schema.

That is the comments and the order of sections in params.yaml, docs/reference/parameters.md, and
recipes/moving_shapes.yaml: a copy of params.yaml without the changes of the default's recipe.
"""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from dvc.utils.serialize import dumps_yaml, parse_yaml_for_update
from pydantic import BaseModel
from pydantic.fields import FieldInfo

from losh.core.configuration import check_params, read_text, read_yaml
from losh.core.dotted import flat, value_at, with_values
from losh.core.params import FolderParams, PairsParams, Params, PublishedParams, Section
from losh.core.params.order import sort_sections
from losh.core.runtime.layout import PARAMS, ROOT
from losh.errors import friendly

COPY = Path("recipes/moving_shapes.yaml")
SHIPPED_RECIPE = Path("recipes/moving_shapes_losh.yaml")
TABLE = Path("docs/reference/parameters.md")
HEADER = """\
# The ten keys that people change first, here or by `dvc exp run -S KEY=VALUE`:
#   the method:   model.base, model.short_stream, model.cross_attention,
#                 train.losses.intersection, train.losses.consistency
#   the training: train.learning_rate, train.epochs, train.batch_size, train.seed, frames.window
# Ranges and details: docs/reference/parameters.md. `make params` writes the comments.
# "Published" is the authors' value: in a base's section that base's, elsewhere LoSh's on
# A2D-Sentences. "Ours" marks our additions, and "embedded" weights ship in the package."""
KEY = re.compile(r"( *)([\w-]+):")
ABOUT = """# Parameters

Written by `make params`. The default is the shipped [params.yaml](../../params.yaml); *published*
is the value of the publications. `dvc exp run -S KEY=VALUE` changes a parameter for one experiment.
"""
Described = tuple[str, type[Section], Section | None]
"""A section's dotted key, its class, and its values where params.yaml has it."""


def generated(params_yaml: str) -> dict[Path, str]:
    """Return the text of each generated file, with the values of `params_yaml`."""
    document = parse_yaml_for_update(params_yaml, "params.yaml")
    params = check_params(document)
    nulls = {key: None for key, value in document["train"].items() if value is None}
    written = params.train.model_copy(update=nulls)  # not the values that they stand for
    sections = list(_sections(params.model_copy(update={"train": written})))
    text = sort_sections(_with_comments(document, sections), params)
    changes = read_yaml(ROOT / SHIPPED_RECIPE)
    del changes["base"]
    earlier = parse_yaml_for_update(read_text(ROOT / COPY), str(COPY))
    restored = {key: value_at(earlier, key) for key in flat(changes)}
    copy = with_values(parse_yaml_for_update(text, "params.yaml"), restored)
    whole = sort_sections(as_dvc_writes(dumps_yaml(copy)), check_params(copy))
    return {PARAMS: text, COPY: whole, TABLE: _table(sections)}


def as_dvc_writes(text: str) -> str:
    """Return YAML as `dvc exp run -S` writes it, so that a changed value changes one line."""
    document = parse_yaml_for_update(text, "params.yaml")
    _plain_lists(document)
    return dumps_yaml(document)


def _plain_lists(section: Any) -> None:
    """Drop the style of all lists, as DVC does: it writes one item per line."""
    for key, value in section.items():
        if isinstance(value, dict):
            _plain_lists(value)
        elif isinstance(value, list):
            section[key] = json.loads(json.dumps(value))


def _sections(params: Params) -> Iterator[Described]:
    """All sections in the order of the schema, those of base pipelines after `model`."""
    for name in Params.model_fields:
        value = getattr(params, name)
        if isinstance(value, dict):
            prefix = "" if name == "pipelines" else f"{name}."
            for key, entry in value.items():
                yield from _nested(f"{prefix}{key}", entry)
        elif isinstance(value, Section):
            yield from _nested(name, value)


def _nested(key: str, section: Section) -> Iterator[Described]:
    yield key, type(section), section
    for name in type(section).model_fields:
        value = getattr(section, name)
        if isinstance(value, Section):
            yield from _nested(f"{key}.{name}", value)


def _with_comments(document: Any, sections: list[Described]) -> str:
    comments = {
        name: " ".join(field.description.split()).partition(". ")[0]
        for name, field in Params.model_fields.items()
        if field.description
    }
    for key, model, _ in sections:
        if "." not in key and key not in comments:
            comments[key] = _summary(model)
        for name in model.model_fields:
            meaning, _, published = _described(model, name)
            parts = [meaning.partition(". ")[0], published and f"Published: {published}"]
            comments[f"{key}.{name}"] = ". ".join(part for part in parts if part)
    _drop_comments(document)
    _plain_lists(document)
    lines, path = [HEADER], [""]
    for line in dumps_yaml(document).splitlines():
        found = KEY.match(line)
        if found:
            path = [*path[: len(found[1]) // 2], found[2]]
            comment = comments.get(".".join(path), "").rstrip(".")
            lines += [""] if len(path) == 1 else []
            line += f" # {comment}" if comment else ""
        lines.append(line)
    return as_dvc_writes("\n".join(lines) + "\n")


def _drop_comments(node: Any) -> None:
    if hasattr(node, "ca"):
        node.ca.items.clear()
        node.ca.comment = None
        for child in node.values() if isinstance(node, dict) else node:
            _drop_comments(child)


def _described(model: type[BaseModel], name: str) -> tuple[str, str, str]:
    """Return a parameter's meaning, its choices or range, and its published value."""
    text = " ".join((model.model_fields[name].description or "").split())
    meaning, _, published = text.partition("Published: ")
    values = _values(model.model_json_schema()["properties"][name])
    return meaning.strip().rstrip("."), values, published.rstrip(".")


def _values(schema: dict[str, Any]) -> str:
    """Describe what a JSON schema allows: `a | b`, `1 to 8`, `At least 1`."""
    if "anyOf" in schema:
        parts = [_values(part) for part in schema["anyOf"] if part.get("type") != "null"]
        text = " | ".join(part for part in parts if part)
        return f"{text}, or null" if text and {"type": "null"} in schema["anyOf"] else text
    if "enum" in schema:
        return " | ".join(map(str, schema["enum"]))
    if "const" in schema and schema["const"] == "lossless":
        return "lossless"
    low, high = schema.get("minimum"), schema.get("maximum")
    above, multiple = schema.get("exclusiveMinimum"), schema.get("multipleOf")
    each = _values(schema["items"]) if "items" in schema else ""
    text = f"{each} each" if each else ""
    if low is not None:
        text = f"At least {low}" if high is None else f"{low} to {high}"
    elif above is not None:
        text = f"Above {above}" + ("" if high is None else f", at most {high}")
    return text + (f", a multiple of {multiple}" if multiple else "")


def _table(sections: list[Described]) -> str:
    named = [(f"`{key}`", model, values) for key, model, values in sections]
    others: list[Described] = [
        ("`datasets.NAME`, a published dataset", PublishedParams, None),
        ("`datasets.NAME`, pairs of JHMDB's clips", PairsParams, None),
        ("`datasets.NAME`, a folder of your own", FolderParams, None),
    ]
    pages, listed = [ABOUT], dict[str, set[str]]()
    for title, model, values in [named[0], *others, *named[1:]]:
        rows = []
        for name, field in model.model_fields.items():
            if not isinstance(getattr(values, name, None), Section):
                meaning, allowed, published = (_cell(text) for text in _described(model, name))
                default = _default(field, values, name)
                rows.append(f"|`{name}`|{default}|{allowed}|{meaning}|{published}|")
        summary, listed[title] = _summary(model), set(rows)
        # SgMg shares most rows with ReferFormer.
        if "sgmg" in title and (parent := title.replace("sgmg", "referformer")) in listed:
            same = [row.split("|")[1] for row in rows if row in listed[parent]]
            rows = [row for row in rows if row not in listed[parent]]
            summary += f" As in {parent}: {', '.join(same)}."
        head = ["|key|default|values|meaning|published|", "|-|-|-|-|-|"]
        pages.append("\n".join([f"## {title}\n\n{summary}\n", *head, *rows, ""]))
    meaning, allowed, _ = _described(Params, "trial")
    pages.append(f"## `trial`\n\n{meaning}. {allowed}.\n")
    return "\n".join(pages)


def _summary(model: type[Section]) -> str:
    return (model.__doc__ or "").partition("\n")[0]


def _default(field: FieldInfo, values: Section | None, name: str) -> str:
    """Return the value of params.yaml, else the schema's default, as YAML writes it."""
    if values is None and field.is_required():
        return ""
    value = getattr(values, name) if values else field.default
    return value if isinstance(value, str) else json.dumps(value)


def _cell(text: str) -> str:
    return text.replace("|", "\\|")


if __name__ == "__main__":
    for path, text in friendly(generated)(PARAMS.read_text(encoding="utf-8")).items():
        path.write_text(text, encoding="utf-8")
