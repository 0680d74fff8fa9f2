"""Time training steps and predictions on this machine's CPU, and measure their memory.

    python scripts/benchmark.py --sizes small --bases mttr
    python scripts/benchmark.py --other ../losh_before
    python scripts/benchmark.py --model data/model/model.safetensors --input 10 360 640

Prints a Markdown table. Weights and inputs are random. Every case is a process of its own, so that
its peak memory is its own. `--other PATH` measures another checkout of this repository as well: its
src and params.yaml, by this same script. The cases of a base pipeline take turns, so that a busy
machine slows them alike; ratios are medians over the turns. One thread is timed in CPU seconds.

Small is the model of params.yaml. Published is Video-Swin-T, RoBERTa-base and the published widths:
at 160 x 288 a process holds up to 6 GB. Full is the same at 360 x 640.
`losh doctor --gpu` times a project's own training, on a GPU.

`--model` gives a model file's parameters, FLOPs and frames per second instead.
benchmarks/model_cost.py says what they include.
"""

import argparse
import json
import os
import platform
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import asdict, dataclass
from itertools import product
from pathlib import Path
from statistics import median
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
BASES = ("mttr", "referformer", "sgmg")
SHAPES = {
    "tiny": (1, 4, 72, 96, 2),
    "small": (4, 6, 96, 128, 4),
    "published": (1, 10, 160, 288, 1),
    "full": (1, 5, 360, 640, 1),
}
"""Windows, frames, height, width, expressions of a window. Tiny is the small model."""
WORK = ("train", "predict")


@dataclass(frozen=True)
class Case:
    """A row of the table; `checkout` is the repository whose code runs."""

    base: str
    losh: bool
    size: str
    """A key of SHAPES."""
    threads: int
    checkout: str

    @property
    def name(self) -> str:
        """Name of the row."""
        name = self.base + (" with LoSh" if self.losh else "")
        return f"{self.size}: {name}{'' if self.checkout == str(ROOT) else ', other'}"


def read_params(case: Case) -> Any:
    """Return params.yaml with the case's base, without pretrained weights of the backbone."""
    from losh.core.configuration import check_params, parse_yaml

    recipes = Path(case.checkout) / "recipes"
    raw = parse_yaml((recipes / "moving_shapes.yaml").read_text(encoding="utf-8"))
    model, base = raw["model"], raw[case.base]
    model["base"], model["backbone"]["checkpoint"] = case.base, None
    if not case.losh:
        model |= {"short_stream": False, "cross_attention": False}
    if case.size in ("published", "full"):
        raw["train"]["short_side"] = 360
        layers = 3 if case.base == "mttr" else 4
        model["backbone"] |= {"name": "video_swin_t", "drop_path": 0.1, "motion_channels": 0}
        base |= {"d_model": 256, "num_heads": 8, "ffn_dim": 2048, "dropout": 0.1}
        base |= {"encoder_layers": layers, "decoder_layers": layers}
        base["losses"]["encoder_reference"] = 0.0
        if case.base == "mttr":
            base["num_queries"] = 50
            base["losses"] |= {"reference": 2.0, "dice": 5.0, "mask_stride": 1}
        else:
            base |= {"num_queries": 5, "feature_levels": 4}
    return check_params(raw)


def build(case: Case) -> dict[str, Callable[[], Any]]:
    """Return a training step and a prediction as `evaluate` asks for it, of random inputs."""
    import torch
    from fixtures.small_models import random_flow, random_targets, roberta_config

    from losh.networks.losh.checkpoint import build_model, pipeline_class
    from losh.networks.losh.structures import Clips, TextFeats, TextIds
    from losh.train.criterion import Criterion
    from losh.train.step import TrainingBatch, TrainingStep
    from losh.train.trainer import make_optimizer

    torch.manual_seed(0)
    params = read_params(case)
    encoder = None  # of the small model: it comes with the model
    if case.size in ("published", "full"):
        roberta = roberta_config(50265, 768, 12, 12, 3072, 514)
        encoder = pipeline_class(params.model.base).make_text_encoder(params.model, roberta)
    model = build_model(params.model, params.pipeline, encoder)
    if encoder is None:
        model.base.backbone.freeze_stages(params.train.backbone_frozen_stages)
    optimizer = make_optimizer(model, params.train)
    windows, frames, height, width, each = SHAPES[case.size]
    count, words = windows * each, 12
    clips = Clips(
        torch.randn(windows, frames, 3, height, width),
        torch.zeros(windows, frames, height, width, dtype=torch.bool),
        torch.full((windows, 1), frames // 2),
        torch.arange(count) // each,
    )
    flow = random_flow(clips) if case.losh else None
    if encoder is None:  # as where a frozen encoder's features are computed once
        features = torch.randn(count, words, model.text_encoder.width)
        sentence = torch.randn(count, model.text_encoder.width)
        text: Any = TextFeats(features, torch.zeros(count, words, dtype=torch.bool), sentence)
    else:
        text = TextIds(torch.randint(3, 40, (count, words)), torch.ones(count, words).long())
    targets = random_targets((3,) * count, 1, (height, width))
    losses = params.train.losses.model_copy(update={} if case.losh else {"consistency": 0.0})
    criterion = Criterion(model.base, losses, params.train.consistency)
    step, counts = TrainingStep(model, criterion), criterion.count(targets, flow)
    trained = [p for group in optimizer.param_groups for p in group["params"]]
    joint = case.losh and params.evaluate.rule != "long"

    def train() -> None:
        model.train()
        step(TrainingBatch(clips, text, text, targets, flow), counts)["total"].backward()
        torch.nn.utils.clip_grad_norm_(trained, params.train.clip_norm)
        optimizer.step()
        optimizer.zero_grad(set_to_none=True)

    def predict() -> None:
        model.eval()
        with torch.no_grad():
            model(clips, text, text, joint=joint, last_only=True)

    return {"train": train, "predict": predict}


def answer(case: Case) -> None:
    """Run in a case's process: answer each line ("train", "predict") with its seconds.

    The first answer is null, when the model is warm. The last one is the peak memory in GB.
    """
    import resource

    import torch

    from losh.core.runtime.machine import keep_freed_memory

    answers, sys.stdout = sys.stdout, sys.stderr  # anything else that is printed is not an answer
    keep_freed_memory()  # as the stages do
    torch.set_num_threads(case.threads)
    functions = build(case)
    for function in functions.values():
        function()
    print("null", file=answers, flush=True)
    clock = time.process_time if case.threads == 1 else time.perf_counter
    for line in sys.stdin:
        began = clock()
        functions[line.strip()]()
        print(clock() - began, file=answers, flush=True)
    memory = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024
    print(memory / 1e9, file=answers, flush=True)


class Worker:
    """A case in its own process; exits with a message if it fails, below the error itself."""

    def __init__(self, case: Case) -> None:
        self.case = case
        self.seconds: dict[str, list[float]] = {what: [] for what in WORK}
        path = os.pathsep.join([f"{case.checkout}/src", f"{case.checkout}/tests"])
        self.process = subprocess.Popen(
            [sys.executable, __file__, "--worker", json.dumps(asdict(case))],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            cwd=case.checkout,
            env={**os.environ, "PYTHONPATH": path, "OMP_NUM_THREADS": str(case.threads)},
        )
        self.read()

    def read(self) -> Any:
        """Return the next answer."""
        assert self.process.stdout is not None
        line = self.process.stdout.readline()
        if not line:
            sys.exit(f"error: {self.case.name} failed")
        return json.loads(line)


def measure(cases: list[Case], repeats: int) -> None:
    """Measure cases by turns; print a line for each, and ratios to the other checkout's."""
    workers: list[Worker] = []
    try:
        for case in cases:
            workers.append(Worker(case))
        for _ in range(repeats):
            for worker in workers:
                for what, seconds in worker.seconds.items():
                    print(what, file=worker.process.stdin, flush=True)
                    seconds.append(worker.read())
        for worker in workers:
            assert worker.process.stdin is not None
            worker.process.stdin.close()
            step, prediction = (median(worker.seconds[what]) for what in WORK)
            row = f"{worker.case.name} | {worker.case.threads} | {step:.3f} | {prediction:.3f}"
            print(f"| {row} | {worker.read():.2f} |", flush=True)
        others = [worker for worker in workers if worker.case.checkout != str(ROOT)]
        for ours, other in zip(workers, others, strict=False):
            step, prediction = (
                median(a / b for a, b in zip(ours.seconds[what], other.seconds[what], strict=True))
                for what in WORK
            )
            row = f"{ours.case.name} / other | {ours.case.threads} | {step:.2f} | {prediction:.2f}"
            print(f"| {row} | |", flush=True)
    finally:
        for worker in workers:
            worker.process.kill()


def main() -> None:
    """Measure all cases and print the table."""
    import torch

    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--sizes", nargs="+", choices=SHAPES, default=["small", "published"])
    parser.add_argument("--bases", nargs="+", choices=BASES, default=list(BASES))
    parser.add_argument("--threads", nargs="+", type=int, help="default: 1 and 2; 1 on a GPU")
    parser.add_argument("--repeats", type=int, default=5)
    parser.add_argument("--losh-only", action="store_true", help="leave out the bases alone")
    parser.add_argument("--other", type=Path, help="another checkout of this repository")
    parser.add_argument("--model", type=Path, help="a model file, in place of sizes and bases")
    parser.add_argument(
        "--input",
        nargs=3,
        type=int,
        metavar=("FRAMES", "HEIGHT", "WIDTH"),
        help="of --model; default: its window, and 16:9 at the size of its training",
    )
    parser.add_argument("--bf16", action="store_true", help="run --model in bf16")
    parser.add_argument("--worker", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.worker:
        return answer(Case(**json.loads(options.worker)))
    gpu = options.model and torch.cuda.is_available()
    options.threads = options.threads or ([1] if gpu else [1, 2])
    if min(options.repeats, *options.threads, *(options.input or ())) < 1:
        sys.exit("error: --repeats, --threads and --input take numbers from 1 on")
    if (options.input or options.bf16) and not options.model:
        sys.exit("error: --input and --bf16 need --model")
    if options.model and options.other:
        sys.exit("error: --model measures one file: leave out --other")
    checkouts = [ROOT, *([options.other.resolve()] if options.other else [])]
    if not (checkouts[-1] / "src" / "losh").is_dir():
        sys.exit(f"error: --other {options.other} is not a checkout: it has no src/losh")
    name = torch.cuda.get_device_name() if gpu else platform.processor() or platform.machine()
    print(f"{name}, {os.cpu_count()} cores\n")
    if options.model:
        from benchmarks.model_cost import print_cost

        return print_cost(options)
    print("| case | threads | training step, s | prediction, s | peak memory, GB |")
    print("|---|---|---|---|---|", flush=True)
    for threads, size, base in product(options.threads, options.sizes, options.bases):
        cases = [
            Case(base, losh, size, threads, str(checkout))
            for checkout in checkouts
            for losh in ((True,) if options.losh_only else (False, True))
        ]
        measure(cases, options.repeats)


if __name__ == "__main__":
    main()
