"""Write metrics/default.json from the default's experiments, which docs/results.md lists.

Usage, with the default's data in data/: python scripts/scores/record_default.py

It holds what `losh ablation show` does not: the gain on other clips, each row against the default,
and how much of the long mask lies inside the short one.
"""

from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory
from typing import Any

import pandas as pd
from scipy import stats

from losh.core.media.stores import FrameStore
from losh.core.runtime.files import write_json
from losh.core.runtime.layout import DEFAULT_MODEL
from losh.core.runtime.machine import pick_device
from losh.data.clips.samples import build_samples, read_expressions
from losh.errors import UserError, friendly
from losh.evaluate.bootstrap import paired_intervals
from losh.evaluate.result_files import rounded
from losh.experiments.ablation.results import newest, runs_of
from losh.experiments.ablation.show import differences, read_samples
from losh.experiments.runs import cached_output, read_experiments
from losh.inference.factory import Options, load_segmenter
from losh.networks.losh.structures import FrameSizes, size_of

_NAME, _DATA = "moving_shapes", Path("data")


def _on_other_clips(runs: pd.DataFrame) -> dict[str, Any]:
    """Compare LoSh with its base where each seed has its own clips."""
    runs = runs[runs["changes"].str.contains(f"{_NAME}.seed=")].sort_values("seed")
    losh, base = (runs[runs["row"] == row] for row in ("all", "base"))
    if len(losh) < 2 or losh["seed"].tolist() != base["seed"].tolist():
        raise UserError("the runs on other clips are not in pairs", "Run those of docs/results.md")

    def samples(side: pd.DataFrame) -> pd.DataFrame:
        tables = ((run.seed, read_samples(run.rev, _NAME)) for run in side.itertuples())
        parts = [one.assign(video=f"{seed}/" + one["video"]) for seed, one in tables]
        return pd.concat(parts, ignore_index=True)

    over_clips = paired_intervals(samples(losh), samples(base), ["mean_iou"])["mean_iou"]
    over_runs = stats.ttest_rel(losh["mean_iou"], base["mean_iou"]).confidence_interval()
    return {
        "seeds": losh["seed"].tolist(),
        "losh": losh["mean_iou"].tolist(),
        "base": base["mean_iou"].tolist(),
        "over_clips": dict(zip(("low", "high"), over_clips, strict=True)),
        "over_runs": over_runs._asdict(),
    }


def _against_the_default(runs: pd.DataFrame) -> dict[str, dict[str, Any]]:
    """Return each row's differences; a row with another weight is named by that."""
    runs = runs[(runs["changes"] == "") & (runs["row"] != "base")].sort_values("seed")
    runs = runs.assign(row=runs["weights"].where(runs["weights"] != "", runs["row"]), weights="")
    found: dict[str, dict[str, Any]] = {row: {} for row in runs["row"]}
    for score in ("mean_iou", "stability"):
        for one in differences(runs, score, dict.fromkeys(found, "all"), read_samples).itertuples():
            found[one.row][score] = one.text
    for row, revs in runs.groupby("row")["rev"]:
        if row == "all" or "intersection" in row:
            found[row]["inside"] = [round(_share_inside(rev), 4) for rev in revs]
    return found


def _share_inside(rev: str) -> float:
    """Return the mean share of the long mask's pixels in the short mask, on the test samples.

    Both masks are of the query with the best mean score. Empty long masks do not count.
    """
    store, shares = FrameStore(_DATA / "frames" / _NAME), []
    samples, _ = build_samples(store, read_expressions(_DATA / f"short_text/{_NAME}.csv"), False)
    with TemporaryDirectory() as folder:
        (file := Path(folder, DEFAULT_MODEL.name)).write_bytes(
            cached_output(DEFAULT_MODEL, rev) or b""
        )
        predictor = load_segmenter(file, pick_device(), Options("a2d", rule="mean")).predictor
    for batch, predictions in predictor.windows(samples, _DATA, best_only=True):
        for (clip, _), prediction in zip(batch.samples(), predictions, strict=True):
            size = size_of(clip.frames.shape[1:3])
            sizes = FrameSizes(size_of(batch.clips.frames.shape[-2:]), size, size)
            long, short = predictor.stream_masks([x[0] for x in prediction.logits], sizes, "a2d")
            if long.any():
                shares.append(short[long].mean())
    return fmean(shares)


def main() -> None:
    """Read the experiments of this clone, and write the record."""
    runs = newest(runs_of(read_experiments(all_commits=True)))
    runs = runs[runs["dataset"] == _NAME]
    record = {"other_clips": _on_other_clips(runs), "rows": _against_the_default(runs)}
    write_json(Path("metrics/default.json"), rounded(record))


if __name__ == "__main__":
    friendly(main)()
