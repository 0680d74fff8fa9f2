"""Check that a base can learn "on the left" and "on the right".

    python scripts/scores/check_position.py sgmg|mttr [--steps N]

Each generated clip shows two equal shapes, and its two sentences differ only in the side. The base
trains alone, with the default's flips and losses and a frozen backbone. SgMg begins with the
default's start, and MTTR with the embedded backbone and text encoder.

It writes an entry of metrics/position.json. The same command resumes a stopped run.
"""

import argparse
from contextlib import chdir
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import small_runs as runs

from losh.core.runtime.files import write_csv
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.machine import keep_freed_memory
from losh.data.moving_shapes.generate import write_masks, write_video
from losh.data.moving_shapes.render import draw
from losh.data.moving_shapes.scene import Scene, sample_scene
from losh.errors import friendly
from losh.evaluate.evaluation import evaluate

_NAME, _FRAMES, _ANNOTATED, _SIZE = "sides", 4, 2, (96, 128)
_STEPS, _TRAINED, _SCORED = 300, 200, 50
_APART = 32
"""Least horizontal distance of the two shapes, in px."""


def _two_equal_shapes(seed: int) -> Scene:
    """Draw a scene of two equal shapes, the left one first."""
    rng = np.random.default_rng(seed)
    while True:
        scene = sample_scene(rng, seed, _FRAMES, *_SIZE, twins=True)
        looks = [shape.look for shape in scene.shapes]
        twins = (shape for shape in scene.shapes if looks.count(shape.look) > 1)
        left, right = sorted(twins, key=lambda shape: shape.centres[_ANNOTATED, 0])
        x = left.centres[_ANNOTATED, 0], right.centres[_ANNOTATED, 0]
        if x[0] < _SIZE[1] / 2 < x[1] and x[1] - x[0] >= _APART:
            return replace(scene, shapes=(left, right))


def _write_clips(out: Path, trained: int, scored: int) -> None:
    """Write so many training and test clips in A2D-Sentences' layout."""
    videos, texts, notes = [], [], out / "text_annotations"
    for seed in range(trained + scored):
        scene, video = _two_equal_shapes(seed), f"sides_{seed:04d}"
        frames, owners = draw(scene)
        write_video(out / f"Release/clips320H/{video}.mp4", frames)
        masks = {str(i): owners[_ANNOTATED] == i for i in range(2)}
        write_masks(notes / f"a2d_annotation_with_instances/{video}/{_ANNOTATED + 1:05d}.h5", masks)
        videos.append((video, 0, "0:00:00", "0:00:01", *_SIZE, _FRAMES, 1, int(seed >= trained)))
        for i, side in enumerate(("left", "right")):
            texts.append((video, i, f"the {scene.shapes[i].look.shape} on the {side}"))
    write_csv(notes / "a2d_missed_videos.txt", [])
    write_csv(out / "Release/videoset.csv", videos)
    write_csv(notes / "a2d_annotation.txt", texts, ("video_id", "instance_id", "query"))


def _check(base: str, steps: int, trained: int = _TRAINED, scored: int = _SCORED) -> dict[str, Any]:
    """Train a base on such clips; return its scores on others, and those of its start."""
    _write_clips(runs.DATA / "sources" / _NAME, trained, scored)
    options = {"datasets": [_NAME], "epochs": 1, "steps_per_epoch": steps}
    options |= {"validation_fraction": 0.0, "backbone_learning_rate": 0.0}
    changes = {
        "datasets": {_NAME: {"kind": "a2d_sentences", "source": None}},
        "frames": {"window": 2},
        "model": {"base": base},
        "train": options if base == "sgmg" else options | {"start_from": None},
        "evaluate": {"pictures": 0, "trivial": False},
    }
    params = runs.recipe_params("moving_shapes_colours", changes, runs.BASE_ALONE)
    runs.prepare_dataset(params, _NAME)
    model = runs.train_model(params, base)
    scores = evaluate(_NAME, params.evaluate, model=model, start=params.train.start.file)
    parts = {"trained": scores, "before_training": scores.get("untrained")}
    return {"steps": steps, "samples": scores["samples"]} | {
        when: {key: part[key] for key in ("right_object", "mean_iou")}
        for when, part in parts.items()
        if part
    }


@friendly
def main() -> None:
    """Run the check for one base."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("base", choices=("sgmg", "mttr"))
    parser.add_argument("--steps", type=int, default=_STEPS)
    parser.add_argument("--out", type=Path, default=runs.ROOT / "metrics/position.json")
    options = parser.parse_args()
    keep_freed_memory()
    (work := SCRATCH / "check_position").mkdir(parents=True, exist_ok=True)
    with chdir(work):
        entry = _check(options.base, options.steps)
    runs.record(options.out, options.base, entry)


if __name__ == "__main__":
    main()
