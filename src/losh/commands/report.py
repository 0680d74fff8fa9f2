"""`losh report`: the report's page again, compared with a commit or an experiment."""

from pathlib import Path

from losh.commands.experiments import cached_output, references
from losh.core.params import load_params
from losh.core.runtime.files import read_json
from losh.core.runtime.git import git
from losh.errors import UserError, reason
from losh.evaluate.bootstrap import paired_intervals, read_table
from losh.evaluate.report.earlier import ComparedRun
from losh.evaluate.report.page import HERE, LISTS, PAGE, evaluated_datasets, write_report
from losh.evaluate.report.scores import Intervals, flat


def write_comparison(name: str, out: Path) -> None:
    """Write the page of what was evaluated here, compared with `name`.

    Where the scores of single samples of both are at hand, differences are paired over clips.

    Args:
        name: of a commit, branch, tag or DVC experiment.
        out: the page, .html; not the stage's own.

    Raises:
        UserError: `out` cannot be written, nothing is called `name`, or one side has no scores.
    """
    _check_out(out)
    chosen, params = find_run(name), load_params()
    paired = {dataset: paired_with(chosen, dataset) for dataset in evaluated_datasets(params)}
    try:
        write_report(params, out, chosen=chosen, paired=paired)
    except OSError as error:
        raise UserError(
            f"{out} cannot be written ({reason(error)})", "Name another file for -o"
        ) from None


def find_run(name: str) -> ComparedRun:
    """Find the commit or experiment with that name. As in DVC, git's names come first.

    Raises:
        UserError: nothing has that name, or there is no git repository.
    """
    root = Path()
    if git(root, "rev-parse", "--git-dir") is None:
        raise UserError(
            f"{root.absolute()} is not in a git repository, or git is missing",
            "Scores to compare with come from git: work in a clone",
        )
    # No name begins with a dash: git would take it for an option.
    if name and not name.startswith("-"):
        commit = git(root, "rev-parse", "--verify", "--quiet", f"{name}^{{commit}}")
        if commit:
            return ComparedRun(name, commit.strip())
        for experiment in references(root):  # the newest first: each commit may have one
            if experiment.name == name:
                short = git(root, "rev-parse", "--short", experiment.start)
                return ComparedRun(name, experiment.commit, (short or experiment.start[:7]).strip())
    raise UserError(f"no commit, branch, tag or experiment is called {name!r}", LISTS)


def paired_with(chosen: ComparedRun, dataset: str) -> Intervals:
    """Return the interval of each score's difference to `chosen`, paired over the same clips.

    Empty where one side's table of samples is missing (neither in git nor in DVC's cache), or where
    the tables hold other samples.
    """
    path = HERE.data / "evaluate" / dataset / "expressions.csv"
    theirs = cached_output(path, chosen.commit)
    if theirs is None or not path.is_file():
        return {}
    scores = read_json(HERE.scores_of(dataset), f"dvc repro evaluate@{dataset}")
    return paired_intervals(read_table(path), read_table(theirs), flat(scores))


def _check_out(out: Path) -> None:
    if out.suffix.lower() != ".html":
        raise UserError(f"{out} is not an .html file", "Name the file of -o something.html")
    if out.is_dir():
        raise UserError(f"{out} is a directory", "Name a file for -o")
    same_file = (out.parent.resolve(), out.name) == (PAGE.parent.resolve(), PAGE.name)
    if same_file or (out.exists() and PAGE.exists() and out.samefile(PAGE)):
        raise UserError(
            f"{out} is the output of the stage `report`, which DVC keeps",
            "Name another file for -o",
        )
