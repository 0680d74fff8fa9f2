"""What the summary and the report say of data/evaluate/D/subjects.json."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

from losh.core.runtime.files import read_json


@dataclass(frozen=True)
class SubjectTable:
    """J&F by subject before and after training, and the conclusions in words."""

    header: list[str]
    rows: list[list[str]]
    notes: list[str]


def subject_table(evaluated: Path) -> SubjectTable | None:
    """Read a folder data/evaluate/D; None unless its model has a fallback."""
    if not (evaluated / "subjects.json").is_file():
        return None
    record = read_json(evaluated / "subjects.json", f"dvc repro evaluate@{evaluated.name}")
    subjects = record["subjects"]
    splits = sorted({split for one in subjects for split in one["splits"]}, reverse=True)
    rows = [
        [
            one["name"],
            str(one["labelled_frames"]),
            *(_change(one["splits"].get(split)) for split in splits),
            _answer(one["choice"]),
        ]
        for one in subjects
    ]
    header = ["J&F by subject", "labelled", *splits, "answered by"]
    notes = _notes(subjects)
    if counts := record.get("compared_videos"):
        notes.append(
            f"The untrained model masked {counts[0]} of the {counts[1]} clips. Its scores and the "
            "pairs are of those. For all, set train.fallback_clips to null."
        )
    return SubjectTable(header, rows, notes + _advice(record["label"]))


def _change(scores: dict[str, float] | None) -> str:
    return f"{scores['untrained']:.2f} -> {scores['trained']:.2f}" if scores else "-"


def _answer(choice: dict[str, Any] | None) -> str:
    if choice is None:
        return "untrained (not in training)"
    return ("trained" if choice["pays"] else "untrained") + " *" * (not choice["held_out"])


def _notes(subjects: list[dict[str, Any]]) -> list[str]:
    choices = {one["name"]: one["choice"] for one in subjects if one["choice"]}
    lost = [name for name, choice in choices.items() if not choice["pays"]]
    notes = ["Untrained -> trained, on the same frames. Labelled: training frames that show it."]
    if not all(choice["held_out"] for choice in choices.values()):
        notes.append("* No held-out clip has it, so the choice rests on an estimate.")
    if lost:
        which = "any subject" if len(lost) == len(choices) else ", ".join(lost)
        notes.append(f"Training did not help for {which}: the untrained answer stands.")
    return notes


def _advice(label: dict[str, list[dict[str, Any]]]) -> list[str]:
    subjects = ", ".join(f"{one['name']} ({one['j_and_f']:.2f})" for one in label["subjects"])
    clips = ", ".join(f"{one['name']} ({one['j_and_f']:.2f})" for one in label["clips"])
    notes = [f"More labels would help most for: {subjects}."] if subjects else []
    return notes + ([f"Label footage like that of: {clips}."] if clips else [])
