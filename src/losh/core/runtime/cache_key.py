"""The cache key of a stage's work in scratch/, and the digest by which DVC watches its code.

The key holds all that the project's dvc.yaml lists for the stage, the code that it imports, and
what it was seen to load. Python files count without comments and messages. Only `_PER_ITEM` is left
to the stage, which adds it item by item: one corrected mask then does not redo every video.
"""

import os
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from importlib import metadata
from pathlib import Path
from typing import Any

from losh.core.runtime import layout, loaded_files
from losh.core.runtime.code import OF_A_BASE, TOOL, Imports, has_code
from losh.core.runtime.digests import remembered
from losh.core.runtime.dvc_files import (
    DATASET,
    STAGES,
    project_params,
    resolved_entry,
    stage_definitions,
    value_at,
    workflow_folder,
    written_entry,
)
from losh.core.runtime.files import fingerprint, read_json, resolve_in_repo, write_json
from losh.core.runtime.layout import PACKAGE, SCRATCH, SOURCE
from losh.core.runtime.machine import is_restarted, whole_number
from losh.core.runtime.program import code_digest
from losh.core.runtime.way_back import ABSENT

CODE_DIGESTS = "data/code"
"""The folder of `StageCode.write_digest`."""
LIBRARIES = (
    *("torch", "torchvision", "timm", "transformers", "tokenizers", "numpy", "scipy"),
    *("pillow", "opencv-python", "opencv-python-headless"),
)
"""Distributions whose versions can change what a network computes."""
ONLY_REPORTING = {"train": ("train/curves.py", "train/monitor.py")}
"""They log or draw. After an edit DVC runs the stage again, and its work in scratch/ is kept."""
_RAW, _FRAMES, _FEATURES, _CANDIDATES = (
    f"data/{name}/{DATASET}" for name in ("raw", "frames", "features", "candidates")
)
_TEXTS = f"data/short_text/{DATASET}.csv"
_PER_ITEM = {
    "extract_frames": ("frames", _RAW),
    "compute_flow": ("flow", _FRAMES),
    "compute_features": (_RAW, _FRAMES, _TEXTS),
    "find_candidates": ("zero_shot", _FRAMES, _TEXTS),
    "train": ("data/train_data.json",),
    "evaluate": (
        *("evaluate", "zero_shot", "train.start_from"),
        *("data/model", _FRAMES, _FEATURES, _CANDIDATES, _TEXTS),
    ),
}
"""Each stage that keeps work -> the params and deps that it adds to the key itself, as it does its
file in data/inputs."""


@dataclass(frozen=True)
class CacheKey:
    """What all the work of a stage depends on."""

    files: dict[str, str]
    """Digests of the command, the code and the other files, by their names in the project."""
    params: dict[str, Any]
    libraries: dict[str, str]

    def digest(self, *item: Any) -> str:
        """Return 16 hex digits of the key and of an item's own inputs, which are JSON values."""
        return fingerprint(self.files, self.params, self.libraries, *item)


class StageCode:
    """The files that a stage runs or reads, apart from the data of other stages.

    Args:
        sections: of params.yaml; they name the base pipeline and a fallback.
        other_bases: those of further model files that the stage loads, and `TOOL` if it may run.

    Attributes:
        entry: the stage in dvc.yaml.
        imports: what its script and the project's listed modules reach.
    """

    def __init__(
        self, stage: str, sections: dict[str, Any], other_bases: Iterable[str] = ()
    ) -> None:
        self.stage, self.base = stage, sections.get("model", {}).get("base", "")
        self._folder, self.other_bases = workflow_folder(), sorted(set(other_bases) - {self.base})
        self._own = [self.base, TOOL] if sections.get("train", {}).get("fallback") else [self.base]
        self._script = self._folder / "stages" / f"{stage}.py"
        if not self._script.exists():
            self._script = layout.ROOT / "stages" / f"{stage}.py"
        self.entry = written_entry(stage, self.base)
        self.imports = Imports(ONLY_REPORTING.get(stage, ())).follow_stage(self._script, self._own)
        self._imported = self.digests(map(self.name_of, self.imports.found))
        # One record for each version of the code: other code may load other files.
        self.record = resolve_in_repo(SCRATCH / "loaded") / stage / fingerprint(self._imported)
        if self.other_bases:
            self.imports.follow_stage(self._script, [*self._own, *self.other_bases])
            self._imported = self.digests(map(self.name_of, self.imports.found))

    def name_of(self, path: str) -> str:
        """Return what dvc.yaml calls a file."""
        if path.startswith(f"{PACKAGE}/"):
            return SOURCE + path.removeprefix(str(PACKAGE))
        return path.removeprefix(f"{self._folder}/").removeprefix(f"{layout.ROOT}/")

    def path_of(self, name: str) -> Path:
        """Undo `name_of`; the package may be installed elsewhere."""
        if (path := self._folder / name).exists():
            return path
        if name.startswith((f"{SOURCE}/", "stages/")):
            return layout.code_path(layout.ROOT, name)
        return resolve_in_repo(Path(name))

    def digests(self, names: Iterable[str]) -> dict[str, str]:
        """Digest files and folders: each module by its `code_digest`, the rest by its bytes."""
        found: dict[str, str] = {}
        for name in names:
            files = dict(watched_files(name, self.path_of(name)))
            # DVC also watches an editor's swap file beside a module, which decides nothing.
            if name.startswith("src/"):
                files = {n: f for n, f in files.items() if "/." not in n.removeprefix(name)}
            code = {n: f for n, f in files.items() if n.endswith(".py") or n.startswith(SOURCE)}
            found |= {n: code_digest(f) for n, f in code.items() if has_code(f)}
            if data := sorted(files.items() - code.items()):
                with remembered(Path(name)) as known:
                    found[name] = known.of(data)
        return found

    def code_deps(self) -> list[str]:
        """Return the stage's deps that are modules, or folders of them."""
        plain = (dep for dep in self.entry.deps if not dep.startswith(("data/", "metrics/")))
        return [
            dep
            for dep in plain
            if (dep.endswith(".py") and "${" not in dep) or any(self.path_of(dep).glob("*.py"))
        ]

    def _listed(self, deps: Iterable[str]) -> dict[str, str]:
        """Digest deps, with all that the project's own modules among them import."""
        files = self.digests(deps)
        own = [n for n in files if n.endswith(".py") and not n.startswith(f"{SOURCE}/")]
        if further := [self.path_of(name) for name in own if name not in self._imported]:
            self.imports.follow(further)
            files |= self.digests(map(self.name_of, self.imports.found))
        if self.stage in OF_A_BASE:  # dvc.yaml has one list for all bases
            shared = f"{SOURCE}/bases/deformable/"
            files = {name: one for name, one in files.items() if not name.startswith(shared)}
        return files

    def reporting(self) -> dict[str, str]:
        """Digest the stage's `ONLY_REPORTING` code."""
        return self.digests(f"{SOURCE}/{name}" for name in ONLY_REPORTING.get(self.stage, ()))

    def unlisted(self, deps: list[str]) -> list[str]:
        """Return the files that the stage was seen to load, and that these deps do not hold."""
        loaded = sorted(loaded_files.read_record(self.record))
        return [name for name in loaded if not any(map(Path(name).is_relative_to, deps))]

    def for_dvc(self) -> dict[str, str]:
        """Digest all the code, and the unlisted files that it was seen to load."""
        loaded = {name: self._now(name) for name in self.unlisted(self.entry.deps)}
        return loaded | self._listed(self.code_deps()) | self._imported | self.reporting()

    def for_scratch(self, deps: Iterable[str]) -> dict[str, str]:
        """Digest the code and these deps, and the loaded files that have changed since.

        A file is found only while the work is under way, whose key must stay what it was. So its
        first version adds nothing to the key, also once the user has listed it.
        """
        files = self._listed(deps)
        for name, first in loaded_files.read_record(self.record).items():
            files.pop(name, None)
            if (now := self._now(name)) != first:
                files[name] = now
        idle = self.reporting()
        return {name: digest for name, digest in files.items() if name not in idle} | self._imported

    def _now(self, name: str) -> str:
        return code_digest(self.path_of(name))

    def write_digest(self, folder: Path = Path(CODE_DIGESTS)) -> None:
        """Write the dep by which DVC sees an edit of any of these files."""
        content = {"code": fingerprint(self.for_dvc())}
        others = {"other_bases": self.other_bases} if self.other_bases else {}
        write_json(folder / f"{self.stage}.json", content | others, if_changed=True)

    @classmethod
    def as_checked(cls, stage: str, sections: dict[str, Any]) -> "StageCode":
        """Return a stage's code with the `other_bases` that the stage check last found."""
        path = Path(CODE_DIGESTS, f"{stage}.json")
        checked = read_json(path, "dvc repro check") if path.is_file() else {}
        return cls(stage, sections, checked.get("other_bases", ()))


def cache_key(
    stage: str,
    dataset: str = "",
    sections: dict[str, Any] | None = None,
    other_bases: Iterable[str] = (),
    only: Collection[str] | None = None,
) -> CacheKey:
    """Make the key of a stage's work.

    Args:
        dataset: of a stage that runs once for each.
        sections: parameters that count in place of those of params.yaml.
        other_bases: see `StageCode`.
        only: the package's files that compute one kind of item, if the stage has several kinds.

    Raises:
        UserError: dvc.yaml is missing, or DVC cannot read it.
    """
    values = project_params() | (sections or {})
    code = StageCode(stage, values, other_bases)
    entry = resolved_entry(stage, code.base, dataset)
    caller, _, item = os.environ.get("DVC_STAGE", "").partition("@")
    if caller not in STAGES and caller in stage_definitions():  # a user's stage does this work
        entry, dataset = resolved_entry(caller, code.base, item), item or dataset
    own = [*_PER_ITEM.get(stage, ()), f"data/inputs/{stage}.json", f"{CODE_DIGESTS}/{stage}.json"]
    if stage not in _PER_ITEM:  # its key only tells whether it was edited while it ran
        own += [dep for dep in entry.deps if dep.startswith(("data/", "metrics/"))]
    added, deps, keys = (
        {text.replace(DATASET, dataset) for text in texts}
        for texts in (own, entry.deps, entry.params)
    )
    params = {key: value for key in keys - added if (value := value_at(values, key)) is not ABSENT}
    key = CacheKey(
        code.for_scratch(deps - added) | {"the command": fingerprint(entry.cmd)},
        params | entry.others,
        {} if stage in ("extract_frames", "compute_flow") else library_versions(*LIBRARIES),
    )
    if only is None or code.record.parent.exists():  # any of its code may load the recorded files
        return key
    rest = code.digests(f"{SOURCE}/{name}" for name in code.imports.in_package() - set(only))
    idle = rest.keys() - code.digests(deps - added).keys()
    return replace(key, files={name: one for name, one in key.files.items() if name not in idle})


def watched_files(name: str, path: Path) -> Iterable[tuple[str, Path]]:
    """Yield the name and path of a file, or of each file in a folder but Python's bytecode."""
    if path.is_file():
        yield name, path
    for folder, below, files in os.walk(path):
        below[:] = [one for one in below if one not in ("__pycache__", ".git")]
        for file in files:
            yield f"{name.rstrip('/')}{folder.removeprefix(str(path))}/{file}", Path(folder, file)


def library_versions(*names: str) -> dict[str, str]:
    """Return the versions of those of the named distributions that are installed."""
    versions = {}
    for name in names:
        with suppress(metadata.PackageNotFoundError):
            versions[name] = metadata.version(name)
    return versions


def may_reuse() -> bool:
    """Whether finished work is reused: LOSH_REUSE is not 0."""
    return whole_number("LOSH_REUSE", least=0) != 0


def must_recompute() -> bool:
    """Whether kept work is to be dropped now. A requeued job dropped it at its first start."""
    return not may_reuse() and not is_restarted()


def say_reused(stage: str, what: str) -> None:
    """Report a reuse, with the command that recomputes; `stage` is its name in DVC."""
    command = f"LOSH_REUSE=0 dvc repro -f -s {stage}"
    print(f"{stage}: reused {what}. To recompute: `{command}`", flush=True)
