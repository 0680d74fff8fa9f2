"""Train on real clips with RAFT's flow, with zero flow, and without the consistency loss.

    python scripts/scores/check_consistency.py JHMDB [--raft CHECKPOINT]

The model is that of fit_real_clips.py. It trains on clips of JHMDB's dev half, and is measured on
clips of other source videos of that half, always along RAFT's flow. It writes
metrics/real_video/consistency.json. The same command resumes a stopped run.
"""

import argparse
from contextlib import chdir
from pathlib import Path
from typing import Any

import fit_real_clips as fit
import numpy as np
import pandas as pd
import small_runs as runs
from PIL import Image

from losh.core.media.stores import FlowStore, FrameStore
from losh.core.params import Params
from losh.core.runtime.files import quoted, write_json
from losh.core.runtime.hashes import sha256_of
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.machine import keep_freed_memory
from losh.data.clips.pairing import source_of
from losh.data.datasets.published.jhmdb_sentences import PERSON, Reader, part_of
from losh.data.flow.compute import write_fields
from losh.errors import UserError, friendly
from losh.experiments.ablation.gradient_shares import shares
from losh.inference.predictor import Predictor
from losh.networks.losh.structures import FrameSizes

HELD_OUT = "held_out"
CLIPS = {fit.NAME: ("fit", 80), HELD_OUT: ("validation", 40)}
"""Dataset -> its part of JHMDB's dev half, and its number of clips."""
VARIANTS = ("raft", "zero_flow", "no_loss")
BATCH_SIZES = (1, 2, 12)
"""At which the gradient is measured: this training's, and those of LoSh's recipes for A2D."""
STEPS, SIDE = 240, 128


def _write_clips(jhmdb: Path, sources: Path) -> None:
    """Write datasets of kind `folder`: the three middle frames of evenly chosen clips."""
    if missing := Reader.layout.missing(jhmdb):
        raise UserError(f"{jhmdb} lacks {missing[0]}", "Name the folder of JHMDB-Sentences")
    reader = Reader("jhmdb_sentences", "jhmdb_sentences", jhmdb)
    sentences = {one.video: one.text for one in reader.expressions()}
    for name, (part, count) in CLIPS.items():
        videos = [video for video in sorted(sentences) if part_of(source_of(video)) == part]
        out, rows = sources / name, []
        for clip, video in enumerate(videos[:: max(1, len(videos) // count)][:count]):
            source, middle = reader.clip(video), reader.usable_frames(video) // 2
            frames = [frame for frame, _ in reader.frames(source)]
            for folder in ("videos", "masks"):
                (out / folder / str(clip)).mkdir(parents=True, exist_ok=True)
            for t in (middle - 1, middle, middle + 1):
                Image.fromarray(frames[t]).save(out / f"videos/{clip}/{t}.png")
                if t == middle or name == HELD_OUT:
                    mask = reader.masks(source, t)[PERSON].astype(np.uint8)
                    Image.fromarray(mask).save(out / f"masks/{clip}/{t}.png")
            # The held-out clips need flow too, which only the split train gets.
            rows.append((clip, sentences[video], "train", PERSON))
        table = pd.DataFrame(rows, columns=["video", "expression", "split", "object"])
        table.to_csv(out / "expressions.csv", index=False)


def _zero_the_flow(folder: Path) -> None:
    store = FlowStore(folder)
    for video, row in store.videos.items():
        zeros = np.zeros((2, row["height"], row["width"]), np.int16)
        path = folder / f"{quoted(video)}.h5"
        write_fields(path, dict.fromkeys(map(tuple, row["pairs"]), zeros))
        row["sha256"] = sha256_of(path)
    write_json(folder / "index.json", store.index)


def _measure(predictor: Predictor, params: Params) -> dict[str, Any]:
    """Measure features and masks of the held-out clips; stability is that of the scores' table."""
    batch = fit.load_clips(predictor, HELD_OUT, training=True)
    output = predictor.run(batch.clips, batch.long, batch.short)
    store, best = FrameStore(runs.DATA / "frames" / HELD_OUT), predictor.predictions(output, True)
    ious = np.zeros((len(best), 3))
    for i, (clip, sample) in enumerate(batch.samples()):
        for t in range(3):
            truth = store.masks(sample.video, t)[PERSON]
            sizes = FrameSizes(output.video.size, tuple(clip.frames.shape[1:3]), truth.shape)
            mask = predictor.masks(best[i], t, sizes, "a2d")[0]
            ious[i, t] = (mask & truth).sum() / (mask | truth).sum()
    scores = {"mean_iou": ious.mean(), "stability": 1 - np.abs(np.diff(ious)).mean()}
    return {"clips": len(ious)} | scores | fit.measure_features(predictor.model, batch, params)


def _share(params: Params, model: Path, batch_size: int) -> float:
    """Return the consistency loss's share of the backbone's gradient, on training clips."""
    train = params.train.model_copy(update={"batch_size": batch_size})
    table = shares(params.model_copy(update={"train": train}), model, batches=36 // batch_size)
    return table["backbone", "share"]["consistency"]


@friendly
def main() -> None:
    """Train the variants, and write an entry for each."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("jhmdb", type=Path, help="the folder of JHMDB-Sentences")
    parser.add_argument("--raft", default="things", help="RAFT-small's weights: flow.checkpoint")
    parser.add_argument("--steps", type=int, default=STEPS)
    parser.add_argument("--variants", nargs="+", choices=VARIANTS, default=VARIANTS)
    default = runs.ROOT / "metrics/real_video/consistency.json"
    parser.add_argument("--out", type=Path, default=default)
    options = parser.parse_args()
    work, out = SCRATCH / "check_consistency", options.out.resolve()
    changes = [
        fit.for_a_cpu("mttr", options.raft, options.steps, SIDE),
        {
            "datasets": {name: {"kind": "folder"} for name in CLIPS},
            "flow": {"short_side": 160, "iterations": 8},
            # Ten times the recipe's rate: the features would hardly move in so few steps.
            "train": {"backbone_learning_rate": 1e-4},
        },
    ]
    keep_freed_memory()
    _write_clips(options.jhmdb, work / runs.DATA / "sources")
    with chdir(work):
        params = runs.recipe_params(fit.RECIPES["mttr"], *changes)
        off = {"train": {"losses": {"consistency": 0.0}}}
        without = runs.recipe_params(fit.RECIPES["mttr"], *changes, off)
        runs.prepare_dataset(params, HELD_OUT)
        for variant in options.variants:
            runs.prepare_dataset(params, fit.NAME)
            if variant == "zero_flow":
                _zero_the_flow(runs.DATA / "flow" / fit.NAME)
            model = runs.train_model(without if variant == "no_loss" else params, variant)
            entry = {"steps": options.steps} | _measure(runs.predictor_of(model, params), params)
            if variant == "raft":
                entry["gradient_share"] = {str(n): _share(params, model, n) for n in BATCH_SIZES}
            runs.record(out, variant, entry)


if __name__ == "__main__":
    main()
