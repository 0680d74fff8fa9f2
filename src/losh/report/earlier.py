"""The earlier scores that a run is compared with: the last committed run's, if the user changed it.

`losh report --against` compares with a commit or experiment of the user's choice instead.
Experiments, also those in DVC's temporary folders, have the commit that they started from as HEAD.
"""

from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from losh.core.runtime.git import git
from losh.report.provenance import Provenance, changed_code, scores_file, values_at
from losh.report.scores import changed_params

LISTS = (
    "`git log --oneline -- metrics/eval` lists the commits that changed scores, "
    "`losh compare --all` the experiments with their scores"
)
"""Advice for an unknown name to compare with."""
LOOKED_AT = 50
"""Commits of scores or dvc.lock: how far back to look for a whole run."""


@dataclass(frozen=True)
class ComparedRun:
    """What the user compares a run with."""

    name: str
    """As it was given: an experiment, a branch, a tag or a commit."""
    commit: str
    """Its hash."""
    start: str = ""
    """Short hash of the commit that an experiment was started from; else empty."""


@dataclass(frozen=True)
class Earlier:
    """A dataset's scores as of one commit."""

    commit: str
    """Short hash."""
    date: str
    """Of the commit, YYYY-MM-DD."""
    subject: str
    """First line of its message."""
    scores: dict[str, Any]
    params: dict[str, Any]
    """params.yaml of that commit; empty where it cannot be read."""
    chosen: ComparedRun | None = None
    """The user's choice; None: found in the history."""
    training: dict[str, Any] = field(default_factory=dict)
    """metrics/train.json of that commit."""
    is_repeated: bool = False
    """Whether this run has the same parameters, code and data: then nothing is compared."""

    @property
    def label(self) -> str:
        """Heading of these scores: a chosen run may be a later one."""
        return "other" if self.chosen else "earlier"

    def changed_code(self, root: Path) -> list[str]:
        """Return the source files that differ now; only uncommitted ones if the same code ran."""
        then = Provenance(self.commit, root).code()
        is_same = then and not self.chosen and then == Provenance(None, root).code()
        return changed_code("HEAD" if is_same else self.commit, root=root)


def earlier_scores(dataset: str, now: dict[str, Any], root: Path = Path()) -> Earlier | None:
    """Find the last committed run with scores of a dataset.

    None outside git, and before the first commit of scores.

    Args:
        now: the scores of this run.
        root: the folder in which the workflow runs.
    """
    files = scores_file(dataset), "dvc.lock"
    commits = git(root, "rev-list", f"--max-count={LOOKED_AT}", "HEAD", "--", *files)
    for commit in (commits or "").split():
        then = Provenance(commit, root)
        if not then.outdated(dataset) and (earlier := scores_at(commit, dataset, root)):
            if changed_params(earlier.params, values_at(None, "params.yaml", root)):
                return earlier
            is_repeated = then.stages and then.inputs() == Provenance(None, root).inputs()
            return replace(earlier, is_repeated=bool(earlier.scores == now or is_repeated))
    return None


def scores_at(
    commit: str, dataset: str, root: Path, chosen: ComparedRun | None = None
) -> Earlier | None:
    """Return what a commit holds of a dataset; None where it holds no scores."""
    if not (scores := values_at(commit, scores_file(dataset), root)):
        return None
    about = git(root, "show", "--no-patch", "--format=%h%n%cs%n%s", commit) or ""
    short, date, subject = about.split("\n")[:3]  # the last is empty of a commit without a message
    params, training = (values_at(commit, x, root) for x in ("params.yaml", "metrics/train.json"))
    return Earlier(short, date, subject, scores, params, chosen, training)
