"""The table of a training's cost: as params.yaml says, and with each setting that may be faster."""

import multiprocessing
from collections.abc import Iterator, Mapping
from concurrent.futures import ProcessPoolExecutor
from concurrent.futures.process import BrokenProcessPool
from typing import Any

import torch

from losh.commands.cost.timing import Cost, Plan, measure, plan_of, project_params
from losh.core.dotted import as_options
from losh.core.params import Params
from losh.core.runtime.compute import Compute
from losh.core.runtime.stopping import handle_ctrl_c
from losh.core.stage.startup import tune_process
from losh.errors import UserError, first_line, is_out_of_memory

_COLUMNS = ("memory GB", "ms a step", "clips/s", "GPU busy", "start s", "hours")
_WIDTH = 26
"""Of the first column."""


def cost_lines() -> Iterator[str]:
    """Yield the table line by line, as its rows are measured. A row that fails says why.

    Raises:
        UserError: params.yaml is wrong.
    """
    params = project_params()
    try:
        plan = plan_of(params)
    except UserError as error:
        yield f"The cost of a training is not timed: {error}"
        return
    yield from _heading(params, plan)
    yield _line("", _COLUMNS, "micro-batch")
    for changes in ({}, *_faster(params)):
        name = as_options(changes).removeprefix("-S ") or "as in params.yaml"
        if isinstance(cost := _in_own_process(changes, plan), str):
            yield f"{name:<{_WIDTH}}{cost}"
        else:
            yield _row(name, cost)


def _heading(params: Params, plan: Plan) -> Iterator[str]:
    yield "The cost of the training, timed on made-up clips with random weights"
    yield f"A step has {plan.clips} clip(s) on each of {plan.gpus} GPU(s)."
    if plan.steps is None:
        yield "The hours are unknown until `dvc repro extract_frames parse_text` counts the clips."
    else:
        yield f"{params.train.epochs} epoch(s) are {plan.steps:,} steps, by {plan.counted_from}."
    others = ["loading", "validation", *["the exchange between GPUs"] * (plan.gpus > 1)]
    others += ["the tiles of train.scale"] * bool(params.train.scale)
    yield f"Not counted: {', '.join(others)}."


def _faster(params: Params) -> Iterator[dict[str, Any]]:
    """Yield the settings that this GPU offers, and that the training does not have yet."""
    options, best = params.train, Compute.choose("auto")
    if best.dtype == torch.bfloat16 != Compute.choose(options.precision).dtype:
        yield {"train.precision": "bf16"}
    for key in ("cuda_graphs", "compile") if best.device.type == "cuda" else ():
        if not getattr(options, key):
            yield {f"train.{key}": True}


def _in_own_process(changes: Mapping[str, Any], plan: Plan) -> Cost | str:
    """Measure a row where no earlier one has left its profiler, its compiled code or a fault."""
    context = multiprocessing.get_context("spawn")
    with ProcessPoolExecutor(1, context, _begin_process) as process:
        try:
            return process.submit(_cost_or_fault, changes, plan).result()
        except BrokenProcessPool:
            return "its process was killed, probably for lack of memory"


def _begin_process() -> None:
    handle_ctrl_c()
    tune_process()


def _cost_or_fault(changes: Mapping[str, Any], plan: Plan) -> Cost | str:
    try:
        return measure(changes, plan)
    except UserError as error:
        return str(error)
    except Exception as error:
        if is_out_of_memory(error):
            return f"does not fit into memory ({first_line(error)[:200]})"
        if not changes:  # a fault in the network's own code keeps its traceback
            raise
        return f"fails here ({type(error).__name__}: {first_line(error)[:200]})"


def _row(name: str, cost: Cost) -> str:
    clips = 1e3 * cost.plan.clips * cost.plan.gpus / cost.step_ms
    values = cost.memory_gb, cost.step_ms, clips, cost.busy, cost.start_s, cost.hours
    formats = ".1f", ".0f", ".1f", ".0%", ".0f", ".1f" if (cost.hours or 0) >= 1 else ".2g"
    cells = ("?" if x is None else format(x, form) for x, form in zip(values, formats, strict=True))
    return _line(name, (*cells,), f"{cost.micro_batch}{', checkpointed' * cost.checkpointing}")


def _line(name: str, cells: tuple[str, ...], last: str) -> str:
    aligned = (cell.rjust(len(title)) for cell, title in zip(cells, _COLUMNS, strict=True))
    return f"{name:<{_WIDTH}}{'  '.join([*aligned, last])}"
