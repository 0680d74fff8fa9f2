"""`losh submit`: training and then evaluation as Slurm jobs, checked before they queue.

As a program it is the check with which scripts/slurm/stage.sbatch begins:
`python -m losh.commands.submit PROCESSES STAGE [DATASET]`.
"""

import argparse
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

from losh.core.configuration import load_params
from losh.core.params import Params
from losh.core.reuse.skipped_check import require_earlier_stages
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.machine import is_restarted
from losh.errors import UserError, friendly
from losh.experiments.runs import dvc

SCRIPT = Path("scripts/slurm/stage.sbatch")


def submit(options: list[str]) -> None:
    """Prepare the data here, then submit what is out of date: each job waits for the one before.

    Args:
        options: of sbatch, for every job.

    Raises:
        UserError: a parameter is wrong, or Slurm is missing or refuses a job. No job stays queued.
    """
    if not shutil.which("sbatch"):
        raise UserError("sbatch is not installed", "Without Slurm, run `dvc repro`")
    if not SCRIPT.is_file():
        raise UserError(f"{SCRIPT} is missing", "Restore it with git")
    params = load_params()
    _require_a_clip_each(params, _processes(options))
    _sbatch("--test-only", *options, str(SCRIPT), "train")  # the data may take hours
    reuse = os.environ.pop("LOSH_REUSE", None)  # it is for the jobs: frames and flow are kept
    try:
        dvc("repro", "train_data", "find_candidates", shown=True)
    finally:
        os.environ.update({} if reuse is None else {"LOSH_REUSE": reuse})
    changed = _changed("train", "evaluate")
    stages = ["train", *(f"evaluate@{name}" for name in params.datasets)]
    jobs: dict[str, str] = {}
    last: list[str] = []
    try:
        for stage in stages if "train" in changed else [s for s in stages if s in changed]:
            # One by one: each job ends with `dvc commit`, and two of those cannot run at once.
            output = _sbatch("--parsable", *options, *last, str(SCRIPT), *stage.split("@", 1))
            jobs[stage] = output.strip().partition(";")[0]
            last = [f"--dependency=afterok:{jobs[stage]}", "--kill-on-invalid-dep=yes"]
    except BaseException:
        if jobs:
            subprocess.run(["scancel", *jobs.values()], check=False)
        raise
    for stage, job in jobs.items():
        print(f"job {job}: {stage}")
    if jobs:
        print(f"To cancel: scancel {' '.join(jobs.values())}")
    print(f"{'When they are done' if jobs else 'No job is needed'}: dvc repro && losh summary")


def check_job(processes: int, stage: str, dataset: str = "") -> None:
    """Refuse a job that would fail in every process, or record a result of outdated inputs.

    Raises:
        UserError: names the cause.
    """
    params = load_params()
    if stage == "train":
        _require_a_clip_each(params, processes)
        if params.train.epochs and (SCRATCH / "train").is_dir():
            from losh.train.run_folder import planned_run  # imports torch

            planned_run(params)  # refuses to start a stopped training over
    elif stage == "evaluate" and dataset not in params.datasets:
        raise UserError(
            f"evaluate takes a dataset of params.yaml ({', '.join(params.datasets)}), "
            f"not {dataset!r}"
        )
    elif stage == "evaluate" and _changed("train"):
        raise UserError(
            "data/model is not the model of the current parameters, code and data",
            "Run `losh submit`, which evaluates after training",
        )
    if not is_restarted():  # a job that is queued again goes on with the data that it began with
        require_earlier_stages(f"{stage}@{dataset}" if dataset else stage)


def _require_a_clip_each(params: Params, processes: int) -> None:
    if params.train.epochs != 0 and params.train.batch_size < processes:
        raise UserError(
            f"train.batch_size is {params.train.batch_size}, too few for {processes} processes",
            "Raise it, or ask for fewer with --nodes, --gpus-per-node or LOSH_PROCESSES_PER_NODE",
        )


def _processes(options: list[str]) -> int:
    """Return the fewest processes that a job with these options after the script's own can have."""
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("-N", "--nodes", nargs="?")
    parser.add_argument("--gpus-per-node", nargs="?")
    own = re.findall(r"^#SBATCH (.*)", SCRIPT.read_text(encoding="utf-8"), re.MULTILINE)
    asked, _ = parser.parse_known_args([*shlex.split("\n".join(own), comments=True), *options])
    nodes = (asked.nodes or "").partition("-")[0]  # MIN-MAX
    gpus = (asked.gpus_per_node or "").rpartition(":")[2]  # TYPE:COUNT
    each = os.environ.get("LOSH_PROCESSES_PER_NODE") or gpus
    nodes_count, each_count = (max(1, int(n)) if n.isdecimal() else 1 for n in (nodes, each))
    return nodes_count * each_count


def _changed(*stages: str) -> set[str]:
    return set(json.loads(dvc("status", "--json", *stages)))


def _sbatch(*words: str) -> str:
    done = subprocess.run(["sbatch", *words], capture_output=True, text=True)
    if done.returncode:
        raise UserError(
            f"Slurm refuses the job ({'; '.join(done.stderr.strip().splitlines())})",
            f"Options of sbatch override those in {SCRIPT}; without GPUs add --gpus-per-node=0",
        )
    return done.stdout


if __name__ == "__main__":
    friendly(check_job)(int(sys.argv[1]), *sys.argv[2:4])
