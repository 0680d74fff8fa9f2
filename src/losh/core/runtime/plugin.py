"""The workflow's one hook for the video tool, which may be deleted.

The tool's folder has `plugin.toml`, with the fields of `Plugin`. That is data, so reading it
imports none of the tool. Change tracking also knows the folder's `exemptions.toml`, and its
`stages/STAGE.py`, which must import all that the tool runs in that stage.
"""

import tomllib
from dataclasses import dataclass, field
from functools import cache

from losh.core.runtime.layout import PACKAGE
from losh.core.runtime.unrecorded import unrecorded

TOOL_FOLDER = PACKAGE / "video_tool"
MANIFEST = TOOL_FOLDER / "plugin.toml"


@dataclass(frozen=True)
class Plugin:
    """What the tool adds to the workflow. Functions and classes are named as `module:name`."""

    commands: str = ""
    """A Typer app, whose commands `losh` gets."""
    subject: str = ""
    """Returns the kind of object that a sentence describes; `losh score` groups by it."""
    kinds: dict[str, dict[str, str]] = field(default_factory=dict)
    """Name of a `ModelKind` -> its parts."""
    trainings: dict[str, str] = field(default_factory=dict)
    """Name of a base -> its `TrainingTask`, in place of a `task.py` in the base's folder."""


def has_tool() -> bool:
    """Whether the video tool is installed."""
    return MANIFEST.is_file()


@cache
@unrecorded()  # only the stages that run the tool watch the file
def plugin() -> Plugin:
    """Return what the tool adds; nothing if it is not installed."""
    return Plugin(**tomllib.loads(MANIFEST.read_text(encoding="utf-8")) if has_tool() else {})
