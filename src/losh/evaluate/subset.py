"""Mark a trial's scores, so that nobody takes them for a dataset's."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

from losh.core.runtime.files import write_json
from losh.evaluate.main_scores import main_scores

SUBSET = "subset"
"""The key of the mark in metrics/eval/D.json and metrics/main/D.json."""


def marked(
    evaluate: Callable[[], dict[str, Any]],
    name: str,
    trial: int | None,
    metrics: Path = Path("metrics"),
) -> None:
    """Score a dataset; in a trial, add the mark to its metrics.

    Args:
        evaluate: writes the metrics and returns them, in the main process alone.
    """
    scores = evaluate()
    if scores and trial:
        mark = {SUBSET: f"a trial on {trial} videos of each split"}
        write_json(metrics / "eval" / f"{name}.json", scores | mark)
        main = main_scores(name, scores)
        main["main"][name] |= mark
        write_json(metrics / "main" / f"{name}.json", main)
