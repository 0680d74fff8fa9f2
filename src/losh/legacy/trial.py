"""How release 0.8.0 marked a trial's scores. Only users' programs call this."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

from losh.evaluate.subset import mark_trial


def marked(
    evaluate: Callable[[], dict[str, Any]],
    name: str,
    trial: int | None,
    metrics: Path = Path("metrics"),
) -> None:
    """Call `evaluate`, then `mark_trial` with its scores."""
    mark_trial(evaluate(), name, trial, metrics)
