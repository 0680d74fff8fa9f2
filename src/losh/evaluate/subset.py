"""Mark the scores of a trial or of an incomplete dataset, which are not the published set's."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

from losh.core.media.stores import FrameStore
from losh.core.runtime.files import read_json, write_json
from losh.data.clips.samples import read_expressions
from losh.evaluate.main_scores import SUBSET, main_scores
from losh.evaluate.setup import DatasetSetup, Result


def subset_mark(setup: DatasetSetup, result: Result, name: str, metrics: Path) -> dict[str, str]:
    """Say what was not scored or trained on: missing videos, and what `on_error: skip` left out."""
    parts = [f"{len(result.skipped)} sample(s) skipped"] if result.skipped else []
    parts += _left_out(setup.root, name, setup.store.index, of_training=False)
    summary = metrics / "train.json"
    training = read_json(summary, "dvc repro train") if summary.is_file() else {}
    for dataset in training.get("training_data", ()):
        if (frames := setup.root / "frames" / dataset).is_dir():
            left_out = _left_out(setup.root, dataset, FrameStore(frames).index, of_training=True)
            parts += [f"in {dataset}, {part}" if dataset != name else part for part in left_out]
    return {SUBSET: ", ".join(parts)} if parts else {}


def _left_out(root: Path, name: str, index: dict[str, Any], of_training: bool) -> Iterator[str]:
    """Count the videos that a dataset lacks, in its split train or in the others."""
    noun = "images" if index.get("protocol") == "refcoco" else "videos"
    for split, count in index.get("missing_videos", {}).items():
        if (split == "train") == of_training:
            label = "training" if of_training else split
            yield f"{count['missing']:,} of {count['listed']:,} {label} {noun} missing"
    if skipped := {one["file"] for one in index.get("skipped", ())}:
        table = read_expressions(root / "short_text" / f"{name}.csv")
        if damaged := skipped & set(table.loc[(table["split"] == "train") == of_training, "video"]):
            yield f"{len(damaged)} {'training ' if of_training else ''}video(s) not extracted whole"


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
