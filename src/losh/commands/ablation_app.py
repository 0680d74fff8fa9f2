"""`losh ablation`: its commands; each imports what it runs."""

from pathlib import Path
from typing import Annotated

import typer

from losh.commands import require_repository
from losh.core.runtime.layout import DEFAULT_MODEL

app = typer.Typer(help="Measure each part of the method: trainings without it, and its gradient.")


@app.command()
def queue(
    rows: Annotated[
        list[str] | None,
        typer.Option(help="only these, such as pretrained base all, or --rows=-PART"),
    ] = None,
    base: Annotated[str | None, typer.Option(help="base pipeline (default: model.base)")] = None,
    seeds: Annotated[
        list[int] | None, typer.Option(min=0, help="training seeds (default: 0)")
    ] = None,
    changes: Annotated[
        list[str] | None,
        typer.Option("--set", "-S", help="KEY=VALUE in every row; KEY=A,B for both"),
    ] = None,
    now: Annotated[bool, typer.Option("--now", help="run them one by one instead")] = False,
) -> None:
    """Queue the missing and failed rows as experiments; `dvc queue start` runs them."""
    require_repository("losh ablation")
    from losh.experiments.ablation.rows import queue as run

    run(seeds or [0], changes or [], base, rows, now)


@app.command()
def show() -> None:
    """Print and write the table of the rows that have run."""
    require_repository("losh ablation")
    from losh.experiments.ablation.show import show as run

    run()


@app.command()
def shares(
    model: Annotated[Path, typer.Option(help="model file, .safetensors")] = DEFAULT_MODEL,
    batches: Annotated[int, typer.Option(min=1, help="of held-out training clips")] = 8,
) -> None:
    """Print each part's share of the gradient."""
    require_repository("losh ablation")
    from losh.core.configuration import load_params
    from losh.experiments.ablation.gradient_shares import shares as run

    print(run(load_params(), model, batches).round(3).to_string())
