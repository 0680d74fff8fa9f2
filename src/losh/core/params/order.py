"""The order of the sections in params.yaml: first those that the run reads."""

import re
from contextlib import suppress

from ruamel.yaml import YAMLError

from losh.core.configuration import parse_yaml
from losh.core.params import Params

DIVIDER = (
    "# ---- Other base pipelines and the video tool: read only if a key above selects them ----"
)
_SECTION = re.compile(r"^(?:#.*\n)*([\w-]+):", re.MULTILINE)
"""A top-level key, with the comment lines directly above it."""


def sort_sections(text: str, params: Params) -> str:
    """Sort the sections of a params.yaml by stage, and put the unused ones below `DIVIDER`.

    Values, comments and the order within each section stay. A file whose values would change, as
    with a YAML anchor that would follow its alias, is returned as it is.

    Args:
        params: the checked values of `text`.
    """
    plain = text.replace(f"{DIVIDER}\n", "")
    starts = list(_SECTION.finditer(plain))
    if not starts:
        return text
    ends = [one.start() for one in starts[1:]] + [len(plain)]
    sections = {one[1]: plain[one.start() : end] for one, end in zip(starts, ends, strict=True)}
    optional = [*(name for name in sections if name in params.pipelines), "zero_shot"]
    unused = [name for name in optional if name not in _selected(params)]
    by_stage = ["datasets", "frames", "flow", "short_text", "model", params.model.base, "train"]
    by_stage += ["zero_shot", "evaluate", "trial"]
    # A user's own sections follow ours.
    used = [name for name in dict.fromkeys([*by_stage, *sections]) if name not in unused]
    above, below = ([sections[n] for n in names if n in sections] for names in (used, unused))
    parts = [plain[: starts[0].start()], *above, DIVIDER if below else "", *below]
    result = "\n\n".join(part.strip("\n") for part in parts if part.strip()) + "\n"
    with suppress(YAMLError):
        if parse_yaml(result) == parse_yaml(text):
            return result
    return text


def _selected(params: Params) -> set[str]:
    """Return which of the base pipelines' sections and `zero_shot` the run reads."""
    if params.zero_shot_model:
        return {"zero_shot"}
    if params.fallback_model or params.caches_scenes or params.evaluate.refine:
        return {params.model.base, "zero_shot"}
    return {params.model.base}
