"""The paper's ablation for LoSh over objects, on the val splits, with paired intervals.

    losh recipe losh_objects && dvc repro train_data
    python scripts/scores/ablate_objects.py --seeds 0 1 2 --tracks tracks.jsonl.gz \\
        -S objects.layouts=0.2

`losh ablation` runs the same rows as DVC experiments. This script starts Python once,
scores no test split, and adds the tracks. A finished run is kept in scratch/ablate_objects.
score_tracks.py says how to make tracks.jsonl.gz.
"""

import argparse
import copy
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import score_tracks
from scipy.stats import ttest_1samp

from losh.core.configuration import check_params, parse_yaml, read_yaml
from losh.core.params import Params
from losh.core.reuse.cache_key import cache_key
from losh.core.reuse.code import TOOL
from losh.core.runtime.files import atomic_write
from losh.core.runtime.hashes import fingerprint
from losh.core.runtime.layout import SCRATCH
from losh.evaluate.bootstrap import drawn_sums, percentile_interval
from losh.experiments.ablation.rows import SWITCHES
from losh.networks.pretrained.weights import find_weights
from losh.train.training import train
from losh.video_tool.chooser.files import load_chooser
from losh.video_tool.chooser.scenes import MIN_IOU, SceneStore
from losh.video_tool.chooser.words import WordVectors
from losh.video_tool.evaluate.boxes import BoxScorer

ROWS = {
    "base": ((), None),
    "short stream": (("short_stream",), "base"),
    "without cross-attention": (("short_stream", "intersection"), "LoSh"),
    "without intersection": (("short_stream", "cross_attention"), "LoSh"),
    "LoSh": (("short_stream", "cross_attention", "intersection"), "base"),
}
"""Row -> the parts that are on, and the row that it is compared with."""
DATA = Path("data")


def params_of(values: dict[str, Any], changes: dict[str, Any]) -> Params:
    """Return the parameters with changes by dotted key."""
    values = copy.deepcopy(values)
    for key, value in changes.items():
        *path, name = key.split(".")
        section = values
        for part in path:
            section = section[part]
        section[name] = value
    return check_params(values)


@cache
def _store(name: str) -> SceneStore:
    return SceneStore(DATA, name)


@cache
def _vectors(encoder: str) -> WordVectors:
    return WordVectors(find_weights(encoder))


_tracks = cache(score_tracks.read_tracks)


def run(params: Params, tracks: Path | None) -> pd.DataFrame:
    """Train one model; return how many sentences are right, by column and image or video."""
    code = [
        cache_key(stage, "", params.by_section(), [TOOL]).files for stage in ("train", "evaluate")
    ]
    mark = fingerprint(code, params.by_section(), (DATA / "train_data.json").read_text(), tracks)
    folder = SCRATCH / "ablate_objects" / mark
    if not (folder / "scores.csv").exists():
        train(params, folder, folder)
        model, vectors = (
            load_chooser(folder / "model.safetensors")[0],
            _vectors(params.model.text_encoder),
        )
        rows = []
        for name in params.datasets:
            store = _store(name)
            vectors.known |= store.words
            scorer = BoxScorer(model, vectors, store, params.evaluate.rule)
            val = [one for one in store.sentences if one.split == "val"]
            seen = [one for one in val if one.scene.regions is not None]
            for column, sentences, detected in ((name, val, False), ("photos", seen, True)):
                scored = scorer.score(sentences, detected).rows if sentences else []
                rows += [(column, row.video, (row.box_iou or 0) >= MIN_IOU) for row in scored]
        if tracks:
            table = score_tracks.score(model, vectors, _tracks(tracks, "val"))
            rows += [("motion", row.video, row.right) for row in table.itertuples() if row.motion]
        sums = pd.DataFrame(rows, columns=["column", "video", "right"]).groupby(["column", "video"])
        with atomic_write(folder / "scores.csv") as part:
            sums["right"].agg(right="sum", sentences="count").to_csv(part)
    return pd.read_csv(folder / "scores.csv")


def compare(runs: pd.DataFrame) -> pd.DataFrame:
    """Return each row's accuracy, and its difference to another row with two kinds of noise.

    `low` and `high` bound the mean difference over images (paired bootstrap); `p` is the paired
    t-test over seeds.
    """
    lines = []
    for column, part in runs.groupby("column", sort=False):
        sentences = part.groupby("video")["sentences"].first()
        right = {
            row: x.pivot(index="video", columns="seed", values="right")
            for row, x in part.groupby("row")
        }
        for row, (_, other) in ROWS.items():
            by_seed = right[row].sum() / sentences.sum()
            line = {"column": column, "sentences": sentences.sum(), "row": row}
            line |= {"accuracy": by_seed.mean(), **by_seed.add_prefix("seed_")}
            if other:
                gains = right[row] - right[other]
                drawn = drawn_sums(np.stack([gains.mean(axis=1), sentences], 1))
                low, high = percentile_interval(drawn[:, 0] / drawn[:, 1])
                line |= {"against": other, "difference": gains.sum().mean() / sentences.sum()}
                line |= {"low": low, "high": high, "p": ttest_1samp(gains.sum(), 0).pvalue}
            lines.append(line)
    return pd.DataFrame(lines).round(4)


def main() -> None:
    """Run every row with every seed, and write the table."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--seeds", type=int, nargs="+", default=[0, 1, 2])
    parser.add_argument("--tracks", type=Path, help="VID-Sentence's, for the column motion")
    parser.add_argument("-S", dest="changes", action="append", default=[], metavar="KEY=VALUE")
    parser.add_argument("--out", type=Path, default=Path("metrics/objects/ablation.csv"))
    options = parser.parse_args()
    values = read_yaml(Path("params.yaml"))
    changes = {
        key: parse_yaml(value) for key, _, value in (x.partition("=") for x in options.changes)
    }
    weight, runs = values["train"]["losses"]["intersection"], []
    for seed in options.seeds:
        for row, (parts, _) in ROWS.items():
            switches: dict[str, Any] = {
                SWITCHES[p]: p in parts for p in ("short_stream", "cross_attention")
            }
            switches |= {
                SWITCHES["intersection"]: weight * ("intersection" in parts),
                "train.seed": seed,
            }
            scores = run(params_of(values, changes | switches), options.tracks)
            runs.append(scores.assign(row=row, seed=seed))
    table = compare(pd.concat(runs))
    with atomic_write(options.out) as part:
        table.to_csv(part, index=False)
    print(table.to_string(index=False))


if __name__ == "__main__":
    main()
