"""Read and compare nested values, such as those of params.yaml, by dotted keys."""

import json
from collections.abc import Iterator
from typing import Any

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
