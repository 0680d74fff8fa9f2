"""The options `-S` by which an experiment gets other parameters than params.yaml has."""

import shlex
from typing import Any

from losh.core.dotted import ABSENT, as_options, edits, flat


def overrides(present: dict[str, Any], wanted: dict[str, Any]) -> list[str]:
    """Return the arguments of `dvc exp run` that turn one params.yaml's values into another's."""
    removed, values = list[str](), dict[str, Any]()
    for key, old, new in edits("", present, wanted):
        is_section = isinstance(new, dict)
        # Hydra cannot remove a null, which says as much as an absent key.
        if old is not ABSENT and old is not None and (new is ABSENT or is_section):
            removed += ["-S", f"~{key}"]
        if is_section:
            values |= flat(new, f"+{key}.")
        elif new is not ABSENT:
            values[f"+{key}" if old is ABSENT else key] = new
    return [*removed, *shlex.split(as_options(values))]
