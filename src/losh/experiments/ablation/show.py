"""`losh ablation show`: the runs as CSV, as Markdown tables and as a picture."""

import math
from collections.abc import Callable, Mapping
from functools import cache
from pathlib import Path
from textwrap import fill
from typing import Any

import numpy as np
import pandas as pd
from scipy import stats

from losh.core.runtime.files import atomic_write, write_json
from losh.errors import UserError
from losh.evaluate import bootstrap
from losh.evaluate.report.control import MISLEADING
from losh.evaluate.report.likeness import caveat_among
from losh.experiments.ablation import results
from losh.experiments.ablation.results import (
    COLUMNS,
    DATA,
    GROUP,
    IDENTITY,
    MAIN_SCORES,
    SCORES,
    names_of,
    other_code,
)
from losh.experiments.ablation.rows import ROWS
from losh.experiments.runs import cached_output, read_experiments

Samples = Callable[[str, str], pd.DataFrame | None]
"""(commit, dataset) -> data/evaluate/DATASET/expressions.csv; None if it is not in the cache."""
BESIDE = ("kinds.", "sets.", "stability")
"""Scores that are shown beside the main one."""
_ROW = ["base", "row", "seed", "parameters", "amounts"]
"""Columns that are equal where a row was run again."""
_RUN = [*_ROW, "dataset", "code", *DATA]
"""Columns that are equal where it ran the same again."""
BEGIN, END = "<!-- from here on written by `losh ablation show` -->", "<!-- to here -->"


def show() -> None:
    """Print every run, and write metrics/ablation.csv and metrics/ablation.md with its picture.

    A line of the CSV stays, unless an experiment here ran the same.

    Raises:
        UserError: no experiment is here, and the CSV has no run.
    """
    path = Path("metrics/ablation.csv")
    here = results.runs_of(read_experiments(all_commits=True))
    earlier = results.read_table(path, here)
    if here.empty and earlier.empty:
        raise UserError(
            f"no experiment of the ablation is here, and {path} has no run",
            "Run `losh ablation queue`, then `dvc queue start`",
        )
    # A failure counts until its row is started again.
    here = here[(here["state"] != "failed") | ~here.duplicated(_ROW)]
    here, earlier = here.assign(here=True), earlier.assign(here=False)
    everything = pd.concat([part for part in (here, earlier) if len(part)], ignore_index=True)
    runs = results.newest(everything).sort_values(
        ["base", "changes", "row", "weights", "seed", "dataset"],
        key=lambda column: column.map([*ROWS, "other"].index) if column.name == "row" else column,
    )
    lines, runs = _lines(everything, runs.index), runs.reset_index(drop=True)
    runs = runs.drop(columns=[key for key in (*SCORES, *DATA) if runs[key].isna().all()])
    by_score = _by_main_score(runs)
    texts = {score: markdown(part, score, read_samples) for score, part in by_score.items()}
    print("\n\n".join(texts.values()))
    if (left_out := len(everything.drop_duplicates(_RUN)) - len(runs)) > 0:
        why = "they have other parameters, or a newer run of their row has other code or data"
        print(f"\nleft out of the tables, since {why}: {left_out}. No line leaves {path}")
    if missing := sorted({*lines.loc[lines["parameters"] == "", "start"]}):
        print(f"\nthe lines of {', '.join(missing)} stand apart until git has fetched that commit")
    if here.empty:
        print(f"\nno experiment is here: these are the runs of {path}; no file was written")
        return
    with atomic_write(path) as part:
        filled = lines.drop(columns=[*COLUMNS, *IDENTITY, "rev", "here"]).dropna(axis=1, how="all")
        lines[[*COLUMNS, *filled, *IDENTITY]].to_csv(part, index=False, lineterminator="\n")
    effects: dict[str, Any] = {}
    for score, part in by_score.items():
        if score:
            effects |= effect(part, score, read_samples)
            picture = "ablation.png" if score == MAIN_SCORES[0] else f"ablation_{score}.png"
            draw(part, score, path.with_name(picture))
            texts[score] = f"![Scores of the rows]({picture})\n\n{texts[score]}"
    write_json(path.with_name("losh_effect.json"), effects)
    _write_between(path.with_suffix(".md"), "\n\n".join(texts.values()))
    if kept := int((~runs["here"]).sum()):
        print(f"\nkept from {path}, their experiments are not here: {kept} (delete a line there)")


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
        dataset: next((key for key in MAIN_SCORES if key in part and part[key].notna().any()), None)
        for dataset, part in runs.groupby("dataset")
    }
    first = next((key for key in MAIN_SCORES if key in scores.values()), "")
    groups = runs.groupby(runs["dataset"].map(scores).fillna(first), sort=False)
    return {str(score): part.dropna(axis="columns", how="all") for score, part in groups}


def markdown(runs: pd.DataFrame, score: str, samples: Samples) -> str:
    """Write the tables: rows against the base, parts, kinds of expressions, and every run.

    Args:
        runs: of `results.newest`, without empty scores.
        score: by which rows are compared; empty: no run has one.
        samples: gives the samples of a run for the intervals over clips.
    """

    def minus_base(key: str) -> pd.DataFrame:
        gains = differences(runs, key, dict.fromkeys(ROWS, "base"), samples)
        return gains[[*GROUP, "text"]].rename(columns={"text": f"{key}, minus base"})

    tables = []
    if score:
        kinds = [key for key in SCORES if key.startswith(BESIDE) and key in runs]
        rows = summarise(runs, score).drop(columns=["low", "high"]).rename(columns={"mean": score})
        rows = rows.merge(runs.groupby(GROUP, sort=False)[kinds].mean().reset_index(), on=GROUP)
        by_kind = rows[GROUP]
        for kind in kinds:
            by_kind = by_kind.merge(minus_base(kind), "left", GROUP)
        others = {row: other for row, (_, other) in ROWS.items() if other != "base"}
        parts = differences(runs, score, others, samples)[[*GROUP, "against", "text"]]
        tables = [
            rows.merge(minus_base(score), "left", GROUP),
            parts.rename(columns={"text": f"{score}, minus it"}),
            by_kind.dropna(thresh=len(GROUP) + 1),
        ]
    scores = [key for key in SCORES if key in runs and "_interval" not in key]
    notes = _caveats(runs)
    data = [key for key in DATA if notes and key in runs]
    every = runs[[*COLUMNS[:6], *scores, *data, "start", "state"]]
    every = every.replace({"state": {"success": ""}})
    shown = [_github(table) for table in tables if len(table)]
    return "\n\n".join([*notes, *shown, "Every run:", _github(every)])


def _caveats(runs: pd.DataFrame) -> list[str]:
    """Return a sentence for each dataset whose runs are not all of the same data and code."""
    return [
        f"Not like with like: among the runs of {dataset}, {caveat}."
        for dataset, part in runs.groupby("dataset", sort=False)
        if (caveat := _caveat(part))
    ]


def _caveat(runs: pd.DataFrame) -> str:
    return " and ".join(filter(None, [caveat_among(names_of(runs)), other_code(runs)]))


@cache
def read_samples(rev: str, dataset: str) -> pd.DataFrame | None:
    """Read an experiment's table of samples, as Samples says; `rev` is "" for a run elsewhere."""
    name, _, split = dataset.partition(" ")
    path = Path(f"data/evaluate/{name}/expressions.csv")
    data = cached_output(path, rev) if rev else None
    if data is None:
        return None
    table = bootstrap.read_table(data)
    return table[table["split"] == split] if split else table


def summarise(runs: pd.DataFrame, score: str) -> pd.DataFrame:
    """Return a line per row: GROUP, `seeds`, `mean`, `sd` (n - 1), `low` and `high`.

    `low` and `high` bound the mean's 95 % interval by Student's t; for one seed, whose `sd` is NaN,
    the run's own interval over clips if it has one.
    """
    table = runs.dropna(subset=[score]).groupby(GROUP, sort=False)
    rows = table[score].agg(seeds="count", mean="mean", sd="std")
    half = stats.t.ppf(0.975, rows["seeds"] - 1) * rows["sd"] / rows["seeds"] ** 0.5
    rows = rows.assign(low=rows["mean"] - half, high=rows["mean"] + half)
    if f"{score}_interval.low" in runs:
        for end in ("low", "high"):
            rows[end] = rows[end].fillna(table[f"{score}_interval.{end}"].mean())
    return rows.reset_index()


def differences(
    runs: pd.DataFrame, score: str, against: Mapping[str, str], samples: Samples
) -> pd.DataFrame:
    """Return each row's gain over the row that `against` names, over shared seeds.

    A difference may be chance in two ways. Another seed may reverse it: the paired t-test over
    seeds gives its p value. Other clips may reverse it: the paired bootstrap over clips gives its
    95 % interval. Without samples each run's own interval gives one that is wider: it takes the
    clips of both for different ones. The t-test needs two seeds and is weak with three: the
    difference must then be 2.5 times its standard deviation.

    Columns: GROUP, `against`, `text` (the difference with both tests), `mine`, `theirs` (the scores
    by seed), `difference`, and its 95 % interval `low`, `high` over seeds and clips: the widths of
    both intervals, Student's t over seeds and the bootstrap over clips, added as squares.
    `caveat` says if the data or code of the runs differ; `text` then has it instead of the tests.
    `same_code` is False if their code does.
    """
    scored = runs.dropna(subset=[score])
    lines = []
    for key, ours in scored.groupby(GROUP, sort=False):
        group = dict(zip(GROUP, key, strict=True))
        other = against.get(group["row"], group["row"])
        theirs = _runs_of_row(scored, group, other)
        pairs = ours.merge(theirs, on="seed", suffixes=("", "_other"))
        if pairs.empty or other == group["row"]:
            continue
        gains = pairs[score] - pairs[f"{score}_other"]
        tested = len(gains) > 1 and np.ptp(gains) > 1e-12
        p_value = stats.ttest_1samp(gains, 0).pvalue if tested else math.nan
        tables = [
            [samples(rev, group["dataset"]) for rev in revs]
            for revs in zip(pairs["rev"], pairs["rev_other"], strict=True)
        ]
        both = [pair for pair in tables if all(table is not None for table in pair)]
        interval, covered = _unpaired_interval(pairs, score), " unpaired"
        if both:
            mine, others = (pd.concat(side, ignore_index=True) for side in zip(*both, strict=True))
            interval = bootstrap.paired_intervals(mine, others, [score]).get(score)
            covered = f" of {len(both)} of {len(gains)} seeds" if len(both) < len(gains) else ""
        text = gain_text(gains.mean(), p_value, interval, covered)
        compared = pd.concat([side[side["seed"].isin(pairs["seed"])] for side in (ours, theirs)])
        if caveat := _caveat(compared):  # the tests would credit the row with that
            text = f"{gains.mean():+.3f} ({caveat})"
        by_seed = stats.t.ppf(0.975, len(gains) - 1) * gains.sem() if len(gains) > 1 else math.nan
        low, high = interval or (math.nan, math.nan)
        half = math.hypot(by_seed, (high - low) / 2)
        mean = gains.mean()
        scores = [[round(x, 4) for x in pairs[key]] for key in (score, f"{score}_other")]
        bounds = mean - half, mean + half
        lines.append([*key, other, text, *scores, mean, *bounds, caveat, not other_code(compared)])
    numbers = ["mine", "theirs", "difference", "low", "high"]
    return pd.DataFrame(lines, columns=[*GROUP, "against", "text", *numbers, "caveat", "same_code"])


def effect(runs: pd.DataFrame, score: str, samples: Samples) -> dict[str, dict[str, Any]]:
    """Compare all of LoSh with its base pipeline alone, trained with the same seeds.

    Returns:
        Dataset, with the changes to params.yaml if any -> base pipeline -> `base` and `losh` (the
        scores by seed), `difference`, `low` and `high` (`differences`; null where unknown), the
        same of misleading sentences in `misleading`, and `settings` (`results.params_digest_at`).
        Where they are known also `data` (`RunData.names`), or `caveat` if the runs' data differ,
        and `tuned` (see `_tuned_base`). Rows of different code get no entry.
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
                place[row.base] = entry | {"settings": runs.loc[same, "settings"].iloc[0]}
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


def gain_text(
    difference: float, p_value: float, interval: tuple[float, float] | None, covered: str = ""
) -> str:
    """Write a difference with its tests, in bold if both find it significant (ours).

    Args:
        p_value: over seeds; NaN: not tested.
        interval: over clips; None: unknown.
        covered: what the interval covers, if not all seeds.
    """
    tests = [f"{interval[0]:+.3f}, {interval[1]:+.3f}{covered}"] if interval else []
    tests += [] if math.isnan(p_value) else [f"p {p_value:.3f}"]
    beyond_clips = interval is None or interval[0] > 0 or interval[1] < 0
    bold = "**" if p_value < 0.05 and beyond_clips else ""
    return f"{bold}{difference:+.3f}{bold}" + (f" ({', '.join(tests)})" if tests else "")


def _unpaired_interval(pairs: pd.DataFrame, score: str) -> tuple[float, float] | None:
    """Return the difference's interval over clips, from the runs' own intervals."""
    low, high = f"{score}_interval.low", f"{score}_interval.high"
    if low not in pairs:
        return None
    widths = [(pairs[high + run] - pairs[low + run]).mean() for run in ("", "_other")]
    gain, half = (pairs[score] - pairs[f"{score}_other"]).mean(), math.hypot(*widths) / 2
    return None if math.isnan(half) else (gain - half, gain + half)


def _runs_of_row(runs: pd.DataFrame, group: dict[str, str], row: str) -> pd.DataFrame:
    """Return another row's runs with the same changes, and with the same weights if several."""
    same = runs[runs["row"] == row]
    for key in ("base", "changes", "dataset"):
        same = same[same[key] == group[key]]
    exact = same[same["weights"] == group["weights"]]
    return exact if len(exact) or same["weights"].nunique() != 1 else same


def draw(runs: pd.DataFrame, score: str, out: Path) -> None:
    """Draw the rows as bars with 95 % intervals, and a dot for each of several seeds."""
    from matplotlib.figure import Figure

    rows = summarise(runs, score)
    shown = [key for key in GROUP if key == "row" or rows[key].nunique() > 1]
    names = rows[shown].apply(lambda row: " ".join(filter(None, row)), axis=1)
    # Show the last part of each changed key, in lines that fit beside the bars.
    names = names.str.replace(r"(\w+\.)+(?=\w+=)", "", regex=True).map(lambda x: fill(x, 32))
    figure = Figure(
        figsize=(8, 1.1 + 0.34 * names.str.count("\n").add(1).sum()), layout="constrained"
    )
    axis = figure.subplots()
    bars = axis.barh(names, rows["mean"], color="#9ecae1")
    whiskers = [rows["mean"] - rows["low"], rows["high"] - rows["mean"]]
    axis.errorbar(rows["mean"], names, xerr=whiskers, fmt="none", ecolor="black", capsize=3)
    axis.bar_label(bars, fmt="%.3f", label_type="center", fontsize=8)
    several = runs.merge(rows[rows["seeds"] > 1].assign(name=names), on=GROUP)
    axis.plot(several[score], several["name"], "o", color="#08519c")
    axis.invert_yaxis()
    axis.set_title("\n".join(fill(note, 70) for note in _caveats(runs)), fontsize=9)
    axis.set_xlabel(f"{score} (95 % interval over seeds, of a single seed over clips; dots: seeds)")
    with atomic_write(out) as part:
        figure.savefig(part, format="png", dpi=100, metadata={"Software": None})


def _write_between(path: Path, text: str) -> None:
    """Put `text` between the page's two marks; the rest of the page stays."""
    page = path.read_text(encoding="utf-8") if path.exists() else f"{BEGIN}\n{END}\n"
    if not 0 <= page.find(BEGIN) < page.find(END):
        raise UserError(
            f"{path} lacks the lines between which the tables belong", f"Add {BEGIN} and {END}"
        )
    before, after = page.partition(BEGIN)[0], page.partition(END)[2]
    with atomic_write(path) as part:
        part.write_text(f"{before}{BEGIN}\n\n{text}\n\n{END}{after}", encoding="utf-8")


def _github(table: pd.DataFrame) -> str:
    """Write a Markdown table without its empty columns; `weights` join the other changes."""
    table = table.copy()
    for name in table.select_dtypes("float"):
        table[name] = table[name].map("{:.3f}".format, na_action="ignore")
    table = table.astype(object).fillna("").astype(str)
    table["changes"] = (table["changes"] + " " + table.pop("weights")).str.strip()
    filled = [name for name in table if name in ("base", "row") or (table[name] != "").any()]
    names = [
        name.replace("kinds.", "").replace("sets.", "").replace(".mean_iou", "") for name in filled
    ]
    return table[filled].to_markdown(
        index=False, headers=names, disable_numparse=True, tablefmt="github"
    )
