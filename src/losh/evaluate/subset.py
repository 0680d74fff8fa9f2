"""Mark the scores of a trial or of an incomplete dataset, which are not the published set's."""

from pathlib import Path
from typing import Any

from losh.core.runtime.files import read_json, write_json
from losh.data.sample_digest import LEFT_OUT, left_out
from losh.evaluate.main_scores import SUBSET, main_scores
from losh.evaluate.setup import DatasetSetup, Result


def subset_mark(setup: DatasetSetup, result: Result, name: str) -> dict[str, str]:
    """Say what was not scored or trained on: missing videos, and what `on_error: skip` left out."""
    parts = [f"{len(result.skipped)} sample(s) skipped"] if result.skipped else []
    parts += left_out(setup.root, name, setup.store.index, of_training=False)
    if (record := setup.root / "model" / LEFT_OUT).is_file():
        for dataset, lines in read_json(record, "dvc repro train").items():
            parts += [line if dataset == name else f"in {dataset}, {line}" for line in lines]
    return {SUBSET: ", ".join(parts)} if parts else {}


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
