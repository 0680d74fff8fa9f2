"""`losh report`: the report's page again, compared with a commit or an experiment."""

import shlex
import sys
from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

import pandas as pd

from losh.core.configuration import load_params
from losh.core.dotted import flat
from losh.core.media.stores import FrameStore
from losh.core.params import Params
from losh.core.runtime.files import exists, is_file, read_json
from losh.core.runtime.layout import DEFAULT_MODEL
from losh.core.runtime.manifests import require_replaceable, write_manifest
from losh.errors import UserError, reason
from losh.evaluate.bootstrap import paired_intervals
from losh.evaluate.mask_files import MASKS_ZIP, MaskFiles
from losh.experiments.references import cached_output
from losh.experiments.runs import find_run, sample_table
from losh.experiments.score.kept import kept_masks
from losh.experiments.shown_masks import written_masks
from losh.experiments.side_by_side import Masks, SideBySide, require_known
from losh.report.charts import jpeg_uri
from losh.report.earlier import ComparedRun
from losh.report.page import PAGE, evaluated_datasets, write_report
from losh.report.provenance import Provenance, scores_file


def write_comparison(
    name: str, out: Path, show: Sequence[str] = (), overwrite: bool = False
) -> None:
    """Write the page of what was evaluated here, compared with `name`.

    Where the scores of single samples of both are at hand, differences are paired over clips.
    Where the masks of both are written or kept, some sentences are shown side by side.

    Args:
        name: of a commit, branch, tag or DVC experiment.
        out: the page, .html; not the stage's own.
        show: those sentences (`SideBySide.named`); by default the ones that differ most.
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
    cases = _side_by_side(params, chosen, tables, show)
    try:
        write_report(params, out, chosen=chosen, paired=paired, side_by_side=cases)
        write_manifest(out)
    except OSError as error:
        raise UserError(
            f"{out} cannot be written ({reason(error)})", "Name another file for -o"
        ) from None


def _side_by_side(
    params: Params,
    chosen: ComparedRun,
    tables: dict[str, tuple[pd.DataFrame, pd.DataFrame]],
    show: Sequence[str],
) -> dict[str, list[tuple[str, str]]]:
    """Draw sentences of each dataset for which both runs have these tables, and masks at hand."""
    figures, drawn, lack = {}, [], "" if tables else "there are no scores of single samples"
    for dataset, (ours, theirs) in tables.items():
        if any(Provenance(one).outdated(dataset) for one in (None, chosen.commit)):
            continue
        try:
            both = SideBySide(FrameStore(Path("data/frames") / dataset), [ours, theirs])
            shown = [x for name in show for x in both.named(name)] if show else both.differing()
            with TemporaryDirectory() as folder:
                runs = {
                    run.name if run else "this run": _masks(params, run, both, ours, Path(folder))
                    for run in ((None, chosen) if shown else ())
                }
                pictures = [both.draw(one, runs) for one in shown]
        except UserError as error:  # masks of other data may have other sizes, too
            lack = error.what
        else:
            figures[dataset] = [(one.name, jpeg_uri(one.encoded("jpeg"))) for one in pictures]
            drawn.append(both)
    models = shlex.join(["--model", str(DEFAULT_MODEL), "--model", chosen.name])
    advice = f"`losh score {models} --pictures DIR` makes and draws them"
    if lack and not all(any(one.named(name) for one in drawn) for name in show):
        raise UserError(f"--show needs the masks of both runs, but {lack}", advice)
    require_known(show, drawn)
    if lack and tables:
        print(
            f"note: the page lacks pictures of both runs, since {lack}. {advice}", file=sys.stderr
        )
    return figures


def _masks(
    params: Params, run: ComparedRun | None, both: SideBySide, ours: pd.DataFrame, folder: Path
) -> Masks:
    """Return a run's written masks, or else its kept ones; None is the workspace."""
    path = Path("data/evaluate") / both.store.root.name / MASKS_ZIP
    if run and (data := cached_output(path, run.commit)) is not None:
        (path := folder / MASKS_ZIP).write_bytes(data)
    elif run or not is_file(path):
        return kept_masks(params, run, both.store, not ours["frame"].any(), folder)
    return written_masks(MaskFiles(path), both.store)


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
