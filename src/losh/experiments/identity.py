"""What an experiment ran: its project, parameters, code and files. Its name says none of them."""

import json
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

import yaml

from losh.core.configuration import add_defaults
from losh.core.dotted import flat, with_values
from losh.core.params import MovingShapesParams, Params
from losh.core.params.unread import unread_keys
from losh.core.runtime.files import content_digest, fingerprint
from losh.core.runtime.git import git
from losh.core.runtime.layout import PACKAGE, SOURCE
from losh.evaluate.report.control import BASE, RULE, params_digest

_MARK = "losh ablation "
"""The beginning of a row's commit message. The JSON of an `Origin` follows."""
_INSTALLED = "the installed losh"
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

    @classmethod
    def of_commit(cls, rev: str) -> "Origin":
        """Read the code from a commit, and the rest from its message, if it is a row's."""
        said, message = cls(), git(Path(), "log", "-1", "--format=%s", rev, "--") or ""
        if message.startswith(_MARK):
            with suppress(TypeError, ValueError):  # the user's own words
                said = cls(**json.loads(message.removeprefix(_MARK)))
        return cls(said.project, _code_at(rev) | said.files, said.datasets)

    @classmethod
    def of_workspace(cls, params: Params) -> "Origin":
        """Return what a run of these parameters would read now."""
        from losh.checks.check import named_files  # both are slow to import
        from losh.data.download.versions import version_of

        # A commit of the tracked files, as DVC makes one. Nothing is stashed.
        files = _code_at((git(Path(), "stash", "create") or "").strip() or "HEAD")
        if _INSTALLED in files:
            modules = sorted(PACKAGE.rglob("*.py"))
            files[_INSTALLED] = fingerprint([one.read_bytes() for one in modules])[:_DIGITS]
        named = (file for file in named_files(params) if file.path.exists())
        files |= {file.key: content_digest(file.path)[:_DIGITS] for file in named}
        datasets = {
            name: version_of(name, one).get("given", "")[:_DIGITS]
            for name, one in params.datasets.items()
            if not isinstance(one, MovingShapesParams)
        }
        return cls(_prefix(), files, datasets)

    @property
    def message(self) -> str:
        """The commit message for `of_commit`. The commit's own code counts, and is left out."""
        files = {name: one for name, one in self.files.items() if name not in ("src", "stages")}
        return _MARK + json.dumps(asdict(self) | {"files": files})

    def is_of_another_project(self, start: str, rev: str, is_scored: bool) -> bool:
        """Whether an experiment ran in another folder: DVC keeps them per git repository.

        One that does not say is another project's if that changed, and this one has no new scores.
        """
        if self.project is not None:
            return self.project != _prefix()
        listed = git(Path(), "diff", "--name-only", "--no-relative", "-z", start, rev, "--") or ""
        locks = {name for name in listed.split("\0") if Path(name).name == "dvc.lock"}
        own = f"{_prefix()}dvc.lock" if locks else ""
        return bool(locks - {own}) and not (is_scored and own in locks)


def _prefix() -> str:
    return (git(Path(), "rev-parse", "--show-prefix") or "").rstrip("\n")


def _code_at(rev: str) -> dict[str, str]:
    """Return git's digests of the folders that `changed_code` compares; {} without that commit."""
    listed = git(Path(), "ls-tree", rev, "--", "src", "stages")
    code = {line.split()[3]: line.split()[2][:_DIGITS] for line in (listed or "").splitlines()}
    is_installed = listed is not None and not git(Path(), "ls-tree", rev, "--", str(SOURCE))
    return code | ({_INSTALLED: ""} if is_installed else {})


def shared_parameters(values: dict[str, Any]) -> str:
    """Digest the parameters that all rows of an ablation share, however they were typed.

    Args:
        values: of a params.yaml, by dotted key.
    """
    add_defaults(nested := with_values({}, values))
    nested = json.loads(json.dumps(nested, default=str), parse_float=_number)  # 2.0 is 2
    # `params_digest` leaves out what no trained network reads.
    unread = unread_keys(nested)
    of_tool = {
        key: value
        for key, value in flat(nested).items()
        if key.startswith(("zero_shot.", "evaluate.candidates")) and key not in unread
    }
    digest = params_digest(yaml.safe_dump(nested), values[BASE])
    return fingerprint(digest, values[BASE], values.get(RULE), of_tool)[:_DIGITS]


def _number(text: str) -> float:
    return int(number) if (number := float(text)) % 1 == 0 else number
