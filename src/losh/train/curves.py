"""The curves of a training: DVCLive's files for `dvc plots`, and a picture to look at."""

import shutil
from contextlib import chdir
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from losh.core.runtime.files import atomic_write
from losh.core.runtime.unrecorded import unrecorded

if TYPE_CHECKING:
    from dvclive import Live

PLOTTED = ("loss/total", "validation/mean_iou")
"""The curves by epoch that a dvc.yaml may name."""
_PLOTTED_BY_STEP = ("loss/total", "loss/dice", "loss/intersection", "loss/consistency")
BY_STEP = "plots/steps"
"""The folder, in metrics/train, of the losses by step."""
Curves = dict[str, list[tuple[float, float]]]


def open_live(out: Path) -> "Live":
    """Return a DVCLive logger that writes to `out` alone; earlier curves there are removed."""
    import logging

    logging.getLogger("dvclive").setLevel(logging.ERROR)
    from dvclive import Live

    folder = str(out.absolute())
    # DVCLive opens the repository of the working folder, and fails if that has no commit.
    with TemporaryDirectory() as elsewhere, chdir(elsewhere):
        return Live(folder, dvcyaml=None, save_dvc_exp=False, report=None, monitor_system=False)


def is_of_last_layer(loss: str) -> bool:
    """Whether a loss's name lacks the suffix of an earlier decoder layer, as in `dice_0`."""
    return not loss.rsplit("_", 1)[-1].isdigit()


def write_curves(history: list[dict[str, float]], out: Path) -> None:
    """Write the whole history through DVCLive to `out`, one row per epoch counted from 1."""
    with open_live(out) as live:
        live.step = 1
        for row in history:
            for name, value in row.items():
                live.log_metric(name, value, timestamp=False)
            live.next_step()
    # DVCLive's summary; ours is metrics/train.json.
    (out / "metrics.json").unlink(missing_ok=True)
    write_empty_curves(out)


def write_step_curves(sums: list[dict[str, float]], out: Path) -> Curves:
    """Write and return the mean of each loss of the last layer, from `TrainingState.curve`."""
    curves: Curves = {}
    for point in sums:
        for name in filter(is_of_last_layer, sorted(point.keys() - {"step", "count"})):
            curves.setdefault(name, []).append((point["step"], point[name] / point["count"]))
    shutil.rmtree(out / BY_STEP, ignore_errors=True)  # a Slurm job runs without DVC's removal
    for name in {*_PLOTTED_BY_STEP, *curves}:  # `dvc plots` fails at a missing one
        rows = "".join(f"{step}\t{value:.6g}\n" for step, value in curves.get(name, []))
        with atomic_write(path := out / BY_STEP / f"{name}.tsv") as part:
            part.write_text(f"step\t{path.stem}\n{rows}", encoding="utf-8")
    return curves


def write_empty_curves(out: Path) -> None:
    """Write those of PLOTTED that `out` lacks, empty: `dvc plots` fails at a missing one."""
    for name in PLOTTED:
        path = out / "plots" / "metrics" / f"{name}.tsv"
        if not path.exists():
            with atomic_write(path) as part:
                part.write_text(f"step\t{path.stem}\n", encoding="utf-8")


@unrecorded()
def draw_curves(history: list[dict[str, float]], out: Path, by_step: Curves | None = None) -> None:
    """Draw each loss term, the validation scores and the rates, by epoch unless `by_step` has them.

    Each term has its own axes: next to the total, small terms would be flat lines.
    """
    import matplotlib

    matplotlib.use("Agg")
    import matplotlib.pyplot as plt
    from matplotlib.ticker import MaxNLocator

    panels = curve_panels(history) or {"no training": []}
    columns = min(4, len(panels))
    lines = -(-len(panels) // columns)
    figure, grid = plt.subplots(
        lines, columns, figsize=(4 * columns, 2.6 * lines), layout="constrained", squeeze=False
    )
    for axis, (title, names) in zip(grid.flat, panels.items(), strict=False):
        for name in names:
            by_epoch = [(epoch, row[name]) for epoch, row in enumerate(history, 1) if name in row]
            points = (by_step or {}).get(name) or by_epoch
            axis.plot(*zip(*points, strict=True), marker=".", label=name.split("/", 1)[1])
        axis.set_title(title, fontsize=10)
        axis.set_xlabel("step" if by_step and by_step.keys() & names else "epoch")
        axis.xaxis.set_major_locator(MaxNLocator(integer=True, min_n_ticks=1))
        axis.grid(alpha=0.3)
        if len(names) > 1:
            axis.legend(fontsize=7)
    for axis in grid.flat[len(panels) :]:
        axis.remove()
    with atomic_write(out) as part:  # an earlier one may be a link into DVC's cache
        figure.savefig(part, format="png", dpi=90, metadata={"Software": None})
    plt.close(figure)


def curve_panels(history: list[dict[str, float]]) -> dict[str, list[str]]:
    """Map a title to the curves that share axes: each loss term, scores, rates."""
    names = sorted({name for row in history for name in row})
    terms = [n for n in names if n.startswith("loss/") and is_of_last_layer(n)]
    terms.sort(key=lambda name: name != "loss/total")
    panels = {name.replace("/", "."): [name] for name in terms}
    for title in ("validation", "rate"):
        panels[title] = [name for name in names if name.startswith(f"{title}/")]
    return {title: shared for title, shared in panels.items() if shared}
