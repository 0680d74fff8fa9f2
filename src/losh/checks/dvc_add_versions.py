"""The versions of a file or folder under `dvc add`: in the workspace, DVC's cache and git."""

import json
import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from ruamel.yaml import YAMLError

from losh.core.configuration import parse_yaml

UNREAD = re.compile(r"(^|/)(\.|__pycache__/|(thumbs\.db|desktop\.ini)$)", re.IGNORECASE)
"""Hidden files, and those of Windows' Explorer."""


@dataclass
class Version:
    """One state of an added file or folder."""

    digest: str
    """As its .dvc file has it."""
    files: dict[str, tuple[str, Path]] | None
    """Name -> digest, and where its content is. None for a folder whose list is not in
    the cache."""

    @cached_property
    def parts(self) -> set[tuple[str, str | bytes]]:
        """Each file's name with its digest, and each table's with its rows."""
        found = set[tuple[str, str | bytes]]()
        for name, (digest, path) in (self.files or {}).items():
            if not UNREAD.search(name):
                found.add((name, digest))
                with suppress(OSError):
                    if name.endswith(".csv"):
                        found.update((name, row) for row in path.read_bytes().splitlines())
        return found

    def distance(self, other: Version) -> float:
        """Count the files and rows that only one of the two has; infinite if that is unknown."""
        if self.digest == other.digest:
            return 0
        if self.files is None or other.files is None:
            return float("inf")
        return len(self.parts ^ other.parts)

    def changes(self, other: Version) -> list[str]:
        """Return the names of the files that differ."""
        return sorted({name for name, _ in self.parts ^ other.parts})


class Added:
    """An output of a .dvc file. Its `path` and that `file` are relative to the project.

    Git is read through DVC's library, which also works where the program `git` refuses to, as in
    a repository of another owner.
    """

    def __init__(self, out: Any) -> None:
        self.out, self.digest = out, out.hash_info.value or ""
        self.path = Path(out.fs_path).relative_to(out.repo.root_dir)
        self.file = Path(out.stage.path).relative_to(out.repo.root_dir)

    @cached_property
    def present(self) -> Version:
        """What lies in the workspace."""
        from dvc_data.hashfile.build import build

        out = self.out
        found: Any = build(
            out.cache, out.fs_path, out.fs, out.hash_name, dry_run=True, ignore=out.dvcignore
        )[-1]
        digest, path = found.hash_info.value, Path(out.fs_path)
        if not found.hash_info.isdir:
            return Version(digest, {self.path.name: (digest, path)})
        files = {"/".join(key): (one.value, path.joinpath(*key)) for key, _, one in found}
        return Version(digest, files)

    def stored(self, digest: str) -> Version:
        """Return a version as far as the cache has it."""
        if not digest.endswith(".dir"):
            return Version(digest, {self.path.name: (digest, self._in_cache(digest))})
        try:
            listed = json.loads(self._in_cache(digest).read_bytes())
        except OSError, ValueError:
            return Version(digest, None)
        return Version(
            digest, {one["relpath"]: (one["md5"], self._in_cache(one["md5"])) for one in listed}
        )

    def is_cached(self, version: Version, hidden: bool = False) -> bool:
        """Whether the cache has all files of a version, with or without the `hidden` ones."""
        return version.files is not None and all(
            self._in_cache(digest).is_file()
            for name, (digest, _) in version.files.items()
            if hidden or not UNREAD.search(name)
        )

    def digest_in(self, text: bytes) -> str | None:
        """Return what a text of the .dvc file records; None for a damaged one."""
        with suppress(YAMLError, UnicodeError, LookupError, TypeError):
            outs = {one["path"]: one for one in parse_yaml(text.decode())["outs"]}
            return str(outs[self.out.def_path]["md5"])
        return None

    def committed(self, rev: str) -> str | None:
        """Return the digest in a commit; None if it has none, or if there is no such commit."""
        return next((digest for digest, _ in self._digests(self._commits([rev]))), None)

    def history(self, *revs: str) -> dict[str, str]:
        """Return digest -> the first commit that has it, up to `revs`; the newest digest first."""
        tips = [tip.id for tip in self._commits(revs)]
        # By date, a merge may come after its parent: clocks differ, and count whole seconds.
        walk = self._git.get_walker(tips, order="topo") if tips else []
        return dict(self._digests(entry.commit for entry in walk))

    @cached_property
    def branches(self) -> list[str]:
        """With tags. Experiments and stashes are left out: they may hold uncommitted edits."""
        return self._refs(r"refs/(heads|remotes|tags)/.+")

    @cached_property
    def experiments(self) -> list[str]:
        """The finished ones, without DVC's stashes."""
        return self._refs(r"refs/exps/\w\w/.+")

    def _refs(self, pattern: str) -> list[str]:
        refs = map(os.fsdecode, self._git.refs.allkeys() if self._git else [])
        return [ref for ref in refs if re.fullmatch(pattern, ref)]

    @cached_property
    def _git(self) -> Any:
        """Dulwich's repository; None under `dvc init --no-scm`."""
        from dvc.scm import Git

        scm = self.out.repo.scm
        return scm.dulwich.repo if isinstance(scm, Git) else None

    def _commits(self, revs: Iterable[str]) -> list[Any]:
        from dulwich.objectspec import parse_commit

        found = []
        for rev in revs if self._git else []:
            with suppress(KeyError, ValueError, OSError):
                name = os.fsencode(rev)
                if rev == "ORIG_HEAD":  # Dulwich takes it for no ref
                    name = Path(self._git.controldir(), rev).read_bytes().strip()
                found.append(parse_commit(self._git, name))
        return found

    def _digests(self, commits: Iterable[Any]) -> Iterator[tuple[str, str]]:
        known: dict[bytes, str | None] = {}
        file = Path(self.out.stage.path).relative_to(self.out.repo.scm.root_dir)
        name = os.fsencode(file.as_posix())
        for commit in commits:
            with suppress(KeyError):
                _, blob = self._git[commit.tree].lookup_path(self._git.__getitem__, name)
                if blob not in known:
                    known[blob] = self.digest_in(self._git[blob].data)
                if digest := known[blob]:
                    yield digest, commit.id.decode()

    def _in_cache(self, digest: str) -> Path:
        return Path(self.out.cache.oid_to_path(digest))
