"""Mark the scores of a trial or of an incomplete dataset, which are not the published set's."""

from pathlib import Path
from typing import Any

from losh.core.runtime.files import is_file, read_json, write_json
from losh.data.datasets.sources import MISSING
from losh.data.sample_digest import LEFT_OUT, left_out
from losh.evaluate.main_scores import SUBMISSION, SUBSET, main_scores
from losh.evaluate.mask_files import SUBMISSION_ZIP
from losh.evaluate.setup import Result, Setup
from losh.evaluate.videos import SERVER_SPLITS


def subset_marks(setup: Setup, result: Result) -> dict[str, str]:
    """Say what was not scored, trained on or submitted: missing and skipped videos."""
    name, marks = setup.name, _submission_mark(setup, result)
    if marks and all(row.overlap is None for row in result.rows):
        return marks
    parts = [f"{len(result.skipped)} sample(s) skipped"] if result.skipped else []
    parts += left_out(setup.root, name, setup.store.index, of_training=False)
    if is_file(record := setup.root / "model" / LEFT_OUT):
        trained = read_json(record, "dvc repro train")
        parts += trained.pop(name, [])
        parts += [f"in {dataset}, {line}" for dataset, lines in trained.items() for line in lines]
    return marks | ({SUBSET: ", ".join(parts)} if parts else {})


def _submission_mark(setup: Setup, result: Result) -> dict[str, str]:
    if not (setup.out / SUBMISSION_ZIP).is_file():
        return {}
    name, table = setup.name, setup.expressions()
    only, missing = SERVER_SPLITS[setup.protocol], setup.store.index.get(MISSING, {})
    splits = {only} if only else {*table["split"], *missing} - {"train"}
    submitted = [row for row in result.rows if row.split in splits]
    if submitted and all(row.overlap is not None for row in submitted):
        return {}  # their masks are public, so no score is lacking
    lacking = {*table["video"][table["split"].isin(splits)]} - {row.video for row in result.rows}
    if lacking or splits & missing.keys():
        return {SUBMISSION: _incomplete(name, "it lacks videos that the benchmark lists")}
    return {SUBMISSION: f"upload data/evaluate/{name}/{SUBMISSION_ZIP} to get it"}


def _incomplete(name: str, why: str) -> str:
    return f"do not upload data/evaluate/{name}/{SUBMISSION_ZIP}, which is incomplete: {why}"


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
        if SUBMISSION in scores:
            scores[SUBMISSION] = _incomplete(name, "this is a trial")
        write_json(metrics / "eval" / f"{name}.json", scores)
        write_json(metrics / "main" / f"{name}.json", main_scores(name, scores))
