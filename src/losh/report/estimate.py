"""After a trial: how long the whole run will take at the same speed.

A stage's start-up counts once. Its time on items is scaled by the whole's frames, samples or steps.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import pandas as pd
from tabulate import tabulate

from losh.core.params import Params
from losh.core.reuse.dvc_files import STAGES
from losh.core.runtime.files import read_json
from losh.core.runtime.machine import worker_count
from losh.core.runtime.timing import StageRecord

SINGLE_FRAMES = ("a2d", "refcoco")
"""The protocols that have a sample per annotated frame; the others have windows of a video."""
UNITS = (("days", 86400), ("h", 3600), ("min", 60))


@dataclass(frozen=True)
class _Work:
    """What a stage's time grows with."""

    unit: str
    trial: int
    whole: int
    workers: int = 1
    """Processes that share the whole run's items, where the trial had one."""


def estimate(
    whole: Params, records: Mapping[str, StageRecord], root: Path = Path()
) -> pd.DataFrame:
    """Return a row per stage: its `work`, and `seconds`, `start_up` and `whole` in seconds.

    Args:
        whole: the parameters without the trial.
        records: of the trial's stages.
        root: the folder in which it ran.
    """
    training = read_json(root / "metrics/train.json", "dvc repro train")
    gpus = max((one.processes for one in records.values() if one.gpu_memory_mb), default=1)
    work = dict(_work_of_stages(whole, root, training.get("steps", 0), gpus))
    rows = {}
    for stage in (name for s in STAGES for name in (s, *(f"{s}@{d}" for d in whole.datasets))):
        if stage not in records or stage == "report":
            continue
        seconds, items, done = records[stage].seconds, records[stage].item_seconds, work.get(stage)
        if stage == "train" and done and done.trial > 1:  # without the first step, which is slow
            speed = read_json(root / "metrics/live/metrics.json", "dvc repro -f -s train")["speed"]
            items = speed["mean_seconds_per_step"] * done.trial
        start_up, scaled, text = seconds, 0.0, ""
        if items and done and done.trial:
            start_up = max(seconds - items, 0.0)
            scaled = items * done.whole / done.trial / done.workers
            text = f"{done.trial:,} of {done.whole:,} {done.unit}"
            text += f", then in {done.workers} processes" if done.workers > 1 else ""
        rows[stage] = text, seconds, start_up, start_up + scaled
    return pd.DataFrame.from_dict(rows, "index", columns=["work", "seconds", "start_up", "whole"])


def print_estimate(whole: Params, records: Mapping[str, StageRecord]) -> None:
    """Print `estimate` as a table with its total."""
    table = estimate(whole, records)
    rows = [(stage, work, *map(_duration, times)) for stage, work, *times in table.itertuples()]
    rows.append(("total", "", *map(_duration, table.drop(columns="work").sum())))
    header = "stage", "the trial did", "in", "of it start-up", "the whole run"
    print(tabulate(rows, header, "plain", colalign=("left", "left", "right", "right", "right")))
    validates = whole.train.epochs > 0 and whole.train.validation_fraction > 0
    print(
        f"At this speed the whole run takes about {_duration(table['whole'].sum())}"
        f"{', and its validations' * validates}. These scores are a subset's.\n"
        "Start it with `dvc repro`; if params.yaml has `trial`, set that to null first."
    )


def _work_of_stages(
    params: Params, root: Path, steps: int, gpus: int
) -> Iterator[tuple[str, _Work]]:
    """Yield the stages whose time grows with the data, given the `steps` of the trial."""
    train, raw, clips = params.train, root / "data/raw", 0.0
    for name in params.datasets:
        videos = pd.read_csv(raw / name / "trial.csv")
        protocol = read_json(raw / name / "dataset.json", f"dvc repro download@{name}")["protocol"]
        trains, is_single = videos["split"] == "train", protocol in SINGLE_FRAMES
        scored = videos["expressions"] * videos["annotated" if is_single else "frames"]
        # A2D's video files are decoded whole, however many frames are annotated.
        read = videos["frames"].clip(upper=1) if is_single else videos["frames"]
        for stage, unit, sizes, workers in (
            (
                "extract_frames",
                "videos" if is_single else "frames",
                read,
                worker_count(len(videos)),
            ),
            ("compute_flow", "annotated frames", videos["annotated"] * trains, gpus),
            ("compute_features", "frames", videos["frames"], gpus),
            ("find_candidates", "frames", videos["frames"] * ~trains, gpus),
        ):
            yield f"{stage}@{name}", _Work(unit, sizes[videos["taken"]].sum(), sizes.sum(), workers)
        done = scored[~trains & videos["taken"]].sum()
        if is_single:  # not every frame shows every object, which in few videos may matter much
            done = read_json(root / f"metrics/eval/{name}.json", "dvc repro")["samples"]
        yield f"evaluate@{name}", _Work("masks", done, scored[~trains].sum())
        if name in train.datasets:
            windows = np.ceil(videos["frames"] / params.frames.window)
            windows = videos["annotated"] if is_single or params.pipeline.is_dense else windows
            groups = np.ceil(videos["expressions"] / train.expressions_per_window)
            clips += (windows * groups)[trains].sum() * (1 - train.validation_fraction)
    # A little too many: windows in which the object is not seen are no samples.
    one_pass = int(np.ceil(clips / train.batch_size))
    per_epoch = train.steps_per_epoch or max(one_pass, train.min_steps_per_epoch or 0)
    yield "train", _Work("steps", steps, train.epochs * per_epoch)


def _duration(seconds: float) -> str:
    """Write a time in the largest unit of which it has two."""
    unit, size = next(((u, size) for u, size in UNITS if seconds >= 2 * size), ("s", 1))
    return f"{seconds / size:.{0 if unit == 's' else 1}f} {unit}"
