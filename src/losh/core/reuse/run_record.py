"""Compare the working folder with what a run's dvc.lock lists for the stages that gave its masks.

`losh score` does this in the project, and a commit's own code does it in a copy of that commit.
"""

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from typing import Any

from losh.core.dotted import ABSENT, value_at
from losh.core.reuse.ast_digest import code_digest
from losh.core.reuse.cache_key import StageCode, library_versions, path_of
from losh.core.reuse.code import listed_files
from losh.core.reuse.dvc_files import DATASET, cached_file, project_params
from losh.core.reuse.run_cache import hash_of_dep
from losh.core.runtime.files import resolve_in_repo
from losh.core.runtime.hashes import content_digest, fingerprint
from losh.core.runtime.hub import model_identity
from losh.core.runtime.layout import PARAMS
from losh.core.runtime.tagger import find_tagger, tagger_digest
from losh.errors import UserError

STEPS = {
    "download": "dataset",
    "extract_frames": "frames",
    "parse_text": "texts",
    **dict.fromkeys(("compute_features", "find_candidates", "evaluate"), "masks"),
}
"""Each stage -> the step of `losh score` that takes its place."""
INSTALLED = "installed"
"""Stands for a step in `Differences`: the libraries, which no commit holds."""
CODE_OF = "the code of "
"""With a stage's name, what `Differences` call its digest in data/code."""
Differences = dict[str, dict[str, str]]
"""Step -> each input that differs -> a digest of its present state."""
_PASSED_ON = {"frames", "short_text", "evaluate", "zero_shot", "train.start_from"}
"""The steps take these values from the run, wherever they run."""
_MADE_ANEW = re.compile(
    r"data/(code/.*|inputs/.*|model|(raw|frames|features|candidates|short_text)/[^/]+)"
)
"""What a step makes of today's labels, the run's model, and the digests that are read instead."""


@dataclass(frozen=True)
class RunRecord:
    """What gave a run's masks."""

    stages: dict[str, dict[str, Any]]
    """`STAGE@D` -> its entry in dvc.lock, with the contents of its `code` and `inputs`."""
    values: dict[str, Any]
    """Of the run's params.yaml."""

    @classmethod
    def of(cls, locked: dict[str, Any], datasets: list[str], values: dict[str, Any]) -> RunRecord:
        """Take some datasets' entries from `locked_stages`, and their digests from the cache."""
        stages = {}
        for name, entry in locked.items():
            stage, _, dataset = name.partition("@")
            if stage in STEPS and dataset in datasets:
                md5s = {dep["path"]: dep.get("md5") for dep in entry.get("deps", ())}
                files = {kind: f"data/{kind}/{stage}.json" for kind in ("code", "inputs")}
                stages[name] = entry | {x: _content(md5s[f]) for x, f in files.items() if f in md5s}
        return cls(stages, values)

    def differences(self) -> Differences:
        """Return what is not as the run had it, apart from labels and the code that scores."""
        found: Differences = {}
        for name, entry in self.stages.items():
            stage, values = name.partition("@")[0], self.values
            code = StageCode(stage, values, (entry.get("code") or {}).get("other_bases", ()))
            read = _code(code, entry), _deps(code, entry), _params(entry), _named(entry, values)
            for step, inputs in ((STEPS[stage], chain(*read)), (INSTALLED, _installed(entry))):
                for what, _, now in (one for one in inputs if one[1] != one[2]):
                    found.setdefault(step, {})[what] = fingerprint(None if now is ABSENT else now)
        return found

    def cached_deps(self) -> dict[str, Path]:
        """Return the listed files of the project that DVC's cache has, as of a user's own stage."""
        md5s: dict[str, str] = {}
        for dep in (dep for entry in self.stages.values() for dep in entry.get("deps", ())):
            name, md5 = dep["path"], dep.get("md5")
            if md5 and not (_MADE_ANEW.fullmatch(name) or name.startswith(("/", ".."))):
                listing = _content(md5) or () if md5.endswith(".dir") else None
                inner = {f"{name}/{one['relpath']}": one["md5"] for one in listing or ()}
                md5s |= {name: md5} if listing is None else inner
        files = {name: cached_file(md5).absolute() for name, md5 in md5s.items()}
        return {name: file for name, file in files.items() if file.is_file()}

    def other_commands(self, step: str) -> dict[str, str]:
        """Return the `other_command` of each stage whose place a step takes."""
        found: dict[str, str] = {}
        for name, entry in self.stages.items():
            if STEPS[name.partition("@")[0]] == step:
                found |= other_command(name, entry.get("cmd"))
        return found


def _content(md5: str) -> Any:
    with suppress(OSError, ValueError):
        return json.loads(cached_file(md5).read_bytes())
    return None


_Input = Iterator[tuple[str, Any, Any]]
"""The name of each, as it was recorded, and as it is."""


def _code(code: StageCode, entry: dict[str, Any]) -> _Input:
    then = entry.get("code") or {}
    key = "masks" if "masks" in then else "code"
    yield CODE_OF + code.stage, then.get(key), code.digest_for_dvc()[key]


def _deps(code: StageCode, entry: dict[str, Any]) -> _Input:
    digested = code.code_deps()
    for dep in entry.get("deps", ()):
        if (name := dep["path"]) not in digested and not _MADE_ANEW.fullmatch(name):
            yield name, dep.get("md5"), hash_of_dep(name, listed_files(name, path_of(name)))


def _params(entry: dict[str, Any]) -> _Input:
    for file, recorded in entry.get("params", {}).items():
        values = project_params() if file == PARAMS.name else _other_params(file)
        for key, value in recorded.items():
            if file != PARAMS.name or key not in _PASSED_ON:
                yield key if file == PARAMS.name else f"{file}:{key}", value, value_at(values, key)


def _other_params(file: str) -> dict[str, Any]:
    from dvc.exceptions import DvcException  # slow, and the shipped stages have no such file
    from dvc.fs import localfs
    from dvc.utils.serialize import load_path

    with suppress(DvcException, OSError):
        return load_path(file, localfs)
    return {}


def _named(entry: dict[str, Any], values: dict[str, Any]) -> _Input:
    """Yield the files and pretrained models that the run's parameters name."""
    if (inputs := entry.get("inputs", {})) is None:
        yield "files whose digests DVC's cache lacks", None, ""
        return
    for kind in ("files", "models"):
        for key, then in inputs.get(kind, {}).items():
            # What the start or a model file names, `losh score` checks when it opens that.
            if key not in _PASSED_ON and isinstance(name := value_at(values, key), str):
                now = None
                with suppress(UserError, OSError):
                    if kind == "files":
                        now = content_digest(resolve_in_repo(Path(name)))
                    else:
                        now = model_identity(Path(name))
                yield name, then, now


def _installed(entry: dict[str, Any]) -> _Input:
    for name, then in (entry.get("code") or {}).get("libraries", {}).items():
        yield name, then, library_versions(name).get(name, "").partition("+")[0]
    if (then := (entry.get("inputs") or {}).get("models", {}).get("spacy", "none")) != "none":
        yield "spaCy's model", then, find_tagger() and tagger_digest()


AS_SHIPPED = {
    "frames": {"stages/extract_frames.py": "ffbe493a"},
    "texts": {"stages/parse_text.py": "7c99c374"},
    "masks": {
        "stages/evaluate.py": "485eefc1",
        "src/losh/evaluate/launching.py": "d3fdb226",
        "src/losh/evaluate/evaluation.py": "dbecc711",
    },
}
"""The code that only a stage runs in full -> its digest in a version that a step can stand in for.
Enter a new digest only if the change leaves the stage's frames, texts and masks alone."""


def edited_entries(step: str) -> dict[str, str]:
    """Return those files of `AS_SHIPPED` that differ here, with their digests."""
    shipped = AS_SHIPPED.get(step, {})
    now = {name: code_digest(path_of(name))[:8] for name in shipped}
    return {name: digest for name, digest in now.items() if digest != shipped[name]}


def other_command(name: str, cmd: Any) -> dict[str, str]:
    """Return the name and digest of a command of `STAGE@D`, unless it is the shipped one."""
    stage, _, dataset = name.partition("@")
    is_shipped = str(cmd).replace(DATASET, dataset) == f"python stages/{stage}.py {dataset}"
    return {} if is_shipped else {f"the command of {stage}": fingerprint(cmd)}
