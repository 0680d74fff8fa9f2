"""The code that a module runs: the files that its imports reach, and the weights beside them.

The lists of dvc.yaml and the keys of scratch/ are made of this, so a new import counts at once.
Files are named by their paths below src/losh.
"""

import ast
from collections.abc import Collection, Iterable, Iterator
from functools import cache
from pathlib import Path

from losh import bases
from losh.core.runtime.layout import EARLIER_READERS, PACKAGE
from losh.core.runtime.program import program_text
from losh.legacy.imports import current_name, successors

HARMLESS = {
    *("__init__.py", "errors.py", "bases/__init__.py", "masking/zero_shot/__init__.py"),
    *("core/configuration.py", "core/params/__init__.py", "core/params/section.py"),
    *(f"core/runtime/{name}.py" for name in ("code", "files", "gpus", "hub", "layout", "limits")),
    *(f"core/runtime/{name}.py" for name in ("machine", "memory", "parallel", "progress")),
    *(f"core/runtime/{name}.py" for name in ("digests", "program", "stage", "tagger")),
    *(f"core/runtime/{name}.py" for name in ("git", "items", "startup", "stopping", "way_back")),
}
"""They decide no result. A name that one of them only passes on counts where it is defined."""
HARMLESS_TO = dict.fromkeys(("compute_flow", "parse_text"), ("core/params/data.py",))
"""The sections of these stages have no default and no derived value."""
ONLY_REPORTING = {"train": ("train/curves.py", "train/monitor.py", "train/stopped.py")}
"""They log or draw. After an edit DVC runs the stage again, and its work in scratch/ is kept."""
OF_A_BASE = ("train", "evaluate")
"""The stages that import a base pipeline by its name."""
TOOL = "tool"
"""Among the bases, this name says that those stages may run `OF_THE_TOOL`."""
OF_THE_TOOL = (
    *(f"masking/{name}/" for name in ("candidates", "trained_head", "tracking", "zero_shot")),
    *(f"evaluate/{name}.py" for name in ("boxes", "outcomes", "subjects")),
    *("bases/objects/", "masking/segmenters/refined.py", "train/own_clips.py"),
)
"""What a network that reads frames does not import (tests/workflow/test_imports.py)."""
READER = "data/datasets/reader.py"
"""It imports the other readers by their names."""


def stage_code(script: Path, base_names: Collection[str], without: Iterable[str] = ()) -> set[str]:
    """Return the code that a stage's script runs with these base pipelines; see `imported_code`."""
    stage = script.stem
    if stage not in OF_A_BASE:
        return imported_code([script], [*without, *HARMLESS_TO.get(stage, ())])
    folders = [PACKAGE / "bases" / name for name in bases.names() if name in base_names]
    own = [file for folder in folders for file in folder.rglob("*.py")]
    found = imported_code([script], without if TOOL in base_names else [*without, *OF_THE_TOOL])
    # Reading params.yaml settles train.epochs.
    return found | imported_code(own) | ({"core/configuration.py"} if stage == "train" else set())


def imported_code(files: Iterable[Path], without: Iterable[str] = ()) -> set[str]:
    """Return these files and those that their imports reach, also imports inside functions.

    A file or folder that a module names in quotes and that lies beside it is its data.

    Args:
        without: beginnings of paths that are neither counted nor followed.
    """
    left_out, found = tuple(without), set[str]()
    waiting, seen = [(file, "") for file in files], set[tuple[Path, str]]()
    while waiting:
        file, wanted = waiting.pop()
        name = file.relative_to(PACKAGE).as_posix() if file.is_relative_to(PACKAGE) else ""
        wanted = wanted if name in HARMLESS else ""
        if (file, wanted) in seen or name.startswith(left_out) or not file.is_file():
            continue
        seen.add((file, wanted))
        for module, member, alias in _read(file)[1]:
            if name not in HARMLESS or alias == wanted:
                waiting += [(other, member) for other in _files_of(module, member)]
        if name == READER:
            readers = [*file.parent.rglob("*.py"), *EARLIER_READERS.rglob("*.py")]
            waiting += [(reader, "") for reader in readers]
        if name and name not in HARMLESS and has_code(file):
            found |= {name, *(path.relative_to(PACKAGE).as_posix() for path in _data_of(file))}
    return found


def _data_of(file: Path) -> Iterator[Path]:
    text = _read(file)[0].replace("'", '"')  # searched first, since few modules have data
    for path in file.parent.iterdir():
        is_quoted = f'"{path.name}"' in text and not (path / "__init__.py").exists()
        if is_quoted and ascii(path.name) in program_text(file.read_bytes()):
            yield path


def has_code(file: Path) -> bool:
    """Whether a module holds more than a docstring."""
    return file.name != "__init__.py" or bool(program_text(file.read_bytes()))


def _files_of(module: str, member: str) -> Iterator[Path]:
    """Yield the files that `from module import member` runs, by a path of any release."""
    if not f"{module}.".startswith("losh."):
        return
    module = current_name(module[len("losh.") :])
    inner = current_name(f"{module}.{member}".strip("."))
    if member and (_file_of(inner) or inner in successors()):
        module, member = inner, ""
    parts = module.split(".")
    yield from filter(None, (_file_of(".".join(parts[:end])) for end in range(1, len(parts) + 1)))
    file = _file_of(module)
    if file is None or member not in _read(file)[0]:
        for successor in successors().get(module, ()):
            yield from _files_of(f"losh.{successor}", "")


def _file_of(module: str) -> Path | None:
    path = PACKAGE.joinpath(*module.split("."))
    return next((f for f in (path / "__init__.py", path.with_suffix(".py")) if f.is_file()), None)


def _read(file: Path) -> tuple[str, list[tuple[str, str, str]]]:
    """Return a module's text, and its imports: the module, the member or "", and its new name."""
    status = file.stat()
    return _parsed(file, status.st_mtime_ns, status.st_size)


@cache
def _parsed(file: Path, *version: int) -> tuple[str, list[tuple[str, str, str]]]:
    package = file.parent.relative_to(PACKAGE).parts if file.is_relative_to(PACKAGE) else ()
    text, imports = file.read_text(encoding="utf-8", errors="replace"), []
    try:
        nodes: list[ast.AST] = [ast.parse(file.read_bytes())]
    except SyntaxError:  # importing it says so
        nodes = []
    while nodes:
        node = nodes.pop()
        if isinstance(node, ast.Import):
            imports += [(one.name, "", one.asname or one.name) for one in node.names]
        elif isinstance(node, ast.ImportFrom):
            above = ("losh", *package)[: len(package) + 2 - node.level] if node.level else ()
            module = ".".join([*above, *filter(None, [node.module])])
            imports += [(module, one.name, one.asname or one.name) for one in node.names]
        elif isinstance(node, ast.If) and ast.unparse(node.test).endswith("TYPE_CHECKING"):
            nodes += node.orelse
        else:
            nodes += [one for one in ast.iter_child_nodes(node) if not isinstance(one, ast.expr)]
    return text, imports
