"""Carry a user's additions to a project's file over into the installed version's."""

import io
from typing import Any

from ruamel.yaml import YAML, YAMLError

from losh.migrations.projects import RETIRED_PATTERNS, was_listed


def merged(name: str, theirs: bytes, ours: bytes) -> tuple[bytes, str] | None:
    """Return our file with the user's additions, and what these are; None if we cannot tell."""
    try:
        if name == "dvc.yaml":
            return _graph(theirs.decode("utf-8-sig"), ours.decode()).encode(), "stages"
        if name in (".gitignore", ".dvcignore"):
            return _patterns(theirs.decode("utf-8-sig"), ours.decode()).encode(), "lines"
    except YAMLError, ValueError, TypeError, KeyError, AttributeError:  # not what it should be
        pass
    return None


def _patterns(theirs: str, ours: str) -> str:
    known = {*ours.splitlines(), *RETIRED_PATTERNS}
    return ours + "".join(f"{line}\n" for line in theirs.splitlines() if line not in known)


def _graph(theirs: str, ours: str) -> str:
    """Put our stages and plots into the user's dvc.yaml; all else stays, with its comments."""
    yaml = YAML()
    yaml.preserve_quotes, yaml.width = True, 100
    graph, new = yaml.load(theirs), yaml.load(ours)
    for name, stage in new["stages"].items():
        _keep_additions(name, graph["stages"].get(name, {}), stage)
        _update(graph["stages"], name, stage)
    plots = graph.setdefault("plots", [])
    place = len(plots)  # a new plot follows the one that it follows in our file
    for plot in new.get("plots", []):
        same = [i for i, one in enumerate(plots) if isinstance(one, dict) and {*one} == {*plot}]
        if same:
            place = same[0]
            plots[place] = plot
        else:
            plots.insert(place, plot)
        place += 1
    text = io.StringIO()
    yaml.dump(graph, text)
    return text.getvalue()


def _keep_additions(stage: str, theirs: Any, ours: Any) -> None:
    """Add the user's own deps and params of one of our stages to its new version."""
    theirs, ours = theirs.get("do", theirs), ours.get("do", ours)
    for kind in ("deps", "params"):
        for item in theirs.get(kind, []):
            if item not in ours.get(kind, []) and not was_listed(stage, item):
                ours.setdefault(kind, []).append(item)


def _update(into: Any, key: str, value: Any) -> None:
    """Set a value, but leave its equal parts alone: the comment on the next stage hangs on them."""
    if isinstance(value, dict) and isinstance(into.get(key), dict):
        for gone in into[key].keys() - value.keys():
            del into[key][gone]
        for inner in value:
            _update(into[key], inner, value[inner])
    elif into.get(key) != value:
        into[key] = value
