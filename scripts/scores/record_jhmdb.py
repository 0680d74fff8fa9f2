"""Compute LoSh's gain on JHMDB from the kept samples, write gain.csv, and print it.

Usage: python scripts/scores/record_jhmdb.py [--keep]

With --keep, the experiments of docs/results.md that this clone has run are first added to
metrics/real_video/jhmdb_gain, in place of those with the same row and seed.
"""

import argparse
from pathlib import Path
from typing import Any

import pandas as pd
from scipy import stats

from losh.core.runtime.files import atomic_write
from losh.errors import UserError, friendly
from losh.evaluate.bootstrap import SAMPLE, paired_intervals, read_table
from losh.experiments.ablation.results import runs_of
from losh.experiments.runs import read_experiments, sample_table

FOLDER = Path(__file__).resolve().parents[2] / "metrics/real_video/jhmdb_gain"
_CLIPS, _PAIRS = "jhmdb_sentences", "jhmdb_pairs"
_SCORES = {
    "right_same_action": (_PAIRS, "sets.same_action.right_object"),
    "right_other_action": (_PAIRS, "sets.other_action.right_object"),
    "pairs_mean_iou": (_PAIRS, "mean_iou"),
    "mean_iou": (_CLIPS, "mean_iou"),
    "overall_iou": (_CLIPS, "overall_iou"),
    "map_all_queries": (_CLIPS, "map_all_queries"),
}
"""A column of the records -> its dataset, and its key in metrics/eval."""
_KEPT = [*SAMPLE, "intersection", "union", "right_object", "sources"]


def keep(folder: Path) -> None:
    """Add this clone's runs: the tuning's scores, and the test's scores and samples."""
    runs = runs_of(read_experiments(all_commits=True))
    runs = runs[runs["dataset"].isin([_CLIPS, _PAIRS]) & runs["row"].isin(["base", "all"])]
    for rev, of_run in [*runs.groupby("rev", sort=False)][::-1]:  # so that the newest stays
        run, by_dataset = of_run.iloc[0], of_run.set_index("dataset")
        line = {"row": run["row"], "seed": run["seed"], "changes": run["changes"]}
        line |= {name: by_dataset.loc[place] for name, place in _SCORES.items()}
        if "flow.model=dis" in run["changes"]:
            _add_line(folder / "tuning.csv", line, ["changes", "seed"])
        elif "test_pairs=2716" in run["changes"]:
            for dataset in (_CLIPS, _PAIRS):
                if (table := sample_table(dataset, str(rev))) is None:
                    raise UserError(f"DVC's cache lacks the samples of {rev}", "Run it again")
                with atomic_write(_file(folder, run["row"], run["seed"], dataset)) as part:
                    cut = table.filter(_KEPT)
                    cut.to_csv(part, index=False, float_format="%.10g", compression="xz")
            _add_line(folder / "runs.csv", line, ["row", "seed"])


def _file(folder: Path, row: str, seed: int, dataset: str) -> Path:
    return folder / "samples" / f"{row}_{seed}_{dataset}.csv.xz"


def _add_line(path: Path, line: dict[str, Any], keys: list[str]) -> None:
    table = pd.concat([*([pd.read_csv(path)] if path.exists() else []), pd.DataFrame([line])])
    with atomic_write(path) as part:
        table.drop_duplicates(keys, keep="last").sort_values(keys).to_csv(part, index=False)


def gain(folder: Path) -> pd.DataFrame:
    """Compare LoSh with its base in each score, by both tests of docs/experiments.md.

    mAP ranks all samples together, and so has no interval over videos.

    Raises:
        UserError: the rows have different seeds, or fewer than two.
    """
    runs = pd.read_csv(folder / "runs.csv").sort_values("seed")
    losh, base = (runs[runs["row"] == row] for row in ("all", "base"))
    if len(losh) < 2 or losh["seed"].tolist() != base["seed"].tolist():
        raise UserError(f"the runs of {folder} are not in pairs", "Run those of docs/results.md")
    intervals = {}
    for dataset in (_CLIPS, _PAIRS):
        ours, theirs = (
            pd.concat(
                [read_table(_file(folder, row, seed, dataset)) for seed in losh["seed"]],
                ignore_index=True,
            )
            for row in ("all", "base")
        )
        keys = [key for of, key in _SCORES.values() if of == dataset]
        intervals |= {(dataset, k): x for k, x in paired_intervals(ours, theirs, keys).items()}
    lines = []
    for name, place in _SCORES.items():
        low, high = intervals.get(place, (None, None))
        lines.append(
            {"score": name, "base": base[name].mean(), "losh": losh[name].mean()}
            | {"difference": losh[name].mean() - base[name].mean(), "low": low, "high": high}
            | {"p": stats.ttest_rel(losh[name], base[name]).pvalue}
        )
    return pd.DataFrame(lines).round(4)


def main() -> None:
    """Keep the runs if asked to, and write and print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keep", action="store_true")
    if parser.parse_args().keep:
        keep(FOLDER)
    table = gain(FOLDER)
    with atomic_write(FOLDER / "gain.csv") as part:
        table.to_csv(part, index=False)
    print(table.to_string(index=False))


if __name__ == "__main__":
    friendly(main)()
