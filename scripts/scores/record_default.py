"""Write metrics/default.json from the default's experiments, which metrics/README.md lists.

Usage, with the default's data in data/: python scripts/scores/record_default.py

It holds what `losh ablation show` does not: the gain on other clips, each row against the default,
how much of the long mask lies inside the short one, and the augmentation's and the base's scores
by epochs.
A part of the record stays as it is if this clone has none of its runs; the script says which.
"""

import json
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory
from typing import Any

import pandas as pd
from scipy import stats

from losh.core.media.stores import FrameStore
from losh.core.runtime.files import read_json, write_json
from losh.core.runtime.layout import DEFAULT_MODEL
from losh.core.runtime.machine import pick_device
from losh.data.clips.samples import build_samples, read_expressions
from losh.data.moving_shapes.scene import Shape
from losh.data.moving_shapes.truth import Meaning, Noun, Truth, is_true_of, read_truth
from losh.errors import UserError, friendly
from losh.evaluate.bootstrap import paired_intervals
from losh.evaluate.result_files import rounded
from losh.experiments.ablation.comparison import differences
from losh.experiments.ablation.results import newest, runs_of
from losh.experiments.ablation.show import read_samples
from losh.experiments.runs import cached_output, read_experiments
from losh.inference.factory import load_segmenter
from losh.inference.options import Options
from losh.networks.losh.structures import FrameSizes, size_of
from losh.short_text.shorten import folded

_NAME, _DATA = "moving_shapes", Path("data")
_OTHER_CLIPS = f"{_NAME}.seed="
"""What the `changes` of a run hold if it has other clips than the default."""
_EPOCHS = "sgmg.epochs"


def _on_other_clips(runs: pd.DataFrame) -> dict[str, Any]:
    """Compare LoSh with its base where each seed has its own clips."""
    losh, base = samples_of_other_clips(runs)
    is_long = _is_long(losh)
    ours, theirs = (always_right(side[side["shares_action"]]) for side in (losh, base))
    return {
        "seeds": losh["seed"].unique().tolist(),
        **_compared(losh, base),
        "long": _compared(losh[is_long], base[is_long]),
        "already_short": _compared(losh[~is_long], base[~is_long]),
        "shared_action": {
            "sentences": len(ours),
            "both_right": int((ours & theirs).sum()),
            "only_losh_right": int((ours & ~theirs).sum()),
            "only_base_right": int((theirs & ~ours).sum()),
        },
    }


def _is_long(samples: pd.DataFrame) -> pd.Series:
    return samples["text"].map(folded) != samples["short_text"].map(folded)


def samples_of_other_clips(runs: pd.DataFrame) -> list[pd.DataFrame]:
    """Return LoSh's and the base's scored samples, row by row the same, with `seed` and `rev`."""
    runs = runs[runs["changes"].str.contains(_OTHER_CLIPS) & ~_has_other_epochs(runs)]
    runs = runs.sort_values("seed")
    losh, base = (runs[runs["row"] == row] for row in ("all", "base"))
    if len(losh) < 2 or losh["seed"].tolist() != base["seed"].tolist():
        raise UserError(
            "the runs on other clips are not in pairs", "Run those of metrics/README.md"
        )
    return [pd.concat(map(_samples, side.itertuples()), ignore_index=True) for side in (losh, base)]


def _has_other_epochs(runs: pd.DataFrame) -> pd.Series:
    return runs["changes"].str.contains(f"{_EPOCHS}=")


def _samples(run: Any) -> pd.DataFrame:
    table = read_samples(run.rev, _NAME)
    index = json.loads(cached_output(_DATA / f"frames/{_NAME}/index.json", run.rev) or b"")
    truths = {video: read_truth(scene) for video, scene in index["scenes"].items()}
    shares = [bool(same_action(truths[row.video], row)) for row in table.itertuples()]
    names = f"{run.seed}/" + table["video"]
    return table.assign(video=names, seed=run.seed, rev=run.rev, shares_action=shares)


def same_action(truth: Truth, sample: Any) -> list[Shape]:
    """Return the other objects that do the action which a sample's sentence names, if any."""
    motion = truth.meanings[int(sample.expression_id)].motion
    others = (one for one in truth.scene.shapes if motion and one.instance != sample.instance)
    return [x for x in others if is_true_of(truth.scene, x, Meaning(Noun(x.look.shape), motion))]


def always_right(samples: pd.DataFrame) -> pd.Series:
    """Return for each sentence whether its IoU is above 0.5 in every scored frame."""
    return samples.groupby(["video", "expression_id"])["iou"].min() > 0.5


def _compared(losh: pd.DataFrame, base: pd.DataFrame) -> dict[str, Any]:
    ours, theirs = (side.groupby("seed")["iou"].mean() for side in (losh, base))
    over_clips = paired_intervals(losh, base, ["mean_iou"])["mean_iou"]
    return {
        "sentences": len(always_right(losh)),
        "losh": ours.round(4).tolist(),
        "base": theirs.round(4).tolist(),
        "over_clips": dict(zip(("low", "high"), over_clips, strict=True)),
        "over_runs": _t_interval(ours, theirs),
    }


def _t_interval(ours: Any, theirs: Any) -> dict[str, float]:
    return stats.ttest_rel(ours, theirs).confidence_interval()._asdict()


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


def _augmentation(
    runs: pd.DataFrame, params: dict[str, dict[str, Any]], others: dict[str, Any]
) -> dict[str, Any]:
    """Return its mean IoUs by seed: at each rate, and by epochs on other clips' long sentences.

    Args:
        runs: of the row `augmentation`.
        params: the parameters of each `rev`.
        others: the record of LoSh and its base on other clips.

    Raises:
        UserError: a rate lacks a seed, or the runs on other clips lack the best rate.
    """
    runs = runs.sort_values("seed")
    runs = runs.assign(rate=[params[rev]["train.learning_rate"] for rev in runs["rev"]])
    is_other = runs["changes"].str.contains(_OTHER_CLIPS)
    by_rate, other = runs[~is_other].groupby("rate"), runs[is_other]
    if by_rate["seed"].agg(tuple).nunique() != 1:
        raise UserError("the augmentation's rates lack seeds", "Run those of metrics/README.md")
    if {*other["rate"]} != {best := by_rate["mean_iou"].mean().idxmax()}:
        raise UserError(f"the augmentation is best at the rate {best}", "Run other clips with it")
    return {
        "rates": {str(rate): one["mean_iou"].tolist() for rate, one in by_rate},
        "long": _by_epochs(other, params, others),
    }


def _by_epochs(
    runs: pd.DataFrame, params: dict[str, dict[str, Any]], others: dict[str, Any]
) -> dict[str, Any]:
    epochs = runs["rev"].map(lambda rev: params[rev][_EPOCHS])
    return {str(n): _beside(one.sort_values("seed"), others) for n, one in runs.groupby(epochs)}


def _beside(runs: pd.DataFrame, others: dict[str, Any]) -> dict[str, Any]:
    """Compare runs with the recorded base and LoSh on long sentences, by paired t intervals."""
    samples = pd.concat(map(_samples, runs.itertuples()), ignore_index=True)
    long, theirs = samples[_is_long(samples)], others["long"]
    if runs["seed"].tolist() != others["seeds"] or len(always_right(long)) != theirs["sentences"]:
        raise UserError("these runs have other clips than LoSh", "See metrics/README.md")
    ours = long.groupby("seed")["iou"].mean().round(4)
    minus = {
        row: {"difference": (ours - theirs[row]).mean()} | _t_interval(ours, theirs[row])
        for row in ("base", "losh")
    }
    return {"mean_iou": ours.tolist(), "minus": minus}


def main() -> None:
    """Read the experiments of this clone, and write the parts of the record that they give.

    Raises:
        UserError: they give no part, or the runs of a part are incomplete.
    """
    experiments = read_experiments(all_commits=True)
    runs = newest(runs_of(experiments))
    runs = runs[runs["dataset"] == _NAME]
    augmented, runs = runs[runs["row"] == "augmentation"], runs[runs["row"] != "augmentation"]
    longer, runs = runs[_has_other_epochs(runs)], runs[~_has_other_epochs(runs)]
    longer = longer[(longer["row"] == "base") & longer["changes"].str.contains(_OTHER_CLIPS)]
    record = read_json(path := Path("metrics/default.json"), "git checkout")
    parts = {}
    if runs["changes"].str.contains(_OTHER_CLIPS).any():
        parts["other_clips"] = _on_other_clips(runs)
    if ((runs["changes"] == "") & (runs["row"] != "base")).any():
        parts["rows"] = _against_the_default(runs)
    params, others = {run.rev: run.params for run in experiments}, (record | parts)["other_clips"]
    if len(augmented):
        parts["augmentation"] = _augmentation(augmented, params, others)
    if len(longer):
        parts["base_by_epochs"] = _by_epochs(longer, params, others)
    if not parts:
        raise UserError(f"this clone has no runs for {path}", "Run those of metrics/README.md")
    write_json(path, rounded(record | parts))
    for part in record | parts:
        print(f"{part}: {'written' if part in parts else 'kept, since its runs are not here'}")


if __name__ == "__main__":
    friendly(main)()
