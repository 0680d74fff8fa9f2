"""Read and compare nested values, such as those of params.yaml, by dotted keys."""

import copy
import json
import re
import shlex
from collections.abc import Iterator, Mapping
from typing import Any

from losh.errors import UserError

ABSENT = object()


def edits(key: str, old: Any, new: Any) -> Iterator[tuple[str, Any, Any]]:
    """Yield the dotted keys below `key` that differ, with both values; one may be ABSENT."""
    if isinstance(old, dict) and isinstance(new, dict):
        for name in old | new:
            yield from edits(_below(key, name), old.get(name, ABSENT), new.get(name, ABSENT))
    elif old != new:
        yield key, old, new


def _below(key: str, name: object) -> str:
    return f"{key}.{name}" if key else str(name)


def as_edit(key: str, old: Any) -> str:
    """Write a changed key with its old value."""
    is_plain = old is not ABSENT and not isinstance(old, dict)
    return f"{key} (was {json.dumps(old, default=str)})" if is_plain else key


def value_at(values: Any, key: str) -> Any:
    """Return the value of a dotted key, whose parts may index lists; ABSENT if there is none."""
    for part in key.split("."):
        if isinstance(values, list | dict):
            items = enumerate(values) if isinstance(values, list) else values.items()
            values = {str(name): value for name, value in items}.get(part, ABSENT)
        else:
            return ABSENT
    return values


def flat(values: dict[str, Any], prefix: str = "") -> dict[str, Any]:
    """Nested mappings as one, by dotted key."""
    flattened: dict[str, Any] = {}
    for key, value in values.items():
        if isinstance(value, dict):
            flattened |= flat(value, f"{prefix}{key}.")
        else:
            flattened[f"{prefix}{key}"] = value
    return flattened


def with_values(values: dict[str, Any], changes: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy with other values at dotted keys, whose parts may index lists.

    Raises:
        UserError: a key leads below a single value, or to no item of a list.
    """
    values = copy.deepcopy(values)
    for key, value in changes.items():
        *parents, last = key.split(".")
        part: Any = values
        try:
            for name in parents:
                part = part[int(name)] if isinstance(part, list) else part.setdefault(name, {})
            part[int(last) if isinstance(part, list) else last] = copy.deepcopy(value)
        except AttributeError, IndexError, TypeError, ValueError:
            raise UserError(
                f"{key} is no key of a section, and no item of a list",
                "Set the whole value; the items of a list count from 0",
            ) from None
    return values


def as_options(changes: Mapping[str, Any]) -> str:
    """Write values by their dotted keys as options of `dvc exp run`, quoted for a shell."""
    return " ".join(f"-S {shlex.quote(f'{key}={_override(x)}')}" for key, x in changes.items())


def _override(value: Any) -> str:
    """Write a value in Hydra's grammar, by which DVC reads `-S`."""
    if isinstance(value, list):
        return f"[{','.join(map(_override, value))}]"
    if isinstance(value, str) and re.fullmatch(r"[A-Za-z/][\w./@-]*", value, re.ASCII):
        return value
    return json.dumps(value, ensure_ascii=False)
