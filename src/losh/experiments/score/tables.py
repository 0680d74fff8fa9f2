"""Show comparisons of models: on the screen, and as CSV, Markdown or LaTeX."""

import math
import re
import shlex
from collections.abc import Iterator, Sequence
from pathlib import Path
from textwrap import fill, shorten
from typing import Any

import pandas as pd
from tabulate import tabulate

from losh.core.runtime.files import atomic_write
from losh.core.runtime.manifests import require_replaceable, write_manifest
from losh.core.runtime.plugin import has_tool
from losh.core.runtime.spreadsheets import write_table
from losh.errors import UserError
from losh.evaluate.bootstrap import FEWEST_CLIPS
from losh.evaluate.main_scores import MODEL_LABELS
from losh.experiments.ablation.best_row import predict_options
from losh.experiments.ablation.comparison import HEADINGS
from losh.experiments.ablation.escaping import latex_text, markdown_text
from losh.experiments.score.comparison import Comparison, Run
from losh.networks.losh.header import GIVEN_MASKS

GROUPS, SENTENCES, WIDTH = 12, 5, 100
"""So many subjects, sentences and characters of a line are shown on the screen."""
_HEADINGS = HEADINGS | {"map_all_queries": "mAP", "davis_unsupervised.mean.j_and_f": "DAVIS J&F"}
_OF_A_MODEL = ["difference", "low", "high", "seconds_per_frame", "without_cached_work"]
_LACKS_CACHE = (
    "> marks a time without the work that the stages had cached, such as frozen features."
)


def screen(one: Comparison) -> str:
    """Return all that `losh score` prints of a split."""
    header, *rows = _main_table(one)
    parts = [f"{_title(one)}\n{_plain(rows, header)}"]
    notes = [_LACKS_CACHE] * any(run.had_cache for run in one.runs) + one.notes
    parts += ["\n".join(map(_wrapped, notes))] * bool(notes)
    if not one.decides:
        return "\n".join(
            [*parts, "A training may have chosen its model on valid, so test decides."]
        )
    heading, models = _heading(one.score), [Path(name).name for name in one.scores.index]
    models = models if len({*models}) == len(models) else [*one.scores.index]
    for name, table in one.groups.items():
        rows = [[shorten(x, 40), f"{n:.0f}", *map(_cell, row)] for x, n, *row in table.itertuples()]
        more = f"\nand {len(rows) - GROUPS} more; -o writes all" * (len(rows) > GROUPS)
        shown = _plain(rows[:GROUPS], [name, "sentences", *models])
        parts.append(f"{heading} by {name}\n{shown}{more}")
    rows = [
        [video, shorten(text, 48, placeholder="..."), *map(_cell, row)]
        for (video, _, _, text), *row in one.sentences[:SENTENCES].itertuples()
    ]
    which = "on which the models differ most" if models[1:] else "with the lowest scores"
    table = _plain(rows, ["video", "sentence", *models], texts=2)
    parts.append(f"{heading} of the sentences {which}\n{table}")
    return "\n\n".join([*parts, _verdict(one)])


def _title(one: Comparison) -> str:
    counts = _counted(len(one.sentences), "sentence"), _counted(one.videos, "video")
    return f"{one.dataset}, {one.split}: {' in '.join(counts)}"


def _main_table(one: Comparison) -> list[list[str]]:
    """Return the header and a row for each model, without the empty columns."""
    table = [["model", *map(_heading, one.scores), "to the best", "95 % interval", "s/frame"]]
    for run in one.runs:
        difference, low, high, seconds, had_cache = _of_a_model(one, run)
        table.append(
            [
                run.model.name,
                *map(_cell, one.scores.loc[run.model.name]),
                "" if run is one.runs[0] else f"{difference:+.3f}",
                "" if math.isnan(low) else f"{low:+.3f} to {high:+.3f}",
                "" if math.isnan(seconds) else f"{'>' * had_cache}{seconds:.2g}",
            ]
        )
    columns = [column for column in zip(*table, strict=True) if any(column[1:])]
    return [[*row] for row in zip(*columns, strict=True)]


def _of_a_model(one: Comparison, run: Run) -> list[Any]:
    """Return the values of `_OF_A_MODEL`; NaN where there is none."""
    scores, name = one.scores[one.score], run.model.name
    interval = one.intervals.get(name, (math.nan, math.nan))
    return [scores[name] - scores.iloc[0], *interval, run.seconds, int(run.had_cache)]


def _verdict(one: Comparison) -> str:
    """Name the winner and how to use it, or say that the data cannot tell."""
    best, *others = (run.model for run in one.runs)
    close = [x.name for x in others if one.intervals.get(x.name, (0, 0))[1] >= 0]
    if not others:
        verdict = f"{best.name} has {_heading(one.score)} {one.scores.iloc[0, 0]:.3f}"
    elif not close:
        verdict = f"{best.name} gives the best masks"
    else:
        by_video = one.sentences.groupby("video").mean()
        gains = by_video[close].rsub(by_video[best.name], axis=0)
        why = "the interval of the difference includes 0"
        if not one.intervals.keys() >= {*close}:
            why = f"that takes the same samples of at least {FEWEST_CLIPS} videos or recordings"
        leads = (
            f"It is ahead of {name} in {(gain > 0).sum()} and behind in {(gain < 0).sum()} of "
            f"{_counted(one.videos, 'video')}."
            for name, gain in gains.items()
        )
        return _wrapped(
            f"The data cannot tell whether {best.name} is better than {' or '.join(close)}: {why}. "
            + " ".join(leads)
        )
    if others and _has_drawn_labels(one.runs[0]):
        return f"No winner is named, since {best.name} has made labels that it is scored on."
    if one.runs[0].has_other_code:
        return f"{verdict}. To use it, check out its code."
    if GIVEN_MASKS in best.file.config or not has_tool():
        return f"{verdict}."
    command = ["losh", "predict", "VIDEO", "SENTENCE", "--model", best.file_name]
    command += predict_options({f"evaluate.{key}": value for key, value in one.runs[0].params})
    steps = filter(None, [best.first_step, shlex.join(command)])
    return "\n    ".join([f"{verdict}. To use it:", *steps])


def _has_drawn_labels(run: Run) -> bool:
    """Whether the column made_by names this model."""
    makers = run.scores.get(MODEL_LABELS, "").rpartition(" made ")[0].lower().split(", ")
    return not {run.model.name.lower(), Path(run.model.name).stem.lower()}.isdisjoint(makers)


def require_outputs(paths: Sequence[Path], overwrite: bool) -> None:
    """Refuse, by a UserError, a file of an unknown kind, or one that may hold the user's work."""
    for path in paths:
        if path.suffix.lower() not in (".csv", ".md", ".tex") or path.is_dir():
            raise UserError(f"{path} is no table's file", "Give -o a .csv, .md or .tex file")
        if not overwrite:
            require_replaceable(path)


def write_output(path: Path, comparisons: Sequence[Comparison]) -> None:
    """Write all tables as CSV, or the main ones as Markdown or LaTeX, by the file's suffix."""
    if path.suffix.lower() == ".csv":
        table = pd.DataFrame([row for one in comparisons for row in _records(one)], dtype=object)
        first = ["dataset", "split", "by", "group", "video", "model", "sentences"]
        last = [*_OF_A_MODEL, "marks"]
        table = table[[*first, *table.columns.drop([*first, *last]), *last]]
        rows = table.map(lambda x: round(x, 6) if isinstance(x, float) else x).map(
            lambda x: "" if pd.isna(x) else x
        )
        write_table(path, rows.itertuples(index=False), [*table])
    else:
        form = _markdown if path.suffix.lower() == ".md" else _latex
        with atomic_write(path) as part:
            part.write_text("\n\n".join(map(form, comparisons)) + "\n", encoding="utf-8")
    write_manifest(path)


def _records(one: Comparison) -> Iterator[dict[str, Any]]:
    """Yield a line of the CSV for each model and each whole split, set, subject and sentence."""
    about = {"dataset": one.dataset, "split": one.split}
    for run in one.runs:
        whole = {"by": "all", "model": run.model.name, "sentences": len(one.sentences)}
        others = dict(zip(_OF_A_MODEL, _of_a_model(one, run), strict=True))
        others["marks"] = " ".join(f"The scores {mark}." for mark in run.marks)
        yield about | whole | one.scores.loc[run.model.name].to_dict() | others
    lines = [(by, x, "", n, row) for by, t in one.groups.items() for x, n, *row in t.itertuples()]
    lines += [("sentence", key[-1], key[0], 1, row) for key, *row in one.sentences.itertuples()]
    for by, group, video, count, scores in lines:
        for model, score in zip(one.scores.index, scores, strict=True):
            place = {"by": by, "group": group, "video": video, "model": model}
            yield about | place | {"sentences": count, one.score: score}


def _markdown(one: Comparison) -> str:
    header, *rows = ([*map(markdown_text, row)] for row in _main_table(one))
    table = tabulate(rows, header, "github", disable_numparse=True)
    return "\n\n".join([markdown_text(_caption(one)), table])


def _latex(one: Comparison) -> str:
    header, *rows = (" & ".join(map(latex_text, row)) + r" \\" for row in _main_table(one))
    return "\n".join(
        [
            r"% It needs \usepackage{booktabs}.",
            r"\begin{table}[htbp]\centering\footnotesize\setlength{\tabcolsep}{3pt}",
            rf"\caption{{{latex_text(_caption(one))}}}\smallskip",
            rf"\begin{{tabular}}{{l{'r' * (len(_main_table(one)[0]) - 1)}}}",
            *(r"\toprule", header, r"\midrule", *rows, r"\bottomrule"),
            r"\end{tabular}\end{table}",
        ]
    )


def _caption(one: Comparison) -> str:
    cached = [_LACKS_CACHE] * any(run.had_cache for run in one.runs)
    return " ".join([f"{_title(one)}.", *cached, *one.notes])


def _plain(rows: list[list[str]], header: list[str], texts: int = 1) -> str:
    """Align the first `texts` columns to the left, and the numbers to the right."""
    sides = ["left"] * texts + ["right"] * (len(header) - texts)
    rows = [[re.sub(r"[\x00-\x1f\x7f-\x9f]", "?", cell) for cell in row] for row in rows]
    return tabulate(rows, header, "simple", disable_numparse=True, colalign=sides)


def _heading(score: str) -> str:
    return _HEADINGS.get(score, score)


def _cell(score: float) -> str:
    return "-" if math.isnan(score) else f"{score:.3f}"


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun}{'s' * (count != 1)}"


def _wrapped(text: str) -> str:
    return fill(text, WIDTH, break_long_words=False, break_on_hyphens=False)
