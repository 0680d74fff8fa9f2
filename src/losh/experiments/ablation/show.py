"""`losh ablation show`: the runs as CSV, as tables in Markdown and LaTeX, and as a picture."""

import math
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any

import pandas as pd

from losh.core.reuse.dvc_files import project_params
from losh.core.runtime.files import atomic_write, exists, read_json, write_json
from losh.errors import UserError, some_of
from losh.evaluate.main_scores import main_score
from losh.experiments.ablation import pretrained, results
from losh.experiments.ablation.comparison import Samples, differences
from losh.experiments.ablation.picture import draw
from losh.experiments.ablation.results import COLUMNS, DATA, IDENTITY, SCORES, names_of, other_code
from losh.experiments.ablation.rows import ORDER
from losh.experiments.ablation.standings import standings, standings_by_set
from losh.experiments.ablation.tables import markdown
from losh.experiments.runs import read_experiments, sample_table, unique_names
from losh.experiments.table import layout
from losh.experiments.table.comparison import of_split
from losh.migrations.ablation import SHIPPED, without_shipped
from losh.report.control import MISLEADING

_ROW = ["base", "row", "seed", "parameters", "amounts"]
"""Columns that are equal where a row was run again."""
_RUN = [*_ROW, "dataset", "code", *DATA]
"""Columns that are equal where it ran the same again."""
BEGIN, END = "<!-- from here on written by `losh ablation show` -->", "<!-- to here -->"


def show() -> None:
    """Print the rows of params.yaml's datasets, and write metrics/ablation.{md,tex,png,pdf}.

    metrics/ablation.csv gets all runs. A line of it stays, unless an experiment here ran the same.

    Raises:
        UserError: no experiment is here, and the CSV has no run.
    """
    path, experiments = Path("metrics/ablation.csv"), read_experiments(all_commits=True)
    here = results.runs_of(experiments)
    earlier = results.read_table(path, here)
    earlier = earlier.assign(here=False)
    shipped = results.read_table(SHIPPED)[[*COLUMNS, "mean_iou"]]
    if here.empty and without_shipped(earlier, shipped).empty:
        raise UserError(
            f"no experiment of the ablation is here, and {path} has no run",
            "Run `losh ablation queue`, then `dvc queue start`",
        )
    # A failure counts until its row is started again.
    here = here[(here["state"] != "failed") | ~here.duplicated(_ROW)]
    here = here.assign(here=True)
    everything = pd.concat([part for part in (here, earlier) if len(part)], ignore_index=True)
    order = ["base", "changes", "row", "weights", "seed", "dataset"]
    own = without_shipped(everything, shipped)
    runs = results.newest(own).sort_values(order, key=_place)
    lines, distinct = _lines(everything, runs.index), own.drop_duplicates(_RUN)
    datasets = project_params().get("datasets") or {}

    def is_shown(part: str) -> bool:  # a run without scores names no dataset
        return not datasets or part.partition(" ")[0] in (*datasets, "")

    runs = runs[runs["dataset"].map(is_shown)].reset_index(drop=True)
    runs = runs.drop(columns=[key for key in (*SCORES, *DATA) if runs[key].isna().all()])
    names = dict(zip((one.rev for one in experiments), unique_names(experiments), strict=True))
    params = {one.rev: one.params for one in experiments if one.rev and one.scores}
    runs["experiment"] = runs["rev"].map({rev: names[rev] for rev in params})
    runs["weight_counts"] = runs["rev"].map(
        {x.rev: x.training.get("parameters") for x in experiments}.get
    )
    by_score = _by_main_score(runs) if len(runs) else {}
    tables = {x: standings(part, x, read_samples, params) for x, part in by_score.items() if x}
    if tables:
        print(layout.screen([one for parts in tables.values() for one in parts]))
    elif runs.empty:
        print("the datasets of params.yaml have no run of the ablation")
    for state, own in runs[runs["state"] != "success"].groupby("state"):
        print(f"{state}: {some_of([f'{x.row} with seed {x.seed}' for x in own.itertuples()])}")
    if len(others := distinct["dataset"][~distinct["dataset"].map(is_shown)]):
        lacking = some_of(sorted({part.partition(" ")[0] for part in others}))
        print(f"not shown, since params.yaml lacks {lacking}: {len(others)} lines of {path}")
    if (left_out := len(distinct) - len(others) - len(runs)) > 0:
        why = "they have other parameters, or a newer run of their row has other code or data"
        print(f"left out of the tables, since {why}: {left_out}. No line leaves {path}")
    if missing := sorted(
        {*lines.loc[lines["parameters"].eq("") & lines["dataset"].map(is_shown), "start"]}
    ):
        print(f"the lines of {', '.join(missing)} stand apart until git has fetched that commit")
    if here.empty:
        print(f"no experiment is here: these are the runs of {path}; no file was written")
        return
    with atomic_write(path) as part:
        filled = lines.drop(columns=[*COLUMNS, *IDENTITY, "rev", "here"]).dropna(axis=1, how="all")
        lines[[*COLUMNS, *filled, *IDENTITY]].to_csv(part, index=False, lineterminator="\n")
    if not by_score:
        return
    record = path.with_name("losh_effect.json")
    controlled = {part.partition(" ")[0] for part in runs["dataset"][runs["row"] == "base"]}
    effects = {k: x for k, x in _recorded(record).items() if k.partition(" ")[0] not in controlled}
    written, texts = [page := path.with_suffix(".md")], {}
    for score, part in by_score.items():
        texts[score] = markdown(part, score, read_samples)
        if score:
            effects |= effect(part, score, read_samples)
            stem = f"{path.stem}_{score}" if written[1:] else path.stem
            tex, pdf, png = (path.with_name(f"{stem}.{end}") for end in ("tex", "pdf", "png"))
            text = layout.latex(stem, tables[score], standings_by_set(part, score, read_samples))
            with atomic_write(tex) as file:
                file.write_text(text, encoding="utf-8")
            draw(part, score, png, read_samples)
            first = [*map(layout.markdown, tables[score]), f"![Scores of the rows]({png.name})"]
            texts[score] = "\n\n".join([*first, texts[score]])
            written += [tex, pdf, png]
    write_json(record, effects)
    _write_between(page, "\n\n".join(texts.values()))
    print(f"wrote {', '.join(map(str, written))}; the first has all details")
    if kept := int((~runs["here"]).sum()):
        print(f"kept from {path}, their experiments are not here: {kept} (delete a line there)")


def _place(column: pd.Series) -> pd.Series:
    """Return the keys that sort the runs; the untrained model comes before every base pipeline."""
    if column.name == "row":
        return column.map(ORDER.index)
    return column.replace(pretrained.MODEL, "") if column.name == "base" else column


def _recorded(path: Path) -> dict[str, Any]:
    with suppress(UserError):  # it is missing, or has git's conflict marks, and is written anew
        return read_json(path, "losh ablation show")
    return {}


def _lines(everything: pd.DataFrame, shown: pd.Index) -> pd.DataFrame:
    """Return the CSV's lines: those of the tables, then all earlier ones that these do not replace.

    In that order, `results.newest` finds the same tables without the experiments.
    """
    rest = everything.drop(shown)
    new = everything.loc[shown].query("here")
    rest = rest[~rest["here"]]
    repeated = rest[_RUN].merge(new[_RUN].drop_duplicates(), "left", indicator=True)["_merge"]
    return pd.concat([everything.loc[shown], rest[(repeated != "both").to_numpy()]])


def _by_main_score(runs: pd.DataFrame) -> dict[str, pd.DataFrame]:
    """Return the runs by the score that compares their rows; those without one join the first."""
    scores = {
        dataset: main_score(part.dropna(axis="columns", how="all")) or None
        for dataset, part in runs.groupby("dataset")
    }
    first = main_score([*filter(None, scores.values())])
    groups = runs.groupby(runs["dataset"].map(scores).fillna(first), sort=False)
    return {str(score): part.dropna(axis="columns", how="all") for score, part in groups}


@cache
def read_samples(rev: str, dataset: str) -> pd.DataFrame | None:
    """Read an experiment's table of samples, as Samples says; `rev` is "" for a run elsewhere."""
    name, _, split = dataset.partition(" ")
    return of_split(sample_table(name, rev) if rev else None, split)


def effect(runs: pd.DataFrame, score: str, samples: Samples) -> dict[str, dict[str, Any]]:
    """Compare all of LoSh with its base pipeline alone, trained with the same seeds.

    Returns:
        Dataset, with the changes to params.yaml if any -> base pipeline -> `base` and `losh` (the
        scores by seed), `difference`, `low` and `high` (`differences`; null where unknown), the
        same of misleading sentences in `misleading`, `score`, and `settings`
        (`results.params_digest_at`). Where they are known also `data` (`RunData.names`), or
        `caveat` if the runs' data differ, and `tuned` (see `_tuned_base`). Rows of different code
        get no entry.
    """
    runs = runs[runs["weights"] == ""]
    table: dict[str, dict[str, Any]] = {}
    for key in (score, MISLEADING):
        found = differences(runs, key, {"all": "base"}, samples) if key in runs else runs[:0]
        for row in (one for one in found.itertuples() if one.same_code):
            numbers = {"difference": row.difference, "low": row.low, "high": row.high}
            known = {k: None if math.isnan(x) else round(x, 4) for k, x in numbers.items()}
            entry = {"base": row.theirs, "losh": row.mine, **known}
            place = table.setdefault(f"{row.dataset} {row.changes}".strip(), {})
            if key == score:
                same = (runs["base"] == row.base) & (runs["changes"] == row.changes)
                settings = runs.loc[same, "settings"].iloc[0]
                place[row.base] = entry | {"score": score, "settings": settings}
                used = runs[same & (runs["dataset"] == row.dataset) & (runs["row"] == "base")]
                about: dict[str, Any] = (
                    {"caveat": row.caveat} if row.caveat else {"data": names_of(used)[0]}
                )
                about["tuned"] = _tuned_base(runs, used, score)
                place[row.base] |= {name: value for name, value in about.items() if value}
            elif row.base in place:
                place[row.base]["misleading"] = entry
    return table


def _tuned_base(runs: pd.DataFrame, usual: pd.DataFrame, score: str) -> dict[str, Any]:
    """Return the best of the base's runs that differ from `usual` in learning rates alone.

    Returns:
        `base` (the scores by seed), the same in `misleading`, `changes` and `rates_tried`; nothing
        if no other rate has run with the same seeds, parameters, code and data.
    """

    def kind(run: pd.Series) -> tuple[Any, ...]:
        others = [one for one in run["changes"].split() if "learning_rate=" not in one]
        same = ["settings", "base", "row", "dataset", *DATA]
        return others, run.reindex(same).dropna().tolist()

    wanted, seeds = kind(usual.iloc[0]), set(usual["seed"])
    alike = runs[[kind(run) == wanted and run["seed"] in seeds for _, run in runs.iterrows()]]
    by_rate = [part for _, part in alike.groupby("changes") if part[score].count() == len(seeds)]
    by_rate = [part for part in by_rate if not other_code(pd.concat([usual, part]))]
    if len(by_rate) < 2:
        return {}
    best = max(by_rate, key=lambda part: part[score].mean())
    tuned = {"changes": best["changes"].iloc[0], "rates_tried": len(by_rate)}
    if MISLEADING in best and best[MISLEADING].notna().all():
        tuned["misleading"] = {"base": best[MISLEADING].round(4).tolist()}
    return tuned | {"base": best[score].round(4).tolist()}


def _write_between(path: Path, text: str) -> None:
    """Put `text` between the page's two marks; the rest of the page stays."""
    page = path.read_text(encoding="utf-8") if exists(path) else f"{BEGIN}\n{END}\n"
    if not 0 <= page.find(BEGIN) < page.find(END):
        raise UserError(
            f"{path} lacks the lines between which the tables belong", f"Add {BEGIN} and {END}"
        )
    before, after = page.partition(BEGIN)[0], page.partition(END)[2]
    with atomic_write(path) as part:
        part.write_text(f"{before}{BEGIN}\n\n{text}\n\n{END}{after}", encoding="utf-8")
