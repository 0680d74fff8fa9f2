"""Check that the default beats its control, trains each of LoSh's parts, and masks the examples.

Usage: python scripts/dev/check_default.py [--train]

The control is the README's experiment: LoSh switched off, at the base's best learning rate. It is
trained with --train, or if the committed dvc.lock records other code or parameters than these.
Otherwise the score is compared with the recorded control.
"""

import argparse
import json
import os
import runpy
import subprocess
from fnmatch import fnmatch
from pathlib import Path
from uuid import uuid4

from losh.core.configuration import load_params, read_yaml
from losh.core.runtime.layout import DEFAULT_MODEL
from losh.errors import UserError, friendly
from losh.experiments.ablation.results import read_table
from losh.experiments.runs import cached_output, dvc
from losh.report.provenance import Provenance

SCORES = Path("metrics/eval/moving_shapes.json")
RECORDED = Path("metrics/default_ablation.csv")
WITHOUT_LOSH = (
    *("model.short_stream=false", "train.losses.consistency=0"),
    *("train.learning_rate=5.0e-5", "train.backbone_learning_rate=5.0e-5"),
)
"""Cross-attention and the intersection loss go with the short stream."""
LOWEST = 0.68
"""Of mean IoU: above the best trivial baseline's 0.637."""
LEAST_GAIN = 0.10
"""In mean IoU, over the control. Its score in `RECORDED` plus this lies above `LOWEST`."""
LEAST_OF_EXAMPLES = 0.75
"""IoU in each frame. Three seeds give 0.84 or more, and a wrong object gives 0."""
OUTPUTS = ("data/", "metrics/")


def out_of_date() -> list[str]:
    """Return what dvc.lock records differently, each as `stage: file`."""
    found = []
    for stage, changes in json.loads(dvc("status", "--json")).items():
        for change in changes:
            if change == "changed command":
                found.append(f"{stage}: its command")
            elif isinstance(change, dict):
                names = change.get("changed deps", {})
                found += [f"{stage}: {name}" for name in names if not name.startswith(OUTPUTS)]
    if found:
        return found
    # A clone lacks the outputs, but the lock tells if a stage ran again and its readers did not.
    stages = read_yaml(Path("dvc.lock"))["stages"]
    written = {out["path"]: out["md5"] for stage in stages.values() for out in stage["outs"]}
    found = [
        f"{name}: {dep['path']}"
        for name, stage in stages.items()
        for dep in stage["deps"]
        if written.get(dep["path"], dep["md5"]) != dep["md5"]
    ]
    # `make run` brings the workspace's lock up to date, and the record is of the committed one.
    committed, now = Provenance("HEAD").inputs(), Provenance().inputs()
    return found or [
        f"{name}: not as committed" for name in now if committed.get(name) != now[name]
    ]


def train_control() -> float:
    """Return the mean IoU of the base alone, trained in a copy of the workspace."""
    name = f"control-{uuid4().hex[:8]}"
    # An experiment is a commit, and CI has no author.
    for role in ("AUTHOR", "COMMITTER"):
        os.environ.setdefault(f"GIT_{role}_NAME", "check_default")
        os.environ.setdefault(f"GIT_{role}_EMAIL", "check_default@example.invalid")
    options = [part for change in WITHOUT_LOSH for part in ("-S", change)]
    dvc("exp", "run", "--temp", "--name", name, *options, shown=True)
    scores = cached_output(SCORES, name)
    dvc("exp", "remove", name)
    if scores is None:
        raise UserError(f"the control has no {SCORES}", "See above")
    return float(json.loads(scores)["mean_iou"])


def recorded_control() -> float:
    """Return the base's recorded mean IoU with this seed and its best rate; NaN without one."""
    seed = read_yaml(Path("params.yaml"))["train"]["seed"]
    runs = read_table(RECORDED)
    runs = runs[(runs["base"] == "sgmg") & (runs["dataset"] == SCORES.stem)]  # users add theirs
    is_of_rates = runs["changes"].str.fullmatch(r"(\S*learning_rate=\S+ ?)*")
    alike = (runs["row"] == "base") & (runs["seed"] == seed) & is_of_rates
    return float(runs.loc[alike, "mean_iou"].max())


def check_default(train: bool) -> None:
    """Run the default and its control if need be, and refuse a low score or a small gain.

    Raises:
        UserError: a run fails, or mean IoU is below `LOWEST` or not `LEAST_GAIN` above the
            control's.
    """
    changed = out_of_date()
    print(f"dvc.lock is {'out of' if changed else 'up to'} date", *changed, sep="\n  ", flush=True)
    runs = train or bool(changed)
    if runs:
        _make_run()
    score = json.loads(SCORES.read_text(encoding="utf-8"))["mean_iou"]
    if not score >= LOWEST:  # NaN too
        raise UserError(f"{SCORES}: mean_iou is {score}, below {LOWEST}", "The default got worse")
    control = train_control() if runs else recorded_control()
    source = "trained now" if runs else str(RECORDED)
    found = f"mean_iou is {score} with LoSh and {control:.4f} without ({source})"
    if not score - control >= LEAST_GAIN:
        raise UserError(
            f"{found}: the gain is below {LEAST_GAIN}", "The default no longer shows what LoSh adds"
        )
    print(f"{found}: at least {LOWEST}, and a gain of at least {LEAST_GAIN}")


def check_parts() -> None:
    """Refuse, by a UserError, a default in which a part of LoSh did not run or gave no gradient."""
    from losh.experiments.ablation.gradient_shares import shares  # imports torch
    from losh.networks.losh.checkpoint import read_model_file

    if not DEFAULT_MODEL.exists():
        _make_run()
    trained = json.loads(Path("metrics/train.json").read_text(encoding="utf-8"))["loss"]
    share = shares(load_params(), DEFAULT_MODEL, batches=1)["backbone", "share"]
    acts = {"the short stream": share.get("short", 0) > 0}
    for name in ("intersection", "consistency"):
        acts[f"the {name} loss"] = trained.get(name, 0) > 0 and share.get(name, 0) > 0
    # A block's gains start equal, and weight decay keeps them so. Only a gradient parts them.
    weights = read_model_file(DEFAULT_MODEL)[1]
    gains = [x for name, x in weights.items() if fnmatch(name, "cross_blocks.*.long.norm.weight")]
    acts["cross-attention"] = bool(gains) and all(x.max() > x.min() for x in gains)
    if idle := [part for part, has_gradient in acts.items() if not has_gradient]:
        raise UserError(f"no gradient from {', '.join(idle)}", "The default must train all of LoSh")
    print(f"each of these ran and gave a gradient: {', '.join(acts)}")


def check_examples() -> None:
    """Refuse, by a UserError, a default that misses an object of the demo or of examples/."""
    import losh
    from losh.data.moving_shapes.render import render_clip
    from losh.data.moving_shapes.scene import Mix
    from losh.video_tool.demo.page import EXAMPLE, SENTENCE

    truth = render_clip(900174, 24, 192, 256, Mix(colours=("red", "green", "blue")))  # that clip
    names = [f"{one.look.colour} {one.look.shape}" for one in truth.scene.shapes]
    program, model = runpy.run_path("examples/predict.py"), losh.load(DEFAULT_MODEL)
    for clip, text in [(EXAMPLE, SENTENCE), *((program["CLIP"], x) for x in program["SENTENCES"])]:
        masks = model.segment(clip, text)
        true = truth.masks[:, next(i for i, name in enumerate(names) if name in text)]
        ious = (masks & true).sum((1, 2)) / (masks | true).sum((1, 2))
        found = f'"{text}" has an IoU of {ious.mean():.2f}, and {ious.min():.2f} in its worst frame'
        if ious.min() < LEAST_OF_EXAMPLES:
            raise UserError(found, "Offer an example that the default masks with several seeds")
        print(found)


def _make_run() -> None:
    if subprocess.run(["make", "run"], check=False).returncode:
        raise UserError("`make run` failed", "See above")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--train", action="store_true", help="also if dvc.lock is up to date")
    friendly(check_default)(parser.parse_args().train)
    friendly(check_parts)()
    friendly(check_examples)()
