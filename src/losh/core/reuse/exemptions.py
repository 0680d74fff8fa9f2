"""The few parameters whose change keeps a stage's work in scratch/, while no new code reads them.

exemptions.toml names each key exactly, and counts its mentions in the code that we have checked.
One more mention, in any file that the stage runs, ends the exemption.
"""

import tomllib
from functools import cache
from pathlib import Path

from losh.core.reuse.ast_digest import summary_of
from losh.core.runtime.layout import SOURCE
from losh.core.runtime.plugin import TOOL_FOLDER


@cache
def _checked_mentions() -> dict[str, dict[str, dict[str, int]]]:
    ours, of_tool = (
        tomllib.loads(path.read_text(encoding="utf-8")) if path.is_file() else {}
        for path in (Path(__file__).with_suffix(".toml"), TOOL_FOLDER / "exemptions.toml")
    )
    for stage, keys in of_tool.items():
        for key, counts in keys.items():
            ours[stage][key] |= counts
    return ours


def new_readers(stage: str, modules: dict[str, Path]) -> dict[str, list[str]]:
    """Return each key that may be exempt in a stage's section -> the files with a new mention.

    Args:
        modules: the stage's code, by its names in the project.
    """
    keys = _checked_mentions().get(stage, {})
    mentions = {name: summary_of(path).mentions for name, path in modules.items() if keys}
    return {
        key: sorted(
            name
            for name, counts in mentions.items()
            if counts.get(key, 0) > checked.get(name.removeprefix(f"{SOURCE}/"), 0)
        )
        for key, checked in keys.items()
    }
