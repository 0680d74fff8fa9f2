"""Write comparisons of runs as CSV, Markdown or LaTeX."""

import math
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pandas as pd

from losh.core.runtime.files import atomic_write
from losh.core.runtime.manifests import require_replaceable, write_manifest
from losh.core.runtime.spreadsheets import write_table
from losh.errors import UserError
from losh.evaluate.main_scores import marks_of
from losh.evaluate.mask_metrics import MASK_METRICS
from losh.experiments.table import formats, layout
from losh.experiments.table.comparison import Comparison, Run
from losh.experiments.table.escaping import markdown_text
from losh.experiments.table.formats import Column, Number
from losh.experiments.table.standings import Gain

SENTENCES = 5
"""So many are shown in Markdown."""
_FIRST = ["dataset", "split", "by", "group", "video", "model", "sentences"]
_LAST = ["difference", "low", "high", "against", "gain", "gain_low", "gain_high", "marks"]
_SEEDS = ["seeds", "deviation", "p"]
"""Columns of the CSV around the scores: a model minus the best, and minus the row `against`; the
main score's deviation over seeds, and the gain's p."""


def require_outputs(paths: Sequence[Path], overwrite: bool) -> None:
    """Refuse, by a UserError, a file of an unknown kind, or one that may hold the user's work."""
    for path in paths:
        if path.suffix.lower() not in (".csv", ".md", ".tex") or path.is_dir():
            raise UserError(f"{path} is no table's file", "Give -o a .csv, .md or .tex file")
        if not overwrite:
            require_replaceable(path)


def write_output(path: Path, comparisons: Sequence[Comparison]) -> None:
    """Write them in the format of the file's suffix."""
    if (suffix := path.suffix.lower()) == ".csv":
        table = pd.DataFrame([row for one in comparisons for row in _records(one)], dtype=object)
        table = table[[*_FIRST, *table.columns.drop([*_FIRST, *_LAST, *_SEEDS]), *_LAST, *_SEEDS]]
        rows = table.map(lambda x: round(x, 6) if isinstance(x, float) else x).map(
            lambda x: "" if pd.isna(x) else x
        )
        write_table(path, rows.itertuples(index=False), [*table])
    else:
        pages = (part for one in comparisons for part in _markdown(one))
        text = (
            "\n\n".join(pages) + "\n" if suffix == ".md" else layout.latex(path.stem, comparisons)
        )
        with atomic_write(path) as part:
            part.write_text(text, encoding="utf-8")
    write_manifest(path)


def _records(one: Comparison) -> Iterator[dict[str, Any]]:
    """Yield a line of the CSV for each model and each whole split, seed, set, subject, sentence."""
    about, unknown = {"dataset": one.dataset, "split": one.split}, (math.nan, math.nan)
    for run in one.runs:
        size = len(one.sentences) or ""
        whole = {"by": "all", "group": "", "video": "", "model": run.label, "sentences": size}
        keys = [key for key in (one.score, *layout.HEADINGS, *MASK_METRICS) if key in run.scores]
        lead = one.leads.get(run.label, Gain(0))
        gain = one.gains.get(one.score, {}).get(run.label, Gain(math.nan))
        high, low = lead.interval or unknown
        marks = [*(f"The scores {x}." for x in marks_of(run.marks)), *run.remarks]
        last = [0 - lead.difference, 0 - low, 0 - high, run.start]
        last += [gain.difference, *(gain.interval or unknown), " ".join(marks)]
        last += [str(one.seeds.get(run.label, "")), one.deviations.get(run.label), gain.p]
        yield about | whole | _own(run, keys) | dict(zip([*_LAST, *_SEEDS], last, strict=True))
        for x in run.joined:
            yield about | whole | {"by": "seed", "group": x.record.seed} | _own(x, keys)
    for method, scores in one.published.items():
        cited = f"Published for {one.benchmark}: {method.citation}, {method.source}"
        yield about | {"by": "published", "model": method.name, "marks": cited} | scores
    lines = [(by, x, "", n, row) for by, t in one.groups.items() for x, n, *row in t.itertuples()]
    lines += [("sentence", key[-1], key[0], 1, row) for key, *row in one.sentences.itertuples()]
    for by, group, video, count, values in lines:
        for model, score in zip(one.sentences, values, strict=True):
            place = {"by": by, "group": group, "video": video, "model": model}
            yield about | place | {"sentences": count, one.score: score}


def _own(run: Run, keys: list[str]) -> dict[str, float]:
    """Return a run's scores by column; a user's metric may have the name of another."""
    return {"own_" * (key in _SEEDS) + key: run.scores[key] for key in keys}


def _markdown(one: Comparison) -> Iterator[str]:
    """Yield the table; of a deciding split also those by set, subject and sentence."""
    yield layout.markdown(one)
    if not (one.decides and len(one.sentences)):
        return
    heading = markdown_text(layout.heading(one.score))
    for name, table in one.groups.items():
        first = [(name, [*table.index]), ("sentences", [f"{n:.0f}" for n in table.iloc[:, 0]])]
        yield f"### {heading} by {name}"
        yield formats.markdown([*first, *_by_model(table.iloc[:, 1:])])
    videos, _, _, texts = zip(*(table := one.sentences[:SENTENCES]).index, strict=True)
    which = "on which the models differ most" if one.runs[1:] else "with the lowest scores"
    yield f"### {heading} of the sentences {which}"
    yield formats.markdown([("video", videos), ("sentence", texts), *_by_model(table)])


def _by_model(table: pd.DataFrame) -> list[Column]:
    return [
        (str(label), ["-" if math.isnan(x) else Number((x,)) for x in scores])
        for label, scores in table.items()
    ]
