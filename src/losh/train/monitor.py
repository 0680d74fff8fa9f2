"""Show a training while it runs: DVCLive's files by step, and a line per epoch."""

import os
import shlex
import time
from collections import defaultdict
from datetime import timedelta
from pathlib import Path
from statistics import fmean

from losh.core.runtime.files import project_folder
from losh.train.curves import is_of_last_layer, open_live

_MOST_STEPS = 50
"""Between two points of a curve; a training of fewer than 5,000 steps gets about 100 points."""


def log_folder(run: Path) -> Path:
    """Return scratch/logs/[EXPERIMENT-]KEY for a training's folder scratch/train/KEY."""
    name = "-".join(filter(None, [os.environ.get("DVC_EXP_NAME"), run.name]))
    return run.parent.with_name("logs") / name if run.parent.name else run / "logs"


class Monitor:
    """Logs losses, rates, speed, time left and validation scores by step.

    Args:
        total: steps of the whole training.
        points: the rows so far, each with its `step`. New ones are added to this list, which is
            saved with the training's state: a resumed curve has neither gaps nor repeated steps.
        out: DVCLive's folder, which is written anew; None: no files, as in other processes.
        logs: a folder for other loggers, not yet made. It outlives `dvc exp run --temp`.
    """

    def __init__(
        self,
        total: int,
        points: list[dict[str, float]],
        out: Path | None = None,
        logs: Path | None = None,
    ) -> None:
        self.total, self.points, self.logs = total, points, logs
        self._live = None if out is None else open_live(out)
        self._losses: dict[str, list[float]] = defaultdict(list)
        self._clock: list[tuple[int, float]] = []
        self._write(points)
        if out is not None and (project := project_folder()) != Path.cwd():
            show = ["--cd", Path.cwd(), "plots", "show", out / "plots", "-o", project / "dvc_plots"]
            command = shlex.join(["dvc", *map(str, show)])
            print(f"train: runs in a temporary copy. To draw its curves: {command}", flush=True)

    def is_due(self, step: int) -> bool:
        """Whether a point is logged after this step, counted from 1. All processes agree."""
        every = min(max(1, self.total // 100), _MOST_STEPS)
        return not self._clock or step % every == 0 or step == self.total

    def add_losses(self, terms: dict[str, float]) -> None:
        """Count a step's losses into the means of the next point."""
        for name in filter(is_of_last_layer, terms):
            self._losses[f"loss/{name}"].append(terms[name])

    def log_step(self, step: int, rates: dict[str, float]) -> None:
        """Log the mean losses and the speed since the last point, the rates and the time left."""
        row = {name: fmean(values) for name, values in self._losses.items()} | rates
        self._losses.clear()
        self._clock.append((step, time.monotonic()))
        if mean := self._seconds_per_step(since=0):
            row["speed/seconds_per_step"] = self._seconds_per_step(since=-2)
            row["speed/mean_seconds_per_step"] = mean
            row["speed/hours_left"] = mean * (self.total - step) / 3600
        self._log(step, row)

    def log_epoch(self, step: int, row: dict[str, float]) -> str:
        """Log the validation scores of an epoch's row; return what its line says."""
        self._log(step, {name: row[name] for name in row if name.startswith("validation/")})
        names = [name for name in ("loss/total", "validation/mean_iou") if name in row]
        parts = [f"{name.replace('/', '.')} {row[name]:.3f}" for name in names]
        if mean := self._seconds_per_step(since=0):
            left = timedelta(seconds=round(mean * (self.total - step)))
            parts += [f"{mean:.2f} s a step", f"{left} left"]
        return ", ".join(parts)

    def _seconds_per_step(self, since: int) -> float:
        """Return the mean since a point of this start; 0 before its second one.

        So the first step, which waits for the loader and for a GPU's kernels, never counts.
        """
        if len(self._clock) < 2:
            return 0.0
        (first, began), (last, ended) = self._clock[since], self._clock[-1]
        return (ended - began) / (last - first)

    def _log(self, step: int, row: dict[str, float]) -> None:
        if row:
            self.points.append({"step": step, **row})
            self._write(self.points[-1:])

    def _write(self, points: list[dict[str, float]]) -> None:
        if self._live is None:
            return
        for point in points:
            self.write_row(int(point["step"]), {k: v for k, v in point.items() if k != "step"})
        self._live.make_summary()

    def write_row(self, step: int, row: dict[str, float]) -> None:
        """Write one row, in the main process. Every row passes here, and again after a resume."""
        assert self._live is not None
        self._live.step = step
        for name, value in row.items():
            self._live.log_metric(name, value)
