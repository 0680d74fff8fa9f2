"""`losh report`: the report's page again, compared with a commit or an experiment."""

from collections.abc import Sequence
from contextlib import nullcontext, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import pandas as pd

from losh.core.configuration import load_params
from losh.core.dotted import flat
from losh.core.media.stores import FrameStore
from losh.core.runtime.files import exists, is_dir, is_file, read_json
from losh.core.runtime.git import git
from losh.core.runtime.manifests import require_replaceable, write_manifest
from losh.errors import UserError, reason
from losh.evaluate.bootstrap import paired_intervals
from losh.evaluate.mask_files import MASKS_ZIP, MaskFiles
from losh.experiments.references import references
from losh.experiments.runs import cached_output, sample_table
from losh.experiments.side_by_side import SideBySide
from losh.report.dataset import Case
from losh.report.earlier import ComparedRun
from losh.report.page import LISTS, PAGE, evaluated_datasets, write_report
from losh.report.provenance import Provenance, scores_file


def write_comparison(
    name: str, out: Path, show: Sequence[str] = (), overwrite: bool = False
) -> None:
    """Write the page of what was evaluated here, compared with `name`.

    Where the scores of single samples of both are at hand, differences are paired over clips.
    Where both have written their masks, some samples are shown side by side.

    Args:
        name: of a commit, branch, tag or DVC experiment.
        out: the page, .html; not the stage's own.
        show: those samples (`SideBySide.named`); by default the ones that differ most.
        overwrite: also replace a page that was edited, or that another program wrote.

    Raises:
        UserError: `out` cannot be written, nothing is called `name`, one side has no scores, or
            a sample of `show` cannot be shown.
    """
    _check_out(out)
    if not overwrite:
        require_replaceable(out)
    chosen, params = find_run(name), load_params()
    tables, paired = {}, {}
    for dataset in evaluated_datasets(params):
        ours, theirs = sample_table(dataset, "workspace"), sample_table(dataset, chosen.commit)
        if ours is not None and theirs is not None:
            scores = read_json(Path(scores_file(dataset)), f"dvc repro evaluate@{dataset}")
            tables[dataset] = ours, theirs
            paired[dataset] = paired_intervals(ours, theirs, flat(scores))
    cases = _side_by_side(chosen, tables, show)
    try:
        write_report(params, out, chosen=chosen, paired=paired, side_by_side=cases)
        write_manifest(out)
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


def _side_by_side(
    chosen: ComparedRun, tables: dict[str, tuple[pd.DataFrame, pd.DataFrame]], show: Sequence[str]
) -> dict[str, list[Case]]:
    """Draw samples of each dataset for which both runs have these tables, and written masks."""
    cases, unknown, example = {}, list(show), ""
    provenances = Provenance(), Provenance(chosen.commit)
    for dataset, (ours, theirs) in tables.items():
        path = Path("data/evaluate") / dataset / MASKS_ZIP
        if not is_file(path) or any(one.outdated(dataset) for one in provenances):
            continue
        masks, frames = cached_output(path, chosen.commit), Path("data/frames") / dataset
        if masks is None or not (show or is_dir(frames)):
            continue
        both = SideBySide(FrameStore(frames), ours, theirs)
        named = {name: both.named(name) for name in show}
        unknown = [name for name in unknown if not named[name]]
        example = both.name_of(both.middle_of(both.rows[0])) if both.rows else example
        shown = [one for found in named.values() for one in found] if show else both.extremes()
        with TemporaryDirectory() as folder:
            (other := Path(folder, MASKS_ZIP)).write_bytes(masks)
            runs = {"this run": MaskFiles(path), chosen.name: MaskFiles(other)}
            # Masks of other data may have other sizes; the page says that the data differ.
            with nullcontext() if show else suppress(UserError):
                cases[dataset] = [both.draw(one, runs) for one in shown]
    if unknown and not example:
        raise UserError(
            f"--show needs masks of the same samples, from this run and from {chosen.name}",
            "Run both with evaluate.write_masks: true; that trains nothing again",
        )
    if unknown:
        raise UserError(
            f"--show: the two runs have no scored sample {unknown[0]}",
            f"Give VIDEO, VIDEO/EXPRESSION or VIDEO/EXPRESSION/FRAME, such as {example}",
        )
    return cases


def _check_out(out: Path) -> None:
    if out.suffix.lower() != ".html":
        raise UserError(f"{out} is not an .html file", "Name the file of -o something.html")
    if out.is_dir():
        raise UserError(f"{out} is a directory", "Name a file for -o")
    same_file = (out.parent.resolve(), out.name) == (PAGE.parent.resolve(), PAGE.name)
    if same_file or (exists(out) and exists(PAGE) and out.samefile(PAGE)):
        raise UserError(
            f"{out} is the output of the stage `report`, which DVC keeps",
            "Name another file for -o",
        )
