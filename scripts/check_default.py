"""Check the score of the default, for CI. Usage: python scripts/check_default.py [--train]

It runs `make run` first if dvc.lock records other code or parameters than these, or with --train.
Otherwise the committed score is that of this code. It needs neither data nor DVC's cache.
"""

import argparse
import json
import subprocess
from pathlib import Path

import yaml

from losh.commands.experiments import dvc
from losh.errors import UserError, friendly

SCORES = Path("metrics/eval/moving_shapes.json")
LOWEST = 0.65
"""Of mean IoU. Seeds and processors have given 0.68 to 0.70."""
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
    stages = yaml.safe_load(Path("dvc.lock").read_text(encoding="utf-8"))["stages"]
    written = {out["path"]: out["md5"] for stage in stages.values() for out in stage["outs"]}
    return [
        f"{name}: {dep['path']}"
        for name, stage in stages.items()
        for dep in stage["deps"]
        if written.get(dep["path"], dep["md5"]) != dep["md5"]
    ]


def check_default(train: bool) -> None:
    """Run the default if need be, and refuse a low score.

    Raises:
        UserError: the run fails, or its mean IoU is below `LOWEST`.
    """
    changed = out_of_date()
    print(f"dvc.lock is {'out of' if changed else 'up to'} date", *changed, sep="\n  ", flush=True)
    if (train or changed) and subprocess.run(["make", "run"], check=False).returncode:
        raise UserError("`make run` failed", "See above")
    score = json.loads(SCORES.read_text(encoding="utf-8"))["mean_iou"]
    if not score >= LOWEST:  # NaN too
        raise UserError(f"{SCORES}: mean_iou is {score}, below {LOWEST}", "The default got worse")
    print(f"mean_iou is {score}, at least {LOWEST}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--train", action="store_true", help="also if dvc.lock is up to date")
    friendly(check_default)(parser.parse_args().train)
