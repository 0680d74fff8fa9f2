"""Say how to mask a video with a model, as it was scored."""

import shlex
from typing import Any

from losh.report.control import RULE

_OPTIONS = {RULE: "long", "evaluate.threshold": 0.5, "evaluate.refine": None}
"""Keys that are options of `losh predict` by their last part, with its defaults."""


def how_to_use(label: str, model: str, values: dict[str, Any], first_step: str = "") -> str:
    """Return a line with the command, given the run's parameters by dotted key."""
    command = ["losh", "predict", "VIDEO", "SENTENCE", "--model", model]
    for key in (key for key, usual in _OPTIONS.items() if values.get(key, usual) != usual):
        command += [f"--{key.partition('.')[2]}", str(values[key])]
    return f"To use {label}: `{' && '.join(filter(None, [first_step, shlex.join(command)]))}`"
