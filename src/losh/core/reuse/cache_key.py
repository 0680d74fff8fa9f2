"""The cache key, which names a stage's work in scratch/.

Work is reused if these are unchanged:

1. the command, params and deps that dvc.yaml lists for the stage, by the rule of this package;
2. the code that it imports or whose sections it lists (`code`), without comments and messages;
3. any other file or folder of the project that it was seen to read (`loaded_files`);
4. the versions of its `libraries`.

DVC sees the last three through data/code/STAGE.json. A stage adds its data to the key itself,
video by video, so that one corrected mask does not redo the other videos.
"""

import os
import re
import time
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from importlib import metadata
from itertools import filterfalse
from pathlib import Path
from typing import Any

from losh.core.dotted import ABSENT, value_at
from losh.core.reuse.added_files import added_digests
from losh.core.reuse.ast_digest import code_digest, program_text
from losh.core.reuse.code import (
    NOT_DIGESTED,
    TOOL,
    Imports,
    has_code,
    listed_files,
    prediction_code,
    version_of,
    watched_files,
)
from losh.core.reuse.digests import remembered
from losh.core.reuse.dvc_files import (
    STAGES,
    project_params,
    resolved_entry,
    stage_definitions,
    workflow_folder,
    written_entry,
)
from losh.core.reuse.exemptions import new_readers
from losh.core.reuse.libraries import libraries_of
from losh.core.reuse.loaded_files import MISSING, NO_INPUT, read_record
from losh.core.runtime import layout
from losh.core.runtime.files import read_json, resolve_in_repo, write_json
from losh.core.runtime.hashes import fingerprint
from losh.core.runtime.layout import PACKAGE, SCRATCH, SOURCE
from losh.core.runtime.machine import is_restarted, whole_number
from losh.core.runtime.progress import say_status
from losh.core.runtime.unrecorded import unrecorded
from losh.errors import UserError, some_of

CODE_DIGESTS = "data/code"
LIBRARIES = (
    *("torch", "torchvision", "timm", "transformers", "tokenizers", "numpy", "scipy"),
    *("pillow", "opencv-python", "opencv-python-headless"),
)
"""Distributions whose versions can change what a network computes."""
ONLY_REPORTING = {
    "train": ("train/curves.py", "train/monitor.py"),
    "compute_flow": ("data/flow/truth.py",),
}
"""They log or draw. After an edit DVC runs the stage again, and its work in scratch/ is kept."""
_PER_ITEM = {
    "extract_frames": ("frames", "data/raw"),
    "compute_flow": ("flow", "data/frames"),
    "compute_features": ("data/raw", "data/frames", "data/short_text"),
    "find_candidates": ("zero_shot", "data/frames", "data/short_text"),
    "train": ("data/train_data.json",),
    "evaluate": (
        *("evaluate", "zero_shot", "train.start_from", "data/model"),
        *("data/frames", "data/features", "data/candidates", "data/short_text"),
    ),
}
"""Each stage that keeps work -> the params and data that it adds to the key itself."""
_OF_DATASETS = ("data/raw", "data/frames", "data/short_text", "data/features", "data/candidates")
"""Of these it adds only its own dataset's part."""
_ONLY_RECORDED = {
    "train_data": (
        *("train.datasets", "train.validation_fraction"),
        *("datasets", "frames", "flow", "short_text", "zero_shot"),
    ),
    "train": ("short_text.mode",),
}
"""Params that a stage only writes down, so that the code of their sections does not count."""


@dataclass(frozen=True)
class CacheKey:
    """What all the work of a stage depends on."""

    files: dict[str, str]
    """Digests of the command, the code and the other files, by their names in the project."""
    params: dict[str, Any]
    libraries: dict[str, str]
    readers: dict[str, list[str]] = field(default_factory=dict)
    """See `new_readers`."""

    @property
    def exempt(self) -> set[str]:
        """The keys of the stage's section whose change may keep finished work."""
        return {key for key, files in self.readers.items() if not files}

    def digest(self, *item: Any) -> str:
        """Return 16 hex digits of the key and of an item's own inputs, which are JSON values."""
        return fingerprint(self.files, self.params, self.libraries, *item)


@unrecorded()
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
    if stage == "find_candidates" or only:  # only the tool keeps candidates, and `only` may name it
        other_bases = [*other_bases, TOOL]
    code = StageCode(stage, values, other_bases)
    caller, _, item = os.environ.get("DVC_STAGE", "").partition("@")
    if caller in STAGES or caller not in stage_definitions():  # else a user's stage does this work
        caller, item = stage, ""
    entry = resolved_entry(caller, code.base, dataset := item or dataset)
    deps = [dep for dep in entry.deps if not _is_per_item(dep, stage, dataset)]
    code.imports.follow_sections(listed := _read_keys(stage, entry.params))
    files = code.for_scratch(deps) | {"the command": fingerprint(entry.cmd)}
    for dep in sorted(set(entry.deps) - set(deps)) if stage in _PER_ITEM else ():
        files |= {f"{dep}/{name}": one for name, one in added_digests(Path(dep)).items()}
    if only is not None:
        unused = code.package_code_beyond({*only, *Imports().follow_sections(listed).in_package()})
        files = {name: one for name, one in files.items() if name not in unused or held(name, deps)}
    keys = (key for key in entry.params if key not in _PER_ITEM.get(stage, ()))
    params = {key: value for key in keys if (value := value_at(values, key)) is not ABSENT}
    readers = new_readers(stage, code.modules(files))
    return CacheKey(files, params | entry.others, code.libraries(files), readers)


def _read_keys(stage: str, keys: Iterable[str]) -> list[str]:
    return [key for key in keys if key not in _ONLY_RECORDED.get(stage, ())]


def _is_per_item(dep: str, stage: str, dataset: str) -> bool:
    if stage not in _PER_ITEM:  # its key only tells whether it was edited while it ran
        return dep.startswith(("data/", "metrics/"))
    of_check = dep in (f"data/inputs/{stage}.json", f"{CODE_DIGESTS}/{stage}.json")
    own = (f"{one}/{dataset}" if one in _OF_DATASETS else one for one in _PER_ITEM[stage])
    return of_check or dep.removesuffix(".csv") in own


def held(name: str, deps: Iterable[str]) -> bool:
    """Whether a file or folder is one of these deps, or lies in one."""
    return f"{name}/".startswith(tuple(f"{dep.rstrip('/')}/" for dep in deps))


class StageCode:
    """The files that a stage runs or reads, apart from the data of other stages.

    Args:
        sections: of params.yaml; they name the base pipeline and a fallback.
        other_bases: those of further model files that the stage loads, and `TOOL` if it may run.

    Attributes:
        entry: the stage in dvc.yaml.
        imports: what its script, its sections and the project's listed modules reach.
        record: the file in which `loaded_files` notes what else it reads.
    """

    @unrecorded()
    def __init__(
        self, stage: str, sections: dict[str, Any], other_bases: Iterable[str] = ()
    ) -> None:
        self.stage, self.base = stage, sections.get("model", {}).get("base", "")
        self._folder, self.other_bases = workflow_folder(), sorted(set(other_bases) - {self.base})
        self.entry, script = written_entry(stage, self.base), self.path_of(f"stages/{stage}.py")
        bases = [self.base, TOOL] if sections.get("train", {}).get("fallback") else [self.base]
        self.imports = Imports(ONLY_REPORTING.get(stage, ())).follow_stage(script, bases)
        self.imports.follow_sections(_read_keys(stage, self.entry.params))
        # Other code may read other files. But features outlast most edits, so their record must.
        # And masks outlast an edit of the scoring.
        version = "all" if stage == "compute_features" else fingerprint(self._decisive(bases))
        self.record = resolve_in_repo(SCRATCH / "loaded") / stage / version
        self._bases = [*bases, *self.other_bases]
        if self.other_bases:
            self.imports.follow_stage(script, self._bases)

    @classmethod
    def as_checked(cls, stage: str, sections: dict[str, Any]) -> "StageCode":
        """Return a stage's code with the `other_bases` that the stage check last found."""
        path = Path(CODE_DIGESTS, f"{stage}.json")
        checked = read_json(path, "dvc repro check") if path.is_file() else {}
        return cls(stage, sections, checked.get("other_bases", ()))

    def for_scratch(self, deps: Iterable[str]) -> dict[str, str]:
        """Digest these deps, the imported code, and the recorded files that have changed since.

        A file is found only while the work is under way, whose key must stay what it was. So its
        first version adds nothing to the key, also once the user has listed it.
        """
        recorded = {name: (first, now) for name, first, now in self._recorded()}
        given = self._listed(deps) | self._imported()
        changed = {name: now for name, (first, now) in recorded.items() if now != first}
        return {name: one for name, one in given.items() if name not in recorded} | changed

    @unrecorded()
    def for_dvc(self) -> dict[str, str]:
        """Digest all the code, and the unlisted files that it was seen to read."""
        unlisted = set(self.unlisted(self.entry.deps))
        read = {name: now for name, _, now in self._recorded() if name in unlisted}
        return read | self._listed(self.code_deps()) | self._imported() | self.reporting()

    def libraries(self, names: Iterable[str]) -> dict[str, str]:
        """Return the versions of the libraries that count for the stage with these files."""
        modules = (self.path_of(name) for name in names if name.endswith(".py"))
        return library_versions(*libraries_of(self.stage, filter(Path.is_file, modules), LIBRARIES))

    def digest_for_dvc(self) -> dict[str, Any]:
        """Return what data/code/STAGE.json is to hold: `for_dvc`, and the libraries' versions.

        That of evaluate also has the digest of its code without the scoring.
        """
        files = self.for_dvc()
        # A build, such as +cpu, differs no more than a processor does.
        versions = {name: one.partition("+")[0] for name, one in self.libraries(files).items()}
        content: dict[str, Any] = {"code": fingerprint(files), "libraries": versions}
        if self.stage == "evaluate":
            scoring = self.package_code_beyond(prediction_code(self._bases))
            content["masks"] = fingerprint({n: x for n, x in files.items() if n not in scoring})
        return content | ({"other_bases": self.other_bases} if self.other_bases else {})

    def package_code_beyond(self, used: Collection[str]) -> Collection[str]:
        """Return the package's imported files but these, which are named as by `in_package`."""
        return self.digests(f"{SOURCE}/{one}" for one in self.imports.in_package() - {*used}).keys()

    def write_digest(self, folder: Path = Path(CODE_DIGESTS), must_run: bool = False) -> None:
        """Write the dep by which DVC sees a change of `digest_for_dvc`.

        Args:
            must_run: write one that no run has had. The stage writes the true one at its end.
        """
        content = self.digest_for_dvc() | ({"code": str(time.time_ns())} if must_run else {})
        write_json(folder / f"{self.stage}.json", content, if_changed=True)

    def unlisted(self, deps: list[str]) -> list[str]:
        """Return what the stage was seen to read, and what these deps do not hold."""
        whole = list(filter(self.counts_whole, deps))
        read = (
            name
            for name, first in read_record(self.record).items()
            if first is not None and (first != MISSING or self.path_of(name).exists())
        )
        return sorted(name for name in read if not held(name, whole))

    def counts_whole(self, dep: str) -> bool:
        """Whether all modules of a dep count; in our packages only the imported ones do."""
        is_package = dep.startswith(SOURCE) and (self.path_of(dep) / "__init__.py").is_file()
        return not is_package or self.stage == "report"  # whose reads are not recorded

    def modules(self, names: Iterable[str]) -> dict[str, Path]:
        """Return the Python files among these and among the recorded ones, by their names."""
        paths = {
            n: self.path_of(n) for n in (*names, *read_record(self.record)) if n.endswith(".py")
        }
        return {name: path for name, path in paths.items() if path.is_file()}

    def code_deps(self) -> list[str]:
        """Return the stage's deps that are modules, or folders of them."""
        plain = (dep for dep in self.entry.deps if not re.search(r"^(data|metrics)/|\$\{", dep))
        return [dep for dep in plain if dep.endswith(".py") or any(self.path_of(dep).glob("*.py"))]

    def files_of(self, deps: Iterable[str]) -> dict[str, dict[str, Path]]:
        """Return the `listed_files` of each dep."""
        data = (Path(path) for path in self.imports.found if not path.endswith(".py"))
        named = {name for path in data for name, _ in watched_files(self.name_of(str(path)), path)}
        return {dep: listed_files(dep, self.path_of(dep), named) for dep in deps}

    def reporting(self) -> dict[str, str]:
        """Digest the stage's `ONLY_REPORTING` code."""
        return self.digests(f"{SOURCE}/{name}" for name in ONLY_REPORTING.get(self.stage, ()))

    def _decisive(self, bases: list[str]) -> dict[str, str]:
        """Digest the code that every item of the stage depends on."""
        if self.stage != "evaluate":
            return self._imported()
        return self.digests(f"{SOURCE}/{name}" for name in prediction_code(bases[:1]))

    def _imported(self) -> dict[str, str]:
        return self.digests(map(self.name_of, self.imports.found))

    def _listed(self, deps: Iterable[str]) -> dict[str, str]:
        """Digest deps, and follow the imports of the project's own modules among them."""
        groups = self.files_of(deps)
        for dep in filterfalse(self.counts_whole, groups):  # `_imported` and the record add modules
            groups[dep] = {name: path for name, path in groups[dep].items() if self._counts(name)}
        files = self._digests(groups)
        own = (self.path_of(n) for n in files if n.endswith(".py") and not n.startswith(SOURCE))
        self.imports.follow([path for path in own if str(path) not in self.imports.found])
        return files

    def _counts(self, name: str) -> bool:
        """Whether a file of a listed package is no module, or one whose import is not tracked."""
        if not name.endswith(".py") or NO_INPUT.search(name):
            return True
        return name.removeprefix(f"{SOURCE}/") in (
            *NOT_DIGESTED,
            *ONLY_REPORTING.get(self.stage, ()),
        )

    def _recorded(self) -> Iterator[tuple[str, str, str]]:
        """Yield each file and folder that the stage read, with its first and present digest."""
        record = read_record(self.record)
        written = [*self.entry.outs, *(name for name, first in record.items() if first is None)]
        own = {str(path) for name in written for path in (Path(name), *Path(name).parents)}
        folders = set[Path]()
        for name, first in record.items():
            path = self.path_of(name)
            if first is None or (Path(name).parent in folders and not path.is_dir()):
                continue  # its folder's digest holds it
            versions = [first, version_of(name, path)]
            if name.endswith("/"):
                folders.add(Path(name))
                versions = [{n: v[n] for n in v if name + n not in own} for v in versions]
            if first == MISSING and versions[1] and not (self._folder / name).exists():
                versions[1] = ["not in this experiment's copy", versions[1]]
            yield name, fingerprint(versions[0]), fingerprint(versions[1])

    def digests(self, names: Iterable[str]) -> dict[str, str]:
        """Digest files and folders: each module by its `code_digest`, the rest by its bytes."""
        return self._digests({n: dict(watched_files(n, self.path_of(n))) for n in names})

    def _digests(self, groups: dict[str, dict[str, Path]]) -> dict[str, str]:
        found: dict[str, str] = {}
        for name, files in groups.items():
            code = {n: f for n, f in files.items() if n.endswith(".py") or n.startswith(SOURCE)}
            found |= {n: code_digest(f) for n, f in code.items() if has_code(f)}
            if data := sorted(files.items() - code.items()):
                with remembered(Path(name)) as known:
                    found[name] = known.of(data)
        return found

    def name_of(self, path: str) -> str:
        """Return what dvc.yaml calls a file."""
        if path.startswith(f"{PACKAGE}/"):
            return SOURCE + path.removeprefix(str(PACKAGE))
        return path.removeprefix(f"{self._folder}/").removeprefix(f"{layout.ROOT}/")

    def path_of(self, name: str) -> Path:
        """Undo `name_of`."""
        return path_of(name, self._folder)


def path_of(name: str, workflow: Path | None = None) -> Path:
    """Return the file that dvc.yaml calls so; the package may be installed elsewhere."""
    # A folder without a dvc.yaml runs the package's code, but on files of its own.
    is_code = name.startswith(("src/", "stages/"))
    if (path := ((workflow or workflow_folder()) if is_code else Path.cwd()) / name).exists():
        return path
    if name.startswith((f"{SOURCE}/", "stages/")):
        return layout.code_path(layout.ROOT, name)
    return resolve_in_repo(Path(name))


class Edited(UserError):
    """The code has changed under a running process."""


class StartingCode:
    """The source as a process found it, before it imported the code that computes.

    A key names the files as they are now. Work of modules that were imported before an edit must
    not be kept under it.
    """

    @unrecorded()
    def __init__(self) -> None:
        files = filter(Path.is_file, PACKAGE.rglob("*.py"))
        self._sources = {f"{SOURCE}/{x.relative_to(PACKAGE)}": x.read_bytes() for x in files}
        self._used: dict[str, str] = {}
        """Module -> its digest when a key first named it."""

    def require_same(self, key: CacheKey) -> None:
        """Refuse, by `Edited`, if the code of this or an earlier key has been edited."""
        for name in (name for name in key.files if name.endswith(".py")):
            self._used.setdefault(name, key.files[name])
        self.require_unedited()

    @unrecorded()
    def require_unedited(self) -> None:
        """Refuse, by `Edited`, if the code of any key so far has been edited, comments aside."""
        changed = []
        for name, digest in self._used.items():
            if (then := self._sources.get(name)) is not None:
                file = PACKAGE / name.removeprefix(f"{SOURCE}/")
                now = file.read_bytes() if file.exists() else b""
                is_same = now == then or program_text(now) == program_text(then)
            else:
                is_same = not Path(name).exists() or code_digest(Path(name)) == digest
            changed += [] if is_same else [name]
        if changed:
            what = f"{some_of(changed)} of the code changed meanwhile, so there is no result"
            raise Edited(what, "Run the command again, with or without that change")


def changed_files(before: dict[str, str], now: dict[str, str]) -> list[str]:
    """Return the names in which two `CacheKey.files` differ."""
    return sorted({name for name, _ in before.items() ^ now.items()})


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
    """Report a reuse; `stage` is its name in DVC."""
    say_status(f"{stage}: reused {what}")
