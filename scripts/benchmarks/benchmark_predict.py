"""Compare the default model, losh_sam2, in two checkouts: CPU seconds, peak memory and masks.

    python scripts/benchmarks/benchmark_predict.py DATASET OTHER --videos parkour,dog --count 32
    python scripts/benchmarks/benchmark_predict.py OTHER --clip shelf.mp4 400 \\
        "the left bottle" "a red bottle"
    python scripts/benchmarks/benchmark_predict.py OTHER --box street.mp4 100 7

OTHER is the root of another checkout. DATASET is Refer-DAVIS17 as published; its videos get the
first annotator's sentences, and J&F. `--box` follows one track of street.tracks.json.gz, which
holds {"tracks": {ID: {"boxes": {FRAME: [x, y, width, height]}}}}, from its first frame on. The
first box that lies wholly in the picture is the prompt. `on_object` is the share of the track's
frames in which most of the mask lies in the true box.

Two processes take turns, case by case, and each case is printed as a line of JSON. Both have masked
one picture before, to load their networks. Peak memory is that of all cases so far. `least_iou`
compares the two checkouts' masks, in the frame and sentence where they differ most.
"""

import argparse
import gzip
import json
import os
import resource
import subprocess
import sys
from contextlib import ExitStack
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from time import process_time
from typing import Any

import numpy as np
from PIL import Image

Case = dict[str, Any]
"""`clip`, `count`, and either `track` or `sentences`; of DAVIS also `truth` and `objects`."""


def main() -> None:
    """Print each case's results, and at the end the ratio of all times."""
    from losh.core.media.masks import mask_iou

    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("dataset", type=Path, nargs="?")
    parser.add_argument("other", type=Path)
    parser.add_argument("--videos", default="", help="of DATASET, with commas; default: all")
    parser.add_argument("--count", type=int, default=1000, help="most frames of each of them")
    repeated: Any = {"action": "append", "default": []}
    parser.add_argument("--clip", nargs="+", help="FILE FRAMES SENTENCE...", **repeated)
    parser.add_argument("--box", nargs=3, metavar=("FILE", "FRAMES", "ID"), **repeated)
    parser.add_argument("--chooser", help="zero_shot.chooser of this checkout")
    parser.add_argument("--precision", help="zero_shot.precision of this checkout")
    given = parser.parse_args()
    cases = _davis(given.dataset.resolve(), given.videos, given.count) if given.dataset else []
    for key, listed in (("sentences", given.clip), ("track", given.box)):
        for file, *rest in listed:
            if not (Path(file).exists() and len(rest) > 1 and rest[0].isdigit()):
                parser.error(f"{file}: give a video, a number of frames, and what to follow")
            cases.append({"clip": os.path.abspath(file), "count": int(rest[0]), key: rest[1:]})
    if not (cases and (given.other / "src/losh").is_dir()):
        parser.error("give the root of another checkout, and DATASET, --clip or --box")
    keys = json.dumps({"chooser": given.chooser, "precision": given.precision})
    this = Path(__file__).resolve().parents[2]
    runs = {"other": (given.other.resolve(), "{}"), "this": (this, keys)}
    totals = dict.fromkeys(runs, 0.0)
    with ExitStack() as stack:
        folder, workers = stack.enter_context(TemporaryDirectory()), {}  # without a params.yaml
        for name, (root, section) in runs.items():
            command = [sys.executable, Path(__file__).resolve(), "--worker", section]
            pipes: Any = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
            env = os.environ | {"PYTHONPATH": str(root.resolve() / "src")}
            process = subprocess.Popen(command, cwd=folder, env=env, **pipes)
            workers[name] = stack.enter_context(process)
        for case in cases:
            row: dict[str, Any] = {"case": [Path(case["clip"]).name, *case.get("track", ())]}
            for name, worker in workers.items():
                print(json.dumps(case), file=worker.stdin, flush=True)
                row[name] = json.loads(worker.stdout.readline() or sys.exit(f"{name} has failed"))
                totals[name] += row[name]["cpu_seconds"]
            pairs = zip(*(row[name].pop("masks") for name in runs), strict=True)
            row["least_iou"] = round(min(mask_iou(*pair) for pair in pairs), 4)
            ratio = row["this"]["cpu_seconds"] / row["other"]["cpu_seconds"]
            print(json.dumps(row | {"time_ratio": round(ratio, 2)}), flush=True)
    print(json.dumps({"case": "all", "time_ratio": round(totals["this"] / totals["other"], 2)}))


def _davis(dataset: Path, videos: str, count: int) -> list[Case]:
    from losh.data.datasets.published.refer_davis17 import SPELLING

    found: dict[str, dict[int, str]] = {}
    file = dataset / "davis_text_annotations/Davis17_annot1.txt"
    for line in file.read_text(errors="replace").splitlines():
        video, number, sentence = line.split(maxsplit=2)
        found.setdefault(SPELLING.get(video, video), {})[int(number)] = sentence.strip('" ')
    frames = dataset / "DAVIS/JPEGImages/480p"
    names = videos.split(",") if videos else sorted(v for v in found if (frames / v).is_dir())
    if unknown := [name for name in names if name not in found or not (frames / name).is_dir()]:
        sys.exit(f"error: {dataset} has no video {unknown[0]} with sentences. Check --videos")
    return [
        {
            "clip": str(frames / video),
            "truth": str(min(dataset.glob(f"DAVIS/Annotations*/480p/{video}"))),
            "count": count,
            "objects": [*found[video]],
            "sentences": [*found[video].values()],
        }
        for video in names
    ]


def is_on(mask: np.ndarray, box: list[float]) -> bool:
    """Whether most of a mask, bool [H, W], lies in a box of x, y, width and height."""
    x, y, w, h = box
    left, top, right, bottom = (max(round(side), 0) for side in (x, y, x + w, y + h))
    return bool(2 * mask[top:bottom, left:right].sum() > mask.sum())


def measure(model: Any, case: Case) -> dict[str, Any]:
    """Run one case; scoring its masks does not count as time."""
    from losh import Prompt
    from losh.core.media.j_and_f import j_and_f
    from losh.core.media.masks import encode
    from losh.video_tool.predict.clips import open_clip

    path, boxes = Path(case["clip"]), {}
    if "track" in case:
        tracks = json.loads(gzip.decompress(path.with_suffix(".tracks.json.gz").read_bytes()))
        boxes = {int(t): box for t, box in tracks["tracks"][case["track"][0]]["boxes"].items()}
        first = min(boxes)
        boxes = {t - first: boxes[t] for t in sorted(boxes) if t - first < case["count"]}
        clip = open_clip(path, start=first, end=first + max(boxes) + 1)
        corners = {t: np.array([x, y, x + w, y + h]) for t, (x, y, w, h) in boxes.items()}
        cut = {t: box.clip(0, clip.size[::-1] * 2) for t, box in corners.items()}
        start = next((t for t in cut if (cut[t] == corners[t]).all()), 0)
        stream = model.track(clip, [Prompt(start, box=tuple(cut[start].tolist()))])
    else:
        clip = open_clip(path, end=case["count"])
        stream = model.stream(clip, case["sentences"])
    truths = sorted(Path(case["truth"]).glob("*.png")) if "truth" in case else []
    seconds, scores, masks, since = 0.0, [], [], process_time()
    for t, masked in enumerate(stream):
        seconds += process_time() - since
        masks += map(encode, masked.masks)
        if truths:
            labels = np.array(Image.open(truths[t]))
            pairs = zip(masked.masks, case["objects"], strict=True)
            scores.append([np.mean(j_and_f(mask, labels == i, labels == 255)) for mask, i in pairs])
        elif not boxes:
            scores.append(masked.masks.any((1, 2)))
        elif t in boxes:
            scores.append(is_on(masked.masks[0], boxes[t]))
        since = process_time()
    score = "j_and_f" if truths else "on_object" if boxes else "frames_with_a_mask"
    return {
        "frames": clip.count,
        "cpu_seconds": round(seconds, 3),
        "peak_megabytes": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024,
        "masks": masks,
        score: np.mean(scores, 0).round(4).tolist(),
    }


def work(section: dict[str, str]) -> None:
    """Answer each case on stdin with a line of JSON."""
    import losh
    from losh.video_tool.predict.clips import open_clip

    # As `losh predict` does.
    import_module("losh.core.runtime.machine").keep_freed_memory()
    model = losh.load("losh_sam2", device="cpu", settings=losh.Settings(zero_shot=section))
    for i, case in enumerate(map(json.loads, sys.stdin)):
        if i == 0:
            model.segment(open_clip(Path(case["clip"]), end=1), "a person")
        print(json.dumps(measure(model, case)), flush=True)


if __name__ == "__main__":
    if sys.argv[1:2] == ["--worker"]:
        work(json.loads(sys.argv[2]))
    else:
        main()
