"""`losh score`: have each model scored on each dataset, and show the comparison."""

import os
import shlex
import sys
from collections.abc import Iterator, Sequence
from contextlib import chdir, redirect_stdout
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory

from losh.core.dotted import flat
from losh.core.reuse.cache_key import StartingCode
from losh.core.runtime.layout import PARAMS, is_repository
from losh.core.runtime.machine import keep_freed_memory
from losh.core.runtime.manifests import require_replaceable
from losh.core.runtime.progress import without_status
from losh.errors import UserError
from losh.evaluate.main_scores import GIVEN, MARKS
from losh.evaluate.masks import NO_MASKS
from losh.evaluate.metric_names import require_free_names
from losh.experiments.score.datasets import Dataset, find_datasets
from losh.experiments.score.models import find_candidate
from losh.experiments.score.pictures import Pictures
from losh.experiments.score.scoring import Scored, score_dataset, way_to_use
from losh.experiments.seeds import Record, require_seeds, select
from losh.experiments.shown_masks import scored_masks
from losh.experiments.side_by_side import require_known
from losh.experiments.table.comparison import (
    Comparison,
    Run,
    add_published,
    compare_runs,
    deciding_first,
    of_split,
)
from losh.experiments.table.files import require_outputs, write_output
from losh.experiments.table.layout import screen
from losh.report.scores import splits_of


@dataclass(frozen=True)
class Asked:
    """The arguments of `losh score`."""

    folder: Path | None
    names: Sequence[str]
    labels: Sequence[str]
    outputs: Sequence[Path]
    pictures: Path | None
    show: Sequence[str]
    split: str | None
    allow_missing: bool
    overwrite: bool
    published: bool = False


def score_models(asked: Asked, code: StartingCode) -> None:
    """Run `losh score`: the table goes to stdout and to the outputs, all else to stderr.

    Args:
        code: as it was before this module was imported.

    Raises:
        UserError: a model or the data cannot be used, they or the code change meanwhile, or an
            output would replace the user's work.
    """
    require_outputs(asked.outputs, asked.overwrite)
    pictures = Pictures(asked.pictures, asked.show)
    require_free_names()
    keep_freed_memory()
    above = () if PARAMS.exists() else Path.cwd().parents
    project = next(filter(is_repository, above), Path.cwd())
    here, comparisons = Path(os.path.relpath(Path.cwd(), project)), list[Comparison]()
    with (
        chdir(project),
        TemporaryDirectory(prefix="losh-") as copies,
        redirect_stdout(sys.stderr),
        without_status(),
    ):
        labels = select(asked.names, asked.labels, here)
        params, datasets = find_datasets(asked.folder and here / asked.folder)
        models = [find_candidate(name, Path(copies), here) for name in labels]
        records = {x.name: Record(x.name, x.commit.rev if x.commit else "") for x in models}
        require_seeds([*records.values()], labels)
        for dataset in datasets:
            with dataset.opened(datasets) as has_masks:
                if has_masks:
                    ready = [one.on(dataset.given.kind, params, Path(copies)) for one in models]
                    options = asked.split, asked.allow_missing, len(datasets) > 1
                    given = dataset, ready, params, code, *options
                    try:
                        scored = score_dataset(*given)
                    except UserError:
                        if not dataset.remove_damaged():
                            raise
                        scored = score_dataset(*given)
                    comparisons += _compare(dataset, scored, records, labels, pictures, asked)
                elif len(datasets) > 1:
                    print(f"note: {dataset.name} is left out, as it has no public test masks")
    if not comparisons:
        lack = f"no split {asked.split} has" if asked.split else "only training videos have"
        raise UserError(
            f"{', '.join(one.name for one in datasets)}: {lack} masks",
            "Put some videos into the split test. `dvc repro` writes a benchmark's submission",
        )
    kinds = {one.name: one.given.kind for one in datasets}
    lacking = add_published(comparisons, kinds) if asked.published else ""
    print("\n".join(filter(None, [screen(comparisons), lacking])), flush=True)
    require_known(asked.show, pictures.datasets)
    for path in () if asked.overwrite else (*asked.outputs, *pictures.files):
        require_replaceable(path)  # the user may have saved one meanwhile
    for path in asked.outputs:
        write_output(path, comparisons)
    pictures.write()
    figures = [f"{len(pictures.files) // 2} figure(s) in {asked.pictures}"] * bool(asked.pictures)
    written = ", ".join([*map(str, asked.outputs), *figures])
    hint = "`-o FILE.md` has the scores by subject and sentence, and `--pictures DIR` the masks."
    print(f"wrote {written}" if written else hint, file=sys.stderr)


def _compare(
    dataset: Dataset,
    scored: list[Scored],
    records: dict[str, Record],
    labels: dict[str, str],
    pictures: Pictures,
    asked: Asked,
) -> Iterator[Comparison]:
    """Yield a comparison of each split, against the first model, and draw its pictures."""
    if not scored:
        return
    data, by_name = scored[0].plan.data, {x.plan.model.name: x for x in scored}
    has_details = any(x.suffix.lower() != ".tex" for x in asked.outputs)
    subjects = dataset.subjects(data.expressions()["text"]) if has_details else {}
    command = shlex.join(["losh", "score", *map(str, filter(None, [asked.folder]))])
    for split, decides in deciding_first([*splits_of(scored[0].scores)] or [""]).items():
        runs, first = list[Run](), labels[scored[0].plan.model.name]
        for name, x in by_name.items():
            values = flat(x.scores[split] if split else x.scores)
            marks = {key: x.scores[key] for key in MARKS if key in x.scores and key != GIVEN}
            run = Run(records[name], labels[name], values, of_split(x.samples, split), marks)
            runs.append(replace(run, start=None if run.label == first else first))
        one = compare_runs(dataset.name, split, runs)
        sole = sorted({data.store.videos[video]["split"] for video in scored[0].samples["video"]})
        one = replace(one, split=split or " and ".join(sole), decides=decides, subjects=subjects)
        # A row shows its first seed: the best one would be a choice on the test set.
        shown = {run.label: by_name[run.record.name] for run in one.runs}
        way = "" if one.obstacle else way_to_use(one.best, shown[one.best].plan)
        one.advice = one.way_to_join(command, "--model") or way
        # A chooser is scored on pictures by boxes, without masks.
        if all(x.setup.masks is not NO_MASKS for x in scored):
            masks = {k: scored_masks(x.setup.masks, x.setup) for k, x in shown.items()}
            pictures.add(one, data.store, masks)
        yield one
