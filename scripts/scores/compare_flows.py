"""Compare methods of optical flow on MovingShapes and on JHMDB's dev half.

    python scripts/scores/compare_flows.py JHMDB [--raft CHECKPOINT]

Each method runs through the stage's code, in this process, on one frame pair of each of a seeded
sample of training clips. Sizes and RAFT's iterations are those of the default and of
losh_jhmdb_dinov2. It writes metrics/real_video/flow_methods.json.
"""

import argparse
import os
import random
import time
from contextlib import chdir
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import cv2
import small_runs as runs
import torch

from losh.core.params import FlowParams
from losh.core.runtime.files import quoted, read_json, write_json
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.machine import keep_freed_memory
from losh.data.download.prepare import download
from losh.data.flow.compute import compute_flow
from losh.data.flow.quality import write_flow_metrics
from losh.data.frames import extract_frames
from losh.errors import friendly

RECIPES = {"moving_shapes": "moving_shapes_losh", "jhmdb_sentences": "losh_jhmdb_dinov2_dev"}


def methods(original: str) -> dict[str, dict[str, Any]]:
    """Return each row's changes of the section flow; `original` names RAFT-small's own weights."""
    return {
        "raft_ours": {"checkpoint": "embedded"},
        "raft_ours_12": {"checkpoint": "embedded", "iterations": 12},
        "raft_original": {"checkpoint": original},
        "raft_original_12": {"checkpoint": original, "iterations": 12},
        "dis": {"model": "dis"},
        "farneback": {"model": "farneback"},
    }


def write_sample(frames: Path, out: Path, count: int) -> None:
    """Link `count` training clips into `out`, each with an annotated frame and the one before."""
    index, videos = read_json(frames / "index.json", "dvc repro"), {}
    for video, row in sorted(index["videos"].items()):
        usable = [t for t in row["annotated"] if t - 1 in row["stored"]]
        if row["split"] == "train" and usable:
            t = usable[len(usable) // 2]
            videos[video] = row | {"annotated": [t], "stored": [t - 1, t]}
    chosen = random.Random(0).sample([*videos], min(count, len(videos)))
    write_json(out / "index.json", index | {"videos": {video: videos[video] for video in chosen}})
    for file in (f"{quoted(video)}.zip" for video in chosen):
        (out / file).symlink_to((frames / file).resolve())


def measure(name: str, dataset: object, flow: FlowParams, count: int) -> dict[str, float]:
    """Return the stage's metrics of `count` pairs, and its CPU seconds for a pair, both ways."""
    for clips in (1, count):  # the first run loads the method
        with TemporaryDirectory() as folder:
            root = Path(folder)
            write_sample(runs.DATA / "frames" / name, root / "frames" / name, clips)
            start = time.process_time()
            index = compute_flow(root / "frames" / name, root / "flow" / name, flow, root)
            seconds = (time.process_time() - start) / len(index["videos"])
            write_flow_metrics(name, root, root, dataset)
            found = read_json(root / name / "flow.json", "dvc repro")["flow"][name]
    return found | {"cpu_seconds": seconds}


@friendly
def main() -> None:
    """Prepare both datasets, and write an entry for each."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("jhmdb", type=Path, help="the folder of JHMDB-Sentences")
    parser.add_argument("--raft", default="things", help="RAFT-small's weights: flow.checkpoint")
    parser.add_argument("--pairs", type=int, default=48, help="of each dataset; at most 64 count")
    default = runs.ROOT / "metrics/real_video/flow_methods.json"
    parser.add_argument("--out", type=Path, default=default)
    options = parser.parse_args()
    original = str(Path(options.raft).resolve()) if Path(options.raft).is_file() else options.raft
    os.environ["LOSH_JHMDB_SENTENCES"] = str(options.jhmdb.resolve())
    work, out = SCRATCH / "compare_flows", options.out.resolve()
    # The clock sees this process alone, and waiting threads would add to its time.
    os.environ.update(LOSH_WORKERS="0", LOSH_CLUSTER="", LOSH_DEVICE="cpu")
    cv2.setNumThreads(1)
    torch.set_num_threads(1)
    keep_freed_memory()
    work.mkdir(parents=True, exist_ok=True)
    with chdir(work):
        for name, recipe in RECIPES.items():
            params = runs.recipe_params(recipe)
            dataset = params.datasets[name]
            raw, frames = runs.DATA / "raw" / name, runs.DATA / "frames" / name
            if not (frames / "index.json").exists():
                download(name, dataset, raw)
                extract_frames(raw, frames, params.frames)
            flows = {k: params.flow.model_copy(update=x) for k, x in methods(original).items()}
            rows = {row: measure(name, dataset, flow, options.pairs) for row, flow in flows.items()}
            runs.record(out, name, rows)


if __name__ == "__main__":
    main()
