"""Mark a trial's scores, so that nobody takes them for a dataset's."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

from losh.core.runtime.files import write_json
from losh.evaluate.main_scores import SUBSET, main_scores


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
        parts = f"a trial on {trial} videos of each split", scores.get(SUBSET)
        scores = scores | {SUBSET: ", ".join(filter(None, parts))}
        write_json(metrics / "eval" / f"{name}.json", scores)
        write_json(metrics / "main" / f"{name}.json", main_scores(name, scores))
