"""Digest what source code computes, without its comments, docstrings, formatting and messages."""

import ast
import hashlib
import re
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

from losh.core.reuse.digests import SETTLED
from losh.core.reuse.items import keep_note, read_item
from losh.core.runtime.files import is_dir
from losh.core.runtime.hashes import content_digest, folder_files
from losh.core.runtime.layout import user_cache
from losh.core.runtime.unrecorded import unrecorded

_PRINTS = ("print", "tqdm.write", "bar.write", "warnings.warn")
_STREAMS = ("sys.stdout", "sys.stderr")
_ERRORS = ("UserError", "ValueError", "Conflict", "damaged")
"""Their arguments are only shown."""
_PURE = {"len", "str", "repr", "int", "float", "round", "item", "tolist"}
"""Functions and methods that a message may call without changing anything."""
_ACTING = (ast.Call, ast.NamedExpr, ast.Await, ast.Yield, ast.YieldFrom, ast.Starred)
_LOOPS = (ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)
_PATH = re.compile(r"'(\w[\w.-]*(?:/\w[\w.-]*)*)/?'")
_MENTION = re.compile(r"(?:attr=\$|'(?:\w+\.)*(?=\w+'))(\w+)")
_VERSION = hashlib.sha256(Path(__file__).read_bytes() + sys.version.encode()).digest()


class Summary(NamedTuple):
    """What cache keys need to know of a module."""

    digest: str
    """Of its `program_text`."""
    has_code: bool
    imports: list[tuple[str, str, str]]
    """The module (relative ones with their dots), the member or "", and its new name."""
    paths: list[str]
    """The strings that could be relative paths."""
    mentions: dict[str, int]
    """How often it has each word as an attribute, or in quotes as the end of a dotted key."""


def code_digest(path: Path) -> str:
    """Digest a file or folder as `content_digest` does, but each module by its `program_text`."""
    if is_dir(path):
        text = str([(name, code_digest(file)) for name, file in folder_files(path)])
        return hashlib.sha256(text.encode()).hexdigest()
    if not path.exists():
        return ""
    if path.suffix == ".py":
        return summary_of(path).digest
    status = path.stat()
    if time.time_ns() - status.st_ctime_ns < SETTLED:
        return content_digest(path)
    return _weights_digest(path.absolute(), status.st_ino, status.st_ctime_ns)


@cache
def _weights_digest(path: Path, *version: int) -> str:
    return content_digest(path)


def summary_of(path: str | Path) -> Summary:
    """Summarise a module. Parsing is slow, so the user's cache keeps summaries by their source."""
    with unrecorded(), open(path, "rb") as file:
        return _summary(file.read())


@cache
def _summary(source: bytes) -> Summary:
    kept = user_cache() / "modules" / f"{hashlib.sha256(_VERSION + source).hexdigest()}.json"
    if values := read_item(kept):
        return Summary(*values)
    text, imports = program_text(source), []
    with suppress(SyntaxError, ValueError):  # importing it says so
        imports = list(_imports(ast.parse(source)))
    paths = sorted(set(_PATH.findall(text)))
    digest = hashlib.sha256(text.encode()).hexdigest()
    summary = Summary(digest, bool(text), imports, paths, Counter(_MENTION.findall(text)))
    keep_note(kept, summary)
    return summary


def _imports(node: ast.AST) -> Iterator[tuple[str, str, str]]:
    children = list(ast.iter_child_nodes(node))
    match node:
        case ast.Import(names):
            yield from ((one.name, "", one.asname or one.name) for one in names)
        case ast.ImportFrom(module, names, level):
            module = "." * level + (module or "")
            yield from ((module, one.name, one.asname or one.name) for one in names)
        case ast.Call(function, [ast.Constant(str(module)), *_]):
            if ast.unparse(function).endswith(("import_module", "__import__")):
                yield module, "", module
        case ast.If(test) if ast.unparse(test).endswith("TYPE_CHECKING"):
            children = [*node.orelse]
    for child in children:
        yield from _imports(child)


@cache
def program_text(source: bytes) -> str:
    """Write a module's syntax tree without what cannot change a result; "" if nothing is left.

    Left out are docstrings, `print` to the terminal, and the wording of errors. A call inside a
    message stays: it may draw a random number. So does the `raise`, with its condition.
    """
    try:
        return _text(ast.parse(source).body)
    except SyntaxError, ValueError:  # importing it says so
        return repr(source)


def _text(node: Any) -> str:
    if isinstance(node, list):
        return ",".join(filter(None, map(_text, node)))
    match node:
        case ast.Name():
            return f"${node.id}"
        case ast.Constant():
            return ascii(node.value)
        case ast.Expr(ast.Constant()) | ast.Pass():
            return ""
        case ast.Expr(ast.Call() as call) if _is_print(call):
            return _effects_of_arguments(call)
        case ast.Raise(ast.Call(ast.Name(name)) as call) if name in _ERRORS:
            return f"Raise({name};{_effects_of_arguments(call)})"
        case ast.AST():
            # Without empty fields, which differ between versions of Python.
            given = ((key, value) for key, value in ast.iter_fields(node) if value is not None)
            fields = {key: text for key, value in given if (text := _text(value))}
            if isinstance(node, ast.If) and len(fields) == 1 and not any(_effects(node.test)):
                return ""  # it only prints
            return f"{type(node).__name__}({';'.join(map('='.join, fields.items()))})"
    return f"${node}"


def _is_print(call: ast.Call) -> bool:
    files = (ast.unparse(one.value) for one in call.keywords if one.arg in ("file", None))
    return ast.unparse(call.func) in _PRINTS and all(file in _STREAMS for file in files)


def _effects_of_arguments(call: ast.Call) -> str:
    return _text([one for part in (*call.args, *call.keywords) for one in _effects(part)])


def _effects(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the parts of an expression that may change something, with their conditions."""
    inner = [one for child in ast.iter_child_nodes(node) for one in _effects(child)]
    if isinstance(node, ast.Call) and ast.unparse(node.func).rpartition(".")[2] in _PURE:
        yield from inner
    elif isinstance(node, _ACTING + _LOOPS) or (inner and isinstance(node, ast.IfExp | ast.BoolOp)):
        yield node
    else:
        yield from inner
