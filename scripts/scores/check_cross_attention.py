"""Check on MovingShapes that the long stream learns to use the short one.

    python scripts/scores/check_cross_attention.py sgmg|mttr [--start zero] [--levels 1]

Every long text is "the object", so only the cross blocks can tell the long stream what to mask. The
base already understands the short texts, and its score on them is the ceiling. SgMg's base is the
embedded one; MTTR's is trained first, on other clips. The backbone is frozen.

It writes an entry of metrics/cross_attention.json. The same command resumes a stopped run.
"""

import argparse
from contextlib import chdir
from dataclasses import replace
from pathlib import Path
from typing import Any

import pandas as pd
import small_runs as runs

from losh.core.media.stores import FrameStore
from losh.core.params import Params
from losh.core.runtime.distributed import Processes
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.machine import keep_freed_memory
from losh.data.clips.samples import Sample, build_samples, read_expressions
from losh.errors import friendly
from losh.networks.losh.losh import LoSh
from losh.train.clip_training import validate

RECIPE = "moving_shapes_shortcut"
"""Its start, `embedded`, has read every word of the short texts."""
NAME, BLANK = "moving_shapes", "the object"
STEPS, BASE_STEPS, SCORED = 120, 900, 100
BRIEF = {
    "epochs": 1,
    "batch_size": 2,
    "expressions_per_window": 3,
    "backbone_learning_rate": 0.0,
    "validation_fraction": 0.0,
    "losses": {"consistency": 0.0, "auxiliary": False},
}


def _train_base(base: str) -> Path:
    """Train a base alone on long and short texts of other clips, without the shortcut."""
    clips = runs.recipe_params(RECIPE).datasets[NAME].model_dump()
    clips |= {"seed": 100, "train_videos": 240, "test_videos": 1, "training_actions": 0.0}
    options = {"datasets": ["others"], "start_from": None, "steps_per_epoch": BASE_STEPS}
    changes = {"datasets": {"others": clips}, "model": {"base": base}, "train": BRIEF | options}
    params = runs.recipe_params(RECIPE, changes, runs.BASE_ALONE)
    table = runs.prepare_dataset(params, "others")
    short = table[table["alike"].isna()]
    short = short.assign(text=short["short_text"], expression_id=short["expression_id"] + "s")
    pd.concat([table, short]).to_csv(runs.texts_file("others"), index=False)
    return runs.train_model(params, f"{base}_base")


def _mean_iou(model: LoSh | Path, samples: list[Sample], params: Params) -> float:
    predictor = runs.predictor_of(model, params)
    return validate(predictor, samples, runs.DATA, Processes(0, 1, runs.CPU))["mean_iou"]


def _check(model: dict[str, Any], steps: int, *changes: dict[str, Any]) -> dict[str, Any]:
    """Train LoSh with blank long texts; return mean IoUs on test clips before and after that."""
    start = "embedded" if model["base"] == "sgmg" else str(_train_base(model["base"]))
    options = {"start_from": start, "steps_per_epoch": steps}
    options |= {"schedule": "milestones", "milestones": []}
    changes = ({"model": model, "train": BRIEF | options}, *changes)
    params = runs.recipe_params(RECIPE, *changes)
    table = runs.prepare_dataset(params, NAME)
    store, texts = FrameStore(runs.DATA / "frames" / NAME), runs.texts_file(NAME)
    real = [s for s in build_samples(store, read_expressions(texts), False)[0] if not s.alike]
    real = real[::3][:SCORED]
    blank = [replace(one, long=BLANK) for one in real]
    table[table["alike"].isna()].assign(text=BLANK).to_csv(texts, index=False)
    trained = runs.train_model(params, f"{model['base']}_losh")
    base = runs.model_before_training(runs.recipe_params(RECIPE, *changes, runs.BASE_ALONE))
    return {
        "steps": steps,
        "samples": len(real),
        "real_texts": {
            "base": _mean_iou(base, real, params),
            "before_training": _mean_iou(runs.model_before_training(params), real, params),
        },
        "ceiling": _mean_iou(base, [replace(one, long=one.short) for one in real], params),
        "through_cross_blocks": _mean_iou(trained, blank, params),
    }


@friendly
def main() -> None:
    """Run the check for one base and one start of the cross blocks."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("base", choices=("sgmg", "mttr"))
    parser.add_argument("--start", choices=("aligned", "zero"), default="aligned")
    parser.add_argument("--levels", type=int, nargs="+", help="model.cross_attention_levels")
    parser.add_argument("--steps", type=int, default=STEPS)
    parser.add_argument("--out", type=Path, default=runs.ROOT / "metrics/cross_attention.json")
    options = parser.parse_args()
    model = {
        "base": options.base,
        "cross_attention_start": options.start,
        "cross_attention_levels": options.levels,
    }
    keep_freed_memory()
    (work := SCRATCH / "check_cross_attention").mkdir(parents=True, exist_ok=True)
    with chdir(work):
        entry = _check(model, options.steps)
    levels = [f"level_{level}" for level in options.levels or ()]
    runs.record(options.out, "_".join([options.base, options.start, *levels]), entry)


if __name__ == "__main__":
    main()
