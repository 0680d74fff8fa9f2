"""Which runs a table's names select, and whether runs differ in nothing but their seed."""

import os
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import cached_property
from pathlib import Path
from typing import Any

from losh.core.params.no_effect import unread_keys
from losh.core.reuse.ast_digest import program_text
from losh.core.reuse.dvc_files import locked_stages
from losh.core.runtime.git import text_at
from losh.core.runtime.layout import PARAMS, SOURCE
from losh.errors import UserError, some_of
from losh.experiments.references import references
from losh.report.control import SEED
from losh.report.provenance import changed_code, values_at
from losh.report.scores import changed_params

_CODE = ("src/", "stages/", "data/code/")
_SCORED = ("data/model", "data/frames", "data/short_text", "data/candidates", "data/features")
"""What `evaluate` scores. The model differs by the seed, and the scores name their samples."""


@dataclass(frozen=True)
class Record:
    """What a run has recorded in git."""

    name: str
    rev: str = ""
    """Its commit, or `workspace`; empty for a model that is no run."""

    @cached_property
    def seed(self) -> int | None:
        """That of its training, if it has one."""
        return None if SEED in self._unread else (self._params.get("train") or {}).get("seed")

    @cached_property
    def weights(self) -> dict[str, int]:
        """The counts of its network's parameters, as in metrics/train.json."""
        return self._values("metrics/train.json").get("parameters") or {}

    def differences(self, other: Record) -> list[str]:
        """Return the parameters, or else the files, in which two runs differ besides the seed."""
        idle = {SEED, *self._unread.keys() & other._unread}
        changed = changed_params(self._params, other._params)
        if keys := [f"{key} ({a} and {b})" for key, a, b in changed if key not in idle]:
            return keys
        ours, theirs = self._inputs, other._inputs
        paths = [path for path in ours | theirs if ours.get(path) != theirs.get(path)]
        code = list[str]()
        if not ours or any(path.startswith(_CODE) for path in paths):
            start, end = sorted([self._commit, other._commit], key=lambda rev: rev is None)
            code = [x for x in changed_code(start or "", end) if self._code(x) != other._code(x)]
        return code + [x for x in paths if not x.startswith(_CODE if code else _CODE[:2])]

    @property
    def _commit(self) -> str | None:
        return None if self.rev == "workspace" else self.rev

    @cached_property
    def _params(self) -> dict[str, Any]:
        return self._values(str(PARAMS))

    @cached_property
    def _unread(self) -> dict[str, str]:
        return unread_keys(self._params)

    @cached_property
    def _inputs(self) -> dict[str, str]:
        """What its training and its evaluation have read -> the digest."""
        return {
            one["path"]: one.get("md5")
            for name, stage in locked_stages(self._commit).items()
            for one in stage.get("deps", ())
            if name.partition("@")[0] in ("train", "evaluate")
            and not one["path"].startswith(_SCORED)
        }

    def _values(self, name: str) -> dict[str, Any]:
        return values_at(self._commit, name, Path()) if self.rev else {}

    def _code(self, name: str) -> str:
        """Return a file of `changed_code`; Python without its comments."""
        text = text_at(self._commit, f"{SOURCE}/{name}") or text_at(self._commit, name) or ""
        return program_text(text.encode()) if name.endswith(".py") else text


def select(words: Sequence[str], labels: Sequence[str], here: Path = Path()) -> dict[str, str]:
    """Return each named run's label. The experiments that a pattern matches get one.

    Args:
        here: the folder in which the words were typed.

    Raises:
        UserError: there are labels, but not one for each word, or a run would get two.
    """
    words, found = [*dict.fromkeys(words)], dict[str, str]()
    if labels and not len([*filter(str.strip, labels)]) == len(labels) == len(words):
        what = f"{len(words)} different names are given, and --label gives {[*labels]}"
        raise UserError(what, "Give each name a label, in the same order; equal labels join seeds")
    for i, word in enumerate(words):
        names = [] if os.path.lexists(here / word) else _matching(word)
        stem = word.rstrip("*?").rstrip("-_.") if names and word not in names else ""
        label = labels[i] if labels else stem if stem and stem not in words else word
        for name in names or [word]:
            if found.setdefault(name, label) != label:
                what = f"{name} is named for the rows {found[name]} and {label}"
                raise UserError(what, "Narrow the pattern, as in 'idea-[0-9]'")
    return found


def require_seeds(runs: Sequence[Record], labels: Mapping[str, str]) -> None:
    """Refuse, by a UserError, runs of one label unless they differ in their seed alone."""
    for i, run in enumerate(runs):
        for other in (x for x in runs[:i] if labels[x.name] == labels[run.name]):
            if unseeded := [x.name for x in (other, run) if x.seed is None]:
                why = f"{unseeded[0]} is no experiment or commit that has trained with a seed"
            elif differences := other.differences(run):
                why = f"they differ in {some_of(differences, 5)}"
            elif run.seed == other.seed:
                why = f"both have {SEED}={run.seed}"
            else:
                continue
            what = f"{other.name} and {run.name} cannot be seeds of the row {labels[run.name]}"
            raise UserError(f"{what}: {why}", "Name them one by one, with different labels")


def by_setting(runs: Sequence[Record]) -> list[list[Record]]:
    """Group the runs that differ only in their seed; each other run is a group of its own."""
    groups: list[list[Record]] = []
    for run in runs:
        free = (x for x in groups if len({None, run.seed, *(y.seed for y in x)}) == len(x) + 2)
        if group := next((x for x in free if not x[0].differences(run)), None):
            group.append(run)
        else:
            groups.append([run])
    return groups


def joining_words(groups: Sequence[Sequence[Record]], option: str = "") -> str:
    """Return the arguments that make a row of each group; `option` precedes each name."""
    words, labels = list[str](), list[str]()
    for names in (sorted(run.name for run in group) for group in groups):
        stem = names[0].rstrip("0123456789")
        own = [f"{stem}*"] if names[1:] and stem and _matching(f"{stem}*") == names else names
        label = stem.rstrip("-_.") if names[1:] else ""
        taken = {"", *labels, *(group[0].name for group in groups if not group[1:])}
        words, labels = words + own, labels + [names[0] if label in taken else label] * len(own)
    pairs = [(option, x) for x in words] + [("--label", x) for x in labels if words[len(groups) :]]
    return shlex.join(x for pair in pairs for x in pair if x)


def _matching(pattern: str) -> list[str]:
    is_pattern = not {*"*?["}.isdisjoint(pattern)
    return sorted(
        {x.name for x in references() if fnmatchcase(x.name, pattern)} if is_pattern else ()
    )
