"""Compare the predictions of losh_sam2 in two checkouts: CPU seconds, J&F and peak memory.

Usage: python scripts/benchmark_predict.py DATASET OTHER [--videos parkour,dog] [--count 32]

DATASET is Refer-DAVIS17 as published, and OTHER the root of another checkout. That runs with its
defaults, and this one in float32 and in bfloat16. Three processes take turns, video by video, with
the first annotator's sentences. Each has masked one picture before, to load its networks.
"""

import json
import os
import resource
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from time import process_time
from typing import Any

import numpy as np
import typer
from PIL import Image

SENTENCES = "davis_text_annotations/Davis17_annot1.txt"


def main(
    dataset: Path, other: Path, videos: str = "", count: int = 1000, chooser: str = ""
) -> None:
    """Print the results as JSON. `chooser` is this checkout's zero_shot.chooser."""
    dataset, this = dataset.resolve(), Path(__file__).resolve().parents[1]
    names = videos.split(",") if videos else sorted(_sentences(dataset))
    keys = {"chooser": chooser} if chooser else {}
    runs: dict[str, tuple[Path, dict[str, str]]] = {"other": (other.resolve(), {})}
    runs |= {name: (this, keys | {"precision": name}) for name in ("fp32", "bf16")}
    rows: dict[str, dict[str, Any]] = {name: {} for name in runs}
    with ExitStack() as stack:
        workers = {}
        for name, (root, section) in runs.items():
            folder = stack.enter_context(TemporaryDirectory())
            if section:
                Path(folder, "params.yaml").write_text(json.dumps({"zero_shot": section}))
            process = subprocess.Popen(
                [sys.executable, Path(__file__).resolve(), "--worker", dataset, str(count)],
                cwd=folder,
                env=os.environ | {"PYTHONPATH": str(root / "src")},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
            )
            workers[name] = stack.enter_context(process)
        for video in names:
            for name, worker in workers.items():
                assert worker.stdin and worker.stdout
                print(video, file=worker.stdin, flush=True)
                rows[name][video] = json.loads(worker.stdout.readline())
    print(json.dumps({name: _summary(rows[name], rows["other"]) for name in runs}, indent=2))


def _summary(videos: dict[str, Any], others: dict[str, Any]) -> dict[str, Any]:
    own, other = (sum(row["cpu_seconds"] for row in rows.values()) for rows in (videos, others))
    return {
        "time_ratio": round(own / other, 2),
        "j_and_f": round(float(np.mean([x for row in videos.values() for x in row["j_and_f"]])), 4),
        "videos": videos,
    }


def _sentences(dataset: Path) -> dict[str, dict[int, str]]:
    found: dict[str, dict[int, str]] = {}
    for line in (dataset / SENTENCES).read_text(errors="replace").splitlines():
        video, number, sentence = line.split(maxsplit=2)
        found.setdefault(video, {})[int(number)] = sentence.strip('" ')
    return found


def work(dataset: Path, count: int) -> None:
    """Answer each video's name on stdin with a line of JSON."""
    import losh
    from losh.core.runtime.machine import keep_freed_memory
    from losh.evaluate.davis import j_and_f

    keep_freed_memory()  # as `losh predict` does
    model = losh.load("losh_sam2", device="cpu")
    for i, video in enumerate(map(str.strip, sys.stdin)):
        images, labels = (
            np.stack([np.array(Image.open(file)) for file in sorted(folder.iterdir())[:count]])
            for kind in ("JPEGImages", "Annotations*")
            for folder in sorted(dataset.glob(f"DAVIS/{kind}/480p/{video}"))[:1]
        )
        sentences = _sentences(dataset)[video]
        if i == 0:
            model.segment(images[:1], "a person")
        start = process_time()
        masks = model.segment(images, [*sentences.values()])
        seconds = process_time() - start
        scores = [
            round(float(np.mean([*map(j_and_f, found, labels == number)])), 4)
            for number, found in zip(sentences, masks, strict=True)
        ]
        peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024
        row = {"frames": len(images), "cpu_seconds": round(seconds, 1), "peak_megabytes": peak}
        print(json.dumps(row | {"j_and_f": scores}), flush=True)


if __name__ == "__main__":
    if sys.argv[1:2] == ["--worker"]:
        work(Path(sys.argv[2]), int(sys.argv[3]))
    else:
        typer.run(main)
