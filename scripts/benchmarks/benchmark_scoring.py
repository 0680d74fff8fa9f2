"""Compare two checkouts on an own folder: CPU time and peak memory of scoring, and of an edit.

    python scripts/benchmarks/benchmark_scoring.py FOLDER OTHER

FOLDER is laid out as docs/reference/own_data.md says, with a split `test`. OTHER is the root of
another checkout. The last commit of each is cloned, and runs a recipe with a training of a few
steps, on one thread:

1. `dvc repro`, the first run.
2. A second experiment, with another seed.
3. `dvc repro` after the last test sentence was corrected.

This checkout then scores the other one's model too. Times include those of DVC and of all child
processes; the memory is that of the largest process.
"""

import argparse
import csv
import json
import os
import shlex
import shutil
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pandas as pd
import yaml

from losh.core.configuration import read_yaml

DATASET = "my_clips"
SCORES, MODEL = f"metrics/eval/{DATASET}.json", "data/model/model.safetensors"
GOALS = {
    "first run, CPU s": 1.0,
    "evaluate of the first run, MB": 1.0,
    "evaluate of a second experiment, CPU s": 0.3,
    "evaluate of a second experiment, MB": 1.0,
    "dvc repro after a corrected test sentence, CPU s": 0.25,
}
"""What is measured -> its highest ratio to the release 0.17.0."""


@dataclass
class Project:
    """A checkout's clone, and what was measured in it."""

    root: Path
    measured: list[float] = field(default_factory=list)
    """In the order of GOALS."""

    def run(self, command: str) -> tuple[float, float]:
        """Run a command with the clone's code; return its CPU seconds and peak memory in MB."""
        env = os.environ | dict.fromkeys(("OMP_NUM_THREADS", "LOSH_PROCESSES", "LOSH_WORKERS"), "1")
        env["PATH"] = os.pathsep.join([str(Path(sys.executable).parent), env["PATH"]])
        env["PYTHONPATH"] = str(self.root / "src")
        with (log := self.root.with_suffix(".log")).open("a") as out:
            words = shlex.split(command)
            process = subprocess.Popen(words, cwd=self.root, env=env, stdout=out, stderr=out)
            _, status, usage = os.wait4(process.pid, 0)
        if status:
            sys.exit(f"`{command}` failed in {self.root}:\n{log.read_text()[-2000:]}")
        seconds = usage.ru_utime + usage.ru_stime
        megabytes = usage.ru_maxrss / (2**20 if sys.platform == "darwin" else 2**10)
        print(f"{self.root.name}: {command}: {seconds:.1f} s, {megabytes:.0f} MB", flush=True)
        return seconds, megabytes

    def set_train(self, **values: Any) -> None:
        """Change keys of the section `train`."""
        params = read_yaml(path := self.root / "params.yaml")
        params["train"] |= values
        path.write_text(yaml.safe_dump(params, sort_keys=False))

    def repro(self) -> tuple[float, float, float]:
        """Run all stages; return their CPU seconds, and those and the memory of `evaluate`."""
        before, _ = self.run("dvc repro train")
        seconds, memory = self.run(f"dvc repro -s evaluate@{DATASET}")
        return before + seconds + self.run("dvc repro -s report")[0], seconds, memory

    def scores(self) -> pd.Series:
        """Return the numbers of the last evaluation, by dotted key."""
        values = json.loads((self.root / SCORES).read_text())
        return pd.json_normalize(values).select_dtypes("number").iloc[0]


def measure(checkout: Path, root: Path, folder: Path, recipe: str, steps: int) -> Project:
    """Clone a checkout to `root`, and measure it."""
    subprocess.run(["git", "clone", "-q", checkout, root], check=True)
    shutil.copytree(folder, source := root / "data" / "sources" / DATASET)
    project = Project(root)
    project.run(f"losh recipe {shlex.quote(recipe)}")
    project.set_train(epochs=1, steps_per_epoch=steps)
    first, _, first_memory = project.repro()
    project.set_train(seed=1)
    _, second, memory = project.repro()
    correct_a_sentence(source / "expressions.csv")
    project.measured = [first, first_memory, second, memory, project.run("dvc repro")[0]]
    return project


def correct_a_sentence(table: Path) -> None:
    """Add two words to the last test sentence."""
    with table.open(newline="", encoding="utf-8-sig") as file:
        rows = list(csv.DictReader(file))
    next(row for row in reversed(rows) if row["split"] == "test")["expression"] += " in view"
    with table.open("w", newline="", encoding="utf-8") as file:
        writer = csv.DictWriter(file, list(rows[0]))
        writer.writeheader()
        writer.writerows(rows)


def compare(other: Project, this: Project) -> None:
    """Print the ratios, and how far the scores of the other's model move in this checkout."""
    (stored := this.root / "checkpoints").mkdir(exist_ok=True)
    shutil.copyfile(other.root / MODEL, stored / "other.safetensors")
    this.set_train(epochs=0, start_from="checkpoints/other.safetensors")
    this.run(f"dvc repro evaluate@{DATASET}")
    print("\n| | other | this | ratio | goal |\n|---|---|---|---|---|")
    for (name, goal), old, new in zip(GOALS.items(), other.measured, this.measured, strict=True):
        print(f"| {name} | {old:.1f} | {new:.1f} | {new / old:.2f} | {goal} |")
    moved = (this.scores() - other.scores()).dropna().abs()
    print(f"\nThe stored model's {len(moved)} scores move by at most {moved.max():.4f}", end="")
    print(f" ({moved.idxmax()})" if moved.max() else "")


def main() -> None:
    """Measure both checkouts, one after the other."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("folder", type=Path)
    parser.add_argument("other", type=Path)
    parser.add_argument("--recipe", default="my_clips_dinov2", help=f"of a dataset {DATASET}")
    parser.add_argument("--steps", type=int, default=4, help="of each training")
    given = parser.parse_args()
    if not ((given.folder / "expressions.csv").is_file() and (given.other / "dvc.yaml").is_file()):
        parser.error("give a folder with an expressions.csv, and the root of another checkout")
    checkouts = {"other": given.other, "this": Path(__file__).resolve().parents[2]}
    with TemporaryDirectory() as work:
        other, this = (
            measure(checkout, Path(work, name).resolve(), given.folder, given.recipe, given.steps)
            for name, checkout in checkouts.items()
        )
        compare(other, this)


if __name__ == "__main__":
    main()
