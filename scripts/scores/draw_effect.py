"""Draw the README's opening picture, from the runs on other clips that docs/results.md lists.

Usage: python scripts/scores/draw_effect.py [SEED/VIDEO EXPRESSION]

Without arguments it lists the candidates: sentences whose action another object shares, and for
which LoSh is right in every scored frame, and the base in none.
"""

import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import matplotlib.pyplot as plt
import numpy as np
import pandas as pd
from record_default import same_action, samples_of_other_clips

from losh.core.media.stores import FrameStore
from losh.core.runtime.machine import pick_device
from losh.data.clips.samples import build_samples, read_expressions
from losh.data.moving_shapes.truth import read_truth
from losh.errors import friendly
from losh.experiments.ablation.results import newest, runs_of
from losh.experiments.runs import cached_output, read_experiments
from losh.inference.factory import load_segmenter
from losh.inference.options import Options
from losh.inference.segmenter import SampleSet, frame_of

_FRAMES, _TEXTS = "frames/moving_shapes", "short_text/moving_shapes.csv"


def _draw_row(panels: Any, rows: pd.DataFrame, data: Path) -> None:
    """Predict a sentence's scored frames by its run's model, and draw one in each panel."""
    first = rows.iloc[0]
    video, model = first.video.partition("/")[2], "model/model.safetensors"
    for name in (f"{_FRAMES}/index.json", f"{_FRAMES}/{video}.zip", _TEXTS, model):
        (data / name).parent.mkdir(parents=True, exist_ok=True)
        (data / name).write_bytes(cached_output(Path("data", name), first.rev) or b"")
    store, table = FrameStore(data / _FRAMES), read_expressions(data / _TEXTS)
    table = table[(table["video"] == video) & (table["expression_id"] == first.expression_id)]
    wanted = SampleSet(build_samples(store, table, False)[0], store, data, slice(None), None)
    found = load_segmenter(data / model, pick_device(), Options("a2d")).annotated_frames(wanted)
    truth = read_truth(store.index["scenes"][video])
    print("the same action:", [one.look for one in same_action(truth, first)])
    for panel, (sample, predicted) in zip(panels, found, strict=True):
        t = frame_of(sample)
        panel.imshow(store.frame(video, t), interpolation="lanczos")
        for colour, width in (("black", 4), ("yellow", 2)):
            panel.contour(predicted.masks[predicted.best], [0.5], colors=colour, linewidths=width)
        for shape in (one for one in truth.scene.shapes if one.motion.kind != "still"):
            way = shape.centres[t + 1] - shape.centres[t - 1]
            arrow = {"facecolor": "white", "width": 3, "headwidth": 9, "headlength": 8}
            tip = shape.centres[t] + 15 * way / np.linalg.norm(way)
            panel.annotate("", tip, shape.centres[t], arrowprops=arrow, annotation_clip=False)
        panel.set(xticks=[], yticks=[], xlabel=f"frame {t}")
        panel.label_outer()


def main(video: str = "", expression: str = "") -> None:
    """Write docs/pictures/effect.png, or list the candidates."""
    losh, base = samples_of_other_clips(newest(runs_of(read_experiments(all_commits=True))))
    if not video:
        leads = losh["shares_action"] & (losh["iou"] > 0.5) & (base["iou"] <= 0.5)
        always = leads.groupby([losh[key] for key in ("video", "expression_id", "text")]).all()
        print(*always[always].index, sep="\n")
        return
    chosen = (losh["video"] == video) & (losh["expression_id"] == expression)
    figure, grid = plt.subplots(2, chosen.sum(), figsize=(8, 4.7), layout="constrained")
    for panels, name, side in zip(grid, ("without LoSh", "with LoSh"), (base, losh), strict=True):
        with TemporaryDirectory() as folder:
            _draw_row(panels, side[chosen], Path(folder))
        panels[0].set_ylabel(name, fontsize=12)
    first = losh[chosen].iloc[0]
    figure.suptitle(f"sentence: “{first.text}”\nits short text: “{first.short_text}”")
    figure.savefig("docs/pictures/effect.png", dpi=100)


if __name__ == "__main__":
    friendly(main)(*sys.argv[1:])
