"""`losh doctor --gpu`: train and predict on the CPU and on the GPUs, and compare the results.

It runs the workflow's own stages and default model on a few clips of MovingShapes, in a temporary
folder and without a network.
"""

import contextlib
import io
import os
import tempfile
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import torch
from torch import Tensor

from losh.core.configuration import check_params, read_yaml
from losh.core.media.resizing import InputSize
from losh.core.media.stores import FrameStore
from losh.core.params import Params
from losh.core.recipes import TEMPLATE
from losh.core.runtime.compute import Compute
from losh.core.runtime.distributed import launch, processes_wanted
from losh.core.runtime.files import atomic_write, read_json
from losh.core.runtime.layout import ROOT
from losh.core.runtime.machine import pick_device
from losh.data.clips.samples import build_samples, read_expressions
from losh.data.download import download
from losh.data.flow.compute import compute_flow
from losh.data.frames import extract_frames
from losh.data.train_data import describe_train_data
from losh.errors import UserError
from losh.inference.predictor import Predictor
from losh.inference.text_cache import TextCache
from losh.networks.losh.checkpoint import load_model
from losh.train.training import train

NAME = "moving_shapes"
DATA = Path("data")
CPU = torch.device("cpu")
BATCH_SIZE = 4
TRAINING = {"epochs": 3, "short_side": 64, "warmup_steps": 0, "validation_fraction": 0.0}
"""Without a warm-up the loss falls at once, so that it shows wrong gradients too."""
TOLERANCE = 0.1
"""Largest relative difference from the CPU's result that counts as rounding."""
Row = tuple[str, str]


def check_gpus() -> Iterator[Row]:
    """Yield what was run and its result, one row at a time.

    Raises:
        UserError: after the last row, if a result differs from the CPU's.
    """
    count = processes_wanted()
    gpus = [pick_device(rank) for rank in range(count)]
    with (
        tempfile.TemporaryDirectory() as folder,
        contextlib.chdir(folder),
        variables(LOSH_CLUSTER=""),
    ):
        differences = []
        with contextlib.redirect_stdout(io.StringIO()):
            params = _prepare(batch_size=max(BATCH_SIZE, count))
            start = time.monotonic()
            compute_flow(DATA / "frames" / NAME, DATA / "flow" / NAME, params.flow)
            seconds = time.monotonic() - start
            describe_train_data([NAME], DATA / "train_data.json", DATA)
        yield f"flow {gpus[0].type}", f"{seconds:.1f} s"

        with variables(LOSH_DEVICE="cpu"):
            cpu_loss, seconds = _train(params, Path("cpu"), 1)
        yield "train cpu", f"float32, loss {cpu_loss:.3f}, {seconds:.1f} s"
        precisions = {"": "auto"}
        if Compute.choose("auto", device=gpus[0]).dtype == torch.bfloat16:
            precisions[" fp16"] = "fp16"  # MTTR's recipes use it on every GPU
        for label, precision in precisions.items():
            options = params.train.model_copy(update={"precision": precision})
            run = params.model_copy(update={"train": options})
            loss, seconds = _train(run, Path(f"gpu{label}"), count)
            differences.append(abs(loss / cpu_loss - 1))
            result = f"{_precision(gpus[0], precision)}, loss {loss:.3f}, {seconds:.1f} s"
            yield f"train {count} x {gpus[0].type}{label}", f"{result}, {_verdict(differences[-1])}"

        model = Path("cpu/model.safetensors")
        expected, seconds = _predict(model, CPU)
        yield "predict cpu", f"float32, {seconds:.2f} s"
        for gpu in gpus:
            logits, seconds = _predict(model, gpu)
            differences.append(float((logits - expected).abs().mean() / expected.std()))
            result = f"{_precision(gpu)}, {seconds:.2f} s"
            yield f"predict {gpu}", f"{result}, {_verdict(differences[-1])}"
    if not all(difference <= TOLERANCE for difference in differences):
        raise UserError(
            "a GPU's result differs from the CPU's",
            "Report the lines above as a bug; LOSH_DEVICE=cpu avoids the GPU",
        )
    yield "result", "GPU and CPU agree"


@contextlib.contextmanager
def variables(**values: str) -> Iterator[None]:
    """Set environment variables for a block; afterwards all are as they were before it."""
    before = dict(os.environ)
    os.environ.update(values)
    try:
        yield
    finally:
        os.environ.clear()
        os.environ.update(before)


def _prepare(batch_size: int) -> Params:
    """Make the clips of a few steps; return the default parameters, cut down to them."""
    raw = read_yaml(ROOT / "recipes" / f"{TEMPLATE}.yaml")
    raw["datasets"][NAME] |= {"train_videos": batch_size, "test_videos": 1, "num_frames": 8}
    raw["train"] |= TRAINING | {"batch_size": batch_size}
    params = check_params(raw)
    download(NAME, params.datasets[NAME], DATA / "raw" / NAME)
    extract_frames(DATA / "raw" / NAME, DATA / "frames" / NAME, params.frames, Path("scratch"))
    # Each sentence is its own short text: parse_text may have to fetch spaCy's model.
    table = read_expressions(DATA / "raw" / NAME / "expressions.csv")
    with atomic_write(DATA / "short_text" / f"{NAME}.csv") as part:
        table.assign(short_text=table["text"]).to_csv(part, index=False)
    return params


def _train(params: Params, out: Path, processes: int) -> tuple[float, float]:
    """Return the loss of the last epoch, and the seconds from the start of the processes."""
    start = time.monotonic()
    with variables():  # `launch` sets some
        launch(partial(_train_quietly, params, out), processes)
    summary = read_json(out / "train.json", "losh doctor --gpu")
    return summary["loss"]["total"], time.monotonic() - start


def _train_quietly(params: Params, out: Path) -> None:
    with contextlib.redirect_stdout(io.StringIO()):
        train(params, out, out, DATA, out / "scratch")


def _predict(path: Path, device: torch.device) -> tuple[Tensor, float]:
    """Return the mask logits of a test window, and the seconds of a run after a first one.

    They are those of all queries: rounding may decide which of them is the best.
    """
    model, config = load_model(path)
    texts, compute = TextCache(model.text_encoder, device), Compute.choose("auto", device=device)
    predictor = Predictor(model.to(device), texts, InputSize.from_config(config), compute)
    expressions = read_expressions(DATA / "short_text" / f"{NAME}.csv")
    samples, _ = build_samples(FrameStore(DATA / "frames" / NAME), expressions, train=False)
    with compute.switches():
        ((batch, _),) = predictor.windows(samples[:1], DATA, best_only=False)
        start = time.monotonic()
        (prediction,) = predictor.predictions(predictor.run(batch.clips, batch.long, batch.short))
    return prediction.logits[0].cpu(), time.monotonic() - start


def _precision(device: torch.device, precision: str = "auto") -> str:
    return str(Compute.choose(precision, device=device).dtype).removeprefix("torch.")


def _verdict(difference: float) -> str:
    return f"{difference:.1%} from the CPU's: {'ok' if difference <= TOLERANCE else 'DIFFERS'}"
