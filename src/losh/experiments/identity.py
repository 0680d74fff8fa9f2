"""What an experiment ran: its project, parameters, code and files. Its name says none of them."""

import json
import shutil
import tempfile
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any

import yaml

from losh.core.configuration import add_defaults
from losh.core.dotted import flat, with_values
from losh.core.params import MovingShapesParams, Params
from losh.core.params.no_effect import unread_keys
from losh.core.reuse.ast_digest import code_digest
from losh.core.runtime.files import exists
from losh.core.runtime.git import git
from losh.core.runtime.hashes import content_digest, fingerprint
from losh.core.runtime.layout import PACKAGE, SOURCE
from losh.errors import UserError
from losh.experiments.references import project_prefix
from losh.migrations.ablation import EDITED, edited_folders
from losh.report.control import BASE, RULE, params_digest

_MARK = "losh ablation "
"""The beginning of a row's commit message. The JSON of an `Origin` follows."""
_FOLDERS, _INSTALLED = ("src", "stages"), "the installed losh"
_DIGITS = 8


@dataclass(frozen=True)
class Origin:
    """Where a run took place and what it read, besides its parameters."""

    project: str | None = None
    """Its folder in the git repository; None if the run does not say."""
    files: dict[str, str] = field(default_factory=dict)
    """`src`, `stages`, an installed package, or a file that a parameter names -> its digest."""
    datasets: dict[str, str] = field(default_factory=dict)
    """Dataset -> the digest of the user's files."""
    trees: list[str] = field(default_factory=list, compare=False)
    """`_workspace_trees`."""

    @classmethod
    def of_commit(cls, rev: str) -> "Origin":
        """Read the code from a commit, and the rest from its message, if it is a row's."""
        recorded, message = cls(), git(Path(), "log", "-1", "--format=%s", rev, "--") or ""
        if message.startswith(_MARK):
            with suppress(TypeError, ValueError):  # the user's own words
                recorded = cls(**json.loads(message.removeprefix(_MARK)))
        code = _code_at(rev)
        files = code | {name: one for name, one in recorded.files.items() if name not in _FOLDERS}
        return replace(recorded, files=files | edited_folders(recorded, code, _FOLDERS, rev))

    @classmethod
    def of_workspace(cls, params: Params) -> "Origin":
        """Return what a run of these parameters would read now.

        Raises:
            UserError: git cannot say what the code is.
        """
        from losh.checks.named_files import named_files  # both are slow to import
        from losh.data.download.versions import version_of

        trees = _workspace_trees()
        files = _code_at(trees[0]) if trees else {}
        if _INSTALLED in files:
            files[_INSTALLED] = code_digest(PACKAGE)[:_DIGITS]
        named = (file for file in named_files(params) if exists(file.path))
        files |= {file.key: content_digest(file.path)[:_DIGITS] for file in named}
        datasets = {
            name: version_of(name, one).get("given", "")[:_DIGITS]
            for name, one in params.datasets.items()
            if not isinstance(one, MovingShapesParams)
        }
        return cls(project_prefix(), files, datasets, trees)

    @property
    def message(self) -> str:
        """The commit message for `of_commit`, of a run in a copy: that commits the code it ran."""
        return _MARK + json.dumps(asdict(replace(self, trees=[])))

    def has_code_of(self, rev: str) -> bool:
        """Whether a commit has all tracked code of this workspace, and only files of it.

        DVC also commits those untracked files that lie in a stage's `deps`.
        """
        if not self.trees:
            return False
        tracked, every, committed = map(_listing, (*self.trees, rev))
        return tracked <= committed <= every

    def changes_since(self, run: "Origin", rev: str) -> set[str]:
        """Return in which of "code" and "data" this workspace is not known to equal a run.

        Args:
            run, rev: `of_commit(rev)`, and that commit.
        """
        names = (self.files.keys() | run.files.keys()) - {*_FOLDERS}
        changed = {name for name in names if self.files.get(name) != run.files.get(name)}
        is_known = run.project == self.project and EDITED not in " ".join(run.files.values())
        changes = set()
        if not is_known or _INSTALLED in changed or not self.has_code_of(rev):
            changes.add("code")
        if run.project is not None and (changed - {_INSTALLED} or self.datasets != run.datasets):
            changes.add("data")
        return changes

    def is_of_another_project(self, start: str, rev: str, is_scored: bool) -> bool:
        """Whether an experiment ran in another folder: DVC keeps them per git repository.

        One that does not say is another project's if that changed, and this one has no new scores.
        """
        if self.project is not None:
            return self.project != project_prefix()
        listed = git(Path(), "diff", "--name-only", "--no-relative", "-z", start, rev, "--") or ""
        locks = {name for name in listed.split("\0") if Path(name).name == "dvc.lock"}
        own = f"{project_prefix()}dvc.lock" if locks else ""
        return bool(locks - {own}) and not (is_scored and own in locks)


def _workspace_trees() -> list[str]:
    """Store the code as git trees: the tracked files, then with the untracked; [] without git."""
    own = Path((git(Path(), "rev-parse", "--git-path", "index") or "").rstrip("\n"))
    if not own.is_file():
        return []
    trees = []
    with tempfile.TemporaryDirectory() as folder:
        index = Path(shutil.copy2(own, folder))  # the user's stays as it is
        for which in (["--cached"], ["--others", "--exclude-standard"]):
            names = git(Path(), "ls-files", "-z", *which, "--", *_FOLDERS)
            update = "update-index", "--add", "--remove", "--replace", "-z", "--stdin"
            is_stored = git(Path(), *update, given=names or "", index=index) is not None
            if not (tree := is_stored and git(Path(), "write-tree", index=index)):
                raise UserError(
                    "git cannot record the code in src and stages",
                    "Finish the merge that `git status` shows, or make all files there readable",
                )
            trees.append(tree.strip())
    return trees


def _listing(tree: str) -> set[str]:
    """Return a line with the digest of each file of code; none where git lacks the tree."""
    return set((git(Path(), "ls-tree", "-r", tree, "--", *_FOLDERS) or "").splitlines())


def _code_at(rev: str) -> dict[str, str]:
    """Return git's digests of the folders that `changed_code` compares; {} without that commit."""
    listed = git(Path(), "ls-tree", rev, "--", *_FOLDERS)
    code = {line.split()[3]: line.split()[2][:_DIGITS] for line in (listed or "").splitlines()}
    is_installed = listed is not None and not git(Path(), "ls-tree", rev, "--", str(SOURCE))
    return code | ({_INSTALLED: ""} if is_installed else {})


def shared_parameters(values: dict[str, Any]) -> str:
    """Digest the parameters that all rows of an ablation share, however they were typed.

    Args:
        values: of a params.yaml, by dotted key.
    """
    nested = normalised(values)
    # `params_digest` leaves out what no trained network reads.
    unread = unread_keys(nested)
    of_tool = {
        key: value
        for key, value in flat(nested).items()
        if key.startswith(("zero_shot.", "evaluate.candidates")) and key not in unread
    }
    digest = params_digest(yaml.safe_dump(nested), values[BASE])
    return fingerprint(digest, values[BASE], values.get(RULE), of_tool)[:_DIGITS]


def normalised(values: dict[str, Any]) -> dict[str, Any]:
    """Return values by dotted key as a params.yaml's sections, with all defaults; 2.0 is 2."""
    add_defaults(nested := with_values({}, values))
    return json.loads(json.dumps(nested, default=str), parse_float=_number)


def _number(text: str) -> float:
    return int(number) if (number := float(text)) % 1 == 0 else number
