"""Mark a trial's scores, so that nobody takes them for a dataset's."""

from pathlib import Path
from typing import Any

from losh.core.runtime.files import write_json
from losh.evaluate.main_scores import SUBSET, main_scores


def mark_trial(
    scores: dict[str, Any], name: str, trial: int | None, metrics: Path = Path("metrics")
) -> None:
    """After a trial, write a dataset's scores again with a note on the number of videos.

    Args:
        scores: as `evaluate` returns them: empty in all processes but the main one.
    """
    if scores and trial:
        parts = f"a trial on {trial} videos of each split", scores.get(SUBSET)
        scores = scores | {SUBSET: ", ".join(filter(None, parts))}
        write_json(metrics / "eval" / f"{name}.json", scores)
        write_json(metrics / "main" / f"{name}.json", main_scores(name, scores))
