"""Score each rule of losh_sam2, and the oracle, on the stored candidates of annotated frames.

Usage, after `dvc repro`: python scripts/scores/score_rules.py DATASET > rules.csv

The oracle takes the candidate with the highest IoU in each frame. No network runs. A trained
chooser has only the rule long_short.
"""

import sys
from collections import defaultdict
from pathlib import Path

import numpy as np
import pandas as pd
import typer

from losh.core.media.masks import areas_of, iou
from losh.core.media.overlap import a2d_scores
from losh.core.media.stores import FrameStore
from losh.core.runtime.files import quoted, read_json
from losh.data.clips.pairing import source_of
from losh.data.clips.samples import build_samples, read_expressions
from losh.data.datasets.published.jhmdb_sentences import part_of
from losh.evaluate.average_precision import Queries, average_precision
from losh.inference.segmenter import frame_of
from losh.video_tool.candidates.candidate import FoundObject
from losh.video_tool.candidates.rules import CUES, choose
from losh.video_tool.candidates.stored import read_candidates


def main(dataset: str, data: Path = Path("data")) -> None:
    """Print a row per rule as CSV; for jhmdb_sentences also those of its test half."""
    store = FrameStore(data / "frames" / dataset)
    expressions = read_expressions(data / "short_text" / f"{dataset}.csv")
    samples, _ = build_samples(store, expressions, train=False)
    index = read_json(data / "candidates" / dataset / "index.json", "dvc repro")
    rules = [rule for rule in CUES if rule == "long_short" or "chooser" not in index]
    results = defaultdict(list)
    for sample in sorted(samples, key=lambda sample: sample.sample_id):
        file = data / "candidates" / dataset / f"{quoted(sample.video)}.json.gz"
        candidates = read_candidates(file)[sample.long]
        truth = store.masks(sample.video, frame_of(sample))[sample.instance]
        t = store.videos[sample.video]["stored"].index(frame_of(sample))
        is_test = dataset == "jhmdb_sentences" and part_of(source_of(sample.video)) == "test"
        chosen = {str(rule): choose(candidates, sample.long, rule) for rule in rules}
        for rule, allowed in (chosen | {"oracle": candidates}).items():
            found = [FoundObject(one.score, [m] if (m := one.masks[t]) else []) for one in allowed]
            scored = [
                (areas_of(one.mask(truth.shape), truth), one.score)
                for one in found or [FoundObject(0.0, [])]
            ]
            for part in ("all", "test") if is_test else ("all",):
                results[part, rule].append(max(scored, key=lambda one: float(iou(*one[0]))))
    rows = []
    for (part, rule), best in results.items():
        queries = [Queries(np.array([score]), np.array([iou(*areas)])) for areas, score in best]
        row = {"part": part, "rule": rule, "samples": len(best)}
        row["map"] = average_precision(queries)["map_best_query"]
        rows.append(row | a2d_scores([areas for areas, _ in best]))
    pd.DataFrame(rows).sort_values("part", kind="stable").round(4).to_csv(sys.stdout, index=False)


if __name__ == "__main__":
    typer.run(main)
