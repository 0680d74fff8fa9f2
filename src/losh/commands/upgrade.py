"""`losh upgrade`: bring params.yaml and a project's files to the installed version."""

import copy
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml
from ruamel.yaml import YAMLError

from losh.commands.init import update_files
from losh.commands.project import RECORD
from losh.core.configuration import (
    add_defaults,
    base_names,
    check_params,
    parse_yaml,
    read_text,
    read_yaml,
)
from losh.core.dotted import ABSENT, edits
from losh.core.recipes import PARAMS, RECIPES, TEMPLATE, keep_copy
from losh.core.runtime.files import atomic_write, exists
from losh.errors import UserError
from losh.migrations.parameters import translate


def upgrade(path: Path = PARAMS) -> None:
    """Upgrade a params.yaml, and first the project of `losh init` that it belongs to, if any.

    Raises:
        UserError: see `upgrade_params` and `update_files`.
    """
    is_project = path.name == PARAMS.name and exists(path.with_name(RECORD))
    if is_project and update_files(path.parent):
        print("Commit these files with git")
    upgrade_params(path)
    if path.name == PARAMS.name:
        from losh.commands.upgrade_data import upgrade_data  # imports OpenCV and pandas

        upgrade_data(path)


def upgrade_params(path: Path = PARAMS) -> None:
    """Translate earlier keys, and add each key that the schema has and the file lacks.

    An added key gets its default, which is what its absence means. Sections of other base pipelines
    come from the default recipe. The file as it was is kept beside it.

    Raises:
        UserError: the file is missing or does not fit the schema.
    """
    before = read_yaml(path)
    values, changes = translate(copy.deepcopy(before))
    default = RECIPES / f"{TEMPLATE}.yaml"
    if isinstance(values, dict) and default.is_file():
        shipped = read_yaml(default)
        for name in base_names():
            if name in shipped:
                values.setdefault(name, shipped[name])
    params = check_params(values, str(path))
    add_defaults(values)
    for name, dataset in params.datasets.items():
        values["datasets"][name] = dataset.model_dump(mode="json") | values["datasets"][name]
    if values == before:
        print(f"{path} is up to date")
        return
    text = rewrite(read_text(path), values)
    if text is None:
        raise UserError(
            f"{path} cannot be edited line by line",
            "Write each section on lines of its own, without YAML anchors",
        )
    previous = keep_copy(path)
    with atomic_write(path.resolve()) as part:
        part.write_text(text, encoding="utf-8")
    if added := [key for key, old, _ in edits("", before, values) if old is ABSENT]:
        changes.append(f"added: {', '.join(added)}")
    print(*changes, f"wrote {path} (before: {previous}). Next: `dvc repro`", sep="\n")


def rewrite(text: str, values: dict[str, Any]) -> str | None:
    """Edit YAML so that it holds `values`; None where that fails.

    Entries that go or change become comments, and new ones follow the last of their section. A
    round trip through ruamel.yaml would drop the comments that follow a removed key.
    """
    lines = text.removesuffix("\n").split("\n")

    def append(line: int, column: int, entries: dict[str, Any]) -> None:
        for new in _dump(entries):
            lines[line] += f"\n{' ' * column}{new}"

    def edit(node: yaml.MappingNode, old: dict[str, Any], new: dict[str, Any]) -> None:
        column = node.value[0][0].start_mark.column
        for key, value in node.value:
            name = key.value
            if name not in old or (name in new and new[name] == old[name]):
                continue
            if isinstance(new.get(name), dict) and _is_block(value):
                edit(value, old[name], new[name])
                continue
            for n in range(key.start_mark.line, _last_line(value) + 1):
                lines[n] = f"{' ' * column}# {lines[n].removeprefix(' ' * column)}"
            if name in new:
                append(_last_line(value), column, {name: new[name]})
        for name in new:
            if name not in old:
                lines[_last_line(node)] += "" if column else "\n"
                append(_last_line(node), column, {name: new[name]})

    try:
        edit(yaml.compose(text, yaml.SafeLoader), parse_yaml(text), values)
        edited = "\n".join(lines) + "\n"
        return edited if parse_yaml(edited) == values else None
    except yaml.YAMLError, YAMLError:
        return None


def _is_block(node: yaml.Node) -> bool:
    return isinstance(node, yaml.CollectionNode) and not node.flow_style


def _last_line(node: yaml.Node) -> int:
    """Return the line of a node's last value; a block's own end lies after the next comments."""
    while _is_block(node):
        node = node.value[-1][1] if isinstance(node, yaml.MappingNode) else node.value[-1]
    return node.end_mark.line - (node.end_mark.column == 0)


def _dump(entries: dict[str, Any]) -> Iterator[str]:
    """Yield YAML in the style of params.yaml: a line per key, lists in brackets."""
    for key, value in entries.items():
        if isinstance(value, dict) and value:
            yield f"{key}:"
            yield from (f"  {line}" for line in _dump(value))
        else:
            in_list = yaml.safe_dump([value], default_flow_style=True, width=10**6)
            yield f"{key}: {in_list.strip()[1:-1]}"
